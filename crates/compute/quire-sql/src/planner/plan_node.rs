//! The tree of nodes that EXPLAIN shows, for both DataFusion's operators and row programs.

use std::time::Duration;

use quire_distributed::TaskFigures;
use quire_error::quoted;

/// The cost of processing one row in EXPLAIN's estimates: PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;
/// The width in bytes that is assumed for a variable-length value, as in PostgreSQL without statistics.
pub(crate) const VARYING_BYTES: usize = 32;

/// A node in the output of EXPLAIN.
#[derive(Default)]
pub(crate) struct PlanNode {
    /// The node's heading in EXPLAIN's text format, such as `Hash Left Join`.
    pub(crate) title: String,
    /// The properties that identify the node in EXPLAIN's structured formats: `Node Type`, then `Join Type` and the like.
    pub(crate) identity: Vec<(&'static str, String)>,
    pub(crate) details: Vec<(&'static str, Detail)>,
    /// A label such as `InitPlan 1`, for a subquery that runs once before its parent node.
    pub(crate) label: Option<String>,
    pub(crate) output: Vec<String>,
    /// Whose operator runs a hash join, aggregation, sort or window: `Quire` or `DataFusion`. VERBOSE shows it.
    pub(crate) executor: Option<String>,
    pub(crate) rows: usize,
    pub(crate) width: usize,
    /// The estimated number of rows that a plan node examines but does not return.
    pub(crate) rows_passed: usize,
    /// Whether a plan node consumes all its input before it returns its first row.
    pub(crate) waits_for_all: bool,
    /// The number of rows that a plan node returned, if it has run and its operator counts them.
    pub(crate) actual_rows: Option<usize>,
    /// How often the plan node was started, in a query that is interpreted without DataFusion. `actual_rows` is then the mean for each
    /// start.
    pub(crate) loops: Option<u64>,
    /// The processor time of a plan node over all threads, excluding its children.
    pub(crate) time: Duration,
    /// The named counters of a scan that has run.
    pub(crate) counted: Vec<(&'static str, u64)>,
    /// The statistics of each compute node's task for a distributed stage.
    pub(crate) tasks: Vec<TaskFigures>,
    pub(crate) below: Vec<PlanNode>,
}

pub(crate) enum Detail {
    Text(String),
    List(Vec<String>),
}

impl PlanNode {
    pub(crate) fn new(kind: &str, below: Vec<PlanNode>) -> PlanNode {
        PlanNode { title: kind.to_string(), identity: vec![("Node Type", kind.to_string())], below, ..PlanNode::default() }
    }

    /// Creates an EXPLAIN node with one child, and copies the child's output, row counts and width.
    pub(crate) fn over(kind: &str, below: PlanNode) -> PlanNode {
        let (output, rows, width, actual_rows) = (below.output.clone(), below.rows, below.width, below.actual_rows);
        PlanNode { output, rows, width, actual_rows, ..PlanNode::new(kind, vec![below]) }
    }

    /// Creates the EXPLAIN node of a scan: `Seq Scan on t` or `Index Scan using i on t`.
    pub(crate) fn scan(table: &str, index: Option<&str>) -> PlanNode {
        let Some(index) = index else { return PlanNode::scan_of_kind("Seq Scan", table) };
        let title = format!("Index Scan using {} on {}", quoted(index), quoted(table));
        let node = PlanNode { title, ..PlanNode::new("Index Scan", vec![]) }.known_by("Index Name", index);
        node.known_by("Relation Name", table).known_by("Alias", table)
    }

    /// Creates the EXPLAIN node of a scan without an index, such as `Tid Range Scan on t`.
    pub(crate) fn scan_of_kind(kind: &str, table: &str) -> PlanNode {
        let node = PlanNode { title: format!("{kind} on {}", quoted(table)), ..PlanNode::new(kind, vec![]) };
        node.known_by("Relation Name", table).known_by("Alias", table)
    }

    /// Creates the EXPLAIN node of a DML statement, such as `Update on t`.
    pub(crate) fn change(operation: &str, table: &str, rows: Option<u64>, below: Vec<PlanNode>) -> PlanNode {
        let node = PlanNode { title: format!("{operation} on {}", quoted(table)), ..PlanNode::new("ModifyTable", below) };
        PlanNode { actual_rows: rows.map(|rows| rows as usize), ..node }.known_by("Operation", operation).known_by("Relation Name", table)
    }

    pub(crate) fn known_by(mut self, name: &'static str, value: &str) -> PlanNode {
        self.identity.push((name, value.to_string()));
        self
    }

    pub(crate) fn with(mut self, name: &'static str, text: Option<String>) -> PlanNode {
        self.details.extend(text.map(|text| (name, Detail::Text(text))));
        self
    }

    pub(crate) fn with_list(mut self, name: &'static str, list: Vec<String>) -> PlanNode {
        self.details.extend((!list.is_empty()).then_some((name, Detail::List(list))));
        self
    }

    /// Removes the execution statistics from an EXPLAIN node and its descendants.
    pub(crate) fn clear_run(&mut self) {
        (self.actual_rows, self.loops, self.time, self.counted, self.tasks) = Default::default();
        self.below.iter_mut().for_each(PlanNode::clear_run);
    }

    /// Returns the node's startup cost and total cost, including its children.
    pub(crate) fn costs(&self) -> (f64, f64) {
        self.summed(&|node| (node.rows + node.rows_passed) as f64 * ROW_COST)
    }

    /// Returns the node's startup time and total time in milliseconds, including its children. The startup time counts the work that must
    /// be complete before the first row.
    pub(crate) fn times(&self) -> (f64, f64) {
        self.summed(&|node| node.time.as_secs_f64() * 1e3 / self.loops.unwrap_or(1).max(1) as f64)
    }

    fn summed(&self, own: &dyn Fn(&PlanNode) -> f64) -> (f64, f64) {
        let below = self.below.iter().map(|node| node.summed(own));
        let (first, all) = below.fold((0.0, own(self)), |(first, all), (to_first, to_all)| (first + to_first, all + to_all));
        (if self.waits_for_all { all } else { first }, all)
    }
}

/// Returns the suffix of a sort key in EXPLAIN, such as ` DESC NULLS LAST`. Defaults are omitted.
pub(crate) fn order_words(descending: bool, nulls_first: bool) -> &'static str {
    match (descending, nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}
