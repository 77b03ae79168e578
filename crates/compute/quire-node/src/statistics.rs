//! A node's part in the cluster's cumulative statistics: what it has counted and not yet delivered, and its copy of the leader's sums.
//!
//! Sessions and scans count in places of their own. `sharing` collects from them into `pending`, seals that into a numbered batch, and
//! sends the batch until the leader has taken it.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quire_client::StorageClient;
use quire_table::page_reader::PageColumns;
use quire_types::counters::{CountAnswer, CountReport, Counts, Latest, Mark, Sheet, Subject, Sum};
use quire_types::{DatabaseId, TableId};

use self::waiting_tables::{TableCounts, WaitingTables};

pub mod absent_parts;
pub mod columns;
pub mod session_counts;
mod sharing;
pub mod spills;
mod waiting_tables;

/// The name of the subject that has the counters of `pg_stat_statements_info`.
pub const STATEMENTS: &str = "pg_stat_statements";

/// The cumulative statistics as a node knows them.
#[derive(Default)]
pub struct Statistics {
    books: Arc<Mutex<Books>>,
    /// Where the node's scans and writes are counted. The template that sessions are cloned from has none.
    tables: OnceLock<TableSource>,
    /// Held during an exchange with the leader, so that answers are applied in their order.
    turn: tokio::sync::Mutex<()>,
}

struct TableSource {
    columns: Arc<PageColumns>,
    client: StorageClient,
}

#[derive(Default)]
struct Books {
    waiting: WaitingTables,
    /// The counts for the next batch.
    pending: Sheet,
    /// Whether a session has added to `pending` since the last collection.
    has_session_counts: bool,
    /// The batch numbered `batch`, until the leader has taken it. `copy` does not contain it.
    sent: Sheet,
    batch: u64,
    copy: Sheet,
    mark: Mark,
    /// Whether the last exchange has succeeded. If so, readers get the leader's sums alone, which no other node can show lower afterwards.
    is_in_touch: bool,
    /// The start time of the last statement that has brought the copy up to date.
    refreshed_for: i64,
}

impl Books {
    fn seal_batch(&mut self) {
        assert!(self.sent.is_empty(), "a batch is sent until the leader has taken it");
        self.sent = std::mem::take(&mut self.pending);
        self.batch += 1;
    }

    fn report(&self, node: u64) -> CountReport {
        let batch = if self.sent.is_empty() { 0 } else { self.batch };
        CountReport { node, known: self.mark, batch, added: self.sent.clone(), resets: vec![], copy: None }
    }

    fn take_answer(&mut self, node: u64, answer: CountAnswer) {
        if answer.is_whole {
            self.copy.clear();
        }
        self.copy.extend(answer.changed);
        self.mark = answer.mark;
        // A leader that still takes no batches may have found this one in another node's copy.
        let taken = self.copy.get(&Subject::Node(node)).map_or(0, |counts| counts.latest(Latest::Batch));
        if !answer.is_settling || taken >= self.batch {
            self.sent.clear();
        }
    }

    fn counts_of(&self, subject: &Subject) -> Counts {
        let mut counts = self.copy.get(subject).cloned().unwrap_or_default();
        if !self.is_in_touch {
            self.sent.get(subject).into_iter().chain(self.pending.get(subject)).for_each(|more| counts.add(more));
        }
        self.waiting.counts_of(subject).into_iter().for_each(|more| counts.add(more));
        counts
    }
}

impl Statistics {
    /// Names the place where the node counts its scans and writes, and the client whose catalog says which database a table is in.
    pub fn include_tables(&self, columns: Arc<PageColumns>, client: StorageClient) {
        self.tables.get_or_init(|| TableSource { columns, client });
    }

    /// Returns a subject's counters. Those that were never reset have the time at which counting began in `reset_us`, or 0 if the leader
    /// keeps no sums.
    pub fn of(&self, subject: &Subject) -> Counts {
        let books = self.books.lock();
        let counts = books.counts_of(subject);
        let reset_us = if counts.reset_us == 0 { books.mark.since_us } else { counts.reset_us };
        Counts { reset_us, ..counts }
    }

    /// Counts a VACUUM or an ANALYZE of a table.
    pub fn count_maintenance(&self, database: DatabaseId, table: TableId, sum: Sum, latest: Latest) {
        let mut counts = TableCounts::in_database(database);
        counts.own.count(sum, 1);
        counts.own.raise(latest, now_us());
        self.books.lock().waiting.add(table, counts, now_us());
    }
}

fn now_us() -> u64 {
    quire_kit::clock::wall().as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATABASE: Subject = Subject::Database(DatabaseId(7));

    fn commits(count: u64) -> Counts {
        let mut counts = Counts::default();
        counts.count(Sum::Commits, count);
        counts
    }

    #[test]
    fn a_batch_is_shown_once_while_leaders_change() {
        let mut books = Books::default();
        books.pending.insert(DATABASE, commits(3));
        books.seal_batch();
        books.pending.insert(DATABASE, commits(1));
        let shown = |books: &Books| books.counts_of(&DATABASE).sum(Sum::Commits);
        assert_eq!(shown(&books), 4);

        let settling = |changed| CountAnswer { changed, is_settling: true, ..CountAnswer::default() };
        books.take_answer(9, settling(Sheet::from([(DATABASE, commits(10))])));
        assert_eq!((shown(&books), books.report(9).batch), (14, 1));

        let mut taken = Counts::default();
        taken.raise(Latest::Batch, 1);
        books.take_answer(9, settling(Sheet::from([(DATABASE, commits(13)), (Subject::Node(9), taken)])));
        assert_eq!((shown(&books), books.report(9).batch), (14, 0));
    }
}
