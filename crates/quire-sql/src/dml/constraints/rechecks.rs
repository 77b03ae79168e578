//! Checks a transaction's keys again, after the log has refused its commit for a key.
//!
//! The log knows keys by their hashes, for a limited time, and not at all those of a large load. So such a refusal seldom means that a
//! constraint is violated. The transaction looks at the newest rows, and commits again as of those.

use std::sync::Arc;

use futures::StreamExt;
use quire_client::{IfLocked, WantedLock};
use quire_types::{LockMode, LockName, Lsn, RowId, TableDef};

use crate::SqlError;
use crate::base::errors::{client_error, datafusion_error};
use crate::dml::batches::newer_versions::is_newer;
use crate::dml::batches::update_delete::table_rows;
use crate::dml::own_queries::{id_and_columns, own_rows, select};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::deferred_checks::Waiting;
use crate::transaction::state::Transaction;

impl StatementContext {
    /// 23505, 23503 or 23P01 if what others have committed meanwhile violates a constraint together with the transaction's rows.
    pub(crate) async fn recheck_keys(&mut self, transaction: &mut Transaction) -> Result<(), SqlError> {
        metrics::counter!("quire_sql_key_rechecks_total").increment(1);
        let locks = transaction.locks().clone();
        // From here on the transaction waits for nobody who could be waiting to commit.
        locks.lock_no_more_keys();
        if transaction.writes().any(|(_, write)| write.claims_whole_table()) {
            // Any other commit to these tables would come first again.
            let gates: Vec<_> =
                transaction.writes().map(|(table, _)| WantedLock::new(LockName::Commits(table.id), LockMode::Exclusive)).collect();
            locks.take(&gates, IfLocked::Wait, Lsn(0)).await?;
        }
        let view = self.engine.client.snapshot().await.map_err(client_error)?;
        locks.note_view(view.clone());
        // The checks claim keys once more, of which the commit needs none.
        let mut trial = transaction.clone();
        for (table, write) in transaction.writes().filter(|(_, write)| write.claims_keys() && !write.own.truncated) {
            let keys = self.unique_keys(table)?;
            for key in &keys {
                let own = write.live_batches()?.iter().map(|rows| key.columns(rows)).collect::<Result<Vec<_>, _>>()?;
                self.check_distinct(table, &key.name, &own, &mut trial).await?;
            }
            if !write.own.segments.is_empty() && !keys.is_empty() {
                self.check_newer_rows(table, write.unseen_from, &mut trial).await?;
            }
        }
        for (constraint, checked) in transaction.checked.iter() {
            self.check_waiting(constraint, checked.clone(), &mut trial).await?;
        }
        for ((table, ordinal), keys) in locks.referenced()? {
            let constraint = (table.id, table.constraints[ordinal].name.clone());
            self.check_waiting(&constraint, Waiting { pointed: vec![keys], ..Waiting::default() }, &mut trial).await?;
        }
        transaction.rechecked(&view);
        Ok(())
    }

    /// 23505 if a row that others have committed, from this id on, has a unique key in common with one of the transaction's rows. The
    /// transaction has to be a copy: it claims the keys of those rows.
    pub(crate) async fn check_newer_rows(
        &mut self,
        table: &Arc<TableDef>,
        from: RowId,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        self.cell.set(transaction.scope().at_newest([table.id])?);
        self.cell.permits.add_owned(table.id);
        let query = self.compose(|binder| {
            let rows = own_rows(binder, table);
            let is_newer = is_newer(binder, &rows, from)?;
            Ok(select(binder, id_and_columns(&rows), vec![rows], Some(is_newer)))
        })?;
        let planned = query::plan(&self.context, &self.cell, query).await?;
        let (_, mut found) = query::start(&self.context, &planned).await?;
        let (keys, schema, mut newer) = (self.unique_keys(table)?, table.arrow_schema_nullable(), vec![]);
        newer.resize_with(keys.len(), Vec::new);
        while let Some(batch) = found.next().await {
            let rows = table_rows(&schema, batch.map_err(datafusion_error)?.columns()[1..].to_vec())?;
            for (key, values) in keys.iter().zip(&mut newer) {
                self.engine.held_rows.push(values, key.columns(&rows)?)?;
            }
        }
        for (key, values) in keys.iter().zip(&newer) {
            self.check_distinct(table, &key.name, values, transaction).await?;
        }
        Ok(())
    }
}
