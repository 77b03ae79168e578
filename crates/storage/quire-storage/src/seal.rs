//! Sealing: turns delta rows into sorted segments.
//!
//! The order makes it safe: the objects are uploaded first, then a log entry records that they hold those rows. A crash in between leaves
//! orphan objects for garbage collection. An entry that comes too late (another leader sealed the rows, or the table is gone) is `Stale` on
//! every replica, and this node then deletes its objects. If the entry's outcome is unknown, the objects stay.
//!
//! Already deleted rows are left out, and the same entry removes their ids from the table's delete set. So a row that is updated a hundred
//! times between two seals is written once.
//!
//! No seal begins while the object store is known to be down. The backlog of an outage is sealed afterwards, a piece in each round.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, Shutdown, random, task};
use quire_types::counters::{Latest, Sum};
use quire_types::{
    DeltaMeta, LogEntry, Outcome, ROW_GROUP_ROWS, RowId, RowSet, SEGMENT_ROWS, Seal, TableDef, TableId, TableView, Term, View,
};

use crate::pages::{PageStore, StoreError};
use crate::put;
use crate::replica::{ProposeError, Replica};
use crate::store::StoreFailure;

pub(crate) mod rows;

/// The maximum size of the encoded delta rows that are written to segments at once (one seal). They are in memory a few times over while
/// being sorted and encoded.
const SEAL_BYTES_MAX: u64 = 256 << 20;
/// The most delta batches in one seal. Only the backlog of an outage has more. The limit bounds a seal's memory, and the time
/// for which other tables wait for the next round.
const SEAL_BATCHES_MAX: usize = 65_536;
/// The number of tables that are sealed concurrently. A seal of few rows spends its time waiting for the object store.
const SEALS_AT_ONCE: usize = 8;
/// The most full tables in one round, and the most whose rows are only old. A table that fills up then does not wait for thousands of old
/// ones, and tables that are always full do not keep the old ones waiting.
const ROUND_TABLES_MAX: usize = 64;
/// The initial backoff after writing a table's delta rows to segments has failed.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The thresholds for sealing, which writes a table's recently committed rows (its delta) to segments. Reaching any one of them triggers a
/// seal.
#[derive(Clone, Debug)]
pub struct SealOptions {
    /// The number of rows in a table's delta at which the rows are written to segments.
    pub rows_max: u64,
    /// The encoded size of a table's delta at which its rows are written to segments.
    pub bytes_max: u64,
    /// The number of delta batches, one per commit, at which a table's delta is written to segments. A scan handles each batch separately,
    /// so many small batches cost more than one large one.
    pub batches_max: usize,
    /// The age of the oldest delta row at which a table's delta is written to segments, counted from when this node first saw the row.
    pub age_max: Duration,
    /// The interval between checks for tables whose delta rows are due to be written to segments.
    pub tick: Duration,
    /// The number of segments that a table's delta rows are split into when they are written out. Tests of distributed queries use several.
    pub parts: usize,
}

impl Default for SealOptions {
    fn default() -> Self {
        SealOptions {
            rows_max: ROW_GROUP_ROWS as u64,
            bytes_max: 64 << 20,
            batches_max: 1024,
            age_max: Duration::from_secs(60),
            tick: Duration::from_millis(100),
            parts: 1,
        }
    }
}

/// The reason that a table's delta rows could not be written to segments. The rows stay in the delta, where they are safe but slower to
/// scan.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SealError {
    /// This node is not the leader, and only the leader writes delta rows to segments.
    #[error("this node is not the leader")]
    NotLeader,
    /// The table or a delta batch disappeared while its rows were being written to segments: it was dropped, truncated or written out by
    /// another leader.
    #[error("table {0} or its delta is gone")]
    Gone(TableId),
    /// A delta batch's column types differ from the table's, which means that the batch is damaged.
    #[error("delta batch {first} of table {table}, of version {version}, has columns of other types than the table")]
    Columns {
        table: TableId,
        /// The first row id of the delta batch.
        first: RowId,
        /// The table version that the delta batch was written for.
        version: u64,
    },
    /// A delta batch could not be decoded.
    #[error("delta batch {first} of table {table} does not decode: {reason}")]
    Decode {
        table: TableId,
        /// The first row id of the delta batch.
        first: RowId,
        reason: String,
    },
    /// The delta cannot be read.
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// The rows could not be encoded as a segment.
    #[error("rows of table {table} do not encode: {reason}")]
    Encode { table: TableId, reason: String },
    /// Uploading a segment failed.
    #[error(transparent)]
    Put(#[from] StoreError),
    /// The log rejected the entry, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The state machine rejected the log entry that moves delta rows into segments as inconsistent with the state.
    #[error("the seal was refused: {0}")]
    Refused(String),
}

/// The numbers of delta rows and of new segments in one flush (seal) of a table's delta.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SealCounts {
    /// The number of rows written to segments.
    pub rows: u64,
    /// The number of segments written.
    pub segments: u64,
}

/// Writes the tables' recently committed rows (their deltas) to segments while this node leads.
pub(crate) struct Sealer {
    replica: Arc<Replica>,
    pages: Arc<PageStore>,
    options: SealOptions,
    /// The per-table ages and failures that decide when delta rows are written to segments. Its lock also allows only one round of such
    /// writes at a time.
    watch: tokio::sync::Mutex<DeltaTracker>,
    /// Limits the delta rows that concurrent seals hold in memory to those of one large seal, in KiB.
    room: tokio::sync::Semaphore,
    /// The number of tables whose last seal had failed when the last round began.
    failing_tables: AtomicU64,
}

/// Writes the tables' delta rows to segments as they become due, until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_sealer(sealer: Arc<Sealer>, shutdown: Shutdown) {
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(sealer.options.tick) => {}
        }
        tokio::select! {
            biased;
            // a seal given up in the middle leaves an orphan at worst
            () = shutdown.triggered() => return,
            () = Box::pin(sealer.run_round()) => {}
        }
    }
}

impl Sealer {
    /// Creates the background writer of delta rows to segments, which is idle until [`run_sealer`] drives it.
    pub(crate) fn new(replica: Arc<Replica>, pages: Arc<PageStore>, options: SealOptions) -> Sealer {
        Sealer {
            replica,
            pages,
            options,
            watch: tokio::sync::Mutex::default(),
            room: tokio::sync::Semaphore::new((SEAL_BYTES_MAX >> 10) as usize),
            failing_tables: AtomicU64::new(0),
        }
    }

    /// Returns the number of tables whose last seal has failed.
    pub(crate) fn failing_tables(&self) -> u64 {
        self.failing_tables.load(Ordering::Relaxed)
    }

    /// Writes all rows that are in the table's delta now to segments.
    pub(crate) async fn seal_now(&self, table: TableId) -> Result<SealCounts, SealError> {
        let _one = self.watch.lock().await;
        let view = self.replica.view();
        let end = view.tables.get(&table).ok_or(SealError::Gone(table))?.next_row_id;
        let mut done = SealCounts::default();
        while self.replica.view().tables.get(&table).is_some_and(|rows| rows.delta.first().is_some_and(|d| d.first < end)) {
            let sealed = Box::pin(self.seal(table)).await?;
            done.rows += sealed.rows;
            done.segments += sealed.segments;
        }
        Ok(done)
    }

    /// Writes to segments the deltas of the tables that have reached a threshold and whose turn it is.
    async fn run_round(&self) {
        let mut watch = self.watch.lock().await;
        let now = clock::now();
        watch.follow(self.replica.view(), &self.options, now);
        self.failing_tables.store(watch.retries.len() as u64, Ordering::Relaxed);
        if !self.replica.leads_primary() {
            return;
        }
        if self.pages.objects().outage().is_some() {
            watch.end_backoffs();
            return;
        }
        let tables = watch.due_tables(self.options.age_max, now).into_iter();
        let seals: Vec<_> = tables.map(|table| self.seal_while_due(table).map(move |result| (table, result)).boxed()).collect();
        let mut seals = futures::stream::iter(seals).buffer_unordered(SEALS_AT_ONCE);
        while let Some((table, result)) = seals.next().await {
            match result {
                Ok(()) => watch.succeeded(table),
                Err(error) => watch.failed(table, &error),
            }
        }
    }

    /// Writes a table's delta rows to segments once, and again while the delta still exceeds a size threshold. A backlog waits for the
    /// next round, so that the other tables get their turns.
    async fn seal_while_due(&self, table: TableId) -> Result<(), SealError> {
        loop {
            self.seal(table).await?;
            let view = self.replica.view();
            if !view.tables.get(&table).is_some_and(|rows| is_full(rows, &self.options) && rows.delta.len() < SEAL_BATCHES_MAX) {
                return Ok(());
            }
        }
    }

    /// Moves a table's oldest committed rows that are not yet in segments into a new segment, as many batches as fill one.
    async fn seal(&self, table: TableId) -> Result<SealCounts, SealError> {
        if !self.replica.leads_primary() {
            return Err(SealError::NotLeader);
        }
        let start = clock::now();
        let term = self.replica.term();
        let view = self.replica.view();
        let def = view.catalog.tables.get(&table).ok_or(SealError::Gone(table))?.clone();
        let rows = view.tables.get(&table).ok_or(SealError::Gone(table))?;
        let chosen = choose(rows.delta.iter().copied());
        let (Some(oldest), Some(newest)) = (chosen.first().copied(), chosen.last().copied()) else {
            return Ok(SealCounts::default());
        };
        // A decoded batch takes about a KiB beside its rows.
        let kib = chosen.iter().map(|batch| batch.bytes + 1024).sum::<u64>().min(SEAL_BYTES_MAX) >> 10;
        let _room = self.room.acquire_many(kib as u32).await.expect("the semaphore is never closed");
        let (first, end) = (oldest.first, RowId(newest.first.0 + newest.rows));
        let rows::SealOutput { segments, dropped } = self.encode(&def, chosen, rows.deleted.clone(), term).await?;
        let sealed = SealCounts { rows: segments.iter().map(|(meta, _)| meta.rows).sum(), segments: segments.len() as u64 };
        let metas = put::all(&self.pages, segments, "seal").await?;
        let left_out = dropped.len();
        let seal = Seal { table, version: def.version, first, end, segments: metas.clone(), dropped };
        let outcome = self.replica.propose(LogEntry::Seal(seal)).await?;
        tracing::debug!(
            table = table.0,
            first = first.0,
            end = end.0,
            rows = sealed.rows,
            left_out,
            segments = sealed.segments,
            bytes = metas.iter().map(|m| m.bytes).sum::<u64>(),
            elapsed_ms = clock::since(start).as_millis() as u64,
            ?outcome,
            "sealed"
        );
        match outcome {
            Outcome::Committed(_) => {
                self.replica.count_upkeep(table, Sum::Seals, Latest::Seal);
                metrics::counter!("quire_storage_sealed_rows_total").increment(sealed.rows);
                metrics::counter!("quire_storage_sealed_segments_total").increment(sealed.segments);
                metrics::histogram!("quire_storage_seal_seconds").record(clock::since(start).as_secs_f64());
                Ok(sealed)
            }
            Outcome::Stale => {
                put::remove(self.pages.objects(), &metas).await;
                Err(SealError::Gone(table))
            }
            other => {
                put::remove(self.pages.objects(), &metas).await;
                Err(SealError::Refused(format!("{other:?}")))
            }
        }
    }

    /// Reads, sorts and encodes delta batches, off the runtime's threads.
    async fn encode(
        &self,
        def: &Arc<TableDef>,
        chosen: Vec<DeltaMeta>,
        deleted: RowSet,
        term: Term,
    ) -> Result<rows::SealOutput, SealError> {
        let (replica, def, parts) = (self.replica.clone(), def.clone(), self.options.parts);
        task::blocking(move || {
            let encoded = replica.deltas(def.id, &chosen)?.ok_or(SealError::Gone(def.id))?;
            let batches: Vec<(DeltaMeta, Bytes)> = chosen.into_iter().zip(encoded).collect();
            rows::encode(&def, &batches, &deleted, (term, parts), random::u64)
        })
        .await
    }
}

/// Whether a table's delta has reached a threshold of size for being written to segments.
fn is_full(rows: &TableView, options: &SealOptions) -> bool {
    !rows.delta.is_empty()
        && (rows.delta_rows() >= options.rows_max || rows.delta.len() >= options.batches_max || rows.delta_bytes() >= options.bytes_max)
}

/// Chooses the oldest delta batches that fill about one segment, and at least one batch.
fn choose(delta: impl Iterator<Item = DeltaMeta>) -> Vec<DeltaMeta> {
    let (mut rows, mut bytes) = (0, 0);
    let mut chosen = Vec::new();
    for batch in delta.take(SEAL_BATCHES_MAX) {
        rows += batch.rows;
        bytes += batch.bytes;
        if !chosen.is_empty() && (rows > SEGMENT_ROWS as u64 || bytes > SEAL_BYTES_MAX) {
            break;
        }
        chosen.push(batch);
    }
    chosen
}

/// The age of each table's delta rows, and the failed attempts to write them to segments.
#[derive(Default)]
struct DeltaTracker {
    /// The view of the last round. A round looks only at the tables that have changed since then.
    seen: Arc<View>,
    /// The tables that have delta rows in `seen`.
    tables: BTreeMap<TableId, DeltaAge>,
    /// When each table whose last seal has failed is tried again.
    retries: HashMap<TableId, (Instant, Backoff)>,
    /// The (table, version) pairs whose column mismatch has already been logged.
    complained: HashSet<(TableId, u64)>,
}

/// When the rows of one table's delta were first seen, and whether they are enough for a seal.
struct DeltaAge {
    /// Pairs of a row id and the time by which all lower ids had been seen, ascending.
    marks: Vec<(RowId, Instant)>,
    /// When the oldest of the table's committed rows that are not yet in a segment was first seen.
    since: Instant,
    is_full: bool,
}

/// The maximum number of (row id, time) samples by which the age of a table's delta rows is tracked. One is added per tick while rows
/// arrive, until they are written to segments.
const MARKS_MAX: usize = 4096;

impl DeltaTracker {
    /// Takes note of the tables that have changed since the last round.
    fn follow(&mut self, view: Arc<View>, options: &SealOptions, now: Instant) {
        for table in view.changed_tables(&self.seen) {
            match view.tables.get(&table) {
                Some(rows) => self.notice(table, rows, options, now),
                None => self.forget(table),
            }
        }
        self.seen = view;
    }

    /// Records when new rows were first seen in a table's delta, to track their age.
    fn notice(&mut self, table: TableId, rows: &TableView, options: &SealOptions, now: Instant) {
        let Some(oldest) = rows.delta.first() else { return self.forget(table) };
        let age = self.tables.entry(table).or_insert_with(|| DeltaAge { marks: vec![], since: now, is_full: false });
        age.marks.retain(|(end, _)| *end > oldest.first);
        if age.marks.last().is_none_or(|(end, _)| *end < rows.next_row_id) && age.marks.len() < MARKS_MAX {
            age.marks.push((rows.next_row_id, now));
        }
        age.since = age.marks.first().map_or(now, |(_, at)| *at);
        age.is_full = is_full(rows, options);
    }

    fn forget(&mut self, table: TableId) {
        self.tables.remove(&table);
        self.retries.remove(&table);
        self.complained.retain(|(other, _)| *other != table);
    }

    /// Returns the tables of the next round: first full ones, then those that are due by age. In each kind the oldest rows come first.
    fn due_tables(&self, age_max: Duration, now: Instant) -> Vec<TableId> {
        let mut full = vec![];
        let mut old = vec![];
        for (table, age) in &self.tables {
            if self.retries.get(table).is_some_and(|(at, _)| now < *at) {
                continue;
            }
            if age.is_full {
                full.push((age.since, *table));
            } else if now.saturating_duration_since(age.since) >= age_max {
                old.push((age.since, *table));
            }
        }
        full.sort_unstable();
        old.sort_unstable();
        full.into_iter().take(ROUND_TABLES_MAX).chain(old.into_iter().take(ROUND_TABLES_MAX)).map(|(_, table)| table).collect()
    }

    /// Forgets all failures, so that no table waits for its backoff.
    fn end_backoffs(&mut self) {
        self.retries.clear();
    }

    fn succeeded(&mut self, table: TableId) {
        self.retries.remove(&table);
    }

    fn failed(&mut self, table: TableId, error: &SealError) {
        match error {
            // Another node leads or was first, which is not a fault.
            SealError::NotLeader | SealError::Gone(_) | SealError::Propose(_) => {
                tracing::debug!(table = table.0, %error, "not sealed");
            }
            SealError::Columns { version, .. } => {
                if self.complained.insert((table, *version)) {
                    tracing::warn!(table = table.0, %error, "not sealed, the rows stay in the delta");
                }
            }
            _ => tracing::warn!(table = table.0, %error, "not sealed, trying again later"),
        }
        metrics::counter!("quire_storage_seals_failed_total").increment(1);
        let mut backoff = self.retries.remove(&table).map_or_else(|| Backoff::new(BACKOFF_FIRST, BACKOFF_MAX), |(_, backoff)| backoff);
        self.retries.insert(table, (clock::now() + backoff.next_delay(), backoff));
    }
}

#[cfg(test)]
mod tests;
