//! INSERT … ON CONFLICT for batches: a new row whose key already exists is skipped, or updates the existing row.
//!
//! A query (`conflicting_rows.rs`) finds the conflicts by joining the new rows, as the table `excluded`, with the target. The keys are
//! [locked](super::upsert_locks) first, and the new rows are compared with the table's newest rows, whatever the statement's snapshot.
//!
//! If triggers make the statement write row by row, each new row is compared with the table's state at that moment. In a statement with
//! several parts, new rows are also compared with what earlier parts have written: `WITH old AS (DELETE … RETURNING *) INSERT … ON CONFLICT
//! DO NOTHING`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Action, Change, CheckKind};
use quire_error::sqlstate;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{Lsn, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::dml::batches::change_locks::lock_found_rows;
use crate::dml::batches::change_start::{WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_rows;
use crate::dml::batches::changed_rows::{ChangedColumns, ChangedRows, changed_columns, filter_numbers, row_ids};
use crate::dml::batches::conflicting_rows::{ConflictColumns, find_conflicting_rows};
use crate::dml::batches::new_rows::NewRows;
use crate::dml::batches::table_change::{TableChange, before_change, before_insert, end_change, table_change, write_changed, write_new};
use crate::dml::batches::upsert_locks::{UpsertLocks, lock_arbiters};
use crate::dml::batches::upserted_rows::Upserted;
use crate::dml::change_kinds::conflict_operations;
use crate::dml::constraints::exclusions::{excluded_rows, lock_excluded};
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::constraints::unique_keys::keys_present;
use crate::dml::rules::on_conflict::{Arbiters, conflict_lock_mode, upserted_twice};
use crate::dml::rules::unique_key::sets_key;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::row_locks::concurrent;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The state of a running INSERT … ON CONFLICT.
struct Upsert {
    statement: Arc<Change>,
    table: Arc<TableDef>,
    /// The unique keys that are arbiters of ON CONFLICT. `excluding` has the ordinals of the exclusion constraints that are arbiters.
    keys: Vec<Arc<UniqueKey>>,
    excluding: Vec<usize>,
    change: TableChange,
    late: LateDuplicates,
    written: Upserted,
}

/// Turns a unique violation on an arbiter into a serialization failure if another transaction inserted the key after the statement looked
/// for it. This happens only if the key's lock was lost or not taken.
struct LateDuplicates {
    /// The names of the ON CONFLICT arbiter keys whose columns the statement does not set.
    keys: Vec<String>,
    /// The LSN of the read view in which the statement first looked for conflicting rows.
    looked_at: Option<Lsn>,
}

impl LateDuplicates {
    fn explain(&self, error: SqlError, transaction: &Transaction) -> SqlError {
        let is_of_arbiter = error.code == sqlstate::UNIQUE_VIOLATION
            && self.keys.iter().any(|key| error.object.constraint.as_deref() == Some(key.as_str()));
        let has_newer_view = self.looked_at.is_some_and(|lsn| transaction.locks().newest(lsn).is_some());
        if is_of_arbiter && has_newer_view { concurrent("update") } else { error }
    }
}

/// A prepared DO UPDATE: its arbiter key and its assignments.
struct ConflictUpdate {
    key: Arc<UniqueKey>,
    columns: ChangedColumns,
}

/// Inserts rows, and applies the ON CONFLICT action to the rows that conflict. For a partition, `whole` is the write mode of the enclosing
/// statement.
pub(super) async fn insert_on_conflict(
    cx: &mut WriteContext,
    statement: &Arc<Change>,
    mut new: NewRows,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<Upserted, SqlError> {
    let Action::Insert(_, Some(conflict)) = &statement.action else { return Err(SqlError::internal("an upsert has no ON CONFLICT")) };
    let (table, (operations, set)) = (statement.table(), conflict_operations(statement));
    let keys = unique_keys(cx, &table)?;
    let arbiters = Arbiters::of(&table, keys.iter(), conflict.arbiter)?;
    let keys: Vec<_> = keys.into_iter().filter(|key| arbiters.contains(key)).map(Arc::new).collect();
    let excluding = arbiters.exclusions;
    let update = match (&conflict.update, keys.first()) {
        (None, _) => None,
        (Some(_), Some(key)) => Some(ConflictUpdate { key: key.clone(), columns: changed_columns(cx, &table, set) }),
        (Some(_), None) => return Err(SqlError::internal("ON CONFLICT DO UPDATE has no key")),
    };
    let intent = WriteIntent {
        what: "INSERT",
        table: &table,
        parts: std::slice::from_ref(&table),
        operations,
        set,
        finds_rows: true,
        is_staged: new.is_staged(),
    };
    let begun = begin_change(cx, &intent, whole, transaction).await?;
    let mut change = table_change(cx, &intent, begun, transaction).await?;
    (change.locks_as_found, transaction.has_upserted) = (true, true);
    let unchanged = keys.iter().filter(|key| !sets_key(&key.positions, set));
    let late = LateDuplicates { keys: unchanged.map(|key| key.name.clone()).collect(), looked_at: None };
    let mut upsert =
        Upsert { statement: statement.clone(), table: table.clone(), keys, excluding, change, late, written: Upserted::new(statement) };
    let mut next = 0;
    while let Some(batches) = new.next(cx, transaction).await? {
        let rows = concat_batches(&table.arrow_schema_nullable(), &batches).map_err(|e| SqlError::internal(e.to_string()))?;
        for rows in slices(rows, upsert.change.rows_at_once()) {
            // The rows' positions in the statement's input.
            let mut given: Vec<u64> = (next..next + rows.num_rows() as u64).collect();
            next += rows.num_rows() as u64;
            let (rows, stays) = before_insert(cx, &upsert.change, rows, transaction).await?;
            if let Some(stays) = stays {
                given = filter_numbers(&given, &stays);
            }
            if rows.num_rows() > 0 {
                let done = Box::pin(upsert_rows(cx, &mut upsert, update.as_ref(), (&rows, &given), transaction)).await;
                done.map_err(|error| upsert.late.explain(error, transaction))?;
            }
        }
    }
    let done = end_change(cx, upsert.change, operations, transaction).await;
    done.map_err(|error| upsert.late.explain(error, transaction))?;
    Ok(upsert.written)
}

/// Inserts the rows without a conflict, and applies the ON CONFLICT action to the others. `given` has the rows' positions in the
/// statement's input.
async fn upsert_rows(
    cx: &mut WriteContext,
    upsert: &mut Upsert,
    update: Option<&ConflictUpdate>,
    (rows, given): (&RecordBatch, &[u64]),
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    // Rows that will conflict are checked too.
    enforce_checks(cx, &upsert.statement, CheckKind::Inserted, rows).await?;
    upsert.change.check(rows)?;
    let table = upsert.table.clone();
    let locks = lock_arbiters(cx, (&table, &upsert.keys), rows, update.is_some(), transaction).await?;
    for constraint in &upsert.excluding {
        lock_excluded(cx, &table, *constraint, rows).await?;
    }
    let of_statement = cx.cell.get();
    let newest = of_statement.clone().at_newest([table.id])?;
    upsert.late.looked_at.get_or_insert(newest.view.lsn);
    cx.cell.set(newest);
    let met = match (upsert.change.mode().is_row_by_row(), update) {
        (false, _) if is_changed_by_earlier_part(cx, &table, transaction) => {
            Box::pin(resolve_conflicts_after_parts(cx, upsert, (update, &locks), (rows, given), transaction)).await?
        }
        (false, None) => conflicting(cx, upsert, rows, transaction).await?,
        (false, Some(update)) => update_conflicting_rows(cx, upsert, (update, &locks), (rows, given), None, transaction).await?,
        (true, _) if !conflicts_now(cx, upsert, rows, transaction).await? => RoaringTreemap::new(),
        (true, None) => RoaringTreemap::from([0]),
        // SET and WHERE see none of the statement's own rows. A conflicting row that they do not find was written by the statement or a
        // trigger.
        (true, Some(update)) => Some(update_conflicting_rows(cx, upsert, (update, &locks), (rows, given), None, transaction).await?)
            .filter(|met| !met.is_empty())
            .ok_or_else(upserted_twice)?,
    };
    cx.cell.set(of_statement);
    locks.release_conflicting(&met, transaction.locks());
    let fresh = without_positions(rows, &met)?;
    if let Some(update) = update
        && update.key.repeats(&fresh)?
    {
        return Err(upserted_twice());
    }
    write_new(cx, &mut upsert.change, &fresh, transaction).await?;
    upsert.written.add(fresh, (0..).zip(given).filter(|(number, _)| !met.contains(*number)).map(|(_, given)| *given), None);
    Ok(())
}

/// Whether an earlier part of the same statement, such as a data-modifying WITH query, has written to the table.
fn is_changed_by_earlier_part(cx: &WriteContext, table: &TableDef, transaction: &Transaction) -> bool {
    let extent = |scope: Scope| {
        let Some(own) = scope.own.get(&table.id) else { return (0, 0, 0, 0) };
        (own.used_up, own.batches.rows(), own.segments.len(), own.deleted.len())
    };
    cx.end_queue.is_some() && extent(cx.cell.get()) != extent(transaction.scope())
}

/// Returns the positions of the new rows that conflict with the table, including rows that the same statement has already written, as in a
/// WITH query. Applies DO UPDATE to the conflicting rows.
async fn resolve_conflicts_after_parts(
    cx: &mut WriteContext,
    upsert: &mut Upsert,
    (update, locks): (Option<&ConflictUpdate>, &UpsertLocks),
    (rows, given): (&RecordBatch, &[u64]),
    transaction: &mut Transaction,
) -> Result<RoaringTreemap, SqlError> {
    let before_parts = cx.cell.get();
    cx.cell.set(Scope { own: transaction.scope().own, ..before_parts.clone() });
    let conflicting = conflicting(cx, upsert, rows, transaction).await;
    cx.cell.set(before_parts);
    let conflicting = conflicting?;
    // SET and WHERE see nothing of the other parts. A conflicting row that they do not find was written by this statement.
    if let Some(update) = update
        && update_conflicting_rows(cx, upsert, (update, locks), (rows, given), Some(&conflicting), transaction).await? != conflicting
    {
        return Err(upserted_twice());
    }
    Ok(conflicting)
}

/// Returns the positions of the new rows that conflict with a row of the table or with an earlier new row.
async fn conflicting(
    cx: &mut StatementContext,
    upsert: &Upsert,
    rows: &RecordBatch,
    transaction: &Transaction,
) -> Result<RoaringTreemap, SqlError> {
    let mut met = RoaringTreemap::new();
    for key in &upsert.keys {
        // At SERIALIZABLE the plan counts as a read of the table. Keys that no row has are certified by their insertion.
        if transaction.certified_reads().is_some() && !has_any_key(cx, &upsert.table, key, rows, transaction).await? {
            continue;
        }
        let found = Box::pin(find_conflicting_rows(cx, &upsert.statement, rows, key, ConflictColumns::Rows)).await?;
        found.iter().try_for_each(|batch| transaction.check_visible(upsert.table.id, &row_ids(batch, 1)))?;
        met.extend(found.iter().flat_map(|batch| row_ids(batch, 0)));
    }
    let mut excluded: HashMap<u64, Vec<u64>> = HashMap::new();
    for constraint in &upsert.excluding {
        for (row, other) in Box::pin(excluded_rows(cx, &upsert.table, *constraint, rows)).await? {
            match other {
                Some(other) => excluded.entry(row).or_default().push(other),
                None => _ = met.insert(row),
            }
        }
    }
    add_conflicts_among_new_rows(&upsert.keys, rows, &excluded, &mut met)?;
    Ok(met)
}

/// Whether the table contains the key of any of the new rows.
async fn has_any_key(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    key: &UniqueKey,
    rows: &RecordBatch,
    transaction: &Transaction,
) -> Result<bool, SqlError> {
    let wanted = key.distinct(&key.columns(rows)?)?;
    Ok(wanted.num_rows() > 0 && keys_present(cx, table, key, &wanted, transaction).await?.contains(&true))
}

/// Whether one new row of INSERT … ON CONFLICT violates a unique key or an exclusion constraint, counting the changes that the statement
/// and its triggers have made so far.
async fn conflicts_now(cx: &mut StatementContext, upsert: &Upsert, row: &RecordBatch, transaction: &Transaction) -> Result<bool, SqlError> {
    let table = &upsert.table;
    for key in &upsert.keys {
        if has_any_key(cx, table, key, row, transaction).await? {
            if transaction.certified_reads().is_some() {
                // Only what a plan reads is certified.
                Box::pin(find_conflicting_rows(cx, &upsert.statement, row, key, ConflictColumns::Rows)).await?;
            }
            return Ok(true);
        }
    }
    for constraint in &upsert.excluding {
        let of_statement = cx.cell.get();
        cx.cell.set(transaction.scope().at_newest([table.id])?);
        let excluded = Box::pin(excluded_rows(cx, table, *constraint, row)).await;
        cx.cell.set(of_statement);
        if !excluded?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies ON CONFLICT DO UPDATE to the existing rows that conflict with new rows, and returns the positions of those new rows. `only`
/// restricts the new rows to the given positions.
async fn update_conflicting_rows(
    cx: &mut WriteContext,
    Upsert { statement, change, written, .. }: &mut Upsert,
    (ConflictUpdate { key, columns }, locks): (&ConflictUpdate, &UpsertLocks),
    (rows, given): (&RecordBatch, &[u64]),
    only: Option<&RoaringTreemap>,
    transaction: &mut Transaction,
) -> Result<RoaringTreemap, SqlError> {
    let table = statement.table();
    // Policies are checked before any expression reads the rows, because an error could reveal hidden values.
    if statement.checks.iter().any(|check| check.kind == CheckKind::Conflicting) {
        for batch in Box::pin(find_conflicting_rows(cx, statement, rows, key, ConflictColumns::Rows)).await? {
            let found = batch.columns()[2..2 + table.columns.len()].to_vec();
            enforce_checks(cx, statement, CheckKind::Conflicting, &changed_rows::table_rows(&table.arrow_schema_nullable(), found)?)
                .await?;
        }
    }
    let mut met = RoaringTreemap::new();
    let mut last_to_meet: HashMap<u64, u64> = HashMap::new();
    let mut changed_by: Vec<(u64, u64)> = vec![];
    let mut found = Box::pin(find_conflicting_rows(cx, statement, rows, key, ConflictColumns::WithValues)).await?;
    if let Some(only) = only {
        for batch in &mut found {
            let stays: BooleanArray = row_ids(batch, 0).into_iter().map(|position| Some(only.contains(position))).collect();
            *batch = filter_record_batch(batch, &stays).map_err(|e| SqlError::internal(e.to_string()))?;
        }
        found.retain(|batch| batch.num_rows() > 0);
    }
    // Key locks are released before waiting for rows: the holder of a row may need its key.
    locks.release_conflicting(&found.iter().flat_map(|batch| row_ids(batch, 0)).collect(), transaction.locks());
    let mode = conflict_lock_mode(&table, columns.set().iter().copied());
    for batch in found {
        // As in PostgreSQL, rows that fail WHERE are locked too.
        let before = changed_rows::table_rows(&table.arrow_schema_nullable(), batch.columns()[2..2 + table.columns.len()].to_vec())?;
        lock_found_rows(cx, change.target(), (&row_ids(&batch, 1), &before), mode, transaction).await?;
        for (number, id) in row_ids(&batch, 0).into_iter().zip(row_ids(&batch, 1)) {
            if change.mode().is_row_by_row() && transaction.own().has_deleted(table.id, id) {
                return Err(upserted_twice());
            }
            met.insert(number);
            last_to_meet.entry(id).and_modify(|last| *last = number.max(*last)).or_insert(number);
        }
        let Some((mut new, changed)) = take_conflict_updates(columns, &table, &batch, change, transaction)? else { continue };
        let (changed, stays) = before_change(cx, change, changed, transaction).await?;
        if let Some(stays) = stays {
            new = filter_numbers(&new, &stays);
        }
        changed_by.extend(changed.ids.iter().copied().zip(new.iter().copied()));
        if let Some(after) = &changed.after {
            enforce_checks(cx, statement, CheckKind::Updated, after).await?;
        }
        let replaced = (changed.before.clone(), changed.ids.clone());
        let after = write_changed(cx, change, changed, transaction).await?;
        written.add(after, new.into_iter().map(|number| given[number as usize]), Some(replaced));
    }
    // An unchanged row may conflict again. An updated row may not, even if WHERE would then reject it.
    let keeps_key = !sets_key(&key.positions, columns.set());
    let is_met_again = |(id, number): &(u64, u64)| last_to_meet.get(id).is_some_and(|last| last > number);
    if keeps_key && changed_by.iter().any(is_met_again) { Err(upserted_twice()) } else { Ok(met) }
}

/// Returns the rows whose positions are not in `met`.
fn without_positions(rows: &RecordBatch, met: &RoaringTreemap) -> Result<RecordBatch, SqlError> {
    let fresh: BooleanArray = (0..rows.num_rows() as u64).map(|position| Some(!met.contains(position))).collect();
    filter_record_batch(rows, &fresh).map_err(|e| SqlError::internal(e.to_string()))
}

/// Adds to `met` the new rows that conflict with an earlier new row, by a unique key or an exclusion constraint. A skipped row causes no
/// conflict for later rows.
fn add_conflicts_among_new_rows(
    keys: &[Arc<UniqueKey>],
    rows: &RecordBatch,
    excluded: &HashMap<u64, Vec<u64>>,
    met: &mut RoaringTreemap,
) -> Result<(), SqlError> {
    let alike = keys.iter().map(|key| key.first_alike(rows)).collect::<Result<Vec<_>, _>>()?;
    let mut taken = HashSet::new();
    for row in 0..rows.num_rows() {
        let own: Vec<(usize, usize)> = alike.iter().enumerate().filter_map(|(key, first)| Some((key, first[row]?))).collect();
        if met.contains(row as u64) {
            continue;
        }
        let is_excluded = excluded.get(&(row as u64)).is_some_and(|others| others.iter().any(|other| !met.contains(*other)));
        if is_excluded || own.iter().any(|key| taken.contains(key)) {
            met.insert(row as u64);
        } else {
            taken.extend(own);
        }
    }
    Ok(())
}

/// Marks for update the conflicting rows of a [`find_conflicting_rows`] batch that satisfy WHERE. Returns the numbers of the new rows and the changes, or
/// `None` if no row qualifies.
fn take_conflict_updates(
    columns: &ChangedColumns,
    table: &TableDef,
    found: &RecordBatch,
    change: &mut TableChange,
    transaction: &Transaction,
) -> Result<Option<(Vec<u64>, ChangedRows)>, SqlError> {
    let width = table.columns.len();
    let wanted = found.column(2 + width);
    let wanted = wanted.as_boolean();
    let wanted: BooleanArray = wanted.iter().map(|w| Some(w == Some(true))).collect();
    let found = filter_record_batch(found, &wanted).map_err(|e| SqlError::internal(e.to_string()))?;
    if found.num_rows() == 0 {
        return Ok(None);
    }
    let (new, ids) = (row_ids(&found, 0), row_ids(&found, 1));
    for id in &ids {
        if !change.take(*id, Operation::Update, transaction)? {
            return Err(upserted_twice());
        }
    }
    // The layout of an UPDATE's query: row id, columns, values.
    let keep: Vec<usize> = (1..2 + width).chain(3 + width..found.num_columns()).collect();
    let found = found.project(&keep).map_err(|e| SqlError::internal(e.to_string()))?;
    let before = changed_rows::table_rows(&table.arrow_schema_nullable(), found.columns()[1..=width].to_vec())?;
    Ok(Some((new, ChangedRows { ids, before, after: Some(columns.replaced(&found)?) })))
}
