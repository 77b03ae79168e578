//! WITH whose queries change rows, or whose statement does: `WITH gone AS (DELETE … RETURNING *) INSERT … SELECT … FROM gone`.
//!
//! As in Postgres, the parts all see the tables as they were before the statement; what one has written, the others know by its
//! RETURNING alone. The parts run one after the other, each to its end, and what they return is kept in memory for the rest. So are the rows of a
//! plain query that might give others the next time.

use std::sync::Arc;

use datafusion::catalog::MemTable;
use datafusion::sql::sqlparser::ast::{Cte, Ident, Merge, Query, Statement, TableWithJoins, With};
use quire_types::{PolicyCommand, TableDef};

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::dml::response::Response;
use crate::dml::returning::{Returning, Written};
use crate::dml::reused_ctes::Readers;
use crate::dml::update_delete::Target;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::modifying_ctes::change_of;
use crate::syntax::queries;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::pinned_ids::IdPin;
use crate::transaction::state::Transaction;

/// A part of a statement that changes rows, and the queries that it reads by name.
pub(crate) struct Change {
    pub(crate) statement: Statement,
    pub(crate) with: Option<With>,
}

/// The parts of a statement in the order in which they run.
pub(crate) struct Outline {
    pub(crate) changes: Vec<Change>,
    /// What comes after them, when the statement is a query.
    pub(crate) main: Option<Statement>,
    /// What they read by name while they are planned.
    _returned: Vec<EphemeralRelation>,
}

impl StatementContext {
    /// Runs a query of which [`changes_within`] knows some.
    pub(crate) async fn change_within(&mut self, query: Query, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let (scope, pin, parts) = (self.cell.get(), IdPin::default(), self.begin_parts());
        // Each part finds rows by the ids that they have now.
        transaction.pin_ids(&pin);
        let response = Box::pin(self.run_parts(query, transaction)).await?;
        Box::pin(self.end_parts(parts, transaction)).await?;
        // The response's rows are still to be computed.
        self.cell.set(scope);
        Ok(response)
    }

    async fn run_parts(&mut self, query: Query, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let scope = self.cell.get();
        let mut rest = query;
        let mut with = rest.with.take();
        let mut plain: Vec<Cte> = vec![];
        let parts = with.as_mut().map(|with| std::mem::take(&mut with.cte_tables)).unwrap_or_default();
        // Rows of parts, until the statement is planned.
        let mut returned = vec![];
        let readers = Readers::of(&parts, &rest, |query| change_of(query).is_some());
        for mut part in parts {
            if let Some(change) = change_of(&part.query).cloned() {
                let before = with_of(with.as_ref(), &plain);
                let written = self.change(change, before, transaction).await?;
                // The other parts see what was there before.
                self.cell.set(scope.clone());
                // Without RETURNING there is nothing that others could read.
                let Some((returning, rows)) = written.returning else { continue };
                let rows = self.returned(returning, rows).await?;
                part.query = self.reads_part(rows, &mut returned);
            } else if let Some(rows) = Box::pin(self.computed_part(&part, &readers, with_of(with.as_ref(), &plain), transaction)).await? {
                part.query = self.reads_part(rows, &mut returned);
            }
            plain.push(part);
        }
        let before = with_of(with.as_ref(), &plain);
        match change_of(&rest).cloned() {
            Some(change) => {
                let written = self.change(change, before, transaction).await?;
                self.written(written).await
            }
            None => {
                rest.with = before;
                let planned = query::plan(&self.context, Statement::Query(Box::new(rest))).await?;
                let (plan, stream) = self.start(&planned, transaction).await?;
                self.work.plan = Some(plan);
                Ok(Response::Rows(self.rows(planned.columns, stream, "SELECT", true)))
            }
        }
    }

    /// Such a query before it runs: what its parts return has no rows yet.
    pub(crate) async fn outline(&self, mut query: Query) -> Result<Outline, SqlError> {
        let mut with = query.with.take();
        let mut plain: Vec<Cte> = vec![];
        let (mut changes, mut returned) = (vec![], vec![]);
        let parts = with.as_mut().map(|with| std::mem::take(&mut with.cte_tables)).unwrap_or_default();
        for mut part in parts {
            if let Some(change) = change_of(&part.query).cloned() {
                let before = with_of(with.as_ref(), &plain);
                changes.push(Change { statement: change.clone(), with: before.clone() });
                let Some(returning) = Box::pin(self.returning_of(change, before)).await? else { continue };
                let rows = self.returned(returning, vec![]).await?;
                part.query = self.reads_part(rows, &mut returned);
            }
            plain.push(part);
        }
        let before = with_of(with.as_ref(), &plain);
        let main = match change_of(&query).cloned() {
            Some(change) => {
                changes.push(Change { statement: change, with: before });
                None
            }
            None => {
                query.with = before;
                Some(Statement::Query(Box::new(query)))
            }
        };
        Ok(Outline { changes, main, _returned: returned })
    }

    /// The columns of such a query's result.
    pub(crate) async fn columns_within(&self, query: &Query) -> Result<Option<Arc<Vec<OutputColumn>>>, SqlError> {
        let Outline { changes, main, _returned } = Box::pin(self.outline(query.clone())).await?;
        Ok(match (main, changes.into_iter().last()) {
            (Some(main), _) => Some(query::plan(&self.context, main).await?.columns),
            (None, Some(change)) => match Box::pin(self.returning_of(change.statement, change.with)).await? {
                Some(returning) => Some(self.returning_columns(returning, &[]).await?),
                None => None,
            },
            (None, None) => None,
        })
    }

    /// Makes a change. `with` are queries that it reads by name.
    pub(crate) async fn change(
        &mut self,
        mut change: Statement,
        mut with: Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let has_parts = match &change {
            Statement::Update(_) | Statement::Delete(_) => self.shown_target(&change)?.is_some(),
            Statement::Merge(merge) => self.merged_into(merge)?.shows_others(),
            _ => false,
        };
        let _locked = if has_parts { Box::pin(self.run_locking_parts(&mut change, &mut with, transaction)).await? } else { vec![] };
        match change {
            Statement::Insert(insert) => Box::pin(self.insert(insert, with, transaction)).await,
            Statement::Update(_) | Statement::Delete(_) if has_parts => {
                let target = self.shown_target(&change)?.ok_or_else(|| SqlError::internal("a table has changed"))?;
                Box::pin(self.change_parts(&change, &target, with, transaction)).await
            }
            Statement::Update(update) => {
                let change = self.plan_update(update)?.with(with);
                Box::pin(self.change_rows(change, transaction)).await
            }
            Statement::Delete(delete) => {
                let change = self.plan_delete(delete)?.with(with);
                Box::pin(self.change_rows(change, transaction)).await
            }
            Statement::Merge(merge) if has_parts => {
                let target = self.merged_into(&merge)?;
                Box::pin(self.merge_parts(&merge, target, with, transaction)).await
            }
            Statement::Merge(merge) => {
                let plan = self.plan_merge(merge, with)?;
                Box::pin(self.merge(plan, transaction)).await
            }
            other => Err(SqlError::internal(format!("no change: {other}"))),
        }
    }

    /// The table that an UPDATE or DELETE names, where it shows rows of others.
    fn shown_target(&self, change: &Statement) -> Result<Option<Target>, SqlError> {
        let target = match change {
            Statement::Update(update) => self.target(update.table.clone(), PolicyCommand::Update)?,
            Statement::Delete(delete) => self.deleted_from(delete)?,
            _ => return Ok(None),
        };
        Ok(Some(target).filter(Target::shows_others))
    }

    fn merged_into(&self, merge: &Merge) -> Result<Target, SqlError> {
        self.target(TableWithJoins { relation: merge.table.clone(), joins: vec![] }, PolicyCommand::Select)
    }

    async fn returning_of(&self, change: Statement, with: Option<With>) -> Result<Option<Returning>, SqlError> {
        match change {
            Statement::Insert(insert) => self.insert_returning(&insert),
            Statement::Update(update) => self.change_returning(self.plan_update(update)?.with(with), &[]).await,
            Statement::Delete(delete) => self.change_returning(self.plan_delete(delete)?.with(with), &[]).await,
            _ => Ok(None),
        }
    }

    /// The table that a change is of.
    pub(crate) fn changed_table(&self, change: &Statement) -> Result<Arc<TableDef>, SqlError> {
        match change {
            Statement::Insert(insert) => Ok(self.inserted(insert)?.table),
            Statement::Update(update) => Ok(self.target(update.table.clone(), PolicyCommand::Update)?.def),
            Statement::Delete(delete) => Ok(self.plan_delete(delete.clone())?.table().clone()),
            Statement::Merge(merge) => Ok(self.plan_merge(merge.clone(), None)?.table().clone()),
            other => Err(SqlError::internal(format!("no change: {other}"))),
        }
    }

    /// The query that stands for a part that has run: its name gives what it returned.
    pub(super) fn reads_part(&self, rows: MemTable, returned: &mut Vec<EphemeralRelation>) -> Box<Query> {
        let rows = self.cell.ephemeral.add(Arc::new(rows));
        let part = rows.named(Ident::with_quote('"', "part"));
        returned.push(rows);
        queries::select(vec![queries::all_columns()], vec![part], None)
    }
}

/// The WITH clause as far as it has come; `None` when there is nothing in it.
fn with_of(with: Option<&With>, parts: &[Cte]) -> Option<With> {
    let with = with.filter(|_| !parts.is_empty())?;
    Some(With { cte_tables: parts.to_vec(), ..with.clone() })
}
