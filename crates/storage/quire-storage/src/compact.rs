//! Compaction: rewrites segments into fewer segments without their deleted rows.
//!
//! As with seals, the objects are uploaded first, and then a log entry swaps them in. Rows keep their ids, so an older transaction finds
//! the rows that it deletes, and a row deleted meanwhile does not come back: its id stays in the delete set. Old objects stay for older
//! snapshots until `collect` removes them. An entry that comes too late is `Stale` on every replica.
//!
//! The leader plans and commits: `choose` picks jobs from the manifest and `indexing` from the footers. A worker (see `jobs`) runs `merge`
//! and stores the outputs. No segment is the input of two jobs at once.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, Shutdown, task};
use quire_objects::{ObjectError, Objects};
use quire_types::counters::{Latest, Sum};
use quire_types::{Compact, LogEntry, Outcome, RowSet, SegmentId, SegmentMeta, TableDef, TableId, TableView, View};
use tokio::sync::{RwLock, Semaphore};

use crate::jobs::workers::Workers;
use crate::jobs::{JobError, MergeJob, Stored, Work};
use crate::put;
use crate::replica::{ProposeError, Replica};

pub(crate) mod choose;
pub(crate) mod coding;
mod indexing;
pub(crate) mod merge;
mod overlap;
pub(crate) mod runs;

use choose::{DeleteCount, DeleteCounts, Job, Situation};
use indexing::SeenFooters;
use merge::MergeError;
use runs::NewRuns;

/// The number of segments whose deleted rows the leader counts concurrently. Each holds 8 MiB of row ids.
const COUNTS_AT_ONCE: usize = 2;
/// The maximum pause after the leader has indexed a segment itself. It pauses for as long as it worked, to leave time for commits.
const REST_MAX: Duration = Duration::from_secs(1);
/// A change of the catalog may be a new index, and brings the next pass forward, up to this many passes in a tick.
const PASSES_PER_TICK_MAX: u32 = 10;
/// The initial backoff before a table's failed compaction is retried.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The options of background compaction.
#[derive(Clone, Debug)]
pub struct CompactOptions {
    /// The interval between checks for compaction work. After a compaction the next check is immediate.
    pub tick: Duration,
    /// The memory that the jobs of a leader without page servers may take together.
    pub job_memory_bytes: u64,
}

impl Default for CompactOptions {
    fn default() -> Self {
        CompactOptions { tick: Duration::from_secs(1), job_memory_bytes: 512 << 20 }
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
    /// The worker failed.
    #[error(transparent)]
    Job(#[from] JobError),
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
    workers: Arc<Workers>,
    /// A lock held for reading while an entry that names new segments is proposed, so that `collect` does not delete them as orphans.
    uploads: Arc<RwLock<()>>,
    tick: Duration,
    tables: Mutex<HashMap<TableId, TableState>>,
    pass: AtomicU64,
    /// The number of begun jobs that index a segment, over all tables.
    indexing: AtomicUsize,
    counting: Semaphore,
    /// The segments for which index data is being built, each with the time at which a builder reserved the segment.
    claims: Mutex<HashMap<(TableId, SegmentId), Instant>>,
}

/// The compactor's state for one table.
#[derive(Default)]
struct TableState {
    counted: DeleteCounts,
    footers: SeenFooters,
    retry: Option<(Instant, Backoff)>,
    /// The inputs of the begun jobs.
    busy: HashSet<SegmentId>,
    /// The number of begun jobs by [`queue`].
    begun: HashMap<Queue, usize>,
}

impl TableState {
    /// Whether a table that has no further job now may get one although it does not change. Beside the table, a choice depends on the
    /// begun jobs, on the claims and the free slots if a segment is incomplete, and on the pass if a segment was counted in this one.
    fn expects_job(&self, rows: &TableView, pass: u64) -> bool {
        !self.busy.is_empty() || self.footers.incomplete(rows).next().is_some() || self.counted.values().any(|count| count.pass == pass)
    }
}

/// The tables that the next pass visits: those that differ from `seen`, and the unsettled ones.
#[derive(Default)]
struct Agenda {
    seen: Arc<View>,
    /// The tables that may get a job without a further change.
    unsettled: BTreeSet<TableId>,
}

impl Agenda {
    /// Takes the tables of a pass off the agenda.
    fn take_tables(&mut self, view: &Arc<View>) -> BTreeSet<TableId> {
        let mut tables = view.changed_tables(&self.seen);
        tables.append(&mut self.unsettled);
        self.seen = view.clone();
        tables
    }
}

/// A kind of job, and whether the job is quick. Each queue of a table has its own limit, so that no kind keeps another from the workers.
type Queue = (&'static str, bool);

fn queue(job: &Job) -> Queue {
    (job.kind(), job.size().is_quick)
}

/// A job that runs or waits for a worker. Dropping it frees its inputs for other jobs.
struct Begun<'a> {
    compactor: &'a Compactor,
    table: TableId,
    job: Job,
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        self.compactor.indexing.fetch_sub(usize::from(matches!(self.job, Job::Index(_))), Ordering::Relaxed);
        if let Some(known) = self.compactor.tables.lock().get_mut(&self.table) {
            known.begun.entry(queue(&self.job)).and_modify(|count| *count -= 1);
            for input in self.job.inputs() {
                known.busy.remove(&input.id);
            }
        }
    }
}

/// Compacts until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_compactor(compactor: Arc<Compactor>, shutdown: Shutdown) {
    let (mut running, mut last_pass, mut pause) = (FuturesUnordered::new(), clock::now(), compactor.tick);
    let mut agenda = Agenda::default();
    loop {
        let table = tokio::select! {
            biased;
            // a compaction given up in the middle leaves an orphan at worst
            () = shutdown.triggered() => return,
            () = clock::sleep(pause.saturating_sub(clock::since(last_pass))) => {
                (last_pass, pause) = (clock::now(), compactor.tick);
                compactor.pass.fetch_add(1, Ordering::Relaxed);
                None
            }
            () = compactor.replica.published().catalog_changed() => {
                pause = compactor.tick / PASSES_PER_TICK_MAX;
                continue;
            }
            Some(table) = running.next() => table,
        };
        running.extend(compactor.plan(&mut agenda, table).into_iter().map(|begun| Box::pin(compactor.run(begun))));
    }
}

impl Compactor {
    /// Creates a compactor, which is idle until [`run_compactor`] drives it.
    pub(crate) fn new(
        replica: Arc<Replica>,
        objects: Objects,
        workers: Arc<Workers>,
        uploads: Arc<RwLock<()>>,
        tick: Duration,
    ) -> Compactor {
        Compactor {
            replica,
            objects,
            workers,
            uploads,
            tick,
            tables: Mutex::default(),
            pass: AtomicU64::new(0),
            indexing: AtomicUsize::new(0),
            counting: Semaphore::new(COUNTS_AT_ONCE),
            claims: Mutex::default(),
        }
    }

    /// Begins the jobs that are due for one table, or for the tables of the agenda, as far as the workers can soon take them. No job begins
    /// while the object store is known to be down.
    fn plan(&self, agenda: &mut Agenda, only: Option<TableId>) -> Vec<Begun<'_>> {
        if !self.replica.leads_primary() {
            // The first pass as a leader visits every table.
            let mut tables = self.tables.lock();
            tables.retain(|_, known| !known.busy.is_empty());
            *agenda = Agenda { seen: Arc::default(), unsettled: tables.keys().copied().collect() };
            return vec![];
        }
        if self.objects.outage().is_some() {
            // The first pass after the outage tries every table at once.
            let mut tables = self.tables.lock();
            for table in &agenda.unsettled {
                tables.entry(*table).and_modify(|known| known.retry = None);
            }
            return vec![];
        }
        let view = self.replica.view();
        let visited = only.map_or_else(|| agenda.take_tables(&view), |table| BTreeSet::from([table]));
        let capacity = self.workers.capacity();
        let mut begun = vec![];
        let mut tables = self.tables.lock();
        for table in visited {
            let rows = view.tables.get(&table).filter(|rows| !rows.segments.is_empty());
            let Some((def, rows)) = view.catalog.tables.get(&table).zip(rows) else {
                if tables.get(&table).is_some_and(|known| !known.busy.is_empty()) {
                    agenda.unsettled.insert(table);
                } else {
                    tables.remove(&table);
                }
                continue;
            };
            let known = tables.entry(table).or_default();
            if known.retry.as_ref().is_some_and(|(at, _)| clock::now() < *at) {
                agenda.unsettled.insert(table);
                continue;
            }
            known.counted.retain(|id, _| rows.segments.iter().any(|s| s.id == *id));
            let has_seen_all = known.footers.look(def, rows);
            while let Some(job) = self.next(def, rows, known, capacity) {
                begun.push(self.begin(table, known, job));
            }
            if !has_seen_all || known.expects_job(rows, self.pass.load(Ordering::Relaxed)) {
                agenda.unsettled.insert(table);
            }
        }
        begun
    }

    /// Chooses a table's next job. `slots` is the number of jobs that the workers run at once.
    fn next(&self, def: &TableDef, rows: &TableView, known: &TableState, (slots, memory_max): (usize, u64)) -> Option<Job> {
        let situation = Situation { counted: &known.counted, pass: self.pass.load(Ordering::Relaxed), busy: &known.busy, memory_max };
        let has_room = |job: &Job| known.begun.get(&queue(job)).is_none_or(|count| *count < slots);
        let index = || {
            let mut free = known.footers.incomplete(rows).filter(|segment| !known.busy.contains(&segment.id));
            free.find(|segment| self.claim(def.id, segment.id)).cloned().map(Job::Index)
        };
        let job = choose::worn(def, rows, &situation).filter(has_room).or_else(|| choose::merge(def, rows, &situation).filter(has_room));
        job.or_else(|| (self.indexing.load(Ordering::Relaxed) < slots).then(index)?)
            .or_else(|| known.footers.overlapping(def, rows, &known.busy).filter(has_room))
    }

    fn begin(&self, table: TableId, known: &mut TableState, job: Job) -> Begun<'_> {
        self.indexing.fetch_add(usize::from(matches!(job, Job::Index(_))), Ordering::Relaxed);
        *known.begun.entry(queue(&job)).or_default() += 1;
        known.busy.extend(job.inputs().iter().map(|input| input.id));
        Begun { compactor: self, table, job }
    }

    /// Runs a job to its end. Returns the table that may now have another job, or `None` if any table may.
    async fn run(&self, begun: Begun<'_>) -> Option<TableId> {
        let (table, start) = (begun.table, clock::now());
        let result = match &begun.job {
            Job::Rewrite(segment) => Box::pin(self.purge(&begun, segment)).await.map(|()| false),
            _ => Box::pin(self.rewrite(&begun, None)).await,
        };
        match &result {
            Ok(_) => self.tables.lock().entry(table).or_default().retry = None,
            Err(error) => self.failed(table, begun.job.kind(), error),
        }
        let Job::Index(_) = begun.job else { return Some(table) };
        if result.is_ok_and(|is_local| is_local) {
            clock::sleep(clock::since(start).min(REST_MAX)).await;
        }
        None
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

    /// Counts a segment's deleted rows, and then drops, rewrites or keeps the segment.
    async fn purge(&self, begun: &Begun<'_>, segment: &Arc<SegmentMeta>) -> Result<(), CompactError> {
        let counting = self.counting.acquire().await.expect("the semaphore is never closed");
        let (start, (_, deleted)) = (clock::now(), self.current(begun)?);
        let dropped = self.count(segment, &deleted).await?;
        drop(counting);
        let counted = DeleteCount { of: deleted.len(), pass: self.pass.load(Ordering::Relaxed) };
        self.tables.lock().entry(begun.table).or_default().counted.insert(segment.id, counted);
        match dropped.len() {
            all if all == segment.rows => self.swap(begun, Stored { outputs: vec![], dropped }, start).await,
            some if choose::needs_rewrite(some, segment.rows) => self.rewrite(begun, None).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Returns the definition and the deleted rows of a job's table, if this node leads and the table still has the job's inputs. What is
    /// deleted from here on is in the outputs and in the delete set.
    fn current(&self, Begun { table, job, .. }: &Begun<'_>) -> Result<(Arc<TableDef>, RowSet), CompactError> {
        if !self.replica.leads_primary() {
            return Err(CompactError::NotLeader);
        }
        let view = self.replica.view();
        let has_inputs = |rows: &&Arc<TableView>| job.inputs().iter().all(|input| rows.segments.iter().any(|known| known.id == input.id));
        let (def, rows) =
            view.catalog.tables.get(table).zip(view.tables.get(table).filter(has_inputs)).ok_or(CompactError::Gone(*table))?;
        Ok((def.clone(), rows.deleted.clone()))
    }

    /// Has a worker merge a job's inputs, and swaps the outputs in. Returns whether this node was the worker.
    async fn rewrite(&self, begun: &Begun<'_>, new: Option<&NewRuns>) -> Result<bool, CompactError> {
        let mut attempts = self.workers.attempts(begun.job.size());
        loop {
            let worker = attempts.next_worker().await;
            let (start, is_local, (def, deleted)) = (clock::now(), worker.is_local(), self.current(begun)?);
            let (inputs, is_recluster) = (begun.job.inputs().to_vec(), matches!(begun.job, Job::Recluster(_)));
            let job = MergeJob { def: def.clone(), inputs, deleted, term: self.replica.term(), new: new.cloned(), is_recluster };
            if let Some(stored) = attempts.run(worker, Work::Merge(job)).await? {
                if let Job::Index(_) = begun.job {
                    self.tables.lock().entry(begun.table).or_default().footers.note_indexed(&def, &stored.outputs);
                }
                return self.swap(begun, stored, start).await.map(|()| is_local);
            }
        }
    }

    /// Proposes the log entry that replaces a job's inputs with its stored outputs. Each result is proposed once: after a second, stale
    /// proposal this function would delete segments that the first has made live.
    async fn swap(&self, begun: &Begun<'_>, Stored { outputs, dropped }: Stored, start: Instant) -> Result<(), CompactError> {
        let (table, inputs, kind) = (begun.table, begun.job.inputs(), begun.job.kind());
        // A worker may have stalled for so long that its outputs were removed as orphans.
        let kept = self.uploads.read().await;
        for output in &outputs {
            if self.objects.head(&key(output)).await?.bytes != output.bytes {
                return Err(CompactError::Refused(format!("object {} has another length than its worker reported", key(output))));
            }
        }
        let (read, written) = (inputs.iter().map(|s| s.bytes).sum::<u64>(), outputs.iter().map(|s| s.bytes).sum::<u64>());
        let rows = outputs.iter().map(|s| s.rows).sum::<u64>();
        let left_out = dropped.len();
        let entry = Compact { table, inputs: inputs.iter().map(|s| s.id).collect(), outputs: outputs.clone(), dropped };
        let outcome = self.replica.propose(LogEntry::Compact(entry)).await?;
        drop(kept);
        tracing::debug!(
            table = table.0,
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
                self.replica.count_upkeep(table, Sum::Compactions, Latest::Compaction);
                metrics::counter!("quire_storage_compactions_total", "kind" => kind).increment(1);
                metrics::counter!("quire_storage_compacted_segments_total").increment(inputs.len() as u64);
                metrics::counter!("quire_storage_purged_rows_total").increment(left_out);
                metrics::histogram!("quire_storage_compaction_seconds").record(clock::since(start).as_secs_f64());
                Ok(())
            }
            Outcome::Stale => {
                put::remove(&self.objects, &outputs).await;
                Err(CompactError::Gone(table))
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
}

pub(crate) fn key(segment: &SegmentMeta) -> String {
    SegmentMeta::object_key(segment.table, segment.id, segment.term)
}

#[cfg(test)]
mod tests {
    use quire_segment::RUN_ROWS_MIN;
    use quire_types::{CatalogChange, Change, DEFAULT_SCHEMA, Lsn};

    use super::*;
    use crate::tests::samples::{segment, table};

    #[test]
    fn a_pass_visits_the_changed_and_the_unsettled_tables() {
        let created = [1, 2, 3].map(|id| Change::catalog(CatalogChange::CreateTable(table(id, DEFAULT_SCHEMA.0))));
        let mut view: View = View::default();
        view.apply(Lsn(1), &created);
        let mut agenda = Agenda::default();
        assert_eq!(agenda.take_tables(&Arc::new(view.clone())), BTreeSet::from([1, 2, 3].map(TableId)));
        agenda.unsettled.insert(TableId(1));
        view.apply(Lsn(2), &[Change::SegmentAdded(Arc::new(segment(3, 7, 100)))]);
        assert_eq!(agenda.take_tables(&Arc::new(view.clone())), BTreeSet::from([1, 3].map(TableId)));
        assert!(agenda.take_tables(&Arc::new(view)).is_empty());
    }

    #[test]
    fn a_table_is_unsettled_during_a_job_and_in_the_pass_of_a_count() {
        let rows: TableView = TableView::default();
        let mut known = TableState::default();
        assert!(!known.expects_job(&rows, 5));
        known.busy.insert(SegmentId(7));
        assert!(known.expects_job(&rows, 5));
        known.busy.clear();
        known.counted.insert(SegmentId(7), DeleteCount { of: 1, pass: 5 });
        assert_eq!([5, 6].map(|pass| known.expects_job(&rows, pass)), [true, false]);
    }

    #[test]
    fn a_look_tells_that_footers_are_left() {
        let def = table(1, DEFAULT_SCHEMA.0);
        let segments: Vec<_> = (0..40).map(|id| Arc::new(SegmentMeta { rows: RUN_ROWS_MIN, ..segment(1, id, 100) })).collect();
        let rows = TableView { segments: Arc::new(segments), ..TableView::default() };
        let mut footers = SeenFooters::default();
        assert!(!footers.look(&def, &rows));
        assert!(footers.look(&def, &rows));
    }
}
