//! The surviving rows of a morsel become batches, one at a time: each batch is still in the cache of the core when the next operator reads it.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_segment::unpack;
use quire_vector::gather;

use super::Reader;
use crate::ScanError;
use crate::mask::{Survivors, rows_of};

/// A batch with fewer than the batch size divided by this number of rows is coalesced with others, which copies it once more.
const SMALL_BATCH_DIVISOR: usize = 4;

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
    positions: Option<UInt32Array>,
    /// The range of rows that is still to be output, counted among the rows that passed the scan's predicates.
    rest: Range<usize>,
}

impl Reader {
    /// Queues the rows that passed the scan's predicates for output.
    pub(super) fn give(&mut self, mut survivors: Survivors, mut columns: HashMap<usize, ArrayRef>) {
        if survivors.count() > 0 {
            columns.values_mut().for_each(|column| *column = rows_of(column, &survivors.range));
            let positions = if self.scan.spec.projection.is_empty() { None } else { survivors.positions() };
            self.pending.push_back(PendingRows { columns, positions, rest: 0..survivors.count() });
        }
    }

    /// Outputs the next batch of the pending rows. They are divided evenly, so that the last batch is not small.
    pub(super) fn emit_batch(&mut self, mut pending: PendingRows) -> Result<(), ScanError> {
        let batch_rows = self.scan.spec.batch_rows;
        let rows = pending.rest.len().div_ceil(pending.rest.len().div_ceil(batch_rows));
        let is_small = rows < batch_rows / SMALL_BATCH_DIVISOR && !self.scan.spec.projection.is_empty();
        let has_strays = self.at_strays || self.strays.as_ref().is_some_and(|strays| strays.len() > 0);
        let batch = self.batch(&pending, rows, if is_small || has_strays { Output::Unpacked } else { self.output })?;
        pending.rest.start += rows;
        if !pending.rest.is_empty() {
            self.pending.push_front(pending);
        }
        if let Some(strays) = self.strays.as_mut().filter(|_| self.at_strays) {
            return strays.push(&batch);
        }
        if is_small {
            return Ok(self.coalescer.push_batch(batch)?);
        }
        self.coalescer.finish_buffered_batch()?;
        self.collect()?;
        self.merge(batch)
    }

    /// Builds a batch of the next `rows` pending rows.
    fn batch(&self, pending: &PendingRows, rows: usize, output: Output) -> Result<RecordBatch, ScanError> {
        let (spec, start, mut schema) = (&self.scan.spec, pending.rest.start, self.scan.output.clone());
        let positions = pending.positions.as_ref().map(|positions| positions.slice(start, rows));
        let stored = |index: usize| match &positions {
            Some(positions) => gather(&pending.columns[&index], positions),
            None => Ok(rows_of(&pending.columns[&index], &(start..start + rows))),
        };
        let mut columns = Vec::with_capacity(spec.projection.len());
        for (&index, field) in spec.projection.iter().zip(schema.fields()) {
            columns.push(match spec.part(index).filter(|_| !pending.columns.contains_key(&index)) {
                Some(part) => part.values(&stored(part.column)?)?,
                None if output == Output::Packed => stored(index)?,
                None if positions.is_some() => unpack(&without_waste(stored(index)?, pending.rest.end), field.data_type())?,
                None => unpack(&stored(index)?, field.data_type())?,
            });
        }
        if output == Output::Packed {
            schema =
                Arc::new(Schema::new(columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect::<Vec<_>>()));
        }
        Ok(RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows)))?)
    }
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
