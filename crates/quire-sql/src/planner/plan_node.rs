//! A node of a plan as EXPLAIN shows it, be it of DataFusion's operators or of a row program.

use std::time::Duration;

use quire_distributed::TaskFigures;
use quire_error::quoted;

/// What it costs that a node looks at a row: PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;
/// Bytes that a value of varying length counts for, as in PostgreSQL without statistics.
pub(crate) const VARYING_BYTES: usize = 32;

/// A step of a plan.
#[derive(Default)]
pub(crate) struct PlanNode {
    /// What a person reads: `Hash Left Join`.
    pub(crate) title: String,
    /// What a program reads in its place: `Node Type`, then `Join Type` and the like.
    pub(crate) identity: Vec<(&'static str, String)>,
    pub(crate) details: Vec<(&'static str, Detail)>,
    /// `InitPlan 1`, for a subquery that runs once before the node above.
    pub(crate) label: Option<String>,
    pub(crate) output: Vec<String>,
    pub(crate) rows: usize,
    pub(crate) width: usize,
    /// Rows that it is expected to look at beside those that it gives.
    pub(crate) rows_passed: usize,
    /// Whether it takes all rows before it gives one.
    pub(crate) waits_for_all: bool,
    /// Once it has run, if the operator counts them.
    pub(crate) actual_rows: Option<usize>,
    /// How often a node of a row program was started. Its actual rows are the mean.
    pub(crate) loops: Option<u64>,
    /// Processor time of all threads, without the nodes below.
    pub(crate) time: Duration,
    /// What a scan has counted.
    pub(crate) counted: Vec<(&'static str, u64)>,
    /// What each compute node has done for a stage.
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

    /// A node over one other, of which it has the rows.
    pub(crate) fn over(kind: &str, below: PlanNode) -> PlanNode {
        let (output, rows, width, actual_rows) = (below.output.clone(), below.rows, below.width, below.actual_rows);
        PlanNode { output, rows, width, actual_rows, ..PlanNode::new(kind, vec![below]) }
    }

    /// `Seq Scan on t` or `Index Scan using i on t`.
    pub(crate) fn scan(table: &str, index: Option<&str>) -> PlanNode {
        let node = match index {
            Some(index) => {
                let title = format!("Index Scan using {} on {}", quoted(index), quoted(table));
                PlanNode { title, ..PlanNode::new("Index Scan", vec![]) }.known_by("Index Name", index)
            }
            None => PlanNode { title: format!("Seq Scan on {}", quoted(table)), ..PlanNode::new("Seq Scan", vec![]) },
        };
        node.known_by("Relation Name", table).known_by("Alias", table)
    }

    /// `Update on t`.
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

    /// Removes all figures of a run, also from the nodes below.
    pub(crate) fn clear_run(&mut self) {
        (self.actual_rows, self.loops, self.time, self.counted, self.tasks) = Default::default();
        self.below.iter_mut().for_each(PlanNode::clear_run);
    }

    /// Up to its first row and up to its last, with the nodes below.
    pub(crate) fn costs(&self) -> (f64, f64) {
        self.summed(&|node| (node.rows + node.rows_passed) as f64 * ROW_COST)
    }

    /// Likewise, in milliseconds. Before the first row counts what must be done for all rows before it can come.
    pub(crate) fn times(&self) -> (f64, f64) {
        self.summed(&|node| node.time.as_secs_f64() * 1e3 / self.loops.unwrap_or(1).max(1) as f64)
    }

    fn summed(&self, own: &dyn Fn(&PlanNode) -> f64) -> (f64, f64) {
        let below = self.below.iter().map(|node| node.summed(own));
        let (first, all) = below.fold((0.0, own(self)), |(first, all), (to_first, to_all)| (first + to_first, all + to_all));
        (if self.waits_for_all { all } else { first }, all)
    }
}

/// What follows a sort key: all that is not the default of its direction.
pub(crate) fn order_words(descending: bool, nulls_first: bool) -> &'static str {
    match (descending, nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}
