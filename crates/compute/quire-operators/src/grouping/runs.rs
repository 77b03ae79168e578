//! Streaming aggregation of consecutive groups: each row is compared with the previous one, a column at a time. Without keys, all rows are
//! one run.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::distinct;
use arrow::compute::{concat, take};
use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt;
use quire_simd::Integers;

use super::aggregation::{Accumulators, Aggregation, Batches};

/// Aggregates a partition whose groups are consecutive. Only a batch or two of groups are in memory.
pub(super) fn grouped(step: Arc<Aggregation>, partition: usize) -> Result<Batches> {
    let (mut input, accumulators) = step.input(partition)?;
    let mut runs = Runs { keys: vec![vec![]; accumulators.keys.len()], accumulators, groups: vec![], count: 0, step: step.clone() };
    Ok(Box::pin(try_stream! {
        // The first groups are emitted early, since a LIMIT may need no more. The last group may continue in the next batch.
        let mut ready_above = 1;
        while let Some(batch) = input.try_next().await? {
            runs.add(&batch)?;
            if runs.count > ready_above {
                ready_above = (2 * ready_above).min(step.batch_rows / 2).max(1);
                yield runs.take(runs.count - 1)?;
            }
        }
        if runs.count > 0 {
            yield runs.take(runs.count)?;
        } else if runs.keys.is_empty() {
            yield of_no_rows(&step)?;
        }
    }))
}

/// Builds the result of an aggregation without keys over no rows: counts are 0, and sums are NULL.
fn of_no_rows(step: &Aggregation) -> Result<RecordBatch> {
    let values =
        step.definition.aggr_expr().iter().map(|function| ScalarValue::to_array(&function.default_value(function.field().data_type())?));
    Ok(RecordBatch::try_new(step.definition.schema(), values.collect::<Result<_>>()?)?)
}

struct Runs {
    step: Arc<Aggregation>,
    accumulators: Accumulators,
    /// For each key column, the groups' key values, in chunks.
    keys: Vec<Vec<ArrayRef>>,
    count: usize,
    /// The group of each row of the last batch.
    groups: Vec<usize>,
}

impl Runs {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let (_timer, rows) = (self.step.time.timer(), batch.num_rows());
        if rows == 0 {
            return Ok(());
        }
        let values = self.accumulators.expressions.of(batch);
        let keys = values.arrays(&self.accumulators.keys)?;
        self.groups.resize(rows, 0);
        if keys.is_empty() {
            self.count = 1;
        } else {
            let starts = self.starts(&keys, rows)?;
            let mut count = self.count;
            for (groups, mut word) in self.groups.chunks_mut(64).zip(starts.bit_chunks().iter_padded()) {
                for group in groups {
                    count += (word & 1) as usize;
                    (*group, word) = (count - 1, word >> 1);
                }
            }
            self.count = count;
            let starts = quire_simd::positions(&starts);
            for (pieces, key) in self.keys.iter_mut().zip(&keys).filter(|_| !starts.is_empty()) {
                pieces.push(take(key, &starts, None)?);
            }
        }
        self.accumulators.functions.update(&values, &self.groups, self.count)
    }

    /// Returns the mask of the rows at which a new group begins.
    fn starts(&self, keys: &[ArrayRef], rows: usize) -> Result<BooleanBuffer> {
        let (mut first, mut others) = (self.count == 0, BooleanBuffer::new_unset(rows - 1));
        for (pieces, key) in self.keys.iter().zip(keys) {
            if let Some(last) = pieces.last() {
                first |= distinct(&last.slice(last.len() - 1, 1), &key.slice(0, 1))?.value(0);
            }
            let changes = match Integers::of(key).filter(|_| key.null_count() == 0) {
                Some(integers) => integers.changes(),
                None => distinct(&key.slice(0, rows - 1), &key.slice(1, rows - 1))?.into_parts().0,
            };
            others = &others | &changes;
        }
        let mut starts = BooleanBufferBuilder::new(rows);
        starts.append(first);
        starts.append_buffer(&others);
        Ok(starts.finish())
    }

    /// Takes the first `count` groups as an output batch.
    fn take(&mut self, count: usize) -> Result<RecordBatch> {
        let (_timer, mut columns) = (self.step.time.timer(), vec![]);
        self.count -= count;
        for pieces in &mut self.keys {
            let all = concat(&pieces.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?;
            columns.push(all.slice(0, count));
            *pieces = vec![all.slice(count, self.count)];
        }
        let emit = if self.count == 0 { EmitTo::All } else { EmitTo::First(count) };
        columns.extend(self.accumulators.functions.take(emit, self.step.definition.mode().output_mode())?);
        Ok(RecordBatch::try_new(self.step.definition.schema(), columns)?)
    }
}
