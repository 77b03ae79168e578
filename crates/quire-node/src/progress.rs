//! How far a COPY or a CREATE INDEX has come, for others to see while it runs.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use quire_table::scan_exec::rows_scanned;
use quire_types::TableId;

/// What is under way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Work {
    CopyFrom,
    CopyTo,
    CreateIndex,
    CreateIndexConcurrently,
}

impl Work {
    pub fn command(self) -> &'static str {
        match self {
            Work::CopyFrom => "COPY FROM",
            Work::CopyTo => "COPY TO",
            Work::CreateIndex => "CREATE INDEX",
            Work::CreateIndexConcurrently => "CREATE INDEX CONCURRENTLY",
        }
    }
}

#[derive(Clone, Copy, Default)]
pub struct Done {
    pub bytes: u64,
    pub rows: u64,
    /// By the WHERE of a COPY.
    pub rows_excluded: u64,
}

/// It is shown for as long as who does the work keeps it.
pub struct Progress {
    pub work: Work,
    /// `None` for a COPY of a query.
    pub table: Option<TableId>,
    /// 0 when nobody knows.
    pub rows_expected: u64,
    done: Mutex<Done>,
    /// The query whose scans count the rows, where the work is that.
    query: Mutex<Option<Arc<dyn ExecutionPlan>>>,
}

impl Progress {
    pub fn new(work: Work, table: Option<TableId>, rows_expected: u64) -> Arc<Progress> {
        Arc::new(Progress { work, table, rows_expected, done: Mutex::default(), query: Mutex::default() })
    }

    pub fn add(&self, more: Done) {
        let mut done = self.done.lock();
        *done =
            Done { bytes: done.bytes + more.bytes, rows: done.rows + more.rows, rows_excluded: done.rows_excluded + more.rows_excluded };
    }

    /// From now on the rows that a query has looked at are those that are done.
    pub fn follow(&self, query: Arc<dyn ExecutionPlan>) {
        *self.query.lock() = Some(query);
    }

    pub fn done(&self) -> Done {
        let done = *self.done.lock();
        Done { rows: self.query.lock().as_ref().map_or(done.rows, rows_scanned), ..done }
    }
}
