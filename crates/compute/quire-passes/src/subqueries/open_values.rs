//! Leaves a subquery's outer values open, so that one plan serves all outer rows.
//!
//! The optimizer sees them as placeholders. In operators they are calls of a function that returns the values [set](OpenValues::put) for
//! the current run, which can stand wherever a value can. Only scans get constants, which they use to find their rows.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, ScalarValue, exec_err};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use parking_lot::RwLock;
use quire_optimizer::{contains_expression, open_constant};
use quire_walk::{PlanWalk, Walk};

use crate::node_expressions::rewritten;

/// The name prefix of the placeholders for a subquery's outer values.
const OPEN: &str = "quire:open";

/// Creates a nullable placeholder for any value of the same type as `value`. Estimates use `value` as a sample.
pub(crate) fn open(number: usize, value: &ScalarValue) -> Expr {
    if value.data_type().is_null() {
        return Expr::Literal(ScalarValue::Null, None);
    }
    let id = format!("{OPEN}{number}");
    let field = match (!value.is_null()).then(|| open_constant(id.clone(), value)) {
        Some(Ok(Expr::Placeholder(Placeholder { field: Some(field), .. }))) => field.as_ref().clone().with_nullable(true),
        // Not every value can be written as text.
        _ => Field::new("", value.data_type(), true),
    };
    Expr::Placeholder(Placeholder::new_with_field(id, Some(Arc::new(field))))
}

/// Returns the number and field of a placeholder that stands for a value of the enclosing query in a correlated subquery's plan. Returns
/// `None` for any other expression.
fn as_open(expr: &Expr) -> Option<(usize, &FieldRef)> {
    let Expr::Placeholder(Placeholder { id, field: Some(field) }) = expr else { return None };
    Some((id.strip_prefix(OPEN)?.parse().ok()?, field))
}

/// Turns the placeholders for outer values in a nested subquery into outer references. Returns the plan, and the placeholder that each new
/// outer column stands for.
pub(super) fn as_columns(subquery: &Arc<LogicalPlan>) -> Result<(Arc<LogicalPlan>, Vec<(Column, Expr)>)> {
    let mut columns: Vec<(Column, Expr)> = vec![];
    if !contains_expression(subquery, |expr| as_open(expr).is_some())? {
        return Ok((subquery.clone(), columns));
    }
    let changed = subquery.as_ref().clone().transform_up_throughout(|node| {
        rewritten(node, |expr, _| {
            let Some((_, field)) = as_open(&expr) else { return Ok(Transformed::no(expr)) };
            let at = columns.iter().position(|(_, value)| *value == expr).unwrap_or(columns.len());
            let column = Column::new_unqualified(format!("{OPEN}{at}"));
            let read = Expr::OuterReferenceColumn(field.clone(), column.clone());
            columns.extend((at == columns.len()).then_some((column, expr)));
            Ok(Transformed::yes(read))
        })
    })?;
    Ok((Arc::new(changed.data), columns))
}

/// The shared slots from which a subquery's operators read the current outer values. They are empty before the first run, so nothing
/// computed during planning can depend on a value.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenValues(Arc<RwLock<Vec<ScalarValue>>>);

impl OpenValues {
    pub(crate) fn put(&self, values: &[ScalarValue]) {
        values.clone_into(&mut self.0.write());
    }

    /// Replaces the placeholders for outer values in a subquery's optimized plan with calls that read the current values from `self`.
    pub(super) fn read_by(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let read = |expr: Expr| {
            let Some((number, field)) = as_open(&expr) else { return Ok(Transformed::no(expr)) };
            let signature = Signature::nullary(Volatility::Stable);
            let function = Read { name: format!("{OPEN}{number}"), number, field: field.clone(), values: self.clone(), signature };
            Ok(Transformed::yes(ScalarUDF::from(function).call(vec![])))
        };
        Ok(plan.transform_up_throughout(|node| node.map_own_expressions(|expr| expr.transform_up(read)))?.data)
    }
}

impl PartialEq for OpenValues {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for OpenValues {}

impl Hash for OpenValues {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

/// Replaces a correlated subquery's outer values in a scan's filter with the constants of the current execution, and folds the constant
/// subexpressions.
pub(super) fn with_constants(filter: &Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Result<Arc<dyn PhysicalExpr>> {
    let changed = filter.clone().transform_up(|expr| {
        let parts = expr.children();
        let is_read = expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.fun().inner().is::<Read>());
        let is_constant = is_read || !parts.is_empty() && parts.iter().all(|part| part.is::<Literal>()) && !expr.is_volatile_node();
        // What fails stays as it is, and fails again if a row needs it.
        let Some(Ok(value)) = is_constant.then(|| computed(&expr)) else { return Ok(Transformed::no(expr)) };
        let notes = FieldMetadata::from(expr.return_field(schema)?.as_ref());
        Ok(Transformed::yes(Arc::new(Literal::new_with_metadata(value, Some(notes))) as Arc<dyn PhysicalExpr>))
    })?;
    Ok(changed.data)
}

pub(crate) fn computed(constant: &Arc<dyn PhysicalExpr>) -> Result<ScalarValue> {
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    match constant.evaluate(&RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one_row)?)? {
        ColumnarValue::Scalar(value) => Ok(value),
        ColumnarValue::Array(values) => ScalarValue::try_from_array(&values, 0),
    }
}

/// A scalar function that returns one outer value of the current subquery run.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Read {
    name: String,
    number: usize,
    field: FieldRef,
    values: OpenValues,
    signature: Signature,
}

impl ScalarUDFImpl for Read {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.field.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match self.values.0.read().get(self.number) {
            Some(value) => Ok(ColumnarValue::Scalar(value.clone())),
            None => exec_err!("a value of the row around a subquery is asked for before there is a row"),
        }
    }
}
