//! INSERT: a query's rows, brought to the table's columns and written.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Action, Change, CheckKind, Insert, Source};
use quire_binder::{Clause, Type};
use quire_kit::cancel;
use quire_table::execution::errors::{datafusion_error, scan_error};
use quire_table::indexes::unique_key::arrow_error;
use quire_table::permits::Purpose;
use quire_types::{ConstraintKind, LockMode, TableDef};

use crate::SqlError;
use crate::dml::batches::change_queries::change_query;
use crate::dml::batches::change_start::{Begun, Intent, begin_change};
use crate::dml::batches::changed_partitions::{insert_on_conflict_in_parts, insert_partitioned};
use crate::dml::batches::changed_views::insert_instead;
use crate::dml::batches::found_rows::{Found, unplanned_rows};
use crate::dml::batches::inserted_values::constant_rows;
use crate::dml::batches::on_conflict::insert_on_conflict;
use crate::dml::batches::partition_rows::{as_rows_of, places};
use crate::dml::batches::row_sink::{finish_rows, row_sink};
use crate::dml::batches::table_change::{before_insert, end_change, table_change, write_new};
use crate::dml::batches::table_writer::{Check, Checks, Finished, TableWriter, WriteTarget};
use crate::dml::batches::upserted_rows;
use crate::dml::column_defaults::{calling_defaults, complete_in, default_values, read_drawn_numbers};
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::generated_columns::stored_columns;
use crate::dml::returning::Written;
use crate::dml::statement_end::end_foreign_keys;
use crate::dml::triggers::firing::{has_triggers, replicates};
use crate::lower::definitions::bind_over;
use crate::lower::domain_checks::DomainChecks;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::pending_write::{PendingWrite, slices};
use crate::transaction::state::Transaction;

/// Runs an INSERT. Rows that nothing else has to see go to the table as the query computes them.
pub(crate) async fn run_insert(
    cx: &mut StatementContext,
    change: &Arc<Change>,
    insert: &Insert,
    found: Found,
    transaction: &mut Transaction,
) -> Result<Written, SqlError> {
    let (table, targets, mut rows) = (change.table(), &insert.columns, vec![]);
    if table.columns.is_empty() {
        return Err(SqlError::unsupported("a row in a table without columns"));
    }
    let constants = if let Found::Rows(_) = found { None } else { constant_rows(cx, insert, &table)? };
    let at_hand = match constants {
        None => unplanned_rows(cx, change, found, transaction).await?.map(|rows| vec![rows]),
        constants => constants,
    };
    if let Some(batches) = at_hand {
        for batch in batches {
            rows.push(complete_in(cx, &table, targets, &batch, transaction).await?);
        }
        return put(cx, change, rows, transaction).await;
    }
    let query = query::plan(&cx.context, &cx.cell, change_query(cx, change)?).await?;
    let is_plain = matches!(change.action, Action::Insert(_, None)) && change.returning.is_none() && change.checks.is_empty();
    if is_plain && !has_triggers(&table, transaction.catalog()) && calling_defaults(cx, &table, targets)?.is_empty() {
        return Ok(Written::rows("INSERT", insert_query(cx, &table, targets.clone(), query, "INSERT", transaction).await?));
    }
    let (plan, mut stream) = Box::pin(cx.start_distributed(&query, transaction)).await?;
    cx.work.plan = Some(plan);
    while let Some(batch) = stream.next().await {
        let batch = complete_in(cx, &table, targets, &batch.map_err(datafusion_error)?, transaction).await?;
        cx.engine.held_rows.push(&mut rows, batch)?;
    }
    put(cx, change, rows, transaction).await
}

/// Checks and writes rows that have all the table's columns.
async fn put(
    cx: &mut StatementContext,
    change: &Arc<Change>,
    rows: Vec<RecordBatch>,
    transaction: &mut Transaction,
) -> Result<Written, SqlError> {
    let table = change.table();
    let checked = (!change.checks.is_empty()).then_some(&**change);
    let (rows, replaced) = match (&change.action, &change.target.source) {
        // Nothing conflicts in a view whose triggers insert the rows.
        (Action::Insert(_, Some(_)), Source::Table(_)) => {
            let _working_memory = cx.engine.held_rows.reserve(upserted_rows::working_bytes(&rows))?;
            let upserted = match table.is_partitioned() {
                true => Box::pin(insert_on_conflict_in_parts(cx, change, rows, transaction)).await?,
                false => Box::pin(insert_on_conflict(cx, change, rows, None, transaction)).await?,
            };
            upserted.in_order(&table)?
        }
        _ => (insert_batches(cx, &table, rows, "INSERT", checked, transaction).await?, vec![]),
    };
    let mut count = 0;
    for rows in &rows {
        enforce_checks(cx, change, CheckKind::View, rows).await?;
        count += rows.num_rows();
    }
    Ok(Written { rows, replaced, ..Written::rows("INSERT", count as u64) })
}

/// Writes a query's rows; `targets` are the table positions of the query's columns.
pub(crate) async fn insert_query(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    targets: Vec<usize>,
    query: Query,
    what: &str,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    transaction.check_writable(what)?;
    let (plan, mut stream) = Box::pin(cx.start_distributed(&query, transaction)).await?;
    let mut sink = row_sink(cx, table, what, transaction).await?;
    cx.work.plan = Some(plan);
    while let Some(batch) = stream.next().await {
        let batch = batch.map_err(datafusion_error)?;
        if batch.num_rows() > 0 {
            let rows = complete(cx, table, &targets, &batch).await?;
            sink.push(cx, rows, transaction).await?;
        }
    }
    finish_rows(cx, sink, transaction).await
}

/// Writes rows; gives them as triggers have left them. They have to pass the policies of `checked` in that form.
pub(crate) async fn insert_batches(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    batches: Vec<RecordBatch>,
    what: &'static str,
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    if transaction.catalog().views.contains_key(&table.id) {
        return Box::pin(insert_instead(cx, table, batches, transaction)).await;
    }
    if table.is_partitioned() {
        return Box::pin(insert_partitioned(cx, table, batches, what, checked, transaction)).await;
    }
    let intent = Intent::to_insert(what, table);
    let begun = begin_change(cx, &intent, None, transaction).await?;
    insert_rows(cx, &intent, begun, batches, checked, transaction).await
}

/// Writes rows to a table that holds them itself; gives them as triggers have left them.
pub(crate) async fn insert_rows(
    cx: &mut StatementContext,
    intent: &Intent<'_>,
    begun: Begun,
    batches: Vec<RecordBatch>,
    checked: Option<&Change>,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut change = table_change(cx, intent, begun, transaction).await?;
    let mut written = vec![];
    for batch in batches {
        for rows in slices(batch, change.rows_at_once()) {
            let (rows, _) = before_insert(cx, &change, rows, transaction).await?;
            if let Some(statement) = checked {
                let of_target = as_rows_of(&rows, intent.table, &statement.table())?;
                enforce_checks(cx, statement, CheckKind::Inserted, &of_target).await?;
            }
            write_new(cx, &mut change, &rows, transaction).await?;
            written.push(rows);
        }
    }
    end_change(cx, change, intent.operations, transaction).await?;
    Ok(written)
}

/// A writer that begins with what the transaction has already written to the table.
pub(crate) async fn writer(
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
        scope: scope.without_own_rows(),
        client: cx.engine.client.clone(),
        source: cx.engine.source.clone(),
        held_rows: cx.engine.held_rows.clone(),
        reads: cx.cell.get().reads_of(table.id),
        home: cx.statement_home(),
    };
    let write: PendingWrite = transaction.write(what, table.id, table.version)?.clone();
    let mut effects = KeyEffects::of(table, cx.engine.references.to(table.id, transaction.catalog()), &cx.cell)?;
    if !effects.is_empty() && replicates(cx) {
        effects = KeyEffects { excluding: effects.excluding, ..KeyEffects::default() };
    }
    let writer = TableWriter::new(Arc::new(target), write).with_effects(effects);
    Ok(writer.leaving(|constraint| transaction.deferred.is_deferred(table.id, constraint)))
}

/// Gives the transaction what a writer wrote, and does what foreign keys ask for.
pub(crate) async fn finish_write(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    writer: TableWriter,
    what: &str,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    let removed = writer.removed();
    let Finished { write, rows, effects, waiting } = writer.finish().await?;
    cx.engine.source.usage.written(table.id, rows, removed);
    *transaction.write(what, table.id, table.version)? = write;
    for (key, keys) in waiting {
        transaction.deferred.added(table.id, &key, keys);
    }
    end_foreign_keys(cx, table, effects, what, transaction).await?;
    Ok(rows)
}

/// A query's batch as rows of the table: coerced, and the columns that it does not give filled with their defaults.
pub(crate) async fn complete(
    cx: &StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
) -> Result<RecordBatch, SqlError> {
    if batch.num_rows() < 2 || !read_drawn_numbers(table, targets) {
        return complete_by_columns(cx, table, targets, batch).await;
    }
    let mut rows = vec![];
    for row in 0..batch.num_rows() {
        cancel::check()?;
        rows.push(complete_by_columns(cx, table, targets, &batch.slice(row, 1)).await?);
    }
    concat_batches(rows[0].schema_ref(), &rows).map_err(arrow_error)
}

async fn complete_by_columns(
    cx: &StatementContext,
    table: &TableDef,
    targets: &[usize],
    batch: &RecordBatch,
) -> Result<RecordBatch, SqlError> {
    let rows = batch.num_rows();
    let home = cx.statement_home();
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(table.columns.len());
    for (position, column) in table.columns.iter().enumerate() {
        columns.push(match targets.iter().position(|t| *t == position) {
            Some(source) => {
                let schema = batch.schema();
                quire_values::coerce(batch.column(source).clone(), schema.field(source), column, &table.name, &home)?
            }
            None => default_values(cx, table, column, rows).await?,
        });
    }
    let rows = RecordBatch::try_new(table.arrow_schema_nullable(), columns).map_err(|e| SqlError::internal(e.to_string()))?;
    stored_columns(cx, table)?.fill(rows)
}

/// The table's CHECK constraints, its columns' domains and its partition bounds, ready to evaluate.
pub(crate) fn compile_checks(cx: &StatementContext, table: &TableDef) -> Result<Checks, SqlError> {
    let places = if table.is_partition() { places(cx, table, &cx.cell.catalog())? } else { vec![] };
    let (state, mut domains, mut constraints) = (cx.context.state_ref(), vec![], vec![]);
    for (position, column) in table.columns.iter().enumerate() {
        if column.domain.or(column.ty.element().unwrap_or(column.ty).of_user()).is_some() {
            let checks = DomainChecks::of(&state.read(), &cx.cell, Type::of_column(column, &cx.cell.catalog()))?;
            domains.extend((!checks.is_empty()).then_some((position, checks)));
        }
    }
    let mut are_volatile = domains.iter().any(|(_, checks): &(usize, DomainChecks)| checks.are_volatile());
    for constraint in &table.constraints {
        if let ConstraintKind::Check(sql) = &constraint.kind {
            let bound = bind_over(&cx.cell, table, &[(sql, Clause::Check)])?;
            are_volatile |= bound.exprs[0].calls_user_function() && bound.exprs[0].is_volatile();
            let expr = bound.compile(&state.read(), &cx.cell)?.remove(0);
            constraints.push(Check { name: constraint.name.clone(), expr });
        }
    }
    Ok(Checks { constraints, domains, places, are_volatile })
}
