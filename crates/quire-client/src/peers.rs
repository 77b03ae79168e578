//! The compute nodes and proxies of a cluster: this node reports to the leader of the log, gets the list in return, and asks the others.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::{Shutdown, clock, random};
use quire_link::{Duplex, Trust};
use quire_proto::v1;
use quire_proto::v1::peers_client::PeersClient;
use tokio::sync::{Notify, watch};
use tonic::transport::{Channel, Endpoint};

use crate::client::StorageClient;
use crate::error::{ClientError, reason};
use crate::leader::FailedKind;
use crate::node::{MESSAGE_BYTES_MAX, Node};

/// For a report or an answer: long enough for an election, short enough for a person who waits for a view.
const DEADLINE: Duration = Duration::from_secs(3);
/// After a report that has failed.
const PAUSE: Duration = Duration::from_millis(100);
/// After a refusal. A leader of an earlier version has no directory, and logs each call.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// While a call is open, a silent connection is tested so often.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// What one call may send ahead of its reader.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The most that HTTP/2 allows: calls that are not read yet must not use up the window of those that are.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
const FRAME_BYTES_MAX: u32 = 256 << 10;

/// A compute node or a proxy. `proto/peers.proto` describes the fields.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// Drawn at its start.
    pub id: u64,
    /// For people.
    pub name: String,
    /// Empty for a proxy.
    pub group: String,
    /// Its peer port.
    pub address: String,
    /// The secret that its peer port asks for.
    pub token: String,
    /// Its version of Quire.
    pub version: String,
    /// The processors that it may use.
    pub processors: u32,
    /// Its start, in microseconds since 1970.
    pub started_us: i64,
    /// It is stopping.
    pub is_draining: bool,
    /// As of its last report.
    pub load: PeerLoad,
}

impl From<v1::Peer> for Peer {
    fn from(v1::Peer { id, name, group, address, token, version, processors, started_us, is_draining, load }: v1::Peer) -> Peer {
        Peer { id, name, group, address, token, version, processors, started_us, is_draining, load: load.unwrap_or_default().into() }
    }
}

impl From<Peer> for v1::Peer {
    fn from(Peer { id, name, group, address, token, version, processors, started_us, is_draining, load }: Peer) -> v1::Peer {
        v1::Peer { id, name, group, address, token, version, processors, started_us, is_draining, load: Some(load.into()) }
    }
}

/// Declares [`PeerLoad`] with its conversions, since all its fields are alike.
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

peer_load! { sessions, pinned, running, queued, memory_bytes, memory_limit_bytes, idle_ms, statements, errors, statement_us, pages_hit, pages_read }

/// A group at one moment.
#[derive(Clone, Debug)]
pub struct LoadSample {
    /// Microseconds since 1970.
    pub at_us: i64,
    /// The group.
    pub group: String,
    /// Its compute nodes.
    pub nodes: u32,
    /// Their sums; counters are since the sample before.
    pub load: PeerLoad,
}

/// This node among the others.
pub struct Peers {
    client: StorageClient,
    trust: Option<Arc<Trust>>,
    own: Mutex<Peer>,
    /// The oldest secret that this node has heard of, or else the one that it has drawn.
    secret: Mutex<Bytes>,
    /// The next report is due at once.
    has_news: Notify,
    known: watch::Sender<Arc<[Peer]>>,
    /// Triggered by the first answer to a report, or by its refusal.
    has_reported: Shutdown,
    /// By node, and by whether the channel carries tasks: their rows would hold up a cancel.
    channels: Mutex<HashMap<(u64, bool), Channel>>,
}

impl Peers {
    /// Nobody knows of this node before [`Peers::keep_reporting`] runs.
    pub fn new(client: StorageClient, trust: Option<Arc<Trust>>, own: Peer) -> Peers {
        let (known, has_reported) = (watch::Sender::new(Arc::from([])), Shutdown::new());
        let mut drawn = [0; 32];
        random::fill(&mut drawn);
        let secret = Mutex::new(Bytes::from([own.started_us.to_be_bytes().as_slice(), &drawn].concat()));
        Peers { client, trust, own: Mutex::new(own), secret, has_news: Notify::new(), known, has_reported, channels: Mutex::default() }
    }

    /// This node, with its load as of the last report.
    pub fn own(&self) -> Peer {
        self.own.lock().clone()
    }

    /// All nodes, this one included. The list is sent anew with each answer to a report.
    pub fn watch(&self) -> watch::Receiver<Arc<[Peer]>> {
        self.known.subscribe()
    }

    /// Completes when the leader knows this node, or has turned out to keep no list.
    pub async fn has_reported(&self) {
        self.has_reported.triggered().await;
    }

    /// A secret of all compute nodes and proxies. It is in their memory and in the leader's only, and lasts while one of them runs.
    pub async fn secret(&self) -> Bytes {
        self.has_reported().await;
        self.secret.lock().clone()
    }

    /// Tells the others that this node takes no new sessions.
    pub fn drain(&self) {
        self.own.lock().is_draining = true;
        self.has_news.notify_one();
    }

    /// Reports until the future is dropped. `inherit` takes the totals of nodes that have stopped.
    pub async fn keep_reporting(&self, load: impl Fn() -> PeerLoad, inherit: impl Fn(&[u8])) {
        let (mut known, mut is_refused) = (None, false);
        loop {
            let load = load();
            self.own.lock().load = load;
            let secret = self.secret.lock().clone();
            let request = v1::ReportRequest { node: Some(self.own().into()), known: known.take(), secret, ..Default::default() };
            let reply = tokio::select! {
                reply = self.report(request) => reply,
                () = self.has_news.notified() => continue,
            };
            match reply {
                Ok(reply) => {
                    (known, is_refused) = (Some(reply.digest), false);
                    // A leader of an earlier version sends none.
                    if !reply.secret.is_empty() {
                        *self.secret.lock() = Bytes::copy_from_slice(&reply.secret);
                    }
                    reply.totals.iter().for_each(|totals| inherit(totals));
                    let nodes = self.merged(reply);
                    self.channels.lock().retain(|(id, _), _| nodes.iter().any(|node| node.id == *id));
                    self.known.send_replace(nodes);
                    self.has_reported.trigger();
                }
                Err(ClientError::Refused { reason }) => {
                    if !std::mem::replace(&mut is_refused, true) {
                        tracing::info!(reason, "storage does not list this node: it works alone until storage does");
                    }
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

    /// Takes this node off the list, and leaves its totals to another.
    pub async fn leave(&self, load: PeerLoad, totals: Bytes) -> Result<(), ClientError> {
        let node = Some(Peer { load, ..self.own() }.into());
        self.report(v1::ReportRequest { node, known: None, has_left: true, totals, secret: Bytes::new() }).await.map(drop)
    }

    /// All nodes as the leader has them now; without the leader's answer, as they were last known.
    pub async fn all(&self) -> Arc<[Peer]> {
        match self.report(v1::ReportRequest::default()).await {
            Ok(reply) => self.merged(reply),
            Err(error) => {
                tracing::debug!(%error, "the leader has not sent the list of nodes");
                self.known.borrow().clone()
            }
        }
    }

    /// A new leader may not have heard of all nodes yet. A node that was draining has most likely left.
    fn merged(&self, reply: v1::ReportReply) -> Arc<[Peer]> {
        let mut nodes: Vec<Peer> = reply.nodes.into_iter().map(Peer::from).collect();
        if !reply.is_complete {
            let known = self.known.borrow().clone();
            let is_missing = |old: &&Peer| !old.is_draining && nodes.iter().all(|node| node.id != old.id && node.address != old.address);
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

    /// The load of each group during the last hour, oldest first.
    pub async fn history(&self) -> Result<Vec<LoadSample>, ClientError> {
        let attempt = |node: Arc<Node>| async move { Ok(node.directory()?.history(v1::HistoryRequest {}).await?.into_inner().samples) };
        let samples = self.client.inner.leader.call(DEADLINE, attempt).await;
        let sample =
            |v1::LoadSample { at_us, group, nodes, load }| LoadSample { at_us, group, nodes, load: load.unwrap_or_default().into() };
        Ok(samples.map_err(|failed| ClientError::Unavailable { reason: failed.reason })?.into_iter().map(sample).collect())
    }

    /// Puts a question to another node. The error is the reason in words.
    pub async fn ask(&self, peer: &Peer, question: Bytes) -> Result<Bytes, String> {
        let mut client = PeersClient::new(self.channel((peer.id, false), &peer.address)?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        match clock::timeout(DEADLINE, client.ask(v1::AskRequest { token: peer.token.clone(), question })).await {
            Ok(reply) => reply.map(|reply| reply.into_inner().answer).map_err(|status| reason(&peer.address, &status)),
            Err(_) => Err(format!("{}: no answer within {} s", peer.address, DEADLINE.as_secs())),
        }
    }

    /// The channel for tasks of distributed queries. Its calls fail within four seconds when the node hangs.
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

    /// A connection to the peer port at an address, for one client's session.
    pub async fn connect_session(&self, address: &str) -> io::Result<Box<dyn Duplex>> {
        quire_link::connect_session(address, self.trust.clone()).await
    }
}
