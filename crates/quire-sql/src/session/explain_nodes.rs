//! A plan in the nodes that PostgreSQL's EXPLAIN has. Operators that only move rows between threads, or compute columns, are none: their
//! time counts for the node below them.

use std::sync::Arc;
use std::time::Duration;

use datafusion::common::JoinType;
use datafusion::physical_expr::{DynamicFilterTracking, PhysicalExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};
use quire_distributed::{StageExec, TaskFigures};
use quire_functions::quoted;
use quire_operators::aggregate_of;
use quire_scan::ScanCounters;

use crate::planner::query_size::expected_rows;
use crate::session::explain_expressions::{all_of, sort_key, without_ids, written};

use crate::table::scan_exec::ScanExec;

/// What it costs that a node looks at a row: PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;
/// Bytes that a value of varying length counts for, as in PostgreSQL without statistics.
const VARYING_BYTES: usize = 32;
/// Operators that are a node and have nothing more to say, by their names.
const PLAIN: [(&str, &str); 13] = [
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
    ("PlaceholderRowExec", "Result"),
    ("EmptyExec", "Result"),
];

/// A step of a plan.
#[derive(Default)]
pub(super) struct PlanNode {
    /// What a person reads: `Hash Left Join`.
    pub(super) title: String,
    /// What a program reads in its place: `Node Type`, then `Join Type` and the like.
    pub(super) identity: Vec<(&'static str, String)>,
    pub(super) details: Vec<(&'static str, Detail)>,
    /// `InitPlan 1`, for a subquery that runs once before the node above.
    pub(super) label: Option<String>,
    pub(super) output: Vec<String>,
    pub(super) rows: usize,
    pub(super) width: usize,
    /// Rows that it is expected to look at beside those that it gives.
    rows_passed: usize,
    /// Whether it takes all rows before it gives one.
    waits_for_all: bool,
    /// Once it has run, if the operator counts them.
    pub(super) actual_rows: Option<usize>,
    /// Processor time of all threads, without the nodes below.
    time: Duration,
    /// What a scan has counted.
    pub(super) counted: Vec<(&'static str, u64)>,
    /// What each compute node has done for a stage.
    pub(super) tasks: Vec<TaskFigures>,
    pub(super) below: Vec<PlanNode>,
}

pub(super) enum Detail {
    Text(String),
    List(Vec<String>),
}

impl PlanNode {
    pub(super) fn new(kind: &str, below: Vec<PlanNode>) -> PlanNode {
        PlanNode { title: kind.to_string(), identity: vec![("Node Type", kind.to_string())], below, ..PlanNode::default() }
    }

    /// A node over one other, of which it has the rows.
    fn over(kind: &str, below: PlanNode) -> PlanNode {
        let (output, rows, width, actual_rows) = (below.output.clone(), below.rows, below.width, below.actual_rows);
        PlanNode { output, rows, width, actual_rows, ..PlanNode::new(kind, vec![below]) }
    }

    /// `Update on t`.
    pub(super) fn change(operation: &str, table: &str, rows: Option<u64>, below: Vec<PlanNode>) -> PlanNode {
        let node = PlanNode { title: format!("{operation} on {}", quoted(table)), ..PlanNode::new("ModifyTable", below) };
        PlanNode { actual_rows: rows.map(|rows| rows as usize), ..node }.known_by("Operation", operation).known_by("Relation Name", table)
    }

    fn known_by(mut self, name: &'static str, value: &str) -> PlanNode {
        self.identity.push((name, value.to_string()));
        self
    }

    pub(super) fn with(mut self, name: &'static str, text: Option<String>) -> PlanNode {
        self.details.extend(text.map(|text| (name, Detail::Text(text))));
        self
    }

    fn with_list(mut self, name: &'static str, list: Vec<String>) -> PlanNode {
        self.details.extend((!list.is_empty()).then_some((name, Detail::List(list))));
        self
    }

    /// Up to its first row and up to its last, with the nodes below.
    pub(super) fn costs(&self) -> (f64, f64) {
        self.summed(&|node| (node.rows + node.rows_passed) as f64 * ROW_COST)
    }

    /// Likewise, in milliseconds. Before the first row counts what must be done for all rows before it can come.
    pub(super) fn times(&self) -> (f64, f64) {
        self.summed(&|node| node.time.as_secs_f64() * 1e3)
    }

    fn summed(&self, own: &dyn Fn(&PlanNode) -> f64) -> (f64, f64) {
        let below = self.below.iter().map(|node| node.summed(own));
        let (first, all) = below.fold((0.0, own(self)), |(first, all), (to_first, to_all)| (first + to_first, all + to_all));
        (if self.waits_for_all { all } else { first }, all)
    }
}

/// The nodes of a plan.
pub(super) fn nodes(plan: &Arc<dyn ExecutionPlan>) -> PlanNode {
    node(plan, false)
}

/// Many operators take a limit on themselves. It is one node, above the first of them: `is_limited` says that it is there.
fn node(plan: &Arc<dyn ExecutionPlan>, is_limited: bool) -> PlanNode {
    let skip = plan.downcast_ref::<GlobalLimitExec>().map_or(0, GlobalLimitExec::skip);
    let limits = !is_limited && (plan.fetch().is_some() || skip > 0);
    let mut node = own_node(plan).unwrap_or_else(|| folded(plan, is_limited || limits));
    let metrics = plan.metrics().unwrap_or_default();
    node.time += Duration::from_nanos(metrics.elapsed_compute().unwrap_or(0) as u64);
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

/// The node below an operator that is none itself, with what that adds.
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

/// `None` for an operator that is no node.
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
    let node = match &index {
        Some(index) => {
            let title = format!("Index Scan using {} on {}", quoted(index), quoted(table));
            PlanNode { title, ..PlanNode::new("Index Scan", vec![]) }.known_by("Index Name", index)
        }
        None => PlanNode {
            title: format!("Seq Scan on {}", quoted(table)),
            rows_passed: scan.rows_left_out(),
            ..PlanNode::new("Seq Scan", vec![])
        },
    };
    // What joins and sorts tell it while the query runs is nothing that the query says.
    let filters = scan.filters().0.iter().filter(|filter| !DynamicFilterTracking::classify(filter).contains_dynamic_filter());
    let node = node.known_by("Relation Name", table).known_by("Alias", table).with("Filter", all_of(filters.map(written)));
    let counted =
        ScanCounters::default().all().map(|(name, _)| (name, metrics.sum_by_name(name).map_or(0, |sum| sum.as_usize() as u64))).to_vec();
    let count = |name: &str| counted.iter().find(|(counter, _)| *counter == name).map_or(0, |(_, count)| *count as usize);
    PlanNode { actual_rows: Some(count("rows_scanned") - count("rows_filtered")), counted, ..node }
}

/// Its two halves, of which each thread has the first, are one node.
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

/// The side that is kept in memory is an operator's first, and a node's second.
fn join_node(plan: &Arc<dyn ExecutionPlan>) -> Option<PlanNode> {
    type Keys = [(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)];
    let equal = |keys: &Keys| all_of(keys.iter().map(|(kept, other)| format!("({} = {})", written(other), written(kept))));
    let (kind, how, keys, filter): (_, _, _, Option<&JoinFilter>) = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        ("Hash Join", *join.join_type(), ("Hash Cond", equal(join.on())), join.filter())
    } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        ("Merge Join", join.join_type(), ("Merge Cond", equal(join.on())), join.filter().as_ref())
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
    Some(node.known_by("Join Type", how).with(keys.0, keys.1).with("Join Filter", filter.map(|filter| written(filter.expression()))))
}
