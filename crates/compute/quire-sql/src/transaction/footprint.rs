//! The footprint of a transaction's writes to one table: the regions of the old and new rows, against which the log tests the reads of
//! SERIALIZABLE transactions.
//!
//! Each change of a row adds its own regions. A row that is changed twice needs no more: whichever change moves the row into or out of a
//! read's region changes a column of that read.

use std::ops::Range;

use arrow::record_batch::RecordBatch;
use imbl::Vector;
use quire_table::access::TableAccess;
use quire_table::marks::MarkedColumn;
use quire_types::{ColumnMask, FOOTPRINT_REGIONS_MAX, Interval, Region};

use crate::SqlError;
use crate::base::row_value::RowValue;

/// The most rows of a batch that get a region each. A larger batch gets one region for its old rows and one for its new rows.
const SINGLE_ROWS_MAX: usize = 256;

#[derive(Clone, Default)]
pub(crate) struct Footprint {
    regions: Vector<Region>,
    /// Whether a change was not recorded. The commit then carries no footprint, and conflicts with every region.
    is_incomplete: bool,
}

impl Footprint {
    /// Records that rows have changed without adding their regions.
    pub(crate) fn give_up(&mut self) {
        if !self.is_incomplete {
            *self = Footprint { regions: Vector::new(), is_incomplete: true };
        }
    }

    /// Returns the regions for the commit; none if the footprint is incomplete.
    pub(super) fn regions(&self) -> Vec<Region> {
        let mut regions = self.regions.iter().cloned().collect();
        Region::reduce(&mut regions, FOOTPRINT_REGIONS_MAX);
        regions
    }

    pub(crate) fn add(&mut self, regions: impl IntoIterator<Item = Region>) {
        for region in regions.into_iter().filter(|_| !self.is_incomplete) {
            if self.regions.back().is_none_or(|last| !last.contains(&region)) {
                self.regions.push_back(region);
            }
        }
        // Joining at twice the limit keeps the cost for each region constant.
        if self.regions.len() > 2 * FOOTPRINT_REGIONS_MAX {
            self.regions = self.regions().into();
        }
    }
}

/// Returns the regions of an inserted, updated or deleted row.
pub(crate) fn regions_of_row(table: &TableAccess, old: Option<&[RowValue]>, new: Option<&[RowValue]>) -> Result<Vec<Region>, SqlError> {
    let columns = old.zip(new).map_or(ColumnMask::ALL, |(old, new)| changed(table, |position| !old[position].is_identical(&new[position])));
    let region = |row: &[RowValue]| {
        Ok(Region { columns, intervals: table.marked.iter().map(|column| column.equal(&row[column.position])).collect::<Result<_, _>>()? })
    };
    old.into_iter().chain(new).map(region).collect()
}

/// Returns the regions of a batch of inserted, updated or deleted rows.
pub(crate) fn regions_of_batch(table: &TableAccess, old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Result<Vec<Region>, SqlError> {
    let (count, mut regions) = (old.or(new).map_or(0, RecordBatch::num_rows), vec![]);
    let step = if count > SINGLE_ROWS_MAX { count } else { 1 };
    for first in (0..count).step_by(step) {
        let column = |rows: &RecordBatch, position: usize| rows.column(position).slice(first, step).to_data();
        let columns = old.zip(new).map_or(ColumnMask::ALL, |(old, new)| changed(table, |at| column(old, at) != column(new, at)));
        for rows in old.into_iter().chain(new) {
            let intervals = table.marked.iter().filter_map(|column| interval_of(*column, rows, first..first + step).transpose());
            regions.push(Region { columns, intervals: intervals.collect::<Result<_, _>>()? });
        }
    }
    Ok(regions)
}

/// Returns the mask of an update that changes the columns at the positions for which `differs` is true.
fn changed(table: &TableAccess, differs: impl Fn(usize) -> bool) -> ColumnMask {
    let columns = table.def.columns.iter().enumerate().filter(|(position, _)| differs(*position));
    columns.fold(ColumnMask::ROW_ID, |mask, (_, column)| mask.with(column.id))
}

/// Returns an interval with the marks of some rows. Returns `None` for the hashes of several rows, which would span nearly all marks.
fn interval_of(column: MarkedColumn, batch: &RecordBatch, rows: Range<usize>) -> Result<Option<Interval>, SqlError> {
    let mut all: Option<Interval> = None;
    if rows.len() == 1 || column.is_ordered() {
        for row in rows {
            let own = column.equal(&RowValue::from_array(batch.column(column.position), row, column.ty))?;
            all = Some(all.map_or(own, |all| Interval { low: all.low.min(own.low), high: all.high.max(own.high), ..all }));
        }
    }
    Ok(all)
}
