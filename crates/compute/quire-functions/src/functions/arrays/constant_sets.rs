//! `x = ANY (constant)` and `x <> ALL (constant)` as a lookup in a hash set that is built once.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{SortOptions, cast_with_options, filter, is_not_null, or, sort_to_indices, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::{Column, InListExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_values::TimeContext;
use quire_values::keys::{canonical_array, has_equal_variants};

use super::items::{meet, values_as};
use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::session::time_context_of;

/// Name of the set-membership function. Row estimates recognize this name, and read the set's size from the second argument.
const AMONG: &str = "quire_among";
const NOT_AMONG: &str = "quire_not_among";
/// The largest constant array of `= ANY` that is turned into an IN list, whose values scans look up one by one.
const LISTED_MAX: usize = 1024;
/// The fewest rows for which building a hash set is faster than comparing each row with all elements.
const SET_ROWS_MIN: usize = 16;

/// Simplifies `op ANY (array)` or `op ALL (array)` with a constant operator and array; `None` if there is nothing to gain.
///
/// `= ANY` and `<> ALL` become set lookups; other comparisons keep only the few elements that decide. `args` are the operator, the value
/// and the array. An invalid array is reported when the function runs.
pub(crate) fn with_constant(args: &[Expr], info: &SimplifyContext, any: bool) -> Result<Option<Expr>> {
    let [Expr::Literal(op, _), value, Expr::Literal(array, _)] = args else { return Ok(None) };
    if array.is_null() || value.is_volatile() {
        return Ok(None);
    }
    let (_, field) = value.to_field(info.schema().as_ref())?;
    let time_context = time_context_of(info.config_options());
    let Some(items) = items_of(array) else { return Ok(None) };
    let Some(op) = op.try_as_str().flatten() else { return Ok(None) };
    if let Some(negated) = is_negated_set(op, any) {
        let Some(among) = InSet::of(&items, &field, negated, &time_context)? else { return Ok(None) };
        let count = ScalarValue::UInt64(Some(among.items.len() as u64));

        return Ok(Some(ScalarUDF::from(among).call(vec![value.clone(), Expr::Literal(count, None)])));
    }

    let Some(telling) = telling(&items, op, any).filter(|telling| telling.len() < items.len()) else {
        return Ok(None);
    };
    let function = if any { "quire_any" } else { "quire_all" };
    let function = super::search::operators().into_iter().find(|udf| udf.name() == function);
    let list = Expr::Literal(ScalarValue::List(Arc::new(one_list(telling))), None);
    Ok(function.map(|function| function.call(vec![args[0].clone(), value.clone(), list])))
}

/// Evaluates `= ANY` or `<> ALL` with a hash set if the array is the same for all rows of a batch but only known at run time, such as a
/// subquery's result.
pub(crate) fn with_one_array(args: &ScalarFunctionArgs, any: bool) -> Result<Option<ColumnarValue>> {
    let [ColumnarValue::Scalar(op), ColumnarValue::Array(values), ColumnarValue::Scalar(array)] = args.args.as_slice() else {
        return Ok(None);
    };
    let Some(negated) = op.try_as_str().flatten().and_then(|op| is_negated_set(op, any)) else { return Ok(None) };
    if array.is_null() || values.len() < SET_ROWS_MIN {
        return Ok(None);
    }
    let (field, time_context) = (&args.arg_fields[1], time_context_of(&args.config_options));
    let Some(items) = items_of(array) else { return Ok(None) };
    let Some(among) = InSet::of(&items, field, negated, &time_context)? else { return Ok(None) };
    among.has(values).map(Some)
}

/// Returns `Some(false)` for `= ANY`, `Some(true)` for `<> ALL`, and `None` for operators that are no membership test.
fn is_negated_set(op: &str, any: bool) -> Option<bool> {
    (op == if any { "=" } else { "<>" }).then_some(!any)
}

/// Casts a set's elements to the type in which they are compared. For integers that is the type of the tested values, which then need no
/// cast; elements out of its range equal no value and are dropped.
fn in_type(items: &ArrayRef, met: &DataType, compared: &DataType, time_context: &TimeContext<'_>) -> Option<ArrayRef> {
    if items.data_type().is_integer() && compared.is_integer() {
        let narrow = cast_with_options(items, compared, &Default::default()).ok()?;
        let fits = or(&is_not_null(&narrow).ok()?, &arrow::compute::is_null(items).ok()?).ok()?;
        let narrow = filter(&narrow, &fits).ok()?;
        return (!narrow.is_empty()).then_some(narrow);
    }
    values_as(items, met, time_context).ok().map(|items| canonical_array(&items))
}

/// Returns the elements that decide an ANY or ALL comparison: the least or the greatest, or two that differ; plus one NULL, if there is
/// any.
fn telling(items: &ArrayRef, op: &str, any: bool) -> Option<ArrayRef> {
    let descending = match op {
        "<" | "<=" => any,
        ">" | ">=" => !any,
        "=" | "<>" => false,
        // With pattern operators, every element matters.
        _ => return None,
    };
    let sorted = sort_to_indices(items, Some(SortOptions { descending, nulls_first: false }), None).ok()?;
    let valid = items.len() - items.null_count();
    let last = if matches!(op, "=" | "<>") { valid.checked_sub(1).filter(|last| *last > 0) } else { None };
    let null = (items.null_count() > 0).then_some(valid);
    let ranks = (valid > 0).then_some(0).into_iter().chain(last).chain(null);
    let positions: UInt32Array = ranks.map(|rank| sorted.value(rank)).collect();
    take(items, &positions, None).ok()
}

fn one_list(items: ArrayRef) -> arrow::array::ListArray {
    let field = Arc::new(Field::new("item", items.data_type().clone(), true));
    arrow::array::ListArray::new(field, arrow::buffer::OffsetBuffer::from_lengths([items.len()]), items, None)
}

/// A scalar function that tests whether its argument is in a constant set, or is not if `negated`.
#[derive(Debug)]
struct InSet {
    items: ArrayRef,
    negated: bool,
    /// The membership test as an IN list, over a single column of the elements' type.
    set: InListExpr,
    schema: Arc<Schema>,
    signature: Signature,
}

impl InSet {
    /// Builds a function that tests whether values of `field` are among the constants `items`; `None` if it would be no better than
    /// comparing with each element.
    fn of(items: &ArrayRef, field: &Field, negated: bool, time_context: &TimeContext<'_>) -> Result<Option<InSet>> {
        // With an empty array the result is false even for NULL.
        let ty = meet(items.data_type(), field.data_type()).filter(|_| !items.is_empty());
        let Some(items) = ty.and_then(|ty| in_type(items, &ty, field.data_type(), time_context)) else { return Ok(None) };
        let schema = Arc::new(Schema::new(vec![Field::new("value", items.data_type().clone(), true)]));
        let set = InListExpr::try_new_from_array(Arc::new(Column::new("value", 0)), items.clone(), negated, &schema)?;
        Ok(Some(InSet { items, negated, set, schema, signature: Signature::any(2, Volatility::Immutable) }))
    }

    fn has(&self, values: &ArrayRef) -> Result<ColumnarValue> {
        // No text is parsed in this cast, so it needs no time context.
        let values = canonical_array(&values_as(values, self.items.data_type(), &TimeContext::unknown())?);
        self.set.evaluate(&RecordBatch::try_new(self.schema.clone(), vec![values])?)
    }
}

impl PartialEq for InSet {
    fn eq(&self, other: &InSet) -> bool {
        self.negated == other.negated && (Arc::ptr_eq(&self.items, &other.items) || self.items.as_ref() == other.items.as_ref())
    }
}

impl Eq for InSet {}

impl Hash for InSet {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // DataFusion takes calls of one name and hash for a common subexpression, so the items count.
        (self.negated, SingleRowListArrayBuilder::new(self.items.clone()).build_list_scalar()).hash(state);
    }
}

impl ScalarUDFImpl for InSet {
    fn name(&self) -> &str {
        if self.negated { NOT_AMONG } else { AMONG }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(self.name(), DataType::Boolean, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value, _] = args.args.as_slice() else { return Err(DataFusionError::Internal("a set takes two arguments".into())) };
        let is_constant = matches!(value, ColumnarValue::Scalar(_));
        let found = self.has(&value.to_array(if is_constant { 1 } else { args.number_rows })?)?;
        match is_constant {
            true => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&found.into_array(1)?, 0)?)),
            false => Ok(found),
        }
    }
}

/// Replaces lookups in small constant sets with IN lists, whose values scans can search for.
pub fn with_in_lists(condition: Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
    let listed = condition.transform_up(|expr| {
        let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else { return Ok(Transformed::no(expr)) };
        let Some(among) = call.fun().inner().downcast_ref::<InSet>() else { return Ok(Transformed::no(expr)) };
        let value = call.args()[0].clone();
        let ty = value.data_type(schema)?;
        if among.items.len() > LISTED_MAX || ty != *among.items.data_type() || has_equal_variants(&ty) {
            return Ok(Transformed::no(expr));
        }
        let list = InListExpr::try_new_from_array(value, among.items.clone(), among.negated, schema)?;
        Ok(Transformed::yes(Arc::new(list) as Arc<dyn PhysicalExpr>))
    })?;
    Ok(listed.data)
}

/// The elements of a constant array, if they can be put into a hash set for `= ANY`.
fn items_of(array: &ScalarValue) -> Option<ArrayRef> {
    let lists = arrays_of(&array.to_array().ok()?).ok()?.lists;
    (!lists.values().data_type().is_nested()).then(|| lists.value(0))
}

#[cfg(test)]
mod tests {
    use arrow::array::{AsArray, Int32Array, Int64Array};
    use datafusion::common::DFSchema;
    use datafusion::logical_expr::{col, lit};

    use super::*;

    /// Evaluates `value op ANY (array)` or `ALL` as a set lookup, for the values 1, 5 and NULL.
    fn found(op: &str, any: bool, array: ScalarValue) -> Vec<Option<bool>> {
        let schema = Schema::new(vec![Field::new("a", DataType::Int32, true)]);
        let info = SimplifyContext::builder().with_schema(Arc::new(DFSchema::try_from(schema.clone()).expect("a schema"))).build();
        let call = with_constant(&[lit(op), col("a"), Expr::Literal(array, None)], &info, any).expect("an array").expect("a set");
        let Expr::ScalarFunction(call) = call else { panic!("a set is a call") };
        let values: ArrayRef = Arc::new(Int32Array::from(vec![Some(1), Some(5), None]));
        let args = ScalarFunctionArgs {
            args: vec![ColumnarValue::Array(values), ColumnarValue::Scalar(ScalarValue::UInt64(Some(1)))],
            arg_fields: vec![],
            number_rows: 3,
            return_field: Arc::new(Field::new("", DataType::Boolean, true)),
            config_options: Arc::default(),
        };
        let found = call.func.invoke_with_args(args).and_then(|found| found.into_array(3)).expect("truths");
        found.as_boolean().iter().collect()
    }

    #[test]
    fn arrays_are_sets() {
        let text = |text: &str| {
            crate::functions::casts::cast::cast_scalar(&text.into(), quire_types::SqlType::Int4.array(), &TimeContext::unknown())
                .expect("an array")
        };
        let wide: ArrayRef = Arc::new(Int64Array::from(vec![5, 1 << 40]));
        assert_eq!(found("=", true, text("{1,2}")), [Some(true), Some(false), None]);
        assert_eq!(found("=", true, text("{1,NULL}")), [Some(true), None, None]);
        assert_eq!(found("<>", false, text("{1,NULL}")), [Some(false), None, None]);
        assert_eq!(found("=", true, ScalarValue::List(Arc::new(one_list(wide)))), [Some(false), Some(true), None]);
    }
}
