//! The course of a statement that no client waits for: it can be stopped, and its end is reported like that of any other statement.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::{ListedLock, StorageClient};
use quire_error::{SqlError, sqlstate};
use quire_kit::clock::{self, Instant};
use quire_kit::task::JoinHandle;
use quire_kit::threads;
use quire_types::{LockName, TableId};

use crate::cancel::Lifetime;
use crate::logged_text::LoggedText;
use crate::open_sessions::OpenSession;
use crate::statement_events::{Ended, Origin, Outcome, StatementEvents};
use crate::work::Work;

/// How often a statement that gives way asks the leader whom it blocks. A statement that ends sooner never asks.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// A running statement of a background session. If it is dropped before its end, it is reported as cancelled.
pub struct BackgroundStatement {
    session: Arc<OpenSession>,
    /// Where the statement is reported. `None` once that has happened.
    events: Option<StatementEvents>,
    text: LoggedText,
    began: Instant,
    lifetime: Lifetime,
    /// The task that ends the statement if it blocks others.
    watcher: Option<JoinHandle<()>>,
}

impl BackgroundStatement {
    pub fn new(session: Arc<OpenSession>, events: StatementEvents, text: LoggedText, lifetime: Lifetime) -> BackgroundStatement {
        events.show_waits_in(&session);
        BackgroundStatement { session, events: Some(events), text, began: clock::now(), lifetime, watcher: None }
    }

    pub fn seconds(&self) -> f64 {
        clock::since(self.began).as_secs_f64()
    }

    /// Runs the statement's work, on the thread that polls this future, until it ends, is cancelled or times out. After the error of a
    /// terminated session, the session must be closed.
    pub async fn run<T>(&self, work: BoxFuture<'_, Result<T, SqlError>>) -> Result<T, SqlError> {
        let phases = self.events.as_ref().map(|events| events.phases.clone()).unwrap_or_default();
        let done = tokio::select! {
            biased;
            error = self.session.is_to_end() => return Err(error),
            done = self.lifetime.run(phases.during(work)) => done,
        };
        match done {
            // Work that computes without a pause notices the end of its session only as a cancellation.
            Err(error) if error.code == sqlstate::QUERY_CANCELED => Err(self.session.is_to_end().now_or_never().unwrap_or(error)),
            done => done,
        }
    }

    /// Makes the statement end with its session when another session waits for its lock on the table `own`, or has waited for `patience`
    /// for its lock on any other table.
    pub fn give_way(&mut self, client: StorageClient, own: TableId, patience: Duration) {
        let session = self.session.clone();
        self.watcher = Some(threads::serve("give way", async move {
            let mut blocks_since = None;
            loop {
                clock::sleep(ASK_INTERVAL).await;
                let locks = match client.listed_locks(false).await {
                    Ok(locks) => locks,
                    Err(error) => {
                        tracing::debug!(%error, "cannot ask whom a background statement blocks");
                        continue;
                    }
                };
                let tables = awaited_tables(&locks, session.pid);
                blocks_since = if tables.is_empty() { None } else { blocks_since.or(Some(clock::now())) };
                if tables.contains(&own) || blocks_since.is_some_and(|since| clock::since(since) >= patience) {
                    let message = "canceling statement because another session waits for its lock";
                    return session.end_with(SqlError::new(sqlstate::QUERY_CANCELED, message));
                }
            }
        }));
    }

    /// Logs and traces the statement. The statements of the node's own bookkeeping are not reported.
    pub fn report(&mut self, work: Work, outcome: Result<Outcome<'_>, &SqlError>) {
        let session = &self.session;
        let Some(mut events) = self.events.take() else { return };
        if session.is_monitor {
            return;
        }
        let application = session.application();
        let origin =
            Origin { user: &session.user, database: &session.database, pid: session.pid, peer: None, background: Some(&application) };
        let ended = Ended { began: self.began, duration: clock::since(self.began), bytes: 0, work, outcome };
        events.report(&origin, &|| self.text.clone(), &ended);
    }

    /// Ends a step that is no statement of its own, such as parsing. The step is reported only if it has failed.
    pub fn report_failure(mut self, error: Option<&SqlError>) {
        match error {
            Some(error) => self.report(Work::default(), Err(error)),
            None => self.events = None,
        }
    }
}

impl Drop for BackgroundStatement {
    fn drop(&mut self) {
        if let Some(watcher) = &self.watcher {
            watcher.abort();
        }
        if self.events.is_some() {
            self.report(Work::default(), Err(&SqlError::cancelled()));
        }
    }
}

/// Returns the tables for whose locks other sessions wait because of the session `pid`. Readers and writers that are queued behind a
/// request of that session do not count.
fn awaited_tables(locks: &[ListedLock], pid: i32) -> Vec<TableId> {
    let waits = locks.iter().filter(|lock| !lock.is_granted && !lock.mode.is_weak() && lock.blockers.contains(&pid));
    waits.filter_map(|lock| if let LockName::Table(table) = lock.name { Some(table) } else { None }).collect()
}
