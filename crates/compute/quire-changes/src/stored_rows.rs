//! Reads a table's rows by their ids, deleted or not, from wherever a view has them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt32Array, new_empty_array};
use arrow::compute::{interleave, take};
use quire_client::View;
use quire_error::SqlError;
use quire_operators::tally::Tally;
use quire_table::indexes::unique_key::arrow_error;
use quire_table::page_reader::PageColumns;
use quire_types::{RowId, RowSet, TableDef, TableView};

use crate::delta_rows::DeltaRows;
use crate::segment_rows::SegmentRows;
use crate::setup::unreadable;

/// Some columns of some rows of a table.
pub(crate) struct Columns {
    pub(crate) count: usize,
    /// The values by the column's position in the table; `None` for a column that was not read.
    values: Vec<Option<ArrayRef>>,
}

impl Columns {
    pub(crate) fn get(&self, position: usize) -> Option<&ArrayRef> {
        self.values[position].as_ref()
    }

    pub(crate) fn column(&self, position: usize) -> &ArrayRef {
        self.get(position).expect("the route has named the columns to read")
    }
}

/// The requested rows that one batch or row group has.
pub(crate) struct Found {
    /// The place of each row in the request.
    pub(crate) places: Vec<u32>,
    /// The rows' values, for each requested column.
    pub(crate) columns: Vec<ArrayRef>,
}

/// A row's id, and its place in the request.
pub(crate) type Wanted = (u64, u32);

/// A decoder's reader of rows, with its caches.
pub(crate) struct StoredRows {
    source: Arc<PageColumns>,
    pub(crate) deltas: DeltaRows,
    segments: SegmentRows,
    memory: Tally,
}

impl StoredRows {
    pub(crate) fn new(source: Arc<PageColumns>) -> StoredRows {
        StoredRows { deltas: DeltaRows::default(), segments: SegmentRows::new(source.clone()), memory: Tally::default(), source }
    }

    /// Counts the caches, as they are now, against the node's memory limit.
    pub(crate) fn count_memory(&mut self) {
        self.memory.set(self.deltas.cached_bytes() + self.segments.cached_bytes(), &self.source.held_rows.caches);
    }

    /// Returns the columns at `positions` of the rows with these distinct ids, in the order of the ids.
    pub(crate) async fn read(&mut self, view: &View, table: &TableDef, positions: &[usize], ids: &[u64]) -> Result<Columns, SqlError> {
        let mut found = vec![];
        if !ids.is_empty() && !positions.is_empty() {
            let mut wanted: Vec<Wanted> = ids.iter().copied().zip(0..).collect();
            wanted.sort_unstable();
            found = self.deltas.take(&self.source.client, view, table, positions, &mut wanted).await?;
            if !wanted.is_empty() {
                found.extend(self.segments.read(&*self.stored(view, table).await?, table, positions, &wanted).await?);
            }
            self.count_memory();
            if found.iter().map(|part| part.places.len()).sum::<usize>() != ids.len() {
                return Err(SqlError::internal(format!("table {} lacks rows that the log names at LSN {}", table.name, view.lsn)));
            }
        }
        let mut values = vec![None; table.columns.len()];
        let is_in_order = matches!(found.as_slice(), [only] if only.places.is_sorted());
        let mut origins = vec![(0, 0); if is_in_order { 0 } else { ids.len() }];
        for (number, part) in found.iter().enumerate().filter(|_| !is_in_order) {
            part.places.iter().enumerate().for_each(|(row, place)| origins[*place as usize] = (number, row));
        }
        for (at, position) in positions.iter().enumerate() {
            let parts: Vec<&dyn Array> = found.iter().map(|part| part.columns[at].as_ref()).collect();
            values[*position] = Some(match found.as_slice() {
                [] => new_empty_array(&table.columns[*position].ty.arrow()),
                [only] if is_in_order => only.columns[at].clone(),
                _ => interleave(&parts, &origins).map_err(arrow_error)?,
            });
        }
        Ok(Columns { count: ids.len(), values })
    }

    /// Returns the ids of all rows of a table that are not deleted.
    pub(crate) async fn live_ids(&self, view: &View, table: &TableDef) -> Result<RowSet, SqlError> {
        let rows = self.stored(view, table).await?;
        let mut ids = self.segments.all_ids(&rows).await?;
        ids.extend(rows.delta.iter().flat_map(|batch| batch.first.0..batch.first.0 + batch.rows).map(RowId));
        ids.remove(&rows.deleted);
        Ok(ids)
    }

    pub(crate) async fn stored(&self, view: &View, table: &TableDef) -> Result<Arc<TableView>, SqlError> {
        let rows = self.source.client.table(view, table.id).await.map_err(unreadable)?;
        rows.ok_or_else(|| unreadable(format_args!("the segments of table \"{}\" at LSN {} are gone", table.name, view.lsn)))
    }
}

/// Returns the values at some positions, which are distinct. Consecutive values are not copied.
pub(crate) fn values_at(values: &ArrayRef, positions: &UInt32Array) -> Result<ArrayRef, SqlError> {
    match positions.values().as_ref() {
        all @ [first, .., last] if *last >= *first && (last - first) as usize + 1 == all.len() && all.is_sorted() => {
            Ok(values.slice(*first as usize, all.len()))
        }
        _ => take(values, positions, None).map_err(arrow_error),
    }
}
