//! The scan itself: takes morsels, reads and filters them, and returns batches.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{BatchCoalescer, take};
use arrow::datatypes::{Int64Type, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::ScalarValue;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::utils::conjunction;
use datafusion_physical_expr_common::physical_expr::snapshot_generation;
use futures::future::try_join_all;
use futures::stream::{self, Stream, StreamExt};
use parking_lot::Mutex;
use quire_kit::processors;
use quire_types::{ColumnDef, ColumnId, RowId, RowIds, RowSet, SegmentId, SegmentMeta};

use crate::key_ranges::TakenMorsel;
use crate::mask::{PredicateStatistics, Survivors, select};
use crate::morsel::{Morsel, Part, implicit_first, may_have_deletes};
use crate::prune::Pruning;
use crate::seek::Seek;
use crate::spec::is_dynamic;
use crate::{ColumnSource, Predicate, RowFinder, ScanCounters, ScanError, ScanSpec, Tier};

mod by_index;

mod documents;
mod extent;
mod first_rows;
mod lead;
mod member_bounds;
mod output;
mod prefetch;
mod pushdown;
#[cfg(test)]
pub(crate) mod tests;
mod unordered_rows;

use documents::ByParts;
use extent::Extent;
pub use first_rows::FirstRows;
pub use lead::PrefetchWindow;
use member_bounds::MemberBounds;
pub use output::Output;
use output::PendingRows;
use prefetch::PrefetchProgress;
use pushdown::PushdownState;
use unordered_rows::OutOfOrderRows;

/// The most out-of-order rows that an ordered scan keeps at the end of a key range, to merge them with the next range's rows. If there are
/// more, it outputs them at once.
const STRAYS_KEPT: usize = 1 << 16;

/// The state of a running table scan, shared by its partitions.
pub struct Scan {
    spec: ScanSpec,
    source: Arc<dyn ColumnSource>,
    counters: Arc<ScanCounters>,
    output: SchemaRef,
    /// The conjunction of all predicates over the table's schema, for pruning by statistics.
    pruning: Option<Arc<dyn PhysicalExpr>>,
    /// Whether the pruning predicate contains a runtime filter, which tightens while the query runs.
    dynamic: bool,
    /// The table columns that predicates read.
    filter_columns: Vec<usize>,
    /// The table columns that are returned and that no predicate reads.
    payload_columns: Vec<usize>,
    /// Whether the row id is an output column.
    row_ids: bool,
    row_ids_filter: bool,
    /// The ids of deleted rows, which the scan must skip.
    deleted: RowSet,
    morsels: Vec<Morsel>,
    /// The index of the next morsel to hand out, or of the next key range in an ordered scan.
    next: AtomicUsize,
    ahead: PrefetchProgress,
    extent: Extent,
    pushed: Option<PushdownState>,
    /// The pages that this scan has fetched and counted, by segment, row group and column position. A prefetched page must not be counted
    /// again as a memory hit.
    moved: Mutex<HashSet<(SegmentId, usize, usize)>>,
    read_row_groups: AtomicUsize,
    survived_row_groups: AtomicUsize,
    pruned: Mutex<PruningCache>,
    /// Whether a predicate reads the leading column of an index.
    indexed: bool,
    /// The cached index searches derived from the scan's predicates, with the version number of the runtime filters that they reflect.
    seeks: Mutex<Option<(u64, Arc<Vec<Seek>>)>>,
    /// The searches in expression indexes and term indexes that can find the scan's rows.
    finders: Vec<Arc<dyn RowFinder>>,
    /// Whether the last index search left too many rows of a row group to read them individually.
    has_found_many: AtomicBool,
    /// The number of rows in all segments of the table.
    table_rows: u64,
    /// The name of the first index that found rows for the scan.
    index_used: OnceLock<String>,
    /// In a top-k scan, the sort key value up to which enough rows have been found.
    last_wanted: Mutex<Option<ScalarValue>>,
    /// The runtime statistics of each predicate.
    tallies: Vec<PredicateStatistics>,
    /// For each predicate of the scan, its equivalent over cached values extracted from JSON documents, if it has one.
    by_parts: Vec<Option<ByParts>>,
    /// The JSON columns that need not be read if the listed values extracted from them are available.
    spared: HashMap<usize, Vec<crate::Part>>,
    /// The pruning of row groups by the bounds of JSON members that are stored in separate columns.
    member_bounds: Option<MemberBounds>,
    rows_given: AtomicUsize,
    /// The number of partition streams that have been created.
    streams: AtomicUsize,
    readers: AtomicUsize,
    /// The rows that each stream offers to those that have run out of morsels.
    offers: Mutex<Vec<Weak<Mutex<Option<PendingRows>>>>>,
}

impl Drop for Scan {
    fn drop(&mut self) {
        if *self.streams.get_mut() > 0 {
            self.source.scanned(&self.spec.table, self.index_used.get().map(String::as_str), &self.counters);
        }
    }
}

/// The cached results of pruning, valid until a runtime filter changes.
#[derive(Default)]
struct PruningCache {
    /// The version number of the scan's runtime filters and the pruning predicate built for that version, or `None` before the first use.
    predicate: Option<(u64, Option<Pruning>)>,
    /// For each segment, which of its row groups survive pruning.
    verdicts: HashMap<SegmentId, Arc<Vec<bool>>>,
    /// The fully pruned segments that have already been counted.
    counted: HashSet<SegmentId>,
}

impl Scan {
    /// Creates a scan and lists its morsels. `pruning` has the spec's predicates over the table's whole schema, and `finders` search
    /// computed indexes for them.
    pub fn new(
        mut spec: ScanSpec,
        pruning: Vec<Arc<dyn PhysicalExpr>>,
        finders: Vec<Arc<dyn RowFinder>>,
        source: Arc<dyn ColumnSource>,
        counters: Arc<ScanCounters>,
    ) -> Result<Arc<Scan>, ScanError> {
        spec.predicates.sort_by_key(Predicate::cost);
        let mut filter_columns: BTreeSet<usize> = spec.predicates.iter().flat_map(|p| p.columns.iter().copied()).collect();
        let row_ids_filter = filter_columns.remove(&spec.table.columns.len());
        let predicates = spec.predicates.clone();
        let by_parts = predicates.iter().map(|predicate| spec.by_parts(predicate, source.as_ref()));
        let by_parts: Vec<Option<ByParts>> = by_parts.map(|found| Ok(found?.map(ByParts::new))).collect::<Result<_, ScanError>>()?;
        let read_for = |position: &usize| spec.part(*position).map_or(*position, |part| part.column);
        let wanted: BTreeSet<usize> = spec.projection.iter().map(read_for).filter(|&c| c < spec.table.columns.len()).collect();
        let payload_columns = wanted.difference(&filter_columns).copied().collect();
        let is_filtered = |id: ColumnId| filter_columns.iter().any(|&c| spec.table.columns.get(c).is_some_and(|column| column.id == id));
        let indexed = spec.table.indexes().any(|(_, _, columns)| columns.first().is_some_and(|id| is_filtered(*id)));
        let morsels = match &spec.ordered {
            Some(ranges) => ranges.morsels().to_vec(),
            None => all_morsels(&spec),
        };
        ScanCounters::add(&counters.row_groups, morsels.iter().filter(|morsel| morsel.begins_row_group()).count());
        let mut deleted = spec.view.deleted.clone();
        deleted.add(&spec.own.deleted);
        let pruning = if pruning.is_empty() { None } else { Some(conjunction(pruning)) };
        Ok(Arc::new(Scan {
            output: spec.output_schema()?,
            dynamic: pruning.as_ref().is_some_and(is_dynamic),
            pruning,
            filter_columns: filter_columns.into_iter().collect(),
            payload_columns,
            row_ids: spec.projection.contains(&spec.table.columns.len()),
            row_ids_filter,
            deleted,
            tallies: spec.predicates.iter().map(|_| PredicateStatistics::default()).collect(),
            spared: documents::spared(&spec, &by_parts),
            member_bounds: MemberBounds::of(&spec, &by_parts)?,
            by_parts,
            pushed: PushdownState::of(&spec),
            table_rows: spec.segments().map(|segment| segment.rows).sum(),
            has_found_many: AtomicBool::new(false),
            spec,
            source,
            counters,
            morsels,
            next: AtomicUsize::new(0),
            ahead: PrefetchProgress::default(),
            extent: Extent::default(),
            moved: Mutex::default(),
            read_row_groups: AtomicUsize::new(0),
            survived_row_groups: AtomicUsize::new(0),
            pruned: Mutex::default(),
            indexed,
            seeks: Mutex::default(),
            finders,
            index_used: OnceLock::new(),
            last_wanted: Mutex::default(),
            rows_given: AtomicUsize::new(0),
            streams: AtomicUsize::new(0),
            readers: AtomicUsize::new(0),
            offers: Mutex::default(),
        }))
    }

    /// Creates the stream of one partition's batches. Each row goes to exactly one of the scan's streams, and so does each key range.
    pub fn partition(self: &Arc<Self>, output: Output) -> impl Stream<Item = Result<RecordBatch, ScanError>> + Send + use<> {
        let coalescer = BatchCoalescer::new(self.output.clone(), self.spec.batch_rows);
        self.readers.fetch_add(1, Ordering::Relaxed);
        self.streams.fetch_add(1, Ordering::Relaxed);
        let (key, offered) = (self.spec.ordered_by(), Arc::new(Mutex::new(None)));
        self.offers.lock().push(Arc::downgrade(&offered));
        let reader = Reader {
            scan: self.clone(),
            taken: VecDeque::new(),
            strays: key.map(|key| OutOfOrderRows::new(key, RecordBatch::new_empty(self.output.clone()))),
            at_strays: false,
            output,
            pending: VecDeque::new(),
            offered,
            coalescer,
            coalesced_bytes: 0,
            ready: VecDeque::new(),
            has_begun: false,
            done: false,
        };
        stream::try_unfold(reader, |mut reader| async move { Ok(reader.next().await?.map(|batch| (batch, reader))) }).fuse()
    }

    /// Takes the next morsel or key ranges for one stream, whose queue `taken` is empty. It stays empty when all are taken.
    fn take(&self, taken: &mut VecDeque<TakenMorsel>) {
        let Some(ranges) = &self.spec.ordered else {
            let reached = self.next.fetch_add(1, Ordering::Relaxed);
            taken.extend(self.morsels.get(reached).map(|morsel| TakenMorsel { morsel: morsel.clone(), reached, is_stray: false }));
            return;
        };
        // Another stream may take ranges in between. That is harmless, because any consecutive ranges can be read together.
        let count = ranges.count_to_take(self.next.load(Ordering::Relaxed), self.streams.load(Ordering::Relaxed));
        let first = self.next.fetch_add(count, Ordering::Relaxed);
        *taken = ranges.joined(first..first + count);
    }

    /// Takes the rows that any stream offers, so that a scan of few row groups keeps all its consumers busy to the end.
    fn take_offered(&self) -> Option<PendingRows> {
        self.offers.lock().iter().filter_map(Weak::upgrade).find_map(|offered| offered.lock().take())
    }

    /// Whether all streams of a started scan have been dropped, so that prefetching stops.
    fn is_over(&self) -> bool {
        self.streams.load(Ordering::Relaxed) > 0 && self.readers.load(Ordering::Relaxed) == 0
    }

    pub(super) fn column(&self, index: usize) -> &ColumnDef {
        &self.spec.table.columns[index]
    }

    /// Whether statistics exclude the row group, with the current values of runtime filters.
    fn is_pruned(&self, segment: &SegmentMeta, row_group: usize) -> Result<bool, ScanError> {
        let of_members = self.member_bounds.as_ref().map_or(Ok(false), |bounds| bounds.exclude(self.source.as_ref(), segment, row_group));
        Ok(of_members? || self.is_pruned_by_columns(segment, row_group)?)
    }

    fn is_pruned_by_columns(&self, segment: &SegmentMeta, row_group: usize) -> Result<bool, ScanError> {
        let Some(predicate) = &self.pruning else { return Ok(false) };
        let generation = if self.dynamic { snapshot_generation(predicate) } else { 0 };
        let mut pruned = self.pruned.lock();
        if pruned.predicate.as_ref().is_none_or(|(of, _)| *of != generation) {
            pruned.predicate = Some((generation, Pruning::of(predicate, &self.spec.schema)?));
            pruned.verdicts.clear();
        }
        if let Some(verdict) = pruned.verdicts.get(&segment.id) {
            return Ok(!verdict[row_group]);
        }
        let Some((_, Some(predicate))) = &pruned.predicate else { return Ok(false) };
        let verdict = predicate.surviving_row_groups(&self.spec.table, &self.spec.schema, &[segment]);
        if row_group == 0 && verdict.iter().all(|survives| !survives) && pruned.counted.insert(segment.id) {
            ScanCounters::add(&self.counters.segments_pruned, 1);
        }
        let survives = verdict[row_group];
        pruned.verdicts.insert(segment.id, Arc::new(verdict));
        Ok(!survives)
    }

    /// Counts a page read, once for all tasks that wait for the same read.
    fn count(&self, place: (SegmentId, usize, usize), tier: Tier, bytes: u64, page: &ArrayRef) {
        let mut moved = self.moved.lock();
        let counted = if tier == Tier::Memory { moved.contains(&place) } else { !moved.insert(place) };
        drop(moved);
        if !counted {
            self.counters.page(tier, bytes, page);
        }
    }

    /// Reads columns of a row group into `into`, except those that are already there.
    async fn read_columns(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        columns: &[usize],
        into: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        let mut missing = Vec::new();
        for &index in columns {
            if into.contains_key(&index) {
                continue;
            }
            match self.source.resident(segment, row_group, self.column(index)) {
                Some(array) => {
                    self.count((segment.id, row_group, index), Tier::Memory, 0, &array);
                    into.insert(index, array);
                }
                None => missing.push(index),
            }
        }
        let fetched = try_join_all(missing.iter().map(|&index| self.page(segment, row_group, self.column(index)))).await?;
        for (index, (array, tier, bytes)) in missing.into_iter().zip(fetched) {
            self.count((segment.id, row_group, index), tier, bytes, &array);
            into.insert(index, array);
        }
        Ok(())
    }

    /// Whether a segment's rows are looked up among the deleted ones after the predicates, because a lookup of a stored row id costs more
    /// than most predicates. A user's function must not see a deleted row.
    fn looks_up_deletes_last(&self, segment: &SegmentMeta) -> bool {
        matches!(segment.row_ids, RowIds::Column)
            && !self.spec.predicates.iter().any(|predicate| predicate.calls_user_function)
            && may_have_deletes(&self.deleted, segment)
    }

    /// Returns the row ids of a row group.
    async fn all_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize, first_row: u64) -> Result<ArrayRef, ScanError> {
        match implicit_first(segment, first_row) {
            Some(first) => Ok(consecutive_ids(first, segment.row_groups[row_group].rows as usize)),
            None => self.stored_ids(segment, row_group).await,
        }
    }

    /// Returns the row positions that a key range covers in a row group. If the key column has to be read, it is added to `columns`.
    async fn positions(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        part: Part,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<Range<usize>, ScanError> {
        let Some(ranges) = self.spec.ordered.as_ref().filter(|_| part != Part::ALL) else {
            return Ok(0..segment.row_groups[row_group].rows as usize);
        };
        self.read_columns(segment, row_group, &[ranges.column()], columns).await?;
        part.positions(&columns[&ranges.column()])
    }
}

/// Returns a mask of the rows in a range of a row group that are not deleted, or `None` if none is deleted. `first_row` is the number of
/// the segment's rows before the row group.
pub async fn undeleted_rows(
    segment: &Arc<SegmentMeta>,
    row_group: usize,
    first_row: u64,
    rows: &Range<usize>,
    deleted: &RowSet,
    source: &dyn ColumnSource,
) -> Result<Option<BooleanBuffer>, ScanError> {
    if !may_have_deletes(deleted, segment) {
        return Ok(None);
    }
    Ok(match implicit_first(segment, first_row) {
        Some(first) => deleted.absent(RowId(first.0 + rows.start as u64), rows.len()),
        None => {
            let ids = source.row_ids(segment, row_group).await?;
            Some(deleted.absent_among(&ids.as_primitive::<Int64Type>().values()[rows.clone()]))
        }
    })
}

/// Lists the morsels of a scan that need not return its rows in order.
fn all_morsels(spec: &ScanSpec) -> Vec<Morsel> {
    let is_in_share = |morsel: &Morsel| match (morsel, &spec.share) {
        (Morsel::RowGroup { segment, row_group, .. }, Some(share)) => {
            share.contains(&(segment.id, *row_group)) || spec.own.segments.iter().any(|own| own.id == segment.id)
        }
        _ => true,
    };
    let row_groups = spec.segments().flat_map(Morsel::row_groups).filter(is_in_share);
    let beside = spec.rows().map(|(first, rows)| Morsel::Rows { rows: rows.clone(), first, positions: None });
    let mut morsels: Vec<Morsel> = row_groups.chain(beside).collect();
    if let Some(first) = &spec.first {
        first.arrange(&mut morsels, spec);
    }
    morsels
}

/// Builds a column of `rows` consecutive row ids, starting at `first`.
fn consecutive_ids(first: RowId, rows: usize) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values((first.0..first.0 + rows as u64).map(|id| id as i64)))
}

/// The state of one partition's stream of a scan.
struct Reader {
    scan: Arc<Scan>,
    /// The morsels (units of scan work, such as row groups) that this stream has claimed and not yet started.
    taken: VecDeque<TakenMorsel>,
    /// In an ordered scan, the out-of-order rows that are merged into the output.
    strays: Option<OutOfOrderRows>,
    /// Whether an ordered scan is currently reading rows that are out of key order and must be merged into its output.
    at_strays: bool,
    output: Output,
    pending: VecDeque<PendingRows>,
    /// The pending rows that another stream may take while this one's consumer is busy.
    offered: Arc<Mutex<Option<PendingRows>>>,
    coalescer: BatchCoalescer,
    /// The estimated size of the rows in the coalescer.
    coalesced_bytes: usize,
    /// The batches that are ready to be returned. Batches without columns (`count(*)`) come here directly, because a coalescer cannot hold
    /// them.
    ready: VecDeque<RecordBatch>,
    has_begun: bool,
    done: bool,
}

impl Drop for Reader {
    fn drop(&mut self) {
        if self.scan.readers.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.scan.ahead.release();
        }
    }
}

impl Reader {
    async fn next(&mut self) -> Result<Option<RecordBatch>, ScanError> {
        loop {
            self.collect()?;
            if let Some(batch) = self.ready.pop_front() {
                return Ok(self.limited(batch));
            }
            if self.done {
                return Ok(None);
            }
            if let Some(pending) = self.pending.pop_front().or_else(|| self.offered.lock().take()) {
                self.emit_batch(pending)?;
                self.offer();
                continue;
            }
            if self.taken.is_empty() {
                self.scan.take(&mut self.taken);
                // The remaining strays sort before all rows of the range just taken.
                if self.strays.as_ref().is_some_and(|strays| strays.len() > STRAYS_KEPT) {
                    self.finish()?;
                }
            }
            let limit_reached = self.scan.spec.limit.is_some_and(|limit| self.scan.rows_given.load(Ordering::Relaxed) >= limit);
            let Some(TakenMorsel { morsel, reached, is_stray }) = self.taken.pop_front().filter(|_| !limit_reached) else {
                self.pending.extend(self.scan.take_offered());
                if self.pending.is_empty() {
                    self.done = true;
                    self.finish()?;
                }
                continue;
            };
            self.at_strays = is_stray;
            // Prefetching looks up each page in the cache, which takes longer than pruning.
            if let Morsel::RowGroup { segment, row_group, part, .. } = &morsel
                && self.scan.is_pruned(segment, *row_group)?
            {
                ScanCounters::add(&self.scan.counters.row_groups_pruned, usize::from(part.is_first()));
                continue;
            }
            self.scan.look_ahead(reached)?;
            // The end of a join's build side has just woken the scan's other streams.
            if !std::mem::replace(&mut self.has_begun, true) && self.scan.morsels.len() > 1 {
                processors::offer_woken_task();
            }
            processors::spread();
            match morsel {
                Morsel::RowGroup { segment, row_group, first_row, part } => {
                    self.row_group(&segment, row_group, first_row, part).await?;
                }
                Morsel::Rows { rows, first, positions } => self.rows(&rows, first, positions.as_ref())?,
            }
        }
    }

    /// Offers the rest of a morsel to the other streams, if they feed an aggregation that needs no order. A scan of one row group offers
    /// nothing, so the rows of a small table stay in their order.
    fn offer(&mut self) {
        let is_unordered = self.output == Output::Packed && self.scan.spec.ordered.is_none();
        if is_unordered && self.pending.len() == 1 && self.scan.survived_row_groups.load(Ordering::Relaxed) > 1 {
            *self.offered.lock() = self.pending.pop_front();
        }
    }

    /// Moves the coalescer's completed batches to the output queue.
    fn collect(&mut self) -> Result<(), ScanError> {
        while let Some(batch) = self.coalescer.next_completed_batch() {
            self.merge(batch)?;
        }
        Ok(())
    }

    /// Queues a batch for output, merged with the out-of-order rows that belong among its rows.
    fn merge(&mut self, batch: RecordBatch) -> Result<(), ScanError> {
        match self.strays.as_mut().filter(|strays| strays.len() > 0) {
            None => self.ready.push_back(batch),
            Some(strays) => {
                let batch = strays.merged_with(&batch)?;
                self.make_ready(&batch);
            }
        }
        Ok(())
    }

    /// Flushes all buffered rows to the output queue.
    fn finish(&mut self) -> Result<(), ScanError> {
        self.coalescer.finish_buffered_batch()?;
        self.collect()?;
        if let Some(strays) = &mut self.strays {
            let rest = strays.rest()?;
            self.make_ready(&rest);
        }
        Ok(())
    }

    /// Queues rows for output, split into batches of at most the batch size.
    fn make_ready(&mut self, batch: &RecordBatch) {
        let rows = batch.num_rows();
        let step = rows.div_ceil(rows.div_ceil(self.scan.spec.batch_rows).max(1)).max(1);
        self.ready.extend((0..rows).step_by(step).map(|begin| batch.slice(begin, step.min(rows - begin))));
    }

    /// Truncates a batch to the limit that all partitions share.
    fn limited(&mut self, batch: RecordBatch) -> Option<RecordBatch> {
        let Some(limit) = self.scan.spec.limit else { return Some(batch) };
        let before = self.scan.rows_given.fetch_add(batch.num_rows(), Ordering::Relaxed);
        let rows = limit.saturating_sub(before).min(batch.num_rows());
        if rows == 0 {
            self.done = true;
            return None;
        }
        Some(batch.slice(0, rows))
    }

    async fn row_group(&mut self, segment: &Arc<SegmentMeta>, row_group: usize, first_row: u64, part: Part) -> Result<(), ScanError> {
        let scan = self.scan.clone();
        if scan.pushed.is_some()
            && !scan.expects_few_rows(segment, row_group)?
            && let Some(found) = scan.pushed_rows(&Morsel::RowGroup { segment: segment.clone(), row_group, first_row, part }).await
        {
            return Box::pin(self.emit_pushed((segment, row_group, first_row), found)).await;
        }
        let mut columns = HashMap::with_capacity(scan.filter_columns.len() + scan.payload_columns.len());
        let wanted = scan.positions(segment, row_group, part, &mut columns).await?;
        if wanted.is_empty() {
            return Ok(());
        }
        if let Some(mut positions) = scan.find_by_index(segment, row_group, &mut columns).await? {
            positions.retain(|position| wanted.contains(&(*position as usize)));
            let chosen = self.choose(segment, (row_group, first_row), positions, &mut columns).await?;
            return self.emit_chosen(segment, row_group, chosen, part.is_first(), &mut columns).await;
        }
        if let Some(first) = &scan.spec.first
            && Box::pin(self.first_rows(first, segment, (row_group, first_row), &mut columns)).await?
        {
            return Ok(());
        }
        let (rows, looked_at) = (segment.row_groups[row_group].rows as usize, wanted.len());
        let (mut ids, mut undeleted) = (None, None);
        if scan.looks_up_deletes_last(segment) {
            ids = Some(scan.stored_ids(segment, row_group).await?);
        } else {
            undeleted = undeleted_rows(segment, row_group, first_row, &wanted, &scan.deleted, scan.source.as_ref()).await?;
        }
        scan.read_filters(segment, row_group, &mut columns).await?;
        if scan.row_ids_filter {
            columns.insert(scan.spec.table.columns.len(), scan.all_ids(segment, row_group, first_row).await?);
        }
        let mut survivors = match ids {
            Some(ids) => self.select_then_remove_deleted(wanted, &ids, &columns)?,
            None => self.select(wanted, undeleted, &columns)?,
        };
        let left = survivors.count();
        ScanCounters::add(&scan.counters.rows_scanned, looked_at);
        ScanCounters::add(&scan.counters.rows_filtered, looked_at - left);
        scan.counters.touched(scan.filter_columns.iter().filter_map(|index| columns.get(index)), looked_at, rows);
        scan.read_row_groups.fetch_add(1, Ordering::Relaxed);
        if left == 0 {
            ScanCounters::add(&scan.counters.row_groups_filtered, usize::from(part.is_first()));
            return Ok(());
        }
        scan.survived_row_groups.fetch_add(1, Ordering::Relaxed);
        if scan.pushed.is_some()
            && let Some(found) = Box::pin(scan.late_rows(segment, row_group, &mut survivors)).await
        {
            return Box::pin(self.emit_late((segment, row_group, first_row), found, &mut columns)).await;
        }
        scan.read_results(segment, row_group, left, &mut columns).await?;
        scan.counters.touched(scan.payload_columns.iter().filter_map(|index| columns.get(index)), left, rows);
        if scan.row_ids && !scan.row_ids_filter {
            columns.insert(scan.spec.table.columns.len(), scan.all_ids(segment, row_group, first_row).await?);
        }
        self.give(survivors, columns);
        Ok(())
    }

    /// Evaluates the predicates on a range of rows. `undeleted` has one bit for each row of that range.
    fn select(
        &self,
        rows: Range<usize>,
        undeleted: Option<BooleanBuffer>,
        columns: &HashMap<usize, ArrayRef>,
    ) -> Result<Survivors, ScanError> {
        select(&self.scan.conditions(columns), rows, undeleted, columns, &self.scan.spec, &self.scan.counters)
    }

    /// Evaluates the predicates on a range of a row group's rows, and removes the deleted ones from those that pass. `ids` has the ids of
    /// the whole row group.
    fn select_then_remove_deleted(
        &self,
        rows: Range<usize>,
        ids: &ArrayRef,
        columns: &HashMap<usize, ArrayRef>,
    ) -> Result<Survivors, ScanError> {
        let ids: &[i64] = &ids.as_primitive::<Int64Type>().values()[rows.clone()];
        // An error on a deleted row must not count. An error on another row comes again without the deleted ones.
        let Ok(mut survivors) = self.select(rows.clone(), None, columns) else {
            return self.select(rows, Some(self.scan.deleted.absent_among(ids)), columns);
        };
        if survivors.count() > 0 {
            survivors.remove_deleted(ids, &self.scan.deleted);
        }
        Ok(survivors)
    }

    /// Filters and outputs a batch of rows outside segments: all of them, or those at `positions`.
    fn rows(&mut self, batch: &RecordBatch, first: RowId, positions: Option<&UInt32Array>) -> Result<(), ScanError> {
        let scan = self.scan.clone();
        let rows = positions.map_or(batch.num_rows(), Array::len);
        let mut columns = HashMap::with_capacity(scan.filter_columns.len() + scan.payload_columns.len());
        for &index in scan.filter_columns.iter().chain(&scan.payload_columns) {
            let column = batch.column(index);
            columns.insert(index, positions.map_or(Ok(column.clone()), |positions| take(column, positions, None))?);
        }
        let id = |position: &u32| RowId(first.0 + u64::from(*position));
        if scan.row_ids || scan.row_ids_filter {
            let ids = match positions {
                None => consecutive_ids(first, rows),
                Some(at) => Arc::new(Int64Array::from_iter_values(at.values().iter().map(|position| id(position).0 as i64))),
            };
            columns.insert(scan.spec.table.columns.len(), ids);
        }
        let undeleted = match positions {
            None => scan.deleted.absent(first, rows),
            Some(at) => Some(BooleanBuffer::collect_bool(rows, |row| !scan.deleted.contains(id(&at.value(row))))),
        };
        let survivors = self.select(0..rows, undeleted, &columns)?;
        let left = survivors.count();
        let counters = &scan.counters;
        ScanCounters::add(&counters.rows_scanned, rows);
        ScanCounters::add(&counters.rows_delta, rows);
        counters.touched(scan.filter_columns.iter().filter_map(|index| columns.get(index)), rows, rows);
        counters.touched(scan.payload_columns.iter().filter_map(|index| columns.get(index)), left, rows);
        ScanCounters::add(&counters.rows_filtered, rows - left);
        self.give(survivors, columns);
        Ok(())
    }
}
