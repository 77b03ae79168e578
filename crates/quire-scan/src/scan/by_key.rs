//! Row groups in which a few values of a unique key are looked for, and whose pages are not all in memory: only their rows are read.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::buffer::BooleanBuffer;
use quire_types::{RowId, SegmentMeta};

use super::{Reader, Scan};
use crate::mask::Survivors;
use crate::morsel::Part;
use crate::{KeyRead, KeyReader, ScanCounters, ScanError};

/// Values of a key, and what finds them.
pub(super) struct SoughtKeys<'a> {
    reader: &'a dyn KeyReader,
    /// The key's position in the table.
    column: usize,
    index: String,
    values: ArrayRef,
}

impl Scan {
    /// What is looked for, if a part of a row group is read in this way.
    pub(super) fn sought_keys(&self, segment: &SegmentMeta, row_group: usize, part: Part) -> Result<Option<SoughtKeys<'_>>, ScanError> {
        let Some(reader) = self.source.key_reader().filter(|_| self.indexed && part == Part::ALL) else { return Ok(None) };
        let seeks = self.seeks()?;
        let Some((seek, values)) = seeks.iter().find_map(|seek| Some((seek, seek.few_keys()?))) else { return Ok(None) };
        let is_resident = |index: &usize| self.source.resident(segment, row_group, self.column(*index)).is_some();
        if !reader.finds(segment, self.column(seek.column).id)? || self.filter_columns.iter().chain(&self.payload_columns).all(is_resident)
        {
            return Ok(None);
        }
        Ok(Some(SoughtKeys { reader, column: seek.column, index: seek.index.clone(), values: values.clone() }))
    }
}

impl Reader {
    /// Gives the rows with these keys of a row group: its number, and how many rows of the segment are before it.
    pub(super) async fn by_keys(
        &mut self,
        SoughtKeys { reader, column, index, values }: SoughtKeys<'_>,
        segment: &Arc<SegmentMeta>,
        (row_group, first_row): (usize, u64),
    ) -> Result<(), ScanError> {
        let scan = self.scan.clone();
        let (table, counters) = (&scan.spec.table, scan.counters.as_ref());
        let wanted = [scan.filter_columns.as_slice(), scan.payload_columns.as_slice()].concat();
        let key = scan.column(column).id;
        let read = KeyRead { table, segment, row_group, first_row, key, values: &values, columns: &wanted, counters };
        let (ids, columns) = reader.read(read).await?;
        scan.index_used.get_or_init(|| index);
        let found = ids.len();
        let undeleted = BooleanBuffer::collect_bool(found, |row| !scan.deleted.contains(RowId(ids[row])));
        let mut columns: HashMap<usize, ArrayRef> = wanted.into_iter().zip(columns).collect();
        columns.insert(table.columns.len(), Arc::new(Int64Array::from_iter_values(ids.into_iter().map(|id| id as i64))));
        let survivors = if found == 0 { Survivors::default() } else { self.select(0..found, Some(undeleted), &columns)? };
        let left = survivors.count();
        ScanCounters::add(&counters.rows_by_index, found);
        ScanCounters::add(&counters.rows_scanned, found);
        ScanCounters::add(&counters.rows_filtered, found - left);
        ScanCounters::add(&counters.row_groups_filtered, usize::from(left == 0));
        self.give(survivors, columns);
        Ok(())
    }
}
