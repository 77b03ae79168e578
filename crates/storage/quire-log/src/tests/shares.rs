//! A clone gets only segments whose objects are certain to exist.

use quire_types::{Share, SharedSegment};

use super::*;

const CLONE: TableId = TableId(16_500);

/// Returns a state in which table T has a segment of three rows, at LSN 2.
fn loaded() -> (State, Arc<SegmentMeta>) {
    let mut state = State::new();
    state.apply(create(1, 0, "t"));
    state.apply(load(2, 1, 3));
    let segment = state.view.tables[&T].segments[0].clone();
    (state, segment)
}

fn share(segment: SharedSegment) -> Share {
    Share { from: T, as_of: Lsn(2), segments: vec![segment], deleted: ids(&[1]), next_row_id: RowId(3) }
}

fn clone(state: &mut State, txn: u128, share: Share) -> Outcome {
    let write = TableWrite { table: CLONE, version: 1, share: Some(Box::new(share)), ..TableWrite::default() };
    state.apply(commit(txn, state.view.lsn.0, vec![CatalogChange::CreateTable(table(CLONE, "c"))], vec![write])).outcome
}

#[test]
fn a_clone_keeps_its_rows_when_the_source_loses_them() {
    let (mut state, segment) = loaded();
    assert_eq!(clone(&mut state, 3, share(SharedSegment::Named(segment.id))), Outcome::Committed(Lsn(3)));
    assert_eq!([T, CLONE].map(|id| state.view.tables[&id].row_count()), [3, 2]);
    state.apply(truncate(4, 3));
    assert_eq!([T, CLONE].map(|id| state.view.tables[&id].row_count()), [0, 2]);
    assert_eq!(state.view.tables[&CLONE].next_row_id, RowId(3));
}

#[test]
fn a_segment_that_left_its_table_comes_back_until_the_horizon_passes() {
    let (mut state, segment) = loaded();
    state.apply(truncate(3, 2));
    assert_eq!(clone(&mut state, 4, share(SharedSegment::Named(segment.id))), Outcome::SchemaConflict { table: T });
    state.move_horizon(Lsn(3));
    assert_eq!(clone(&mut state, 5, share(SharedSegment::Described(segment.clone()))), Outcome::SnapshotTooOld);
    state.move_horizon(Lsn(2));
    assert_eq!(clone(&mut state, 6, share(SharedSegment::Described(segment))), Outcome::Committed(Lsn(4)));
}

#[test]
fn a_share_whose_row_ids_would_repeat_is_refused() {
    let (mut state, segment) = loaded();
    let good = share(SharedSegment::Named(segment.id));
    let bad = [
        Share { next_row_id: RowId(2), ..good.clone() },
        Share { next_row_id: RowId(u64::MAX), ..good.clone() },
        Share { deleted: ids(&[3]), ..good.clone() },
        Share { segments: vec![SharedSegment::Named(segment.id); 2], ..good },
    ];
    for (txn, share) in (3..).zip(bad) {
        assert!(matches!(clone(&mut state, txn, share), Outcome::Refused(_)), "{txn}");
    }
}
