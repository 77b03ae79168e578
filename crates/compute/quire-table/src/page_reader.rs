//! Decoded columns and delta rows for the scan: the page cache in front of the storage client.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use quire_cache::{CacheError, MemoryCache, PageCache};
use quire_client::{StorageClient, View};
use quire_kit::clock::{self, Instant};
use quire_operators::held_rows::HeldRows;
use quire_operators::phases::{self, Phase};
use quire_scan::{ScanError, Tier};
use quire_segment::{Footer, RowDecoder, decode_packed};
use quire_types::{
    ColumnDef, ColumnId, Delta, DeltaMeta, Lsn, PageError, PageId, PageRead, ScanExtent, SegmentId, SegmentMeta, SqlType, TableDef,
    TableId, TableView,
};

use crate::access::{TableAccess, TableAccessCache};
use crate::delta_runs::{DeltaRuns, TableRuns, VisibleRun};
use crate::indexes::key_form::KeyForms;
use crate::indexes::run_forms::RunForms;
use crate::indexes::seeks::{Found, SearchKey};
use crate::kept_parts::ComputedPageIds;
use crate::page_looks::PageAccessCounts;
use crate::partitions::PartitionsCache;
use crate::permits::Permit;
use crate::row_reader::SingleValues;
use crate::statistics::ManifestStatistics;
use crate::strip_reader::StripReads;
use crate::usage::Usage;

/// The most parsed segment footers that are cached. One is some tens of kilobytes, so this is about 100 MB, the footers of 4 billion rows.
const FOOTERS_MAX: usize = 4096;
/// The capacity of the cache of searches at storage: some ten thousand.
const SEARCHES_BYTES_MAX: usize = 8 << 20;
/// The time between two sweeps that evict cached delta rows which have moved to segments, and segments that compaction has replaced. A
/// reader of an old snapshot has to decode that data again after each sweep.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The most delta batches that are held in their encoded form, which for single rows is many times as large as the decoded one.
const FETCHED_BATCHES_MAX: usize = 65_536;
/// The most bytes of a table's delta that are fetched ahead. More take longer than the round trip, and may never be read.
const PREFETCHED_DELTA_BYTES_MAX: u64 = 64 << 10;

/// A compute node's source of table data: the page cache, the storage client, and the caches of delta rows, indexes and statistics.
/// Implements [`quire_scan::ColumnSource`].
pub struct PageColumns {
    this: Weak<PageColumns>,
    cache: PageCache,
    pub client: StorageClient,
    footers: Mutex<HashMap<SegmentId, Arc<Footer>>>,
    /// When the caches were last swept.
    swept: Mutex<Instant>,
    deltas: DeltaRuns,
    /// Counts the caches of unsealed rows against the memory limit.
    pub held_rows: Arc<HeldRows>,
    rows: RowDecoder,
    accesses: TableAccessCache,
    pub(crate) single_values: SingleValues,
    /// The results of the latest searches that storage has made in indexes.
    pub(crate) searches: MemoryCache<SearchKey, Found>,
    /// The decoded size of the pages that scans have prefetched and not yet read.
    pub(crate) prefetched_bytes: Arc<AtomicUsize>,
    pub runs: RunForms,
    /// The cache of compiled unique keys with expressions or predicates.
    pub forms: KeyForms,
    pub(crate) statistics: ManifestStatistics,
    /// The cache of parsed partition bounds.
    pub partitions: PartitionsCache,
    pub parts: ComputedPageIds,
    pub(crate) looks: PageAccessCounts,
    pub(crate) strips: StripReads,
    pub usage: Usage,
}

impl PageColumns {
    pub fn new(cache: PageCache, client: StorageClient, held_rows: Arc<HeldRows>) -> Arc<PageColumns> {
        Arc::new_cyclic(|this| PageColumns {
            this: this.clone(),
            cache,
            client,
            footers: Mutex::default(),
            swept: Mutex::new(clock::now()),
            deltas: DeltaRuns::default(),
            held_rows,
            rows: RowDecoder::default(),
            accesses: TableAccessCache::default(),
            single_values: SingleValues::default(),
            searches: MemoryCache::new(SEARCHES_BYTES_MAX, Found::bytes),
            prefetched_bytes: Arc::default(),
            runs: RunForms::default(),
            forms: KeyForms::default(),
            statistics: ManifestStatistics::default(),
            partitions: PartitionsCache::default(),
            parts: ComputedPageIds::default(),
            looks: PageAccessCounts::default(),
            strips: StripReads::default(),
            usage: Usage::default(),
        })
    }

    /// Returns the access paths and indexes by which a table's rows can be found, cached for each definition of the table.
    pub fn access(&self, table: &Arc<TableDef>) -> Arc<TableAccess> {
        self.accesses.of(table, &self.this)
    }

    #[inline]
    pub fn cache(&self) -> &PageCache {
        &self.cache
    }

    /// Returns a decoded page from the cache. The wait for one that is not in memory counts as the statement's page reads.
    pub(crate) async fn decoded<F>(&self, read: PageRead, decode: F) -> Result<(ArrayRef, quire_cache::Tier), CacheError>
    where
        F: FnOnce(Bytes) -> Result<ArrayRef, String> + Send + 'static,
    {
        if let Some(array) = self.cache.decoded_if_resident(&read.page) {
            return Ok((array, quire_cache::Tier::Memory));
        }
        let _reading = phases::enter(Phase::PageReads);
        self.cache.decoded(read, decode).await
    }

    pub(crate) fn row_decoder(&self) -> &RowDecoder {
        &self.rows
    }

    /// Decodes the rows that storage has picked. Returns `None` unless they are so many and have these columns.
    pub(crate) fn picked_rows(&self, bytes: &[u8], count: usize, columns: &[(ColumnId, SqlType)]) -> Option<RecordBatch> {
        let is_as_asked = |rows: &RecordBatch| {
            rows.num_rows() == count
                && rows.columns().iter().map(|column| column.data_type().clone()).eq(columns.iter().map(|(_, ty)| ty.arrow()))
        };
        // A copy, so that the values keep no more than their own bytes.
        match self.rows.decode(&Bytes::copy_from_slice(bytes)) {
            Ok(rows) if is_as_asked(&rows) => Some(rows),
            other => {
                tracing::warn!(error = other.err().map(|error| error.to_string()), "storage has sent other rows than it was asked for");
                None
            }
        }
    }

    pub fn footer(&self, segment: &SegmentMeta) -> Result<Arc<Footer>, ScanError> {
        if let Some(footer) = self.footers.lock().get(&segment.id) {
            return Ok(footer.clone());
        }
        let footer = Footer::parse(segment).map_err(|e| decode_error(format!("footer of segment {:016x}", segment.id.0), e))?;
        let footer = Arc::new(footer);
        self.sweep_if_due();
        let mut footers = self.footers.lock();
        if footers.len() >= FOOTERS_MAX {
            footers.clear();
        }
        footers.insert(segment.id, footer.clone());
        Ok(footer)
    }

    /// Evicts the cached segments and delta rows that the newest snapshot does not have, if a sweep is due. Under steady updates the caches
    /// would otherwise fill with rows that are never read again. Called whenever a segment or delta rows are new to the caches.
    pub fn sweep_if_due(&self) {
        let Some(mut swept) = self.swept.try_lock().filter(|swept| clock::since(**swept) >= SWEEP_INTERVAL) else { return };
        *swept = clock::now();
        let Some(view) = self.client.known_view() else { return };
        let live: HashSet<SegmentId> = view.tables.values().flat_map(|rows| rows.segments.ids()).collect();
        self.cache.retain_segments(&live);
        self.deltas.forget_sealed(&view);
        self.deltas.recount(&self.held_rows.caches);
        self.accesses.release(|table| view.tables.contains_key(table));
        self.statistics.retain_tables(|table| view.tables.contains_key(table));
        self.footers.lock().retain(|segment, _| live.contains(segment));
    }

    /// Returns a page in its packed form, or `None` if the segment lacks the column.
    pub async fn page(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: ColumnId,
        ty: SqlType,
    ) -> Result<Option<(ArrayRef, Tier, u64)>, ScanError> {
        self.page_for(None, segment, row_group, column, ty).await
    }

    /// Returns a page like [`PageColumns::page`], which a scan's size may keep out of the memory cache.
    pub(crate) async fn page_for(
        &self,
        scan: Option<ScanExtent>,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: ColumnId,
        ty: SqlType,
    ) -> Result<Option<(ArrayRef, Tier, u64)>, ScanError> {
        let Some(read) = segment.page_read(row_group, column) else { return Ok(None) };
        let decode = self.decoder(segment, row_group, column, ty)?;
        let page = match scan.filter(|_| !self.cache.is_resident(&read.page)) {
            Some(scan) => {
                let _reading = phases::enter(Phase::PageReads);
                Box::pin(self.cache.scanned(read, scan, decode)).await
            }
            None => self.decoded(read, decode).await,
        };
        let page = match page {
            Ok(page) => page,
            Err(CacheError::Page(error @ PageError::Missing { .. })) => return Err(self.missing(segment, error).await),
            Err(error) => return Err(cache_error(read.page, error)),
        };
        Ok(Some(moved(page, read)))
    }

    /// Returns a function that decodes a page to its packed form.
    pub(crate) fn decoder(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: ColumnId,
        ty: SqlType,
    ) -> Result<impl FnOnce(Bytes) -> Result<ArrayRef, String> + Send + use<>, ScanError> {
        let footer = self.footer(segment)?;
        let segment = segment.clone();
        Ok(move |bytes| decode_packed(&footer, &segment, row_group, column, ty, bytes).map_err(|e| e.to_string()))
    }

    /// Chooses the error for a missing segment: it is lost if a new snapshot still names it, and otherwise the reader's snapshot is too
    /// old.
    async fn missing(&self, segment: &SegmentMeta, error: PageError) -> ScanError {
        let Ok(view) = self.client.snapshot().await else { return ScanError::Page(error) };
        let named = view.tables.values().any(|rows| rows.segments.has(segment.id));
        match named {
            true => ScanError::Page(error),
            false => {
                let table = view.catalog.tables.get(&segment.table).map_or_else(|| segment.table.to_string(), |def| def.name.clone());
                ScanError::SnapshotTooOld { table }
            }
        }
    }

    /// Returns a table's segments and delta at a snapshot, fetching the segments' metadata if it is not cached.
    pub async fn rows(&self, view: &View, permit: Permit<'_>) -> Result<Arc<TableView>, ScanError> {
        let table = permit.table();
        let name = || table.name.clone();
        let rows = self.client.table(view, table.id).await;
        let rows = rows.map_err(|error| ScanError::Manifest { table: name(), reason: error.to_string() })?;
        rows.ok_or_else(|| ScanError::SnapshotTooOld { table: name() })
    }

    /// Returns the delta rows of a table view in the table's schema. Uncached batches are read from storage.
    pub async fn delta_runs(&self, table: &Arc<TableDef>, view: &TableView, lsn: Lsn) -> Result<Vec<VisibleRun>, ScanError> {
        self.fetch_delta(table, &view.delta, lsn).await
    }

    /// Fetches the few delta rows that the cache lacks of each of these tables, all at once. A statement that goes through many partitions
    /// would otherwise wait for one after the other.
    pub async fn prefetch_deltas(&self, mut tables: Vec<TableId>, view: &View) -> Result<(), ScanError> {
        tables.sort_unstable();
        tables.dedup();
        let mut fetches = vec![];
        for id in tables {
            if let Some(rows) = view.tables.get(&id)
                && let Some(table) = view.catalog.tables.get(&id)
                && let Err(missing) = self.delta_now(table, &rows.delta)?
                && missing.iter().map(|batch| batch.bytes).sum::<u64>() <= PREFETCHED_DELTA_BYTES_MAX
            {
                fetches.push(self.fetch_delta(table, &rows.delta, view.lsn).boxed());
            }
        }
        for fetched in futures::future::join_all(fetches).await {
            match fetched {
                // The statement may never read this table. If it does, storage refuses the rows again at once.
                Ok(_) | Err(ScanError::SnapshotTooOld { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn fetch_delta(&self, table: &Arc<TableDef>, delta: &Delta, lsn: Lsn) -> Result<Vec<VisibleRun>, ScanError> {
        let mut found = self.delta_now(table, delta)?;
        loop {
            let missing = match found {
                Ok(runs) => return Ok(runs),
                Err(missing) => missing,
            };
            let runs = self.deltas.of(table);
            let _reading = phases::enter(Phase::PageReads);
            for missing in missing.chunks(FETCHED_BATCHES_MAX) {
                let encoded = Box::pin(self.client.deltas(table.id, missing, lsn)).await;
                let encoded = encoded.map_err(|error| ScanError::Delta { table: table.name.clone(), reason: error.to_string() })?;
                let encoded: Option<Vec<Bytes>> = encoded.into_iter().collect();
                self.keep_deltas(&runs, delta, missing, &encoded.ok_or_else(|| ScanError::SnapshotTooOld { table: table.name.clone() })?)?;
            }
            found = runs.cover(delta);
        }
    }

    /// Returns a delta's rows from the cache and from the batches that came with snapshots, or else the batches that must be requested from
    /// storage.
    pub(crate) fn delta_now(&self, table: &Arc<TableDef>, delta: &Delta) -> Result<Result<Vec<VisibleRun>, Vec<DeltaMeta>>, ScanError> {
        if delta.is_empty() {
            return Ok(Ok(vec![]));
        }
        let runs = self.deltas.of(table);
        // A new snapshot usually lacks only its newest batches. Caching those first saves a pass over all cached rows.
        let tail = runs.uncached_tail(delta);
        if !tail.is_empty()
            && let Some(encoded) = self.client.deltas_at_hand(table.id, &tail)
        {
            self.keep_deltas(&runs, delta, &tail, &encoded)?;
        }
        let found = runs.cover(delta);
        if let Err(missing) = &found
            && let Some(encoded) = self.client.deltas_at_hand(table.id, missing)
        {
            self.keep_deltas(&runs, delta, missing, &encoded)?;
            return Ok(runs.cover(delta));
        }
        Ok(found)
    }

    /// Decodes and caches some batches of a delta, consecutive ones together.
    fn keep_deltas(&self, runs: &TableRuns, delta: &Delta, batches: &[DeltaMeta], mut encoded: &[Bytes]) -> Result<(), ScanError> {
        self.sweep_if_due();
        if self.deltas.make_room(batches) {
            self.accesses.release(|_| true);
            self.deltas.recount(&self.held_rows.caches);
        }
        let failed = |reason: String| decode_error(format!("delta of table {}", runs.def.name), reason);
        let unsealed = delta.first().expect("the batches are of this delta").first;
        for mut batches in batches.chunk_by(|one, next| one.first.0 + one.rows == next.first.0) {
            let consecutive = encoded.split_off(..batches.len()).expect("each batch has its bytes");
            for rows in self.rows.decode_all(consecutive).map_err(|error| failed(error.to_string()))? {
                let last = batches.iter().position(|batch| batch.first.0 + batch.rows == batches[0].first.0 + rows.num_rows() as u64);
                let decoded =
                    last.and_then(|last| batches.split_off(..=last)).ok_or_else(|| failed("it has other rows than the log says".into()))?;
                let rows = runs.widened(rows)?;
                self.deltas.count(&rows, &self.held_rows.caches);
                runs.insert(decoded, rows, unsealed)?;
            }
        }
        Ok(())
    }

    /// Returns the delta rows of a table view in the table's schema, if all of them are cached.
    pub(crate) fn delta_at_hand(&self, table: &Arc<TableDef>, view: &TableView) -> Option<Vec<RecordBatch>> {
        Some(self.deltas.of(table).cover(&view.delta).ok()?.iter().map(VisibleRun::rows).collect())
    }
}

/// Returns a page from the cache with its tier, and the encoded bytes that were read from disk or the network for it: 0 for a page in
/// memory.
pub(crate) fn moved((array, tier): (ArrayRef, quire_cache::Tier), read: PageRead) -> (ArrayRef, Tier, u64) {
    match tier {
        quire_cache::Tier::Memory => (array, Tier::Memory, 0),
        quire_cache::Tier::Disk => (array, Tier::Disk, u64::from(read.length)),
        quire_cache::Tier::Remote => (array, Tier::Remote, u64::from(read.length)),
    }
}

pub(crate) fn cache_error(page: PageId, error: CacheError) -> ScanError {
    match error {
        CacheError::Page(error) => ScanError::Page(error),
        other => decode_error(format!("page {page}"), other),
    }
}

pub(crate) fn decode_error(what: String, reason: impl ToString) -> ScanError {
    ScanError::Decode { what, reason: reason.to_string() }
}

/// Returns the values that `rows` rows have in a column that was added after they were stored.
pub(crate) fn missing(column: &ColumnDef, rows: usize) -> Result<ArrayRef, ScanError> {
    quire_segment::missing_values(column, rows).map_err(|e| decode_error(format!("column {}", column.name), e))
}

/// Converts a batch written under another table definition to this one. Columns are matched by id, and missing ones get the value for older
/// rows.
pub fn widen(table: &TableDef, batch: RecordBatch) -> Result<RecordBatch, ScanError> {
    let schema = table.arrow_schema();
    if batch.schema().fields().len() == schema.fields().len()
        && batch.schema().fields().iter().zip(schema.fields()).all(|(a, b)| a.data_type() == b.data_type() && column_id(a) == column_id(b))
    {
        return Ok(RecordBatch::try_new(schema, batch.columns().to_vec())?);
    }
    let old = batch.schema();
    let columns = schema.fields().iter().zip(&table.columns).map(|(field, column)| {
        let position = old.fields().iter().position(|f| column_id(f) == column_id(field));
        match position {
            Some(position) => Ok(cast(batch.column(position), field.data_type())?),
            None => missing(column, batch.num_rows()),
        }
    });
    Ok(RecordBatch::try_new(schema.clone(), columns.collect::<Result<Vec<_>, ScanError>>()?)?)
}

fn column_id(field: &arrow::datatypes::Field) -> Option<&String> {
    field.metadata().get(quire_types::FIELD_COLUMN_ID)
}
