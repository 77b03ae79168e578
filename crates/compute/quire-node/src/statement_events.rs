//! Decides at a statement's end whether it is in the sample, writes its log event, and queues its trace.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quire_client::StorageClient;
use quire_error::{SqlError, sqlstate};
use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_operators::phases::{Phase, Phases};

use crate::logged_text::{LastMasked, LoggedText, Shown};
use crate::open_sessions::OpenSession;
use crate::secrets::FunctionSecrets;
pub use crate::trace_queue::{SampleReason, TraceQueue, TracedStatement, span_count};
pub use crate::traceparent::TraceParent;
use crate::work::Work;

/// The most characters of a statement's text or an error's message that wait in the queue of traces.
const TRACED_CHARACTERS: usize = 1000;

/// Which statements are in the sample, and where the sample goes. By default all statements are logged, and none is traced.
#[derive(Clone, Default)]
pub struct Sampling {
    /// A statement that takes at least this long is in the sample.
    pub slow: Option<Duration>,
    /// One in this many of the ordinary statements is in the sample; none if 0.
    pub one_in: u64,
    /// Whether the log has only the statements of the sample.
    pub limits_log: bool,
    pub traces: Option<Arc<TraceQueue>>,
}

/// What the events of a node's sessions share.
pub struct Reporter {
    sampling: Sampling,
    /// The source of the catalog, which has the users' functions.
    client: StorageClient,
    functions: FunctionSecrets,
}

impl Reporter {
    pub fn new(sampling: Sampling, client: StorageClient) -> Reporter {
        Reporter { sampling, client, functions: FunctionSecrets::default() }
    }

    /// Whether the text of a statement, or the message of its error, may have a key or a password.
    fn may_show_secret(&self, text: &LoggedText, has_failed: bool) -> bool {
        if text.mentions_secret() {
            return true;
        }
        let may_show_strings = has_failed || text.start.contains('\'') || text.start.matches('$').nth(3).is_some();
        may_show_strings && self.client.known_view().is_some_and(|view| self.functions.are_called(&text.start, &view.catalog.functions))
    }
}

/// The session of a statement.
pub struct Origin<'a> {
    pub user: &'a str,
    pub database: &'a str,
    pub pid: i32,
    /// The client's address, if there is a client.
    pub peer: Option<SocketAddr>,
    /// The `application_name` of a session without a client.
    pub background: Option<&'a str>,
}

/// The result of a statement that has succeeded.
#[derive(Clone, Copy)]
pub struct Outcome<'a> {
    /// The command tag. `None` for an empty query string and for a suspended portal.
    pub tag: Option<&'a str>,
    /// The number of rows that were sent to the client.
    pub rows: u64,
}

impl Outcome<'_> {
    /// Returns the number of rows that the statement returned or, according to its command tag, changed.
    pub fn all_rows(self) -> u64 {
        let changed = self.tag.and_then(|tag| tag.rsplit(' ').next()?.parse().ok()).unwrap_or_default();
        self.rows.max(changed)
    }
}

/// A statement that has ended.
pub struct Ended<'a> {
    pub began: Instant,
    pub duration: Duration,
    /// The bytes that were sent to the client.
    pub bytes: u64,
    pub work: Work,
    pub outcome: Result<Outcome<'a>, &'a SqlError>,
}

/// What a session knows for the event of its current statement.
pub struct StatementEvents {
    reporter: Arc<Reporter>,
    pub phases: Phases,
    pub parent: Option<TraceParent>,
    /// The number of ordinary statements to leave out before the next one in the sample.
    left_out: u64,
    last_masked: LastMasked,
}

impl StatementEvents {
    pub fn new(reporter: Arc<Reporter>) -> StatementEvents {
        // A random start gives the statements of short connections the same chance as any.
        let left_out = random::below(reporter.sampling.one_in.max(1));
        StatementEvents { reporter, phases: Phases::default(), parent: None, left_out, last_masked: LastMasked::default() }
    }

    /// Makes a session show the page reads and uploads of these statements as its wait events.
    pub fn show_waits_in(&self, session: &OpenSession) {
        let client = self.reporter.client.clone();
        session.watch_io(self.phases.clone(), move || client.waits_for_object_store());
    }

    /// Forgets what belongs to the request that has just been answered.
    pub fn reset(&mut self) {
        self.parent = None;
        self.phases.take();
    }

    /// Returns why a statement that has ended is in the sample, if it is.
    fn sample(&mut self, ended: &Ended<'_>) -> Option<SampleReason> {
        let sampling = &self.reporter.sampling;
        if ended.outcome.is_err() {
            Some(SampleReason::Error)
        } else if sampling.slow.is_some_and(|slow| ended.duration >= slow) {
            Some(SampleReason::Slow)
        } else if ended.work.retries > 0 {
            Some(SampleReason::Retried)
        } else if self.parent.as_ref().is_some_and(|parent| parent.is_sampled) {
            Some(SampleReason::Parent)
        } else if self.left_out > 0 {
            self.left_out -= 1;
            None
        } else {
            // A fixed gap would always pick the same statement of a client that repeats a few in turn.
            self.left_out = random::below(sampling.one_in.saturating_mul(2).checked_sub(1)?);
            Some(SampleReason::OneInN)
        }
    }

    /// Logs and traces a statement, as far as the sample has it. `text` is called only then.
    pub fn report(&mut self, origin: &Origin<'_>, text: &dyn Fn() -> LoggedText, ended: &Ended<'_>) {
        let times = self.phases.take();
        let reason = self.sample(ended);
        let sampling = &self.reporter.sampling;
        let is_logged = (reason.is_some() || !sampling.limits_log) && tracing::enabled!(target: "quire::statement", tracing::Level::INFO);
        let traced = sampling.traces.as_ref().zip(reason);
        if !is_logged && traced.is_none() {
            return;
        }
        let &Ended { began, duration, bytes, work, outcome } = ended;
        let (tag, rows, sqlstate) = match outcome {
            Ok(done) => (done.tag, done.rows, sqlstate::SUCCESSFUL_COMPLETION),
            Err(error) => (None, 0, error.code),
        };
        let text = text();
        let has_secret = self.reporter.may_show_secret(&text, outcome.is_err());
        if let Some((queue, reason)) = traced {
            let Shown { sql, error } = text.for_trace(has_secret, outcome.err());
            let shortened = |text: &str| text.chars().take(TRACED_CHARACTERS).collect::<String>();
            queue.push(reason, &times, || TracedStatement {
                reason,
                parent: self.parent.clone(),
                began,
                began_wall: clock::wall().saturating_sub(clock::since(began)),
                duration,
                times,
                work,
                user: origin.user.to_string(),
                database: origin.database.to_string(),
                peer: origin.peer,
                background: origin.background.map(str::to_string),
                pid: origin.pid,
                sql: shortened(&sql),
                tag: tag.map(str::to_string),
                rows: outcome.map_or(0, Outcome::all_rows),
                sqlstate,
                error: error.map(shortened),
            });
        }
        if !is_logged {
            return;
        }
        let Shown { sql, error } =
            if has_secret && outcome.is_ok() { self.last_masked.for_log(&text) } else { text.for_log(has_secret, outcome.err()) };
        let spent = |phase: Phase| times.of(phase).map(|_| times.milliseconds(phase));
        tracing::info!(
            target: "quire::statement",
            user = origin.user,
            database = origin.database,
            peer = origin.peer.map(tracing::field::display),
            background = origin.background,
            pid = origin.pid,
            sql,
            tag,
            milliseconds = duration.as_secs_f64() * 1e3,
            rows,
            bytes,
            sqlstate,
            error,
            retries = work.retries,
            rows_scanned = work.rows_scanned,
            pages_memory = work.pages_memory,
            pages_disk = work.pages_disk,
            pages_remote = work.pages_remote,
            bytes_memory = work.bytes_memory,
            bytes_disk = work.bytes_disk,
            bytes_remote = work.bytes_remote,
            queue_milliseconds = spent(Phase::Queue),
            planning_milliseconds = spent(Phase::Planning),
            locks_milliseconds = spent(Phase::Locks),
            page_reads_milliseconds = spent(Phase::PageReads),
            commit_milliseconds = spent(Phase::Commit),
            trace_id = self.parent.as_ref().map(|parent| format!("{:032x}", parent.trace_id)),
            sampled = reason.map(SampleReason::name),
        );
    }
}
