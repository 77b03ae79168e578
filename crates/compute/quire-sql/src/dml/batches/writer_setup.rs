//! Opens a `TableWriter` with the table's keys and compiled constraints.

use std::sync::Arc;

use quire_binder::Type;
use quire_operators::errors::scan_error;
use quire_table::permits::Purpose;
use quire_types::{LockMode, TableDef};

use crate::SqlError;
use crate::dml::batches::partition_rows::partition_constraints;
use crate::dml::batches::table_writer::{Check, Checks, TableWriter, WriteTarget};
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::rules::row_values::bound_checks;
use crate::dml::triggers::firing::is_replica_session;
use crate::lower::domain_checks::DomainChecks;
use crate::planner::statement_context::StatementContext;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::state::Transaction;

/// Opens a writer for a table, starting from the transaction's earlier writes to it.
pub(crate) async fn open_writer(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    what: &str,
    transaction: &mut Transaction,
) -> Result<TableWriter, SqlError> {
    let permit = cx.cell.permits.table(table, Purpose::Write, transaction.catalog())?;
    let scope = transaction.scope();
    if scope.is_shared(table.id) {
        transaction.check_writable(what)?;
        scope.lock_table(table.id, LockMode::RowExclusive).await?;
    }
    let committed = cx.engine.source.rows(transaction.view(), permit).await.map_err(scan_error)?;
    let target = WriteTarget {
        table: table.clone(),
        checks: compile_checks(cx, table)?,
        keys: Arc::new(unique_keys(cx, table)?),
        forms: cx.run_forms(table)?,
        committed,
        marks: scope.needs_footprint(table.id, &cx.engine.client).then(|| cx.engine.source.access(table)),
        scope: scope.without_own_rows(),
        client: cx.engine.client.clone(),
        source: cx.engine.source.clone(),
        held_rows: cx.engine.held_rows.clone(),
        reads: cx.cell.get().reads_of(table.id),
        time_context: cx.statement_time_context(),
    };
    let write: PendingWrite = transaction.write(what, table.id, table.version)?.clone();
    let mut effects = KeyEffects::of(table, cx.engine.references.to(table.id, transaction.catalog()), &cx.cell)?;
    if !effects.is_empty() && is_replica_session(cx) {
        effects = KeyEffects { excluding: effects.excluding, ..KeyEffects::default() };
    }
    effects.memory.held_rows = Some(cx.engine.held_rows.clone());
    let writer = TableWriter::new(Arc::new(target), write).with_effects(effects);
    Ok(writer.leaving(|constraint| transaction.deferred.is_deferred(table.id, constraint)))
}

/// Compiles a table's CHECK constraints, its columns' domain checks and its partition constraints.
pub(crate) fn compile_checks(cx: &StatementContext, table: &TableDef) -> Result<Checks, SqlError> {
    let places = if table.is_partition() { partition_constraints(cx, table, &cx.cell.catalog())? } else { vec![] };
    let (state, mut domains, mut constraints) = (cx.context.state_ref(), vec![], vec![]);
    for (position, column) in table.columns.iter().enumerate() {
        if column.domain.or(column.ty.element().unwrap_or(column.ty).of_user()).is_some() {
            let checks = DomainChecks::of(&state.read(), &cx.cell, Type::of_column(column, &cx.cell.catalog()))?;
            domains.extend((!checks.is_empty()).then_some((position, checks)));
        }
    }
    let mut are_volatile = domains.iter().any(|(_, checks): &(usize, DomainChecks)| checks.are_volatile());
    for check in bound_checks(&cx.cell, table) {
        let (ordinal, bound) = check?;
        are_volatile |= bound.exprs[0].calls_user_function() && bound.exprs[0].is_volatile();
        let expr = bound.compile(&state.read(), &cx.cell)?.remove(0);
        constraints.push(Check { name: table.constraints[ordinal].name.clone(), expr });
    }
    Ok(Checks { constraints, domains, places, are_volatile })
}
