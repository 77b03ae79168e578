//! VACUUM, ANALYZE and REINDEX. They have no work to do in Quire: they check names and privileges, wait for locks as in PostgreSQL, and
//! are counted.

use std::sync::Arc;

use quire_binder::Privilege;
use quire_client::IfLocked;
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, missing_relation, split};
use quire_syntax::statements::maintenance::{Reindex, ReindexKind, Vacuum};
use quire_types::counters::{Latest, Sum};
use quire_types::{Catalog, LockMode, MAINTAINER, Rights, RightsTarget, TableDef, TableId};

use crate::SqlError;
use crate::ddl::locks::lock_waits::{missing_table_locks, release};
use crate::dml::response::Response;
use crate::names::resolver::Relation;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The lock modes for which REINDEX CONCURRENTLY waits out a table's current holders, one per phase: first the writers, then twice all
/// users of the old index, before it is retired and before it is dropped.
const REINDEX_PHASES: [LockMode; 3] = [LockMode::Share, LockMode::AccessExclusive, LockMode::AccessExclusive];

/// Runs REINDEX, which only checks names and privileges and takes the locks. Indexes need no rebuild, because they are derived from the
/// rows.
pub(crate) async fn run_reindex(cx: &StatementContext, reindex: &Reindex, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let owned = reindexed(cx, reindex, transaction)?;
    match owned {
        RightsTarget::Relation(id) => require_to_maintain(cx, id, transaction)?,
        _ if transaction.catalog().access.has_rights_of(cx.cell.identity()?.current, MAINTAINER) => {}
        _ => cx.require(owned, Rights::OWNERSHIP, transaction)?,
    }
    let scope = transaction.scope();
    let tables: Vec<Arc<TableDef>> = match owned {
        RightsTarget::Relation(id) => scope.catalog.tables.get(&id).map(|table| with_partitions(&scope.catalog, table)).unwrap_or_default(),
        RightsTarget::Schema(id) => scope.catalog.tables.values().filter(|table| table.schema == id).cloned().collect(),
        _ => scope.catalog.tables.values().cloned().collect(),
    };
    let (mode, phases) =
        if reindex.is_concurrent { (LockMode::ShareUpdateExclusive, &REINDEX_PHASES[..]) } else { (LockMode::Share, &[][..]) };
    for table in &tables {
        lock_in_turn(cx, &scope, table, mode, IfLocked::Wait).await?;
        for phase in phases {
            scope.locks.take(&missing_table_locks(&scope, &[(table.id, *phase)]), IfLocked::Outwait, scope.view.lsn).await?;
        }
    }
    Ok(Response::Complete("REINDEX".into()))
}

fn reindexed(cx: &StatementContext, reindex: &Reindex, transaction: &Transaction) -> Result<RightsTarget, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let shown = split(&reindex.name)?.1;
    let found = |what: ReindexKind| match (what, resolver.find_relation(&reindex.name)?) {
        (ReindexKind::Index, Some(Relation::Index(table, _))) => Ok(RightsTarget::Relation(table.id)),
        (ReindexKind::Table, Some(Relation::Table(table) | Relation::MaterializedView(table))) => Ok(RightsTarget::Relation(table.id)),
        (ReindexKind::Index, Some(_)) => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{shown}\" is not an index"))),
        (_, Some(_)) => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{shown}\" is not a table or materialized view"))),
        (_, None) => Err(missing_relation(&reindex.name)),
    };
    match reindex.what {
        ReindexKind::Index | ReindexKind::Table => found(reindex.what),
        ReindexKind::Schema => resolver.target_schema(Some(&shown)).map(|schema| RightsTarget::Schema(schema.id)),
        ReindexKind::Database if transaction.catalog().own_name() == shown => Ok(RightsTarget::Database(transaction.catalog().database)),
        ReindexKind::Database => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "can only reindex the currently open database")),
    }
}

/// Runs VACUUM or ANALYZE, which only check names and privileges, take the locks and are counted. Storage compacts by itself, and
/// statistics are collected when segments are written.
pub(crate) async fn run_vacuum(cx: &mut StatementContext, vacuum: &Vacuum, transaction: &Transaction) -> Result<Response, SqlError> {
    let (path, scope, what) = (cx.search_path(), transaction.scope(), vacuum.tag.to_lowercase());
    let resolver = cx.resolver(transaction, &path);
    let mut named = vec![];
    for (name, columns) in &vacuum.tables {
        let table = resolver.find_table(name)?.ok_or_else(|| missing_relation(name))?;
        if let Some(column) = columns.iter().map(fold).find(|column| table.column_index(column).is_none()) {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{column}\" of relation \"{}\" does not exist", table.name),
            ));
        }
        named.push(table);
    }
    let owns_database = owns(cx, RightsTarget::Database(scope.catalog.database));
    for whole in &named {
        for table in with_partitions(&scope.catalog, whole) {
            if !owns_database && !maintains(cx, table.id) {
                cx.notice(
                    "WARNING",
                    sqlstate::WARNING,
                    format!("skipping \"{}\" --- only table or database owner can {what} it", table.name),
                );
            } else if table.is_foreign() {
                let which = if what == "vacuum" { "non-tables or special system tables" } else { "this foreign table" };
                cx.notice("WARNING", sqlstate::WARNING, format!("skipping \"{}\" --- cannot {what} {which}", table.name));
            } else {
                match lock_for_vacuum(cx, vacuum, &scope, &table).await? {
                    None => count_maintenance(cx, vacuum, &table),
                    Some((code, why)) if table.id == whole.id => {
                        cx.notice("WARNING", code, format!("skipping {what} of \"{}\" --- {why}", table.name));
                    }
                    Some(_) => {}
                }
            }
        }
    }
    if vacuum.tables.is_empty() {
        let tables = scope.catalog.tables.values().filter(|table| !table.is_foreign() && (owns_database || maintains(cx, table.id)));
        tables.for_each(|table| count_maintenance(cx, vacuum, table));
    }
    // A script may check on another node next. If this fails, the counts go with the node's next report.
    if let Err(error) = Box::pin(cx.engine.open_sessions.share_statistics()).await {
        tracing::debug!(%error, "the leader has not taken the counts of a statement");
    }
    Ok(Response::Complete(vacuum.tag.into()))
}

/// Counts VACUUM or ANALYZE in a table's statistics. As in PostgreSQL, VACUUM FULL is no vacuum, and a partitioned table is only analyzed.
fn count_maintenance(cx: &StatementContext, vacuum: &Vacuum, table: &TableDef) {
    let statistics = &cx.engine.open_sessions.statistics;
    if vacuum.tag == "VACUUM" && !vacuum.is_full && !table.is_partitioned() {
        statistics.count_maintenance(cx.cell.database(), table.id, Sum::Vacuums, Latest::Vacuum);
    }
    if vacuum.analyzes {
        statistics.count_maintenance(cx.cell.database(), table.id, Sum::Analyses, Latest::Analysis);
    }
}

/// Takes a table's lock for VACUUM or ANALYZE. Returns the SQLSTATE and the reason if the table is skipped.
async fn lock_for_vacuum(
    cx: &StatementContext,
    vacuum: &Vacuum,
    scope: &Scope,
    table: &Arc<TableDef>,
) -> Result<Option<(&'static str, &'static str)>, SqlError> {
    let mode = if vacuum.is_full { LockMode::AccessExclusive } else { LockMode::ShareUpdateExclusive };
    match lock_in_turn(cx, scope, table, mode, if vacuum.skips_locked { IfLocked::Fail } else { IfLocked::Wait }).await {
        Err(error) if vacuum.skips_locked && error.code == sqlstate::LOCK_NOT_AVAILABLE => {
            return Ok(Some((sqlstate::LOCK_NOT_AVAILABLE, "lock not available")));
        }
        locked => locked?,
    }
    if vacuum.analyzes && !table.has_only_own_rows() {
        // ANALYZE reads the tables below, and waits for them also with SKIP_LOCKED.
        for below in scope.catalog.descendants(table) {
            lock_in_turn(cx, scope, &below, LockMode::AccessShare, IfLocked::Wait).await?;
        }
    }
    let is_gone = scope.locks.newest(scope.view.lsn).is_some_and(|newest| !newest.catalog.tables.contains_key(&table.id));
    Ok((is_gone && scope.is_shared(table.id)).then_some((sqlstate::UNDEFINED_TABLE, "relation no longer exists")))
}

/// Locks a table until the end of the transaction block. Outside a block, PostgreSQL uses one transaction per table, so the lock is
/// released immediately.
async fn lock_in_turn(cx: &StatementContext, scope: &Scope, table: &TableDef, mode: LockMode, if_locked: IfLocked) -> Result<(), SqlError> {
    let wanted = missing_table_locks(scope, &[(table.id, mode)]);
    scope.locks.take(&wanted, if_locked, scope.view.lsn).await?;
    if !cx.is_in_block {
        release(scope, &wanted);
    }
    Ok(())
}

pub(crate) fn owns(cx: &StatementContext, target: RightsTarget) -> bool {
    cx.allows(&[Privilege::whole(target, Rights::OWNERSHIP)]).is_ok()
}

/// Whether the current role owns a table or has MAINTAIN on it. An owner that has revoked its own MAINTAIN still maintains the table, as in
/// PostgreSQL 15.
pub(crate) fn maintains(cx: &StatementContext, table: TableId) -> bool {
    cx.allows(&[Privilege::whole(RightsTarget::Relation(table), Rights::OWNERSHIP | Rights::MAINTAIN)]).is_ok()
}

/// Fails with 42501 unless the current role owns a table or has MAINTAIN on it. The commit of an owner does not rely on MAINTAIN, which the
/// log may not know yet.
pub(crate) fn require_to_maintain(cx: &StatementContext, table: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let on = RightsTarget::Relation(table);
    cx.require(on, if !owns(cx, on) && maintains(cx, table) { Rights::MAINTAIN } else { Rights::OWNERSHIP }, transaction)
}

pub(crate) fn with_partitions(catalog: &Catalog, table: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
    if table.is_partitioned() { catalog.descendants(table) } else { vec![table.clone()] }
}
