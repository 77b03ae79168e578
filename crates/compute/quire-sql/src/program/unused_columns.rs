//! Removes from a plan the columns that nothing reads, and tells each operator which columns it has to keep with a row.

use foldhash::{HashMap, HashSet};
use quire_binder::tree::{Expr, Id};

use super::conditions::each_column;
use super::plan::{Operator, Plan, QueryPlan, SubPlan};

/// Removes the unread columns from a plan, and drops the subplans of alternatives that the planner rejected.
pub(super) fn remove(query: &mut QueryPlan) {
    let needed = query.outputs.iter().copied().collect();
    let mut pass = Pass { needed, unused: std::mem::take(&mut query.subplans), used: HashMap::default() };
    // A WITH query runs whenever a reader asks for a row, so the outer columns that it reads are needed everywhere.
    for with in &mut query.with {
        pass.needed.extend(&with.outputs);
        pass.visit(&mut with.plan);
    }
    pass.visit(&mut query.root);
    query.subplans = pass.used;
}

/// The pass that finds a plan's needed columns, by visiting its operators in reverse execution order.
struct Pass {
    needed: HashSet<Id>,
    unused: HashMap<Id, SubPlan>,
    used: HashMap<Id, SubPlan>,
}

impl Pass {
    #[recursive::recursive]
    fn visit(&mut self, plan: &mut Plan) {
        self.note(&mut plan.operator);
        let keeps_rows = match plan.operator {
            Operator::Filter(_) | Operator::Compute(_) => !plan.inputs[0].estimate.is_single,
            Operator::Join { is_left } => is_left,
            Operator::Hash(_) | Operator::Sort { .. } | Operator::Window(_) | Operator::Lock(..) => true,
            _ => false,
        };
        if let Some(input) = plan.inputs.last().filter(|_| keeps_rows) {
            add_outputs(input, &mut plan.kept);
            plan.kept.retain(|id| self.needed.contains(id));
            plan.kept.sort_unstable();
            plan.kept.dedup();
        }
        plan.inputs.iter_mut().rev().for_each(|input| self.visit(input));
    }

    fn note(&mut self, operator: &mut Operator) {
        match operator {
            Operator::Scan(scan) => {
                scan.columns.retain(|(_, id)| self.needed.contains(id));
                scan.row_id.take_if(|id| !self.needed.contains(id));
            }
            Operator::Nearest(nearest) => {
                nearest.columns.retain(|(_, id)| self.needed.contains(id));
                for column in [&mut nearest.row_id, &mut nearest.table_oid, &mut nearest.rank] {
                    column.take_if(|id| !self.needed.contains(id));
                }
            }
            Operator::Catalog(read) => read.columns.retain(|(_, (id, _))| self.needed.contains(id)),
            Operator::Compute(values) => values.retain(|(id, value)| self.needed.contains(id) || value.is_volatile()),
            Operator::Group(grouping) => grouping.aggregates.retain(|(id, _)| self.needed.contains(id)),
            Operator::Window(window) => window.calls.retain(|(id, _)| self.needed.contains(id)),
            Operator::Lock(targets, _) => self.needed.extend(targets.iter().flat_map(|target| target.columns())),
            _ => {}
        }
        operator.each_expr(&mut |expr| self.need(expr));
    }

    fn need(&mut self, expr: &Expr) {
        each_column(expr, &mut |id| {
            if self.needed.insert(id)
                && let Some(mut subplan) = self.unused.remove(&id)
            {
                self.need(&subplan.value);
                self.visit(&mut subplan.plan);
                self.used.insert(id, subplan);
            }
        });
    }
}

/// Appends the ids of the columns that a plan sets to `ids`.
#[recursive::recursive]
fn add_outputs(plan: &Plan, ids: &mut Vec<Id>) {
    match &plan.operator {
        Operator::Scan(scan) => ids.extend(scan.columns.iter().map(|(_, id)| *id).chain(scan.row_id)),
        Operator::Nearest(nearest) => {
            ids.extend(nearest.columns.iter().map(|(_, id)| *id).chain(nearest.row_id).chain(nearest.table_oid).chain(nearest.rank));
        }
        Operator::Functions(_, own) | Operator::With { ids: own, .. } => ids.extend(own),
        Operator::Ephemeral(_, columns) => ids.extend(columns.iter().map(|column| column.id)),
        Operator::Catalog(read) => ids.extend(read.columns.iter().map(|(_, (id, _))| *id)),
        Operator::Compute(values) => ids.extend(values.iter().map(|(id, _)| *id)),
        Operator::Window(window) => ids.extend(window.calls.iter().map(|(id, _)| *id)),
        Operator::Group(grouping) => {
            ids.extend(grouping.keys.iter().chain(&grouping.determined).map(|(id, _)| *id));
            return ids.extend(grouping.aggregates.iter().map(|(id, _)| *id));
        }
        _ => {}
    }
    plan.inputs.iter().for_each(|input| add_outputs(input, ids));
}
