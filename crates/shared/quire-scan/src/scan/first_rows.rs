//! ORDER BY … LIMIT through an index: only the rows that come first in the index are read from each row group.
//!
//! The scan still returns rows in any order, and more than the limit; the sort above it chooses. It omits only rows that sort strictly
//! after enough others, so the sort still breaks ties.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt32Array, make_comparator};
use arrow::compute::SortOptions;
use datafusion_common::ScalarValue;
use quire_segment::unpack;
use quire_types::{SegmentMeta, TableDef};

use super::by_index::ROWS_PER_FOUND;
use super::{Reader, Scan};
use crate::morsel::Morsel;
use crate::seek::{is_searched, partition_point};
use crate::{IndexSearch, ScanCounters, ScanError, ScanSpec, datum_scalar};

/// The factor by which an ORDER BY … LIMIT scan increases the number of rows that it takes from a row group in index order, when too few of
/// them pass the predicates.
const GROWTH: usize = 4;

/// A hint to a scan that only the first rows in the order of an indexed column are needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstRows {
    /// The name of the index whose leading column is the sort column.
    pub index: String,
    /// The sort column's position in the table.
    pub column: usize,
    /// The sort direction and the placement of NULLs.
    pub options: SortOptions,
    /// The number of rows needed, including those that an OFFSET skips.
    pub rows: usize,
}

impl FirstRows {
    /// Creates the top-k hint for a sort column. Returns `None` if no index begins with the column.
    pub fn of(table: &TableDef, column: usize, options: SortOptions, rows: usize) -> Option<FirstRows> {
        let def = table.columns.get(column).filter(|def| is_searched(def.ty) && rows > 0)?;
        let (_, index, _) = table.indexes().find(|(_, _, columns)| columns.first() == Some(&def.id))?;
        Some(FirstRows { index: index.to_string(), column, options, rows })
    }

    /// Sorts the row groups so that those with the most promising bounds come first. The sooner enough rows are found, the more row groups
    /// are skipped.
    pub(super) fn arrange(&self, morsels: &mut [Morsel], spec: &ScanSpec) {
        let lead = |morsel: &Morsel| match morsel {
            Morsel::RowGroup { segment, row_group, .. } => self.lead(segment, *row_group, spec),
            Morsel::Rows { .. } => None,
        };
        // Batches in memory stay after the row groups.
        let row_groups = morsels.partition_point(|morsel| matches!(morsel, Morsel::RowGroup { .. }));
        let morsels = &mut morsels[..row_groups];
        let mut led: Vec<_> = morsels.iter().map(|morsel| (lead(morsel), morsel.clone())).collect();
        led.sort_by(|(one, _), (other, _)| match (one, other) {
            (Some(one), Some(other)) => self.compare(one, other),
            _ => one.is_some().cmp(&other.is_some()),
        });
        morsels.iter_mut().zip(led).for_each(|(place, (_, morsel))| *place = morsel);
    }

    /// Returns the bound that no value of a row group sorts before, or `None` if it is unknown.
    fn lead(&self, segment: &SegmentMeta, row_group: usize, spec: &ScanSpec) -> Option<ScalarValue> {
        let column = &spec.table.columns[self.column];
        let page = &segment.row_groups[row_group].pages[segment.column_ordinal(column.id)?];
        let bound = if self.options.descending { &page.max } else { &page.min };
        let bound = if self.options.nulls_first && page.nulls > 0 { None } else { Some(bound.as_ref()?) };
        datum_scalar(bound, &column.ty.arrow())
    }

    fn compare(&self, one: &ScalarValue, other: &ScalarValue) -> std::cmp::Ordering {
        match (one.is_null(), other.is_null()) {
            (false, false) => {
                let ascending = one.partial_cmp(other).expect("they are of the column's type");
                if self.options.descending { ascending.reverse() } else { ascending }
            }
            (one, other) if self.options.nulls_first => other.cmp(&one),
            (one, other) => one.cmp(&other),
        }
    }
}

/// The positions and sort key values of a row group's first rows in the requested order.
struct LeadingRows {
    positions: UInt32Array,
    values: ArrayRef,
    options: SortOptions,
}

impl LeadingRows {
    /// Counts how many of the rows that an index found to come first in a row group sort at or before `value`.
    fn up_to(&self, value: &ScalarValue) -> Result<usize, ScanError> {
        let compare = make_comparator(&self.values, &value.to_array()?, self.options)?;
        Ok(partition_point(self.values.len(), |row| compare(row, 0).is_le()))
    }
}

impl Scan {
    /// Finds the first `search.most` rows of a row group in the requested order; the row group must have more. Returns `None` if no index
    /// can tell.
    async fn leading(
        &self,
        first: &FirstRows,
        search: IndexSearch<'_>,
        pages: &mut HashMap<usize, ArrayRef>,
    ) -> Result<Option<LeadingRows>, ScanError> {
        let all = 0..search.segment.row_groups[search.row_group].rows;
        let positions: Option<Vec<u32>> = match self.is_sorted_by(search.segment, search.row_group, first.column)? {
            true if first.options.descending => Some(all.rev().take(search.most).collect()),
            true => Some(all.take(search.most).collect()),
            false => self.source.leading(search, first.column, first.options).await?,
        };
        let Some(positions) = positions.map(UInt32Array::from) else { return Ok(None) };
        let data_type = self.column(first.column).ty.arrow();
        let values = unpack(&self.rows_at(search, &[first.column], &positions, pages).await?[0], &data_type)?;
        Ok((*values.data_type() == data_type).then_some(LeadingRows { positions, values, options: first.options }))
    }
}

impl Reader {
    /// Outputs the rows of a row group that may be among the top rows. Returns false, without any output, if that needs a scan of all its
    /// rows.
    pub(super) async fn first_rows(
        &mut self,
        first: &FirstRows,
        segment: &Arc<SegmentMeta>,
        (row_group, first_row): (usize, u64),
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<bool, ScanError> {
        let scan = self.scan.clone();
        if segment.column_ordinal(scan.column(first.column).id).is_none() {
            return Ok(false);
        }
        let group = &segment.row_groups[row_group];
        let last = scan.last_wanted.lock().clone();
        if first.lead(segment, row_group, &scan.spec).zip(last.as_ref()).is_some_and(|(lead, last)| first.compare(&lead, last).is_gt()) {
            ScanCounters::add(&scan.counters.row_groups_pruned, 1);
            return Ok(true);
        }
        let most = group.rows as usize / ROWS_PER_FOUND;
        // Rows beyond those tried are read to find where the last one's ties end.
        let (mut tried, mut beyond) = (first.rows, first.rows);
        while tried <= most {
            let read = (tried + beyond).min(most + 1);
            let search = IndexSearch { most: read, ..scan.search(segment, row_group) };
            let Some(leading) = scan.leading(first, search, columns).await? else { break };
            // Read again each time: once another partition has found enough rows, the sort's own filter drops all later ones.
            let last = scan.last_wanted.lock().clone();
            let wanted = last.map_or(Ok(read), |last| leading.up_to(&last))?;
            let bound = ScalarValue::try_from_array(&leading.values, tried - 1)?;
            let rows = leading.up_to(&bound)?.min(wanted);
            if rows > most {
                break;
            }
            if rows == read {
                beyond *= GROWTH * GROWTH;
                continue;
            }
            let mut positions = leading.positions.values()[..rows].to_vec();
            positions.sort_unstable();
            let chosen = self.choose(segment, (row_group, first_row), positions, columns).await?;
            if rows < wanted && chosen.left() < first.rows {
                tried = rows * GROWTH;
                continue;
            }
            if rows < wanted {
                let mut last = scan.last_wanted.lock();
                if last.as_ref().is_none_or(|last| first.compare(&bound, last).is_lt()) {
                    *last = Some(bound);
                }
            }
            scan.index_used.get_or_init(|| first.index.clone());
            self.emit_chosen(segment, row_group, chosen, true, columns).await?;
            return Ok(true);
        }
        Ok(false)
    }
}
