//! Derives inequalities between bounds from the conditions `&&`, `@>` and `<@` of ranges, and from OVERLAPS.

use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_functions::functions::{OVERLAPS, RANGE_CONTAINS, RANGE_OVERLAPS, period_edges, range_edges};
use quire_types::is_range;

type Expression = Arc<dyn PhysicalExpr>;

/// Returns two comparisons by `<=` that hold wherever a condition about two intervals is true. Returns `None` for any other condition.
pub(super) fn inequalities(condition: &Expression, schema: &Schema) -> Option<[Expression; 2]> {
    let call = condition.downcast_ref::<ScalarFunctionExpr>()?;
    let (kernels, intervals) = match (call.name(), call.args()) {
        (RANGE_OVERLAPS | RANGE_CONTAINS, [one, other]) => {
            let ty = one.data_type(schema).ok().filter(is_range)?;
            let typed: Expression = Arc::new(Literal::new(ScalarValue::try_from(&ty).ok()?));
            (range_edges(), [vec![typed.clone(), one.clone()], vec![typed, other.clone()]])
        }
        (OVERLAPS, ends @ [_, _, _, _]) => (period_edges(), [ends[..2].to_vec(), ends[2..].to_vec()]),
        _ => return None,
    };
    let (kernels, options) = (kernels.map(Arc::new), Arc::new(call.config_options().clone()));
    let edge = |kernel: usize, interval: usize| -> Option<Expression> {
        let edge = ScalarFunctionExpr::try_new(kernels[kernel].clone(), intervals[interval].clone(), schema, options.clone());
        Some(Arc::new(edge.ok()?))
    };
    let (start, end, other_start) = (edge(0, 0)?, edge(1, 0)?, edge(0, 1)?);
    // A single value is one key, so that a search can look for it between the bounds of a range.
    let is_value = call.name() == RANGE_CONTAINS && !is_range(&call.args()[1].data_type(schema).ok()?);
    let other_end = if is_value { other_start.clone() } else { edge(1, 1)? };
    let pairs = match call.name() {
        RANGE_CONTAINS => [(start, other_start), (other_end, end)],
        _ => [(start, other_end), (other_start, end)],
    };
    Some(pairs.map(|(lower, higher)| Arc::new(BinaryExpr::new(lower, Operator::LtEq, higher)) as Expression))
}
