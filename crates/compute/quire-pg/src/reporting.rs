//! Reports a connection's statements to the metrics, the log and the traces.

use quire_error::sqlstate;
use quire_kit::clock::{self, Instant};
use quire_sql::statement_events::{Ended, Origin, Outcome, TraceParent};
use quire_sql::{LoggedText, SqlError, Work};

use crate::connection::{Completion, Connection};
use crate::wire::WireError;

impl Completion {
    fn outcome(&self) -> Outcome<'_> {
        Outcome { tag: self.tag.as_deref(), rows: self.rows }
    }
}

impl Connection {
    /// Takes the caller's trace context out of a query string, if the node sends traces. On other nodes the text stays whole.
    pub(crate) fn take_parent(&mut self, sql: &mut String) {
        self.events.parent = self.shared.options.sampling.traces.as_ref().and_then(|_| TraceParent::take(sql));
    }

    /// Updates the statement metrics and reports the statement. `sql` is called only if the statement is logged or traced.
    pub(crate) fn log(&mut self, sql: impl Fn() -> LoggedText, began: Instant, bytes: u64, outcome: Result<&Completion, &SqlError>) {
        let duration = clock::since(began);
        let statements = &self.shared.statements;
        let counter = match outcome {
            Ok(_) => &statements.ok,
            Err(error) if error.code == sqlstate::QUERY_CANCELED => &statements.cancelled,
            Err(_) => &statements.error,
        };
        counter.increment(1);
        statements.seconds.record(duration.as_secs_f64());
        let outcome = outcome.map(Completion::outcome);
        let work = self.session.take_work(duration.as_secs_f64(), outcome.map(Outcome::all_rows));
        self.report(&sql, &Ended { began, duration, bytes, work, outcome });
    }

    /// Reports work that the metrics do not count as a statement, such as a refused message or the commit of an implicit transaction.
    pub(crate) fn log_uncounted(&mut self, sql: impl Fn() -> LoggedText, began: Instant, outcome: Result<&Completion, &SqlError>) {
        let outcome = outcome.map(Completion::outcome);
        self.report(&sql, &Ended { began, duration: clock::since(began), bytes: 0, work: Work::default(), outcome });
    }

    /// Reports a statement that the end of its connection has cut short, and passes the cause on. The session may be gone by then.
    pub(crate) fn log_cut_short(&mut self, sql: impl Fn() -> LoggedText, began: Instant, cause: WireError) -> WireError {
        let lost = SqlError::new(sqlstate::CONNECTION_FAILURE, "connection to client lost");
        let error = if let WireError::Protocol(error) = &cause { error } else { &lost };
        self.log_uncounted(sql, began, Err(error));
        cause
    }

    fn report(&mut self, sql: &dyn Fn() -> LoggedText, ended: &Ended<'_>) {
        let client = &self.client_info;
        let origin = Origin { user: &client.user, database: &client.database, pid: client.pid, peer: Some(client.peer), background: None };
        self.events.report(&origin, sql, ended);
    }
}
