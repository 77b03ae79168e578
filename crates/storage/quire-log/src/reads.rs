//! Certification of a transaction's reads and row locks.

use std::collections::BTreeSet;

use quire_types::{Catalog, Commit, Lsn, Outcome, RowId, RowSet, RowsCheckedAt, TableId, TableRead, TableView};

use crate::State;
use crate::footprints::Verdict;

/// The most comparisons of regions for one commit, a few milliseconds. Further reads are certified without their regions.
const COMPARISONS_MAX: usize = 1_000_000;
/// The most comparisons of regions for a check before the commit, which may follow each statement.
const EARLY_COMPARISONS_MAX: usize = 10_000;

impl State {
    /// Checks a commit's reads and row locks for conflicts with earlier commits. Returns the failure outcome, if any.
    pub(crate) fn certify_reads(&self, commit: &Commit, catalog: &Catalog) -> Option<Outcome> {
        let (mut seen, mut comparisons) = (BTreeSet::new(), COMPARISONS_MAX);
        commit.reads.iter().find_map(|read| {
            if !seen.insert(read.table) {
                return Some(Outcome::Refused(format!("table {} is read twice", read.table)));
            }
            malformed(read).or_else(|| self.certify_read(commit.snapshot, read, catalog, &mut comparisons))
        })
    }

    /// Returns a table for which a commit with these reads would fail with a read conflict now. May miss a conflict that is costly to find.
    pub fn first_outdated(&self, snapshot: Lsn, reads: &[TableRead]) -> Option<TableId> {
        let mut comparisons = EARLY_COMPARISONS_MAX;
        let is_outdated = |read: &&TableRead| {
            let rows = self.view().tables.get(&read.table).filter(|_| malformed(read).is_none());
            matches!(rows.and_then(|rows| self.certify_keyed(snapshot, read, rows)), Some(Outcome::ReadConflict { .. }))
                && self.test_regions(snapshot, read, &mut comparisons) == Verdict::Changed
        };
        reads.iter().find(is_outdated).map(|read| read.table)
    }

    fn certify_read(&self, snapshot: Lsn, read: &TableRead, catalog: &Catalog, comparisons: &mut usize) -> Option<Outcome> {
        let table = read.table;
        let Some(rows) = self.view().tables.get(&table) else {
            // A table that this commit creates has no history; any other missing table was dropped.
            return (!catalog.tables.contains_key(&table)).then_some(Outcome::SchemaConflict { table });
        };
        match self.view().catalog.tables.get(&table) {
            Some(def) if def.accepts_reads_of(read.version) => {}
            _ => return Some(Outcome::SchemaConflict { table }),
        }
        // The order of the checks below decides the outcome, which must be the same in all versions for a read without regions.
        let is_unchanged = !read.regions.is_empty()
            && self.certify_keyed(snapshot, read, rows).is_some()
            && self.test_regions(snapshot, read, comparisons) == Verdict::Unchanged;
        let (whole, found) = if is_unchanged { (false, &[][..]) } else { (read.whole, &read.rows[..]) };
        if whole && self.table_lsns(table).write > snapshot {
            return Some(Outcome::ReadConflict { table });
        }
        let named = || found.iter().chain(&read.locked).chain(&read.shared);
        if let Some(row) = named().find(|row| **row >= rows.next_row_id) {
            return Some(Outcome::Refused(format!("row {row} of table {table} does not exist")));
        }
        if self.first_gone(table, rows, found).is_some() {
            return Some(Outcome::ReadConflict { table });
        }
        if let Some(row) = self.first_gone(table, rows, &read.locked).or_else(|| self.first_gone(table, rows, &read.shared)) {
            return Some(Outcome::RowConflict { table, row });
        }
        if named().next().is_some() && snapshot < self.table_lsns(table).purged {
            return Some(Outcome::SnapshotTooOld);
        }
        (if is_unchanged { None } else { self.certify_absence(snapshot, read) })
            .or_else(|| self.certify_lock((snapshot, &read.checked_at), table, &read.locked, true))
            .or_else(|| self.certify_lock((snapshot, &read.checked_at), table, &read.shared, false))
    }

    /// Checks a read without its regions and locks: the whole table, or the rows and absent keys. Returns the conflict, if any.
    fn certify_keyed(&self, snapshot: Lsn, read: &TableRead, rows: &TableView) -> Option<Outcome> {
        let (table, lsns) = (read.table, self.table_lsns(read.table));
        if read.whole && lsns.write > snapshot || self.first_gone(table, rows, &read.rows).is_some() {
            return Some(Outcome::ReadConflict { table });
        }
        if !read.rows.is_empty() && snapshot < lsns.purged {
            return Some(Outcome::SnapshotTooOld);
        }
        self.certify_absence(snapshot, read)
    }

    fn test_regions(&self, snapshot: Lsn, read: &TableRead, comparisons: &mut usize) -> Verdict {
        match read.regions.is_empty() {
            true => Verdict::Changed,
            false => self.footprints.test(read.table, (snapshot, self.table_lsns(read.table).write), &read.regions, comparisons),
        }
    }

    /// Checks that keys which the transaction found absent have not been inserted since. Returns the conflict, if any.
    fn certify_absence(&self, snapshot: Lsn, read: &TableRead) -> Option<Outcome> {
        let table = read.table;
        let lsns = self.table_lsns(table);
        if read.absent.is_empty() || lsns.insert <= snapshot {
            return None;
        }
        if lsns.all_keys > snapshot {
            return Some(Outcome::ReadConflict { table });
        }
        if snapshot < self.window.floor() {
            return Some(Outcome::SnapshotTooOld);
        }
        let inserted =
            |key: &quire_types::KeyAssert| self.window.claimed_at(&(table, key.constraint, key.hash)).is_some_and(|lsn| lsn > snapshot);
        read.absent.iter().any(inserted).then_some(Outcome::ReadConflict { table })
    }

    /// Returns a conflict if another commit locked one of `rows` after it was checked: in any mode if `against_shared`, otherwise FOR
    /// UPDATE.
    pub(crate) fn certify_lock(
        &self,
        (snapshot, checked_at): (Lsn, &RowsCheckedAt),
        table: TableId,
        rows: &[RowId],
        against_shared: bool,
    ) -> Option<Outcome> {
        let last_locked = self.table_lsns(table).locks;
        let checked = || rows.iter().map(|row| (*row, checked_at.of(*row).unwrap_or(snapshot))).filter(|(_, lsn)| *lsn < last_locked);
        if checked().any(|(_, lsn)| lsn < self.locks.floor()) {
            return Some(Outcome::SnapshotTooOld);
        }
        let since = |row: RowId, lsn: Lsn, shared: bool| self.locks.claimed_at(&(table, row, shared)).is_some_and(|locked| locked > lsn);
        let (row, _) = checked().find(|(row, lsn)| since(*row, *lsn, false) || against_shared && since(*row, *lsn, true))?;
        Some(Outcome::RowConflict { table, row })
    }

    /// Returns a conflict if another commit locked one of `rows` after it was checked. Walks the retained locks, since a bitmap has far
    /// more rows.
    pub(crate) fn certify_set_lock(&self, (snapshot, checked_at): (Lsn, &RowsCheckedAt), table: TableId, rows: &RowSet) -> Option<Outcome> {
        if rows.is_empty() {
            return None;
        }
        let oldest = checked_at.lsns().fold(checked_at.others.unwrap_or(snapshot), Lsn::min);
        if self.table_lsns(table).locks <= oldest {
            return None;
        }
        if oldest < self.locks.floor() {
            return Some(Outcome::SnapshotTooOld);
        }
        self.locks.claims().rev().take_while(|(lsn, _)| *lsn > oldest).find_map(|(lsn, locks)| {
            let of_set = locks.iter().filter(|(of, row, _)| *of == table && rows.contains(*row));
            let row = of_set.map(|(_, row, _)| *row).find(|row| checked_at.of(*row).unwrap_or(snapshot) < lsn)?;
            Some(Outcome::RowConflict { table, row })
        })
    }
}

/// Returns a `Refused` outcome if a read set's rows are not ascending.
fn malformed(read: &TableRead) -> Option<Outcome> {
    let ascending = [&read.rows, &read.locked, &read.shared].iter().all(|rows| rows.is_sorted_by(|a, b| a < b));
    (!ascending || !read.checked_at.listed.is_sorted_by(|a, b| a.0 < b.0))
        .then(|| Outcome::Refused(format!("table {}: rows that were read are not ascending", read.table)))
}
