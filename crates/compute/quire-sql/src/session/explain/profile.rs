//! The plan of a query's profile, with the nodes and conditions that EXPLAIN shows.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use quire_node::profiles::{DEPTH_MAX, Operator};
use quire_node::statement_shape::without_constants;

use crate::planner::plan_node::{Detail, PlanNode};
use crate::session::explain::nodes::{SPILLED_BYTES, nodes};

/// The most characters of a condition or a list of keys in a profile: some lines on a screen.
const DETAIL_CHARACTERS_MAX: usize = 500;

/// Describes an executed plan for its profile.
pub(crate) fn explained(plan: &Arc<dyn ExecutionPlan>) -> Operator {
    operator(nodes(plan), 0)
}

fn operator(node: PlanNode, depth: usize) -> Operator {
    let PlanNode { title, identity, details, label, actual_rows, time, counted, tasks, below, .. } = node;
    Operator {
        name: label.map(|label| format!("{label}: {title}")).unwrap_or(title),
        table: identity.into_iter().find(|(name, _)| *name == "Relation Name").map(|(_, table)| table),
        rows: actual_rows,
        ms: time.as_secs_f64() * 1e3,
        spilled_bytes: counted.iter().filter(|(name, _)| *name == SPILLED_BYTES).map(|(_, bytes)| *bytes as usize).sum(),
        nodes: tasks,
        details: details.into_iter().filter_map(|(name, detail)| line(name, detail)).collect(),
        inputs: below.into_iter().filter(|_| depth < DEPTH_MAX).map(|input| operator(input, depth + 1)).collect(),
    }
}

/// Formats a detail as EXPLAIN does, but without constants, as the query's text is. A stage's nodes are left out: its tasks name them.
fn line(name: &str, detail: Detail) -> Option<String> {
    let text = match detail {
        _ if name == "Stage" || name == "Nodes" => return None,
        Detail::Text(text) => without_constants(&text),
        Detail::List(list) => without_constants(&list.join(", ")),
    };
    Some(match text.char_indices().nth(DETAIL_CHARACTERS_MAX) {
        Some((end, _)) => format!("{name}: {}…", &text[..end]),
        None => format!("{name}: {text}"),
    })
}
