//! Decoded columns and delta rows for the scan: the page cache in front of the storage client.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::DataFusionError;
use datafusion::physical_expr::PhysicalExpr;
use parking_lot::Mutex;
use quire_cache::{CacheError, PageCache};
use quire_client::{ScanReply, StorageClient, View};
use quire_functions::functions::{MemberOfDocument, member_of_document, part_of_document, path_by_members};
use quire_kit::clock::{self, Instant};
use quire_scan::{ColumnSource, Filtered, KeyReader, Order, PageUse, RowFinder, ScanCounters, ScanError, TakenMember, Tier};
use quire_segment::{Footer, Member, RowDecoder, decode_packed};
use quire_types::{
    ColumnDef, ColumnId, Lsn, PageError, PageId, PageRead, ROW_ID_COLUMN, RowFilter, SegmentId, SegmentMeta, SqlType, TableDef, TableView,
};

use crate::table::computed_lookup::ComputedLookup;
use crate::table::delta_runs::{DeltaRuns, Run};
use crate::table::hashed_keys::KnownKeys;
use crate::table::kept_parts::KeptParts;
use crate::table::key_form::KeyForms;
use crate::table::page_looks::PageLooks;
use crate::table::partitions::KnownPartitions;
use crate::table::permits::Permit;
use crate::table::statistics::ManifestStatistics;
use crate::table::strip_reader::StripReads;
use crate::table::term_lookup::TermLookup;
use crate::table::usage::Usage;

/// Parsed footers kept; one is some tens of kilobytes, so this is about 100 MB, the footers of 4 billion rows.
const FOOTERS_MAX: usize = 4096;
/// From storage nodes' caches a page comes in 1 or 2 ms, from an object store in 10 to 50.
const FAR: Duration = Duration::from_millis(5);
/// Key columns whose order is remembered: a few bytes each where they ascend, else 4 bytes a row, which is 256 MiB in all.
const ORDERS_MAX: usize = 100_000;
const ORDERED_ROWS_MAX: usize = 64 << 20;
/// So many pages are scanned without an order when no more is kept; then all orders are forgotten. A scan of more rows than that would
/// otherwise sort all its pages each time, which takes a hundred times as long as going through them.
const REFUSED_MAX: usize = 10_000;
/// Pages that storage has filtered are remembered up to so many, some 12 MB; then all are forgotten.
const FILTERED_PAGES_MAX: usize = 500_000;
/// Between two sweeps for what sealing and compaction have replaced. A reader of an old snapshot has to decode that again after each.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// [`ColumnSource`] of a compute node.
pub(crate) struct PageColumns {
    cache: PageCache,
    client: StorageClient,
    footers: Mutex<HashMap<SegmentId, Arc<Footer>>>,
    /// When the caches were last swept.
    swept: Mutex<Instant>,
    deltas: DeltaRuns,
    rows: RowDecoder,
    orders: Mutex<Orders>,
    /// Pages of which storage was asked for some rows.
    filtered: Mutex<HashSet<PageId>>,
    /// Where computed keys are.
    pub(crate) keys: KnownKeys,
    /// How they are computed.
    pub(crate) forms: KeyForms,
    pub(crate) statistics: ManifestStatistics,
    /// What was made of partitions' bounds.
    pub(crate) partitions: KnownPartitions,
    pub(crate) parts: KeptParts,
    pub(crate) looks: PageLooks,
    pub(super) strips: StripReads,
    pub(crate) usage: Usage,
}

#[derive(Default)]
struct Orders {
    pages: HashMap<PageId, Order>,
    rows: usize,
    /// Pages that scans wanted an order of when there was no room.
    refused: usize,
}

impl Orders {
    fn has_room(&self, rows: usize) -> bool {
        self.pages.len() < ORDERS_MAX && self.rows + rows <= ORDERED_ROWS_MAX
    }
}

impl PageColumns {
    pub(crate) fn new(cache: PageCache, client: StorageClient) -> PageColumns {
        PageColumns {
            cache,
            client,
            footers: Mutex::default(),
            swept: Mutex::new(clock::now()),
            deltas: DeltaRuns::default(),
            rows: RowDecoder::default(),
            orders: Mutex::default(),
            filtered: Mutex::default(),
            keys: KnownKeys::default(),
            forms: KeyForms::default(),
            statistics: ManifestStatistics::default(),
            partitions: KnownPartitions::default(),
            parts: KeptParts::default(),
            looks: PageLooks::default(),
            strips: StripReads::default(),
            usage: Usage::default(),
        }
    }

    pub(crate) fn cache(&self) -> &PageCache {
        &self.cache
    }

    pub(super) fn row_decoder(&self) -> &RowDecoder {
        &self.rows
    }

    pub(super) fn footer(&self, segment: &SegmentMeta) -> Result<Arc<Footer>, ScanError> {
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

    /// Frees what is cached of segments and delta rows that the newest snapshot does not have. Under steady updates the caches would
    /// otherwise grow to their limits with rows that nobody reads again. Called whenever a segment or delta rows are new to the caches.
    fn sweep_if_due(&self) {
        let Some(mut swept) = self.swept.try_lock().filter(|swept| clock::since(**swept) >= SWEEP_INTERVAL) else { return };
        *swept = clock::now();
        let Some(view) = self.client.known_view() else { return };
        let live: HashSet<SegmentId> = view.tables.values().flat_map(|rows| rows.segments.ids()).collect();
        self.cache.retain_segments(&live);
        self.deltas.forget_sealed(&view);
        self.keys.retain_segments(&live);
        self.footers.lock().retain(|segment, _| live.contains(segment));
        let mut orders = self.orders.lock();
        orders.pages.retain(|page, _| live.contains(&page.segment));
        orders.rows = orders.pages.values().map(Order::rows_kept).sum();
    }

    pub(super) async fn page(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: ColumnId,
        ty: SqlType,
    ) -> Result<Option<(ArrayRef, Tier, u64)>, ScanError> {
        let Some(read) = segment.page_read(row_group, column) else { return Ok(None) };
        let footer = self.footer(segment)?;
        let meta = segment.clone();
        let decode = move |bytes| decode_packed(&footer, &meta, row_group, column, ty, bytes).map_err(|e| e.to_string());
        let page = match self.cache.decoded(read, decode).await {
            Ok(page) => page,
            Err(CacheError::Page(error @ PageError::Missing { .. })) => return Err(self.missing(segment, error).await),
            Err(CacheError::Page(error)) => return Err(ScanError::Page(error)),
            Err(other) => return Err(decode_error(format!("page {}", read.page), other)),
        };
        Ok(Some(moved(page, read)))
    }

    /// Why an object is not there: a segment that a new snapshot names is lost; another was compacted or truncated, and is kept no longer.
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

    /// A table's rows at a snapshot. What its segments are like is asked for when that is not known yet.
    pub(crate) async fn rows(&self, view: &View, permit: Permit<'_>) -> Result<Arc<TableView>, ScanError> {
        let table = permit.table();
        let name = || table.name.clone();
        let rows = self.client.table(view, table.id).await;
        let rows = rows.map_err(|error| ScanError::Manifest { table: name(), reason: error.to_string() })?;
        rows.ok_or_else(|| ScanError::SnapshotTooOld { table: name() })
    }

    /// The rows of a view's delta, in the schema of the table. What is not here yet is read in one request.
    pub(crate) async fn delta_runs(&self, table: &Arc<TableDef>, view: &TableView, lsn: Lsn) -> Result<Vec<Arc<Run>>, ScanError> {
        loop {
            let (runs, missing) = self.deltas.cover(table, view);
            if missing.is_empty() {
                return Ok(runs);
            }
            self.sweep_if_due();
            let failed = |reason: String| ScanError::Delta { table: table.name.clone(), reason };
            let streams = Box::pin(self.client.deltas(table.id, &missing, lsn)).await.map_err(|e| failed(e.to_string()))?;
            let mut batches = Vec::with_capacity(missing.len());
            for (delta, stream) in missing.into_iter().zip(streams) {
                let Some(bytes) = stream else { return Err(ScanError::SnapshotTooOld { table: table.name.clone() }) };
                let batch = self.rows.decode(&bytes).map_err(|e| decode_error(format!("delta of table {}", table.name), e))?;
                batches.push((delta, widen(table, batch)?));
            }
            self.deltas.insert(table, batches).map_err(|e| failed(e.message))?;
        }
    }

    /// The rows of a view's delta, in the schema of the table, if none has to be asked for.
    pub(crate) fn delta_at_hand(&self, table: &Arc<TableDef>, view: &TableView) -> Option<Vec<RecordBatch>> {
        let (runs, missing) = self.deltas.cover(table, view);
        missing.is_empty().then(|| runs.iter().map(|run| run.rows.clone()).collect())
    }

    /// In which order a column of a row group ascends; `None` while that is not worth to be known: who looks for a value goes through the page.
    /// This is what an index is here: segments never change, so a page is sorted once, and its order is kept in memory.
    pub(crate) fn page_order(
        &self,
        segment: &SegmentMeta,
        row_group: usize,
        column: ColumnId,
        values: &ArrayRef,
    ) -> Result<Option<Order>, ScanError> {
        let page = PageId { segment: segment.id, row_group: row_group as u32, column };
        // Clones may give a column that the segment lacks different values.
        if segment.column_ordinal(column).is_none() {
            return Ok(Order::stored(values));
        }
        if let Some(order) = self.orders.lock().pages.get(&page) {
            return Ok(Some(order.clone()));
        }
        let order = match Order::stored(values) {
            Some(order) => order,
            None if self.looks.is_order_due(page, values.len()) => Order::sorted(values)?,
            None => return Ok(None),
        };
        let rows = order.rows_kept();
        let mut known = self.orders.lock();
        if !known.has_room(rows) {
            *known = Orders::default();
        }
        known.rows += rows;
        known.pages.insert(page, order.clone());
        Ok(Some(order))
    }
}

/// What the cache gave, with the bytes that moved between tiers for it.
pub(super) fn moved((array, tier): (ArrayRef, quire_cache::Tier), read: PageRead) -> (ArrayRef, Tier, u64) {
    match tier {
        quire_cache::Tier::Memory => (array, Tier::Memory, 0),
        quire_cache::Tier::Disk => (array, Tier::Disk, u64::from(read.length)),
        quire_cache::Tier::Remote => (array, Tier::Remote, u64::from(read.length)),
    }
}

pub(super) fn decode_error(what: String, reason: impl ToString) -> ScanError {
    ScanError::Decode { what, reason: reason.to_string() }
}

/// What rows hold in a column that was added after they were stored.
pub(super) fn missing(column: &ColumnDef, rows: usize) -> Result<ArrayRef, ScanError> {
    quire_segment::missing_values(column, rows).map_err(|e| decode_error(format!("column {}", column.name), e))
}

/// A batch written under another definition, in the shape of this one: columns by id, those that it lacks as they are missing.
pub(crate) fn widen(table: &TableDef, batch: RecordBatch) -> Result<RecordBatch, ScanError> {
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

#[async_trait]
impl ColumnSource for PageColumns {
    fn resident(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef> {
        self.cache.decoded_if_resident(&PageId { segment: segment.id, row_group: row_group as u32, column: column.id })
    }

    fn is_far(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> bool {
        // a column that came later than the segment is nowhere
        self.cache.remote_latency() >= FAR && segment.page_read(row_group, column.id).is_some_and(|read| !self.cache.has(&read.page))
    }

    async fn column(&self, segment: &Arc<SegmentMeta>, row_group: usize, column: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError> {
        match self.page(segment, row_group, column.id, column.ty).await? {
            Some(page) => Ok(page),
            None => Ok((missing(column, segment.row_groups[row_group].rows as usize)?, Tier::Memory, 0)),
        }
    }

    fn page_use(&self, page: PageId) -> PageUse {
        match () {
            () if self.cache.has(&page) => PageUse::Cached,
            () if self.filtered.lock().contains(&page) => PageUse::Filtered,
            () => PageUse::New,
        }
    }

    async fn filtered(&self, filter: &RowFilter) -> Filtered {
        {
            let mut asked = self.filtered.lock();
            if asked.len() >= FILTERED_PAGES_MAX {
                asked.clear();
            }
            asked.extend(filter.columns.iter().map(|&(column, _)| PageId { segment: filter.segment, row_group: filter.row_group, column }));
        }
        let (positions, rows, moved_bytes) = match self.client.scan(filter).await {
            ScanReply::Found { positions, rows, moved_bytes } => (positions, rows, moved_bytes),
            ScanReply::TooMany => return Filtered::TooMany,
            ScanReply::Declined => return Filtered::Declined,
        };
        if positions.is_empty() {
            return Filtered::Rows { positions: positions.into(), columns: vec![], moved_bytes };
        }
        match self.rows.decode(&rows) {
            Ok(rows) if rows.num_rows() == positions.len() && rows.num_columns() == filter.columns.len() => {
                Filtered::Rows { positions: positions.into(), columns: rows.columns().to_vec(), moved_bytes }
            }
            other => {
                tracing::warn!(error = other.err().map(|error| error.to_string()), "storage has sent other rows than it was asked for");
                Filtered::Declined
            }
        }
    }

    async fn row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError> {
        let page = self.page(segment, row_group, ROW_ID_COLUMN, SqlType::Int8).await?;
        page.map(|(array, _, _)| array).ok_or_else(|| decode_error(format!("segment {:016x}", segment.id.0), "it has no row id column"))
    }

    fn order(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef, values: &ArrayRef) -> Result<Option<Order>, ScanError> {
        let page = PageId { segment: segment.id, row_group: row_group as u32, column: column.id };
        let mut known = self.orders.lock();
        if !known.has_room(values.len()) && !known.pages.contains_key(&page) && known.refused < REFUSED_MAX {
            known.refused += 1;
            return Ok(None);
        }
        drop(known);
        self.page_order(segment, row_group, column.id, values)
    }

    fn part(&self, column: &ColumnDef, expr: &Arc<dyn PhysicalExpr>) -> Option<(ColumnId, Option<TakenMember>)> {
        let id = self.parts.id(column, part_of_document(expr)?)?;
        let member = member_of_document(expr).filter(|_| column.ty == SqlType::Jsonb);
        let taken = |MemberOfDocument { path, needs, given_by, is_cast, ascends }| TakenMember { path, needs, given_by, is_cast, ascends };
        Some((id, member.map(taken)))
    }

    fn by_members(&self, condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>, DataFusionError> {
        path_by_members(condition, schema)
    }

    fn member(&self, segment: &SegmentMeta, of: ColumnId, path: &[String]) -> Result<Option<Member>, ScanError> {
        Ok(self.footer(segment)?.members().iter().find(|member| member.of == of && member.path == path).cloned())
    }

    fn kept(&self, segment: &SegmentMeta, row_group: usize, part: ColumnId) -> Option<ArrayRef> {
        self.cache.decoded_if_resident(&PageId { segment: segment.id, row_group: row_group as u32, column: part })
    }

    fn keep(&self, segment: &SegmentMeta, row_group: usize, part: ColumnId, page: ArrayRef) {
        self.cache.keep(PageId { segment: segment.id, row_group: row_group as u32, column: part }, page);
    }

    fn finders(self: Arc<Self>, filters: &[Arc<dyn PhysicalExpr>], table: &Arc<TableDef>) -> Vec<Arc<dyn RowFinder>> {
        let computed = ComputedLookup::all(&self, filters, table).into_iter().map(|lookup| Arc::new(lookup) as _);
        computed.chain(TermLookup::all(&self, filters, table).into_iter().map(|lookup| Arc::new(lookup) as _)).collect()
    }

    fn key_reader(&self) -> Option<&dyn KeyReader> {
        Some(self)
    }

    fn scanned(&self, table: &TableDef, index: Option<&str>, counters: &ScanCounters) {
        self.usage.scanned(table.id, index, counters);
    }

    fn sorted_by(&self, segment: &SegmentMeta) -> Result<Option<ColumnId>, ScanError> {
        Ok(self.footer(segment)?.sorted_by().first().copied())
    }
}
