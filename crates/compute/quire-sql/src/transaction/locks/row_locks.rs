//! Locks on the rows that a statement has found.
//!
//! A row is locked by its primary key, which outlives updates, so that a hot row has one wait queue. Without such a key it is locked by its
//! id. Many rows are locked by a bitmap of their ids. Once the lock is granted, the row may turn out to have changed since it was found.
//! Then, as in PostgreSQL, a statement at READ COMMITTED examines the new version or is restarted, and a statement at a higher isolation
//! level fails.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use quire_client::{IfLocked, WantedLock};
use quire_error::sqlstate;
use quire_operators::errors::scan_error;
use quire_scan::{OWN_SEGMENT_ROWS, OwnRows};
use quire_table::indexes::stored_keys::KeyRows;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_types::{ConstraintKind, LockMode, LockName, RowId, RowSet, TableDef, TableId};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::transaction::locks::key_locks::{KEY_LOCKS_MAX, key_names};
use crate::transaction::locks::locked_rows::LockedRowGroup;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::row_keys::RowKey;
use crate::transaction::scope::Scope;

/// The most rows that a statement can lock at once without counting as large. A large statement's locks get their own savepoint number, so
/// that they can be released separately.
const FEW_ROWS_MAX: usize = 16;
/// The number of locks beyond which a transaction locks further rows by bitmaps instead of by name, unless those rows are few.
const NAMES_MAX: usize = 4096;
/// The number of locks beyond which even few rows are locked by bitmaps at once, because too many names could not be
/// [folded](super::folded_locks). It lies between the most keys that ON CONFLICT locks and the leader's limit.
const FEW_ROWS_NAMES_MAX: usize = 3 << 17;
/// The number of extra candidate rows in a SKIP LOCKED request, beyond those it needs.
const SPARE_ROWS: usize = 256;

/// Returns the ordinal of the key by which a table's rows are locked: its primary key, or else the first UNIQUE constraint over NOT NULL
/// columns.
pub(crate) fn row_key(table: &TableDef) -> Option<u32> {
    let kind = |ordinal: u32| &table.constraints[ordinal as usize].kind;
    let primary = table.certain_keys().find(|(ordinal, ..)| matches!(kind(*ordinal), ConstraintKind::PrimaryKey(_)));
    let is_complete = |columns: &[_]| columns.iter().all(|id| table.column(*id).is_some_and(|column| !column.nullable));
    let unique =
        || table.certain_keys().find(|(ordinal, _, columns)| matches!(kind(*ordinal), ConstraintKind::Unique(_)) && is_complete(columns));
    primary.or_else(unique).map(|(ordinal, ..)| ordinal)
}

/// The ids and keys of the rows of one table that a statement has found and wants to lock. A row may occur several times.
pub(crate) struct FoundRows<'a> {
    /// The table that holds the rows: a partition, not its parent.
    pub(crate) table: &'a Arc<TableDef>,
    pub(crate) ids: &'a [u64],
    pub(crate) keys: FoundKeys<'a>,
}

/// The values of the key by which a table's rows are locked ([`row_key`]), for a set of rows.
pub(crate) enum FoundKeys<'a> {
    /// The table has no key to lock rows by, so they are locked by id.
    None,
    Columns(&'a UniqueKey, RecordBatch),
    /// The keys by which found rows are locked, as a flat list of scalar values, row after row.
    Values(&'a RowKey, &'a [RowValue]),
}

impl<'a> FoundKeys<'a> {
    /// Extracts the locking keys from rows that have all the table's columns.
    pub(crate) fn of(key: Option<&'a UniqueKey>, rows: &RecordBatch) -> Result<FoundKeys<'a>, SqlError> {
        key.map_or(Ok(FoundKeys::None), |key| Ok(FoundKeys::Columns(key, key.project(rows)?)))
    }
}

impl FoundRows<'_> {
    /// Returns the lock to request for each row; `None` for the transaction's own rows, which no other session sees.
    fn wanted(&self, mode: LockMode) -> Result<SmallVec<Option<WantedLock>, 1>, SqlError> {
        let names: SmallVec<LockName, 1> = match &self.keys {
            FoundKeys::Columns(key, values) => key_names(self.table.id, key, values)?.into(),
            FoundKeys::Values(key, values) => {
                values.chunks(key.width()).map(|values| key.lock_name(self.table.id, values)).collect::<Result<_, _>>()?
            }
            FoundKeys::None => self.ids.iter().map(|id| LockName::of_row(self.table.id, RowId(*id))).collect(),
        };
        Ok(names
            .into_iter()
            .zip(self.ids)
            .map(|(name, id)| (*id < OWN_SEGMENT_ROWS).then_some(WantedLock { name, mode, row: Some(RowId(*id)) }))
            .collect())
    }
}

impl Scope {
    /// Whether other transactions can lock or write rows of the table.
    pub(super) fn shares_rows(&self, table: TableId) -> bool {
        self.is_shared(table) && !self.locks.holds(LockName::Table(table), LockMode::Exclusive)
    }

    /// Locks rows in order, waiting or with NOWAIT, and checks that they are unchanged. The transaction must hold a lock on the table.
    /// Fails with 55P03 if a lock is unavailable, 40P01 on deadlock, and 40001 if a row has changed.
    pub(crate) async fn lock_rows(
        &self,
        found: &FoundRows<'_>,
        mode: LockMode,
        if_locked: IfLocked,
        source: &PageColumns,
    ) -> Result<(), SqlError> {
        if self.lock_or_find_changed(found, mode, if_locked, source).await?.is_empty() {
            return Ok(());
        }
        if let Some(mut state) = self.locks.state()
            && let Some((_, contended)) = &mut state.large
        {
            *contended = Some(found.table.id);
        }
        Err(self.locks.restart(concurrent("update")))
    }

    /// Locks rows in order. At READ COMMITTED, returns the ascending positions of the rows that have changed since they were found, instead
    /// of restarting the statement.
    pub(crate) async fn lock_or_find_changed(
        &self,
        found: &FoundRows<'_>,
        mode: LockMode,
        if_locked: IfLocked,
        source: &PageColumns,
    ) -> Result<Vec<usize>, SqlError> {
        let (table, locks) = (found.table.id, &self.locks);
        let rows: SmallVec<RowId, 2> = found.ids.iter().filter(|id| **id < OWN_SEGMENT_ROWS).map(|id| RowId(*id)).collect();
        if rows.is_empty() || !self.is_shared(table) {
            // To release a lock that was taken ahead for an own row would cost a round trip.
            if let (FoundKeys::Values(key, values), [_], false) = (&found.keys, found.ids, self.is_within_statement) {
                locks.confirm(&[WantedLock::new(key.lock_name(table, values)?, mode)]);
            }
            return Ok(vec![]);
        }
        let are_few = rows.len() <= FEW_ROWS_MAX;
        if !are_few {
            locks.begin_large();
        }
        let count = locks.count() + rows.len();
        let is_set = count > if are_few { FEW_ROWS_NAMES_MAX } else { NAMES_MAX };
        let mut foldable = vec![];
        if self.shares_rows(table) {
            let mut wanted: SmallVec<WantedLock, 1> = SmallVec::new();
            if !is_set {
                wanted.extend(found.wanted(mode)?.into_iter().flatten());
                if count > KEY_LOCKS_MAX {
                    Box::pin(self.fold_locks(source)).await?;
                    foldable = locks.new_among(&wanted);
                }
                locks.confirm(&wanted);
                let may_postpone = if_locked == IfLocked::Wait && mode != LockMode::ForKeyShare && self.postpones_locks();
                if wanted.iter().all(|lock| locks.holds(lock.name, mode)) {
                    wanted.clear();
                } else if may_postpone && self.changed(found, mode, source).await?.is_empty() {
                    wanted.into_iter().for_each(|lock| locks.postpone(lock, &self.view, None));
                    locks.fold_later(&foldable);
                    return Ok(vec![]);
                }
            } else if let Some(contended) = Box::pin(self.lock_set(found, &rows, mode, if_locked)).await? {
                wanted.extend(found.wanted(mode)?.into_iter().flatten().filter(|lock| contended.contains(&lock.name)));
            }
            locks.take(&wanted, if_locked, self.view.lsn).await?;
        }
        let changed = self.changed(found, mode, source).await?;
        let Some(first) = changed.first() else {
            self.note_locked(table, &rows, mode, is_set);
            locks.fold_later(&foldable);
            return Ok(changed);
        };
        if self.is_repeatable {
            return Err(Box::pin(self.conflict(found, *first, mode, source)).await?);
        }
        // A bitmap does not have the new versions of these rows. Their keys keep them as they are until the statement comes to them.
        if is_set && !matches!(found.keys, FoundKeys::None) && locks.count() + changed.len() <= KEY_LOCKS_MAX {
            let wanted = found.wanted(mode)?;
            let wanted: Vec<_> = changed.iter().filter_map(|place| wanted[*place]).map(|lock| WantedLock { row: None, ..lock }).collect();
            locks.take(&wanted, if_locked, self.view.lsn).await?;
        }
        // The rows of a locking clause count only once its statement has them all.
        if matches!(mode, LockMode::Update | LockMode::Delete) {
            self.note_locked(table, &rows, mode, is_set);
        }
        Ok(changed)
    }

    /// Requests the locks on rows of several tables together, so that [`Scope::lock_or_find_changed`] needs no round trip for each table.
    /// Does nothing if the rows are too many to be locked by name, or if their locks can be postponed.
    pub(crate) async fn lock_rows_ahead(&self, tables: &[(FoundRows<'_>, LockMode)]) -> Result<(), SqlError> {
        let rows: usize = tables.iter().map(|(found, _)| found.ids.len()).sum();
        if tables.len() < 2 || self.postpones_locks() || self.locks.count() + rows > NAMES_MAX {
            return Ok(());
        }
        if rows > FEW_ROWS_MAX {
            self.locks.begin_large();
        }
        let mut wanted = Vec::with_capacity(rows);
        for (found, mode) in tables.iter().filter(|(found, _)| self.shares_rows(found.table.id)) {
            wanted.extend(found.wanted(*mode)?.into_iter().flatten());
        }
        self.locks.take(&wanted, IfLocked::Wait, self.view.lsn).await.map(drop)
    }

    /// Locks rows by a bitmap of their ids. Returns the names of the table's keys that other transactions have locked, if any.
    async fn lock_set(
        &self,
        found: &FoundRows<'_>,
        rows: &[RowId],
        mode: LockMode,
        if_locked: IfLocked,
    ) -> Result<Option<HashSet<LockName>>, SqlError> {
        let mut keys: Vec<LockName> = vec![];
        if rows.len() <= NAMES_MAX {
            // Without these the leader would report every key of the table that others hold, for each request.
            keys.extend(found.wanted(mode)?.into_iter().flatten().map(|lock| lock.name));
        }
        let rows: RowSet = rows.iter().copied().collect();
        let contended = self.locks.take_set(found.table.id, &rows, &keys, mode, if_locked).await?.contended;
        Ok((!contended.is_empty()).then(|| contended.into_iter().collect()))
    }

    /// Implements SKIP LOCKED: locks rows in order until `enough` are locked. Returns for each examined row whether it was locked.
    ///
    /// A row that has changed since it was found was locked at some time during the statement, so at READ COMMITTED it is skipped too.
    pub(crate) async fn lock_free_rows(
        &self,
        found: &FoundRows<'_>,
        mode: LockMode,
        enough: usize,
        source: &PageColumns,
    ) -> Result<Vec<bool>, SqlError> {
        let table = found.table.id;
        if !self.shares_rows(table) {
            let rows = found.ids.len().min(enough);
            self.lock_rows(&found.slice(0, rows), mode, IfLocked::Fail, source).await?;
            return Ok(vec![true; rows]);
        }
        let (mut has, mut left) = (Vec::new(), enough);
        while has.len() < found.ids.len() && left > 0 {
            let from = has.len();
            let next = &found.ids[from..found.ids.len().min(from.saturating_add(left).saturating_add(SPARE_ROWS))];
            let committed = next.iter().take_while(|id| **id < OWN_SEGMENT_ROWS).count();
            if committed == 0 {
                has.push(true);
                left -= 1;
                continue;
            }
            let wanted: Vec<WantedLock> = found.slice(from, committed).wanted(mode)?.into_iter().flatten().collect();
            let taken = self.locks.take(&wanted, IfLocked::Skip { enough: left }, self.view.lsn).await?;
            let (looked_at, mut is_granted) = (found.slice(from, taken.done), vec![true; taken.done]);
            taken.skipped.iter().for_each(|place| is_granted[*place] = false);
            let mut changed = self.changed(&looked_at, mode, source).await?;
            changed.retain(|place| is_granted[*place]);
            if let Some(first) = changed.first().filter(|_| self.is_repeatable) {
                return Err(Box::pin(self.conflict(&looked_at, *first, mode, source)).await?);
            }
            changed.iter().for_each(|place| is_granted[*place] = false);
            self.locks.release(changed.iter().map(|place| (wanted[*place].name, mode)).collect());
            let rows: Vec<RowId> = looked_at.ids.iter().zip(&is_granted).filter(|(_, has)| **has).map(|(id, _)| RowId(*id)).collect();
            self.note_locked(table, &rows, mode, false);
            left -= rows.len();
            has.extend(is_granted);
        }
        Ok(has)
    }

    /// Returns the positions of the rows that other transactions have deleted or replaced since they were found. For FOR KEY SHARE, a row
    /// counts only if its key is gone.
    pub(crate) async fn changed(&self, found: &FoundRows<'_>, mode: LockMode, source: &PageColumns) -> Result<Vec<usize>, SqlError> {
        let table = found.table.id;
        let (Some(newest), Some(client)) = (self.locks.newest(self.view.lsn), self.locks.client()) else { return Ok(vec![]) };
        let (Some(now), Some(then)) = (newest.tables.get(&table), self.view.tables.get(&table)) else { return Err(self.altered(table)) };
        if Arc::ptr_eq(now, then) {
            return Ok(vec![]);
        }
        let purged = client.purged_since(table, self.view.lsn);
        if purged.is_none() && !self.is_repeatable {
            // The node has missed which rows have left the table. At the higher levels the commit will tell.
            return Err(self.altered(table));
        }
        let is_gone = |id: u64| std::iter::once(&now.deleted).chain(purged.iter().flatten()).any(|gone| gone.contains(RowId(id)));
        let mut changed: Vec<usize> = (0..found.ids.len()).filter(|place| is_gone(found.ids[*place])).collect();
        if mode == LockMode::ForKeyShare
            && !changed.is_empty()
            && Box::pin(self.keys_still_exist(found, &changed, source)).await? == Some(true)
        {
            changed.clear();
        }
        Ok(changed)
    }

    /// Whether the keys of all found rows at `places` still exist among the table's newest rows; `None` for a table without a key.
    async fn keys_still_exist(&self, found: &FoundRows<'_>, places: &[usize], source: &PageColumns) -> Result<Option<bool>, SqlError> {
        let (key, values) = match &found.keys {
            FoundKeys::None => return Ok(None),
            FoundKeys::Columns(key, values) => (*key, values.clone()),
            FoundKeys::Values(key, values) => (&key.key, key.columns(values)?),
        };
        let is_wanted: BooleanArray = (0..found.ids.len()).map(|place| Some(places.binary_search(&place).is_ok())).collect();
        let values = key.distinct(&filter_record_batch(&values, &is_wanted).map_err(arrow_error)?)?;
        let view = self.newest_view([found.table.id])?;
        let committed = source.rows(&view, Permit::for_constraint(found.table)).await.map_err(scan_error)?;
        let rows = KeyRows { table: found.table.clone(), committed, own: OwnRows::default(), lsn: view.lsn };
        Ok(Some(!key.present(&values, &rows, source).await?.contains(&false)))
    }

    /// Returns the serialization error for a transaction at REPEATABLE READ or above whose row at `place` was changed concurrently.
    async fn conflict(&self, found: &FoundRows<'_>, place: usize, mode: LockMode, source: &PageColumns) -> Result<SqlError, SqlError> {
        let changes_it = matches!(mode, LockMode::Update | LockMode::Delete);
        let is_deleted = changes_it && self.keys_still_exist(found, &[place], source).await? == Some(false);
        Ok(concurrent(if is_deleted { "delete" } else { "update" }))
    }

    fn note_locked(&self, table: TableId, rows: &[RowId], mode: LockMode, is_set: bool) {
        self.note_locked_at(table, rows, mode, is_set, self.locks.mark());
    }

    pub(super) fn note_locked_at(&self, table: TableId, rows: &[RowId], mode: LockMode, is_set: bool, mark: u64) {
        if rows.is_empty() {
            return;
        }
        if mode == LockMode::ForKeyShare && self.locks.owner().is_some() {
            // Others may replace such a row, so the log cannot certify it by its id.
            return self.locks.need_at_commit();
        }
        if mode == LockMode::Delete {
            // A deleted row is protected for transactions that hold it FOR KEY SHARE by this lock alone.
            self.locks.need_at_commit();
        }
        let found_at = self.view.lsn;
        let locked_at = self.locks.newest(found_at).map_or(found_at, |newest| newest.lsn);
        let Some(version) = self.view.catalog.tables.get(&table).map(|def| def.version) else { return };
        if self
            .locks
            .state()
            .is_some_and(|mut state| state.rows.add(LockedRowGroup { table, version, rows, mode, is_set, mark, found_at, locked_at }))
        {
            self.locks.need_at_commit();
        }
    }
}

impl FoundRows<'_> {
    /// Returns a slice of the rows to lock: `rows` of them, starting at position `from`.
    pub(crate) fn slice(&self, from: usize, rows: usize) -> FoundRows<'_> {
        FoundRows {
            table: self.table,
            ids: &self.ids[from..from + rows],
            keys: match &self.keys {
                FoundKeys::None => FoundKeys::None,
                FoundKeys::Columns(key, values) => FoundKeys::Columns(key, values.slice(from, rows)),
                FoundKeys::Values(key, values) => FoundKeys::Values(key, &values[from * key.width()..][..rows * key.width()]),
            },
        }
    }
}

/// Returns the error 40001 for a row that another transaction has updated or deleted.
pub(crate) fn concurrent(change: &str) -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, format!("could not serialize access due to concurrent {change}"))
}

impl Locks {
    pub(crate) fn count(&self) -> usize {
        self.owner().map_or(0, |owner| owner.count())
    }

    /// Records that the statement locks many rows, and tags its locks with a new savepoint number so that they can be released separately.
    fn begin_large(&self) {
        if let Some(mut state) = self.state() {
            state.large.get_or_insert_with(|| (self.new_mark(), None));
        }
    }

    /// Marks locks as needed, so that those taken in advance are not released at the end of the statement. A transaction that nears
    /// the leader's limit keeps no more of them.
    pub(crate) fn confirm(&self, wanted: &[WantedLock]) {
        if let Some(mut state) = self.state()
            && !state.taken_ahead.is_empty()
            && self.count() <= FEW_ROWS_NAMES_MAX
        {
            state.taken_ahead.retain(|(name, _)| !wanted.iter().any(|lock| lock.name == *name));
        }
    }

    /// Records locks that the statement has taken in advance, before it knows whether their rows exist.
    pub(crate) fn note_ahead(&self, locks: impl IntoIterator<Item = (LockName, LockMode)>) {
        if let Some(mut state) = self.state() {
            state.taken_ahead.extend(locks);
        }
    }

    /// Releases the row locks of a large statement that keeps being restarted, so that the table's other writers can finish. Returns the
    /// contended table.
    pub(crate) fn release_large(&self) -> Option<TableId> {
        let (mark, table) = self.state()?.large?;
        table.inspect(|_| self.release_since(mark))
    }
}
