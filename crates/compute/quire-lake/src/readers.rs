//! A pool of child processes that decode users' files.
//!
//! The libraries for Parquet and Avro allocate and recurse as far as a file says, so a damaged file may crash the process that reads it. A
//! process starts when a job finds none idle, does one job at a time, and is killed if its job crashes, hangs or is cancelled.

use std::ops::Range;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_kit::{AdmittedBytes, ByteQueue, clock, threads};
use tokio::sync::Semaphore;

use messages::{Kind, Message};
use process::Process;

mod child;
mod messages;
mod process;

pub use child::serve_lake_reads;
pub(crate) use messages::{JobError, MESSAGE_BYTES_MAX};
pub use process::reader_process_ids;

/// The only argument of a child process that reads for the lake. Given it, the program must call [`serve_lake_reads`].
pub const READ_LAKE: &str = "--read-for-lake";

/// The most bytes of a file that the node holds for one job. A million numbers fit.
pub(crate) const BLOCK_BYTES_MAX: u64 = 8 << 20;
/// The jobs in flight may have the node's memory divided by this number, and at least (below) so many blocks.
const MEMORY_PER_JOBS: u64 = 16;
const BLOCKS_MIN: u64 = 3;
/// More bytes in flight than this for each process would only wait for one.
const BYTES_PER_PROCESS_MAX: u64 = 32 << 20;
/// A process ends after one to two such periods without a job, which returns its memory. Starting one takes some milliseconds.
const IDLE_PERIOD: Duration = Duration::from_secs(15);

/// What a child process is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    ManifestList,
    Manifest,
    Footer,
    Chunk,
}

/// In the node: fetches a range of the file that a job reads.
pub(crate) type Fetch<'a> = &'a (dyn Fn(Range<u64>) -> BoxFuture<'a, Result<Bytes, SqlError>> + Sync);
/// In the child: asks the node for a range of that file, of at most [`BLOCK_BYTES_MAX`].
pub(crate) type Pull = Arc<dyn Fn(Range<u64>) -> std::io::Result<Bytes> + Send + Sync>;

/// Why a job has no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The file is at fault.
    File(JobError),
    /// The node or storage is.
    Other(SqlError),
}

/// The child processes of a node.
pub(crate) struct Readers {
    /// One permit for each process that may have a job.
    turns: Semaphore,
    /// The bytes that jobs are fetching or decoding.
    fetched: ByteQueue,
    /// The processes without a job, each with the end of its last one. The newest is last.
    idle: Arc<Mutex<Vec<(Process, clock::Instant)>>>,
    ending_idle: Once,
}

impl Readers {
    pub(crate) fn new(memory_bytes: u64) -> Readers {
        // With one more, the processors stay busy while a process waits for its input.
        let processes = std::thread::available_parallelism().map_or(1, usize::from) + 1;
        let bytes = (memory_bytes / MEMORY_PER_JOBS).min(processes as u64 * BYTES_PER_PROCESS_MAX).max(BLOCKS_MIN * BLOCK_BYTES_MAX);
        Readers {
            turns: Semaphore::new(processes),
            fetched: ByteQueue::new(u32::try_from(bytes).unwrap_or(u32::MAX)),
            idle: Arc::default(),
            ending_idle: Once::new(),
        }
    }

    /// Runs a job with one input and one output in a child process. A crash is an error.
    pub(crate) async fn run(&self, job: Job, input: Bytes) -> Result<Bytes, String> {
        match self.run_with(job, vec![input], None).await {
            Ok(parts) => Ok(parts.into_iter().next().map(Bytes::from).unwrap_or_default()),
            Err(Failure::File(error)) => Err(error.to_string()),
            Err(Failure::Other(error)) => Err(error.into_fields().message),
        }
    }

    /// Waits until so many more bytes may be fetched for a job. The caller must hold no other admitted bytes.
    pub(crate) async fn admit(&self, bytes: u64) -> AdmittedBytes {
        self.fetched.admit(bytes as usize).await
    }

    /// Runs a job in a child process, and returns the parts of its answer. `fetch` gets the ranges that the child asks for meanwhile.
    pub(crate) async fn run_with(&self, job: Job, input: Vec<Bytes>, fetch: Option<Fetch<'_>>) -> Result<Vec<Vec<u8>>, Failure> {
        let _turn = self.turns.acquire().await.expect("the semaphore is never closed");
        // Every early return drops the process, which kills it.
        let process = match self.take_idle() {
            Some(process) => process,
            None => Process::start().await.map_err(start_error)?,
        };
        let mut answer = process.exchange(Kind::Job(job), input).await.map_err(Failure::File)?;
        while let Some((range, fetch)) = answer.pulled_range().zip(fetch) {
            let block = fetch(range).await.map_err(Failure::Other)?;
            answer = process.exchange(Kind::Block, vec![block]).await.map_err(Failure::File)?;
        }
        let Message { kind, parts } = answer;
        let result = match (kind, parts.first()) {
            (Kind::Done, _) => Ok(parts),
            (Kind::Damaged, Some(reason)) => Err(JobError::Damaged(String::from_utf8_lossy(reason).into_owned())),
            (Kind::TooLarge, _) => Err(JobError::TooLarge),
            _ => return Err(Failure::File(JobError::Damaged("its reader has sent an unexpected message".into()))),
        };
        self.put_idle(process);
        result.map_err(Failure::File)
    }

    fn take_idle(&self) -> Option<Process> {
        loop {
            let (mut process, _) = self.idle.lock().pop()?;
            if process.is_running() {
                return Some(process);
            }
        }
    }

    fn put_idle(&self, process: Process) {
        self.idle.lock().push((process, clock::now()));
        self.ending_idle.call_once(|| drop(threads::serve("end idle readers", end_idle(Arc::downgrade(&self.idle)))));
    }
}

fn start_error(error: std::io::Error) -> Failure {
    Failure::Other(SqlError::new(sqlstate::SYSTEM_ERROR, format!("could not start a process that reads files: {error}")))
}

/// Ends the processes that have long been idle, for as long as the pool exists.
async fn end_idle(idle: Weak<Mutex<Vec<(Process, clock::Instant)>>>) {
    loop {
        clock::sleep(IDLE_PERIOD).await;
        let Some(idle) = idle.upgrade() else { return };
        idle.lock().retain(|(_, since)| clock::since(*since) < IDLE_PERIOD);
    }
}
