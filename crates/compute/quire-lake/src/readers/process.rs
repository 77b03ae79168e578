//! One child process, as the node sees it.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::{task, threads};

use super::READ_LAKE;
use super::messages::{JobError, Kind, Message, fits, send};

/// The longest silence of a child that has a job. A job takes some seconds at most, but the child has a low priority.
const SILENCE_MAX: Duration = Duration::from_secs(120);

static RUNNING: Mutex<Vec<u32>> = Mutex::new(vec![]);

/// Returns the ids of the child processes that read for the lake. Their memory counts as their node's.
pub fn reader_process_ids() -> Vec<u32> {
    RUNNING.lock().clone()
}

/// A running child. Dropping this kills it.
pub(super) struct Process {
    /// `None` only while this is dropped.
    child: Option<Child>,
    /// The other end is the child's standard output. A socket buffers three times as much as a pipe, and has timeouts.
    socket: Arc<UnixStream>,
}

impl Process {
    pub(super) async fn start() -> io::Result<Process> {
        blocking(|| {
            let (socket, other_end) = UnixStream::pair()?;
            socket.set_read_timeout(Some(SILENCE_MAX))?;
            socket.set_write_timeout(Some(SILENCE_MAX))?;
            // An upgrade may have replaced the program's file.
            let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
            let mut command = Command::new(program);
            command.arg(READ_LAKE).env("RUST_BACKTRACE", "0");
            // Nothing is written to the child's input. The child exits when that closes, however the node has ended.
            command.stdin(Stdio::piped()).stdout(OwnedFd::from(other_end)).stderr(Stdio::null());
            let child = command.spawn()?;
            RUNNING.lock().push(child.id());
            Ok(Process { child: Some(child), socket: Arc::new(socket) })
        })
        .await
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Sends a message and receives the next one. After an error the process is of no more use.
    pub(super) async fn exchange(&self, kind: Kind, parts: Vec<Bytes>) -> Result<Message, JobError> {
        if !fits(&parts.iter().map(Bytes::len).collect::<Vec<_>>()) {
            return Err(JobError::TooLarge);
        }
        let socket = self.socket.clone();
        let answer = blocking(move || {
            send(&*socket, kind, &parts.iter().map(|part| &part[..]).collect::<Vec<_>>())?;
            drop(parts);
            Message::receive(&*socket)
        });
        answer.await.map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                JobError::damaged(format!("decoding takes more than {} s", SILENCE_MAX.as_secs()))
            }
            _ => JobError::damaged("it is damaged, or needs too much memory"),
        })
    }
}

/// Runs blocking work on a thread that has the workers' priority.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    threads::spawn_on_workers("wait for a reader", task::blocking(work)).await
}

impl Drop for Process {
    fn drop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        RUNNING.lock().retain(|id| *id != child.id());
        let warn = |error: io::Error| tracing::warn!(%error, "cannot end a process that reads files");
        // The kernel takes a while to free a large process, and this may be a serving thread.
        let ended = child.kill().and_then(|()| {
            let wait = move || child.wait().map(drop).unwrap_or_else(warn);
            std::thread::Builder::new().name("end a reader".into()).spawn(wait)
        });
        ended.map(drop).unwrap_or_else(warn);
    }
}
