//! Records which rows a transaction has locked, and at which LSN. The commit passes this to the log, which certifies the locks.

use std::collections::BTreeMap;

use foldhash::HashMap;
use quire_types::{Commit, LockMode, Lsn, RowId, RowSet, RowsCheckedAt, TableId, TableRead};

/// The maximum number of locked rows that a commit lists with their own LSN, at 10 bytes a row. Further rows share the LSN of the last of
/// them.
const LISTED_MAX: usize = 1 << 18;

/// The rows that a transaction has locked, and at which LSN. Each entry has the number of the preceding savepoint.
#[derive(Default)]
pub(crate) struct LockedRows {
    listed: Vec<(u64, TableId, RowId, Lsn)>,
    /// Summarizes, for each table, the locked rows that are not recorded one by one: the savepoint number and statement of the first such
    /// lock, and the LSN of the last.
    others: BTreeMap<TableId, (u64, u64, Lsn)>,
    /// The rows locked by FOR UPDATE or FOR SHARE clauses, with the table's version. Keyed by table and whether the lock is shared.
    clauses: BTreeMap<(TableId, bool), (u64, RowSet)>,
    /// The rows that each savepoint has added to `clauses`.
    added: BTreeMap<(u64, TableId, bool), RowSet>,
    /// A postponed lock comes late, so a row may be in `added` under several savepoint numbers that are below this one.
    repeats_below: u64,
    /// The places in `listed` of the rows that clauses have locked.
    places: HashMap<(TableId, RowId), usize>,
    /// The number of the transaction's current statement.
    statement: u64,
    /// The LSN of the oldest read view on which a locked row was found.
    oldest: Option<Lsn>,
}

/// A group of rows of one table that were locked together.
pub(crate) struct LockedRowGroup<'a> {
    pub(crate) table: TableId,
    /// The version of the table's committed definition.
    pub(crate) version: u64,
    pub(crate) rows: &'a [RowId],
    pub(crate) mode: LockMode,
    pub(crate) is_set: bool,
    pub(crate) mark: u64,
    pub(crate) found_at: Lsn,
    pub(crate) locked_at: Lsn,
}

impl LockedRows {
    pub(super) fn begin_statement(&mut self) {
        self.statement += 1;
    }

    pub(super) fn has_clauses(&self) -> bool {
        !self.clauses.is_empty()
    }

    /// Records newly locked rows. Returns whether the LSN recorded for an earlier lock was advanced to this lock's LSN. In that case the
    /// commit check cannot tell if the earlier lock was lost in between.
    pub(crate) fn add(
        &mut self,
        LockedRowGroup { table: id, version, rows, mode, is_set, mark, found_at, locked_at }: LockedRowGroup<'_>,
    ) -> bool {
        let is_shared = matches!(mode, LockMode::ForKeyShare | LockMode::ForShare);
        self.oldest = Some(self.oldest.map_or(found_at, |oldest| oldest.min(found_at)));
        let is_clause = !matches!(mode, LockMode::Update | LockMode::Delete);
        let mut has_moved = !is_shared && self.upgrade(id, rows, locked_at);
        if is_set || self.listed.len() + rows.len() > LISTED_MAX {
            // A statement might as well have reached all its rows at its end.
            let (first_mark, statement, lsn) = self.others.entry(id).or_insert((mark, self.statement, locked_at));
            // A postponed lock comes late.
            *first_mark = mark.min(*first_mark);
            has_moved |= *statement != self.statement && *lsn < locked_at;
            *lsn = locked_at.max(*lsn);
        } else {
            // Of two locks on a row the earlier one counts.
            let clauses = self.clauses.range((id, false)..=(id, true));
            let new = rows.iter().filter(|row| !clauses.clone().any(|(_, (_, locked))| locked.contains(**row)));
            // The list stays in the order of marks, although a postponed lock comes late.
            let mark = self.listed.last().map_or(mark, |(last, ..)| mark.max(*last));
            for row in new {
                if is_clause {
                    self.places.insert((id, *row), self.listed.len());
                }
                self.listed.push((mark, id, *row, locked_at));
            }
        }
        if is_clause {
            let (_, locked) = self.clauses.entry((id, is_shared)).or_insert_with(|| (version, RowSet::default()));
            let latest = self.added.last_key_value().map_or(0, |(key, _)| key.0);
            if mark < latest {
                self.repeats_below = latest + 1;
            }
            let added: RowSet = rows.iter().copied().filter(|row| mark < latest || !locked.contains(*row)).collect();
            locked.add(&added);
            if !added.is_empty() {
                self.added.entry((mark, id, is_shared)).or_default().add(&added);
            }
        }
        has_moved
    }

    /// Raises the recorded lock LSN of rows that were locked FOR SHARE to `locked_at`, when they get a stronger lock. Other transactions
    /// may have shared the rows until then. Returns whether there were any such rows.
    fn upgrade(&mut self, table: TableId, rows: &[RowId], locked_at: Lsn) -> bool {
        let Some((_, shared)) = self.clauses.get(&(table, true)) else { return false };
        let mut has_moved = false;
        for row in rows.iter().filter(|row| shared.contains(**row)) {
            let lsn = match self.places.get(&(table, *row)) {
                Some(place) => Some(&mut self.listed[*place].3),
                // The row was locked by a bitmap.
                None => self.others.get_mut(&table).map(|(.., lsn)| lsn),
            };
            if let Some(lsn) = lsn {
                *lsn = locked_at.max(*lsn);
            }
            has_moved = true;
        }
        has_moved
    }

    pub(super) fn forget_since(&mut self, mark: u64) {
        while let Some((_, table, row, _)) = self.listed.pop_if(|(taken_at, ..)| *taken_at >= mark) {
            if self.places.get(&(table, row)) == Some(&self.listed.len()) {
                self.places.remove(&(table, row));
            }
        }
        self.others.retain(|_, (taken_at, ..)| *taken_at < mark);
        while let Some(last) = self.added.last_entry().filter(|last| last.key().0 >= mark) {
            let ((_, table, is_shared), rows) = last.remove_entry();
            self.clauses.entry((table, is_shared)).and_modify(|(_, locked)| locked.remove(&rows));
        }
        if mark < self.repeats_below {
            self.repeats_below = mark;
            for ((_, table, is_shared), rows) in &self.added {
                self.clauses.entry((*table, *is_shared)).and_modify(|(_, locked)| locked.add(rows));
            }
        }
        self.clauses.retain(|_, (_, locked)| !locked.is_empty());
    }

    /// Adds the rows locked by FOR UPDATE or FOR SHARE to the reads that the log validates at commit. A row that the transaction has
    /// deleted needs no lock in the log.
    pub(crate) fn add_clauses(&self, reads: &mut BTreeMap<TableId, TableRead>, deleted: impl Fn(TableId) -> Option<RowSet>) {
        for ((table, is_shared), (version, mut rows)) in self.clauses.clone() {
            deleted(table).iter().for_each(|deleted| rows.remove(deleted));
            let read = reads.entry(table).or_insert_with(|| TableRead { table, version, ..TableRead::default() });
            *(if is_shared { &mut read.shared } else { &mut read.locked }) = rows.iter().collect();
        }
    }

    /// Returns the LSN of the oldest read view on which the transaction found a row that it locks or changes.
    pub(crate) fn oldest(&self) -> Option<Lsn> {
        self.oldest
    }

    /// Writes into a commit the LSNs at which its rows were locked.
    pub(crate) fn add_lsns(&self, commit: &mut Commit) {
        let mut listed: Vec<(TableId, RowId, Lsn)> = self.listed.iter().map(|(_, table, row, lsn)| (*table, *row, *lsn)).collect();
        listed.sort_unstable();
        listed.dedup_by_key(|(table, row, _)| (*table, *row));
        let snapshot = commit.snapshot;
        let of = |table: TableId, has: &dyn Fn(RowId) -> bool| {
            let others = self.others.get(&table).map(|(.., lsn)| *lsn);
            let from = listed.partition_point(|(of, ..)| *of < table);
            let of_table = listed[from..].iter().take_while(|(of, ..)| *of == table);
            let differing = of_table.filter(|(_, row, lsn)| *lsn != others.unwrap_or(snapshot) && has(*row));
            RowsCheckedAt { listed: differing.map(|(_, row, lsn)| (*row, *lsn)).collect(), others }
        };
        for write in commit.writes.iter_mut().filter(|write| write.deletes_rows()) {
            write.checked_at.deletes = of(write.table, &|row| write.deletes.binary_search(&row).is_ok() || write.deleted_set.contains(row));
        }
        for read in commit.reads.iter_mut().filter(|read| !read.locked.is_empty() || !read.shared.is_empty()) {
            read.checked_at = of(read.table, &|row| read.locked.binary_search(&row).is_ok() || read.shared.binary_search(&row).is_ok());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(locked: &mut LockedRows, row: u64, mode: LockMode, mark: u64) -> bool {
        let table = TableId(1);
        locked.add(LockedRowGroup {
            table,
            version: 1,
            rows: &[RowId(row)],
            mode,
            is_set: false,
            mark,
            found_at: Lsn(1),
            locked_at: Lsn(mark),
        })
    }

    fn rows_of(locked: &LockedRows) -> Vec<u64> {
        locked.clauses.values().flat_map(|(_, rows)| rows.iter()).map(|row| row.0).collect()
    }

    #[test]
    fn a_lock_looks_at_one_set_and_one_place_however_many_savepoints_came_before() {
        let mut locked = LockedRows::default();
        assert!((0..100).all(|row| !lock(&mut locked, row, LockMode::ForShare, row)));
        assert_eq!(locked.clauses.len(), 1);
        assert!(lock(&mut locked, 3, LockMode::Update, 200));
        assert_eq!(locked.listed[3].3, Lsn(200));
        locked.forget_since(2);
        assert_eq!(rows_of(&locked), [0, 1]);
        assert_eq!(locked.places.len(), 2);
    }

    #[test]
    fn a_row_stays_locked_until_the_earliest_of_its_savepoints_is_rolled_back() {
        let mut locked = LockedRows::default();
        for (row, mark) in [(1, 1), (1, 5), (2, 5), (3, 5), (2, 3), (1, 3)] {
            lock(&mut locked, row, LockMode::ForUpdate, mark);
        }
        locked.forget_since(4);
        assert_eq!(rows_of(&locked), [1, 2]);
        locked.forget_since(2);
        assert_eq!(rows_of(&locked), [1]);
        locked.forget_since(1);
        assert!(!locked.has_clauses());
    }
}
