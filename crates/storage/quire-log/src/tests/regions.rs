//! Reads that are certified by their regions.

use quire_types::{ColumnMask, FOOTPRINT_REGIONS_MAX, Interval, READ_REGIONS_MAX, Region};

use super::*;
use crate::Record;
use crate::footprints::REGIONS_MAX;

const CONFLICT: Outcome = Outcome::ReadConflict { table: T };

fn range(low: u64, high: u64) -> Region {
    Region { intervals: vec![Interval { column: ColumnId(1), low, high }], columns: ColumnMask::PRESENCE.with(ColumnId(1)) }
}

fn by_regions(regions: Vec<Region>) -> TableRead {
    TableRead { table: T, regions, ..whole() }
}

/// A log with the table, and one transaction id for each entry.
struct Log(State, u128);

impl Log {
    fn new() -> Log {
        let mut state = State::new();
        state.apply(create(0, 0, "t"));
        Log(state, 0)
    }

    fn write(&mut self, write: TableWrite) -> Vec<Record> {
        self.1 += 1;
        let write = TableWrite { table: T, version: 1, rows: Bytes::from_static(b"x"), row_count: 1, ..write };
        let applied = self.0.apply(commit(self.1, self.0.view().lsn.0, vec![], vec![write]));
        assert!(applied.outcome.committed().is_some());
        applied.records
    }

    fn insert(&mut self, footprint: Vec<Region>) -> Vec<Record> {
        self.write(TableWrite { footprint, ..TableWrite::default() })
    }

    /// Returns the conflict of a read, which a replica that has loaded the records finds too.
    fn conflict(&self, snapshot: u64, of: TableRead) -> Option<Outcome> {
        let mut loaded = State::load(&self.0.view().dump(), self.0.dump_records());
        assert_eq!(loaded.footprints, self.0.footprints);
        Some(loaded.apply(read(u128::MAX, snapshot, of)).outcome).filter(|outcome| outcome.committed().is_none())
    }
}

#[test]
fn only_overlapping_writes_since_the_snapshot_conflict() {
    let mut log = Log::new();
    log.insert(vec![range(5, 5)]);
    log.insert(vec![range(9, 9), range(20, 30)]);
    for (snapshot, regions, expected) in [
        (1, vec![range(6, 8), range(10, 19)], None),
        (1, vec![range(6, 8), range(5, 5)], Some(CONFLICT)),
        (2, vec![range(5, 5)], None),
        (2, vec![range(30, 31)], Some(CONFLICT)),
        (2, vec![], Some(CONFLICT)),
    ] {
        let read = by_regions(regions);
        assert_eq!(log.0.first_outdated(Lsn(snapshot), std::slice::from_ref(&read)), expected.as_ref().map(|_| T), "{read:?}");
        assert_eq!(log.conflict(snapshot, read), expected);
    }
}

#[test]
fn a_write_without_a_footprint_overlaps_everything() {
    let mut log = Log::new();
    [vec![range(1, 1)], vec![], vec![range(2, 2)]].into_iter().for_each(|footprint| drop(log.insert(footprint)));
    assert_eq!([1, 2, 3].map(|snapshot| log.conflict(snapshot, by_regions(vec![range(7, 7)]))), [Some(CONFLICT), Some(CONFLICT), None]);
}

#[test]
fn either_the_keys_or_the_regions_suffice_and_locks_count_anyway() {
    let mut log = Log::new();
    log.insert(vec![]);
    log.insert(vec![]);
    let of_other_column = Region { columns: ColumnMask::ROW_ID.with(ColumnId(2)), ..range(1, 1) };
    log.write(TableWrite { deletes: rows(&[0]), footprint: vec![of_other_column], ..TableWrite::default() });
    let all = vec![Region::all_rows(ColumnMask::ALL)];
    assert_eq!(log.conflict(3, TableRead { regions: vec![range(1, 1)], ..present(&[0]) }), None);
    assert_eq!(log.conflict(3, TableRead { regions: all.clone(), ..present(&[1]) }), None);
    assert_eq!(log.conflict(3, TableRead { regions: all, ..present(&[0]) }), Some(CONFLICT));
    let locked = TableRead { regions: vec![range(1, 1)], whole: true, ..for_share(&[0]) };
    assert_eq!(log.conflict(3, locked), Some(Outcome::RowConflict { table: T, row: RowId(0) }));
}

#[test]
fn the_footprints_and_the_comparisons_have_limits() {
    let (mut log, commits) = (Log::new(), REGIONS_MAX / FOOTPRINT_REGIONS_MAX + 1);
    let records: Vec<Record> = (0..commits).flat_map(|_| log.insert(vec![range(1, 1); FOOTPRINT_REGIONS_MAX])).collect();
    let trimmed: Vec<_> = records.iter().filter(|record| matches!(record, Record::FootprintsTrimmed { .. })).collect();
    assert_eq!(trimmed, [&Record::FootprintsTrimmed { through: Lsn(393) }], "as replicas of every version forget");
    assert_eq!([392, 393].map(|snapshot| log.conflict(snapshot, by_regions(vec![range(2, 2)]))), [Some(CONFLICT), None]);
    let many = by_regions(vec![range(2, 2); READ_REGIONS_MAX]);
    assert_eq!(log.0.first_outdated(Lsn(393), std::slice::from_ref(&many)), None);
    assert_eq!(log.conflict(393, many), Some(CONFLICT));
}

#[test]
fn regions_need_level_ten() {
    let LogEntry::Commit(mut commit) = read(1, 1, by_regions(vec![range(1, 1)])) else { unreachable!() };
    assert_eq!(Level::needed_by(&LogEntry::Commit(commit.clone())), Level::TENTH);
    commit.remove_hints();
    assert_eq!(Level::needed_by(&LogEntry::Commit(commit)), Level::FIRST);
}
