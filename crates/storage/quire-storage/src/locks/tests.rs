use Answer::{Busy, Deadlock, Full, Granted, Waits};
use LockMode::*;
use quire_types::{DatabaseId, RowId, RowSet};

use super::row_sets::SETS_MAX;
use super::*;

mod random_requests;

const NODE: ClientId = ClientId(1);
const T: LockName = LockName::Table(TableId(1));
const U: LockName = LockName::Table(TableId(2));

fn advisory(key: i64) -> LockName {
    LockName::Advisory { database: DatabaseId(0), key, is_pair: false }
}

fn row(hash: u64) -> LockName {
    LockName::Key(TableId(1), hash)
}

fn owner(number: u64) -> OwnerId {
    OwnerId { client: NODE, number }
}

fn asked(number: u64) -> RequestKey {
    RequestKey { owner: owner(number), request: number, mark: 0 }
}

/// A lock table in which owner n belongs to session n.
struct Locks(LockTable);

impl Locks {
    fn new() -> Locks {
        let mut table = LockTable::default();
        (1..=9).for_each(|number| table.register_owner(owner(number), Session { id: number, pid: number as i32 }));
        Locks(table)
    }

    fn take(&mut self, number: u64, name: LockName, mode: LockMode) -> Answer {
        self.0.ask(asked(number), name, mode, Policy::Wait)
    }

    fn attempt(&mut self, number: u64, name: LockName, mode: LockMode) -> Answer {
        self.0.ask(asked(number), name, mode, Policy::NoWait)
    }

    /// The events so far, such as "granted 2, busy 3".
    fn events(&mut self) -> String {
        let text = |event| match event {
            Event::Granted(asked) => format!("granted {}", asked.owner.number),
            Event::Busy(asked) => format!("busy {}", asked.owner.number),
            Event::Deadlock(_, cycle) => format!("deadlock {:?}", cycle.iter().map(|wait| wait.pid).collect::<Vec<_>>()),
            Event::Revoke(client, _) => format!("revoke {}", client.0),
        };
        self.0.take_events().into_iter().map(text).collect::<Vec<_>>().join(", ")
    }

    fn end(&mut self, number: u64) -> String {
        self.0.end(owner(number));
        self.events()
    }

    fn search(&mut self, number: u64) -> String {
        assert!(!self.0.search_deadlock(asked(number)));
        self.events()
    }
}

#[test]
fn a_lock_goes_to_those_who_wait_in_their_order_and_leaves_nothing() {
    for (name, mode) in [(advisory(7), Exclusive), (row(7), Update), (T, AccessExclusive)] {
        let mut locks = Locks::new();
        assert_eq!([locks.take(1, name, mode), locks.attempt(2, name, mode)], [Granted, Busy]);
        assert_eq!([locks.take(3, name, mode), locks.take(2, name, mode)], [Waits, Waits]);
        assert_eq!([locks.end(1), locks.end(3), locks.end(2)], ["granted 3", "granted 2", ""]);
        locks.0.close(NODE);
        assert!(locks.0.locks.is_empty() && locks.0.owners.is_empty() && locks.0.waiting.is_empty());
    }
}

#[test]
fn an_advisory_lock_that_was_taken_twice_is_released_twice() {
    let mut locks = Locks::new();
    for mark in [1, 2] {
        assert_eq!(locks.0.ask(RequestKey { mark, ..asked(1) }, advisory(7), Exclusive, Policy::Wait), Granted);
    }
    assert_eq!(locks.take(2, advisory(7), Share), Waits);
    for expected in ["", "granted 2", ""] {
        locks.0.release(owner(1), advisory(7), Exclusive);
        assert_eq!(locks.events(), expected);
    }
}

#[test]
fn a_reader_queues_behind_a_waiting_writer_of_a_table_but_not_of_a_row() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, T, AccessShare), locks.take(2, T, AccessExclusive), locks.take(3, T, AccessShare)], [Granted, Waits, Waits]);
    assert_eq!(locks.take(1, T, RowExclusive), Granted, "the queue waits for this owner");
    locks.0.give_up(owner(2));
    assert_eq!(locks.events(), "granted 3");
    assert_eq!(
        [locks.take(1, row(1), ForKeyShare), locks.take(2, row(1), Delete), locks.take(3, row(1), Update)],
        [Granted, Waits, Granted]
    );
}

#[test]
fn a_savepoint_releases_the_stronger_mode_and_keeps_the_earlier_one() {
    let mut locks = Locks::new();
    assert_eq!(locks.take(1, row(1), ForKeyShare), Granted);
    assert_eq!(locks.0.ask(RequestKey { mark: 1, ..asked(1) }, row(1), ForUpdate, Policy::Wait), Granted);
    assert_eq!([locks.take(2, row(1), Delete), locks.take(3, row(1), Update)], [Waits, Waits]);
    locks.0.release_since(owner(1), 1);
    assert_eq!(locks.events(), "granted 3");
}

#[test]
fn a_deadlock_passes_through_locks_of_every_kind_and_refuses_who_searches() {
    let mut locks = Locks::new();
    let stream = ClientId(2).itself();
    locks.0.register_owner(stream, Session { id: 1, pid: 1 });
    assert_eq!(locks.0.ask(RequestKey { owner: stream, ..asked(1) }, advisory(1), Exclusive, Policy::Wait), Granted);
    assert_eq!([locks.take(2, row(2), Update), locks.take(3, T, Share)], [Granted, Granted]);
    assert_eq!([locks.take(1, row(2), Update), locks.take(2, T, RowExclusive)], [Waits, Waits]);
    assert_eq!(locks.search(1), "");
    assert_eq!([locks.take(3, advisory(1), Share), locks.take(4, row(2), Update)], [Waits, Waits]);
    assert_eq!([locks.search(4), locks.search(2), locks.search(3)], ["", "deadlock [2, 3, 1]", ""]);
}

#[test]
fn two_that_share_a_table_cannot_both_have_it_alone() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, T, Share), locks.take(2, T, Share)], [Granted, Granted]);
    assert_eq!([locks.take(1, T, Exclusive), locks.take(2, T, Exclusive)], [Waits, Deadlock]);
    assert_eq!(locks.end(2), "granted 1");
}

#[test]
fn a_cycle_through_the_order_of_a_queue_is_broken_without_a_victim() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, T, AccessShare), locks.take(2, U, AccessExclusive)], [Granted, Granted]);
    assert_eq!([locks.take(3, T, AccessExclusive), locks.take(2, T, AccessShare), locks.take(1, U, AccessShare)], [Waits; 3]);
    assert_eq!(locks.search(1), "granted 2");
}

#[test]
fn of_two_queues_in_a_cycle_the_later_one_is_reordered() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, T, AccessShare), locks.take(2, U, AccessShare)], [Granted, Granted]);
    assert_eq!([locks.take(3, T, AccessExclusive), locks.take(4, U, AccessExclusive)], [Waits; 2]);
    assert_eq!([locks.take(1, U, AccessShare), locks.take(2, T, AccessShare)], [Waits; 2]);
    assert_eq!(locks.search(2), "granted 1");
}

#[test]
fn a_strong_lock_revokes_cached_ones_and_waits_for_what_the_nodes_have_granted() {
    let mut locks = Locks::new();
    let other = ClientId(2);
    assert!(locks.0.cache(NODE, TableId(1)) && locks.0.cache(other, TableId(1)));
    assert_eq!(locks.take(1, T, ShareUpdateExclusive), Granted);
    assert!(!locks.0.depends_on(other));
    assert_eq!(locks.attempt(1, T, Share), Waits);
    assert_eq!(locks.events(), "revoke 1, revoke 2");
    assert!(locks.0.depends_on(other) && locks.0.search_deadlock(asked(1)) && !locks.0.cache(ClientId(3), TableId(1)));
    locks.0.surrender(other, TableId(1), vec![(OwnerId { client: other, number: 1 }, 0, AccessShare)]);
    assert_eq!(locks.events(), "");
    locks.0.surrender(NODE, TableId(1), vec![(owner(2), 0, RowExclusive)]);
    assert_eq!(locks.events(), "busy 1");
    assert_eq!(locks.take(1, T, Share), Waits);
    assert_eq!(locks.end(2), "granted 1");
}

#[test]
fn who_outwaits_the_holders_holds_up_nobody() {
    let mut locks = Locks::new();
    assert_eq!(locks.take(1, T, RowExclusive), Granted);
    assert_eq!(locks.0.ask(asked(2), T, Share, Policy::Outwait), Waits);
    assert_eq!(locks.take(3, T, RowExclusive), Granted);
    assert_eq!(locks.end(1), "granted 2");
    assert!(!locks.0.holds(owner(2), T));
}

#[test]
fn a_wait_whose_time_is_over_is_refused() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, row(1), Insert), locks.take(2, row(1), Insert)], [Granted, Waits]);
    locks.0.time_out(asked(2));
    assert!(!locks.0.is_queued(asked(2)));
    assert_eq!(locks.events(), "busy 2");
}

#[test]
fn a_set_of_rows_is_told_of_contended_keys_and_is_waited_for() {
    let (mut locks, table) = (Locks::new(), TableId(1));
    assert_eq!([locks.take(1, row(5), Update), locks.take(1, row(6), ForKeyShare)], [Granted, Granted]);
    locks.0.add_set(asked(2), table, Update, &(0..10).map(RowId).collect());
    locks.0.add_set(asked(2), table, Update, &(10..20).map(RowId).collect());
    assert_eq!(locks.0.contended_keys(owner(2), table, Update, &[]), [5]);
    let in_the_way =
        |locks: &Locks, number, mode, id| locks.0.conflicting_set(owner(number), (row(id), mode), |rows| rows.contains(RowId(id)));
    assert_eq!([in_the_way(&locks, 2, Update, 3), in_the_way(&locks, 3, ForKeyShare, 3), in_the_way(&locks, 3, Update, 20)], [None; 3]);
    let set = in_the_way(&locks, 3, Update, 15).expect("the set has the row");
    assert_eq!(in_the_way(&locks, 3, Update, 3), Some(set));
    // The set's owner waits for the first of these keys, but not for the second.
    assert_eq!([in_the_way(&locks, 1, Delete, 5), in_the_way(&locks, 1, Update, 6)], [None, Some(set)]);
    assert_eq!(locks.0.ask(asked(3), set, Exclusive, Policy::Outwait), Waits);
    assert_eq!(locks.end(2), "granted 3");
    assert!(locks.0.sets.is_empty());
}

#[test]
fn a_set_of_rows_examines_neither_its_owners_keys_nor_more_than_it_names() {
    let mut locks = Locks::new();
    let table = TableId(1);
    assert!((0..1000).all(|hash| locks.take(1, row(hash), Update) == Granted));
    for mark in [0, 3, 4] {
        for name in [row(2000 + mark), LockName::Key(TableId(2), mark)] {
            assert_eq!(locks.0.ask(RequestKey { mark, ..asked(2) }, name, Update, Policy::Wait), Granted);
        }
    }
    assert_eq!(locks.take(3, row(7), Update), Waits);
    assert_eq!(locks.0.examined_keys(owner(1), table, &[]).len(), 4);
    assert_eq!(locks.0.contended_keys(owner(1), table, Update, &[]), [7, 2000, 2003, 2004]);
    assert_eq!(locks.0.examined_keys(owner(2), table, &[5, 2000, 5000]).len(), 3);
    assert_eq!(locks.0.contended_keys(owner(2), table, Update, &[5, 2000, 5000]), [5]);
}

#[test]
fn a_set_of_rows_is_told_of_all_who_wait_for_the_keys_of_its_owner() {
    let mut locks = Locks::new();
    for hash in 1..=3 {
        assert_eq!(locks.take(1, row(hash), Delete), Granted);
    }
    assert_eq!([locks.take(2, row(1), Update), locks.take(3, row(2), Insert)], [Waits, Waits]);
    assert_eq!(locks.0.contended_keys(owner(1), TableId(1), Delete, &[1, 2, 3]), [1, 2]);
}

#[test]
fn rows_under_many_savepoints_take_few_sets_and_none_is_freed_too_soon() {
    let mut locks = Locks::new();
    let set_of = |locks: &Locks, id: u64| locks.0.conflicting_set(owner(2), (row(id), Update), |rows| rows.contains(RowId(id)));
    for mark in 0..1000 {
        locks.0.add_set(RequestKey { mark, ..asked(1) }, TableId(1), Update, &RowSet::from_iter([RowId(mark)]));
        assert!(locks.0.sets.len() <= SETS_MAX);
        if mark == 100 {
            let set = set_of(&locks, mark).expect("the row is locked");
            assert_eq!(locks.0.ask(asked(2), set, Exclusive, Policy::Outwait), Waits);
        }
    }
    assert_eq!(locks.events(), "granted 2", "the waiter for a merged set asks again");
    for (mark, locked) in [(990, 990), (500, 984), (10, 10)] {
        locks.0.release_since(owner(1), mark);
        assert!((0..1000).all(|id| set_of(&locks, id).is_some() == (id < locked)), "after the rollback to {mark}");
    }
}

#[test]
fn the_locks_of_a_commit_under_way_outlive_their_node() {
    let mut locks = Locks::new();
    let waiter = RequestKey { owner: ClientId(2).itself(), ..asked(2) };
    assert_eq!([locks.take(1, row(1), Update), locks.0.ask(waiter, row(1), Update, Policy::Wait)], [Granted, Waits]);
    locks.0.begin_commit(owner(1));
    locks.0.close(NODE);
    assert_eq!(locks.events(), "");
    locks.0.end_commit(owner(1), false);
    assert_eq!(locks.events(), "granted 0");
}

#[test]
fn a_session_has_no_more_advisory_locks_than_it_may() {
    let mut locks = Locks::new();
    assert!((0..ADVISORY_LOCKS_MAX as i64).all(|key| locks.take(1, advisory(key), Exclusive) == Granted));
    assert_eq!([locks.take(1, advisory(-1), Exclusive), locks.take(1, advisory(0), Share)], [Full, Granted]);
    assert_eq!(locks.take(2, advisory(-1), Exclusive), Granted);
}

#[test]
fn an_owner_whose_locks_are_forgotten_goes_on_waiting_and_never_has_its_locks_again() {
    let mut locks = Locks::new();
    assert_eq!([locks.take(1, row(1), Update), locks.take(2, row(2), Update)], [Granted, Granted]);
    assert_eq!([locks.take(1, row(2), Update), locks.take(3, row(1), Update)], [Waits, Waits]);
    locks.0.forget(owner(1));
    assert_eq!(locks.events(), "granted 3");
    assert_eq!(locks.end(2), "granted 1");
    assert!(!locks.0.has_its_locks(owner(1)) && locks.0.has_its_locks(owner(3)));
}

const OTHER: ClientId = ClientId(2);
/// A request of a transaction on another compute node.
const STRANGER: RequestKey = RequestKey { owner: OwnerId { client: OTHER, number: 20 }, request: 20, mark: 0 };

impl Locks {
    /// Creates a lock table whose keys are delegated to `NODE`.
    fn delegated() -> Locks {
        let mut locks = Locks::new();
        assert!(locks.0.delegate_keys(NODE));
        locks
    }

    /// Lets the other node wait for the delegated keys, as its first request for a row does.
    fn outwait_keys(&mut self) -> String {
        assert!(self.0.hides_keys_from(OTHER));
        assert_eq!(self.0.ask(STRANGER, ALL_KEYS, Exclusive, Policy::Outwait), Waits);
        self.events()
    }

    fn surrender_keys(&mut self) -> String {
        self.0.surrender(NODE, LockName::ALL_KEYS, vec![]);
        self.events()
    }
}

#[test]
fn keys_are_not_delegated_while_another_node_holds_rows_waits_or_commits() {
    let obstacles: [fn(&mut LockTable); 4] = [
        |table| assert_eq!(table.ask(STRANGER, row(7), ForKeyShare, Policy::Wait), Granted),
        |table| table.add_set(STRANGER, TableId(2), Update, &RowSet::from_iter([RowId(1)])),
        |table| assert_eq!(table.ask(STRANGER, T, AccessExclusive, Policy::Wait), Waits),
        |table| table.begin_commit(STRANGER.owner),
    ];
    for obstacle in obstacles {
        let mut locks = Locks::new();
        assert_eq!([locks.take(1, T, RowExclusive), locks.take(1, row(1), Update)], [Granted, Granted]);
        assert_eq!(locks.0.ask(STRANGER, U, AccessShare, Policy::Wait), Granted);
        obstacle(&mut locks.0);
        assert!(!locks.0.delegate_keys(NODE));
        locks.0.end_commit(STRANGER.owner, true);
        assert!(locks.0.delegate_keys(NODE));
    }
}

#[test]
fn another_node_waits_until_the_delegated_keys_are_reported() {
    let mut locks = Locks::delegated();
    assert!(locks.0.has_delegated_keys_to(NODE) && !locks.0.hides_keys_from(NODE) && !locks.0.delegate_keys(OTHER));
    assert_eq!(locks.outwait_keys(), "revoke 1");
    assert!(locks.0.is_revoking(false) && locks.0.list().is_empty());
    assert_eq!(locks.attempt(1, row(1), Update), Granted);
    assert_eq!(locks.surrender_keys(), "granted 20");
    assert!(!locks.0.hides_keys_from(OTHER) && !locks.0.is_revoking(false));
    assert_eq!([row(1), row(2)].map(|name| locks.0.ask(STRANGER, name, Update, Policy::NoWait)), [Busy, Granted]);
}

#[test]
fn a_commit_with_unreported_keys_hides_all_keys_until_it_is_decided() {
    for (is_committed, node_is_lost) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut locks = Locks::delegated();
        locks.0.pin_unreported_keys(owner(1));
        locks.0.begin_commit(owner(1));
        assert_eq!(locks.outwait_keys(), "revoke 1");
        if node_is_lost {
            locks.0.close(NODE);
        }
        assert_eq!(locks.surrender_keys(), "");
        locks.0.end_commit(owner(1), is_committed);
        assert_eq!(locks.events(), "granted 20");
        assert!(!locks.0.hides_keys_from(OTHER));
    }
}

#[test]
fn keys_are_not_delegated_to_a_node_that_has_forgotten_a_commit_in_flight() {
    let mut locks = Locks::new();
    assert_eq!(locks.take(1, row(1), Delete), Granted);
    locks.0.begin_commit(owner(1));
    locks.end(1);
    assert!(!locks.0.delegate_keys(NODE));
    locks.0.end_commit(owner(1), false);
    assert!(locks.0.delegate_keys(NODE));
}

#[test]
fn a_reclaim_replaces_the_delegation_by_the_keys_that_the_node_has_granted() {
    let mut locks = Locks::delegated();
    locks.0.pin_unreported_keys(owner(1));
    locks.0.begin_commit(owner(1));
    assert_eq!(locks.outwait_keys(), "revoke 1");
    let claim = |number: u64, has_keys| {
        let mut claim = Claim { owner: owner(number), session: Session::default(), holds: vec![(0, row(number), Update)], sets: vec![] };
        claim.keep_local_locks(has_keys);
        claim
    };
    locks.0.reclaim(NODE, vec![claim(1, true), claim(2, true), claim(3, false)]);
    assert!(!locks.0.has_delegated_keys_to(NODE));
    locks.0.end_commit(owner(1), false);
    assert_eq!(locks.events(), "granted 20");
    assert_eq!([1, 2, 3].map(|hash| locks.0.ask(STRANGER, row(hash), Update, Policy::NoWait)), [Busy, Busy, Granted]);
}
