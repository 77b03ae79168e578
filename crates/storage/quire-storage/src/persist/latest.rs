//! The records that nearly every commit overwrites: the positions of the log and of the stream, and a table's LSNs and row limit.
//!
//! Entries that are applied together are written in one batch, so only the last value of each of these records is encoded.

use std::collections::BTreeMap;

use quire_log::{Record, TableLsns};
use quire_types::{Change, RowId, StreamPosition, TableId};

use super::{record_write, row_limit_write, stream_position_write};
use crate::store::Write;

/// The latest values of the overwritten records, which are held back until the end of a write batch.
#[derive(Default)]
pub(crate) struct LatestRecords {
    position: Option<Record>,
    stream: Option<StreamPosition>,
    lsns: BTreeMap<TableId, TableLsns>,
    row_limits: BTreeMap<TableId, RowId>,
}

impl LatestRecords {
    /// Holds back a row limit or the stream's position. Returns any other change, which the caller writes.
    pub(super) fn pass_change<'a>(&mut self, change: &'a Change) -> Option<&'a Change> {
        if let Change::RowLimit { table, next } = change {
            self.row_limits.insert(*table, *next);
            return None;
        }
        if let Change::Streamed(commit) = change {
            self.stream = Some(commit.position);
            return None;
        }
        // A drop deletes the record, and a later write must not bring it back.
        if let Some(table) = change.dropped_table() {
            self.row_limits.remove(&table);
        }
        Some(change)
    }

    /// Holds back the position or a table's LSNs. Returns any other record, which the caller writes.
    pub(super) fn pass_record(&mut self, record: Record) -> Option<Record> {
        match record {
            Record::Position { lsn, next_outcome, .. } => {
                if let Some(Record::Position { lsn: earlier_lsn, next_outcome: earlier_outcome, .. }) = self.position {
                    assert!(earlier_lsn <= lsn && earlier_outcome <= next_outcome, "the stored position never goes back");
                }
                self.position = Some(record);
                None
            }
            Record::Table { table, lsns } => {
                self.lsns.insert(table, lsns);
                None
            }
            Record::TableGone(table) => {
                self.lsns.remove(&table);
                Some(record)
            }
            _ => Some(record),
        }
    }

    /// Appends the writes that were held back. They must be in the same batch as the other writes of their entries, and after those.
    pub(crate) fn finish(self, out: &mut Vec<Write>) {
        out.extend(self.row_limits.into_iter().map(|(table, next)| row_limit_write(table, next)));
        out.extend(self.position.map(record_write));
        out.extend(self.stream.map(stream_position_write));
        out.extend(self.lsns.into_iter().map(|(table, lsns)| record_write(Record::Table { table, lsns })));
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{CatalogChange, Lsn};

    use super::*;

    #[test]
    fn only_the_last_values_of_tables_that_exist_are_written() {
        let (kept, dropped) = (TableId(1), TableId(2));
        let lsns = |table, lsn| Record::Table { table, lsns: TableLsns { write: Lsn(lsn), ..TableLsns::default() } };
        let position = |lsn| Record::Position { lsn: Lsn(lsn), next_outcome: lsn, window_floor: Lsn(0), locks_floor: Lsn(0) };
        let mut latest = LatestRecords::default();
        for (lsn, table) in [(1, kept), (2, dropped), (3, kept)] {
            assert_eq!(latest.pass_change(&Change::RowLimit { table, next: RowId(10 * lsn) }), None);
            assert_eq!(latest.pass_record(lsns(table, lsn)), None);
            assert_eq!(latest.pass_record(position(lsn)), None);
        }
        let drop_table = Change::catalog(CatalogChange::DropTable { id: dropped, version: 1 });
        assert_eq!(latest.pass_change(&drop_table), Some(&drop_table));
        assert_eq!(latest.pass_record(Record::TableGone(dropped)), Some(Record::TableGone(dropped)));
        let mut writes = vec![];
        latest.finish(&mut writes);
        let expected = [row_limit_write(kept, RowId(30)), record_write(position(3)), record_write(lsns(kept, 3))];
        assert_eq!(format!("{writes:?}"), format!("{expected:?}"));
    }
}
