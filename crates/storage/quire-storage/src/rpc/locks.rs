//! The lock service, which runs only on the leader. The [locks of transactions](transactions) belong to their compute node's
//! [connection](connections), and so do advisory locks if the log lists that connection. Otherwise a session's [advisory locks](advisory)
//! have their own stream.
//!
//! The locks of a listed connection survive the leader. All others end with the leadership, so a leader that is told to stop first lets
//! their transactions finish.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use parking_lot::{Mutex, MutexGuard};
use quire_kit::clock::Instant;
use quire_kit::{Shutdown, clock, task};
use quire_proto::v1;
use quire_types::{LockMode, LockName, Lsn};
use tonic::{Request, Response, Status, Streaming};

use super::directory::DirectoryService;
use super::propose_status;
use crate::environment::Safeguard;
use crate::locks::{ALL_KEYS, ClientId, Event, ListedLock, LockTable, OwnerId, RequestKey};
use crate::raft::Leadership;
use crate::raft::elections::Promise;
use crate::replica::Replica;

mod advisory;
mod connections;
mod transactions;
use connections::Phase;
pub(crate) use transactions::CommitGuard;

/// The interval between checks that this node still leads and that compute nodes are not silent.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for confirming leadership. A majority answers within milliseconds, and within this time on an overloaded machine.
const CONFIRM_MAX: Duration = Duration::from_secs(1);
/// PostgreSQL's default of `deadlock_timeout`, for a request that names none.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between checks whether compute nodes have surrendered their cached locks.
const SURRENDER_INTERVAL: Duration = Duration::from_millis(5);
/// How long a listing of all locks waits for compute nodes to surrender their cached locks.
const SURRENDER_MAX: Duration = Duration::from_secs(1);
/// How long a stopping leader waits for transactions that hold locks. New writers wait meanwhile, as they would for an election.
const CLOSING_MAX: Duration = Duration::from_secs(2);

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The gRPC lock service. Clones share the lock table.
#[derive(Clone)]
pub(crate) struct LockService {
    replica: Arc<Replica>,
    directory: Arc<DirectoryService>,
    promise: Arc<Promise>,
    state: Arc<Mutex<State>>,
    /// For tests: the percentage of lock requests after which the transaction's locks are silently dropped. The log then lists no
    /// connection, since a reclaim would bring those locks back.
    forget_percent: u8,
    without: Option<Safeguard>,
    /// Triggered when the node is told to stop.
    closing: Shutdown,
}

#[derive(Default)]
struct State {
    table: LockTable,
    sessions: BTreeMap<ClientId, advisory::Stream>,
    nodes: BTreeMap<ClientId, connections::Node>,
    /// When the waiting owners began to wait, in microseconds since 1970.
    waits_since: BTreeMap<OwnerId, u64>,
    /// The leadership under which the locks were granted.
    leadership: Option<Leadership>,
    phase: Phase,
    /// When this node became the leader, as far as it knows.
    leads_since: Option<Instant>,
}

impl State {
    /// Sends the lock table's pending events to their clients.
    fn deliver(&mut self) {
        use v1::lock_answer::Status;
        for event in self.table.take_events() {
            let (asked, status, cycle) = match event {
                Event::Granted(asked) => (asked, Status::Done, vec![]),
                Event::Busy(asked) => (asked, Status::Busy, vec![]),
                Event::Deadlock(asked, cycle) => (asked, Status::Deadlock, cycle.iter().map(|wait| self.listed(wait)).collect()),
                Event::Revoke(client, table) => {
                    self.nodes.get(&client).into_iter().for_each(|node| node.revoke(table));
                    continue;
                }
            };
            if let Some(node) = self.nodes.get(&asked.owner.client) {
                node.tell(v1::lock_event::Event::Answer(v1::LockAnswer {
                    request: asked.request,
                    status: status.into(),
                    cycle,
                    ..Default::default()
                }));
            } else if let Some(stream) = self.sessions.get(&asked.owner.client) {
                stream.tell(asked.request, advisory::outcome(status));
            }
        }
    }

    /// Closes a client of the lock service and releases its locks. Sends `why` to the client, if given.
    fn close(&mut self, client: ClientId, why: Option<&Status>) {
        if let (Some(stream), Some(why)) = (self.sessions.remove(&client), why) {
            stream.end(why);
        }
        if let (Some(node), Some(why)) = (self.nodes.remove(&client), why) {
            node.end(why);
        }
        self.table.close(client);
        self.deliver();
    }

    /// Closes all clients and drops all locks, without granting any waiting request.
    fn end(&mut self, why: &Status) {
        let ended = std::mem::take(self);
        ended.sessions.into_values().for_each(|stream| stream.end(why));
        ended.nodes.into_values().for_each(|node| node.end(why));
    }

    fn listed(&self, ListedLock { name, mode, owner, pid, blockers }: &ListedLock) -> v1::ListedLock {
        let lock = match *name {
            LockName::Advisory { database, key, is_pair } => {
                Some(v1::AdvisoryLock { key, is_pair, is_shared: *mode == LockMode::Share, database: database.0 })
            }
            _ => None,
        };
        v1::ListedLock {
            lock,
            pid: *pid,
            is_granted: blockers.is_none(),
            any: Some((*name, *mode).into()),
            blockers: blockers.clone().unwrap_or_default(),
            transaction: owner.client.0.wrapping_add(owner.number) as u32,
            waits_since_us: blockers.as_ref().and(self.waits_since.get(owner)).copied().unwrap_or_default(),
        }
    }
}

impl LockService {
    pub(crate) fn new(
        replica: Arc<Replica>,
        directory: Arc<DirectoryService>,
        promise: Arc<Promise>,
        forget_percent: u8,
        without: Option<Safeguard>,
    ) -> LockService {
        LockService { replica, directory, promise, state: Arc::default(), forget_percent, without, closing: Shutdown::new() }
    }

    /// Returns a shutdown signal that follows `stop` once no transaction of an unlisted connection holds locks other than ACCESS SHARE,
    /// ROW SHARE and ROW EXCLUSIVE on tables, or after [`CLOSING_MAX`].
    pub(crate) fn delayed_for_transactions(&self, stop: Shutdown) -> Shutdown {
        let (service, delayed) = (self.clone(), Shutdown::new());
        let signal = delayed.clone();
        task::spawn("let transactions end", async move {
            let closed = async {
                stop.triggered().await;
                service.closing.trigger();
                let began = clock::now();
                while service.state.lock().has_unlisted_writers() && clock::since(began) < CLOSING_MAX {
                    clock::sleep(SURRENDER_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = delayed.triggered() => stop.trigger(),
                () = closed => delayed.trigger(),
            }
        });
        signal
    }

    /// Runs the lock service's background work until `shutdown`, and then drops all locks.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        tokio::select! {
            biased;
            () = shutdown.triggered() => {}
            _ = futures::future::join3(self.watch_connections(), self.update_list(), self.watch_streams()) => {}
        }
        let mut state = self.state.lock();
        state.end(&Status::unavailable("this node stops"));
        state.phase = Phase::Stopped;
    }

    /// Locks the service's state, after dropping all locks of an earlier leadership. Fails if this node does not lead.
    fn current(&self) -> Result<MutexGuard<'_, State>, Status> {
        let mut state = self.state.lock();
        if state.phase == Phase::Stopped {
            return Err(Status::unavailable("this node stops"));
        }
        // A successor counts on this: holders that get no answer to their heartbeats give their locks up.
        if !self.replica.holds_log() {
            return Err(Status::unavailable("the log store does not answer"));
        }
        let leadership = self.replica.leadership();
        if leadership != state.leadership {
            state.end(&Status::unavailable("this node's lead has ended"));
            if let Some(leadership) = leadership {
                self.begin_grace(&mut state, leadership);
            }
        }
        if leadership.is_none() {
            self.replica.check_leads().map_err(propose_status)?;
        }
        Ok(state)
    }

    /// Whether a caller can get the [writer lease](crate::writer_lease). A new leader commits nothing before a listed connection has
    /// reclaimed its locks, and thereby ended its lease. Streams of advisory locks would tell their sessions of commits.
    pub(crate) fn is_alone(&self, caller: u64) -> bool {
        self.replica.writer_lease.is_alone(caller) && {
            let state = self.state.lock();
            state.is_listed(ClientId(caller)) && state.sessions.is_empty()
        }
    }

    /// Waits until no other caller's writer lease keeps a reply from telling `caller` what has been committed so far.
    pub(crate) async fn make_way(&self, caller: u64) {
        let lsn = self.replica.view().lsn;
        self.make_way_up_to(caller, lsn).await;
    }

    /// Waits like [`LockService::make_way`], for a reply that tells only of the commits up to `lsn`.
    pub(crate) async fn make_way_up_to(&self, caller: u64, lsn: Lsn) {
        self.replica.writer_lease.make_way(caller, lsn, |recall| self.state.lock().recall(recall)).await;
    }

    /// Confirms that this node is the leader, within a timeout.
    async fn confirm(&self) -> Result<(), Status> {
        let late = |_| Status::unavailable("this node cannot make sure that it leads");
        clock::timeout(CONFIRM_MAX, self.replica.linearize()).await.map_err(late)?.map_err(propose_status)
    }

    /// Starts the lock timeout and the deadlock timer of a waiting request. Times are in milliseconds; 0 means unspecified.
    fn watch(&self, state: &mut State, asked: RequestKey, timeout_ms: u32, deadlock_timeout_ms: u32) {
        state.waits_since.insert(asked.owner, clock::wall().as_micros() as u64);
        let time = |ms: u32| (ms > 0).then(|| Duration::from_millis(ms.into()));
        let shared = self.state.clone();
        let search = async move {
            clock::sleep(time(deadlock_timeout_ms).unwrap_or(DEADLOCK_TIMEOUT)).await;
            while changing(&shared, |table| table.search_deadlock(asked)) {
                clock::sleep(SURRENDER_INTERVAL).await;
            }
        };
        let shared = self.state.clone();
        let time_out = async move {
            let Some(timeout) = time(timeout_ms) else { return };
            clock::sleep(timeout).await;
            changing(&shared, |table| table.time_out(asked));
        };
        // A timeout may be hours and most waits end in milliseconds, so stop the timers when the wait is over.
        let shared = self.state.clone();
        let is_over = async move {
            clock::sleep(DEADLOCK_TIMEOUT).await;
            while changing(&shared, |table| table.is_queued(asked)) {
                clock::sleep(DEADLOCK_TIMEOUT).await;
            }
        };
        task::spawn("lock wait", async move {
            tokio::select! {
                biased;
                _ = futures::future::join(search, time_out) => {}
                () = is_over => {}
            }
        });
    }
}

/// Runs a change on the lock table and delivers the resulting events.
fn changing<T>(state: &Mutex<State>, change: impl FnOnce(&mut LockTable) -> T) -> T {
    let mut state = state.lock();
    let result = change(&mut state.table);
    state.deliver();
    result
}

#[tonic::async_trait]
impl v1::locks_server::Locks for LockService {
    type AttachStream = Replies<v1::LockEvent>;
    type HoldStream = Replies<v1::LockReply>;

    async fn attach(&self, request: Request<v1::AttachRequest>) -> Result<Response<Self::AttachStream>, Status> {
        let v1::AttachRequest { can_reclaim, reclaim, node } = request.into_inner();
        self.replica.linearize().await.map_err(propose_status)?;
        let events = match reclaim {
            Some(reclaim) => self.resume_connection(reclaim, node).await?,
            None => self.open_connection(can_reclaim, node).await?,
        };
        Ok(Response::new(events))
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Result<Response<v1::RenewReply>, Status> {
        self.renew_connection(request.into_inner()).await?;
        Ok(Response::new(v1::RenewReply {}))
    }

    async fn hold(&self, request: Request<Streaming<v1::LockRequest>>) -> Result<Response<Self::HoldStream>, Status> {
        self.open_stream(request.into_inner()).await.map(Response::new)
    }

    async fn list(&self, request: Request<v1::ListLocksRequest>) -> Result<Response<v1::ListLocksReply>, Status> {
        self.confirm().await?;
        self.opened().await?;
        let with_cached = request.into_inner().with_cached;
        changing(&self.state, |table| if with_cached { table.revoke_all() } else { table.revoke(ALL_KEYS) });
        let began = clock::now();
        while changing(&self.state, |table| table.is_revoking(with_cached)) && clock::since(began) < SURRENDER_MAX {
            clock::sleep(SURRENDER_INTERVAL).await;
        }
        let state = self.state.lock();
        Ok(Response::new(v1::ListLocksReply { locks: state.table.list().iter().map(|listed| state.listed(listed)).collect() }))
    }
}
