//! Subqueries that lock rows, in a change of a partitioned table.
//!
//! Such a change runs its query once for each partition, and SKIP LOCKED might pick other rows each time. So these subqueries run first, once,
//! and the change reads their rows from memory.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Delete, Query, SelectItem, Statement, Update, VisitorMut, With};
use quire_walk::VisitMut;

use crate::SqlError;
use crate::planner::locking_clauses::has_locks;
use crate::planner::statement_context::StatementContext;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::state::Transaction;

impl StatementContext {
    /// Runs the locking subqueries of a change and of its WITH, and puts their rows in their places. The rows last as long as what this gives.
    pub(super) async fn run_locking_parts(
        &mut self,
        change: &mut Statement,
        with: &mut Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Vec<EphemeralRelation>, SqlError> {
        let mut kept = vec![];
        if let Some(with) = with.as_mut().filter(|with| !with.recursive) {
            for at in 0..with.cte_tables.len() {
                if has_locks(with.cte_tables[at].query.as_ref()) {
                    let before = (at > 0).then(|| With { cte_tables: with.cte_tables[..at].to_vec(), ..with.clone() });
                    let planned = self.plan_part(with.cte_tables[at].query.clone(), before).await?;
                    let rows = self.rows_of_part(&planned, transaction).await?;
                    with.cte_tables[at].query = self.reads_part(rows, &mut kept);
                }
            }
        }
        let (mut parts, mut replacements) = (vec![], vec![]);
        each_locking_part(change, &mut |part| parts.push(part.clone()));
        for part in parts {
            // A correlated subquery has no plan of its own, and stays. Any other error comes again when the change is planned.
            replacements.push(match self.plan_part(Box::new(part), with.clone()).await.ok() {
                Some(planned) => {
                    let rows = self.rows_of_part(&planned, transaction).await?;
                    Some(self.reads_part(rows, &mut kept))
                }
                None => None,
            });
        }
        let mut replacements = replacements.into_iter();
        each_locking_part(change, &mut |part| {
            if let Some(rows) = replacements.next().flatten() {
                *part = *rows;
            }
        });
        Ok(kept)
    }
}

/// Visits the outermost subqueries that have a locking clause within. Those of RETURNING run once anyway.
fn each_locking_part(change: &mut Statement, visit: &mut dyn FnMut(&mut Query)) {
    let returning = returning_of(change).and_then(Option::take);
    let _: ControlFlow<()> = change.visit(&mut Outermost { depth: 0, visit });
    if let Some(place) = returning_of(change) {
        *place = returning;
    }
}

fn returning_of(change: &mut Statement) -> Option<&mut Option<Vec<SelectItem>>> {
    match change {
        Statement::Update(Update { returning, .. }) | Statement::Delete(Delete { returning, .. }) => Some(returning),
        _ => None,
    }
}

struct Outermost<'a> {
    depth: usize,
    visit: &'a mut dyn FnMut(&mut Query),
}

impl VisitorMut for Outermost<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if self.depth == 0 && has_locks(&*query) {
            (self.visit)(query);
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
