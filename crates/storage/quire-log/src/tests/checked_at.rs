//! Level 7: checks with LSNs of their own, bitmaps, and earlier versions of a table.

use quire_types::{EarlierVersions, RowsCheckedAt, WriteCheckedAt};

use super::*;

/// Returns the log entry with its commit modified by `change`.
fn changed(entry: LogEntry, change: impl FnOnce(&mut Commit)) -> LogEntry {
    let LogEntry::Commit(mut commit) = entry else { unreachable!() };
    change(&mut commit);
    LogEntry::Commit(commit)
}

fn checked(entry: LogEntry, checked_at: WriteCheckedAt) -> LogEntry {
    changed(entry, |commit| commit.writes[0].checked_at = checked_at)
}

fn delete_set(txn: u128, snapshot: u64, rows: std::ops::Range<u64>) -> LogEntry {
    changed(delete(txn, snapshot, &[]), |commit| commit.writes[0].deleted_set = rows.map(RowId).collect())
}

const KEY: &str = "KeyConflict { table: TableId(16400), constraint: Some(0) }";
const ANY_KEY: &str = "KeyConflict { table: TableId(16400), constraint: None }";
const ROW_1: &str = "RowConflict { table: TableId(16400), row: RowId(1) }";
const SCHEMA: &str = "SchemaConflict { table: TableId(16400) }";

#[test]
fn each_key_is_certified_from_its_own_lsn() {
    let keys = |lsns: [u64; 2]| checked(insert(4, 1, &[1, 2]), WriteCheckedAt { keys: lsns.map(Lsn).into(), ..Default::default() });
    let after = |last: LogEntry, outcome: &str| {
        check(&[insert(2, 1, &[1]), insert(3, 2, &[2]), last], &format!("Committed(Lsn(2)), Committed(Lsn(3)), {outcome}"));
    };
    after(keys([2, 3]), "Committed(Lsn(4))");
    after(keys([3, 2]), KEY);
    after(keys([2, 4]), "FutureSnapshot");
    let references = |lsn| checked(refer(4, 1, &[2], false), WriteCheckedAt { key_reads: vec![Lsn(lsn)], ..Default::default() });
    after(references(3), "Committed(Lsn(4))");
    after(references(2), KEY);
    let loads = |lsn| checked(load(4, 1, 5), WriteCheckedAt { all_keys: Some(Lsn(lsn)), ..Default::default() });
    after(loads(3), "Committed(Lsn(4))");
    after(loads(2), ANY_KEY);
    let empties = |lsn| checked(truncate(4, 1), WriteCheckedAt { table: Some(Lsn(lsn)), ..Default::default() });
    after(empties(3), "Committed(Lsn(4))");
    after(empties(2), SCHEMA);
    let too_few = checked(insert(4, 1, &[1, 2]), WriteCheckedAt { keys: vec![Lsn(3)], ..Default::default() });
    after(too_few, "Refused(\"table 16400: the LSNs of its checks do not fit its keys or rows\")");
}

#[test]
fn a_lock_from_before_a_row_was_locked_is_no_conflict() {
    let after = |last: LogEntry, outcome: &str| {
        check(&[insert(2, 1, &[1, 2, 3]), read(3, 2, for_update(&[1])), last], &format!("Committed(Lsn(2)), Committed(Lsn(3)), {outcome}"));
    };
    let listed = |row, lsn| RowsCheckedAt { listed: vec![(RowId(row), Lsn(lsn))], others: None };
    let others = |lsn| RowsCheckedAt { listed: vec![], others: Some(Lsn(lsn)) };
    let older_than_others = RowsCheckedAt { others: Some(Lsn(3)), ..listed(1, 2) };
    for (deletes, outcome) in [
        (listed(1, 3), "Committed(Lsn(4))"),
        (listed(0, 3), ROW_1),
        (others(3), "Committed(Lsn(4))"),
        (others(2), ROW_1),
        (older_than_others, ROW_1),
    ] {
        after(read(4, 2, TableRead { checked_at: deletes.clone(), ..for_share(&[0, 1]) }), outcome);
        let checked_at = WriteCheckedAt { deletes, ..Default::default() };
        after(checked(delete(4, 2, &[0, 1]), checked_at.clone()), outcome);
        after(checked(delete_set(4, 2, 0..2), checked_at), outcome);
    }
}

#[test]
fn a_bitmap_deletes_like_a_list() {
    let entries = [insert(2, 1, &[1, 2, 3]), delete_set(3, 2, 1..3), delete(4, 2, &[1]), delete_set(5, 2, 0..2), delete_set(6, 3, 3..4)];
    let beyond = "Refused(\"row 3 of table 16400 does not exist\")";
    check(&entries, &format!("Committed(Lsn(2)), Committed(Lsn(3)), {ROW_1}, {ROW_1}, {beyond}"));
}

#[test]
fn a_commit_that_lacks_its_locks_only_gets_its_outcome() {
    let lacking = |txn| changed(insert(txn, 1, &[txn as u64]), |commit| commit.lacks_locks = true);
    check(
        &[lacking(2), insert(2, 1, &[2]), insert(3, 1, &[3]), lacking(3)],
        "LacksLocks, LacksLocks, Committed(Lsn(2)), Committed(Lsn(2))",
    );
}

#[test]
fn a_commit_over_its_size_limit_only_gets_its_outcome() {
    let marked = |txn| changed(insert(txn, 1, &[txn as u64]), |commit| commit.over_limit = Some(9));
    check(
        &[marked(2), insert(2, 1, &[2]), insert(3, 1, &[3]), marked(3)],
        "OverLimit { bytes_max: 9 }, OverLimit { bytes_max: 9 }, Committed(Lsn(2)), Committed(Lsn(2))",
    );
    assert_eq!(Level::needed_by(&marked(2)), Level::ELEVENTH);
}

#[test]
fn a_fenced_or_abandoned_transaction_never_commits() {
    let of_unlisted = changed(insert(2, 1, &[2]), |commit| commit.incarnation = Some(quire_types::Incarnation(7)));
    let abandon = |txn| LogEntry::Abandon(TxnId(txn));
    check(
        &[of_unlisted, abandon(3), insert(3, 1, &[3]), insert(4, 1, &[4]), abandon(4)],
        "Expelled, Abandoned, Abandoned, Committed(Lsn(2)), Committed(Lsn(2))",
    );
}

#[test]
fn a_new_version_says_which_earlier_ones_stay_good() {
    let old = table(T, "t");
    let index = |unique| ConstraintDef::new("i", ConstraintKind::Index { columns: vec![ColumnId(1)], unique, form: None });
    let with = |constraints: Vec<ConstraintDef>| TableDef {
        version: 2,
        constraints: [old.constraints.clone(), constraints].concat(),
        ..old.clone()
    };
    for (new, (writes, reads)) in [
        (with(vec![index(false)]), (1, 1)),
        (with(vec![index(true)]), (0, 1)),
        (with(vec![]), (0, 1)),
        (TableDef { name: "u".into(), ..with(vec![index(false)]) }, (0, 1)),
        (TableDef { constraints: vec![index(false)], ..with(vec![]) }, (0, 0)),
    ] {
        let earlier = old.earlier_versions_after(&new);
        assert_eq!(earlier, EarlierVersions { writes, reads }, "{new:?}");
        let replace = commit(2, 1, vec![CatalogChange::ReplaceTable(TableDef { earlier, ..new })], vec![]);
        assert_eq!(Level::needed_by(&replace), if reads == 1 { Level::SEVENTH } else { Level::FIRST });
        for (entry, is_good) in [(insert(3, 1, &[1]), writes), (refer(3, 1, &[1], false), reads), (read(3, 1, whole()), reads)] {
            check(&[replace.clone(), entry], &format!("Committed(Lsn(2)), {}", if is_good == 1 { "Committed(Lsn(3))" } else { SCHEMA }));
        }
        let emptied = changed(truncate(3, 2), |commit| commit.writes[0].version = 2);
        let planned_before = changed(insert(4, 2, &[1]), |commit| commit.writes[0].version = 2);
        check(&[replace, emptied, planned_before], &format!("Committed(Lsn(2)), Committed(Lsn(3)), {SCHEMA}"));
    }
}

#[test]
fn what_is_new_waits_for_level_seven() {
    let at = WriteCheckedAt { table: Some(Lsn(1)), ..Default::default() };
    let locked = TableRead { checked_at: RowsCheckedAt { listed: vec![], others: Some(Lsn(1)) }, ..for_update(&[0]) };
    for entry in [
        checked(truncate(2, 1), at),
        delete_set(2, 1, 0..1),
        read(2, 1, locked),
        changed(truncate(2, 1), |commit| commit.lacks_locks = true),
    ] {
        assert_eq!(Level::needed_by(&entry), Level::SEVENTH, "{entry:?}");
    }
}

#[test]
fn one_large_delete_does_not_make_the_log_forget_purged_rows() {
    let rows = crate::purged::PURGED_MAX + 1;
    let mut state = State::new();
    state.raise(Level::SEVENTH);
    let purge = Compact { table: T, inputs: vec![SegmentId(1)], outputs: vec![], dropped: (0..rows).map(RowId).collect() };
    for entry in [create(1, 0, "t"), load(2, 1, rows), insert(3, 2, &[1]), delete_set(4, 3, 0..rows), LogEntry::Compact(purge)] {
        assert!(state.apply(entry).outcome.committed().is_some());
    }
    assert_eq!(format!("{:?}", state.apply(delete(5, 3, &[1])).outcome), ROW_1);
    assert_eq!(state.apply(delete(6, 3, &[rows])).outcome, Outcome::Committed(Lsn(6)));
}
