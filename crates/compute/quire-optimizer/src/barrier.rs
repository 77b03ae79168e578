//! Temporary barrier operators that stop DataFusion's rules from pushing filters, sorts and limits to places where they change the result.
//!
//! DataFusion 55 resolves the columns of a pushed-down filter by name. A self-join has two columns of one name, so a filter on the second
//! is applied to the first and rows are lost. During filter pushdown, such an operator is put behind a barrier that no filter passes. So is
//! a join, filter or scan that has absorbed a LIMIT: it would let a filter pass and then count different rows.
//!
//! DataFusion also moves a sort below an OFFSET, and forgets the OFFSET when it limits a sort to the rows that are read. So each OFFSET has
//! a barrier while sorts are placed. It drops the sort under an OFFSET if the sorted column is projected away later, so that sort's order
//! is declared as required.
//!
//! If rows are already sorted, `pushdown_sorts` moves a sort's limit further down, even below a window or a grouping whose groups have many
//! rows: `SELECT DISTINCT x … ORDER BY x LIMIT 3` returned two rows. Or it finds no sort to give the limit to, and drops it. In those cases
//! limits are separated from their sorts and get barriers too.
//!
//! All barriers are removed before the plan runs.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{Distribution, OrderingRequirements, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::CardinalityEffect;
use datafusion::physical_plan::joins::{HashJoinExec, JoinOn};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use quire_walk::Walk;

/// The physical rule that puts a barrier above each operator into which filters must not be pushed.
#[derive(Debug)]
pub(crate) struct RaiseBarriers;

/// The physical rule that removes the temporary barrier operators, which keep DataFusion's rules from pushing down filters, sorts and
/// limits.
#[derive(Debug)]
pub(crate) struct RemoveBarriers;

impl PhysicalOptimizerRule for RaiseBarriers {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        raised(plan, |node| confuses_filters(node) || has_taken_up_a_limit(node))
    }

    fn name(&self) -> &str {
        "RaiseBarriers"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl PhysicalOptimizerRule for RemoveBarriers {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        removed(plan)
    }

    fn name(&self) -> &str {
        "RemoveBarriers"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Applies `treat` to the plan while a barrier operator above each OFFSET keeps filters and sorts from being pushed below the OFFSET.
pub(crate) fn before_offsets(
    plan: Arc<dyn ExecutionPlan>,
    treat: impl FnOnce(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    if plan.exists(|node| Ok(skips(node)))? { with_barriers(plan, skips, treat) } else { treat(plan) }
}

/// Applies `treat` to the plan with its limits separated from their sorts, and with an operator above each limit that blocks pushdown.
pub(crate) fn before_limits(
    plan: Arc<dyn ExecutionPlan>,
    treat: impl FnOnce(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let apart = plan.transform_up(|node| {
        let limited = node.downcast_ref::<SortExec>().and_then(|sort| sort.fetch().map(|limit| (sort.with_fetch(None), limit)));
        Ok(match limited {
            Some((sort, limit)) => {
                Transformed::yes(Arc::new(GlobalLimitExec::new(Arc::new(sort), 0, Some(limit))) as Arc<dyn ExecutionPlan>)
            }
            None => Transformed::no(node),
        })
    })?;
    with_barriers(apart.data, |node| node.is::<GlobalLimitExec>(), treat)
}

fn with_barriers(
    plan: Arc<dyn ExecutionPlan>,
    is_before: impl Fn(&Arc<dyn ExecutionPlan>) -> bool,
    treat: impl FnOnce(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let sorted =
        plan.transform_up(|node| if is_before(&node) { with_order(node).map(Transformed::yes) } else { Ok(Transformed::no(node)) })?;
    removed(treat(raised(sorted.data, is_before)?)?)
}

/// Counts the limits that are below a window, or below an operator that changes the row count and is itself below another limit.
pub(crate) fn limits_below(plan: &Arc<dyn ExecutionPlan>) -> usize {
    limits(plan, false, false)
}

/// Counts the OFFSETs, leaves and row-count-changing operators that have no limit above them.
pub(crate) fn unlimited(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let inputs = plan.children();
    let below = if can_limit(plan) && plan.fetch().is_some() { 0 } else { inputs.iter().copied().map(unlimited).sum() };
    usize::from(inputs.is_empty() || skips(plan) || changes_rows(plan)) + below
}

fn changes_rows(plan: &Arc<dyn ExecutionPlan>) -> bool {
    !can_limit(plan) && !matches!(plan.cardinality_effect(), CardinalityEffect::Equal)
}

fn skips(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0)
}

/// Whether the operator can enforce a limit itself. Other operators only report their input's limit.
fn can_limit(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<SortExec>()
        || plan.is::<SortPreservingMergeExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<GlobalLimitExec>()
        || plan.is::<LocalLimitExec>()
}

fn limits(plan: &Arc<dyn ExecutionPlan>, is_limited: bool, is_changed: bool) -> usize {
    let limits_itself = can_limit(plan) && plan.fetch().is_some();
    let is_window = plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>();
    let (is_limited, is_changed) = (is_limited || limits_itself, is_changed || is_window || (is_limited && changes_rows(plan)));
    usize::from(limits_itself && is_changed) + plan.children().into_iter().map(|input| limits(input, is_limited, is_changed)).sum::<usize>()
}

/// Declares the order of the sort below `node` as required, if only order-preserving operators lie between them.
pub(crate) fn with_order(node: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(sort) = node.downcast_ref::<SortExec>() {
        let order = OrderingRequirements::from(sort.expr().clone());
        let fetch = sort.fetch();
        return Ok(Arc::new(OutputRequirementExec::new(node, Some(order), Distribution::SinglePartition, fetch)));
    }
    if node.children().len() != 1 || node.maintains_input_order() != [true] {
        return Ok(node);
    }
    node.map_children(|input| with_order(input).map(Transformed::yes)).map(|node| node.data)
}

pub(crate) fn raised(plan: Arc<dyn ExecutionPlan>, is_before: impl Fn(&Arc<dyn ExecutionPlan>) -> bool) -> Result<Arc<dyn ExecutionPlan>> {
    let raised = plan.transform_up(|node| {
        Ok(match is_before(&node) {
            true => Transformed::yes(Arc::new(Barrier { input: node }) as Arc<dyn ExecutionPlan>),
            false => Transformed::no(node),
        })
    });
    Ok(raised?.data)
}

pub(crate) fn removed(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let removed = plan.transform_up(|node| {
        let input = node.downcast_ref::<Barrier>().map(|barrier| barrier.input.clone());
        Ok(input.map_or_else(|| Transformed::no(node), Transformed::yes))
    });
    Ok(removed?.data)
}

/// Whether an operator other than a limit, sort or merge has absorbed a limit. Those three already block filter pushdown.
fn has_taken_up_a_limit(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.fetch().is_some() && (!can_limit(node) || node.is::<CoalescePartitionsExec>())
}

/// Whether a filter pushed into or through the operator could be applied to the wrong column of the same name.
fn confuses_filters(node: &Arc<dyn ExecutionPlan>) -> bool {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let turned = || join.on().iter().map(|(left, right)| (right.clone(), left.clone())).collect::<JoinOn>();
        let by_key = match join.join_type() {
            JoinType::LeftSemi => confuses_keys(join.on(), join.right()),
            JoinType::RightSemi => confuses_keys(&turned(), join.left()),
            _ => false,
        };
        return by_key || has_namesakes(node.as_ref());
    }
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let input = aggregate.input().schema();
        let is_other = |(key, name): &(Arc<dyn PhysicalExpr>, String)| input.index_of(name).is_ok_and(|found| !is_column(key, found));
        return aggregate.group_expr().expr().iter().any(is_other) || has_namesakes(node.as_ref());
    }
    let (inputs, schema) = (node.children(), node.schema());
    let is_elsewhere = |input: &&Arc<dyn ExecutionPlan>| {
        let of_input = input.schema();
        schema.fields().iter().enumerate().any(|(place, field)| of_input.index_of(field.name()).is_ok_and(|found| found != place))
    };
    if node.is::<UnionExec>() && inputs.iter().any(is_elsewhere) {
        return true;
    }
    // Other operators have the columns of their single input, which has its own barrier.
    (inputs.len() > 1 || node.is::<ProjectionExec>()) && has_namesakes(node.as_ref())
}

/// Whether a filter on a semi join's keys would be applied to the wrong column of the side that is not returned. DataFusion looks the
/// column up there by the name that it has on the returned side.
fn confuses_keys(on: &[(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)], other: &Arc<dyn ExecutionPlan>) -> bool {
    let other = other.schema();
    on.iter().filter_map(|(key, _)| key.downcast_ref::<Column>()).any(|column| {
        let is_its_key = |found| on.iter().any(|(key, other_key)| is_column(key, column.index()) && is_column(other_key, found));
        other.index_of(column.name()).is_ok_and(|found| !is_its_key(found))
    })
}

fn is_column(expr: &Arc<dyn PhysicalExpr>, index: usize) -> bool {
    expr.downcast_ref::<Column>().is_some_and(|column| column.index() == index)
}

fn has_namesakes(plan: &dyn ExecutionPlan) -> bool {
    let schema = plan.schema();
    let mut names = HashSet::new();
    !schema.fields().iter().all(|field| names.insert(field.name()))
}

/// A pass-through operator that keeps DataFusion's default behavior, so that no filter or sort is pushed below it.
#[derive(Debug)]
struct Barrier {
    input: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for Barrier {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Barrier")
    }
}

impl Barrier {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<Barrier> {
        Ok(Barrier { input })
    }
}

impl ExecutionPlan for Barrier {
    crate::has_one_input!("Barrier");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    crate::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
