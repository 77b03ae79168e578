//! Locks of every kind survive the leader, and only a node that is cut off loses its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::{AdvisoryLock, LockOutcome, LockSession, SessionLocks, StorageClient, TransactionLocks, WantedLock};
use quire_kit::{clock, random, task};
use quire_storage::simulation::Safeguard;
use quire_types::{FIRST_DATABASE, LockMode, LockName, RowId, RowSet, TableId};

use super::compute;
use super::group::Group;
use super::ledger::Ledger;
use super::network::{Name, Network};
use super::story::{any, pause};

const BYTES_PER_SECOND: u64 = 1200 << 20;
const NODES: [Name; 3] = [100, 101, 102];
const WRITER: Name = 110;
const ROUNDS: usize = 8;
/// The longest time for which a lock is held between two confirmations.
const HOLDS: Duration = Duration::from_millis(1500);
/// A time within which a failover is over, with its grace period.
const SETTLES: Duration = Duration::from_secs(3);
/// A time after which the leader has expelled a connection whose stream was reset, and its node has not given up yet.
const EXPELLED_AFTER: Duration = Duration::from_millis(900);
/// The longest gap between commits while a leader fails and every compute node is well.
const SILENCE_MAX: Duration = Duration::from_millis(1200);

/// A lock that one session at a time may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Key,
    Table,
    Rows,
    Advisory,
}

const KINDS: [Kind; 4] = [Kind::Key, Kind::Table, Kind::Rows, Kind::Advisory];

enum Held {
    Transaction(TransactionLocks),
    Advisory(SessionLocks),
}

impl Held {
    /// Waits for the lock of a kind. Returns `None` if storage is out of reach.
    async fn take(client: &StorageClient, session: LockSession, kind: Kind) -> Option<Held> {
        let (locks, table) = (client.transaction_locks(session), TableId(1000 + kind as u32));
        let taken = match kind {
            Kind::Key => locks.take(&[WantedLock::new(LockName::Key(table, 1), LockMode::Update)], compute::waiting()).await,
            Kind::Table => locks.take(&[WantedLock::new(LockName::Table(table), LockMode::AccessExclusive)], compute::waiting()).await,
            Kind::Rows => locks.take_rows(table, &RowSet::from_iter([RowId(1), RowId(2)]), &[], LockMode::Update, compute::waiting()).await,
            Kind::Advisory => {
                let mut locks = client.session_locks(session).await.ok()?;
                let lock = AdvisoryLock { key: 1, is_pair: false, is_shared: false, database: FIRST_DATABASE.0 };
                assert_eq!(locks.take(lock, HOLDS).await.ok()?, LockOutcome::Taken);
                return Some(Held::Advisory(locks));
            }
        };
        taken.ok().map(|_| Held::Transaction(locks))
    }

    async fn confirm(&mut self) -> bool {
        match self {
            Held::Transaction(locks) => locks.confirm().await.unwrap_or(false),
            Held::Advisory(locks) => locks.confirm().await.is_ok(),
        }
    }
}

/// The oracle: who was granted each lock last, and who has been told of a loss.
#[derive(Default)]
struct Holders {
    /// For each kind, the pid of the session that was granted the lock last, until it releases the lock.
    granted: BTreeMap<Kind, i32>,
    told: BTreeSet<i32>,
    /// The sessions whose lock went to another while they were not told.
    passed: BTreeSet<i32>,
    /// The number of requests and confirmations that failed.
    failures: usize,
    grants: usize,
    last_pid: i32,
}

/// Takes, holds and releases one lock again and again, each time as a new session.
async fn hold(client: StorageClient, kind: Kind, holders: Arc<Mutex<Holders>>, is_over: Arc<AtomicBool>) {
    while !is_over.load(Ordering::Relaxed) {
        let pid = {
            let mut holders = holders.lock();
            holders.last_pid += 1;
            holders.last_pid
        };
        let Some(mut held) = Box::pin(Held::take(&client, LockSession::new(pid), kind)).await else {
            holders.lock().failures += 1;
            continue;
        };
        {
            let mut holders = holders.lock();
            let before = holders.granted.insert(kind, pid).filter(|before| !holders.told.contains(before));
            holders.passed.extend(before);
            holders.grants += 1;
        }
        pause(HOLDS).await;
        let mut is_confirmed = true;
        // The first confirmation may wait out a whole fault.
        for _ in 0..2 {
            let is_last = holders.lock().granted.get(&kind) == Some(&pid);
            is_confirmed &= Box::pin(held.confirm()).await;
            assert!(is_last || !is_confirmed, "two hold {kind:?}: session {pid} is confirmed after another was granted the lock");
        }
        {
            let mut holders = holders.lock();
            holders.failures += usize::from(!is_confirmed);
            holders.granted.retain(|_, holder| *holder != pid);
        }
        drop(held);
        pause(HOLDS / 10).await;
    }
}

/// Starts sessions on two compute nodes that contend for each kind of lock until `is_over`. A session panics if a lock has two holders.
pub(super) fn contend(network: &Network, is_over: &Arc<AtomicBool>) -> Vec<task::JoinHandle<()>> {
    let holders = Arc::new(Mutex::new(Holders::default()));
    let mut sessions = vec![];
    for name in &NODES[..2] {
        let client = compute::start(network, *name);
        sessions.extend(KINDS.map(|kind| task::spawn("session", hold(client.clone(), kind, holders.clone(), is_over.clone()))));
    }
    sessions
}

/// A series of faults of one kind.
#[derive(Clone, Copy)]
pub(super) enum Faults {
    Leaders,
    Cuts,
    Resets,
}

/// All series of faults, in the order of what they allow to go wrong.
pub(super) const ALL: &[Faults] = &[Faults::Leaders, Faults::Cuts, Faults::Resets];

/// Sessions on three compute nodes contend for each kind of lock during faults. No session may be confirmed after another got its lock.
pub(super) async fn tell(faults: &[Faults], without: Option<Safeguard>) -> Vec<String> {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    group.without = without;
    for name in group.names() {
        group.start(name).await;
    }
    let writer = compute::start(&network, WRITER);
    let ledger = Ledger::begin(&writer).await;
    let (holders, is_over) = (Arc::new(Mutex::new(Holders::default())), Arc::new(AtomicBool::new(false)));
    let mut sessions = vec![];
    for name in NODES {
        let (client, told) = (compute::start(&network, name), holders.clone());
        client.on_lost_locks(move |lost| told.lock().told.extend([lost.pid]));
        sessions.extend(KINDS.map(|kind| task::spawn("session", hold(client.clone(), kind, holders.clone(), is_over.clone()))));
    }
    let (writing, goes_on) = (ledger.clone(), is_over.clone());
    sessions.push(task::spawn("writer", async move {
        while !goes_on.load(Ordering::Relaxed) {
            writing.transact_small(&writer).await;
            clock::sleep(HOLDS / 30).await;
        }
    }));

    for fault in faults {
        match fault {
            Faults::Leaders => Box::pin(fail_leaders(&mut group, &ledger, &holders)).await,
            Faults::Cuts => Box::pin(cut_nodes(&mut group, &holders)).await,
            Faults::Resets => Box::pin(reset_nodes(&mut group)).await,
        }
    }
    is_over.store(true, Ordering::Relaxed);
    for session in sessions {
        if let Err(error) = clock::timeout(10 * SETTLES, session).await.expect("a lock is never released") {
            std::panic::resume_unwind(error.into_panic());
        }
    }
    let grants = holders.lock().grants;
    assert!(grants > 5 * ROUNDS, "only {grants} locks were granted");
    network.trace()
}

/// Makes leaders fail. Nobody may notice more than a pause.
async fn fail_leaders(group: &mut Group, ledger: &Ledger, holders: &Mutex<Holders>) {
    let network = group.network.clone();
    for round in 0..ROUNDS {
        group.gather().await;
        pause(HOLDS).await;
        let Some(leader) = group.leader() else { continue };
        ledger.silence();
        let fault = random::below(4);
        match fault {
            0 => group.kill(leader, None),
            1 => group.stop(leader).await,
            2 => network.isolate(leader, &[group.names(), NODES.to_vec(), vec![WRITER]].concat()),
            // Neither follower answers or campaigns, as when both are stopped.
            _ => group.names().into_iter().for_each(|name| network.isolate(name, &group.names())),
        }
        clock::sleep(SETTLES).await;
        let silence = ledger.silence();
        assert!(fault == 3 || silence < SILENCE_MAX, "round {round}: after fault {fault} nobody commits for {silence:?}");
        group.heal().await;
        clock::sleep(SETTLES).await;
        let Holders { told, passed, failures, .. } = &*holders.lock();
        assert!(told.is_empty() && passed.is_empty() && *failures == 0, "round {round}, fault {fault}: {told:?}, {passed:?}, {failures}");
    }
}

/// Cuts compute nodes off while leaders die. A session must be told of its loss before another gets the lock.
async fn cut_nodes(group: &mut Group, holders: &Mutex<Holders>) {
    let network = group.network.clone();
    for _ in 0..ROUNDS {
        group.gather().await;
        pause(HOLDS).await;
        network.isolate(any(&NODES), &group.names());
        pause(2 * SETTLES).await;
        for _ in 0..1 + random::below(2) {
            let Some(leader) = group.leader() else { break };
            group.kill(leader, None);
            pause(HOLDS).await;
            group.start(leader).await;
        }
        group.heal().await;
        pause(SETTLES).await;
    }
    let passed = &holders.lock().passed;
    assert!(passed.is_empty(), "the sessions {passed:?} were not told before another was granted their lock");
}

/// Resets a compute node's connections until the leader has expelled it, and lets the node reach the next leader.
async fn reset_nodes(group: &mut Group) {
    for _ in 0..ROUNDS {
        group.gather().await;
        pause(HOLDS).await;
        group.network.refuse(any(&NODES));
        clock::sleep(EXPELLED_AFTER).await;
        group.leader().into_iter().for_each(|leader| group.kill(leader, None));
        group.heal().await;
        clock::sleep(SETTLES).await;
    }
}
