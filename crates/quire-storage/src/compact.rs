//! Compaction: rewrites segments into fewer segments without their deleted rows.
//!
//! As with seals, the objects are uploaded first, and then a log entry swaps them in. Rows keep their ids, so an older transaction finds
//! the rows that it deletes, and a row deleted meanwhile does not come back: its id stays in the delete set. Old objects stay for older
//! snapshots until `collect` removes them. An entry that comes too late is `Stale` on every replica.
//!
//! `choose` picks the work and `merge` does it; both are pure. `indexing` adds the runs that a segment lacks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, Shutdown, random, task};
use quire_objects::{ObjectError, Objects};
use quire_types::{Compact, LogEntry, Outcome, RowSet, SegmentId, SegmentMeta, TableDef, TableId, TableView};

use crate::put::{self, PutError};
use crate::replica::{ProposeError, Replica};

pub(crate) mod choose;
mod indexing;
pub(crate) mod merge;
pub(crate) mod runs;

use choose::{DeleteCount, DeleteCounts, Job};
use indexing::IndexedSegments;
use merge::{MergeError, MergeOutput};
use runs::NewRuns;

/// The initial backoff before a table's failed compaction is retried.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The options of background compaction.
#[derive(Clone, Debug)]
pub struct CompactOptions {
    /// The interval between checks for compaction work. After a compaction the next check is immediate.
    pub tick: Duration,
}

impl Default for CompactOptions {
    fn default() -> Self {
        CompactOptions { tick: Duration::from_secs(1) }
    }
}

/// The reason that a compaction failed. The input segments stay readable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompactError {
    /// This node is not the leader, and only the leader compacts.
    #[error("this node is not the leader")]
    NotLeader,
    /// The table or an input segment was removed during the compaction.
    #[error("segments of table {0} are gone")]
    Gone(TableId),
    /// A segment cannot be read.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// The rows could not be decoded or encoded.
    #[error(transparent)]
    Merge(#[from] MergeError),
    /// Uploading an output segment failed.
    #[error(transparent)]
    Put(#[from] PutError),
    /// The log rejected the entry, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The state machine rejected the compaction's log entry as inconsistent with the state.
    #[error("the compaction was refused: {0}")]
    Refused(String),
}

/// Compacts the tables of one node's replica while that node leads.
pub(crate) struct Compactor {
    replica: Arc<Replica>,
    objects: Objects,
    options: CompactOptions,
    tables: Mutex<HashMap<TableId, TableState>>,
    pass: AtomicU64,
    /// The segments for which index data is being built, each with the time at which a builder reserved the segment.
    claims: Mutex<HashMap<(TableId, SegmentId), Instant>>,
    /// Serializes segment merges, so that only one is in memory at a time.
    turn: tokio::sync::Mutex<()>,
}

/// The compactor's state for one table.
#[derive(Default)]
struct TableState {
    counted: DeleteCounts,
    indexed: IndexedSegments,
    retry: Option<(Instant, Backoff)>,
}

/// Compacts until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_compactor(compactor: Arc<Compactor>, shutdown: Shutdown) {
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(compactor.options.tick) => {}
        }
        tokio::select! {
            biased;
            // a compaction given up in the middle leaves an orphan at worst
            () = shutdown.triggered() => return,
            () = Box::pin(compactor.run_round()) => {}
        }
    }
}

impl Compactor {
    /// Creates a compactor, which is idle until [`run_compactor`] drives it.
    pub(crate) fn new(replica: Arc<Replica>, objects: Objects, options: CompactOptions) -> Compactor {
        Compactor {
            replica,
            objects,
            options,
            tables: Mutex::default(),
            pass: AtomicU64::new(0),
            claims: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }

    /// Runs compaction jobs until none is left, one job per table in turn.
    async fn run_round(&self) {
        let mut busy = true;
        while busy && self.replica.is_leader() {
            busy = false;
            let pass = self.pass.fetch_add(1, Ordering::Relaxed);
            let view = self.replica.view();
            self.tables.lock().retain(|table, _| view.tables.contains_key(table));
            for def in view.catalog.tables.values() {
                busy |= Box::pin(self.compact_table(def, pass)).await;
            }
            // One segment in a pass, so that no table's merges wait for many.
            for def in view.catalog.tables.values() {
                if Box::pin(self.index_next(def)).await {
                    busy = true;
                    break;
                }
            }
        }
    }

    /// Tries a table's compaction jobs until one rewrites segments or none is left. Returns whether segments were rewritten.
    async fn compact_table(&self, def: &Arc<TableDef>, pass: u64) -> bool {
        // Taken before a job is chosen, so that its inputs are not replaced while it waits.
        let _turn = self.turn.lock().await;
        while let Some(job) = self.replica.view().tables.get(&def.id).and_then(|rows| self.next(def, rows, pass)) {
            let kind = job.kind();
            match Box::pin(self.compact(def, job, pass)).await {
                Ok(false) => {}
                Ok(true) => {
                    self.tables.lock().entry(def.id).or_default().retry = None;
                    return true;
                }
                Err(error) => {
                    self.failed(def.id, kind, &error);
                    return false;
                }
            }
        }
        false
    }

    fn next(&self, def: &TableDef, rows: &TableView, pass: u64) -> Option<Job> {
        let mut tables = self.tables.lock();
        let known = tables.entry(def.id).or_default();
        if known.retry.as_ref().is_some_and(|(at, _)| clock::now() < *at) {
            return None;
        }
        known.counted.retain(|id, _| rows.segments.iter().any(|s| s.id == *id));
        choose::choose(def, rows, &known.counted, pass)
    }

    fn failed(&self, table: TableId, kind: &'static str, error: &CompactError) {
        match error {
            // Another node leads or was first, which is not a fault.
            CompactError::NotLeader | CompactError::Gone(_) | CompactError::Propose(_) => {
                tracing::debug!(table = table.0, kind, %error, "not compacted");
            }
            _ => tracing::warn!(table = table.0, kind, %error, "not compacted, trying again later"),
        }
        metrics::counter!("quire_storage_compactions_failed_total").increment(1);
        let mut tables = self.tables.lock();
        let known = tables.entry(table).or_default();
        let mut backoff = known.retry.take().map_or_else(|| Backoff::new(BACKOFF_FIRST, BACKOFF_MAX), |(_, backoff)| backoff);
        known.retry = Some((clock::now() + backoff.next_delay(), backoff));
    }

    /// Runs one compaction job. Returns false if the segment has too few deleted rows to be worth rewriting.
    async fn compact(&self, def: &Arc<TableDef>, job: Job, pass: u64) -> Result<bool, CompactError> {
        let start = clock::now();
        let kind = job.kind();
        // What is deleted from here on is in the outputs and in the delete set.
        let view = self.replica.view();
        let deleted = view.tables.get(&def.id).ok_or(CompactError::Gone(def.id))?.deleted.clone();
        let (inputs, merged) = match job {
            Job::Merge(inputs) => {
                let merged = self.merge(def, inputs.clone(), deleted, None).await?;
                (inputs, merged)
            }
            Job::Rewrite(segment) => {
                let dropped = self.count(&segment, &deleted).await?;
                let counted = DeleteCount { of: deleted.len(), pass };
                self.tables.lock().entry(def.id).or_default().counted.insert(segment.id, counted);
                let merged = match dropped.len() {
                    all if all == segment.rows => MergeOutput { segments: vec![], dropped },
                    some if choose::needs_rewrite(some, segment.rows) => self.merge(def, vec![segment.clone()], deleted, None).await?,
                    _ => return Ok(false),
                };
                (vec![segment], merged)
            }
        };
        self.swap(def, &inputs, merged, kind, start).await.map(|()| true)
    }

    /// Uploads the outputs of a merge and proposes the log entry that replaces the inputs with them.
    async fn swap(
        &self,
        def: &TableDef,
        inputs: &[Arc<SegmentMeta>],
        merged: MergeOutput,
        kind: &'static str,
        start: Instant,
    ) -> Result<(), CompactError> {
        let MergeOutput { segments, dropped } = merged;
        let outputs = put::all(&self.objects, segments, "compact").await?;
        let (read, written) = (inputs.iter().map(|s| s.bytes).sum::<u64>(), outputs.iter().map(|s| s.bytes).sum::<u64>());
        let rows = outputs.iter().map(|s| s.rows).sum::<u64>();
        let left_out = dropped.len();
        let entry = Compact { table: def.id, inputs: inputs.iter().map(|s| s.id).collect(), outputs: outputs.clone(), dropped };
        let outcome = self.replica.propose(LogEntry::Compact(entry)).await?;
        tracing::debug!(
            table = def.id.0,
            kind,
            inputs = inputs.len(),
            outputs = outputs.len(),
            rows,
            left_out,
            read,
            written,
            elapsed_ms = clock::since(start).as_millis() as u64,
            ?outcome,
            "compacted"
        );
        match outcome {
            Outcome::Committed(_) => {
                metrics::counter!("quire_storage_compactions_total", "kind" => kind).increment(1);
                metrics::counter!("quire_storage_compacted_segments_total").increment(inputs.len() as u64);
                metrics::counter!("quire_storage_purged_rows_total").increment(left_out);
                metrics::histogram!("quire_storage_compaction_seconds").record(clock::since(start).as_secs_f64());
                Ok(())
            }
            Outcome::Stale => {
                put::remove(&self.objects, &outputs).await;
                Err(CompactError::Gone(def.id))
            }
            other => {
                put::remove(&self.objects, &outputs).await;
                Err(CompactError::Refused(format!("{other:?}")))
            }
        }
    }

    /// Reads a segment's row ids and returns those that are deleted.
    async fn count(&self, segment: &Arc<SegmentMeta>, deleted: &RowSet) -> Result<RowSet, CompactError> {
        let ranges: Vec<_> = merge::row_id_reads(segment).iter().map(|r| r.offset..r.offset + u64::from(r.length)).collect();
        let pages = self.objects.get_ranges(&key(segment), &ranges).await?;
        let (segment, deleted) = (segment.clone(), deleted.clone());
        Ok(task::blocking(move || merge::deleted_of(&segment, pages, &deleted)).await?)
    }

    /// Reads the segments and merges them, off the runtime's threads.
    async fn merge(
        &self,
        def: &Arc<TableDef>,
        inputs: Vec<Arc<SegmentMeta>>,
        deleted: RowSet,
        new: Option<NewRuns>,
    ) -> Result<MergeOutput, CompactError> {
        if !self.replica.is_leader() {
            return Err(CompactError::NotLeader);
        }
        let term = self.replica.term();
        let mut read: Vec<(Arc<SegmentMeta>, Bytes)> = Vec::with_capacity(inputs.len());
        for segment in inputs {
            let bytes = self.objects.get_range(&key(&segment), 0..segment.bytes).await?;
            read.push((segment, bytes));
        }
        let def = def.clone();
        Ok(task::blocking(move || merge::merge(&def, &read, &deleted, new.as_ref(), term, random::u64)).await?)
    }
}

fn key(segment: &SegmentMeta) -> String {
    SegmentMeta::object_key(segment.table, segment.id, segment.term)
}
