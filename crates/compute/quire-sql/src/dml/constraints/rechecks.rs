//! Checks a transaction's keys again, after the log has refused its commit for a key.
//!
//! The log remembers only hashes of keys, for a limited time, and no keys of a large load. So a refused commit seldom means that a
//! constraint is violated. The transaction checks against the newest rows, and commits again as of those rows.

use std::sync::Arc;

use futures::StreamExt;
use quire_client::{IfLocked, WantedLock};
use quire_operators::errors::datafusion_error;
use quire_types::{LockMode, LockName, Lsn, RowId, TableDef};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::dml::batches::changed_rows::table_rows;
use crate::dml::batches::newer_versions::is_newer;
use crate::dml::constraints::deferred_constraints::check_deferred_keys;
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::unique_keys::check_distinct;
use crate::dml::own_queries::{compose, id_and_columns, own_rows, select};
use crate::dml::write_context::WriteContext;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::deferred_checks::PendingKeys;
use crate::transaction::state::Transaction;

/// Checks a transaction's keys against the rows that other transactions have committed meanwhile. Fails with 23505, 23503 or 23P01.
pub(crate) async fn recheck_keys(cx: &mut WriteContext, transaction: &mut Transaction) -> Result<(), SqlError> {
    metrics::counter!("quire_sql_key_rechecks_total").increment(1);
    let locks = transaction.locks().clone();
    // From here on, the transaction must not wait for another that could be waiting to commit.
    locks.lock_no_more_keys();
    if transaction.writes().any(|(_, write)| write.claims_whole_table()) {
        // Without these locks, any other commit to the tables would overtake this one again.
        let gates: Vec<_> =
            transaction.writes().map(|(table, _)| WantedLock::new(LockName::Commits(table.id), LockMode::Exclusive)).collect();
        locks.take(&gates, IfLocked::Wait, Lsn(0)).await?;
    }
    let view = cx.engine.client.snapshot().await.map_err(client_error)?;
    locks.note_view(view.clone());
    // The checks claim the keys again, which the commit does not need, so they run on a copy.
    let mut trial = transaction.clone();
    for (table, write) in transaction.writes().filter(|(_, write)| write.claims_keys() && !write.own.truncated) {
        let keys = unique_keys(cx, table)?;
        for key in &keys {
            let own = write.live_batches()?.iter().map(|rows| key.columns(rows)).collect::<Result<Vec<_>, _>>()?;
            check_distinct(cx, table, &key.name, &own, &mut trial).await?;
        }
        if !write.own.segments.is_empty() && !keys.is_empty() {
            check_newer_rows(cx, table, write.unseen_from, &mut trial).await?;
        }
    }
    for (constraint, checked) in transaction.checked.iter() {
        check_deferred_keys(cx, constraint, checked.clone(), &mut trial).await?;
    }
    for ((table, ordinal), keys) in locks.referenced()? {
        let constraint = (table.id, table.constraints[ordinal].name.clone());
        check_deferred_keys(cx, &constraint, PendingKeys { pointed: vec![keys], ..PendingKeys::default() }, &mut trial).await?;
    }
    transaction.rechecked(&view);
    Ok(())
}

/// Fails with 23505 if a committed row with an id of at least `from` shares a unique key with one of the transaction's rows. Pass a copy of
/// the transaction, because the check registers the committed rows' keys as the transaction's own.
pub(crate) async fn check_newer_rows(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    from: RowId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.cell.set(transaction.scope().at_newest([table.id])?);
    cx.cell.permits.add_owned(table.id);
    let query = compose(cx, |binder| {
        let rows = own_rows(binder, table);
        let is_newer = is_newer(binder, &rows, from)?;
        Ok(select(binder, id_and_columns(&rows), vec![rows], Some(is_newer)))
    })?;
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (_, mut found) = query::start(&cx.context, &planned).await?;
    let (keys, schema, mut newer) = (unique_keys(cx, table)?, table.arrow_schema_nullable(), vec![]);
    newer.resize_with(keys.len(), Vec::new);
    while let Some(batch) = found.next().await {
        let rows = table_rows(&schema, batch.map_err(datafusion_error)?.columns()[1..].to_vec())?;
        for (key, values) in keys.iter().zip(&mut newer) {
            cx.engine.held_rows.push(values, key.columns(&rows)?)?;
        }
    }
    for (key, values) in keys.iter().zip(&newer) {
        check_distinct(cx, table, &key.name, values, transaction).await?;
    }
    Ok(())
}
