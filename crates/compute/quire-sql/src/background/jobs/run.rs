//! One run of a job, in a session of its owner.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use quire_client::LockHolder;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, threads};
use quire_node::open_sessions::{self, OpenSessions};
use quire_settings::definer::unattended_path;
use quire_settings::options::SessionOptions;
use tokio::sync::Semaphore;

use crate::SqlError;
use crate::background::jobs::job_tables::RunEnd;
use crate::background::sessions::{background_options, run_text};
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::session::engine::startup::open_session;
use crate::session::transactions::closing_ids::ClosingIds;
use crate::session::transactions::transaction_block::TransactionStatus;

/// The most characters of an error that the details of a run keep. An error may quote a value of any size.
const MESSAGE_CHARACTERS_MAX: usize = 1000;

/// A run that this node has claimed.
pub(super) struct Run {
    pub(super) runid: i64,
    pub(super) due: i64,
    pub(super) pid: i32,
    pub(super) role: String,
    pub(super) database: String,
    pub(super) command: String,
    /// Triggered if the job is unscheduled.
    pub(super) cancel: Shutdown,
    pub(super) claim: RunClaim,
}

/// What ties the commits of a run to its claim.
pub(super) struct RunClaim {
    /// The scheduler's lock, without which the run commits nothing.
    pub(super) lock: Option<LockHolder>,
    pub(super) ids: ClosingIds,
}

/// A guard that counts a run as work of the node, which keeps its group awake.
struct Counted(Arc<OpenSessions>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.counters.last_work.store(open_sessions::now(), Ordering::Relaxed);
        self.0.background.jobs_running.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("quire_sql_jobs_running").decrement(1.0);
    }
}

/// A guard that closes a session, also if its run is dropped.
struct Closing(Session);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Run {
    /// Runs the command, once the node has a place for it.
    pub(super) async fn run(self, engine: Arc<Engine>, places: Arc<Semaphore>) -> RunEnd {
        let began = clock::now();
        let _place = places.acquire().await.expect("the semaphore is never closed");
        engine.open_sessions.background.jobs_running.fetch_add(1, Ordering::Relaxed);
        metrics::gauge!("quire_sql_jobs_running").increment(1.0);
        let _counted = Counted(engine.open_sessions.clone());
        metrics::histogram!("quire_sql_job_delay_seconds").record((clock::wall().as_secs_f64() - self.due as f64).max(0.0));
        let mut options = background_options(&engine, &self.database, &self.role, "pg_cron");
        options.backend_pid = self.pid;
        let catalog = engine.known_catalog();
        if let Some((role, database)) = catalog.access.role_named(&self.role).zip(catalog.database_named(&self.database)) {
            options.parameters.extend(unattended_path(role.id, database, &catalog));
        }
        options.parameters.push(("cron.due_time".into(), self.due.to_string()));
        let work = threads::spawn_on_workers("run a job", run_command(engine, options, self.command, self.claim).boxed());
        let end = tokio::select! {
            biased;
            ended = AssertUnwindSafe(work).catch_unwind() => match ended {
                Ok(Ok(tag)) => RunEnd { status: "succeeded", ..RunEnd::failed(self.runid, &tag) },
                Ok(Err(error)) => RunEnd::failed(self.runid, &error_message(&error)),
                Err(_) => RunEnd::failed(self.runid, "ERROR: the statement failed because of a bug; the server's log has more"),
            },
            () = self.cancel.triggered() => RunEnd::failed(self.runid, "job canceled"),
        };
        metrics::counter!("quire_sql_job_runs_total", "status" => end.status).increment(1);
        RunEnd { seconds: clock::since(began).as_secs_f64(), ..end }
    }
}

async fn run_command(engine: Arc<Engine>, options: SessionOptions, command: String, claim: RunClaim) -> Result<String, SqlError> {
    let mut session = Closing(open_session(&engine, options).await?);
    claim.lock.into_iter().for_each(|lock| session.0.advisory_locks.depend_on(lock));
    session.0.closing_ids = Some(claim.ids);
    let tag = run_text(&mut session.0, &command).await?;
    if !matches!(session.0.transaction_status(), TransactionStatus::Idle) {
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "the command has left a transaction open, which is rolled back"));
    }
    Ok(tag)
}

fn error_message(error: &SqlError) -> String {
    "ERROR: ".chars().chain(error.message.chars().filter(|c| *c != '\0').take(MESSAGE_CHARACTERS_MAX)).collect()
}
