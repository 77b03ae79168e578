//! A CASE whose results are columns and constants, as `coalesce` mostly becomes. No result can fail, so they are taken for all rows and
//! selected by masks. DataFusion filters the batch for each result, and merges the results run by run.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::Array;
use arrow::datatypes::{DataType, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CaseExpr, Column, IsNotNullExpr, Literal};
use quire_values::selected;
use quire_walk::Walk;

use super::Expr;

/// The most branches of a CASE that is evaluated by masks. Each branch copies all rows, whereas DataFusion skips those that are decided.
const BRANCHES_MAX: usize = 4;

/// Wraps each CASE in an expression that can be a [`PlainChoice`].
pub(super) fn with_plain_choices(expr: Expr, schema: &Schema) -> Result<Expr> {
    let wrapped = expr.transform_up(|part| {
        let is_choice = part.downcast_ref::<CaseExpr>().is_some_and(|case| is_plain(case, schema));
        Ok(if is_choice { Transformed::yes(Arc::new(PlainChoice { case: part }) as Expr) } else { Transformed::no(part) })
    })?;
    Ok(wrapped.data)
}

/// Whether all parts of a CASE may be evaluated for all rows. The first condition always is, so it may be any.
fn is_plain(case: &CaseExpr, schema: &Schema) -> bool {
    let Some(otherwise) = case.else_expr() else { return false };
    let Ok(data_type) = otherwise.data_type(schema) else { return false };
    let branches = case.when_then_expr();
    let has_type = |expr: &Expr, wanted: &DataType| expr.data_type(schema).is_ok_and(|own| own == *wanted);
    let is_given = |expr: &Expr| expr.is::<Column>() || expr.is::<Literal>();
    let is_null_test = |expr: &Expr| expr.downcast_ref::<IsNotNullExpr>().is_some_and(|test| is_given(test.arg()));
    case.expr().is_none()
        && branches.len() <= BRANCHES_MAX
        && (data_type.is_primitive() || matches!(data_type, DataType::Utf8View | DataType::BinaryView))
        && is_given(otherwise)
        && branches.iter().all(|(when, then)| is_given(then) && has_type(then, &data_type) && has_type(when, &DataType::Boolean))
        && branches.iter().skip(1).all(|(when, _)| is_null_test(when))
}

/// A CASE that [`is_plain`].
#[derive(Debug, Eq)]
struct PlainChoice {
    case: Expr,
}

impl PartialEq for PlainChoice {
    fn eq(&self, other: &Self) -> bool {
        self.case.eq(&other.case)
    }
}

impl Hash for PlainChoice {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.case.hash(state);
    }
}

impl fmt::Display for PlainChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.case)
    }
}

impl PhysicalExpr for PlainChoice {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.case.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.case.nullable(schema)
    }

    fn return_field(&self, schema: &Schema) -> Result<FieldRef> {
        self.case.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let case = self.case.downcast_ref::<CaseExpr>().expect("only a CASE is wrapped");
        let column = |expr: &Expr| expr.evaluate(batch)?.into_array(batch.num_rows());
        let mut values = column(case.else_expr().expect("a plain CASE has an ELSE"))?;
        for (when, then) in case.when_then_expr().iter().rev() {
            let results = column(when)?;
            let results = as_boolean_array(&results)?;
            let mask = results.nulls().map_or_else(|| results.values().clone(), |nulls| results.values() & nulls.inner());
            values = selected(&mask, &column(then)?, &values)?;
        }
        Ok(ColumnarValue::Array(values))
    }

    fn children(&self) -> Vec<&Expr> {
        self.case.children()
    }

    /// A CASE around this one renumbers its columns, which leaves it plain.
    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(PlainChoice { case: self.case.clone().with_new_children(children)? }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.case.fmt_sql(f)
    }
}
