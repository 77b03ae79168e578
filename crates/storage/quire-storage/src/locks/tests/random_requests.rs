//! Random requests, also such as no compute node would send: none trips an assertion, and the table's records always agree.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const CLIENTS: [ClientId; 2] = [NODE, OTHER];
const TABLE: TableId = TableId(1);

/// An operation of the lock table. Its arguments are those of the [`Step`].
#[derive(Clone, Copy, Debug)]
enum Operation {
    Ask(Policy),
    Inherit,
    AddSet,
    OutwaitSet,
    Release,
    ReleaseSince,
    GiveUp,
    TimeOut,
    SearchDeadlock,
    Forget,
    Cache,
    Surrender,
    DelegateKeys,
    PinKeys,
    BeginCommit,
    EndCommit(bool),
    Reclaim,
    End,
    Close,
}

#[derive(Clone, Debug)]
struct Step {
    operation: Operation,
    asked: RequestKey,
    /// The session of the request's owner. Several owners may name the same one.
    session: u64,
    name: LockName,
    mode: LockMode,
}

fn any_operation() -> impl Strategy<Value = Operation> {
    use Operation::*;
    let of_locks = vec![Inherit, AddSet, OutwaitSet, Release, ReleaseSince, GiveUp, TimeOut, SearchDeadlock, SearchDeadlock, Forget];
    let of_nodes = vec![Cache, Surrender, DelegateKeys, PinKeys, BeginCommit, EndCommit(true), EndCommit(false), Reclaim, End, Close];
    prop_oneof![
        6 => Just(Ask(Policy::Wait)),
        1 => Just(Ask(Policy::NoWait)),
        1 => Just(Ask(Policy::Outwait)),
        5 => select(of_locks),
        3 => select(of_nodes),
    ]
}

fn any_request() -> impl Strategy<Value = RequestKey> {
    let owners = (select(CLIENTS.to_vec()), 1..4u64).prop_map(|(client, number)| OwnerId { client, number });
    (owners, 0..2u64).prop_map(|(owner, mark)| RequestKey { owner, request: 1, mark })
}

fn any_step() -> impl Strategy<Value = Step> {
    let names = select(vec![T, U, row(1), row(2), advisory(1)]);
    let modes = select(vec![AccessShare, RowExclusive, Share, Exclusive, AccessExclusive, ForShare, Update, Insert]);
    let parts = (any_operation(), any_request(), 0..6u64, names, modes);
    parts.prop_map(|(operation, asked, session, name, mode)| Step { operation, asked, session, name, mode })
}

fn take_step(table: &mut LockTable, step: &Step) {
    let Step { operation, asked, name, mode, .. } = *step;
    let RequestKey { owner, mark, .. } = asked;
    let session = Session { id: step.session, pid: 1 };
    let rows: RowSet = [RowId(step.session)].into_iter().collect();
    table.register_owner(owner, session);
    match operation {
        Operation::Ask(policy) => _ = table.ask(asked, name, mode, policy),
        Operation::Inherit => _ = table.inherit(asked, name, mode, step.session),
        Operation::AddSet => table.add_set(asked, TABLE, mode, &rows),
        Operation::OutwaitSet => {
            let set = table.conflicting_set(owner, (row(1), mode), |_| true);
            table.ask(asked, set.unwrap_or(ALL_KEYS), Exclusive, Policy::Outwait);
        }
        Operation::Release => table.release(owner, name, mode),
        Operation::ReleaseSince => table.release_since(owner, mark),
        Operation::GiveUp => table.give_up(owner),
        Operation::TimeOut => table.time_out(asked),
        Operation::SearchDeadlock => _ = table.search_deadlock(asked),
        Operation::Forget => table.forget(owner),
        Operation::Cache => _ = table.cache(owner.client, TABLE),
        Operation::Surrender => {
            let cached = if name == T { TABLE } else { LockName::ALL_KEYS };
            table.surrender(owner.client, cached, vec![(owner, mark, mode)]);
        }
        Operation::DelegateKeys => _ = table.delegate_keys(owner.client),
        Operation::PinKeys => table.pin_unreported_keys(owner),
        Operation::BeginCommit => table.begin_commit(owner),
        Operation::EndCommit(is_committed) => table.end_commit(owner, is_committed),
        Operation::Reclaim => {
            let claim = Claim { owner, session, holds: vec![(mark, name, mode)], sets: vec![(mark, TABLE, mode, rows)] };
            table.reclaim(owner.client, vec![claim]);
        }
        Operation::End => table.end(owner),
        Operation::Close => table.close(owner.client),
    }
}

/// Checks the whole table, which would cost too much for each request of a running node.
fn check_records(table: &LockTable) {
    let mut holds = vec![];
    let mut waits = vec![];
    for (name, lock) in &table.locks {
        assert!(!lock.holds.is_empty(), "{name:?} is kept although it is free");
        holds.extend(lock.holds.iter().map(|hold| (hold.owner, (hold.mark, *name, hold.mode))));
        for (place, wait) in lock.waits.iter().enumerate() {
            assert!(lock.blockers(*name, wait, place).next().is_some(), "{wait:?} waits for no owner");
            waits.push((wait.asked.owner, *name));
        }
    }
    holds.sort();
    waits.sort();
    let owners_holds = table.owners.iter().flat_map(|(id, owner)| owner.holds.iter().map(|held| (*id, *held)));
    assert_eq!(holds, owners_holds.collect::<Vec<_>>());
    let owners_waits = table.owners.iter().filter_map(|(id, owner)| Some((*id, owner.waits_for?)));
    assert_eq!(waits, owners_waits.collect::<Vec<_>>());
    for (session, owner) in &table.waiting {
        assert!(table.waits(*owner) && table.session(*owner).id == *session, "session {session} does not wait through {owner:?}");
    }
    let locked_sets = table.locks.keys().copied().filter(|name| matches!(name, LockName::RowSet(..)));
    assert!(locked_sets.eq(table.sets.keys().map(|(of, number)| LockName::RowSet(*of, *number))), "each set of rows has its lock");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]

    #[test]
    fn the_records_of_locks_and_owners_agree_after_any_requests(steps in prop::collection::vec(any_step(), 1..120)) {
        let mut table = LockTable::default();
        for step in &steps {
            take_step(&mut table, step);
            check_records(&table);
        }
    }
}
