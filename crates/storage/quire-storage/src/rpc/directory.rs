//! The list of compute nodes and proxies, the last hour of their load, and their hot pages. All are in the leader's memory only: nodes
//! report twice a second, so a new leader soon has the list again, and they hand it their copies of the load.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_link::Caller;
use quire_proto::v1;
use quire_types::Incarnation;
use quire_types::counters::CountReport;
use tokio::sync::Notify;
use tonic::{Request, Response, Status};

use self::history::{DurationCounts, HISTORY, History, oldest_us};
use self::hot_pages::HotPageLists;
use self::incarnations::Liveness;
use super::propose_status;
use crate::counters::RESETS_MAX;
use crate::replica::Replica;

mod history;
mod hot_pages;
mod incarnations;

/// How long the leader holds back its reply to a compute node's report, waiting for a change in the list of compute nodes and proxies. It
/// is below the 700 ms after which clients look for another leader.
const WAIT: Duration = Duration::from_millis(500);
/// The silence after which a compute node or proxy is removed from the leader's list of nodes.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The time without any compute node's report after which the leader assumes that it was stalled itself.
const GAP_MAX: Duration = Duration::from_secs(2);
/// The maximum number of compute nodes and proxies in the leader's list; further nodes are rejected. Every node gets the whole list twice a
/// second.
const NODES_MAX: usize = 1024;
/// The maximum total size of the name, group, address, token and version in a node's report to the leader. A larger report is rejected. A
/// host name has at most 253 bytes.
const TEXT_BYTES_MAX: usize = 1024;
/// The size limit on the statement statistics of departed compute nodes that wait for another node to take them over. One node's statistics
/// take at most about 20 MiB, and usually a thousandth of that.
const TOTALS_BYTES_MAX: usize = 64 << 20;
const SAMPLE_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct DirectoryService {
    replica: Arc<Replica>,
    directory: Mutex<Directory>,
    liveness: Mutex<Liveness>,
    hot_pages: Mutex<HotPageLists>,
    changed: Notify,
    /// When this service started, in nanoseconds since 1970. It tells this process's revisions of the load history from those of others.
    started_ns: u64,
}

#[derive(Default)]
struct Directory {
    nodes: BTreeMap<u64, (v1::Peer, Instant)>,
    /// When the first and the latest report from compute nodes arrived, counting only since the last long gap between reports.
    heard: Option<(Instant, Instant)>,
    /// The ids of the nodes that left most recently. A node's earlier report may arrive after its last one.
    left: VecDeque<u64>,
    /// The incarnations that were expelled most recently.
    expelled: VecDeque<u64>,
    totals: VecDeque<Bytes>,
    /// The secret with which compute nodes and proxies authenticate each other: the oldest that any node has reported, which all adopt. A
    /// new leader learns it from their next reports.
    secret: Bytes,
    /// For each compute group, when it last had a node, and what its nodes have done since the last sample.
    groups: BTreeMap<String, (Instant, Counted)>,
    sampled: Option<Instant>,
    history: History,
}

/// What the nodes of a compute group have reported since the last load sample.
#[derive(Default)]
struct Counted {
    load: v1::PeerLoad,
    statement_times: DurationCounts,
    commit_times: DurationCounts,
    lock_wait_us: u64,
}

impl DirectoryService {
    pub(crate) fn new(replica: Arc<Replica>) -> DirectoryService {
        let started_ns = clock::wall().as_nanos() as u64;
        DirectoryService {
            replica,
            directory: Mutex::default(),
            liveness: Mutex::default(),
            hot_pages: Mutex::default(),
            changed: Notify::new(),
            started_ns,
        }
    }
}

#[tonic::async_trait]
impl v1::directory_server::Directory for DirectoryService {
    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ReportReply>, Status> {
        self.replica.check_leads().map_err(propose_status)?;
        let from = request.extensions().get::<Caller>().and_then(Caller::address);
        let v1::ReportRequest {
            node,
            known,
            has_left,
            totals,
            secret,
            statement_times,
            commit_times,
            wants_incarnation,
            hot_pages,
            wants_hot_pages_of,
        } = request.into_inner();
        if let Some(list) = hot_pages {
            self.hot_pages.lock().keep(list, clock::now())?;
        }
        let mut node = node.map(|node| checked(node, from)).transpose()?;
        if let Some(node) = &mut node {
            self.hear_incarnation(node, wants_incarnation).await.map_err(propose_status)?;
            if has_left {
                self.give_up(node.id);
            }
        }
        let incarnation = node.as_ref().map_or(0, |node| node.incarnation);
        let id = node.as_ref().map(|node| node.id);
        let group = node.as_ref().map(|node| node.group.clone()).unwrap_or_default();
        let changed = self.changed.notified();
        let digest = {
            let (mut directory, now) = (self.directory.lock(), clock::now());
            let before = directory.digest();
            directory.hear(now);
            node.map(|node| directory.note(node, has_left, now)).transpose()?;
            if let Some((_, counted)) = directory.groups.get_mut(&group) {
                counted.statement_times.add(&statement_times);
                counted.commit_times.add(&commit_times);
            }
            directory.keep_totals(totals);
            directory.keep_secret(&secret);
            directory.sample(now, clock::wall());
            if directory.digest() != before {
                self.changed.notify_waiters();
            }
            directory.digest()
        };
        if known == Some(digest) {
            let _unchanged = clock::timeout(WAIT, changed).await;
        }
        let hot_pages = self.hot_pages.lock().of_group(&wants_hot_pages_of);
        let counters = Some(v1::CountersMark::from(self.replica.counters().mark()));
        let mut directory = self.directory.lock();
        Ok(Response::new(v1::ReportReply {
            nodes: directory.nodes.values().map(|(node, _)| node.clone()).collect(),
            digest: directory.digest(),
            is_complete: directory.is_complete(),
            totals: id.map(|id| directory.totals_for(id)).unwrap_or_default(),
            secret: directory.secret.clone(),
            incarnation,
            expelled: if directory.is_complete() { vec![] } else { directory.expelled.iter().copied().collect() },
            hot_pages,
            counters,
        }))
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Result<Response<v1::CountReply>, Status> {
        self.replica.check_leads().map_err(propose_status)?;
        let report = CountReport::try_from(request.into_inner()).map_err(|error| Status::invalid_argument(error.to_string()))?;
        if report.resets.len() > RESETS_MAX {
            return Err(Status::invalid_argument(format!("a report resets at most {RESETS_MAX} sets of counters")));
        }
        let view = self.replica.view();
        let answer = self.replica.counters().answer(report, &view.catalog, clock::now(), clock::wall());
        Ok(Response::new(answer.into()))
    }

    async fn expel(&self, request: Request<v1::ExpelRequest>) -> Result<Response<v1::ExpelReply>, Status> {
        let incarnation = Incarnation(request.into_inner().incarnation);
        self.replica.linearize().await.map_err(propose_status)?;
        if self.replica.published().incarnations().contains(&incarnation) {
            self.fence(vec![incarnation]).await.map_err(propose_status)?;
        }
        // The caller's next read must have the expelled node's last commits, also on the holder of the writer lease.
        self.replica.writer_lease.ended().await;
        Ok(Response::new(v1::ExpelReply {}))
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> Result<Response<v1::HistoryReply>, Status> {
        self.replica.check_leads().map_err(propose_status)?;
        let v1::HistoryRequest { revision: known, after_us, samples: inherited } = request.into_inner();
        if inherited.iter().any(|sample| sample.group.len() > TEXT_BYTES_MAX) {
            return Err(Status::invalid_argument(format!("the name of a group has at most {TEXT_BYTES_MAX} bytes")));
        }
        let (now_us, term) = (clock::wall().as_micros() as i64, self.replica.term().0);
        let mut directory = self.directory.lock();
        let revision = self.started_ns.wrapping_add(term).wrapping_add(directory.history.additions);
        let samples = if inherited.is_empty() {
            directory.history.after(if known == revision { after_us } else { 0 })
        } else {
            directory.history.inherit(inherited, now_us);
            vec![]
        };
        Ok(Response::new(v1::HistoryReply { samples, revision, oldest_us: oldest_us(now_us) }))
    }
}

/// Validates a node's report, and completes an address without a host from the caller's IP address.
fn checked(mut node: v1::Peer, from: Option<SocketAddr>) -> Result<v1::Peer, Status> {
    let texts = [&node.name, &node.group, &node.address, &node.token, &node.version, &node.reader];
    if texts.iter().map(|text| text.len()).sum::<usize>() > TEXT_BYTES_MAX {
        return Err(Status::invalid_argument(format!("the name, group and address of a node have at most {TEXT_BYTES_MAX} bytes")));
    }
    node.address = with_host(node.address, from)?;
    Ok(node)
}

/// Completes an address of the form `:PORT` with the caller's IP address.
pub(super) fn with_host(address: String, from: Option<SocketAddr>) -> Result<String, Status> {
    let Some(port) = address.strip_prefix(':') else { return Ok(address) };
    let (Some(from), Ok(port)) = (from, port.parse()) else { return Err(Status::invalid_argument("the node has no address")) };
    Ok(SocketAddr::new(from.ip().to_canonical(), port).to_string())
}

impl Directory {
    /// Records that a compute node or proxy has just reported to the leader, and removes from the node list those that have been silent for
    /// too long.
    fn hear(&mut self, now: Instant) {
        let since = self.heard.filter(|(_, last)| now - *last <= GAP_MAX).map_or(now, |(since, _)| since);
        self.heard = Some((since, now));
        self.nodes.retain(|_, (_, seen)| now - *seen <= SILENCE_MAX);
    }

    fn is_complete(&self) -> bool {
        self.heard.is_some_and(|(since, last)| last - since > SILENCE_MAX)
    }

    fn digest(&self) -> u64 {
        let state = |node: &v1::Peer| u64::from(node.is_draining) + 2 * u64::from(node.is_warming);
        let add = |digest: u64, (node, _): &(v1::Peer, Instant)| digest.rotate_left(7) ^ node.id ^ node.incarnation ^ state(node);
        self.nodes.values().fold(0, add)
    }

    fn note(&mut self, node: v1::Peer, has_left: bool, now: Instant) -> Result<(), Status> {
        if self.left.contains(&node.id) {
            return Ok(());
        }
        let before = self.nodes.remove(&node.id);
        if let Some((newer, _)) = self.nodes.values().find(|(other, _)| other.address == node.address && other.started_us > node.started_us)
        {
            return Err(Status::invalid_argument(format!("node \"{}\" has the same peer address, {}", newer.name, node.address)));
        }
        if self.nodes.len() >= NODES_MAX {
            return Err(Status::invalid_argument(format!("a cluster has at most {NODES_MAX} compute nodes and proxies")));
        }
        if !node.group.is_empty() && (self.groups.len() < NODES_MAX || self.groups.contains_key(&node.group)) {
            let (seen, counted) = self.groups.entry(node.group.clone()).or_insert((now, Counted::default()));
            *seen = now;
            if let (Some(load), Some((_, reported))) = (&node.load, &before) {
                let waited_us = load.blocked.saturating_mul((now - *reported).as_micros() as u64);
                counted.lock_wait_us = counted.lock_wait_us.saturating_add(waited_us);
            }
            let sum = &mut counted.load;
            if let (Some(load), Some(earlier)) = (&node.load, before.and_then(|(node, _)| node.load)) {
                let add = |sum: &mut u64, now: u64, earlier: u64| *sum = sum.saturating_add(now.saturating_sub(earlier));
                add(&mut sum.statements, load.statements, earlier.statements);
                add(&mut sum.errors, load.errors, earlier.errors);
                add(&mut sum.statement_us, load.statement_us, earlier.statement_us);
                add(&mut sum.pages_hit, load.pages_hit, earlier.pages_hit);
                add(&mut sum.pages_read, load.pages_read, earlier.pages_read);
            }
        }
        if has_left {
            self.left.push_front(node.id);
            self.left.truncate(NODES_MAX);
        } else {
            // A node that died silently is replaced at once by the next node on its port.
            self.nodes.retain(|_, (other, _)| other.address != node.address);
            self.nodes.insert(node.id, (node, now));
        }
        Ok(())
    }

    /// Takes the statement statistics of departed nodes to hand to a compute node, unless the node began to drain while its report waited.
    fn totals_for(&mut self, id: u64) -> Vec<Bytes> {
        let stays = self.nodes.get(&id).is_some_and(|(node, _)| !node.group.is_empty() && !node.is_draining);
        if stays { self.totals.drain(..).collect() } else { vec![] }
    }

    fn keep_totals(&mut self, totals: Bytes) {
        self.totals.extend(Some(totals).filter(|totals| !totals.is_empty()));
        while self.totals.len() > NODES_MAX || self.totals.iter().map(Bytes::len).sum::<usize>() > TOTALS_BYTES_MAX {
            self.totals.pop_front();
        }
    }

    fn keep_secret(&mut self, secret: &[u8]) {
        if (1..=TEXT_BYTES_MAX).contains(&secret.len()) && (self.secret.is_empty() || *secret < *self.secret) {
            self.secret = Bytes::copy_from_slice(secret);
        }
    }

    /// Adds a load sample of each compute group, if one is due.
    fn sample(&mut self, now: Instant, wall: Duration) {
        let last = *self.sampled.get_or_insert(now);
        if now - last < SAMPLE_EVERY {
            return;
        }
        // In step, so that each sample counts the same time on average.
        self.sampled = Some(if now - last < 2 * SAMPLE_EVERY { last + SAMPLE_EVERY } else { now });
        self.groups.retain(|_, (seen, _)| now - *seen <= HISTORY);
        let at_us = wall.as_micros() as i64;
        let mut samples = vec![];
        for (group, (_, counted)) in &mut self.groups {
            let counted = std::mem::take(counted);
            let (mut sum, mut nodes) = (counted.load, 0);
            for load in self.nodes.values().filter(|(node, _)| node.group == *group).filter_map(|(node, _)| node.load) {
                nodes += 1;
                sum.sessions = sum.sessions.saturating_add(load.sessions);
                sum.running = sum.running.saturating_add(load.running);
                sum.queued = sum.queued.saturating_add(load.queued);
                sum.memory_bytes = sum.memory_bytes.saturating_add(load.memory_bytes);
            }
            samples.push(v1::LoadSample {
                at_us,
                group: group.clone(),
                nodes,
                load: Some(sum),
                statement_times: counted.statement_times.percentiles(),
                commit_times: counted.commit_times.percentiles(),
                lock_wait_us: counted.lock_wait_us,
            });
        }
        self.history.add(samples, at_us);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(directory: &mut Directory, id: u64, statements: u64, now: Instant) {
        let load = Some(v1::PeerLoad { statements, sessions: 2, blocked: 1, ..Default::default() });
        let node = v1::Peer { id, group: "etl".into(), address: format!("host:{id}"), load, ..Default::default() };
        directory.hear(now);
        directory.note(node, false, now).expect("there is room");
        directory.sample(now, HISTORY + Duration::from_millis(statements));
    }

    #[test]
    fn a_silent_node_is_forgotten_but_the_leaders_own_silence_proves_nothing() {
        let (mut directory, start) = (Directory::default(), clock::now());
        report(&mut directory, 1, 0, start);
        (0..=6).for_each(|second| report(&mut directory, 2, 0, start + Duration::from_secs(second)));
        assert_eq!((directory.nodes.keys().collect::<Vec<_>>(), directory.is_complete()), (vec![&2], true));
        report(&mut directory, 3, 0, start + Duration::from_secs(60));
        assert!(!directory.is_complete());
    }

    #[test]
    fn a_late_report_of_a_node_that_has_left_does_not_take_its_totals_back() {
        let (mut directory, now) = (Directory::default(), clock::now());
        report(&mut directory, 1, 0, now);
        report(&mut directory, 2, 0, now);
        directory.note(directory.nodes[&1].0.clone(), true, now).expect("a node may leave");
        directory.keep_totals(Bytes::from("totals"));
        report(&mut directory, 1, 0, now);
        assert_eq!(directory.nodes.keys().collect::<Vec<_>>(), [&2]);
        assert!(directory.totals_for(1).is_empty());
        assert_eq!(directory.totals_for(2), ["totals"]);
    }

    #[test]
    fn a_sample_counts_what_happened_since_the_last_one() {
        let (mut directory, start) = (Directory::default(), clock::now());
        (0..=10).for_each(|second| report(&mut directory, 1, 1000 + 10 * second, start + Duration::from_secs(second)));
        let samples = directory.history.after(0);
        assert!(samples.iter().all(|sample| sample.lock_wait_us == 5_000_000));
        let samples = samples.iter().filter_map(|sample| Some((sample.nodes, sample.load?.sessions, sample.load?.statements)));
        assert_eq!(samples.collect::<Vec<_>>(), [(1, 2, 50), (1, 2, 50)]);
    }
}
