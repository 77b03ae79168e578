//! Splits a scan into ranges of the clustering key, so that each stream returns its rows in key order.
//!
//! Each segment is sorted. Where the row groups of most segments follow each other in key order, as after ordered bulk loads and
//! compaction, each row group begins a key range. Streams take ranges in order, as they otherwise take morsels. So each stream returns
//! ascending rows, and all rows of one key are in one stream. A key's rows often span two row groups. The tail of the first then belongs to
//! the range of the second, and is found by binary search without rewriting anything.
//!
//! All other rows are strays: those of segments sealed since the last compaction, of the delta, and of the transaction itself. Each range
//! finds its strays by binary search too, and the scan merges them with the rest ([`crate::scan`]). Scattered changes leave a few strays of
//! every source in every range, so a stream takes several such ranges at once, and reads each source once for all of them.
//!
//! Compute nodes also divide a scan by whole ranges. Only segments decide where a range begins, so all nodes find the same ranges.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;

use arrow::array::{Array, UInt32Array};
use arrow::record_batch::RecordBatch;
use quire_types::{ColumnId, Datum, PageMeta, ROW_GROUP_ROWS, RowId, SegmentId, TableDef};

use crate::morsel::{Keys, Morsel, Part};
use crate::{ColumnSource, ScanError, ScanSpec};

#[cfg(test)]
mod tests;

/// The least ratio of in-order rows to out-of-order rows at which a scan returns its rows in key order. An out-of-order row costs several
/// times as much as another row.
const IN_ORDER_FOR_STRAY: usize = 4;
/// The most out-of-order row groups that may overlap one key range of a scan in key order, which holds their rows in memory. With more, the
/// scan is not split into key ranges.
const STRAY_ROW_GROUPS: usize = 64;
/// The most key ranges that a stream takes at once. With more, streams would read further apart than the scan prefetches.
const JOINED_RANGES_MAX: usize = 4;
/// The most rows in the sources of a key range's out-of-order rows at which a stream takes the range with others. It holds the out-of-order
/// rows of all of them in memory.
const JOINED_STRAY_ROWS_MAX: usize = 4 * ROW_GROUP_ROWS;

/// Ascending ranges of the clustering key's first column, with the morsels of each.
#[derive(Debug)]
pub struct KeyRanges {
    column: usize,
    row_groups: usize,
    /// The morsels (units of scan work, such as row groups) of all key ranges, in order. Within a range, those whose rows are out of key
    /// order come first.
    morsels: Vec<Morsel>,
    begins: Vec<Begin>,
}

/// The positions in a scan's list of morsels (units of work) at which one key range's unsorted and sorted morsels begin.
#[derive(Debug)]
struct Begin {
    strays: usize,
    in_order: usize,
}

/// The index ranges of the morsels of one key range: first the out-of-order ones, then the in-order ones.
#[derive(Debug, Default)]
pub(crate) struct MorselRanges {
    pub strays: Range<usize>,
    pub in_order: Range<usize>,
}

impl Iterator for MorselRanges {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        self.strays.next().or_else(|| self.in_order.next())
    }
}

/// A morsel that a stream has taken and not yet read.
pub(crate) struct TakenMorsel {
    pub morsel: Morsel,
    /// The position in the scan's list of morsels that the stream has reached with this one. Prefetching continues from there.
    pub reached: usize,
    /// Whether the morsel's rows are out of key order.
    pub is_stray: bool,
}

/// A row group with the minimum and maximum of its clustering key.
struct RowGroup {
    min: i64,
    max: i64,
    morsel: Morsel,
}

/// One key range: the keys from `from` up to the start of the next range. The first range also has all smaller keys.
struct KeyRange {
    from: i64,
    strays: Vec<Morsel>,
    in_order: Vec<Morsel>,
}

impl KeyRanges {
    /// Returns the position of the first clustering key column, by which a scan can return its rows in order.
    pub fn column_of(table: &TableDef) -> Option<usize> {
        let first = table.clustering.first()?;
        table.columns.iter().position(|column| column.id == *first)
    }

    /// Computes the key ranges of a scan. Returns `None` if segments are not sorted by the column, if many rows are out of order, if a key
    /// may be NULL or is not an integer, date or time, or if the scan has a limit, which takes whichever rows come first.
    pub fn of(spec: &ScanSpec, source: &dyn ColumnSource) -> Result<Option<KeyRanges>, ScanError> {
        let Some(column) = KeyRanges::column_of(&spec.table).filter(|_| spec.limit.is_none() && spec.share.is_none()) else {
            return Ok(None);
        };
        let Some(groups) = row_groups(spec, spec.table.columns[column].id, source)? else { return Ok(None) };
        let row_groups = groups.len();
        let (in_order, strays) = follow_each_other(groups);
        let rows = |groups: &[RowGroup]| groups.iter().map(|group| group.morsel.rows()).sum::<usize>();
        let stray_rows = rows(&strays) + spec.rows().map(|(_, rows)| rows.num_rows()).sum::<usize>();
        if in_order.is_empty() || stray_rows * IN_ORDER_FOR_STRAY > rows(&in_order) {
            return Ok(None);
        }
        let mut ranges = key_ranges(&in_order);
        if !strays.iter().all(|group| add_row_group(&mut ranges, group)) {
            return Ok(None);
        }
        for (first, rows) in spec.rows() {
            let Some(beside) = SortedBatch::of(first, rows, column) else { return Ok(None) };
            beside.add_to(&mut ranges);
        }
        let mut morsels = vec![];
        let begins = ranges.into_iter().map(|range| {
            let strays = morsels.len();
            morsels.extend(range.strays);
            let in_order = morsels.len();
            morsels.extend(range.in_order);
            Begin { strays, in_order }
        });
        Ok(Some(KeyRanges { column, row_groups, begins: begins.collect(), morsels }))
    }

    /// Returns the position in the table of the column that the rows are ordered by.
    pub fn column(&self) -> usize {
        self.column
    }

    /// Whether there are enough key ranges to balance streams about as well as row groups do. There are not if a few keys have many rows
    /// each.
    pub fn are_many(&self) -> bool {
        self.begins.len() * 2 >= self.row_groups
    }

    /// Returns the first row group of each key range of an ordered scan that any compute node can read, because all its rows are in
    /// segments.
    pub fn portable(&self) -> HashSet<(SegmentId, usize)> {
        (0..self.begins.len()).filter_map(|number| self.portable_as(&self.range(number))).collect()
    }

    /// Selects the coordinator's key ranges in a distributed ordered scan: those that begin with one of `row_groups`, and those that no
    /// other node can read.
    pub fn share(&self, row_groups: &HashSet<(SegmentId, usize)>) -> KeyRanges {
        let (mut morsels, mut begins) = (vec![], vec![]);
        for range in (0..self.begins.len()).map(|number| self.range(number)) {
            if self.portable_as(&range).is_none_or(|first| row_groups.contains(&first)) {
                begins.push(Begin { strays: morsels.len(), in_order: morsels.len() + range.strays.len() });
                morsels.extend(range.map(|at| self.morsels[at].clone()));
            }
        }
        let row_groups = morsels.iter().filter(|morsel| morsel.begins_row_group()).count().max(1);
        KeyRanges { column: self.column, row_groups, morsels, begins }
    }

    /// Returns the first row group of an ordered scan's key range, by which a distributed query assigns the range to a node. Returns `None`
    /// if the range has rows outside segments.
    fn portable_as(&self, range: &MorselRanges) -> Option<(SegmentId, usize)> {
        if self.morsels[range.strays.clone()].iter().any(|stray| matches!(stray, Morsel::Rows { .. })) {
            return None;
        }
        self.morsels[range.in_order.clone()].iter().find_map(|morsel| match morsel {
            Morsel::RowGroup { segment, row_group, part, .. } if part.is_first() => Some((segment.id, *row_group)),
            _ => None,
        })
    }

    pub(crate) fn morsels(&self) -> &[Morsel] {
        &self.morsels
    }

    /// Returns the average number of morsels (a scan's units of work) per row group, rounded up.
    pub(crate) fn morsels_of_row_group(&self) -> usize {
        let of_segments = self.morsels.iter().filter(|morsel| matches!(morsel, Morsel::RowGroup { .. }));
        of_segments.count().div_ceil(self.row_groups)
    }

    /// Returns how many key ranges from number `first` on one of `streams` streams takes at once. The first and the last ranges go singly,
    /// so that all streams have work from the beginning to the end.
    pub(crate) fn count_to_take(&self, first: usize, streams: usize) -> usize {
        let most = if first < streams { 1 } else { (self.begins.len().saturating_sub(first) / streams).min(JOINED_RANGES_MAX) };
        let has_few_strays = |number: &usize| {
            let strays = &self.morsels[self.range(*number).strays];
            (1..=STRAY_ROW_GROUPS).contains(&strays.len()) && strays.iter().map(Morsel::rows).sum::<usize>() <= JOINED_STRAY_ROWS_MAX
        };
        (first..first + most).take_while(has_few_strays).count().max(1)
    }

    /// Returns the morsels of the key ranges with these numbers as those of one range: first the out-of-order ones, joined where they
    /// continue each other, and then the in-order ones.
    pub(crate) fn joined(&self, numbers: Range<usize>) -> VecDeque<TakenMorsel> {
        let (mut taken, in_order) = (VecDeque::<TakenMorsel>::new(), self.range(numbers.start).in_order.start);
        for number in numbers.clone() {
            let earlier = taken.len();
            for index in self.range(number).strays {
                let morsel = &self.morsels[index];
                if !taken.range_mut(..earlier).any(|known| known.morsel.extend_by(morsel)) {
                    taken.push_back(TakenMorsel { morsel: morsel.clone(), reached: index.min(in_order), is_stray: true });
                }
            }
        }
        for index in numbers.flat_map(|number| self.range(number).in_order) {
            taken.push_back(TakenMorsel { morsel: self.morsels[index].clone(), reached: index, is_stray: false });
        }
        taken
    }

    /// Returns the indexes of the morsels (a scan's units of work) in the key range with this number. They are empty beyond the last range.
    pub(crate) fn range(&self, number: usize) -> MorselRanges {
        let end = self.morsels.len();
        let Some(begin) = self.begins.get(number) else { return MorselRanges::default() };
        let next = self.begins.get(number + 1).map_or(end, |next| next.strays);
        MorselRanges { strays: begin.strays..begin.in_order, in_order: begin.in_order..next }
    }
}

impl RowGroup {
    fn part(&self, from: Option<i64>, below: Option<i64>) -> Morsel {
        let mut morsel = self.morsel.clone();
        if let Morsel::RowGroup { part, .. } = &mut morsel {
            *part = Part { from, below };
        }
        morsel
    }
}

/// Lists the scan's row groups with their key bounds. Returns `None` unless each is sorted by the column and has exact bounds.
fn row_groups(spec: &ScanSpec, column: ColumnId, source: &dyn ColumnSource) -> Result<Option<Vec<RowGroup>>, ScanError> {
    let mut groups = vec![];
    for segment in spec.segments() {
        let Some(ordinal) = segment.column_ordinal(column) else { return Ok(None) };
        if source.sorted_by(segment)? != Some(column) {
            return Ok(None);
        }
        for (morsel, meta) in Morsel::row_groups(segment).zip(&segment.row_groups) {
            let Some((min, max)) = key_bounds(&meta.pages[ordinal]) else { return Ok(None) };
            groups.push(RowGroup { min, max, morsel });
        }
    }
    Ok(Some(groups))
}

/// Splits row groups into the ordered sequence with the most rows in which neighbors share at most one key, and the rest. This is weighted
/// interval scheduling (Kleinberg and Tardos, *Algorithm Design*, 6.1).
fn follow_each_other(mut groups: Vec<RowGroup>) -> (Vec<RowGroup>, Vec<RowGroup>) {
    groups.sort_by_key(|group| (group.max, group.min));
    let before = |i: usize| groups[..i].partition_point(|other| other.max <= groups[i].min);
    // For each prefix of the row groups, the rows of its best selection.
    let mut rows = vec![0];
    for (i, group) in groups.iter().enumerate() {
        rows.push(rows[i].max(rows[before(i)] + group.morsel.rows()));
    }
    let mut is_taken = vec![false; groups.len()];
    let mut left = groups.len();
    while left > 0 {
        let i = left - 1;
        is_taken[i] = rows[left] > rows[i];
        left = if is_taken[i] { before(i) } else { i };
    }
    let mut is_taken = is_taken.into_iter();
    groups.into_iter().partition(|_| is_taken.next() == Some(true))
}

/// Builds the key ranges of ordered row groups. Row groups that begin with the same key share a range; all but the last of them contain
/// only that key.
fn key_ranges(groups: &[RowGroup]) -> Vec<KeyRange> {
    let mut ranges: Vec<KeyRange> = vec![];
    for (i, group) in groups.iter().enumerate() {
        let (before, after) = (i.checked_sub(1).map(|i| &groups[i]), groups.get(i + 1));
        if before.is_none_or(|before| before.min < group.min) {
            let ends_here = before.filter(|before| before.max == group.min);
            let in_order = ends_here.map(|before| before.part(Some(group.min), None)).into_iter().collect();
            ranges.push(KeyRange { from: group.min, strays: vec![], in_order });
        }
        let goes_on = group.min < group.max && after.is_some_and(|after| after.min == group.max);
        if let Some(range) = ranges.last_mut() {
            range.in_order.push(group.part(None, goes_on.then_some(group.max)));
        }
    }
    ranges
}

/// Returns the indexes of the key ranges that overlap `min..=max`.
fn between(ranges: &[KeyRange], min: i64, max: i64) -> Range<usize> {
    let after = |key: i64| ranges.partition_point(|range| range.from <= key);
    after(min).saturating_sub(1)..after(max).max(1)
}

/// Adds the overlapping part of an out-of-order row group to each key range. Returns false if a range gets too many such parts.
fn add_row_group(ranges: &mut [KeyRange], group: &RowGroup) -> bool {
    let of = between(ranges, group.min, group.max);
    for i in of.clone() {
        let from = (i > of.start).then(|| ranges[i].from);
        let below = (i + 1 < of.end).then(|| ranges[i + 1].from);
        ranges[i].strays.push(group.part(from, below));
        if ranges[i].strays.len() > STRAY_ROW_GROUPS {
            return false;
        }
    }
    true
}

/// A batch of rows outside segments, with its keys and row positions in sorted order.
struct SortedBatch<'a> {
    rows: &'a RecordBatch,
    first: RowId,
    keys: Vec<(i64, u32)>,
}

impl<'a> SortedBatch<'a> {
    /// Sorts the keys of a batch. Returns `None` if a key is NULL or not an integer.
    fn of(first: RowId, rows: &'a RecordBatch, column: usize) -> Option<SortedBatch<'a>> {
        let column = rows.column(column);
        let keys = Keys::of(column).filter(|_| column.null_count() == 0)?;
        let mut keys: Vec<(i64, u32)> = keys.widened().iter().copied().zip(0..).collect();
        keys.sort_unstable();
        Some(SortedBatch { rows, first, keys })
    }

    /// Adds the batch's rows to the key ranges of an ordered scan that they belong to, as out-of-order rows.
    fn add_to(&self, ranges: &mut [KeyRange]) {
        let (Some((min, _)), Some((max, _))) = (self.keys.first(), self.keys.last()) else { return };
        let of = between(ranges, *min, *max);
        let mut rest = self.keys.as_slice();
        for i in of.clone() {
            let rows = if i + 1 < of.end { rest.partition_point(|(key, _)| *key < ranges[i + 1].from) } else { rest.len() };
            let (here, later) = rest.split_at(rows);
            rest = later;
            if !here.is_empty() {
                let positions = Some(UInt32Array::from_iter_values(here.iter().map(|(_, position)| *position)));
                ranges[i].strays.push(Morsel::Rows { rows: self.rows.clone(), first: self.first, positions });
            }
        }
    }
}

/// Returns the minimum and maximum of an integer page without NULLs. Only integer bounds are exact; others may be truncated.
fn key_bounds(page: &PageMeta) -> Option<(i64, i64)> {
    match (&page.min, &page.max) {
        (Some(Datum::Int(min)), Some(Datum::Int(max))) if page.nulls == 0 => Some((*min, *max)),
        _ => None,
    }
}
