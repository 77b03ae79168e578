//! Formats EXPLAIN's output in PostgreSQL's layout, as text or as a tree of values for JSON, YAML and XML.

use std::sync::Arc;
use std::time::Duration;

use datafusion::physical_plan::ExecutionPlan;
use quire_distributed::TaskFigures;

use crate::planner::plan_node::{Detail, PlanNode};
use crate::session::explain::markup::{Format, Node, Value, count, decimal};
use crate::session::explain::nodes::{SPILLED_BYTES, nodes};
use crate::session::explain::operators;

pub(super) const NOT_DISTRIBUTED: &str = "Not Distributed";
pub(super) const EXECUTOR: &str = "Executor";

/// One part of EXPLAIN's output.
pub(crate) enum Part {
    /// A DML operation on a table, with the plans that find its rows.
    Change { operation: &'static str, table: String, rows: Option<u64>, below: Vec<Part> },
    /// A query's physical plan. `ran` is set if the plan was executed and has metrics.
    Plan { plan: Arc<dyn ExecutionPlan>, ran: bool },
    /// The plan of a statement that runs as a row program, without DataFusion.
    Program(Box<PlanNode>),
    /// A line of EXPLAIN with the reason why the preceding plan is not distributed over several nodes.
    NotDistributed(String),
    /// The text of the logical plan before optimization, as EXPLAIN shows it.
    Logical(String),
    /// A text that EXPLAIN shows in place of a plan.
    Remark(&'static str),
    /// A named figure for the whole statement, such as its execution time.
    Note(&'static str, Figure),
    /// The row count and time of the whole statement, for a plan whose nodes must not reveal their own.
    Total { rows: u64, time: Duration },
}

impl Part {
    /// Returns the number of rows that the statement returned or changed, if this part of EXPLAIN ANALYZE contains it.
    pub(crate) fn rows(&self) -> Option<u64> {
        match self {
            Part::Change { rows, .. } => *rows,
            Part::Program(node) => node.actual_rows.map(|rows| rows as u64),
            Part::Note(_, Figure::Count(rows)) => Some(*rows),
            _ => None,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Figure {
    Count(u64),
    Time(Duration),
}

impl Figure {
    pub(crate) fn line(self, name: &str) -> String {
        match self {
            Figure::Count(count) => format!("{name}: {count}"),
            Figure::Time(time) => format!("{name}: {:.3} ms", time.as_secs_f64() * 1e3),
        }
    }

    pub(crate) fn value(self) -> Value {
        match self {
            Figure::Count(number) => count(number),
            Figure::Time(time) => decimal(time.as_secs_f64() * 1e3, 3),
        }
    }
}

/// The options of an EXPLAIN statement.
#[derive(Clone, Copy, Default)]
pub(crate) struct ExplainOptions {
    pub(crate) analyze: bool,
    pub(crate) verbose: bool,
    /// Whether EXPLAIN shows estimated costs and row counts.
    pub(crate) costs: bool,
    /// Whether EXPLAIN shows planning and execution time. On by default with ANALYZE.
    pub(crate) summary: bool,
    /// Whether EXPLAIN shows the time of each node.
    pub(crate) timing: bool,
    pub(crate) buffers: bool,
    /// Whether EXPLAIN shows the engine's operators instead of PostgreSQL's nodes: `quire.explain_operators`.
    pub(crate) operators: bool,
    /// Whether a row security policy or a security barrier view hides rows from the role.
    pub(crate) hides_rows: bool,
    pub(crate) format: Format,
}

impl ExplainOptions {
    /// Formats EXPLAIN's result rows: one row for each line of text, or a single row in the other formats.
    pub(crate) fn written(&self, parts: Vec<Part>) -> Vec<String> {
        if self.operators {
            return operators::written(parts, self);
        }
        let mut notes = vec![];
        let total = parts.iter().find_map(|part| if let Part::Total { rows, time } = part { Some((*rows, *time)) } else { None });
        let mut plans = gathered(parts, &mut notes);
        let mut plan = if plans.len() == 1 { plans.remove(0) } else { PlanNode::new("Append", plans) };
        if let Some((rows, time)) = total {
            plan.clear_run();
            (plan.actual_rows, plan.time) = (Some(rows as usize), time);
        }
        if self.format != Format::Text {
            let notes = notes.into_iter().map(|(name, figure)| (name, figure.value()));
            return vec![self.format.written([("Plan", Value::Nodes(vec![self.tree(&plan)]))].into_iter().chain(notes).collect())];
        }
        let mut lines = vec![];
        self.add_lines(&plan, None, &mut lines);
        lines.extend(notes.into_iter().map(|(name, figure)| figure.line(name)));
        lines
    }

    /// Appends the text lines of a plan node and its children. `indent` is the column of the node's arrow; the root has no arrow.
    fn add_lines(&self, node: &PlanNode, mut indent: Option<usize>, lines: &mut Vec<String>) {
        if let (Some(label), Some(indent)) = (&node.label, &mut indent) {
            lines.push(format!("{:indent$}{label}", "", indent = *indent));
            *indent += 2;
        }
        let mut line = indent.map(|indent| format!("{:indent$}->  ", "")).unwrap_or_default() + &node.title;
        if self.costs {
            let (first, all) = node.costs();
            line += &format!("  (cost={first:.2}..{all:.2} rows={} width={})", node.rows, node.width);
        }
        if let Some(rows) = node.actual_rows.filter(|_| self.analyze) {
            let (first, all) = node.times();
            let time = if self.timing { format!("time={first:.3}..{all:.3} ") } else { String::new() };
            line += &format!(" (actual {time}rows={rows} loops={})", node.loops.unwrap_or(1));
        }
        lines.push(line);
        let indent = indent.map_or(2, |indent| indent + 6);
        let mut add = |name: &str, text: String| lines.push(format!("{:indent$}{name}: {text}", ""));
        if self.verbose && !node.output.is_empty() {
            add("Output", node.output.join(", "));
        }
        for (name, detail) in &node.details {
            match detail {
                Detail::Text(text) => add(name, text.clone()),
                Detail::List(list) => add(name, list.join(", ")),
            }
        }
        if self.verbose
            && let Some(executor) = &node.executor
        {
            add(EXECUTOR, executor.clone());
        }
        for TaskFigures { node, rows, ms, bytes } in &node.tasks {
            let time = if self.timing { format!("time={ms:.3} ") } else { String::new() };
            add(&format!("Node {node}"), format!("{time}rows={rows} bytes={bytes}"));
        }
        if let Some(scan) = self.counted(node) {
            if scan.removed > 0 {
                add("Rows Removed by Filter", scan.removed.to_string());
            }
            if self.buffers {
                add("Buffers", format!("shared hit={} read={}", scan.pages_hit, scan.pages_read));
            }
            let is_of_tiers = |name: &str| name.starts_with("pages_") || name.starts_with("bytes_");
            for (title, of_tiers) in [("Scanned", false), ("Tiers", true)] {
                let figures = node.counted.iter().filter(|(name, _)| *name != SPILLED_BYTES && is_of_tiers(name) == of_tiers);
                add(title, figures.map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(", "));
            }
        }
        node.below.iter().for_each(|below| self.add_lines(below, Some(indent), lines));
    }

    fn tree(&self, node: &PlanNode) -> Node {
        let mut tree: Node = node.identity.iter().map(|(name, text)| (*name, Value::Text(text.clone()))).collect();
        if let Some(label) = &node.label {
            tree.extend([
                ("Parent Relationship", Value::Text(if label.starts_with("SubPlan") { "SubPlan" } else { "InitPlan" }.into())),
                ("Subplan Name", Value::Text(label.clone())),
            ]);
        }
        if self.costs {
            let (first, all) = node.costs();
            tree.extend([("Startup Cost", decimal(first, 2)), ("Total Cost", decimal(all, 2))]);
            tree.extend([("Plan Rows", count(node.rows)), ("Plan Width", count(node.width))]);
        }
        if let Some(rows) = node.actual_rows.filter(|_| self.analyze) {
            let (first, all) = node.times();
            let times = [("Actual Startup Time", decimal(first, 3)), ("Actual Total Time", decimal(all, 3))];
            tree.extend(times.into_iter().filter(|_| self.timing));
            tree.extend([("Actual Rows", count(rows)), ("Actual Loops", count(node.loops.unwrap_or(1)))]);
        }
        tree.extend(self.verbose.then(|| ("Output", Value::Texts(node.output.clone()))));
        tree.extend(node.details.iter().map(|(name, detail)| match detail {
            Detail::Text(text) => (*name, Value::Text(text.clone())),
            Detail::List(list) => (*name, Value::Texts(list.clone())),
        }));
        if self.verbose
            && let Some(executor) = &node.executor
        {
            tree.push((EXECUTOR, Value::Text(executor.clone())));
        }
        let task = |TaskFigures { node, rows, ms, bytes }: &TaskFigures| {
            let mut task = vec![("Node", Value::Text(node.clone())), ("Actual Rows", count(*rows)), ("Bytes", count(*bytes))];
            task.extend(self.timing.then(|| ("Actual Total Time", decimal(*ms, 3))));
            task
        };
        tree.extend((!node.tasks.is_empty()).then(|| ("Tasks", Value::Nodes(node.tasks.iter().map(task).collect()))));
        if let Some(scan) = self.counted(node) {
            tree.push(("Rows Removed by Filter", count(scan.removed)));
            let pages = [("Shared Hit Blocks", count(scan.pages_hit)), ("Shared Read Blocks", count(scan.pages_read))];
            tree.extend(pages.into_iter().filter(|_| self.buffers));
            tree.extend(node.counted.iter().filter(|(name, _)| *name != SPILLED_BYTES).map(|(name, number)| (*name, count(number))));
        }
        if !node.below.is_empty() {
            tree.push(("Plans", Value::Nodes(node.below.iter().map(|below| self.tree(below)).collect())));
        }
        tree
    }

    /// Returns the counters of a scan node under EXPLAIN ANALYZE; `None` for other nodes or without ANALYZE.
    fn counted(&self, node: &PlanNode) -> Option<ScanFigures> {
        let count = |name: &str| node.counted.iter().find(|(counter, _)| *counter == name).map(|(_, count)| *count);
        let pages_read = count("pages_disk")? + count("pages_remote")?;
        self.analyze.then_some(ScanFigures { removed: count("rows_filtered")?, pages_hit: count("pages_memory")?, pages_read })
    }
}

/// The counters of a scan that have an equivalent in PostgreSQL's EXPLAIN.
struct ScanFigures {
    removed: u64,
    pages_hit: u64,
    pages_read: u64,
}

/// Converts the parts of EXPLAIN's output to plan nodes, and appends the timing figures to `notes`.
fn gathered(parts: Vec<Part>, notes: &mut Vec<(&'static str, Figure)>) -> Vec<PlanNode> {
    let mut plans = vec![];
    for part in parts {
        match part {
            Part::Change { operation, table, rows, below } => plans.push(PlanNode::change(operation, &table, rows, gathered(below, notes))),
            Part::Program(node) => plans.push(*node),
            Part::Plan { plan, .. } => plans.push(nodes(&plan)),
            Part::Remark(text) => plans.push(PlanNode::new("Result", vec![]).with("Details", (text != "Result").then(|| text.into()))),
            Part::NotDistributed(reason) => {
                let plan = plans.pop().map(|plan: PlanNode| plan.with(NOT_DISTRIBUTED, Some(reason)));
                plans.extend(plan);
            }
            Part::Note(name, time @ Figure::Time(_)) => notes.push((name, time)),
            Part::Logical(_) | Part::Note(_, Figure::Count(_)) | Part::Total { .. } => {}
        }
    }
    plans
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ExplainOptions, Figure, Format, Part};

    fn written(format: Format, operators: bool) -> String {
        let below = vec![Part::Remark("a < \"b\"")];
        let change = Part::Change { operation: "Update", table: "t".into(), rows: Some(2), below };
        let time = Part::Note("Execution Time", Figure::Time(Duration::from_micros(1500)));
        ExplainOptions { analyze: true, operators, format, ..ExplainOptions::default() }.written(vec![change, time]).join("\n")
    }

    #[test]
    fn the_same_in_every_format() {
        let text = "Update on t (actual rows=2 loops=1)\n  ->  Result\n        Details: a < \"b\"\nExecution Time: 1.500 ms";
        assert_eq!(written(Format::Text, false), text);
        assert_eq!(written(Format::Text, true), "Update on t: rows=2\n  a < \"b\"\nExecution Time: 1.500 ms");
        for operators in [false, true] {
            let json: serde_json::Value = serde_json::from_str(&written(Format::Json, operators)).expect("options that are known");
            assert_eq!(json[0]["Plan"]["Plans"][0]["Details"], "a < \"b\"");
            assert_eq!(json[0]["Execution Time"], 1.5);
            assert!(written(Format::Xml, operators).contains("<Plans>\n        <Plan>\n          <Node-Type>Result</Node-Type>"));
        }
        let yaml = "- Plan: \n    Node Type: \"ModifyTable\"\n    Operation: \"Update\"\n    Relation Name: \"t\"\n    Actual Rows: 2\n    Plans: \n      - \
                    Node Type: \"Result\"\n        Details: \"a < \\\"b\\\"\"\n  Execution Time: 1.500";
        assert_eq!(written(Format::Yaml, true), yaml);
    }
}
