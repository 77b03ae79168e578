//! What happens in one simulation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quire_client::MembershipChange;
use quire_kit::{clock, random, task};
use quire_storage::simulation::{self, State};
use quire_storage::{RestoreOptions, RestoreTarget};
use quire_types::{Lsn, NodeId};

use super::compute;
use super::cures::Cure;
use super::disk::Damage;
use super::group::Group;
use super::ledger::{self, History, Ledger};
use super::network::{Name, Network, address};
use crate::two_columns::{Rows, T};

/// The bandwidths of simulated network links in bytes per second: 10 Gbit/s, 1 Gbit/s, and a slow one.
const RATES: [u64; 3] = [1200 << 20, 120 << 20, 12 << 20];
const CLIENTS: Name = 4;
/// The number of additional simulated clients whose transactions wait for each other's locks.
const LOCKING_CLIENTS: Name = 4;
/// The number of additional simulated clients whose serializable transactions read ranges.
const RANGE_CLIENTS: Name = 3;
const VOTERS_MIN: usize = 3;
const VOTERS_MAX: usize = 5;
/// The address of the first client in the simulated network.
const FIRST_CLIENT: Name = 100;
const ADMIN: Name = 99;
/// The longest pause between two faults that the simulation injects.
const PAUSE: Duration = Duration::from_secs(3);

/// The time limit for a pending membership change to end.
const CHANGED_WITHIN: Duration = Duration::from_secs(60);
/// The longest gap between commits during a leadership transfer in a healthy group.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Runs the simulation, optionally with one safeguard disabled, and returns its events.
pub(super) async fn tell(without: Option<Cure>, has_locks: bool) -> Vec<String> {
    let network = Network::new(any(&RATES), without);
    let mut group = Group::new(network.clone());
    // Only a leader that forgets no lock lets the log list connections.
    group.forget_locks_percent = if has_locks { any(&[0, 5]) } else { 0 };
    for name in group.names() {
        group.start(name).await;
    }
    let client = compute::start(&network, FIRST_CLIENT);
    let ledger = Ledger::begin(&client).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let mut clients: Vec<_> = (1..=if has_locks { CLIENTS + LOCKING_CLIENTS + RANGE_CLIENTS } else { CLIENTS })
        .map(|number| {
            let client = compute::start(&network, FIRST_CLIENT + number);
            let (ledger, is_over) = (ledger.clone(), is_over.clone());
            task::spawn("client", async move {
                while !is_over.load(Ordering::Relaxed) {
                    if number <= CLIENTS {
                        ledger.transact(&client).await;
                    } else if number <= CLIENTS + LOCKING_CLIENTS {
                        Box::pin(ledger.transact_with_lock(&client)).await;
                    } else {
                        Box::pin(ledger.transact_in_range(&client)).await;
                    }
                    clock::sleep(Duration::from_millis(random::below(200))).await;
                }
            })
        })
        .collect();

    let mut change = None;
    for _ in 0..random::below(25) {
        match random::below(10) {
            0 => change = change_members(&mut group, change).await,
            _ => happen(&mut group).await,
        }
        pause(PAUSE).await;
    }
    group.heal().await;
    if let Some(client) = clients.iter_mut().find(|client| client.is_finished()) {
        // It says more than what comes of it.
        client.await.expect("a client has seen something wrong");
    }
    if let Some(change) = change {
        clock::timeout(CHANGED_WITHIN, change.asking).await.expect("the members do not become what was wished for").unwrap();
    }
    group.gather().await;
    pass_the_lead(&mut group, &ledger).await;

    is_over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
    group.compare().await;
    let history = ledger.history(&client).await;
    assert_eq!(history.check_locked_keys() > 0, has_locks, "transactions with locks commit");
    assert_eq!(history.check_ranges() > 0, has_locks, "transactions that read a range commit beside other writers");
    let expected = history.rows(Lsn(u64::MAX));
    let objects = group.bucket.objects();
    for name in group.names() {
        check(&format!("node {name}"), &expected, &ledger::read(&group.node(name).state(), T, &objects).await);
    }
    restore(&group, ledger.log(), &history, Lsn(1)).await;
    network.trace()
}

pub(super) fn check(who: &str, expected: &Rows, rows: &Rows) {
    let other = expected.iter().zip(rows).find(|(a, b)| a != b);
    assert!(expected == rows, "{who} has {} rows of {}, and first in another way {other:?}", rows.len(), expected.len());
}

/// Checks that the database and its earlier points, from `first` on, can be restored from the object store alone.
pub(super) async fn restore(group: &Group, log: String, history: &History, first: Lsn) {
    let node = group.node(group.names()[0]);
    group.archived().await;
    let lsn = node.state().view.lsn;
    let oldest = node.horizon().max(first);
    let earlier = Lsn(oldest.0 + random::below(lsn.0 - oldest.0 + 1));
    let objects = group.bucket.objects();
    for (place, target) in [("restored", RestoreTarget::Newest), ("earlier", RestoreTarget::Lsn(earlier))] {
        let data_dir = group.place(place);
        let log = Some(log.clone());
        let options =
            RestoreOptions { object_store: String::new(), data_dir: data_dir.clone(), log, target, old_is_gone: false, log_store: None };
        let restored = simulation::restore(objects.clone(), options).await.unwrap();
        assert!(restored.lsn >= lsn || target == RestoreTarget::Lsn(restored.lsn), "{restored:?}, and {lsn} was in the archive");
        let rows = ledger::read(&State::open(&data_dir), T, &objects).await;
        check(&format!("what was restored to {}", restored.lsn), &history.rows(restored.lsn), &rows);
    }
}

/// Applies one random event, such as a crash, a restart or a network cut, to the simulated group of storage nodes. Earlier events stay in
/// effect.
pub(super) async fn happen(group: &mut Group) {
    let name = any(&group.names());
    match random::below(104) {
        0..50 if group.runs(name) => {
            let damage = any_damage(group, name);
            group.kill(name, damage);
        }
        50..60 if group.runs(name) => group.stop(name).await,
        0..60 => group.start(name).await,
        60..75 => {
            let other = any(&group.names());
            group.network.cut(name, other);
            if random::below(2) == 0 {
                group.network.cut(other, name);
            }
        }
        75..85 => group.network.mend(),
        85..92 => group.bucket.trouble(random::below(2) == 0),
        92..100 => group.fill(name, random::below(2) == 0),
        100.. => forget(group).await,
    }
}

/// Simulates a node that loses part of its log. Some nodes are down while the others commit; they then form a majority with only the
/// damaged node. No node may lead before the rest is back.
async fn forget(group: &mut Group) {
    group.heal().await;
    pause(2 * PAUSE).await;
    let mut names = group.voters();
    let forgets = names.remove(random::below(names.len() as u64) as usize);
    if names.iter().any(|name| !group.runs(*name)) || !group.may_forget(forgets) {
        return;
    }
    let away = names.split_off(names.len() - names.len() / 2);
    away.iter().for_each(|name| group.kill(*name, None));
    pause(PAUSE).await;
    group.kill(forgets, Some(Damage::Changed));
    names.iter().for_each(|name| group.kill(*name, None));
    for name in away.into_iter().chain([forgets]) {
        group.start(name).await;
    }
    pause(2 * PAUSE).await;
    for name in names {
        group.start(name).await;
    }
}

/// A requested membership change, and the nodes that it removes.
struct Change {
    asking: task::JoinHandle<()>,
    goes: Option<Name>,
}

/// Randomly adds, removes or replaces nodes, including a learner. Does nothing while the last change is in progress.
async fn change_members(group: &mut Group, last: Option<Change>) -> Option<Change> {
    if let Some(last) = last {
        if !last.asking.is_finished() {
            return Some(last);
        }
        last.asking.await.unwrap();
        last.goes.into_iter().for_each(|gone| group.take_away(gone));
    }
    let voters = group.voters();
    let reader = group.names().into_iter().find(|name| !voters.contains(name));
    let (comes, goes, readers) = match (random::below(4), reader) {
        (0, _) if voters.len() < VOTERS_MAX => (true, None, false),
        (1, _) if voters.len() > VOTERS_MIN => (false, Some(any(&voters)), false),
        (2, None) => (true, None, true),
        (2, Some(reader)) => (false, Some(reader), false),
        _ => (true, Some(any(&voters)), false),
    };
    let mut wish = MembershipChange { add: vec![], remove: goes.into_iter().map(|name| NodeId(name.into())).collect(), readers };
    if comes {
        let node = group.start_another(!readers).await;
        wish.add.push((NodeId(node.into()), address(node).to_string()));
    }
    group.network.note(format_args!("change {wish:?}"));
    let admin = compute::start(&group.network, ADMIN);
    Some(Change { asking: task::spawn("admin", async move { compute::change_members(&admin, &wish).await }), goes })
}

/// Chooses the damage to a killed process's disk. Only one node at a time may lose entries that it has acknowledged.
fn any_damage(group: &Group, name: Name) -> Option<Damage> {
    let damage = match random::below(10) {
        0..3 => Damage::Torn,
        3 => Damage::Lost,
        4..6 => Damage::Changed,
        _ => return None,
    };
    (damage == Damage::Torn || group.may_forget(name)).then_some(damage)
}

/// Stops the leader of a healthy group or fills its disk, and checks that commits continue.
async fn pass_the_lead(group: &mut Group, ledger: &Ledger) {
    pause(PAUSE).await;
    // The last faults may have left a grace period, for a connection whose node never learned that the log has listed it.
    let (before, began) = (ledger.committed(), clock::now());
    while ledger.committed() == before {
        assert!(clock::since(began) < 2 * PAUSE, "all is well again, and nobody gets a commit through");
        clock::sleep(PAUSE / 100).await;
    }
    let Some(leader) = group.leader() else { panic!("the group is whole and has no leader") };
    let stops = random::below(2) == 0;
    ledger.silence();
    if stops {
        group.stop(leader).await;
    } else {
        group.fill(leader, true);
    }
    clock::sleep(PAUSE).await;
    let silence = ledger.silence();
    assert!(silence < SILENCE_MAX, "node {leader} {}, and nobody commits for {silence:?}", if stops { "stops" } else { "is full" });
    group.heal().await;
    group.gather().await;
}

pub(super) async fn pause(longest: Duration) {
    clock::sleep(Duration::from_micros(random::below(longest.as_micros() as u64))).await;
}

pub(super) fn any<A: Copy>(of: &[A]) -> A {
    of[random::below(of.len() as u64) as usize]
}
