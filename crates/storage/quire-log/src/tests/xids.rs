//! Transaction ids, snapshots and the offsets of `xmin`.

use std::collections::BTreeSet;

use quire_types::{Incarnation, StreamRequest, Xid, XidRequest, XidStatus};

use super::*;
use crate::xids::ABORTED_XIDS_MAX;

const NODE: Incarnation = Incarnation(7);

fn new_log() -> State {
    let mut state = State::new();
    state.raise(Level::NEWEST);
    state.list_incarnations(&BTreeSet::from([NODE]));
    state
}

fn request(state: &mut State, xid: XidRequest) -> Outcome {
    let txn = (u128::from(state.view.lsn.0)..).find(|txn| state.outcome(TxnId(*txn)).is_none()).expect("an unused id");
    let stream = StreamRequest { xid, ..StreamRequest::default() };
    state.apply(LogEntry::Commit(Commit::of_stream(TxnId(txn), state.view.lsn, Some(NODE), stream))).outcome
}

fn snapshot(state: &State) -> String {
    state.view.xids.snapshot(state.view.lsn)
}

#[test]
fn a_snapshot_lists_the_ids_that_are_open() {
    let mut state = new_log();
    assert_eq!(snapshot(&state), "3:3:");
    for xid in [XidRequest::Open, XidRequest::None, XidRequest::Open] {
        request(&mut state, xid);
    }
    assert_eq!(snapshot(&state), "3:6:3,5");
    request(&mut state, XidRequest::Abort(Xid(3)));
    assert_eq!(snapshot(&state), "5:7:5");
    assert_eq!(request(&mut state, XidRequest::Commit(Xid(3))), Outcome::Expelled);
    assert_eq!(request(&mut state, XidRequest::Commit(Xid(5))), Outcome::Committed(Lsn(5)));
    request(&mut state, XidRequest::Abort(Xid(5)));
    assert_eq!(snapshot(&state), "9:9:");
    assert_eq!([3, 4, 5].map(|xid| state.view.xids.status(Xid(xid))), [XidStatus::Aborted, XidStatus::Committed, XidStatus::Committed]);
}

#[test]
fn the_ids_of_an_upgraded_log_are_above_those_from_the_clock() {
    let mut state = State::new();
    state.apply(commit(1, 0, vec![CatalogChange::CreateTable(table(T, "t"))], vec![]));
    state.raise(Level::NEWEST);
    let next = state.view.xids.next(state.view.lsn);
    let of_the_year_2100 = 4_102_444_800_000_000 << 10;
    assert!(next.0 > of_the_year_2100 && next.0 < i64::MAX as u64);
    assert_eq!(next.0 as u32, 2);
    assert_eq!(state.view.xids.status(Xid(of_the_year_2100)), XidStatus::Forgotten);
}

#[test]
fn old_outcomes_are_forgotten_and_never_called_committed() {
    let mut state = new_log();
    request(&mut state, XidRequest::Open);
    for _ in 0..ABORTED_XIDS_MAX + 10 {
        let xid = state.view.xids.next(state.view.lsn);
        request(&mut state, XidRequest::Open);
        request(&mut state, XidRequest::Abort(xid));
    }
    let xids = &state.view.xids;
    assert_eq!(xids.aborted.len(), ABORTED_XIDS_MAX);
    assert_eq!(
        [3, 4, 22, 24].map(|xid| xids.status(Xid(xid))),
        [XidStatus::InProgress, XidStatus::Forgotten, XidStatus::Forgotten, XidStatus::Aborted]
    );
    assert_eq!(State::load(&state.view.dump(), state.dump_records()).view, state.view);
}

#[test]
fn xmin_is_never_below_the_lsn_of_the_row_and_never_changes() {
    let mut state = new_log();
    state.apply(commit(0, 0, vec![CatalogChange::CreateTable(table(T, "t"))], vec![]));
    let xmin = |state: &State, row: u64| row + state.view.xids.xmin_offset(T, RowId(row));
    let mut written = vec![];
    for row in 0..500 {
        (0..5).for_each(|_| assert!(request(&mut state, XidRequest::None).committed().is_some()));
        state.apply(insert(u128::from(u64::MAX - row), state.view.lsn.0, &[row]));
        assert!(xmin(&state, row) >= state.view.lsn.0);
        written.push(xmin(&state, row));
    }
    assert!(written.is_sorted_by(|earlier, later| earlier < later));
    assert_eq!((0..500).map(|row| xmin(&state, row)).collect::<Vec<_>>(), written);
    assert!(state.view.dump().iter().filter(|change| matches!(change, Change::Xid(_))).count() < 50);
}
