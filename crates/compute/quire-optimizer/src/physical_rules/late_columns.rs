//! Computes the columns that no sort key reads after a query's ORDER BY … LIMIT, for the few remaining rows.
//!
//! The sort carries the columns that they are computed from. Volatile expressions stay where they are, and so do those that can fail, such
//! as divisions and casts, because their errors are part of the result.

use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext, replace_children_if_necessary};
use quire_types::function_properties::{Properties, Property};
use quire_walk::Walk;

use crate::held_back::CAST;
use crate::{OptimizerOptions, USER_FUNCTION, is_enclosed};

type Plan = Arc<dyn ExecutionPlan>;

/// The name prefix of the extra columns that pass through a sort as inputs of the expressions computed after the sort.
const OPERAND: &str = "quire:operand";
/// The highest LIMIT for which expressions over variable-length columns are computed after the sort instead of before it. The sort must
/// then carry those columns, which may be far longer than the results, and a sort with a limit does not spill.
const WIDE_ROWS_MAX: usize = 100;

/// The physical rule that computes non-key columns after ORDER BY … LIMIT. It must run after projection pushdown, which would undo it.
#[derive(Debug)]
pub(super) struct LateColumns;

impl PhysicalOptimizerRule for LateColumns {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        if config.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.late_columns) {
            return Ok(plan);
        }
        at_top(&plan, config.execution.batch_size.get())
    }

    fn name(&self) -> &str {
        "LateColumns"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Moves the computation of non-key columns above the query's final sort. Lower sorts are left alone, because windows, groupings and joins
/// were planned with the orderings and equivalences of their inputs' columns.
fn at_top(plan: &Plan, rows_min: usize) -> Result<Plan> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return Ok(sorted_first(sort, rows_min)?.unwrap_or_else(|| plan.clone()));
    }
    let is_above_sort = plan.is::<SortPreservingMergeExec>()
        || plan.is::<GlobalLimitExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<ScalarSubqueryExec>();
    if !is_above_sort {
        return Ok(plan.clone());
    }
    let inputs = plan.children().into_iter().map(|input| at_top(input, rows_min)).collect::<Result<Vec<_>>>()?;
    replace_children_if_necessary(plan.clone(), inputs)
}

/// Moves the deferrable columns of the projection below a sort above it. Returns `None` if there are none, or if the sort drops at most
/// `rows_min` rows.
fn sorted_first(sort: &SortExec, rows_min: usize) -> Result<Option<Plan>> {
    let (Some(limit), Some(projection)) = (sort.fetch(), sort.input().downcast_ref::<ProjectionExec>()) else { return Ok(None) };
    // A scan drops most rows itself with the sort's runtime filter, and may have cached parts of documents.
    if projection.input().children().is_empty() {
        return Ok(None);
    }
    let keys: Vec<usize> = sort.expr().iter().flat_map(|key| collect_columns(&key.expr)).map(|column| column.index()).collect();
    let mut late = vec![];
    for (position, item) in projection.expr().iter().enumerate() {
        let is_computed = !item.expr.is::<Column>() && !collect_columns(&item.expr).is_empty();
        let is_short = |read: &Column| projection.input().schema().field(read.index()).data_type().is_primitive();
        let fits = limit <= WIDE_ROWS_MAX || collect_columns(&item.expr).iter().all(is_short);
        if is_computed && fits && !keys.contains(&position) && !item.expr.exists(|part| Ok(must_stay(part)))? {
            late.push(position);
        }
    }
    if late.is_empty() {
        return Ok(None);
    }
    let expected = StatisticsContext::new().compute(projection.input().as_ref(), &StatisticsArgs::new())?;
    if expected.num_rows.get_value().is_none_or(|rows| rows.saturating_sub(limit) <= rows_min) {
        return Ok(None);
    }
    let (below, above) = split(projection, &late)?;
    let sort = SortExec::new(sort.expr().clone(), below).with_preserve_partitioning(sort.preserve_partitioning()).with_fetch(Some(limit));
    Ok(Some(Arc::new(ProjectionExec::try_new_with_schema_metadata(above, Arc::new(sort), &projection.schema())?)))
}

fn must_stay(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let refuses = |name: &str| {
        Properties::of(name).has_any(&[Property::FailsOnLastArgument, Property::FailsOnAnyArgument, Property::MayOverflow])
            || name == CAST
            || name.starts_with(USER_FUNCTION)
    };
    expr.is_volatile_node()
        || expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| refuses(call.name()) || is_enclosed(call))
        || expr.downcast_ref::<BinaryExpr>().is_some_and(|binary| matches!(binary.op(), Operator::Divide | Operator::Modulo))
}

/// Splits a projection into an operator for below the sort and the items for above it.
///
/// In the lower projection, the other columns keep their positions, so that the sort keys stay valid. A deferred column gives its position
/// to its first operand, and further operands are appended.
fn split(projection: &ProjectionExec, late: &[usize]) -> Result<(Plan, Vec<ProjectionExpr>)> {
    let (input, output) = (projection.input().schema(), projection.schema());
    let mut below: Vec<(ProjectionExpr, FieldRef)> = projection.expr().iter().cloned().zip(output.fields().iter().cloned()).collect();
    let mut above = vec![];
    // For each column of the input, where the first step has it as an operand.
    let mut places: Vec<Option<usize>> = vec![None; input.fields().len()];
    let column = |name: &str, position: usize| Arc::new(Column::new(name, position)) as Arc<dyn PhysicalExpr>;
    for (position, item) in projection.expr().iter().enumerate() {
        let mut vacant = Some(position);
        let kept = |part: Arc<dyn PhysicalExpr>| {
            let Some(read) = part.downcast_ref::<Column>().map(Column::index) else { return Ok(Transformed::no(part)) };
            let place = vacant.take().or(places[read]).unwrap_or(below.len());
            places[read] = Some(place);
            let name = format!("{OPERAND}{place}");
            let operand = (ProjectionExpr { expr: part, alias: name.clone() }, Arc::new(input.field(read).clone().with_name(&name)));
            if place < below.len() {
                below[place] = operand;
            } else {
                below.push(operand);
            }
            Ok(Transformed::yes(column(&name, place)))
        };
        let expr = if late.contains(&position) { item.expr.clone().transform_up(kept)?.data } else { column(&item.alias, position) };
        above.push(ProjectionExpr { expr, alias: item.alias.clone() });
    }
    let (items, fields): (Vec<ProjectionExpr>, Vec<FieldRef>) = below.into_iter().unzip();
    let schema = Schema::new_with_metadata(fields, output.metadata().clone());
    Ok((Arc::new(ProjectionExec::try_new_with_schema_metadata(items, projection.input().clone(), &schema)?), above))
}
