//! What EXPLAIN tells, as text for people or as a tree of values for programs, in PostgreSQL's outline.

use std::sync::Arc;
use std::time::Duration;

use datafusion::physical_plan::ExecutionPlan;
use quire_distributed::TaskFigures;

use crate::planner::plan_node::{Detail, PlanNode};
use crate::session::explain::markup::{Format, Node, Value, count, decimal};
use crate::session::explain::nodes::nodes;
use crate::session::explain::operators;

pub(super) const NOT_DISTRIBUTED: &str = "Not Distributed";

/// A part of what there is to tell.
pub(crate) enum Part {
    /// A change, and what finds its rows.
    Change { operation: &'static str, table: String, rows: Option<u64>, below: Vec<Part> },
    /// How a query runs; `ran` when there is something to say of how it went.
    Plan { plan: Arc<dyn ExecutionPlan>, ran: bool },
    /// A row program.
    Program(Box<PlanNode>),
    /// Why the plan before this part runs on one node.
    NotDistributed(String),
    /// The plan before it was optimized.
    Logical(String),
    /// In place of a plan.
    Remark(&'static str),
    /// A figure of the whole.
    Note(&'static str, Figure),
    /// The rows and the time of the whole, for a plan whose nodes must not tell their own.
    Total { rows: u64, time: Duration },
}

impl Part {
    /// The rows that a statement gave or changed, if this part of its analysis has them.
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

/// What an EXPLAIN asks for.
#[derive(Clone, Copy, Default)]
pub(crate) struct Asked {
    pub(crate) analyze: bool,
    pub(crate) verbose: bool,
    /// What was expected.
    pub(crate) costs: bool,
    /// How long it took; by default when it runs.
    pub(crate) summary: bool,
    /// How long each node took.
    pub(crate) timing: bool,
    pub(crate) buffers: bool,
    /// The engine's operators, in the place of PostgreSQL's nodes: `quire.explain_operators`.
    pub(crate) operators: bool,
    /// A policy or a barrier view hides rows from the role.
    pub(crate) hides_rows: bool,
    pub(crate) format: Format,
}

impl Asked {
    /// The rows of the answer: a line each, or all in one.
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

    /// `indent` is where its arrow stands; the first node has none.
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
                let figures = node.counted.iter().filter(|(name, _)| is_of_tiers(name) == of_tiers);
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
            tree.extend(node.counted.iter().map(|(name, number)| (*name, count(number))));
        }
        if !node.below.is_empty() {
            tree.push(("Plans", Value::Nodes(node.below.iter().map(|below| self.tree(below)).collect())));
        }
        tree
    }

    /// Of a scan that has run.
    fn counted(&self, node: &PlanNode) -> Option<Counted> {
        let count = |name: &str| node.counted.iter().find(|(counter, _)| *counter == name).map(|(_, count)| *count);
        let pages_read = count("pages_disk")? + count("pages_remote")?;
        self.analyze.then_some(Counted { removed: count("rows_filtered")?, pages_hit: count("pages_memory")?, pages_read })
    }
}

/// What a scan counts, as far as PostgreSQL has a name for it.
struct Counted {
    removed: u64,
    pages_hit: u64,
    pages_read: u64,
}

/// The plans among some parts; times are added to `notes`.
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

    use super::{Asked, Figure, Format, Part};

    fn written(format: Format, operators: bool) -> String {
        let below = vec![Part::Remark("a < \"b\"")];
        let change = Part::Change { operation: "Update", table: "t".into(), rows: Some(2), below };
        let time = Part::Note("Execution Time", Figure::Time(Duration::from_micros(1500)));
        Asked { analyze: true, operators, format, ..Asked::default() }.written(vec![change, time]).join("\n")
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
