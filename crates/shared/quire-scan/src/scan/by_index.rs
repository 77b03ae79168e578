//! Reads row groups through an index that finds the few rows that can match the predicates.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Int64Type};
use datafusion_physical_expr::utils::split_conjunction;
use datafusion_physical_expr_common::physical_expr::{snapshot_generation, snapshot_physical_expr};
use quire_segment::unpack;
use quire_types::SegmentMeta;

use super::{Reader, Scan};
use crate::branches::any_branch;
use crate::mask::Survivors;
use crate::morsel::{implicit_first, may_have_deletes};
use crate::seek::Seek;
use crate::{IndexSearch, Pushdown, ScanCounters, ScanError};

/// An index is used if it finds at most one in this many rows of a row group. Gathering single rows costs several times as much as
/// comparing them sequentially.
pub(super) const ROWS_PER_FOUND: usize = 32;
/// The most rows of a row group that are read without their whole pages. More would need most of the separately readable pieces (strips) of
/// a page.
const SINGLE_ROWS_MAX: usize = 64;

impl Scan {
    /// Returns the index searches that the predicates allow, with the current values of runtime filters.
    pub(super) fn seeks(&self) -> Result<Arc<Vec<Seek>>, ScanError> {
        let Some(predicate) = self.pruning.as_ref().filter(|_| self.indexed) else { return Ok(Arc::default()) };
        let generation = if self.dynamic { snapshot_generation(predicate) } else { 0 };
        let mut known = self.seeks.lock();
        if let Some((of, seeks)) = &*known
            && *of == generation
        {
            return Ok(seeks.clone());
        }
        let mut seeks = Seek::of(&split_conjunction(predicate), &self.spec.table);
        if self.dynamic {
            let now = any_branch(&snapshot_physical_expr(predicate.clone())?);
            seeks = Seek::with_dynamic(Seek::of(&split_conjunction(&now), &self.spec.table), &seeks);
        }
        let seeks = Arc::new(seeks);
        *known = Some((generation, seeks.clone()));
        Ok(seeks)
    }

    pub(super) fn search<'a>(&'a self, segment: &'a Arc<SegmentMeta>, row_group: usize) -> IndexSearch<'a> {
        let most = (segment.row_groups[row_group].rows as usize / ROWS_PER_FOUND).max(1);
        IndexSearch { table: &self.spec.table, table_rows: self.table_rows, segment, row_group, most, counters: &self.counters }
    }

    /// Whether an index is likely to find so few rows in a row group that its pages are not worth requesting.
    pub(super) fn expects_few_rows(&self, segment: &SegmentMeta, row_group: usize) -> Result<bool, ScanError> {
        if self.has_found_many.load(Ordering::Relaxed) || self.spec.pushdown == Pushdown::Always || !self.source.has_strips() {
            return Ok(false);
        }
        let is_narrow = |seek: &Seek| seek.is_narrow() && self.may_find_few(seek, segment, row_group);
        Ok(!self.finders.is_empty() || self.indexed && self.seeks()?.iter().any(is_narrow))
    }

    /// Whether an index search is likely to be selective in a row group. False for a column added after the segment was written, which has
    /// one value there.
    fn may_find_few(&self, seek: &Seek, segment: &SegmentMeta, row_group: usize) -> bool {
        let column = self.column(seek.column);
        let page = segment.column_ordinal(column.id).map(|ordinal| &segment.row_groups[row_group].pages[ordinal]);
        page.is_some_and(|page| seek.may_be_few(page, &column.ty.arrow()))
    }

    /// Whether a row group is sorted by a column and has no NULL in it.
    pub(super) fn is_sorted_by(&self, segment: &SegmentMeta, row_group: usize, column: usize) -> Result<bool, ScanError> {
        let id = self.column(column).id;
        let has_no_null = segment.column_ordinal(id).is_some_and(|ordinal| segment.row_groups[row_group].pages[ordinal].nulls == 0);
        Ok(has_no_null && self.source.sorted_by(segment)? == Some(id))
    }

    /// Uses an index to find the positions of a row group's rows that may match, including deleted rows. Returns `None` if no index applies
    /// or too many rows match. Columns read for the search are added to `columns`.
    pub(super) async fn find_by_index(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<Option<Vec<u32>>, ScanError> {
        let (seeks, search) = (self.seeks()?, self.search(segment, row_group));
        for finder in &self.finders {
            if let Some(found) = self.noted(finder.index(), finder.positions(search).await?) {
                return Ok(Some(found));
            }
        }
        for seek in seeks.iter() {
            if self.may_find_few(seek, segment, row_group)
                && let Some(found) = self.noted(&seek.index, self.find_values(seek, search, columns).await?)
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn noted(&self, index: &str, found: Option<Vec<u32>>) -> Option<Vec<u32>> {
        if found.is_some() {
            self.index_used.get_or_init(|| index.to_string());
        }
        self.has_found_many.store(found.as_ref().is_none_or(|found| found.len() > SINGLE_ROWS_MAX), Ordering::Relaxed);
        found
    }

    async fn find_values(
        &self,
        seek: &Seek,
        search: IndexSearch<'_>,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<Option<Vec<u32>>, ScanError> {
        let IndexSearch { segment, row_group, most, .. } = search;
        let (column, sought) = (self.column(seek.column), seek.sought()?);
        if !self.is_sorted_by(segment, row_group, seek.column)? {
            return if seek.only_where_sorted { Ok(None) } else { self.source.find(search, seek.column, &sought).await };
        }
        if seek.is_narrow()
            && self.source.resident(segment, row_group, column).is_none()
            && let Some(found) = self.source.find(search, seek.column, &sought).await?
        {
            return Ok(Some(found));
        }
        self.read_columns(segment, row_group, &[seek.column], columns).await?;
        let (page, data_type) = (&columns[&seek.column], column.ty.arrow());
        // Integers are searched in their stored width, because widening a page costs far more than searching it.
        if page.data_type().is_signed_integer() && (data_type.is_signed_integer() || data_type == DataType::Date32) {
            return sought.among_sorted(page, most);
        }
        let values = unpack(page, &data_type)?;
        if *values.data_type() == data_type { sought.among_sorted(&values, most) } else { Ok(None) }
    }

    /// Reads the `wanted` columns at the given positions of a row group. Pages that are read whole are added to `pages`.
    pub(super) async fn rows_at(
        &self,
        search: IndexSearch<'_>,
        wanted: &[usize],
        positions: &UInt32Array,
        pages: &mut HashMap<usize, ArrayRef>,
    ) -> Result<Vec<ArrayRef>, ScanError> {
        let IndexSearch { segment, row_group, .. } = search;
        if positions.len() <= SINGLE_ROWS_MAX
            && wanted
                .iter()
                .any(|index| !pages.contains_key(index) && self.source.resident(segment, row_group, self.column(*index)).is_none())
            && let Some(rows) = self.source.few_rows(search, wanted, positions.values()).await?
        {
            return Ok(rows);
        }
        self.read_columns(segment, row_group, wanted, pages).await?;
        Ok(wanted.iter().map(|index| take(&pages[index], positions, None)).collect::<Result<_, _>>()?)
    }

    /// Returns the row ids at the given positions of a row group.
    pub(super) async fn ids_at(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        first_row: u64,
        positions: &UInt32Array,
    ) -> Result<ArrayRef, ScanError> {
        match implicit_first(segment, first_row) {
            Some(first) => {
                let ids = positions.values().iter().map(|position| (first.0 + u64::from(*position)) as i64);
                Ok(Arc::new(Int64Array::from_iter_values(ids)))
            }
            None => {
                let (search, hidden) = (self.search(segment, row_group), [self.spec.table.columns.len()]);
                if (1..=SINGLE_ROWS_MAX).contains(&positions.len())
                    && let Some(ids) = self.source.few_rows(search, &hidden, positions.values()).await?.and_then(|mut ids| ids.pop())
                {
                    return Ok(ids);
                }
                let ids = self.source.row_ids(segment, row_group).await?;
                Ok(take(&ids, positions, None)?)
            }
        }
    }

    /// Removes the positions of deleted rows from `positions`.
    async fn undeleted_at(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        first_row: u64,
        positions: UInt32Array,
    ) -> Result<UInt32Array, ScanError> {
        if !may_have_deletes(&self.deleted, segment) {
            return Ok(positions);
        }
        let ids = self.ids_at(segment, row_group, first_row, &positions).await?;
        let live = self.deleted.absent_of(ids.as_primitive::<Int64Type>().values());
        let positions = positions.values().iter().zip(live).filter(|(_, live)| *live);
        Ok(UInt32Array::from_iter_values(positions.map(|(position, _)| *position)))
    }
}

/// The candidate rows that an index found in a row group, with those that satisfy every predicate.
pub(super) struct IndexCandidates {
    /// The number of candidate rows that an index found, including deleted ones.
    found: usize,
    positions: UInt32Array,
    /// The columns read so far, gathered only for the rows that an index found.
    taken: HashMap<usize, ArrayRef>,
    survivors: Survivors,
}

impl IndexCandidates {
    /// Returns how many of the rows that an index found satisfy every predicate.
    pub(super) fn left(&self) -> usize {
        self.survivors.count()
    }
}

impl Reader {
    /// Evaluates the predicates on the rows at the given positions of a row group. `first_row` is the number of the segment's rows before
    /// it.
    pub(super) async fn choose(
        &mut self,
        segment: &Arc<SegmentMeta>,
        (row_group, first_row): (usize, u64),
        positions: Vec<u32>,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<IndexCandidates, ScanError> {
        let scan = self.scan.clone();
        let found = positions.len();
        let mut taken: HashMap<usize, ArrayRef> = HashMap::with_capacity(scan.filter_columns.len() + scan.payload_columns.len());
        let positions = match found {
            0 => UInt32Array::from(positions),
            _ => scan.undeleted_at(segment, row_group, first_row, UInt32Array::from(positions)).await?,
        };
        let mut survivors = Survivors::default();
        if !positions.is_empty() {
            let rows = scan.rows_at(scan.search(segment, row_group), &scan.filter_columns, &positions, columns).await?;
            taken.extend(scan.filter_columns.iter().copied().zip(rows));
            if scan.row_ids || scan.row_ids_filter {
                taken.insert(scan.spec.table.columns.len(), scan.ids_at(segment, row_group, first_row, &positions).await?);
            }
            survivors = self.select(0..positions.len(), None, &taken)?;
        }
        Ok(IndexCandidates { found, positions, taken, survivors })
    }

    /// Reads the remaining columns of the rows that an index found and that satisfy the predicates, and outputs them. Row group counters
    /// are updated only if `is_first_part`.
    pub(super) async fn emit_chosen(
        &mut self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        chosen: IndexCandidates,
        is_first_part: bool,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        let scan = self.scan.clone();
        let left = chosen.left();
        let IndexCandidates { found, positions, mut taken, survivors } = chosen;
        ScanCounters::add(&scan.counters.rows_by_index, found);
        ScanCounters::add(&scan.counters.rows_scanned, found);
        ScanCounters::add(&scan.counters.rows_filtered, found - left);
        let rows = segment.row_groups[row_group].rows as usize;
        scan.counters.touched(scan.filter_columns.iter().filter_map(|index| columns.get(index)), found, rows);
        scan.read_row_groups.fetch_add(1, Ordering::Relaxed);
        if left == 0 {
            ScanCounters::add(&scan.counters.row_groups_filtered, usize::from(is_first_part));
            return Ok(());
        }
        scan.survived_row_groups.fetch_add(1, Ordering::Relaxed);
        let payload = scan.rows_at(scan.search(segment, row_group), &scan.payload_columns, &positions, columns).await?;
        scan.counters.touched(scan.payload_columns.iter().filter_map(|index| columns.get(index)), left, rows);
        taken.extend(scan.payload_columns.iter().copied().zip(payload));
        self.give(survivors, taken);
        Ok(())
    }
}
