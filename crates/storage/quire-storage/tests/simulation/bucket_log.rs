//! A log in the bucket outlives its owners and their disks.
//!
//! No acknowledged commit is lost or doubled, no snapshot lacks a commit that was acknowledged before it was asked for, and a lock has one
//! holder. Each node has clients that know no other node, so that a deposed owner is asked for as long as it answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quire_client::{LockSession, StorageClient, TransactionLocks, WantedLock};
use quire_kit::{clock, random, task};
use quire_objects::simulation::{Bucket, Hang};
use quire_storage::simulation::Safeguard;
use quire_types::{LockMode, LockName, Lsn, TableId};

use super::ledger::{self, Ledger};
use super::network::Name;
use super::story::{any, check, pause};
use super::supervisor::{Directory, LogPlace, Supervisor};
use super::{compute, failovers};
use crate::two_columns::T;

const BATCHES: &str = "quire/wal/batches/";
/// The address of the first client that knows all nodes. The sessions of [`failovers::contend`] have lower ones.
const FIRST_CLIENT: Name = 110;
/// The address of a reader that knows only one node, less that node's.
const LOYAL_READERS: Name = 120;
/// The address of a writer that knows only one node, less that node's.
const LOYAL_WRITERS: Name = 130;
const FAULTS: usize = 5;
/// The longest pause of a client between two transactions or snapshots.
const THINKS: Duration = Duration::from_millis(200);
/// The time in which a node that comes back does its harm, if it can.
const SETTLES: Duration = Duration::from_secs(3);

/// What a client does again and again.
#[derive(Clone, Copy)]
enum Work {
    SmallRows,
    /// Any transaction. Some have several MiB, and are put ahead of their batch.
    Anything,
    LockedKeys,
}

/// Runs random faults, one after the other, and returns the events.
pub(super) async fn tell() -> Vec<String> {
    let mut world = World::begin(any(&[2, 3]), LogPlace::Bucket, None).await;
    let network = world.all.group.network.clone();
    for (work, name) in [Work::Anything, Work::LockedKeys, Work::LockedKeys].into_iter().zip(FIRST_CLIENT + 1..) {
        world.add_client(compute::start(&network, name), work);
    }
    for name in world.all.names() {
        world.add_client(compute::dialing(&network, LOYAL_WRITERS + name, &[name]), Work::SmallRows);
    }
    world.all.clients.extend(failovers::contend(&network, &world.is_over));
    for _ in 0..FAULTS {
        world.all.pass(Duration::from_millis(random::below(SETTLES.as_millis() as u64))).await;
        world.happen().await;
    }
    world.check().await;
    network.trace()
}

/// Cuts an owner off from the bucket across a takeover and a deletion. It needs its lease meanwhile, and the fence afterwards.
pub(super) async fn depose(without: Option<Safeguard>) {
    let mut world = World::begin(2, LogPlace::Bucket, without).await;
    world.cut_off_owner(Hang::Everything).await;
    world.check().await;
}

/// Cuts an owner off from the bucket while a compute node that knows no other node holds a lock. The holder must be told of the loss before
/// the successor grants the lock again.
pub(super) async fn pass_lock() {
    let mut world = World::begin(2, LogPlace::Bucket, None).await;
    let owner = world.await_owner().await;
    let loyal = compute::dialing(&world.all.group.network, LOYAL_WRITERS + owner, &[owner]);
    let is_told = Arc::new(AtomicBool::new(false));
    let told = is_told.clone();
    loyal.on_lost_locks(move |_| told.store(true, Ordering::Relaxed));
    let _held = world.all.during("the first lock", Box::pin(take_lock(&loyal, 1))).await;
    world.all.nodes[&owner].link.hang(Some(Hang::Everything));
    world.all.during("the second lock", Box::pin(take_lock(&world.client, 2))).await;
    assert!(is_told.load(Ordering::Relaxed), "two hold the lock");
}

async fn take_lock(client: &StorageClient, pid: i32) -> TransactionLocks {
    loop {
        let locks = client.transaction_locks(LockSession::new(pid));
        let wanted = WantedLock::new(LockName::Table(TableId(1000)), LockMode::AccessExclusive);
        if locks.take(&[wanted], compute::waiting()).await.is_ok() {
            return locks;
        }
    }
}

/// Delays a candidate's fence until its number has been used and deleted.
pub(super) async fn fence_late(without: Option<Safeguard>) {
    let mut world = World::begin(2, LogPlace::Bucket, without).await;
    world.delay_fences().await;
    world.check().await;
}

/// Moves the log of a group of one from its disk to the bucket and back, while a client commits.
pub(super) async fn move_and_return() {
    let mut world = World::begin(1, LogPlace::Disk, None).await;
    world.restart_with(LogPlace::Bucket).await;
    world.all.start(1, Directory::Deleted);
    world.await_commits().await;
    world.restart_with(LogPlace::LeavingBucket).await;
    world.restart_with(LogPlace::Disk).await;
    world.all.start(1, Directory::Kept);
    world.check().await;

    world.all.place = LogPlace::Bucket;
    world.all.start(2, Directory::Deleted);
    world.all.until("the refusal of a log that has left", &|all| all.nodes[&2].last_end.contains("has left")).await;
}

/// The nodes, their clients and the oracle.
struct World {
    all: Supervisor,
    client: StorageClient,
    ledger: Ledger,
    is_over: Arc<AtomicBool>,
}

impl World {
    /// Starts the nodes at once, a reader for each, and a writer.
    async fn begin(nodes: Name, place: LogPlace, without: Option<Safeguard>) -> World {
        let mut all = Supervisor::new(place, without);
        let network = all.group.network.clone();
        (1..=nodes).for_each(|name| all.start(name, Directory::Deleted));
        let client = compute::start(&network, FIRST_CLIENT);
        let ledger = all.during("the first commit", Box::pin(Ledger::begin(&client))).await;
        for name in 1..=nodes {
            all.readers.push(task::spawn("reader", read(compute::dialing(&network, LOYAL_READERS + name, &[name]), ledger.clone())));
        }
        let mut world = World { all, client: client.clone(), ledger, is_over: Arc::default() };
        world.add_client(client, Work::SmallRows);
        world.await_commits().await;
        world
    }

    fn add_client(&mut self, client: StorageClient, work: Work) {
        let ledger = self.ledger.clone();
        let is_over = self.is_over.clone();
        self.all.clients.push(task::spawn("client", async move {
            while !is_over.load(Ordering::Relaxed) {
                match work {
                    Work::SmallRows => Box::pin(ledger.transact_small(&client)).await,
                    Work::Anything => Box::pin(ledger.transact(&client)).await,
                    Work::LockedKeys => Box::pin(ledger.transact_with_lock(&client)).await,
                }
                pause(THINKS).await;
            }
        }));
    }

    /// Runs one random fault to its end.
    async fn happen(&mut self) {
        let owner = self.await_owner().await;
        let directory = any(&[Directory::Deleted, Directory::Deleted, Directory::Kept]);
        let fault = random::below(8);
        self.all.group.network.note(format_args!("fault {fault} while {owner} owns the log"));
        match fault {
            0 => self.all.start(owner, directory),
            // All become candidates at the same moment.
            1 => self.all.names().into_iter().for_each(|name| self.all.start(name, directory)),
            2 => self.all.stop(owner).await,
            3 => {
                let name = any(&self.all.names());
                self.all.stop(name).await;
            }
            4 => self.pause_owner().await,
            5 => self.cut_off_owner(any(&[Hang::Everything, Hang::AfterNextPut])).await,
            6 => self.delay_fences().await,
            _ => {
                self.all.log_store.trouble(true);
                self.all.pass(SETTLES).await;
                if random::below(2) == 0 {
                    self.all.start(owner, directory);
                }
                self.all.pass(2 * SETTLES).await;
                self.all.log_store.trouble(false);
            }
        }
    }

    async fn pause_owner(&mut self) {
        let owner = self.await_owner().await;
        let process = self.all.nodes[&owner].process.clone();
        process.pause();
        self.await_deletion().await;
        process.resume();
        self.all.pass(SETTLES).await;
    }

    async fn cut_off_owner(&mut self, hang: Hang) {
        let owner = self.await_owner().await;
        self.all.nodes[&owner].link.hang(Some(hang));
        self.await_deletion().await;
        self.all.nodes[&owner].link.hang(None);
        self.all.pass(SETTLES).await;
    }

    /// Silences the owner until a spare puts its fence. That put hangs while the owner goes on, stores a state and deletes its batches.
    async fn delay_fences(&mut self) {
        let owner = self.await_owner().await;
        for (name, node) in &self.all.nodes {
            node.link.hang(Some(if *name == owner { Hang::Everything } else { Hang::PutsUnder(BATCHES) }));
        }
        self.all.until("a candidate", &|all| all.nodes.values().any(|node| node.link.has_held_put())).await;
        self.all.nodes[&owner].link.hang(None);
        self.await_deletion().await;
        self.all.nodes.values().for_each(|node| node.link.hang(None));
        self.all.pass(SETTLES).await;
    }

    async fn restart_with(&mut self, place: LogPlace) {
        self.all.place = place;
        self.all.stop(1).await;
        self.await_commits().await;
    }

    async fn await_owner(&mut self) -> Name {
        self.all.until("an owner", &|all| all.owner().is_some()).await;
        self.all.owner().unwrap()
    }

    /// Waits for more commits than an earlier process can have acknowledged to one client meanwhile.
    async fn await_commits(&mut self) {
        let ledger = &self.ledger;
        let enough = ledger.committed() + 2 * self.all.clients.len() + 1;
        self.all.until("commits", &|_| ledger.committed() >= enough).await;
    }

    /// Waits until the next few batches have been put, covered by a state, and deleted.
    async fn await_deletion(&mut self) {
        let first = last_batch(&self.all.log_store) + 8;
        let is_deleted = |store: &Bucket| (first..last_batch(store)).any(|number| !store.has(&format!("{BATCHES}{number:016x}")));
        self.all.until("the deletion of batches", &|all| is_deleted(&all.log_store)).await;
        // Deletions run side by side.
        self.all.pass(SETTLES / 3).await;
    }

    /// Checks that the log heals, that all locks are released, and that the owner has exactly the committed rows.
    async fn check(&mut self) {
        self.await_commits().await;
        self.is_over.store(true, Ordering::Relaxed);
        self.all.until("the end of the clients", &|all| all.clients.is_empty()).await;
        let history = self.all.during("the outcomes", Box::pin(self.ledger.history(&self.client))).await;
        history.check_locked_keys();
        let lsn = self.all.during("a snapshot", Box::pin(self.client.snapshot())).await.expect("the log has healed").lsn;
        self.all.until("an owner with all commits", &|all| all.state().is_some_and(|state| state.view.lsn >= lsn)).await;
        let state = self.all.state().unwrap();
        let rows = Box::pin(ledger::read(&state, T, &self.all.group.bucket.objects())).await;
        check("the owner", &history.rows(Lsn(u64::MAX)), &rows);
    }
}

/// Returns the number of the last batch that was ever put.
fn last_batch(log_store: &Bucket) -> u64 {
    log_store.last_key(BATCHES).map_or(0, |key| u64::from_str_radix(&key[BATCHES.len()..], 16).unwrap())
}

/// Takes snapshots for ever, and checks that none is stale.
async fn read(client: StorageClient, ledger: Ledger) {
    loop {
        let known = ledger.known();
        if let Ok(view) = client.ask_leader().await {
            assert!(view.lsn >= known, "a snapshot of {} lacks what was acknowledged before, at {known}", view.lsn);
        }
        clock::sleep(THINKS).await;
    }
}
