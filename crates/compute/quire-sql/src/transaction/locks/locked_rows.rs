//! Records which rows a transaction has locked, and at which LSN. The commit passes this to the log, which certifies the locks.

use std::collections::BTreeMap;

use quire_types::{Commit, LockMode, Lsn, RowId, RowSet, RowsCheckedAt, TableDef, TableId, TableRead};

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
    /// The rows locked by FOR UPDATE or FOR SHARE clauses, with the table's version. Keyed by table, savepoint number and whether the lock
    /// is shared.
    clauses: BTreeMap<(TableId, u64, bool), (u64, RowSet)>,
    /// The number of the transaction's current statement.
    statement: u64,
    /// The LSN of the oldest read view on which a locked row was found.
    oldest: Option<Lsn>,
}

/// A group of rows of one table that were locked together.
pub(crate) struct LockedRowGroup<'a> {
    /// The committed definition of the locked rows' table.
    pub(crate) table: &'a TableDef,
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
    pub(crate) fn add(&mut self, LockedRowGroup { table, rows, mode, is_set, mark, found_at, locked_at }: LockedRowGroup<'_>) -> bool {
        let (id, is_shared) = (table.id, matches!(mode, LockMode::ForKeyShare | LockMode::ForShare));
        self.oldest = Some(self.oldest.map_or(found_at, |oldest| oldest.min(found_at)));
        let mut has_moved = !is_shared && self.upgrade(id, rows, locked_at);
        if is_set || self.listed.len() + rows.len() > LISTED_MAX {
            // A statement might as well have reached all its rows at its end.
            let (_, statement, lsn) = self.others.entry(id).or_insert((mark, self.statement, locked_at));
            has_moved |= *statement != self.statement && *lsn < locked_at;
            *lsn = locked_at.max(*lsn);
        } else {
            // Of two locks on a row the earlier one counts.
            let clauses = self.clauses.range((id, 0, false)..=(id, u64::MAX, true));
            let new = rows.iter().filter(|row| !clauses.clone().any(|(_, (_, locked))| locked.contains(**row)));
            // The list stays in the order of marks, although a postponed lock comes late.
            let mark = self.listed.last().map_or(mark, |(last, ..)| mark.max(*last));
            self.listed.extend(new.map(|row| (mark, id, *row, locked_at)));
        }
        if !matches!(mode, LockMode::Update | LockMode::Delete) {
            self.clauses.entry((id, mark, is_shared)).or_insert_with(|| (table.version, RowSet::default())).1.extend(rows.iter().copied());
        }
        has_moved
    }

    /// Raises the recorded lock LSN of rows that were locked FOR SHARE to `locked_at`, when they get a stronger lock. Other transactions
    /// may have shared the rows until then. Returns whether there were any such rows.
    fn upgrade(&mut self, table: TableId, rows: &[RowId], locked_at: Lsn) -> bool {
        let shared = self.clauses.range((table, 0, false)..=(table, u64::MAX, true)).filter(|((.., is_shared), _)| *is_shared);
        let upgraded: RowSet = shared.flat_map(|(_, (_, shared))| rows.iter().copied().filter(|row| shared.contains(*row))).collect();
        let listed = self.listed.iter_mut().rev().filter(|(_, of, row, _)| *of == table && upgraded.contains(*row));
        let mut moved = 0;
        for (.., lsn) in listed.take(upgraded.len() as usize) {
            (*lsn, moved) = (locked_at.max(*lsn), moved + 1);
        }
        // The rest were locked by a bitmap.
        if let Some((.., lsn)) = self.others.get_mut(&table).filter(|_| moved < upgraded.len()) {
            *lsn = locked_at.max(*lsn);
        }
        !upgraded.is_empty()
    }

    pub(super) fn forget_since(&mut self, mark: u64) {
        self.listed.truncate(self.listed.partition_point(|(taken_at, ..)| *taken_at < mark));
        self.others.retain(|_, (taken_at, ..)| *taken_at < mark);
        self.clauses.retain(|(_, taken_at, _), _| *taken_at < mark);
    }

    /// Adds the rows locked by FOR UPDATE or FOR SHARE to the reads that the log validates at commit. A row that the transaction has
    /// deleted needs no lock in the log.
    pub(crate) fn add_clauses(&self, reads: &mut BTreeMap<TableId, TableRead>, deleted: impl Fn(TableId) -> Option<RowSet>) {
        let mut all: BTreeMap<(TableId, bool), (u64, RowSet)> = BTreeMap::new();
        for ((table, _, is_shared), (version, rows)) in &self.clauses {
            all.entry((*table, *is_shared)).or_insert_with(|| (*version, RowSet::default())).1.add(rows);
        }
        for ((table, is_shared), (version, mut rows)) in all {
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
