//! The compute nodes and proxies of a cluster: this node reports to the leader of the log, gets the list in return, and asks the others.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::{Shutdown, clock, random};
use quire_link::{Duplex, Trust};
use quire_proto::v1;
use quire_proto::v1::peers_client::PeersClient;
use quire_types::Incarnation;
use quire_types::counters::Mark;
use tokio::sync::{Notify, watch};
use tonic::transport::{Channel, Endpoint};

use self::history::HistoryCopy;
use crate::client::StorageClient;
use crate::error::{ClientError, reason};
use crate::group::leader::FailedKind;
use crate::group::node::{MESSAGE_BYTES_MAX, Node};

mod counters;
mod history;
mod hot_pages;

/// The timeout for a load report to the leader or a request to another compute node or proxy: long enough for an election, short enough for
/// a person who queries a system view.
const DEADLINE: Duration = Duration::from_secs(3);
/// The pause before a compute node's failed load report to the leader is retried.
const PAUSE: Duration = Duration::from_millis(100);
/// The pause after the leader rejects a compute node's load report. A leader of an earlier version keeps no list of compute nodes, and logs
/// each call.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// The interval at which a node updates its copy of the load history. The leader takes a sample as often.
const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// The most load samples in one request to a new leader, which stays far below gRPC's limit of 4 MiB.
const HANDED_SAMPLES_MAX: usize = 2000;
/// The interval of keep-alive pings on a peer connection while a call is open.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The HTTP/2 flow-control window of one call between peers.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The HTTP/2 connection window, at its maximum: calls that are not read yet must not use up the window of those that are.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
const FRAME_BYTES_MAX: u32 = 256 << 10;

/// A compute node or a proxy. `proto/peers.proto` describes the fields.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// The node's random id, chosen at startup.
    pub id: u64,
    /// The node's human-readable name.
    pub name: String,
    /// The node's compute group. Empty for a proxy.
    pub group: String,
    /// The address of the node's peer port.
    pub address: String,
    /// The secret that the node's peer port requires.
    pub token: String,
    /// The version of Quire that the node runs.
    pub version: String,
    /// The number of processors that the node may use.
    pub processors: u32,
    /// The node's start time, in microseconds since 1970.
    pub started_us: i64,
    /// Whether the node is shutting down and takes no new sessions.
    pub is_draining: bool,
    /// Whether the compute node is loading its group's hot pages.
    pub is_warming: bool,
    /// The node's load as of its last report.
    pub load: PeerLoad,
    /// The incarnation under which the log lists the compute node.
    pub incarnation: Option<Incarnation>,
}

impl From<v1::Peer> for Peer {
    fn from(peer: v1::Peer) -> Peer {
        let v1::Peer {
            id,
            name,
            group,
            address,
            token,
            version,
            processors,
            started_us,
            is_draining,
            is_warming,
            load,
            reader: _,
            incarnation,
        } = peer;
        let load = load.unwrap_or_default().into();
        let incarnation = Incarnation::from_wire(incarnation);
        Peer { id, name, group, address, token, version, processors, started_us, is_draining, is_warming, load, incarnation }
    }
}

impl From<Peer> for v1::Peer {
    fn from(
        Peer { id, name, group, address, token, version, processors, started_us, is_draining, is_warming, load, incarnation }: Peer,
    ) -> v1::Peer {
        v1::Peer {
            id,
            name,
            group,
            address,
            token,
            version,
            processors,
            started_us,
            is_draining,
            is_warming,
            load: Some(load.into()),
            reader: String::new(),
            incarnation: incarnation.unwrap_or_default().0,
        }
    }
}

/// Declares [`PeerLoad`] and its protobuf conversions from a list of `u64` fields.
macro_rules! peer_load {
    ($($field:ident),*) => {
        /// How busy a node or a group is. `proto/peers.proto` describes the fields.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct PeerLoad { $(pub $field: u64),* }

        impl From<v1::PeerLoad> for PeerLoad {
            fn from(load: v1::PeerLoad) -> PeerLoad { PeerLoad { $($field: load.$field),* } }
        }

        impl From<PeerLoad> for v1::PeerLoad {
            fn from(load: PeerLoad) -> v1::PeerLoad { v1::PeerLoad { $($field: load.$field),* } }
        }
    };
}

peer_load! {
    sessions, sessions_max, pinned, running, queued, memory_bytes, memory_limit_bytes, idle_ms, statements, errors, statement_us, pages_hit,
    pages_read, blocked, next_job_us
}

/// The load of a compute group at one moment.
#[derive(Clone, Debug)]
pub struct LoadSample {
    /// The time of the sample, in microseconds since 1970.
    pub at_us: i64,
    /// The name of the compute group.
    pub group: String,
    /// The number of compute nodes in the group.
    pub nodes: u32,
    /// The load summed over the group's nodes. Counters cover the time since the previous sample.
    pub load: PeerLoad,
    /// The 50th, 95th and 99th percentile of the statements' durations in microseconds, if there were statements.
    pub statement_percentiles_us: Option<[u64; 3]>,
    /// The number of commits since the previous sample.
    pub commits: u64,
    /// The 50th, 95th and 99th percentile of the commits' durations in microseconds, if there were commits.
    pub commit_percentiles_us: Option<[u64; 3]>,
    /// An estimate of the microseconds that sessions have waited for locks since the previous sample.
    pub lock_wait_us: u64,
}

impl From<v1::LoadSample> for LoadSample {
    fn from(sample: v1::LoadSample) -> LoadSample {
        let percentiles = |times: v1::Percentiles| [times.p50_us, times.p95_us, times.p99_us];
        LoadSample {
            at_us: sample.at_us,
            group: sample.group,
            nodes: sample.nodes,
            load: sample.load.unwrap_or_default().into(),
            statement_percentiles_us: sample.statement_times.map(percentiles),
            commits: sample.commit_times.map_or(0, |times| times.count),
            commit_percentiles_us: sample.commit_times.map(percentiles),
            lock_wait_us: sample.lock_wait_us,
        }
    }
}

/// This node's view of the cluster's compute nodes and proxies, with its channels to them.
pub struct Peers {
    client: StorageClient,
    trust: Option<Arc<Trust>>,
    own: Mutex<Peer>,
    /// The cluster secret: the oldest that this node has learned of, or else the one that it generated.
    secret: Mutex<Bytes>,
    /// Notified to send this node's next load report to the leader immediately.
    has_news: Notify,
    known: watch::Sender<Arc<[Peer]>>,
    /// Triggered when the leader first answers or rejects this node's load report.
    has_reported: Shutdown,
    /// The gRPC channels by node id and by whether they carry tasks of distributed queries. Tasks have their own channel, because their
    /// rows would delay a cancel.
    channels: Mutex<HashMap<(u64, bool), Channel>>,
    history: Mutex<HistoryCopy>,
    /// The state of the leader's cumulative statistics in its answer to the last report.
    counters: Mutex<Option<Mark>>,
}

impl Peers {
    /// Creates the peer list. Other nodes learn of this node only once [`Peers::keep_reporting`] runs.
    pub fn new(client: StorageClient, trust: Option<Arc<Trust>>, own: Peer) -> Peers {
        let (known, has_reported) = (watch::Sender::new(Arc::from([])), Shutdown::new());
        client.inner.link.locks.peer.store(own.id, Ordering::Relaxed);
        let mut drawn = [0; 32];
        random::fill(&mut drawn);
        let secret = Mutex::new(Bytes::from([own.started_us.to_be_bytes().as_slice(), &drawn].concat()));
        Peers {
            client,
            trust,
            own: Mutex::new(own),
            secret,
            has_news: Notify::new(),
            known,
            has_reported,
            channels: Mutex::default(),
            history: Mutex::default(),
            counters: Mutex::default(),
        }
    }

    /// Returns this node's own entry, with its load as of the last report.
    pub fn own(&self) -> Peer {
        self.own.lock().clone()
    }

    /// Subscribes to the list of all nodes, including this one. Each answer to a report updates it.
    pub fn watch(&self) -> watch::Receiver<Arc<[Peer]>> {
        self.known.subscribe()
    }

    /// Waits until the leader has registered this node, or has turned out to keep no node list.
    pub async fn has_reported(&self) {
        self.has_reported.triggered().await;
    }

    /// Returns the secret shared by all compute nodes and proxies. It exists only in their memory and the leader's, and lasts while one of
    /// them runs.
    pub async fn secret(&self) -> Bytes {
        self.has_reported().await;
        self.secret.lock().clone()
    }

    /// Announces to the other nodes that this node takes no new sessions.
    pub fn drain(&self) {
        self.own.lock().is_draining = true;
        self.has_news.notify_one();
    }

    /// Reports this node's load to the leader until the future is dropped. `inherit` receives the statistics totals of nodes that have
    /// stopped. `take_times` counts the statements and the commits since its last call by their rounded durations in microseconds.
    pub async fn keep_reporting(
        &self,
        load: impl Fn() -> PeerLoad,
        take_times: impl Fn() -> [BTreeMap<u64, u64>; 2],
        inherit: impl Fn(&[u8]),
    ) {
        let (mut known, mut is_refused) = (None, false);
        loop {
            let load = load();
            self.own.lock().load = load;
            let secret = self.secret.lock().clone();
            // A proxy commits nothing.
            let wants_incarnation = !is_refused && !self.own.lock().group.is_empty();
            let node = Some(v1::Peer { reader: self.client.inner.reader_name.clone(), ..v1::Peer::from(self.own()) });
            let [statement_times, commit_times] =
                take_times().map(|counts| counts.into_iter().map(|(us, count)| v1::DurationCount { us, count }).collect::<Vec<_>>());
            let request = v1::ReportRequest {
                node,
                known: known.take(),
                secret,
                statement_times,
                commit_times,
                wants_incarnation,
                ..Default::default()
            };
            let reply = tokio::select! {
                biased;
                reply = self.report(request) => reply,
                () = self.has_news.notified() => continue,
            };
            match reply {
                Ok(reply) => {
                    (known, is_refused) = (Some(reply.digest), false);
                    Incarnation::from_wire(reply.incarnation).into_iter().for_each(|incarnation| self.adopt(incarnation));
                    // A leader of an earlier version sends none.
                    if !reply.secret.is_empty() {
                        *self.secret.lock() = Bytes::copy_from_slice(&reply.secret);
                    }
                    reply.totals.iter().for_each(|totals| inherit(totals));
                    *self.counters.lock() = Some(reply.counters.unwrap_or_default().into());
                    let nodes = self.merged(reply);
                    self.channels.lock().retain(|(id, _), _| nodes.iter().any(|node| node.id == *id));
                    self.known.send_replace(nodes);
                    self.has_reported.trigger();
                }
                Err(ClientError::Refused { reason }) => {
                    if !std::mem::replace(&mut is_refused, true) {
                        tracing::info!(reason, "storage does not list this node: it works alone until storage does");
                    }
                    // A refusal cannot bring a new incarnation, so the node could commit nothing once the log has expelled its last one.
                    self.client.inner.incarnation.store(0, Ordering::Relaxed);
                    self.own.lock().incarnation = None;
                    self.has_reported.trigger();
                    clock::sleep(REFUSED_PAUSE).await;
                }
                Err(error) => {
                    tracing::debug!(%error, "a report to the leader has failed");
                    clock::sleep(PAUSE).await;
                }
            }
        }
    }

    fn adopt(&self, incarnation: Incarnation) {
        self.client.inner.incarnation.store(incarnation.0, Ordering::Relaxed);
        if self.own.lock().incarnation.replace(incarnation).is_some_and(|before| before != incarnation) {
            tracing::info!("the log had expelled this node: the transactions that were open cannot commit");
            metrics::counter!("quire_client_expulsions_total").increment(1);
        }
    }

    /// Has the log expel an incarnation of a compute node. Afterwards each of its transactions has committed, or never will.
    pub async fn expel(&self, incarnation: Incarnation) -> Result<(), ClientError> {
        let request = v1::ExpelRequest { incarnation: incarnation.0 };
        let attempt = |node: Arc<Node>| async move { node.directory()?.expel(request).await.map(drop) };
        let inner = &self.client.inner;
        inner.leader.call(inner.deadlines.snapshot, attempt).await.map_err(|failed| ClientError::Unavailable { reason: failed.reason })
    }

    /// Removes this node from the node list, and hands its statistics totals to another node.
    pub async fn leave(&self, load: PeerLoad, totals: Bytes) -> Result<(), ClientError> {
        let node = Some(Peer { load, ..self.own() }.into());
        self.report(v1::ReportRequest { node, has_left: true, totals, ..Default::default() }).await.map(drop)
    }

    /// Fetches the current node list from the leader. Falls back to the last known list if the leader does not answer.
    pub async fn all(&self) -> Arc<[Peer]> {
        match self.report(v1::ReportRequest::default()).await {
            Ok(reply) => self.merged(reply),
            Err(error) => {
                tracing::debug!(%error, "the leader has not sent the list of nodes");
                self.known.borrow().clone()
            }
        }
    }

    /// Fetches for each node the name under which it holds old snapshots, and its own name.
    pub async fn names_of_readers(&self) -> Result<Vec<(String, String)>, ClientError> {
        Ok(self.report(v1::ReportRequest::default()).await?.nodes.into_iter().map(|node| (node.reader, node.name)).collect())
    }

    /// Builds the node list from a reply. If a new leader has not heard from all nodes yet, previously known nodes are kept, except
    /// expelled ones, and draining ones, which have most likely left.
    fn merged(&self, reply: v1::ReportReply) -> Arc<[Peer]> {
        let mut nodes: Vec<Peer> = reply.nodes.into_iter().map(Peer::from).collect();
        if !reply.is_complete {
            let known = self.known.borrow().clone();
            let is_gone =
                |old: &Peer| old.is_draining || old.incarnation.is_some_and(|incarnation| reply.expelled.contains(&incarnation.0));
            let is_missing = |old: &&Peer| !is_gone(old) && nodes.iter().all(|node| node.id != old.id && node.address != old.address);
            nodes.extend(known.iter().filter(is_missing).cloned().collect::<Vec<_>>());
        }
        nodes.into()
    }

    async fn report(&self, request: v1::ReportRequest) -> Result<v1::ReportReply, ClientError> {
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move { Ok(node.directory()?.report(request).await?.into_inner()) }
        };
        self.client.inner.leader.call(DEADLINE, attempt).await.map_err(|failed| match failed.kind {
            FailedKind::Refused => ClientError::Refused { reason: failed.reason },
            FailedKind::Deadline | FailedKind::Full => ClientError::Unavailable { reason: failed.reason },
        })
    }

    /// Fetches the load samples of each compute group for the last hour, oldest first.
    pub async fn history(&self) -> Result<Vec<LoadSample>, ClientError> {
        Box::pin(self.update_history()).await?;
        let samples = self.history.lock().samples();
        Ok(samples.into_iter().map(LoadSample::from).collect())
    }

    /// Keeps this node's copy of the load history current until the future is dropped, so that the history outlives a leader.
    pub async fn keep_history(&self) {
        loop {
            clock::sleep(COPY_INTERVAL).await;
            // A leader that lists no nodes has no history either.
            let is_listed = !self.known.borrow().is_empty();
            if is_listed && let Err(error) = Box::pin(self.update_history()).await {
                tracing::debug!(%error, "the leader has not sent the load history");
            }
        }
    }

    /// Fetches the load samples that this node lacks, and sends the leader those that it lacks.
    async fn update_history(&self) -> Result<(), ClientError> {
        let request = self.history.lock().request();
        let asked = request.revision;
        let reply = Box::pin(self.exchange_samples(request)).await?;
        let revision = reply.revision;
        let lacking = self.history.lock().merge(asked, reply);
        for samples in lacking.chunks(HANDED_SAMPLES_MAX) {
            Box::pin(self.exchange_samples(v1::HistoryRequest { samples: samples.to_vec(), ..Default::default() })).await?;
        }
        self.history.lock().revision = revision;
        Ok(())
    }

    async fn exchange_samples(&self, request: v1::HistoryRequest) -> Result<v1::HistoryReply, ClientError> {
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move { Ok(node.directory()?.history(request).await?.into_inner()) }
        };
        self.client.inner.leader.call(DEADLINE, attempt).await.map_err(|failed| ClientError::Unavailable { reason: failed.reason })
    }

    /// Sends an encoded question to another node and returns its answer, or an error message.
    pub async fn ask(&self, peer: &Peer, question: Bytes) -> Result<Bytes, String> {
        let mut client = PeersClient::new(self.channel((peer.id, false), &peer.address)?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        match clock::timeout(DEADLINE, client.ask(v1::AskRequest { token: peer.token.clone(), question })).await {
            Ok(reply) => reply.map(|reply| reply.into_inner().answer).map_err(|status| reason(&peer.address, &status)),
            Err(_) => Err(format!("{}: no answer within {} s", peer.address, DEADLINE.as_secs())),
        }
    }

    /// Returns the channel to a node for tasks of distributed queries. Its calls fail within four seconds if the node hangs.
    pub fn task_channel(&self, node: u64, address: &str) -> Result<Channel, String> {
        self.channel((node, true), address)
    }

    fn channel(&self, key: (u64, bool), address: &str) -> Result<Channel, String> {
        if let Some(channel) = self.channels.lock().get(&key) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| format!("{address}: {error}"))?;
        let endpoint = endpoint
            .connect_timeout(DEADLINE)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(DEADLINE)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX);
        let _serving = quire_kit::threads::serving();
        Ok(self.channels.lock().entry(key).or_insert_with(|| quire_link::dial_peer(&endpoint, self.trust.clone())).clone())
    }

    /// Opens a connection to a node's peer port for one relayed session.
    pub async fn connect_session(&self, address: &str) -> io::Result<Box<dyn Duplex>> {
        quire_link::connect_session(address, self.trust.clone()).await
    }
}
