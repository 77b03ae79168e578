//! The job service of a page server: checks that a job is of the server's log and version, and runs it within the server's limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quire_kit::{random, task};
use quire_log::Level;
use quire_objects::ObjectError;
use quire_proto::v1;
use quire_types::PageError;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use super::MESSAGE_BYTES_MAX;
use super::pages::CurrentLog;
use crate::jobs::budget::Budget;
use crate::jobs::{Executor, JobError, Stored, Work};
use crate::picks::PickError;
use crate::raft::peer_connections::PeerChannel;

/// The version that a leader and its workers must share.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The gRPC metadata key with the random id of one call, which the reply repeats. The leader deletes the outputs of a stale merge, so it must
/// never take one job's outputs for another's.
const JOB_KEY: &str = "quire-job";

pub(crate) struct JobService {
    pub(crate) executor: Executor,
    pub(crate) budget: Budget,
    pub(crate) log: CurrentLog,
    pub(crate) counts: Arc<JobCounts>,
}

impl JobService {
    pub(crate) fn into_server(self) -> v1::jobs_server::JobsServer<JobService> {
        v1::jobs_server::JobsServer::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// The numbers of a page server's jobs.
#[derive(Default)]
pub(crate) struct JobCounts {
    pub(crate) running: AtomicU64,
    pub(crate) finished: AtomicU64,
}

/// Counts a job as running for as long as it lives.
struct Running<'a>(&'a JobCounts);

impl<'a> Running<'a> {
    fn new(counts: &'a JobCounts) -> Running<'a> {
        counts.running.fetch_add(1, Ordering::Relaxed);
        metrics::gauge!("quire_storage_running_jobs").increment(1);
        Running(counts)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("quire_storage_running_jobs").decrement(1);
    }
}

#[tonic::async_trait]
impl v1::jobs_server::Jobs for JobService {
    async fn run(&self, request: Request<v1::JobRequest>) -> Result<Response<v1::JobReply>, Status> {
        let id = request.metadata().get(JOB_KEY).cloned();
        let v1::JobRequest { log, version, level, job } = request.into_inner();
        if (self.log)().is_none_or(|(own, _)| own != log) {
            return Err(Status::failed_precondition("this page server has not found the job's database in its object store"));
        }
        if version != VERSION || level != Level::NEWEST.0 {
            return Err(Status::failed_precondition(format!("this page server has version {VERSION} with level {}", Level::NEWEST)));
        }
        let job = job.ok_or_else(|| Status::invalid_argument("the request has no job"))?;
        let work = task::blocking(move || Work::checked(job, &log)).await.map_err(Status::invalid_argument)?;
        let room = self.budget.reserve(work.size()).await;
        let _running = Running::new(&self.counts);
        let stored = self.executor.run(work, room).await.map_err(|error| status(&error))?;
        self.counts.finished.fetch_add(1, Ordering::Relaxed);
        let mut reply = Response::new((&stored).into());
        if let Some(id) = id {
            reply.metadata_mut().insert(JOB_KEY, id);
        }
        Ok(reply)
    }
}

/// Has a page server run a job of the leader of `log`, and validates the reply.
pub(crate) async fn send(channel: PeerChannel, log: String, work: &Work) -> Result<Stored, Status> {
    let mut request = Request::new(v1::JobRequest { log, version: VERSION.into(), level: Level::NEWEST.0, job: Some(work.into()) });
    let id = MetadataValue::from(random::u64());
    request.metadata_mut().insert(JOB_KEY, id.clone());
    let reply = v1::jobs_client::JobsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).run(request).await?;
    if reply.metadata().get(JOB_KEY) != Some(&id) {
        return Err(Status::internal("its reply is that of another job"));
    }
    Stored::checked(reply.into_inner(), work).map_err(Status::internal)
}

/// Tells the failures that lie in a job's inputs from those that another worker may not meet.
fn status(error: &JobError) -> Status {
    match error {
        JobError::Object(ObjectError::NotFound { .. } | ObjectError::TooShort { .. })
        | JobError::Read(PickError::Segment(_) | PickError::Page(PageError::Corrupt { .. } | PageError::Missing { .. }))
        | JobError::Merge(_)
        | JobError::Iceberg(_) => Status::data_loss(error.to_string()),
        JobError::Object(_) | JobError::Read(_) | JobError::Put(_) | JobError::Remote { .. } => Status::unavailable(error.to_string()),
    }
}
