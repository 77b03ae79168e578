//! Slots, the positions of the stream, and publications.

use quire_types::{
    Actions, LogTime, LogicalMessage, PublicationChange, PublicationDef, PublishedTable, SLOTS_MAX, Slot, SlotChange, SlotLoss,
    StreamPosition, StreamRequest, WriteHints,
};

use super::*;

/// Returns a transaction id that the state has not seen.
fn fresh(state: &State) -> u128 {
    (1..u128::MAX).find(|txn| state.outcome(TxnId(*txn)).is_none()).expect("an unused id")
}

fn request(state: &mut State, stream: StreamRequest) -> Outcome {
    let LogEntry::Commit(commit) = commit(fresh(state), state.view.lsn.0, vec![], vec![]) else { unreachable!() };
    state.apply(LogEntry::Commit(Commit { stream, ..commit })).outcome
}

fn change(state: &mut State, change: SlotChange) -> Outcome {
    request(state, StreamRequest { slots: vec![change], ..StreamRequest::default() })
}

fn creation(name: &str, copy_of: Option<&str>) -> SlotChange {
    let copy_of = copy_of.map(Into::into);
    SlotChange::Create {
        name: name.into(),
        id: 7,
        database: FIRST_DATABASE.0,
        plugin: Default::default(),
        is_temporary: false,
        has_failover: false,
        copy_of,
    }
}

fn confirm(state: &mut State, id: u64, confirmed: StreamPosition, restart: u64) {
    change(state, SlotChange::Confirm { name: "s".into(), id, confirmed, restart: Lsn(restart), restart_at: LogTime(restart) });
}

fn add_row(state: &mut State) {
    let entry = insert(fresh(state), state.view.lsn.0, &[state.view.lsn.0]);
    assert!(state.apply(entry).outcome.committed().is_some());
}

fn slot(state: &State) -> Arc<Slot> {
    state.view.stream.slots["s"].clone()
}

/// Returns a state with table T, and with the slot `s` since LSN 2.
fn with_slot() -> State {
    let mut state = State::new();
    state.apply(create(1, 0, "t"));
    assert_eq!(change(&mut state, creation("s", None)), Outcome::Committed(Lsn(2)));
    state
}

#[test]
fn only_rows_and_messages_move_the_position_and_only_while_a_slot_exists() {
    let mut state = with_slot();
    let steps = |state: &State| (state.view.stream.position.0 - StreamPosition::FIRST.0) / StreamPosition::STEP;
    assert_eq!(steps(&state), 0);
    add_row(&mut state);
    assert_eq!(steps(&state), 3);
    let message = LogicalMessage { database: FIRST_DATABASE.0, is_transactional: true, prefix: "p".into(), content: Bytes::new() };
    request(&mut state, StreamRequest { messages: vec![message.clone(), message], ..StreamRequest::default() });
    assert_eq!(steps(&state), 7);
    confirm(&mut state, 7, StreamPosition(u64::MAX), 4);
    change(&mut state, SlotChange::Drop { name: "s".into(), id: 7 });
    assert_eq!(steps(&state), 8, "a later slot begins after all that this one has sent");
    add_row(&mut state);
    assert_eq!(steps(&state), 8);
}

#[test]
fn from_the_eleventh_level_on_a_commit_leaves_room_for_its_messages() {
    for (level, steps) in [(Level::TENTH, 3), (Level::ELEVENTH, 103)] {
        let mut state = with_slot();
        state.raise(level);
        let content = Bytes::from(vec![0; 6400]);
        let message = LogicalMessage { database: FIRST_DATABASE.0, is_transactional: true, prefix: String::new(), content };
        request(&mut state, StreamRequest { messages: vec![message], ..StreamRequest::default() });
        assert_eq!(state.view.stream.position.0 - StreamPosition::FIRST.0, steps * StreamPosition::STEP, "at level {level}");
    }
}

#[test]
fn a_slot_holds_the_log_only_while_it_is_behind() {
    let mut state = with_slot();
    change(&mut state, creation("other", None));
    change(&mut state, SlotChange::Drop { name: "other".into(), id: 7 });
    assert_eq!(state.view.stream.oldest_needed(), None);
    state.set_time(LogTime(99));
    add_row(&mut state);
    let first = state.view.stream.position;
    add_row(&mut state);
    assert_eq!((state.view.stream.oldest_needed(), slot(&state).restart_at), (Some(Lsn(4)), LogTime(99)));
    confirm(&mut state, 8, first, 5);
    assert_eq!(state.view.stream.oldest_needed(), Some(Lsn(4)), "that was for another slot of this name");
    confirm(&mut state, 7, first, 5);
    confirm(&mut state, 7, StreamPosition::FIRST, 2);
    assert_eq!((state.view.stream.oldest_needed(), slot(&state).confirmed), (Some(Lsn(5)), first), "a slot never moves back");
    confirm(&mut state, 7, StreamPosition(u64::MAX), 1000);
    assert_eq!((slot(&state).confirmed, slot(&state).restart), (state.view.stream.position, Lsn(5)), "nor beyond the log");
    assert_eq!(state.view.stream.oldest_needed(), None);
}

#[test]
fn a_slot_is_lost_only_if_it_still_needs_the_entry() {
    let mut state = with_slot();
    let lose = |state: &mut State, needs| {
        let loss = SlotLoss { is_removed: true, detail: "why".into() };
        change(state, SlotChange::Lose { name: "s".into(), id: 7, if_needs: Some(Lsn(needs)), loss });
        slot(state).loss.is_some()
    };
    assert!(!lose(&mut state, 100), "it is not behind");
    add_row(&mut state);
    assert!(!lose(&mut state, 3) && lose(&mut state, 4));
    assert_eq!(state.view.stream.oldest_needed(), None);
    assert!(matches!(change(&mut state, creation("copy", Some("s"))), Outcome::CatalogConflict(_)));
}

#[test]
fn slots_have_unique_names_and_a_limit_and_a_copy_holds_what_its_source_does() {
    let mut state = with_slot();
    add_row(&mut state);
    assert_eq!(change(&mut state, creation("s", None)), Outcome::CatalogConflict("replication slot \"s\" already exists".into()));
    assert!(matches!(change(&mut state, creation("", None)), Outcome::Refused(_)));
    change(&mut state, creation("copy", Some("s")));
    change(&mut state, SlotChange::Drop { name: "s".into(), id: 7 });
    assert_eq!(state.view.stream.oldest_needed(), Some(Lsn(2)));
    for number in 1..SLOTS_MAX {
        assert!(change(&mut state, creation(&format!("s{number}"), None)).committed().is_some());
    }
    assert_eq!(change(&mut state, creation("s", None)), Outcome::CatalogConflict("all replication slots are in use".into()));
}

fn publication(oid: u32, name: &str, table: TableId) -> Arc<PublicationDef> {
    Arc::new(PublicationDef {
        database: FIRST_DATABASE.0,
        oid,
        name: name.into(),
        owner: FIRST_ROLE.0,
        all_tables: false,
        actions: Actions::ALL,
        via_root: false,
        has_generated_columns: false,
        tables: vec![PublishedTable { oid: oid + 1, table, columns: None, filter: None }],
        schemas: vec![],
        comment: None,
    })
}

fn publish(state: &mut State, was: Option<Arc<PublicationDef>>, now: Option<Arc<PublicationDef>>) -> bool {
    let entry = commit(fresh(state), state.view.lsn.0, vec![CatalogChange::Publication(PublicationChange { was, now })], vec![]);
    state.apply(entry).outcome.committed().is_some()
}

#[test]
fn a_publication_needs_its_tables_a_free_name_and_its_current_definition() {
    let mut state = with_slot();
    let (first, renamed) = (publication(20_000, "p", T), publication(20_000, "q", T));
    assert!(!publish(&mut state, None, Some(publication(20_000, "p", TableId(1)))));
    assert!(publish(&mut state, None, Some(first.clone())));
    assert!(!publish(&mut state, None, Some(publication(20_010, "p", T))));
    assert!(publish(&mut state, Some(first.clone()), Some(renamed.clone())));
    assert!(!publish(&mut state, Some(first), None));
    assert!(publish(&mut state, Some(renamed), None));
}

#[test]
fn a_write_that_is_unfit_for_the_stream_conflicts_with_a_publication() {
    let mut state = with_slot();
    let unfit = |txn| {
        let hints = WriteHints { is_unfit: true, ..WriteHints::default() };
        let write = TableWrite { table: T, version: 1, rows: Bytes::from_static(b"x"), row_count: 1, hints, ..TableWrite::default() };
        commit(txn, 2, vec![], vec![write])
    };
    assert_eq!(state.apply(unfit(100)).outcome, Outcome::Committed(Lsn(3)));
    assert!(publish(&mut state, None, Some(publication(20_000, "p", T))));
    assert_eq!(state.apply(unfit(101)).outcome, Outcome::SchemaConflict { table: T });
}
