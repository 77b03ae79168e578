//! How far a COPY or a CREATE INDEX has come, for others to see while it runs.

use std::sync::{Arc, OnceLock};

use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use quire_table::scan_exec::rows_scanned;
use quire_types::TableId;

/// The kind of command whose progress is reported.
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
pub struct ProgressCounts {
    pub bytes: u64,
    pub rows: u64,
    /// The number of rows that the WHERE of a COPY has excluded.
    pub rows_excluded: u64,
}

/// The progress of a COPY or CREATE INDEX. It is visible as long as the running statement holds it.
pub struct Progress {
    pub work: Work,
    /// The table that a COPY or CREATE INDEX works on; `None` for a COPY of a query.
    pub table: Option<TableId>,
    /// The number of rows that a COPY or CREATE INDEX is expected to process, or 0 if it is unknown.
    pub rows_expected: u64,
    /// The stored size of the files that a COPY reads, or 0 if it writes files. It stays unset for a COPY with the client.
    pub file_bytes: OnceLock<u64>,
    done: Mutex<ProgressCounts>,
    /// The query whose scanned rows count as the progress of a COPY or CREATE INDEX, if the command runs one.
    query: Mutex<Option<Arc<dyn ExecutionPlan>>>,
}

impl Progress {
    pub fn new(work: Work, table: Option<TableId>, rows_expected: u64) -> Arc<Progress> {
        Arc::new(Progress { work, table, rows_expected, file_bytes: OnceLock::new(), done: Mutex::default(), query: Mutex::default() })
    }

    pub fn add(&self, more: ProgressCounts) {
        let mut done = self.done.lock();
        *done = ProgressCounts {
            bytes: done.bytes + more.bytes,
            rows: done.rows + more.rows,
            rows_excluded: done.rows_excluded + more.rows_excluded,
        };
    }

    /// Makes the rows that a query has scanned count as the progress of the COPY or CREATE INDEX.
    pub fn follow(&self, query: Arc<dyn ExecutionPlan>) {
        *self.query.lock() = Some(query);
    }

    pub fn done(&self) -> ProgressCounts {
        let done = *self.done.lock();
        ProgressCounts { rows: self.query.lock().as_ref().map_or(done.rows, rows_scanned), ..done }
    }
}
