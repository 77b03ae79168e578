//! The set of rows that all recursion steps have produced, for UNION's duplicate elimination.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, new_empty_array};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;

use super::EqualBy;
use super::steps::MEMORY_STEP_BYTES;

pub(super) struct SeenRows {
    rows: Box<dyn GroupValues>,
    equal_by: EqualBy,
    numbers: Vec<usize>,
    memory: MemoryReservation,
}

impl SeenRows {
    pub(super) fn new(schema: &Schema, equal_by: EqualBy, memory: &MemoryReservation) -> Result<SeenRows> {
        let key = |field: &Arc<Field>| Ok(Field::new("", equal_by(field, &new_empty_array(field.data_type()))?.data_type().clone(), true));
        let keys = Schema::new(schema.fields().iter().map(key).collect::<Result<Vec<_>>>()?);
        Ok(SeenRows {
            rows: new_group_values(Arc::new(keys), &GroupOrdering::None)?,
            equal_by,
            numbers: vec![],
            memory: memory.new_empty(),
        })
    }

    /// Returns the rows of `batch` that have not been seen before, and remembers them. The batch has the columns of `schema`.
    pub(super) fn new_rows(&mut self, schema: &Schema, batch: RecordBatch) -> Result<RecordBatch> {
        let keys = schema.fields().iter().zip(batch.columns()).map(|(field, column)| (self.equal_by)(field, column));
        let known = self.rows.len();
        self.rows.intern(&keys.collect::<Result<Vec<ArrayRef>>>()?, &mut self.numbers)?;
        let bytes = self.rows.size().next_multiple_of(MEMORY_STEP_BYTES);
        if bytes != self.memory.size() {
            self.memory.try_resize(bytes)?;
        }
        if self.rows.len() == known + batch.num_rows() {
            return Ok(batch);
        }
        // New rows get the next numbers, but not in order: rows with a hash collision are numbered last.
        let mut is_given = vec![false; self.rows.len() - known];
        let is_new = |number: &usize| Some(number.checked_sub(known).is_some_and(|new| !std::mem::replace(&mut is_given[new], true)));
        Ok(filter_record_batch(&batch, &self.numbers.iter().map(is_new).collect::<BooleanArray>())?)
    }
}
