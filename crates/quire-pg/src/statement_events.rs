//! Decides at a statement's end whether it is in the sample, writes its log event, and queues its trace.

use std::sync::Arc;
use std::time::Duration;

use quire_error::sqlstate;
use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_sql::{Phase, Phases, SqlError, Work};

use crate::connection::{Completion, Connection};
use crate::logged_text::without_passwords;
use crate::trace_queue::{SampleReason, TraceQueue, TracedStatement};
use crate::traceparent::TraceParent;
use crate::wire::WireError;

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

/// What a connection knows for the event of its current statement.
pub(crate) struct EventState {
    pub(crate) phases: Phases,
    pub(crate) parent: Option<TraceParent>,
    /// The number of ordinary statements to leave out before the next one in the sample.
    left_out: u64,
}

impl EventState {
    pub(crate) fn new(sampling: &Sampling) -> EventState {
        // A random start gives the statements of short connections the same chance as any.
        EventState { phases: Phases::default(), parent: None, left_out: random::below(sampling.one_in.max(1)) }
    }

    /// Forgets what belongs to the request that has just been answered.
    pub(crate) fn reset(&mut self) {
        self.parent = None;
        self.phases.take();
    }

    /// Returns why a statement that has ended is in the sample, if it is.
    fn sample(&mut self, sampling: &Sampling, ended: &Ended<'_>) -> Option<SampleReason> {
        if ended.outcome.is_err() {
            Some(SampleReason::Error)
        } else if sampling.slow.is_some_and(|slow| ended.duration >= slow) {
            Some(SampleReason::Slow)
        } else if ended.work.retries > 0 {
            Some(SampleReason::Retried)
        } else if self.parent.is_some_and(|parent| parent.is_sampled) {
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
}

/// A statement that has ended.
struct Ended<'a> {
    began: Instant,
    duration: Duration,
    /// The bytes that were sent to the client.
    bytes: u64,
    work: Work,
    outcome: Result<&'a Completion, &'a SqlError>,
}

impl Connection {
    /// Takes the caller's trace context out of a query string, if the node sends traces. On other nodes the text stays whole.
    pub(crate) fn take_parent(&mut self, sql: &mut String) {
        self.events.parent = self.shared.options.sampling.traces.as_ref().and_then(|_| TraceParent::take(sql));
    }

    /// Updates the statement metrics and reports the statement. `sql` is called only if the statement is logged or traced.
    pub(crate) fn log(&mut self, sql: impl FnOnce() -> String, began: Instant, bytes: u64, outcome: Result<&Completion, &SqlError>) {
        let duration = clock::since(began);
        let statements = &self.shared.statements;
        let counter = match outcome {
            Ok(_) => &statements.ok,
            Err(error) if error.code == sqlstate::QUERY_CANCELED => &statements.cancelled,
            Err(_) => &statements.error,
        };
        counter.increment(1);
        statements.seconds.record(duration.as_secs_f64());
        let work = self.session.take_work(duration.as_secs_f64(), outcome.map(Completion::all_rows));
        self.report(sql, &Ended { began, duration, bytes, work, outcome });
    }

    /// Reports work that the metrics do not count as a statement, such as a refused message or the commit of an implicit transaction.
    pub(crate) fn log_uncounted(&mut self, sql: impl FnOnce() -> String, began: Instant, outcome: Result<&Completion, &SqlError>) {
        self.report(sql, &Ended { began, duration: clock::since(began), bytes: 0, work: Work::default(), outcome });
    }

    /// Reports a statement that the end of its connection has cut short, and passes the cause on. The session may be gone by then.
    pub(crate) fn log_cut_short(&mut self, sql: impl FnOnce() -> String, began: Instant, cause: WireError) -> WireError {
        let lost = SqlError::new(sqlstate::CONNECTION_FAILURE, "connection to client lost");
        let error = if let WireError::Protocol(error) = &cause { error } else { &lost };
        self.log_uncounted(sql, began, Err(error));
        cause
    }

    fn report(&mut self, sql: impl FnOnce() -> String, ended: &Ended<'_>) {
        let sampling = &self.shared.options.sampling;
        let (times, reason, parent) = (self.events.phases.take(), self.events.sample(sampling, ended), self.events.parent);
        let is_logged = (reason.is_some() || !sampling.limits_log) && tracing::enabled!(target: "quire::statement", tracing::Level::INFO);
        let traced = sampling.traces.as_ref().zip(reason);
        if !is_logged && traced.is_none() {
            return;
        }
        let &Ended { began, duration, bytes, work, outcome } = ended;
        let (tag, rows, sqlstate) = match outcome {
            Ok(done) => (done.tag.as_deref(), done.rows, sqlstate::SUCCESSFUL_COMPLETION),
            Err(error) => (None, 0, error.code),
        };
        let (sql, error) = without_passwords(sql(), outcome.err());
        let client = &self.client_info;
        if let Some((queue, reason)) = traced {
            let shortened = |text: &str| text.chars().take(TRACED_CHARACTERS).collect::<String>();
            queue.push(reason, &times, || TracedStatement {
                reason,
                parent,
                began,
                began_wall: clock::wall().saturating_sub(clock::since(began)),
                duration,
                times,
                work,
                user: client.user.clone(),
                database: client.database.clone(),
                peer: client.peer.to_string(),
                pid: client.pid,
                sql: shortened(&sql),
                tag: tag.map(str::to_string),
                rows: outcome.map_or(0, Completion::all_rows),
                sqlstate,
                error: error.map(shortened),
            });
        }
        if !is_logged {
            return;
        }
        let spent = |phase: Phase| times.of(phase).map(|_| times.milliseconds(phase));
        tracing::info!(
            target: "quire::statement",
            user = client.user,
            database = client.database,
            peer = %client.peer,
            pid = client.pid,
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
            trace_id = parent.map(|parent| format!("{:032x}", parent.trace_id)),
            sampled = reason.map(SampleReason::name),
        );
    }
}
