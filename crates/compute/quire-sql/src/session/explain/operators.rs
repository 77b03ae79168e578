//! EXPLAIN with `quire.explain_operators`: every operator of the engine, as DataFusion shows it.

use std::sync::Arc;
use std::time::Duration;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use quire_distributed::shown_executor;

use crate::planner::query_size::expected_rows;
use crate::session::explain::format::{EXECUTOR, ExplainOptions, Figure, NOT_DISTRIBUTED, Part};
use crate::session::explain::markup::{Format, Node, Value, count};

/// The name that EXPLAIN shows for a statement that was interpreted row by row, and so has no DataFusion operators.
const ROW_PROGRAM: &str = "Row Program";

/// Formats the result rows of EXPLAIN with the engine's operators: one row for each line of text, or a single row in the other formats.
pub(crate) fn written(parts: Vec<Part>, asked: &ExplainOptions) -> Vec<String> {
    match asked.format {
        Format::Text => parts.iter().flat_map(|part| part.lines(asked)).collect(),
        format => vec![format.written(outline(parts, asked.costs))],
    }
}

impl Part {
    fn lines(&self, asked: &ExplainOptions) -> Vec<String> {
        let ExplainOptions { verbose, costs, hides_rows, .. } = *asked;
        match self {
            Part::Change { operation, table, rows, below } => {
                let rows = rows.map(|rows| format!(": rows={rows}")).unwrap_or_default();
                let below = below.iter().flat_map(|part| part.lines(asked));
                std::iter::once(format!("{operation} on {table}{rows}")).chain(below.map(|line| format!("  {line}"))).collect()
            }
            Part::Plan { plan, ran: true } => {
                annotate_lines(plan, &DisplayableExecutionPlan::with_metrics(plan.as_ref()).indent(verbose).to_string(), costs)
            }
            Part::Plan { plan, ran: false } => {
                // Statistics have the least and the greatest value of each column.
                let shown = DisplayableExecutionPlan::new(plan.as_ref()).set_show_statistics(verbose && !hides_rows).indent(verbose);
                annotate_lines(plan, &shown.to_string(), costs)
            }
            Part::Logical(plan) => plan.lines().map(str::to_string).chain([String::new()]).collect(),
            Part::NotDistributed(reason) => vec![format!("{NOT_DISTRIBUTED}: {reason}")],
            Part::Program(_) => vec![ROW_PROGRAM.into()],
            Part::Remark(text) => vec![text.to_string()],
            Part::Note(name, figure) => vec![figure.line(name)],
            Part::Total { rows, .. } => vec![Figure::Count(*rows).line("Rows")],
        }
    }
}

/// Splits a displayed plan into lines, and appends each operator's executor and, if `costs` is set, its estimated row count.
fn annotate_lines(plan: &Arc<dyn ExecutionPlan>, shown: &str, costs: bool) -> Vec<String> {
    let mut operators = vec![];
    list_operators(plan, &mut operators);
    let mut lines: Vec<String> = shown.lines().map(str::to_string).collect();
    // A node is a line, unless it shows a value with a line break in it.
    if lines.len() != operators.len() {
        return lines;
    }
    for (line, operator) in lines.iter_mut().zip(operators) {
        line.extend(shown_executor(operator.as_ref()).map(|executor| format!(", executor={executor}")));
        if costs {
            line.extend(expected_rows(operator).map(|rows| format!(", estimated_rows={rows}")));
        }
    }
    lines
}

/// Appends an operator and its inputs, in display order.
fn list_operators<'a>(plan: &'a Arc<dyn ExecutionPlan>, out: &mut Vec<&'a Arc<dyn ExecutionPlan>>) {
    out.push(plan);
    plan.children().into_iter().for_each(|child| list_operators(child, out));
}

/// Builds the tree for EXPLAIN's structured formats: one plan, and the figures of the whole statement.
fn outline(parts: Vec<Part>, costs: bool) -> Node {
    let (mut plans, mut notes) = (vec![], vec![]);
    gather(parts, costs, &mut plans, &mut notes);
    let plan = match plans.pop() {
        Some(only) if plans.is_empty() => only,
        last => vec![("Node Type", Value::Text("Append".into())), ("Plans", Value::Nodes(plans.into_iter().chain(last).collect()))],
    };
    std::iter::once(("Plan", Value::Nodes(vec![plan]))).chain(notes).collect()
}

fn gather(parts: Vec<Part>, costs: bool, plans: &mut Vec<Node>, notes: &mut Node) {
    for part in parts {
        match part {
            Part::Change { operation, table, rows, below } => {
                let mut node = vec![("Node Type", Value::Text("ModifyTable".into())), ("Operation", Value::Text(operation.into()))];
                node.push(("Relation Name", Value::Text(table)));
                node.extend(rows.map(|rows| ("Actual Rows", count(rows))));
                let mut inner = vec![];
                gather(below, costs, &mut inner, notes);
                node.push(("Plans", Value::Nodes(inner)));
                plans.push(node);
            }
            Part::Plan { plan, ran } => plans.push(node(&plan, ran, costs)),
            Part::Program(_) => plans.push(vec![("Node Type", Value::Text(ROW_PROGRAM.into()))]),
            Part::Logical(_) => {}
            Part::NotDistributed(reason) => notes.push((NOT_DISTRIBUTED, Value::Text(reason))),
            Part::Remark(text) => plans.push(vec![("Node Type", Value::Text("Result".into())), ("Details", Value::Text(text.into()))]),
            Part::Note(name, figure) => notes.push((name, figure.value())),
            Part::Total { rows, .. } => notes.push(("Rows", count(rows))),
        }
    }
}

fn node(plan: &Arc<dyn ExecutionPlan>, ran: bool, costs: bool) -> Node {
    let shown = DisplayableExecutionPlan::new(plan.as_ref()).one_line().to_string().trim().to_string();
    let (name, details) = shown.split_once(": ").unwrap_or((shown.as_str(), ""));
    let mut node = vec![("Node Type", Value::Text(name.to_string()))];
    if !details.is_empty() {
        node.push(("Details", Value::Text(details.to_string())));
    }
    node.extend(shown_executor(plan.as_ref()).map(|executor| (EXECUTOR, Value::Text(executor))));
    if costs {
        node.extend(expected_rows(plan).map(|rows| ("Plan Rows", count(rows))));
    }
    if let Some(metrics) = plan.metrics().filter(|_| ran) {
        node.extend(metrics.output_rows().map(|rows| ("Actual Rows", count(rows))));
        let time = metrics.elapsed_compute().map(|nanoseconds| Duration::from_nanos(nanoseconds as u64));
        node.extend(time.map(|time| ("Actual Total Time", Figure::Time(time).value())));
    }
    let below: Vec<Node> = plan.children().into_iter().map(|child| self::node(child, ran, costs)).collect();
    if !below.is_empty() {
        node.push(("Plans", Value::Nodes(below)));
    }
    node
}
