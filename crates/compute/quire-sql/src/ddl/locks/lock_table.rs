//! LOCK TABLE.

use quire_binder::Privilege;
use quire_binder::names::role_within;
use quire_client::IfLocked;
use quire_error::sqlstate;
use quire_syntax::identifiers::split;
use quire_types::{Catalog, LockMode, RequiredPrivilege, Rights, RightsTarget, RoleId, TableId, ViewDef};
use sqlparser::ast::{Lock, LockTableMode};

use crate::SqlError;
use crate::base::errors::during_recovery;
use crate::dml::response::Response;
use crate::names::materialized_views::query_of;
use crate::names::resolver::Relation;
use crate::planner::locks::table_locks::add_relation;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::state::Transaction;

/// Runs LOCK TABLE: locks the named relations in order, with their descendants and the relations that views read.
pub(crate) async fn lock_tables(cx: &mut StatementContext, lock: &Lock, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let mode = mode_of(lock.lock_mode.as_ref());
    if !mode.is_weak() && transaction.reads_history {
        transaction.check_writable("LOCK TABLE")?;
    }
    if !mode.is_weak() && transaction.view().standby_at.is_some() {
        return Err(during_recovery("LOCK TABLE"));
    }
    let named = named_for_lock(cx, lock, transaction)?;
    let wants: Vec<Privilege> = named.iter().map(|id| Privilege::whole(RightsTarget::Relation(*id), rights_for(mode))).collect();
    cx.allow(&wants, transaction).await?;
    let (scope, user, mut tables) = (transaction.scope(), cx.cell.identity()?.current, vec![]);
    for (id, target) in named.into_iter().zip(&lock.tables) {
        match scope.catalog.views.get(&id) {
            Some(view) => add_view(&scope.catalog, view, (user, mode), &mut tables)?,
            None => add_relation(&scope.catalog, (id, mode), !target.only, &mut tables),
        }
    }
    scope.lock_tables(&tables, if lock.nowait { IfLocked::Fail } else { IfLocked::Wait }, Stage::Beginning).await?;
    tables.retain(|(id, _)| scope.is_shared(*id));
    if !mode.is_weak() && !tables.is_empty() {
        scope.locks.need_at_commit();
    }
    if mode >= LockMode::Share {
        transaction.certify_unwritten(tables.into_iter().map(|(id, _)| id));
    }
    Ok(Response::Complete("LOCK TABLE".into()))
}

fn named_for_lock(cx: &StatementContext, lock: &Lock, transaction: &Transaction) -> Result<Vec<TableId>, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let mut named = vec![];
    for target in &lock.tables {
        named.push(match resolver.find_relation(&target.name)?.ok_or_else(|| resolver.missing(&target.name))? {
            Relation::Table(table) => table.id,
            Relation::View(view) => view.id,
            other => {
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot lock relation \"{}\"", split(&target.name)?.1))
                    .with_detail(format!("This operation is not supported for {}.", other.kind().1)));
            }
        });
    }
    Ok(named)
}

fn mode_of(mode: Option<&LockTableMode>) -> LockMode {
    match mode {
        Some(LockTableMode::AccessShare) => LockMode::AccessShare,
        Some(LockTableMode::RowShare) => LockMode::RowShare,
        Some(LockTableMode::RowExclusive) => LockMode::RowExclusive,
        Some(LockTableMode::ShareUpdateExclusive) => LockMode::ShareUpdateExclusive,
        Some(LockTableMode::Share) => LockMode::Share,
        Some(LockTableMode::ShareRowExclusive) => LockMode::ShareRowExclusive,
        Some(LockTableMode::Exclusive) => LockMode::Exclusive,
        Some(LockTableMode::AccessExclusive) | None => LockMode::AccessExclusive,
    }
}

/// Returns the privileges of which any one allows LOCK TABLE in a mode. As in PostgreSQL 16, a privilege that allows a mode also allows the
/// weaker modes.
fn rights_for(mode: LockMode) -> Rights {
    let for_all = Rights::UPDATE | Rights::DELETE | Rights::TRUNCATE | Rights::MAINTAIN;
    match mode {
        LockMode::AccessShare => for_all | Rights::INSERT | Rights::SELECT,
        LockMode::RowShare | LockMode::RowExclusive => for_all | Rights::INSERT,
        _ => for_all,
    }
}

/// Adds a view and the relations that it reads, except materialized views, to the tables to lock. Fails with 42501 unless the role as which
/// the view reads may lock them.
fn add_view(
    catalog: &Catalog,
    view: &ViewDef,
    (user, mode): (RoleId, LockMode),
    tables: &mut Vec<(TableId, LockMode)>,
) -> Result<(), SqlError> {
    if tables.contains(&(view.id, mode)) {
        return Ok(());
    }
    tables.push((view.id, mode));
    for read in &view.reads {
        let inner = catalog.views.get(&read.id);
        if inner.is_none() && (!catalog.tables.contains_key(&read.id) || query_of(catalog, read.id).is_some()) {
            continue;
        }
        let need =
            RequiredPrivilege { role: role_within(view, user, catalog), on: RightsTarget::Relation(read.id), any_of: rights_for(mode) };
        if !catalog.allows(&need) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, catalog.denial(&need)));
        }
        match inner {
            Some(inner) => add_view(catalog, inner, (user, mode), tables)?,
            None => add_relation(catalog, (read.id, mode), true, tables),
        }
    }
    Ok(())
}
