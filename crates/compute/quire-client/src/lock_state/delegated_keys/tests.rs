#![allow(clippy::unwrap_used)]

use LockMode::{Delete, ForKeyShare, ForShare, Insert, Update};
use Policy::{NoWait, Skip, Wait};
use quire_types::{Lsn, RowSet, TableId};
use tokio::sync::oneshot;

use super::*;
use crate::lock_state::connection::LockConnections;

/// The answer of a node that cannot decide a request by itself.
const LEADER: &str = "leader";

fn key(hash: u64, mode: LockMode) -> Lock {
    (LockName::Key(TableId(1), hash), mode)
}

/// A compute node with the delegation and the transactions 1 to 4.
struct Node {
    locks: LockConnections,
    /// The channel for the end of each transaction's last wait.
    waits: BTreeMap<u64, oneshot::Receiver<(v1::LockAnswer, Option<Lsn>)>>,
}

impl Node {
    fn new() -> Node {
        let mut connection = Connection::new(1, true);
        connection.note_delegation(0, true);
        connection.owners.extend((1..=4).map(|number| (number, Owner::new(v1::LockOwner { number, ..Default::default() }))));
        let locks = LockConnections::default();
        *locks.current.lock() = Some(connection);
        Node { locks, waits: BTreeMap::new() }
    }

    fn with<T>(&self, change: impl FnOnce(&mut Connection, &AtomicU64) -> T) -> T {
        change(self.locks.current.lock().as_mut().unwrap(), &self.locks.numbers)
    }

    fn change(&self, number: u64, change: impl FnOnce(&mut Owner)) {
        self.with(|connection, _| change(connection.owners.get_mut(&number).unwrap()));
    }

    /// Returns the node's answer: the status, the number of settled locks, and the skipped ones. SKIP LOCKED wants one lock.
    fn take(&mut self, number: u64, policy: Policy, locks: &[Lock]) -> String {
        let take = v1::TakeLocks {
            request: 100 + number,
            owner: Some(v1::LockOwner { number, ..Default::default() }),
            locks: locks.iter().map(|lock| (*lock).into()).collect(),
            policy: policy.into(),
            enough: 1,
            ..Default::default()
        };
        let (ended, wait) = oneshot::channel();
        self.waits.insert(number, wait);
        let answer = self.with(|connection, _| {
            connection.events.insert(take.request, ended);
            connection.take_keys(&take, locks)
        });
        answer.map_or(LEADER.to_string(), |answer| format!("{:?} {} {:?}", answer.status(), answer.done, answer.skipped))
    }

    fn hold(&mut self, number: u64, lock: Lock) {
        assert_eq!(self.take(number, Wait, &[lock]), "Done 1 []");
    }

    fn wait(&mut self, number: u64, lock: Lock) {
        assert_eq!(self.take(number, Wait, &[lock]), "Queued 0 []");
    }

    /// Returns the transactions whose waits have ended since the last call.
    fn woken(&mut self) -> Vec<u64> {
        self.waits.iter_mut().filter_map(|(number, wait)| wait.try_recv().ok().map(|_| *number)).collect()
    }

    fn end(&mut self, number: u64) -> Vec<u64> {
        self.with(|connection, numbers| connection.end(numbers, number));
        self.woken()
    }

    /// Returns the next message to the leader, after the leader has revoked the delegation.
    fn revoked(&self) -> v1::LockOperations {
        self.with(|connection, _| connection.revoked.push(LockName::ALL_KEYS));
        self.message()
    }

    fn message(&self) -> v1::LockOperations {
        self.locks.next_message().unwrap()
    }
}

/// Describes the operations of a message, such as "1 Skip [Update], surrender 0".
fn text(message: &v1::LockOperations) -> String {
    let mode = |lock: &v1::Lock| Lock::try_from(lock).unwrap().1;
    let text = |operation: &v1::LockOperation| match operation.operation.as_ref().unwrap() {
        Operation::Take(take) => {
            format!("{} {:?} {:?}", take.owner.unwrap().number, take.policy(), take.locks.iter().map(mode).collect::<Vec<_>>())
        }
        Operation::Surrender(surrender) => format!("surrender {}", surrender.table),
        Operation::End(number) => format!("end {number}"),
        other => format!("{other:?}"),
    };
    message.operations.iter().map(text).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_key_goes_to_its_waiters_in_their_order_without_a_message() {
    let mut node = Node::new();
    node.hold(1, key(7, Update));
    node.wait(4, key(7, Update));
    node.wait(2, key(7, ForShare));
    node.wait(3, key(7, ForShare));
    assert_eq!([node.end(1), node.end(4), node.end(2), node.end(3)], [vec![4], vec![2, 3], vec![], vec![]]);
    assert_eq!(text(&node.message()), "");
}

#[test]
fn free_keys_are_granted_all_or_none_and_reported() {
    let mut node = Node::new();
    node.hold(1, key(7, Update));
    let take = |locks: &[Lock]| node.with(|connection, _| connection.take_free_keys(2, 0, locks));
    assert!(!take(&[key(6, Delete), key(7, Update)]));
    assert!(!take(&[key(6, Delete), (LockName::Table(TableId(1)), LockMode::Share)]));
    assert!(take(&[key(8, Update)]));
    assert_eq!(text(&node.revoked()), "1 Skip [Update], 2 Skip [Update], surrender 0");
    assert!(!take(&[key(9, Update)]));
}

#[test]
fn a_waiter_outlasts_all_holders_of_a_shared_mode() {
    let mut node = Node::new();
    node.hold(1, key(7, ForKeyShare));
    node.hold(2, key(7, ForKeyShare));
    node.wait(3, key(7, Delete));
    assert_eq!([node.end(1), node.end(2)], [vec![], vec![3]]);
}

#[test]
fn a_request_stops_or_skips_at_a_held_key() {
    let mut node = Node::new();
    node.hold(1, key(7, Update));
    assert_eq!(node.take(2, NoWait, &[key(6, Update), key(7, Update)]), "Busy 1 []");
    assert_eq!(node.take(3, Skip, &[6, 7, 8, 9].map(|hash| key(hash, Update))), "Done 3 [0, 1]");
    assert_eq!(node.take(4, Wait, &[key(9, Update), key(8, Update)]), "Queued 1 []");
}

#[test]
fn the_leader_decides_what_the_node_cannot_know() {
    let doubts: [fn(&mut Owner); 4] = [
        |owner| owner.has_unknown_keys = true,
        |owner| _ = owner.sets.insert((0, TableId(1), Update), RowSet::default()),
        |owner| owner.asking = vec![(LockName::RowSet(TableId(1), 0), Update)],
        |owner| owner.reserved.add(key(7, Insert), 0),
    ];
    for doubt in doubts {
        let mut node = Node::new();
        node.change(1, doubt);
        assert_eq!(node.take(2, Wait, &[key(7, Update)]), LEADER);
    }
    let mut node = Node::new();
    assert_eq!(node.take(1, Wait, &[(LockName::Table(TableId(1)), LockMode::Share)]), LEADER);
    assert_eq!(node.take(1, Policy::Outwait, &[key(7, Update)]), LEADER);
    assert_eq!(node.take(1, Wait, &(0..=HELD_MAX as u64).map(|hash| key(hash, Update)).collect::<Vec<_>>()), LEADER);
}

#[test]
fn a_key_that_the_leader_may_be_granting_is_not_free() {
    let doubts: [fn(&mut Owner); 2] = [|owner| owner.asking = vec![key(7, Update)], |owner| owner.locks_keys_at_commit = true];
    for doubt in doubts {
        let mut node = Node::new();
        node.change(1, doubt);
        assert_eq!(node.take(2, NoWait, &[key(7, Update)]), LEADER);
        node.wait(2, key(7, Update));
        assert_eq!(node.end(1), [2]);
    }
}

#[test]
fn the_report_has_inserters_then_other_holders_then_reservations_then_waits() {
    let mut node = Node::new();
    node.hold(2, key(7, Insert));
    node.hold(1, key(7, Update));
    node.change(1, |owner| {
        owner.reserved.add(key(8, Insert), 0);
        owner.has_unsent_reservations = true;
    });
    node.wait(4, key(7, Delete));
    node.wait(3, key(7, ForShare));
    let report = "2 Skip [Insert], 1 Skip [Update], 3 Skip [], 4 Skip [], 1 Skip [Insert], 4 Wait [Delete], 3 Wait [ForShare], surrender 0";
    assert_eq!(text(&node.revoked()), report);
    assert_eq!(node.take(2, Wait, &[key(9, Update)]), LEADER);
    assert!(node.end(1).is_empty(), "the leader ends these waits");
    assert_eq!(text(&node.message()), "end 1");
}

#[test]
fn a_transaction_that_has_released_its_keys_is_reported_and_reclaimed() {
    let released = || {
        let mut node = Node::new();
        node.hold(1, key(7, Delete));
        node.change(1, |owner| owner.held.clear());
        node
    };
    assert_eq!(text(&released().revoked()), "1 Skip [], surrender 0");
    let reclaim = released().with(|connection, numbers| connection.reclaim(numbers, v1::Leadership::default()));
    assert_eq!(reclaim.claims.iter().map(|claim| claim.owner.unwrap().number).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_long_wait_goes_on_at_the_leader_whose_answer_may_end_it() {
    let mut node = Node::new();
    node.hold(1, key(7, Update));
    node.wait(2, key(7, Update));
    assert!(node.with(|connection, numbers| !connection.wait_at_leader(numbers, 1) && connection.wait_at_leader(numbers, 2)));
    node.end(1);
    let message = node.message();
    assert_eq!((text(&message).as_str(), message.wants_keys), ("1 Skip [Update], 2 Skip [], 2 Wait [Update], surrender 0, end 1", true));
    for (status, woken) in [(Status::Queued, vec![]), (Status::Done, vec![2])] {
        let answers = vec![v1::LockAnswer { request: 102, status: status.into(), ..Default::default() }];
        node.locks.answered(&message, Some((v1::LockAnswers { answers, delegates_keys: false }, Lsn(1))));
        assert_eq!(node.woken(), woken);
    }
}

#[test]
fn keys_count_as_reported_only_after_the_answer_and_while_attached() {
    let node = Node::new();
    let is_reported = || node.with(|connection, _| connection.has_reported_keys());
    assert!(!is_reported());
    let message = node.revoked();
    assert!(!is_reported());
    node.locks.answered(&message, Some((v1::LockAnswers::default(), Lsn(1))));
    assert!(is_reported());
    node.locks.answered(&message, None);
    assert!(!is_reported());
}

#[test]
fn the_keys_of_an_undecided_commit_go_to_the_leader() {
    let mut node = Node::new();
    node.hold(1, key(7, Delete));
    node.wait(2, key(7, ForKeyShare));
    node.change(1, |owner| (owner.is_committing, owner.is_remote) = (true, true));
    assert!(node.end(1).is_empty());
    node.with(|connection, _| connection.note_delegation(0, true));
    assert_eq!(node.take(3, Wait, &[key(7, ForKeyShare)]), LEADER, "the answer to an earlier message delegates nothing");
    assert_eq!(text(&node.message()), "1 Skip [Delete], 2 Skip [], 2 Wait [ForKeyShare], surrender 0, end 1");
}

#[test]
fn an_unused_delegation_is_returned_once() {
    let mut node = Node::new();
    let returns = |node: &Node| node.with(|connection, numbers| connection.return_idle_keys(numbers));
    assert!(!returns(&node));
    node.hold(1, key(7, Update));
    assert_eq!([returns(&node), returns(&node), returns(&node)], [false, true, false]);
    let message = node.message();
    assert_eq!((text(&message).as_str(), message.wants_keys), ("1 Skip [Update], surrender 0", false));
}
