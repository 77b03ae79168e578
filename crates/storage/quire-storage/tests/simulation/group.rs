//! The simulated storage nodes: started, stopped, killed, and compared.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prost::Message;
use quire_kit::simulation::Process;
use quire_kit::{Shutdown, clock};
use quire_objects::simulation::Bucket;
use quire_proto::v1;
use quire_storage::simulation::{self, Dump, Inspector, Machine, Safeguard};
use quire_storage::{CompactOptions, KeepOptions, PressureOptions, SealOptions, StandbyOptions, StorageError, StorageNode, StorageOptions};
use quire_types::NodeId;

use super::cures::Cure;
use super::disk::{self, Damage};
use super::network::{Name, Network, address};

/// The group's initial members.
const FIRST: [Name; 3] = [1, 2, 3];
/// How long the simulated nodes keep replaced or dropped rows and segments readable to older snapshots.
pub(super) const RETENTION: Duration = Duration::from_secs(30);
pub(super) const ORPHAN_AGE: Duration = Duration::from_secs(1200);
pub(super) const SLOT_AGE: Duration = Duration::from_secs(600);
/// The time limit for the group to elect a leader and for a node to catch up.
const HEALED_WITHIN: Duration = Duration::from_secs(30);
/// The time limit for the archive to catch up and for the log to record that.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(100);
/// The free bytes of a simulated disk that is not full. `ALL` is the size of every simulated disk.
pub(super) const FREE: u64 = 100 << 30;
pub(super) const ALL: u64 = 200 << 30;

/// A storage node of the group, running or not.
#[derive(Default)]
struct Member {
    /// The number of times that the simulated node has started, each on a new copy of its disk.
    starts: u64,
    is_full: Arc<AtomicBool>,
    /// Whether the simulated node is a Raft learner, which replicates the log but does not vote.
    only_reads: bool,
    /// Whether the node still had all entries it ever acknowledged when it last ended.
    was_whole: bool,
    running: Option<Running>,
}

struct Running {
    process: Process,
    node: StorageNode,
    shutdown: Shutdown,
}

pub(super) struct Group {
    pub(super) network: Network,
    pub(super) bucket: Bucket,
    /// The safeguard that nodes are started without.
    pub(super) without: Option<Safeguard>,
    /// The percentage of lock requests after which a leader forgets the transaction's locks.
    pub(super) forget_locks_percent: u8,
    /// When the nodes seal their deltas.
    pub(super) seal: SealOptions,
    /// The options of a group that is a standby.
    pub(super) standby: Option<StandbyOptions>,
    /// The primary's bucket, as a standby reaches it.
    pub(super) primary_bucket: Option<Bucket>,
    /// The current and prospective members of the simulated storage group.
    members: BTreeMap<Name, Member>,
    /// The last node id in use. Ids are not reused.
    last: Name,
    disks: tempfile::TempDir,
}

impl Group {
    /// Creates a group of nodes with empty disks, none of them started.
    pub(super) fn new(network: Network) -> Group {
        let members = FIRST.map(|name| (name, Member::default())).into();
        let seal = SealOptions { rows_max: 200, age_max: Duration::from_secs(10), ..SealOptions::default() };
        Group {
            network,
            seal,
            bucket: Bucket::new(),
            without: None,
            forget_locks_percent: 0,
            standby: None,
            primary_bucket: None,
            members,
            last: FIRST[2],
            disks: disk::place(),
        }
    }

    /// Returns the addresses of the simulated storage group's current and prospective members.
    pub(super) fn names(&self) -> Vec<Name> {
        self.members.keys().copied().collect()
    }

    /// Returns the current and prospective voters.
    pub(super) fn voters(&self) -> Vec<Name> {
        self.members.iter().filter(|(_, member)| !member.only_reads).map(|(name, _)| *name).collect()
    }

    /// Starts a node that the group does not know yet.
    pub(super) async fn start_another(&mut self, votes: bool) -> Name {
        self.last += 1;
        self.members.insert(self.last, Member { only_reads: !votes, ..Member::default() });
        self.start(self.last).await;
        self.last
    }

    fn member(&mut self, name: Name) -> &mut Member {
        self.members.get_mut(&name).unwrap()
    }

    fn data_dir(&self, name: Name) -> PathBuf {
        self.disk(name, self.members[&name].starts)
    }

    fn disk(&self, name: Name, starts: u64) -> PathBuf {
        self.disks.path().join(format!("{name}-{starts}"))
    }

    /// Returns a path for a scratch directory.
    pub(super) fn place(&self, name: &str) -> PathBuf {
        self.disks.path().join(name)
    }

    pub(super) fn options(&self, name: Name) -> StorageOptions {
        StorageOptions {
            node_id: NodeId(name.into()),
            listen: address(name),
            peers: self.members.keys().map(|name| (NodeId((*name).into()), address(*name).to_string())).collect(),
            trust: None,
            insecure: true,
            data_dir: self.data_dir(name),
            object_store: String::new(),
            lake: quire_storage::Locations::default(),
            cache_disk_bytes: 0,
            seal: self.seal.clone(),
            compact: CompactOptions::default(),
            keep: KeepOptions { retention: RETENTION, orphan_age: ORPHAN_AGE, slot_age: SLOT_AGE, ..KeepOptions::default() },
            pressure: PressureOptions::default(),
            forget_locks_percent: self.forget_locks_percent,
            log_store: None,
            standby: self.standby.clone(),
        }
    }

    pub(super) fn runs(&self, name: Name) -> bool {
        self.members[&name].running.is_some()
    }

    /// Whether a node has everything that it ever acknowledged.
    fn is_whole(&self, name: Name) -> bool {
        let member = &self.members[&name];
        member.running.as_ref().map_or(member.was_whole, |running| Inspector(&running.node).is_whole())
    }

    /// Whether a simulated node may lose its data: all other nodes would still have what it has acknowledged.
    pub(super) fn may_forget(&self, name: Name) -> bool {
        self.members.keys().all(|other| *other == name || self.is_whole(*other))
    }

    /// Returns the leader, according to a running node.
    pub(super) fn leader(&self) -> Option<Name> {
        let leads = |member: &Member| member.running.as_ref().is_some_and(|running| Inspector(&running.node).is_leader());
        self.members.iter().find(|(_, member)| leads(member)).map(|(name, _)| *name)
    }

    pub(super) async fn start(&mut self, name: Name) {
        self.network.note(format_args!("start {name}"));
        self.remove_copied(name);
        let (process, shutdown) = (Process::new(), Shutdown::new());
        let (options, is_full) = (self.options(name), self.members[&name].is_full.clone());
        let room = move || Some((if is_full.load(Ordering::Relaxed) { 0 } else { FREE }, ALL));
        let machine = Machine {
            port: self.network.port(name, process.clone()),
            connector: self.network.connector(name),
            objects: self.bucket.objects(),
            disk_bytes: Box::new(room),
            without: self.without,
            log_objects: None,
            primary_objects: self.primary_bucket.as_ref().map(Bucket::objects),
        };
        let starting = process.spawn(simulation::start(options, machine, shutdown.clone()));
        let node = starting.await.unwrap().unwrap();
        self.member(name).running = Some(Running { process, node, shutdown });
    }

    /// Removes a killed process's old disk, of which the next process has a copy.
    fn remove_copied(&self, name: Name) {
        let before = self.members[&name].starts.checked_sub(1).map(|starts| self.disk(name, starts)).filter(|dir| dir.exists());
        before.map_or(Ok(()), fs::remove_dir_all).unwrap();
    }

    /// Kills a process, and optionally damages its disk.
    pub(super) fn kill(&mut self, name: Name, damage: Option<Damage>) {
        let is_whole = self.is_whole(name) && matches!(damage, None | Some(Damage::Torn));
        self.member(name).was_whole = is_whole;
        let Some(Running { process, node, .. }) = self.member(name).running.take() else { return };
        self.network.note(format_args!("kill {name} {damage:?}"));
        let before = self.data_dir(name);
        self.member(name).starts += 1;
        let after = self.data_dir(name);
        disk::copy(&before, &after);
        self.network.close(name);
        process.kill();
        drop(node);
        if let Some(damage) = damage {
            damage.to(&after);
        }
        if self.network.is_without(Cure::NoteBesideTheLog) {
            disk::forget_note(&after);
        }
    }

    /// Stops a process as an operator does.
    pub(super) async fn stop(&mut self, name: Name) {
        let is_whole = self.is_whole(name);
        self.member(name).was_whole = is_whole;
        let Some(Running { process, node, shutdown }) = self.member(name).running.take() else { return };
        self.network.note(format_args!("stop {name}"));
        shutdown.trigger();
        match node.stopped().await {
            Ok(()) | Err(StorageError::Removed(_)) => process.kill(),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the process of a running node.
    pub(super) fn process(&self, name: Name) -> Process {
        self.running(name).process.clone()
    }

    /// Makes a node's disk full, or frees it again.
    pub(super) fn fill(&self, name: Name, is_full: bool) {
        self.network.note(format_args!("fill {name} {is_full}"));
        self.members[&name].is_full.store(is_full, Ordering::Relaxed);
    }

    /// Ends all faults.
    pub(super) async fn heal(&mut self) {
        self.network.note(format_args!("heal"));
        self.network.mend();
        self.bucket.trouble(false);
        for name in self.names() {
            self.fill(name, false);
            if !self.runs(name) {
                self.start(name).await;
            }
        }
    }

    /// Waits until all simulated storage nodes are ready, and those removed from the group have stopped.
    pub(super) async fn gather(&mut self) {
        let mut awaited = String::new();
        let ready = async {
            loop {
                for name in self.removed() {
                    awaited = format!("node {name} was removed, and does not end");
                    self.await_end(name).await;
                }
                awaited = self.unready().join(", ");
                if awaited.is_empty() {
                    return;
                }
                clock::sleep(LOOK).await;
            }
        };
        let ready = clock::timeout(HEALED_WITHIN, ready).await;
        assert!(ready.is_ok(), "the group does not heal: {awaited}");
    }

    /// Lists the nodes that are not ready, with the reasons.
    fn unready(&self) -> Vec<String> {
        let states = self.names().into_iter().filter_map(|name| Some((name, self.running(name).node.readiness()().err()?)));
        states.map(|(name, reason)| format!("node {name}: {reason}")).collect()
    }

    /// Returns the removed nodes, according to the newest membership on any node.
    fn removed(&self) -> Vec<Name> {
        let known = self.names().into_iter().map(|name| self.node(name).removed_members());
        let removed = known.max_by_key(|(as_of, _)| *as_of).map(|(_, removed)| removed).unwrap_or_default();
        self.names().into_iter().filter(|name| removed.contains(&u64::from(*name))).collect()
    }

    /// Discards a node that is no longer a member.
    pub(super) fn take_away(&mut self, name: Name) {
        self.kill(name, None);
        self.members.remove(&name);
    }

    async fn await_end(&mut self, name: Name) {
        self.network.note(format_args!("await the end of {name}"));
        let Some(Running { process, node, .. }) = self.members.remove(&name).and_then(|member| member.running) else { return };
        let ended = node.stopped().await;
        assert!(matches!(ended, Err(StorageError::Removed(_))), "node {name} was removed, and ended with {ended:?}");
        process.kill();
    }

    fn running(&self, name: Name) -> &Running {
        self.members[&name].running.as_ref().unwrap()
    }

    pub(super) fn node(&self, name: Name) -> Inspector<'_> {
        Inspector(&self.running(name).node)
    }

    /// Waits until the archive has every commit that the first node has applied.
    pub(super) async fn archived(&self) {
        let node = self.node(self.names()[0]);
        let archived = async {
            while node.archived() < node.state().view.lsn {
                clock::sleep(LOOK).await;
            }
        };
        clock::timeout(ARCHIVED_WITHIN, archived).await.expect("the archive stays behind");
    }

    /// Waits until all nodes have applied the same entries, and compares their stored states byte for byte.
    pub(super) async fn compare(&self) {
        let names = self.names();
        let applied = |name: Name| self.node(name).applied_index();
        let level = async {
            while names.iter().any(|name| applied(*name) != applied(names[0])) {
                clock::sleep(Duration::from_millis(1)).await;
            }
        };
        clock::timeout(HEALED_WITHIN, level).await.expect("one has not applied what the others have");
        let copies: Vec<_> = names.iter().map(|name| copy_of(self.node(*name))).collect();
        for (name, copy) in names.iter().zip(&copies) {
            let others = copies[0].iter().zip(copy).find(|(a, b)| a != b);
            assert!(copies[0] == *copy, "node {name} differs from node {} in {others:?}", names[0]);
        }
    }
}

/// Dumps the records that must be equal on all nodes.
fn copy_of(node: Inspector<'_>) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let Dump { state, deltas, archive_queue } = node.state().dump();
    let archive_queue = archive_queue.into_iter().map(|(key, value)| (key, without_count(&value))).collect();
    let families = [("state", state), ("deltas", deltas), ("archive queue", archive_queue)];
    families.into_iter().flat_map(|(family, pairs)| pairs.into_iter().map(move |(key, value)| (family, key, value))).collect()
}

/// Zeroes the archive queue's byte count in an encoded archive record, so that records can be compared: the count differs between nodes.
fn without_count(decided: &[u8]) -> Vec<u8> {
    v1::Decided { queued_bytes: 0, ..v1::Decided::decode(decided).unwrap() }.encode_to_vec()
}
