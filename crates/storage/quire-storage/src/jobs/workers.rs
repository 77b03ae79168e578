//! The leader's choice of a worker for each job: a page server of its own version, or itself if there is none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, select_all};
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status};

use super::budget::{Budget, JobSize};
use super::{Executor, JobError, Stored, Work};
use crate::raft::peer_connections::{Connector, PeerChannel};
use crate::replica::PublishedState;
use crate::rpc;
use crate::rpc::announced::AnnouncedServers;

/// The interval at which a waiting job checks whether page servers have come or gone.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a page server gets no job after it has failed one.
const FAILED_PAUSE: Duration = Duration::from_secs(5);
/// The number of page servers that may fail one job before the job counts as failed.
const ATTEMPTS_MAX: usize = 3;
/// The time that a page server gets for any job, and for each MiB of the job's memory. A dead server is noticed sooner, by its connection.
const DEADLINE_MIN: Duration = Duration::from_secs(30);
const DEADLINE_PER_MIB: Duration = Duration::from_millis(500);

pub(crate) struct Workers {
    published: Arc<PublishedState>,
    announced: Arc<AnnouncedServers>,
    connector: Connector,
    executor: Executor,
    own_budget: Budget,
    /// The page servers that take jobs, by address and start time.
    remote: Mutex<BTreeMap<(String, u64), Arc<Remote>>>,
    /// The queues of large and of quick jobs. Only the first job of each looks for a worker.
    queues: [tokio::sync::Mutex<()>; 2],
}

/// A page server as a worker.
struct Remote {
    name: String,
    channel: PeerChannel,
    budget: Budget,
    paused_until: Mutex<Option<Instant>>,
}

/// A worker that has room for one job.
pub(crate) struct Worker {
    remote: Option<Arc<Remote>>,
    room: OwnedSemaphorePermit,
}

impl Worker {
    /// Whether the worker is the leader itself.
    pub(crate) fn is_local(&self) -> bool {
        self.remote.is_none()
    }
}

impl Workers {
    pub(crate) fn new(
        published: Arc<PublishedState>,
        announced: Arc<AnnouncedServers>,
        connector: Connector,
        executor: Executor,
        memory_bytes: u64,
    ) -> Workers {
        let own_budget = Budget::new(memory_bytes, 1);
        Workers { published, announced, connector, executor, own_budget, remote: Mutex::default(), queues: Default::default() }
    }

    /// Returns the number of large jobs that the workers run at once, and the memory that each worker has for one.
    pub(crate) fn capacity(&self) -> (usize, u64) {
        let capacities = self.usable().into_iter().map(|remote| remote.budget.capacity());
        capacities.reduce(|(slots, bytes), (more, other)| (slots + more, bytes.min(other))).unwrap_or_else(|| self.own_budget.capacity())
    }

    /// Begins the attempts to run one job.
    pub(crate) fn attempts(&self, size: JobSize) -> Attempts<'_> {
        Attempts { workers: self, size, failed: 0 }
    }

    /// Returns the page servers of this version that have not failed lately.
    fn usable(&self) -> Vec<Arc<Remote>> {
        let mut known = self.remote.lock();
        let mut before = std::mem::take(&mut *known);
        for server in self.announced.workers() {
            let (key, budget) = ((server.address, server.started_us), || Budget::new(server.memory_bytes, server.slots));
            let new = |channel| Arc::new(Remote { name: server.name, channel, budget: budget(), paused_until: Mutex::default() });
            known.extend(before.remove(&key).or_else(|| self.connector.connect(&key.0).map(new)).map(|remote| (key, remote)));
        }
        known.values().filter(|remote| remote.paused_until.lock().is_none_or(|until| until <= clock::now())).cloned().collect()
    }

    async fn reserve(&self, size: JobSize) -> Worker {
        let _first = self.queues[usize::from(size.is_quick)].lock().await;
        loop {
            let usable = self.usable();
            let mut idle_first = usable.clone();
            idle_first.sort_by_key(|remote| std::cmp::Reverse(remote.budget.free_bytes()));
            let at = |remote: Arc<Remote>| async move { Worker { room: remote.budget.reserve(size).await, remote: Some(remote) } }.boxed();
            let mut rooms: Vec<BoxFuture<'_, Worker>> = idle_first.into_iter().map(at).collect();
            if rooms.is_empty() {
                rooms.push(self.own_budget.reserve(size).map(|room| Worker { remote: None, room }).boxed());
            }
            let is_unchanged = || self.usable().iter().map(Arc::as_ptr).eq(usable.iter().map(Arc::as_ptr));
            let mut first = select_all(rooms);
            loop {
                let found = clock::timeout(LOOK_INTERVAL, &mut first).await;
                // A worker gives its room back when it fails a job, and must not get the next one.
                match (is_unchanged(), found) {
                    (false, _) => break,
                    (true, Ok((worker, ..))) => return worker,
                    (true, Err(_)) => {}
                }
            }
        }
    }

    async fn send(&self, remote: &Remote, work: &Work) -> Result<Stored, Status> {
        let sent = rpc::jobs::send(remote.channel.clone(), self.published.log_name().unwrap_or_default(), work);
        let deadline = DEADLINE_MIN + DEADLINE_PER_MIB.saturating_mul(u32::try_from(work.size().bytes >> 20).unwrap_or(u32::MAX));
        clock::timeout(deadline, sent).await.map_err(|late| Status::deadline_exceeded(late.to_string()))?
    }
}

/// The attempts to run one job, each on another worker. The caller makes the job anew for each, from the newest state.
pub(crate) struct Attempts<'a> {
    workers: &'a Workers,
    size: JobSize,
    failed: usize,
}

impl Attempts<'_> {
    /// Waits for a worker that has room for the job.
    pub(crate) async fn next_worker(&self) -> Worker {
        Box::pin(self.workers.reserve(self.size)).await
    }

    /// Waits until the leader itself has room for the job.
    pub(crate) async fn own_worker(&self) -> Worker {
        Worker { remote: None, room: self.workers.own_budget.reserve(self.size).await }
    }

    /// Runs the job. Returns `None` if the worker has failed and another should try.
    pub(crate) async fn run(&mut self, Worker { remote, room }: Worker, work: Work) -> Result<Option<Stored>, JobError> {
        let Some(remote) = remote else { return Box::pin(self.workers.executor.run(work, room)).await.map(Some) };
        let status = match Box::pin(self.workers.send(&remote, &work)).await {
            Ok(stored) => return Ok(Some(stored)),
            Err(status) => status,
        };
        // No worker can read a damaged or missing input.
        let is_workers_fault = status.code() != Code::DataLoss;
        if is_workers_fault {
            tracing::warn!(server = remote.name, reason = status.message(), "a page server has failed a job");
            metrics::counter!("quire_storage_job_retries_total").increment(1);
            *remote.paused_until.lock() = Some(clock::now() + FAILED_PAUSE);
        }
        self.failed += 1;
        match is_workers_fault && self.failed < ATTEMPTS_MAX {
            true => Ok(None),
            false => Err(JobError::Remote { server: remote.name.clone(), reason: status.message().to_string() }),
        }
    }
}
