//! A compute node that writes alone reuses its snapshot and grants its own locks. Neither a visitor nor a fault may reveal that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use quire_client::{LockSession, NotificationSubscription, StorageClient, WantedLock};
use quire_kit::{clock, random, task};
use quire_types::{Commit, FIRST_DATABASE, LockMode, LockName, Lsn, Notification, Outcome};

use super::compute;
use super::group::Group;
use super::ledger::{self, Ledger};
use super::network::{Name, Network};
use super::story::{any, pause};
use crate::two_columns::T;

const BYTES_PER_SECOND: u64 = 1200 << 20;
const WRITER: Name = 100;
const VISITOR: Name = 101;
/// The writer has more sessions than there are keys, so that its transactions meet.
const SESSIONS: usize = 3;
const KEYS: u64 = 2;
/// The longest time for which a transaction holds its key before it commits.
const HOLDS: Duration = Duration::from_millis(8);
/// The longest pause between the transactions of a session. It is shorter than the writer lease.
const BETWEEN: Duration = Duration::from_millis(30);
/// A time within which a failover is over, with its grace period.
const SETTLES: Duration = Duration::from_secs(3);
/// The duration of a cut that costs the writer its locks.
const CUT: Duration = Duration::from_secs(5);
/// The time limit for anything that must happen. A leader that has just voted for another grants no lease for ten seconds.
const PATIENCE: Duration = Duration::from_secs(30);
/// The number of keys that the writer takes without a request before each visit.
const GRANTS_AT_ONCE: usize = 10;

#[derive(Clone, Copy, Debug)]
enum Visit {
    Read,
    /// Reads all the time, until the writer has worked without the leader meanwhile.
    KeepReading,
    Write,
    Listen,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    StoppedLeader,
    KilledLeader,
    IsolatedLeader,
    CutOffWriter,
}

/// The oracle, which all sessions share.
#[derive(Clone)]
struct Oracle {
    writer: StorageClient,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The last LSN that any client has learned of.
    known: Lsn,
    /// Whether each key is held by a transaction that has not sent its commit.
    is_held: [bool; KEYS as usize],
    /// For each acknowledged commit, by its key and LSN, the LSN of the view that came with the lock.
    commits: BTreeMap<(u64, Lsn), Lsn>,
    refusals: Vec<Outcome>,
    /// The number of keys that were taken without a request, which needs both the lease and the delegation.
    grants_at_once: usize,
    waits: usize,
    notifications: usize,
    is_over: bool,
}

impl Oracle {
    /// Records that a client knows of a commit. From now on, no snapshot may lack it.
    fn learn(&self, lsn: Lsn) {
        let leased = self.writer.leased_view().map(|view| view.lsn);
        assert!(leased.is_none_or(|leased| leased >= lsn), "a client knows of {lsn} in spite of a lease on {leased:?}");
        let mut state = self.state.lock();
        state.known = state.known.max(lsn);
    }

    /// Takes and checks a snapshot. Returns `None` if storage is out of reach.
    async fn read(&self, client: &StorageClient) -> Option<Lsn> {
        let known = self.state.lock().known;
        let lsn = client.snapshot().await.ok()?.lsn;
        assert!(lsn >= known, "a snapshot of {lsn} lacks {known}");
        self.learn(lsn);
        Some(lsn)
    }

    /// Commits a change of a key that only its lock protects. Returns `None` if the transaction is not known to have committed.
    async fn write(&self, client: &StorageClient, key: u64, notifications: Vec<Notification>) -> Option<Lsn> {
        let (locks, wanted) = (client.transaction_locks(LockSession::new(0)), [WantedLock::new(LockName::Key(T, key), LockMode::Update)]);
        let mut taking = Box::pin(locks.take(&wanted, compute::waiting()));
        let at_once = taking.as_mut().now_or_never();
        let is_at_once = at_once.is_some();
        let taken = match at_once {
            Some(taken) => taken.ok()?,
            None => taking.await.ok()?,
        };
        // Below feature level 7 a request succeeds without locking.
        let snapshot = if taken.has_waited { self.read(client).await } else { taken.has_asked.then_some(taken.since) }?;
        if locks.has_lost_locks() {
            return None;
        }
        locks.need_at_commit();
        {
            let mut state = self.state.lock();
            assert!(!std::mem::replace(&mut state.is_held[key as usize], true), "two hold key {key}");
            state.grants_at_once += usize::from(is_at_once);
            state.waits += usize::from(taken.has_waited);
        }
        pause(HOLDS).await;
        self.state.lock().is_held[key as usize] = false;
        let outcome = Box::pin(compute::commit(client, Commit { snapshot, notifications, ..ledger::one_row() }, Some(&locks))).await?;
        let Some(lsn) = outcome.committed() else {
            self.state.lock().refusals.push(outcome);
            return None;
        };
        self.learn(lsn);
        self.state.lock().commits.insert((key, lsn), snapshot);
        Some(lsn)
    }

    /// Runs the transactions of one of the writer's sessions.
    async fn run_session(self) {
        while !self.state.lock().is_over {
            Box::pin(self.write(&self.writer, random::below(KEYS), vec![])).await;
            self.read(&self.writer).await;
            pause(BETWEEN).await;
        }
    }

    /// Waits until the writer works without the leader.
    async fn await_delegation(&self) {
        self.state.lock().grants_at_once = 0;
        let began = clock::now();
        while self.state.lock().grants_at_once < GRANTS_AT_ONCE {
            assert!(clock::since(began) < PATIENCE, "the writer gets no lease or no keys");
            pause(BETWEEN).await;
        }
    }

    async fn read_beside_delegation(&self, visitor: &StorageClient) {
        let reading = async {
            loop {
                self.read(visitor).await;
                pause(HOLDS).await;
            }
        };
        let writing = async {
            clock::sleep(SETTLES).await;
            self.await_delegation().await;
        };
        tokio::select! {
            biased;
            () = writing => {}
            _ = reading => {}
        }
    }

    /// Lets the writer notify the visitor, who thereby learns of the commit.
    async fn notify(&self, mut listening: NotificationSubscription) {
        let hearing = async {
            // A new leader may not remember the notifications since the subscription began.
            while let Ok((lsn, notifications)) = listening.next().await {
                if !notifications.is_empty() {
                    self.learn(lsn);
                    self.state.lock().notifications += 1;
                    break;
                }
            }
        };
        let notification = Notification { database: FIRST_DATABASE.0, channel: "news".to_string(), payload: String::new(), pid: 0 };
        let (heard, committed) =
            tokio::join!(biased; Box::pin(clock::timeout(PATIENCE, hearing)), Box::pin(self.write(&self.writer, 0, vec![notification])));
        assert!(heard.is_ok() || committed.is_none(), "the notification at {committed:?} does not arrive");
    }
}

/// Lets the writer work alone until it has the lease and the keys, and then has a visit and a fault happen at about the same time.
async fn play_round(group: &mut Group, oracle: &Oracle, visitor: &StorageClient, visit: Visit, fault: Option<Fault>) {
    oracle.read(visitor).await.expect("the group is whole");
    let listening = visitor.listening().unwrap();
    oracle.await_delegation().await;
    let (network, leader) = (group.network.clone(), group.leader().expect("somebody leads"));
    let trouble = async {
        let Some(fault) = fault else { return };
        pause(HOLDS).await;
        match fault {
            Fault::StoppedLeader => group.stop(leader).await,
            Fault::KilledLeader => group.kill(leader, None),
            Fault::IsolatedLeader => network.isolate(leader, &[group.names(), vec![WRITER, VISITOR]].concat()),
            Fault::CutOffWriter => network.isolate(WRITER, &group.names()),
        }
        clock::sleep(if fault == Fault::CutOffWriter { CUT } else { SETTLES }).await;
        group.heal().await;
    };
    let visiting = async {
        pause(2 * HOLDS).await;
        match visit {
            Visit::Read => assert!(oracle.read(visitor).await.is_some(), "{fault:?}: the visitor cannot read"),
            Visit::KeepReading => Box::pin(oracle.read_beside_delegation(visitor)).await,
            Visit::Write => assert!(Box::pin(oracle.write(visitor, 0, vec![])).await.is_some(), "{fault:?}: the visitor cannot write"),
            Visit::Listen => Box::pin(oracle.notify(listening)).await,
        }
    };
    tokio::join!(biased; Box::pin(trouble), Box::pin(visiting));
    group.gather().await;
}

/// Sessions on one compute node contend for keys. Now and then another node reads, writes or listens, and the leader or the writer fails.
pub(super) async fn tell() {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let (writer, visitor) = (compute::start(&network, WRITER), compute::start(&network, VISITOR));
    Ledger::begin(&writer).await;
    let oracle = Oracle { writer, state: Arc::default() };
    let sessions: Vec<_> = (0..SESSIONS).map(|_| task::spawn("session", oracle.clone().run_session())).collect();

    let visits = [Visit::Read, Visit::KeepReading, Visit::Write, Visit::Listen];
    let of_leaders = [Fault::StoppedLeader, Fault::KilledLeader, Fault::IsolatedLeader].map(|fault| (any(&visits), Some(fault)));
    for (visit, fault) in visits.map(|visit| (visit, None)).into_iter().chain(of_leaders) {
        Box::pin(play_round(&mut group, &oracle, &visitor, visit, fault)).await;
        let refusals = std::mem::take(&mut oracle.state.lock().refusals);
        assert!(refusals.is_empty(), "{visit:?}, {fault:?}: no lock is lost, and yet {refusals:?}");
    }
    for visit in [Visit::Read, Visit::KeepReading, Visit::Write] {
        Box::pin(play_round(&mut group, &oracle, &visitor, visit, Some(Fault::CutOffWriter))).await;
    }

    oracle.await_delegation().await;
    oracle.state.lock().is_over = true;
    for session in sessions {
        if let Err(error) = clock::timeout(PATIENCE, session).await.expect("a waiter is never woken") {
            std::panic::resume_unwind(error.into_panic());
        }
    }
    for key in 0..KEYS {
        let written = clock::timeout(PATIENCE, Box::pin(oracle.write(&visitor, key, vec![]))).await;
        assert!(written.is_ok_and(|lsn| lsn.is_some()), "key {key} is never released");
    }
    let State { commits, waits, notifications, .. } = &*oracle.state.lock();
    for ((key, before), ((next_key, lsn), seen)) in commits.keys().zip(commits.iter().skip(1)) {
        assert!(key != next_key || before <= seen, "the commit at {lsn} has locked key {key} at {seen}, and lacks {before}");
    }
    assert!(*waits > 0 && *notifications > 0, "{waits} waits, {notifications} notifications");
}
