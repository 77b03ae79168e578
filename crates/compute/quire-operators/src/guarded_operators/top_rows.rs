//! Pushes a filter such as `rank() <= 10` down to the window's sort and the exchange below it, which then drop the rows that cannot pass.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, IsNotNullExpr, IsNullExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning};
use quire_optimizer::is_less_known;
use quire_walk::Walk;

use super::ManagedExec;
use super::direct::ReplacementMode;
use crate::window::{TopRowsFilter, Window};

type Plan = Arc<dyn ExecutionPlan>;

/// If an operator is a filter on a window's rank, tells the sort below the window to drop the rows that cannot pass.
pub(super) fn push_rank_limit(node: Plan) -> Result<Transformed<Plan>> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let schema = filter.input().schema();
        for (column, count) in split_conjunction(filter.predicate()).into_iter().filter_map(|part| upper_bound(part, &schema)) {
            let told = node.clone().map_children(|input| above_window(input, column, count))?;
            if told.transformed && is_plain(filter.predicate(), &schema)? {
                return Ok(told);
            }
        }
    }
    Ok(Transformed::no(node))
}

fn above_window(node: Plan, column: usize, count: usize) -> Result<Transformed<Plan>> {
    if passes_all_rows(&node) {
        return node.map_children(|input| above_window(input, column, count));
    }
    if let Some(list) = node.downcast_ref::<ProjectionExec>() {
        let schema = list.input().schema();
        let columns: Option<Vec<usize>> = list.expr().iter().map(|item| column_of(&item.expr, &schema)).collect();
        let Some(columns) = columns else { return Ok(Transformed::no(node)) };
        return node.map_children(|input| above_window(input, columns[column], count));
    }
    match Window::of(node.as_ref()).and_then(|window| TopRowsFilter::of(&window, column, count)) {
        Some(top) => node.map_children(|input| below_window(input, &top)),
        None => Ok(Transformed::no(node)),
    }
}

fn below_window(node: Plan, top: &TopRowsFilter) -> Result<Transformed<Plan>> {
    if passes_all_rows(&node) {
        return node.map_children(|input| below_window(input, top));
    }
    if !node.is::<SortExec>() || node.fetch().is_some() {
        return Ok(Transformed::no(node));
    }
    let sort = node.map_children(|input| below_sort(input, top))?.data;
    with_filter(sort, top)
}

/// Tells a hash exchange to drop rows before it copies them. A row that enough rows of its input partition beat is beaten among all rows.
fn below_sort(node: Plan, top: &TopRowsFilter) -> Result<Transformed<Plan>> {
    if node.downcast_ref::<RepartitionExec>().is_some_and(|exchange| matches!(exchange.partitioning(), Partitioning::Hash(..))) {
        return with_filter(node, top);
    }
    if passes_all_rows(&node) { node.map_children(|input| below_sort(input, top)) } else { Ok(Transformed::no(node)) }
}

fn with_filter(operator: Plan, top: &TopRowsFilter) -> Result<Transformed<Plan>> {
    Ok(Transformed::yes(Arc::new(ManagedExec::new(operator, ReplacementMode::On(Some(top.clone())))?)))
}

fn passes_all_rows(node: &Plan) -> bool {
    let only_moves = node.is::<RepartitionExec>() || node.is::<SortPreservingMergeExec>() || node.is::<CooperativeExec>();
    (only_moves || is_less_known(node.as_ref())) && node.fetch().is_none()
}

/// Returns the column that a condition compares with a constant, and the greatest value that passes.
fn upper_bound(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, usize)> {
    let comparison = condition.downcast_ref::<BinaryExpr>()?;
    let constant = match comparison.right().downcast_ref::<Literal>()?.value() {
        ScalarValue::UInt64(Some(constant)) => usize::try_from(*constant).ok()?,
        ScalarValue::Int64(Some(constant)) => usize::try_from(*constant).ok()?,
        _ => return None,
    };
    let count = match comparison.op() {
        Operator::Eq | Operator::LtEq => constant,
        Operator::Lt => constant.checked_sub(1)?,
        _ => return None,
    };
    Some((column_of(comparison.left(), schema)?, count))
}

/// Returns the index of the column that an expression is, looking through the cast of a rank to `bigint`.
fn column_of(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<usize> {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else { return expr.downcast_ref::<Column>().map(Column::index) };
    let column = cast.expr().downcast_ref::<Column>()?.index();
    (*cast.cast_type() == DataType::Int64 && *schema.field(column).data_type() == DataType::UInt64).then_some(column)
}

/// Whether a condition can neither fail nor have side effects, so that evaluating it on fewer rows is not observable.
fn is_plain(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<bool> {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let is_plain_part = |part: &Arc<dyn PhysicalExpr>| match part.downcast_ref::<BinaryExpr>() {
        Some(binary) => matches!(binary.op(), And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq),
        None => part.is::<Literal>() || part.is::<IsNullExpr>() || part.is::<IsNotNullExpr>() || column_of(part, schema).is_some(),
    };
    Ok(!condition.exists(|part| Ok(!is_plain_part(part)))?)
}
