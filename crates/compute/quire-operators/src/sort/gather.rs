//! Copies sorted rows out of their batches.
//!
//! The rows of one output batch lie all over a large input, so each value costs a miss in the processor's caches and in its TLB. A *stage*
//! therefore copies the rows of many output batches at once, in the order of the input. Each batch then takes its rows from the stage.

use arrow::array::{Array, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::{interleave, take_record_batch};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::Result;

use super::order::{Entry, position};

/// The most bytes of a stage, which should stay in the processor's last cache.
const STAGE_BYTES_MAX: usize = 16 << 20;
/// A stage has at most the sorted rows divided by this number, so that it adds little to their memory.
const STAGES_MIN: usize = 16;
/// The fewest output batches for which a stage saves more than its second copy costs.
const STAGE_BATCHES_MIN: usize = 4;
/// The bytes that a stage needs for each row beside its values: the row's place in the input, and in the stage.
const PLACE_BYTES: usize = size_of::<(usize, usize)>() + size_of::<u32>();

/// Returns sorted rows in batches.
pub(super) struct Gatherer {
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
    entries: Vec<Entry>,
    batch_rows: usize,
    /// The rows of a stage, a multiple of `batch_rows`; or 0 if stages do not pay.
    stage_rows: usize,
    /// The first entry that has not been returned.
    next: usize,
    stage: Option<Stage>,
    /// Scratch space, with a `None` for each of `batches` between two calls.
    numbers: Vec<Option<usize>>,
}

struct Stage {
    rows: RecordBatch,
    /// The row in `rows` of each entry that has not been returned.
    places: UInt32Array,
}

impl Gatherer {
    pub(super) fn new(schema: SchemaRef, batches: Vec<RecordBatch>, entries: Vec<Entry>, batch_rows: usize) -> Gatherer {
        let rows_max = staged_row_bytes(&schema).map_or(0, |bytes| (STAGE_BYTES_MAX / bytes).min(entries.len() / STAGES_MIN));
        let stage_batches = rows_max / batch_rows;
        let stage_rows = if stage_batches >= STAGE_BATCHES_MIN { stage_batches * batch_rows } else { 0 };
        let numbers = vec![None; batches.len()];
        Gatherer { schema, batches, entries, batch_rows, stage_rows, next: 0, stage: None, numbers }
    }

    /// Returns the bytes that the gatherer needs beside the batches.
    pub(super) fn size(&self) -> usize {
        size_of_val(self.entries.as_slice()) + self.stage_rows * staged_row_bytes(&self.schema).unwrap_or(0)
    }

    pub(super) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let start = self.next;
        let end = self.entries.len().min(start + self.batch_rows);
        if start == end {
            return Ok(None);
        }
        self.next = end;
        let stage = match self.stage.take() {
            Some(stage) => stage,
            None if self.stage_rows > 0 && is_scattered(&self.entries[start..end]) => self.stage_from(start)?,
            None => return self.copy(self.entries[start..end].iter().map(|entry| position(*entry)).collect()).map(Some),
        };
        let count = end - start;
        let batch = take_record_batch(&stage.rows, &stage.places.slice(0, count))?;
        let places = stage.places.slice(count, stage.places.len() - count);
        self.stage = (!places.is_empty()).then_some(Stage { rows: stage.rows, places });
        Ok(Some(batch))
    }

    /// Copies the rows of the entries from `start` on into a stage, ordered by their batches (a counting sort).
    fn stage_from(&mut self, start: usize) -> Result<Stage> {
        let entries = &self.entries[start..self.entries.len().min(start + self.stage_rows)];
        let mut next = vec![0_u32; self.batches.len()];
        for entry in entries {
            next[position(*entry).0] += 1;
        }
        let mut before = 0;
        for count in &mut next {
            before += std::mem::replace(count, before);
        }
        let mut sources = vec![(0, 0); entries.len()];
        let mut places = Vec::with_capacity(entries.len());
        for entry in entries {
            let source = position(*entry);
            let place = &mut next[source.0];
            sources[*place as usize] = source;
            places.push(*place);
            *place += 1;
        }
        Ok(Stage { rows: self.copy(sources)?, places: places.into() })
    }

    /// Copies rows into a batch. Each is given by the number of its batch and its number there.
    fn copy(&mut self, mut rows: Vec<(usize, usize)>) -> Result<RecordBatch> {
        // `interleave` looks at each array that it is given. Were it given all batches, time would grow with the square of their number.
        let mut used: Vec<usize> = vec![];
        for (batch, _) in &mut rows {
            *batch = *self.numbers[*batch].get_or_insert_with(|| {
                used.push(*batch);
                used.len() - 1
            });
        }
        for batch in &used {
            self.numbers[*batch] = None;
        }
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for column in 0..self.schema.fields().len() {
            let parts: Vec<&dyn Array> = used.iter().map(|batch| self.batches[*batch].column(column).as_ref()).collect();
            columns.push(interleave(&parts, &rows)?);
        }
        // A single batch keeps its own fields, as in DataFusion's sort.
        let schema = if let [only] = self.batches.as_slice() { only.schema() } else { self.schema.clone() };
        Ok(RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows.len())))?)
    }
}

/// Returns the bytes of a row in a stage, or `None` if that varies. A view's bytes stay in the input's buffers.
fn staged_row_bytes(schema: &SchemaRef) -> Option<usize> {
    let width = |ty: &DataType| match ty {
        DataType::Boolean => Some(1),
        DataType::Utf8View | DataType::BinaryView => Some(size_of::<u128>()),
        DataType::FixedSizeBinary(bytes) => usize::try_from(*bytes).ok(),
        other => other.primitive_width(),
    };
    let values: usize = schema.fields().iter().map(|field| width(field.data_type())).sum::<Option<usize>>()?;
    (values > 0).then_some(values + PLACE_BYTES)
}

/// Whether most entries lie in another batch than the entry before.
fn is_scattered(entries: &[Entry]) -> bool {
    let changes = entries.array_windows().filter(|[one, next]| position(*one).0 != position(*next).0);
    2 * changes.count() >= entries.len()
}
