//! Converts a physical plan to the nodes of PostgreSQL's EXPLAIN. Operators that only move rows between threads or compute columns get no
//! node: their time is added to the node below them.

use std::sync::Arc;
use std::time::Duration;

use datafusion::common::JoinType;
use datafusion::physical_expr::DynamicFilterTracking;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};
use quire_distributed::{StageExec, shown_executor};
use quire_operators::aggregate_of;
use quire_scan::ScanCounters;
use quire_table::row_places::PlaceCondition;
use quire_table::scan_exec::ScanExec;

use crate::planner::plan_node::{PlanNode, VARYING_BYTES};
use crate::planner::query_size::expected_rows;
use crate::session::explain::expressions::{all_of, sort_key, without_ids, written};
use crate::session::explain::join_conditions;

/// The name under which a node counts the bytes that its operators have spilled. Only profiles show them.
pub(super) const SPILLED_BYTES: &str = "spilled_bytes";

/// The operators whose EXPLAIN node has no details, each with the name of that node.
const PLAIN: [(&str, &str); 15] = [
    ("AsOfSearchExec", "ASOF Join"),
    ("LockRowsExec", "LockRows"),
    ("UnionExec", "Append"),
    ("InterleaveExec", "Append"),
    ("RecursiveQueryExec", "Recursive Union"),
    ("WorkTableExec", "WorkTable Scan"),
    ("BoundedWindowAggExec", "WindowAgg"),
    ("WindowAggExec", "WindowAgg"),
    ("UnnestExec", "ProjectSet"),
    ("SharedExec", "Materialize"),
    ("DataSourceExec", "Values Scan"),
    ("LazyMemoryExec", "Function Scan"),
    ("StreamingTableExec", "Function Scan"),
    ("PlaceholderRowExec", "Result"),
    ("EmptyExec", "Result"),
];

/// Converts a physical plan to a tree of EXPLAIN nodes.
pub(crate) fn nodes(plan: &Arc<dyn ExecutionPlan>) -> PlanNode {
    node(plan, false)
}

/// Converts an operator and its inputs to EXPLAIN nodes. Several operators may apply the same limit, which is shown as one Limit node above
/// the first: `is_limited` says that this node exists already.
fn node(plan: &Arc<dyn ExecutionPlan>, is_limited: bool) -> PlanNode {
    let skip = plan.downcast_ref::<GlobalLimitExec>().map_or(0, GlobalLimitExec::skip);
    let limits = !is_limited && (plan.fetch().is_some() || skip > 0);
    let mut node = own_node(plan).unwrap_or_else(|| folded(plan, is_limited || limits));
    // The node of an aggregation keeps the executor of its partial phase, which reads the rows.
    node.executor = node.executor.or_else(|| shown_executor(plan.as_ref()));
    let metrics = plan.metrics().unwrap_or_default();
    node.time += Duration::from_nanos(metrics.elapsed_compute().unwrap_or(0) as u64);
    node.counted.extend(metrics.spilled_bytes().filter(|bytes| *bytes > 0).map(|bytes| (SPILLED_BYTES, bytes as u64)));
    let schema = plan.schema();
    node.output = schema.fields().iter().map(|field| without_ids(field.name())).collect();
    node.width = schema.fields().iter().map(|field| field.data_type().primitive_width().unwrap_or(VARYING_BYTES)).sum();
    if !plan.is::<GlobalLimitExec>() {
        node.actual_rows = metrics.output_rows().or(node.actual_rows);
        node.rows = expected_rows(plan).or_else(|| node.below.iter().map(|below| below.rows).max()).unwrap_or(node.rows).max(1);
    }
    if !limits {
        return node;
    }
    let left = |rows: usize| rows.saturating_sub(skip).min(plan.fetch().unwrap_or(usize::MAX));
    PlanNode { rows: left(node.rows).max(1), actual_rows: node.actual_rows.map(left), ..PlanNode::over("Limit", node) }
}

/// Merges an operator that has no EXPLAIN node into the node of its input, adding the operator's filter or subqueries.
fn folded(plan: &Arc<dyn ExecutionPlan>, is_limited: bool) -> PlanNode {
    let mut below = node(plan.children()[0], is_limited);
    if let Some(waiting) = plan.downcast_ref::<ScalarSubqueryExec>() {
        let subqueries = waiting.subqueries().iter().zip(1..);
        let subquery =
            |(link, number): (&_, u32)| PlanNode { label: Some(format!("InitPlan {number}")), waits_for_all: true, ..of_link(link) };
        below.below.splice(..0, subqueries.map(subquery));
    }
    match plan.downcast_ref::<FilterExec>().map(|filter| written(filter.predicate())) {
        None => below,
        Some(filter) if below.details.iter().any(|(name, _)| *name == "Filter") => {
            PlanNode::over("Result", below).with("Filter", Some(filter))
        }
        filter => below.with("Filter", filter),
    }
}

fn of_link(link: &datafusion::physical_plan::scalar_subquery::ScalarSubqueryLink) -> PlanNode {
    nodes(&link.plan)
}

/// Returns the EXPLAIN node of an operator, or `None` if the operator has no node of its own.
fn own_node(plan: &Arc<dyn ExecutionPlan>) -> Option<PlanNode> {
    let below = || plan.children().into_iter().map(nodes).collect::<Vec<_>>();
    if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        return Some(scan_node(scan, &plan.metrics().unwrap_or_default()));
    }
    if let Some(stage) = plan.downcast_ref::<StageExec>() {
        let node = PlanNode { tasks: stage.tasks.clone(), ..PlanNode::new(stage.exchange, below()) };
        return Some(node.with("Stage", Some(stage.number.to_string())).with_list("Nodes", stage.nodes.clone()));
    }
    if let Some(aggregate) = aggregate_of(plan.as_ref()) {
        return Some(aggregate_node(aggregate));
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        let node = PlanNode { waits_for_all: true, ..PlanNode::new("Sort", below()) };
        return Some(node.with_list("Sort Key", sort.expr().iter().map(sort_key).collect()));
    }
    if let Some(join) = join_node(plan) {
        return Some(join);
    }
    match PLAIN.iter().find(|(operator, _)| *operator == plan.name()) {
        Some(("EmptyExec", kind)) => {
            Some(PlanNode { actual_rows: Some(0), ..PlanNode::new(kind, vec![]) }.with("One-Time Filter", Some("false".into())))
        }
        Some(("PlaceholderRowExec", kind)) => Some(PlanNode { actual_rows: Some(1), ..PlanNode::new(kind, vec![]) }),
        Some((_, kind)) => Some(PlanNode::new(kind, below())),
        None if plan.children().len() == 1 || plan.is::<ScalarSubqueryExec>() => None,
        None => Some(PlanNode::new(plan.name().trim_end_matches("Exec"), below())),
    }
}

fn scan_node(scan: &ScanExec, metrics: &MetricsSet) -> PlanNode {
    let (table, index) = (scan.table_name(), scan.indexes().into_iter().next());
    // Dynamic filters, which joins and sorts push down at run time, are not part of the query.
    let filters = scan.filters().0.iter().filter(|filter| !DynamicFilterTracking::classify(filter).contains_dynamic_filter());
    let (places, filters): (Vec<_>, Vec<_>) = filters.partition(|filter| index.is_none() && PlaceCondition::of(filter).is_some());
    let node = match places.iter().copied().filter_map(PlaceCondition::of).min() {
        Some(PlaceCondition::Listed) => PlanNode::scan_of_kind("Tid Scan", table),
        Some(PlaceCondition::Range) => PlanNode::scan_of_kind("Tid Range Scan", table),
        None => PlanNode { rows_passed: if index.is_some() { 0 } else { scan.rows_left_out() }, ..PlanNode::scan(table, index.as_deref()) },
    };
    let node = node.with("TID Cond", all_of(places.into_iter().map(written))).with("Filter", all_of(filters.into_iter().map(written)));
    let counted =
        ScanCounters::default().all().map(|(name, _)| (name, metrics.sum_by_name(name).map_or(0, |sum| sum.as_usize() as u64))).to_vec();
    let count = |name: &str| counted.iter().find(|(counter, _)| *counter == name).map_or(0, |(_, count)| *count as usize);
    // The scan of a query that has failed may still be counting.
    PlanNode { actual_rows: Some(count("rows_scanned").saturating_sub(count("rows_filtered"))), counted, ..node }
}

/// Returns the EXPLAIN node of an aggregation. Its partial and final phases are shown as one node.
fn aggregate_node(aggregate: &AggregateExec) -> PlanNode {
    let below = nodes(aggregate.input());
    let is_second = matches!(aggregate.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned);
    if is_second && below.identity[0].1 == "Aggregate" {
        return below;
    }
    let keys: Vec<String> = aggregate.group_expr().expr().iter().map(|(key, _)| written(key)).collect();
    let (title, strategy) = match aggregate.input_order_mode() {
        _ if keys.is_empty() => ("Aggregate", "Plain"),
        InputOrderMode::Sorted => ("GroupAggregate", "Sorted"),
        _ => ("HashAggregate", "Hashed"),
    };
    let node = PlanNode { title: title.into(), waits_for_all: strategy != "Sorted", ..PlanNode::new("Aggregate", vec![below]) };
    node.known_by("Strategy", strategy).with_list("Group Key", keys)
}

/// Returns the EXPLAIN node of a join, or `None` for another operator. The build side is the operator's first input, but the node's second.
fn join_node(plan: &Arc<dyn ExecutionPlan>) -> Option<PlanNode> {
    let (kind, how, keys, filter): (_, _, _, Option<&JoinFilter>) = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        ("Hash Join", *join.join_type(), ("Hash Cond", join_conditions::keys(plan, join.on())), join.filter())
    } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        ("Merge Join", join.join_type(), ("Merge Cond", join_conditions::keys(plan, join.on())), join.filter().as_ref())
    } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        ("Nested Loop", *join.join_type(), ("", None), join.filter())
    } else if plan.is::<CrossJoinExec>() {
        ("Nested Loop", JoinType::Inner, ("", None), None)
    } else {
        return None;
    };
    let how = match how {
        JoinType::Inner => "Inner",
        JoinType::Full => "Full",
        JoinType::Left => "Right",
        JoinType::Right => "Left",
        JoinType::LeftSemi => "Right Semi",
        JoinType::RightSemi => "Semi",
        JoinType::LeftAnti => "Right Anti",
        JoinType::RightAnti => "Anti",
        JoinType::LeftMark => "Right Mark",
        JoinType::RightMark => "Mark",
    };
    let (kept, other) = (nodes(plan.children()[0]), nodes(plan.children()[1]));
    let (kept, rows_passed) = match kind {
        "Hash Join" => (PlanNode { waits_for_all: true, ..PlanNode::over("Hash", kept) }, other.rows),
        "Nested Loop" => {
            let pairs = kept.rows.saturating_mul(other.rows) / 2;
            (kept, pairs)
        }
        _ => (kept, other.rows),
    };
    let title = if how == "Inner" { kind.to_string() } else { format!("{} {how} Join", kind.trim_end_matches(" Join")) };
    let node = PlanNode { title, rows_passed, ..PlanNode::new(kind, vec![other, kept]) };
    Some(
        node.known_by("Join Type", how)
            .with(keys.0, keys.1)
            .with("Join Filter", filter.map(|filter| join_conditions::filter(plan, filter))),
    )
}
