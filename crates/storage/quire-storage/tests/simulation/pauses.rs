//! Compute nodes stand still at any point and go on. No transaction commits after a client was told that it has not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::{AdvisoryLock, LockHolder, LockOutcome, LockSession, Peer, PeerLoad, Peers, SessionLocks, StorageClient};
use quire_kit::simulation::Process;
use quire_kit::{Shutdown, clock, random, task};
use quire_types::{Commit, FIRST_DATABASE, Incarnation, Outcome, TxnId};

use super::compute;
use super::group::Group;
use super::ledger::{self, Ledger};
use super::network::{Name, Network};
use super::story::{any, pause};
use crate::two_columns::T;

const BYTES_PER_SECOND: u64 = 1200 << 20;
const NODES: [Name; 2] = [100, 101];
/// The proxy, which is never paused. Clients and the oracle ask through it.
const PROXY: Name = 110;
const ROUNDS: usize = 6;
/// The longest pause of a compute node: twice the time after which it is expelled.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The longest time for which a client waits for the answer to its commit.
const PATIENCE_MAX: Duration = Duration::from_secs(4);
/// The longest time that a node spends between two steps of its work.
const STEP_MAX: Duration = Duration::from_millis(200);
/// The key of the advisory lock under which numbers are drawn. Schedulers have random keys.
const NUMBERS: i64 = 1;

/// A protection that the nodes of a story can leave out, to show that the story then finds a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fence {
    /// A commit names its node's incarnation.
    Incarnation,
    /// The question for an outcome makes its answer final.
    FinalAnswer,
    /// A commit names the advisory lock under which it was made.
    Lock,
    /// The commit of a job's run names its scheduler's lock.
    Claim,
}

/// What the clients were told.
#[derive(Default)]
struct Told {
    /// The transactions that a client or a scheduler took for not committed, each with the fault that their commit would be.
    not_committed: Vec<(TxnId, &'static str)>,
    /// The number that each transaction has drawn under the lock.
    numbers: Vec<(TxnId, u64)>,
    /// For each scheduler's key, the transaction of its current run.
    runs: BTreeMap<i64, TxnId>,
}

#[derive(Clone)]
struct Node {
    process: Process,
    client: StorageClient,
    peers: Arc<Peers>,
    told: Arc<Mutex<Told>>,
    is_over: Shutdown,
    without: Option<Fence>,
}

fn advisory(key: i64) -> AdvisoryLock {
    AdvisoryLock { key, is_pair: false, is_shared: false, database: FIRST_DATABASE.0 }
}

fn empty(incarnation: Option<Incarnation>) -> Commit {
    Commit { writes: vec![], incarnation, ..ledger::one_row() }
}

impl Node {
    async fn start(network: &Network, name: Name, told: &Arc<Mutex<Told>>, is_over: &Shutdown, without: Option<Fence>) -> Node {
        let process = Process::new();
        let client = process.during(async { compute::start(network, name) }).await;
        let group = if name == PROXY { "" } else { "default" };
        let own = Peer { id: name.into(), name: name.to_string(), group: group.into(), address: format!("{name}:1"), ..Peer::default() };
        let peers = Arc::new(Peers::new(client.clone(), None, own));
        let reporting = peers.clone();
        process.spawn(async move { reporting.keep_reporting(PeerLoad::default, Default::default, |_| ()).await });
        peers.has_reported().await;
        Node { process, client, peers, told: told.clone(), is_over: is_over.clone(), without }
    }

    async fn lock(&self, key: i64) -> Option<SessionLocks> {
        let mut locks = self.client.session_locks(LockSession::new(1)).await.ok()?;
        (locks.take(advisory(key), PAUSE_MAX).await.ok()? == LockOutcome::Taken).then_some(locks)
    }

    /// Commits after the session has made sure of its lock, as a node does that is paused only then.
    async fn commit_under(&self, commit: Commit, holder: Option<LockHolder>, fence: Fence) -> Option<Outcome> {
        let locks = self.client.transaction_locks(LockSession::new(1));
        if self.without != Some(fence) {
            locks.rely_on(holder.expect("the log lists connections"));
        }
        pause(STEP_MAX).await;
        compute::commit(&self.client, commit, Some(&locks)).await
    }

    /// Inserts rows under an advisory lock, each with the number of rows before it.
    async fn draw_numbers(self) {
        while !self.is_over.is_triggered() {
            pause(STEP_MAX).await;
            let Some(mut held) = self.lock(NUMBERS).await else { continue };
            let Ok(view) = self.client.snapshot().await else { continue };
            let commit = ledger::one_row();
            self.told.lock().numbers.push((commit.txn_id, view.tables[&T].next_row_id.0));
            if held.confirm().await.is_ok() {
                self.commit_under(commit, held.holder(), Fence::Lock).await;
            }
        }
    }

    /// Runs a job again and again, under the lock of a scheduler.
    async fn run_jobs(self) {
        while !self.is_over.is_triggered() {
            let key = (random::u64() >> 1) as i64;
            let Some(mut held) = self.lock(key).await else { continue };
            while !self.is_over.is_triggered() && held.confirm().await.is_ok() {
                let commit = empty(None);
                self.told.lock().runs.insert(key, commit.txn_id);
                self.commit_under(commit, held.holder(), Fence::Claim).await;
            }
        }
    }

    /// Ends the runs of schedulers whose lock is free, as the other schedulers do.
    async fn fail_orphans(self) {
        while !self.is_over.is_triggered() {
            pause(STEP_MAX).await;
            let runs = self.told.lock().runs.clone();
            for (key, run) in runs {
                let Ok(mut locks) = self.client.session_locks(LockSession::new(2)).await else { continue };
                if locks.try_take(advisory(key)).await.is_ok_and(|outcome| outcome == LockOutcome::Taken) {
                    self.told.lock().runs.remove(&key);
                    self.note_answer(run, self.client.transaction_outcome(run).await.ok(), "a failed run commits");
                }
            }
        }
    }

    /// Sends commits through a compute node as this proxy's client. Without an answer in time, the client finds out in one of two ways.
    async fn pay_through(self, node: Node, asks_status: bool) {
        while !self.is_over.is_triggered() {
            let incarnation = node.client.incarnation().expect("the log is at its newest level");
            // The answer of a status call must be final by itself.
            let is_named = !asks_status && self.without != Some(Fence::Incarnation);
            let commit = empty(is_named.then_some(incarnation));
            let id = commit.txn_id;
            let client = node.client.clone();
            let committing = node.process.spawn(async move {
                pause(STEP_MAX).await;
                compute::commit(&client, commit, None).await
            });
            let patience = Duration::from_millis(random::below(PATIENCE_MAX.as_millis() as u64));
            if let Ok(Ok(Some(_))) = clock::timeout(patience, committing).await {
                continue;
            }
            if asks_status {
                let answer = match self.without {
                    Some(Fence::FinalAnswer) => self.client.transaction_outcome(id).await,
                    _ => self.client.final_outcome(id).await,
                };
                self.note_answer(id, answer.ok(), "a transaction commits after its status");
            } else if self.peers.expel(incarnation).await.is_ok() {
                self.note_answer(id, self.client.transaction_outcome(id).await.ok(), "an expelled node commits");
            }
        }
    }

    fn note_answer(&self, id: TxnId, answer: Option<Option<Outcome>>, fault: &'static str) {
        if answer.is_some_and(|outcome| outcome.is_none_or(|outcome| outcome.committed().is_none())) {
            self.told.lock().not_committed.push((id, fault));
        }
    }
}

/// Pauses compute nodes under load, also beside slow followers and a failing leader.
pub(super) async fn tell(without: Option<Fence>) -> Vec<String> {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let told = Arc::new(Mutex::new(Told::default()));
    let is_over = Shutdown::new();
    let proxy = Node::start(&network, PROXY, &told, &is_over, without).await;
    Ledger::begin(&proxy.client).await;
    let mut work = vec![task::spawn("fail orphans", proxy.clone().fail_orphans())];
    let mut nodes = vec![];
    for name in NODES {
        let node = Node::start(&network, name, &told, &is_over, without).await;
        while node.client.incarnation().is_none() {
            clock::sleep(STEP_MAX).await;
        }
        work.push(node.process.spawn(node.clone().draw_numbers()));
        work.push(node.process.spawn(node.clone().run_jobs()));
        work.extend([true, false].map(|asks_status| task::spawn("client", proxy.clone().pay_through(node.clone(), asks_status))));
        nodes.push(node);
    }

    for _ in 0..ROUNDS {
        group.gather().await;
        pause(PATIENCE_MAX).await;
        let fault = random::below(4);
        if fault == 0 {
            group.names().into_iter().for_each(|name| network.isolate(name, &group.names()));
            pause(2 * STEP_MAX).await;
        }
        let paused = &nodes[any(&[0, 1])].process;
        paused.pause();
        network.mend();
        pause(PAUSE_MAX / 2).await;
        if fault == 1 {
            group.leader().into_iter().for_each(|leader| group.kill(leader, None));
        }
        pause(PAUSE_MAX / 2).await;
        paused.resume();
        group.heal().await;
    }
    is_over.trigger();
    for task in work {
        if let Err(error) = clock::timeout(10 * PAUSE_MAX, task).await.expect("a node never finishes its work") {
            std::panic::resume_unwind(error.into_panic());
        }
    }
    clock::sleep(PAUSE_MAX).await;
    let told = std::mem::take(&mut *told.lock());
    check(&proxy.client, told).await;
    network.trace()
}

async fn check(client: &StorageClient, told: Told) {
    let has_committed = async |id| compute::outcome(client, id).await.is_some_and(|outcome| outcome.committed().is_some());
    assert!(!told.not_committed.is_empty(), "no client has missed an answer");
    for (id, fault) in told.not_committed {
        assert!(!has_committed(id).await, "{fault}: {id}");
    }
    let mut drawn = BTreeSet::new();
    for (id, number) in told.numbers {
        assert!(!has_committed(id).await || drawn.insert(number), "two commits under one lock have drawn {number}");
    }
    assert!(drawn.len() > ROUNDS, "only {} numbers were drawn", drawn.len());
}
