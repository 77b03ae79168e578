//! The surviving rows of a morsel become batches, one at a time: each batch is still in the cache of the core when the next operator reads it.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::{FilterBuilder, FilterPredicate};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_segment::{logical_bytes, unpack};
use quire_simd::gather;

use super::Reader;
use crate::ScanError;
use crate::mask::{Form, Survivors, rows_of};

/// A batch with fewer than the batch size divided by this number of rows is coalesced with others, which copies it once more.
const SMALL_BATCH_DIVISOR: usize = 4;
/// A batch that will be merged with out-of-order rows leaves room for them: the batch size divided by this number. A merged batch that
/// exceeds the batch size is cut in two.
const STRAYS_ROOM_DIVISOR: usize = 32;
/// The size beyond which a batch gets no more rows.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The representation in which a scan returns its columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Columns have their declared Arrow types.
    Unpacked,
    /// Columns have their declared types or the packed form of their pages ([`quire_segment::pack`]), which may differ from batch to batch.
    Packed,
}

/// The rows of a morsel that passed the predicates and are not in an output batch yet.
pub(super) struct PendingRows {
    columns: HashMap<usize, ArrayRef>,
    selection: Form,
    /// The number of rows that passed the scan's predicates.
    survivors: usize,
    /// The estimated size of a row.
    row_bytes: usize,
    /// The part of the selection that is still to be output: a range of its positions if it has them, and otherwise of the columns' rows.
    rest: Range<usize>,
}

/// The rows of a morsel's columns that make up one output batch.
enum BatchRows {
    All(Range<usize>),
    /// The rows of a range that pass a filter, which copies them run by run.
    Runs(Range<usize>, FilterPredicate),
    Positions(UInt32Array),
}

impl PendingRows {
    /// Takes the rows of the next batch. The rest is divided evenly, so that the last batch is not small.
    fn take(&mut self, batch_rows: usize) -> BatchRows {
        let (start, length) = (self.rest.start, self.rest.len().div_ceil(self.rest.len().div_ceil(batch_rows)));
        self.rest.start += length;
        match &self.selection {
            Form::All => BatchRows::All(start..start + length),
            Form::Mask(mask) => {
                let filter = FilterBuilder::new(&BooleanArray::new(mask.slice(start, length), None)).optimize().build();
                BatchRows::Runs(start..start + length, filter)
            }
            Form::Positions(positions) => BatchRows::Positions(positions.slice(start, length)),
        }
    }
}

impl BatchRows {
    fn count(&self) -> usize {
        match self {
            BatchRows::All(range) => range.len(),
            BatchRows::Runs(_, filter) => filter.count(),
            BatchRows::Positions(positions) => positions.len(),
        }
    }

    /// Returns these rows of a column, which stay packed if the column is.
    fn of(&self, column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
        match self {
            BatchRows::All(range) => Ok(rows_of(column, range)),
            BatchRows::Runs(range, filter) => filter.filter(&rows_of(column, range)),
            BatchRows::Positions(positions) => gather(column, positions),
        }
    }
}

impl Reader {
    /// Queues the rows that passed the scan's predicates for output.
    pub(super) fn give(&mut self, survivors: Survivors, mut columns: HashMap<usize, ArrayRef>) {
        let (count, range) = (survivors.count(), survivors.range.clone());
        if count > 0 {
            let row_bytes = columns.values().map(value_bytes).sum::<usize>().max(1);
            columns.values_mut().for_each(|column| *column = rows_of(column, &range));
            let selection = if self.scan.spec.projection.is_empty() { Form::All } else { survivors.for_copying() };
            let end = if matches!(selection, Form::Mask(_)) { range.len() } else { count };
            self.pending.push_back(PendingRows { columns, selection, survivors: count, row_bytes, rest: 0..end });
        }
    }

    /// Outputs the next batch of the pending rows.
    pub(super) fn emit_batch(&mut self, mut pending: PendingRows) -> Result<(), ScanError> {
        let batch_rows = self.scan.spec.batch_rows;
        let is_merged = self.strays.as_ref().is_some_and(|strays| strays.len() > 0);
        let rows_max = if is_merged { batch_rows - batch_rows / STRAYS_ROOM_DIVISOR } else { batch_rows };
        let rows = pending.take(rows_max.min(BATCH_BYTES_MAX.div_ceil(pending.row_bytes)));
        let bytes = rows.count() * pending.row_bytes;
        let is_small = rows.count() < batch_rows / SMALL_BATCH_DIVISOR
            && bytes < BATCH_BYTES_MAX / SMALL_BATCH_DIVISOR
            && !self.scan.spec.projection.is_empty();
        let batch = self.batch(&pending, &rows, if is_small || self.at_strays { Output::Unpacked } else { self.output })?;
        if !pending.rest.is_empty() {
            self.pending.push_front(pending);
        }
        if batch.num_rows() == 0 {
            return Ok(());
        }
        if let Some(strays) = self.strays.as_mut().filter(|_| self.at_strays) {
            return strays.push(&batch);
        }
        if is_small {
            self.coalesced_bytes = if self.coalescer.is_empty() { bytes } else { self.coalesced_bytes + bytes };
            self.coalescer.push_batch(batch)?;
            if self.coalesced_bytes >= BATCH_BYTES_MAX {
                self.coalescer.finish_buffered_batch()?;
            }
            return Ok(());
        }
        self.coalescer.finish_buffered_batch()?;
        self.collect()?;
        self.merge(batch)
    }

    /// Builds a batch of some of the pending rows.
    fn batch(&self, pending: &PendingRows, rows: &BatchRows, output: Output) -> Result<RecordBatch, ScanError> {
        let (spec, schema) = (&self.scan.spec, &self.scan.output);
        let stored = |index: usize| rows.of(&pending.columns[&index]);
        let is_gathered = matches!(rows, BatchRows::Positions(_));
        let mut columns = Vec::with_capacity(spec.projection.len());
        for (&index, field) in spec.projection.iter().zip(schema.fields()) {
            columns.push(match spec.part(index).filter(|_| !pending.columns.contains_key(&index)) {
                Some(part) => part.values(&stored(part.column)?)?,
                None if output == Output::Packed => stored(index)?,
                None if is_gathered => unpack(&without_waste(stored(index)?, pending.survivors), field.data_type())?,
                None => unpack(&stored(index)?, field.data_type())?,
            });
        }
        let schema = if output == Output::Packed { packed_schema(&columns) } else { schema.clone() };
        Ok(RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows.count())))?)
    }
}

/// Estimates the mean size of a column's values. The buffers tell that at once, unless they are large: a slice shares those of other rows.
fn value_bytes(column: &ArrayRef) -> usize {
    const SMALL_VALUE_BYTES: usize = 256;
    match column.get_buffer_memory_size() / column.len().max(1) {
        small @ ..=SMALL_VALUE_BYTES => small,
        _ => logical_bytes(column) / column.len().max(1),
    }
}

/// Returns the schema of a batch whose columns may be packed.
pub(super) fn packed_schema(columns: &[ArrayRef]) -> SchemaRef {
    Arc::new(Schema::new(columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect::<Vec<_>>()))
}

/// Copies strings out of their page if the surviving rows, of which `column` is a sample, use less than half of it. An operator that keeps
/// the strings would otherwise keep the whole page.
fn without_waste(column: ArrayRef, survivors: usize) -> ArrayRef {
    let is_wasteful = |used: usize| 2 * used * survivors < column.get_buffer_memory_size() * column.len();
    match (column.as_string_view_opt(), column.as_binary_view_opt()) {
        (Some(texts), _) if !texts.data_buffers().is_empty() && is_wasteful(texts.total_buffer_bytes_used()) => Arc::new(texts.gc()),
        (_, Some(bytes)) if !bytes.data_buffers().is_empty() && is_wasteful(bytes.total_buffer_bytes_used()) => Arc::new(bytes.gc()),
        _ => column,
    }
}
