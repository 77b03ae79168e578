//! The counts of tables on their way to a batch.
//!
//! A table's counts wait here until the committed catalog has the table. So those of temporary and uncommitted tables stay on their node,
//! whose sessions alone can see these tables. They count for their database at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use quire_table::usage::{Scans, TableUsage};
use quire_types::counters::{Counts, Latest, Sheet, Subject, Sum};
use quire_types::{Catalog, DatabaseId, TableId};

/// The most tables whose counts wait. Most are dropped temporary tables, so the half that was used least recently goes at this limit.
const TABLES_MAX: usize = 20_000;

/// What was counted for one table.
#[derive(Default)]
pub(super) struct TableCounts {
    /// The table's database, if a writer has named it.
    database: Option<DatabaseId>,
    pub(super) own: Counts,
    by_index: BTreeMap<String, Counts>,
    /// The part of `own` that is still to be added to the database's counters.
    for_database: Counts,
    used_us: u64,
}

impl TableCounts {
    pub(super) fn in_database(database: DatabaseId) -> TableCounts {
        TableCounts { database: Some(database), ..TableCounts::default() }
    }

    pub(super) fn of_usage(usage: TableUsage, now_us: u64) -> TableCounts {
        let mut counts = TableCounts { database: usage.database, ..TableCounts::default() };
        let own = &mut counts.own;
        own.count(Sum::SequentialScans, usage.sequential.count);
        own.count(Sum::SequentialRows, usage.sequential.rows);
        own.raise(Latest::SequentialScan, if usage.sequential.count > 0 { now_us } else { 0 });
        own.count(Sum::Inserted, usage.inserted);
        own.count(Sum::Updated, usage.updated);
        own.count(Sum::Deleted, usage.deleted);
        own.count(Sum::PagesRead, usage.pages_read);
        own.count(Sum::PagesHit, usage.pages_hit);
        for (index, scans) in usage.by_index {
            let of_index = index_counts(scans, now_us);
            own.add(&of_index);
            counts.by_index.insert(index, of_index);
        }
        counts.for_database.sums.clone_from(&counts.own.sums);
        counts
    }
}

fn index_counts(scans: Scans, now_us: u64) -> Counts {
    let mut counts = Counts::default();
    counts.count(Sum::IndexScans, scans.count);
    counts.count(Sum::IndexRows, scans.rows);
    counts.raise(Latest::IndexScan, if scans.count > 0 { now_us } else { 0 });
    counts
}

#[derive(Default)]
pub(super) struct WaitingTables {
    tables: BTreeMap<TableId, TableCounts>,
    /// The tables that have got counts since the last release.
    used: BTreeSet<TableId>,
    /// The catalog of the last release, which lacks all other waiting tables.
    catalog: Weak<Catalog>,
}

impl WaitingTables {
    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    pub(super) fn add(&mut self, table: TableId, more: TableCounts, now_us: u64) {
        let counts = self.tables.entry(table).or_default();
        counts.database = more.database.or(counts.database);
        counts.own.add(&more.own);
        counts.for_database.add(&more.for_database);
        for (index, of_index) in more.by_index {
            counts.by_index.entry(index).or_default().add(&of_index);
        }
        counts.used_us = now_us;
        self.used.insert(table);
    }

    pub(super) fn counts_of(&self, subject: &Subject) -> Option<&Counts> {
        match subject {
            Subject::Table(_, table) => Some(&self.tables.get(table)?.own),
            Subject::Index(_, table, index) => self.tables.get(table)?.by_index.get(index),
            Subject::Node(_) | Subject::Server(_) | Subject::Database(_) => None,
        }
    }

    /// Drops the counts that a reset of `subject` covers.
    pub(super) fn forget(&mut self, subject: &Subject) {
        match subject {
            Subject::Database(database) => self.tables.retain(|_, counts| counts.database != Some(*database)),
            Subject::Table(_, table) => self.tables.get_mut(table).into_iter().for_each(|counts| counts.own = Counts::default()),
            Subject::Index(_, table, index) => {
                if let Some(counts) = self.tables.get_mut(table) {
                    counts.by_index.remove(index);
                }
            }
            Subject::Node(_) | Subject::Server(_) => {}
        }
    }

    /// Moves to `pending` the counts of the tables that the catalog of all databases has, and each table's share in its database's.
    pub(super) fn release(&mut self, catalog: &Arc<Catalog>, pending: &mut Sheet) {
        let mut candidates = std::mem::take(&mut self.used);
        if !std::ptr::eq(self.catalog.as_ptr(), Arc::as_ptr(catalog)) {
            self.catalog = Arc::downgrade(catalog);
            candidates.extend(self.tables.keys().copied());
        }
        for table in candidates {
            let listed_in = catalog.tables.get(&table).and_then(|def| catalog.schemas.get(&def.schema)).map(|schema| schema.database);
            self.release_table(table, listed_in, pending);
        }
        if self.tables.len() > TABLES_MAX {
            let mut times: Vec<u64> = self.tables.values().map(|counts| counts.used_us).collect();
            let middle = times.len() / 2;
            let median = *times.select_nth_unstable(middle).1;
            self.tables.retain(|_, counts| counts.used_us > median);
        }
    }

    fn release_table(&mut self, table: TableId, listed_in: Option<DatabaseId>, pending: &mut Sheet) {
        let Some(counts) = self.tables.get_mut(&table) else { return };
        let Some(database) = listed_in.or(counts.database) else { return };
        if !counts.for_database.sums.is_empty() {
            pending.entry(Subject::Database(database)).or_default().add(&std::mem::take(&mut counts.for_database));
        }
        if listed_in.is_some() {
            pending.entry(Subject::Table(database, table)).or_default().add(&counts.own);
            for (index, of_index) in std::mem::take(&mut counts.by_index) {
                pending.entry(Subject::Index(database, table, index)).or_default().add(&of_index);
            }
            self.tables.remove(&table);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_uncommitted_table_counts_for_its_database_once_and_for_itself_when_it_is_committed() {
        let database = DatabaseId(7);
        let table = Subject::Table(database, TableId(20_000));
        let by_index = vec![("by_name".to_string(), Scans { count: 2, rows: 9 })];
        let usage = TableUsage { database: Some(database), inserted: 5, by_index, ..TableUsage::default() };
        let mut waiting = WaitingTables::default();
        let mut pending = Sheet::new();
        waiting.add(TableId(20_000), TableCounts::of_usage(usage, 100), 100);
        waiting.release(&Arc::new(Catalog::initial()), &mut pending);
        assert_eq!(pending.keys().collect::<Vec<_>>(), [&Subject::Database(database)]);
        assert_eq!(waiting.counts_of(&table).map(|counts| counts.sum(Sum::Inserted)), Some(5));

        waiting.release_table(TableId(20_000), Some(database), &mut pending);
        let figures: Vec<_> = pending.values().map(|counts| (counts.sum(Sum::Inserted), counts.sum(Sum::IndexRows))).collect();
        assert_eq!(figures, [(5, 9), (5, 9), (0, 9)]);
        assert!(waiting.is_empty());
    }
}
