//! What a session counts for its database: transactions, times, deadlocks, spills, and how it begins and ends.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_types::DatabaseId;
use quire_types::counters::{Counts, Subject, Sum};

use super::{Books, Statistics};

/// Adds to a database's counters under the node's lock, so it is for what happens seldom. The default counts nothing.
#[derive(Clone, Default)]
pub struct DatabaseCounter(Option<(Arc<Mutex<Books>>, DatabaseId)>);

impl DatabaseCounter {
    pub(crate) fn new(statistics: &Statistics, database: DatabaseId) -> DatabaseCounter {
        DatabaseCounter(Some((statistics.books.clone(), database)))
    }

    pub fn count(&self, sum: Sum, amount: u64) {
        let mut counts = Counts::default();
        counts.count(sum, amount);
        self.add(&counts);
    }

    /// Counts a session whose client has vanished without saying that it leaves.
    pub fn count_abandoned(&self) {
        self.count(Sum::SessionsAbandoned, 1);
    }

    /// Counts a session that the server has ended with an error.
    pub fn count_ended_by(&self, error: &SqlError) {
        self.count(if error.code == sqlstate::ADMIN_SHUTDOWN { Sum::SessionsKilled } else { Sum::SessionsFatal }, 1);
    }

    fn add(&self, counts: &Counts) {
        if let Some((books, database)) = self.0.as_ref().filter(|_| !counts.sums.is_empty()) {
            let mut books = books.lock();
            books.pending.entry(Subject::Database(*database)).or_default().add(counts);
            books.has_session_counts = true;
        }
    }
}

/// What a session counts with each statement, under a lock that only the collector contends for.
#[derive(Default)]
pub struct SessionCounts {
    pub database: DatabaseCounter,
    unsent: Mutex<Unsent>,
}

#[derive(Default)]
struct Unsent {
    counts: Counts,
    /// Whether the current statement has ended a transaction, so that it is no transaction of its own.
    has_ended_transaction: bool,
}

impl Unsent {
    fn count_transaction(&mut self, has_committed: bool) {
        self.counts.count(if has_committed { Sum::Commits } else { Sum::Rollbacks }, 1);
        self.has_ended_transaction = true;
    }
}

impl SessionCounts {
    /// Counts the end of a transaction block or of an implicit transaction.
    pub fn count_transaction(&self, has_committed: bool) {
        self.unsent.lock().count_transaction(has_committed);
    }

    /// Counts a statement after which no transaction is open. It was a transaction itself, unless it has ended one.
    pub fn count_lone_statement(&self, has_succeeded: bool) {
        let mut unsent = self.unsent.lock();
        if !unsent.has_ended_transaction {
            unsent.count_transaction(has_succeeded);
        }
    }

    /// Notes that a statement begins or the session turns idle, after `microseconds` that count as the session's time and as `kind`.
    pub(crate) fn end_period(&self, microseconds: u64, kind: Option<Sum>) {
        let mut unsent = self.unsent.lock();
        unsent.has_ended_transaction = false;
        unsent.counts.count(Sum::SessionUs, microseconds);
        kind.into_iter().for_each(|kind| unsent.counts.count(kind, microseconds));
    }

    /// Moves the counts to those for the node's next batch.
    pub(crate) fn hand_in(&self) {
        // The lock is held throughout, so that a second collector does not go on before the counts have arrived.
        let mut unsent = self.unsent.lock();
        self.database.add(&unsent.counts);
        unsent.counts.sums.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_transaction_counts_once() {
        let statistics = Statistics::default();
        let session = SessionCounts { database: DatabaseCounter::new(&statistics, DatabaseId(7)), ..SessionCounts::default() };
        // A statement alone, one that fails, and the COMMIT of a block.
        session.count_lone_statement(true);
        session.end_period(5, Some(Sum::ActiveUs));
        session.count_lone_statement(false);
        session.end_period(20, None);
        session.count_transaction(true);
        session.count_lone_statement(true);
        session.hand_in();
        session.hand_in();
        let counts = statistics.of(&Subject::Database(DatabaseId(7)));
        assert_eq!([Sum::Commits, Sum::Rollbacks, Sum::SessionUs, Sum::ActiveUs].map(|sum| counts.sum(sum)), [2, 1, 25, 5]);
    }
}
