//! Merges the out-of-order rows (strays) of an ordered scan with the rows that are stored in key order.
//!
//! A stream reads the strays of its key range into memory and sorts them before it reads the other rows. Each batch is then merged with the
//! strays whose keys are below its last key. Strays are few, so most of the work is a copy of the batch, whose numbers stay packed
//! if the strays fit their width.

use std::ops::Range;

use arrow::array::{Array, ArrayData, ArrayRef, MutableArrayData, UInt32Array, make_array};
use arrow::buffer::MutableBuffer;
use arrow::compute::{cast, concat_batches, take_record_batch};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_segment::{pack, unpack};
use quire_types::compact;

use super::output::packed_schema;
use crate::ScanError;
use crate::morsel::Keys;

/// The rows that one stream of an ordered scan has read from data not stored in key order, and has not yet merged into its output.
pub(super) struct OutOfOrderRows {
    /// The position of the key column in the output.
    key: usize,
    /// The batches of out-of-order rows that a scan has read since `rows` was last sorted.
    read: Vec<RecordBatch>,
    /// The out-of-order rows, sorted by key.
    rows: RecordBatch,
    keys: Vec<i64>,
    /// The number of sorted rows that have already been returned.
    given: usize,
}

impl OutOfOrderRows {
    /// Creates an empty buffer for out-of-order rows with the schema of `empty`.
    pub(super) fn new(key: usize, empty: RecordBatch) -> OutOfOrderRows {
        OutOfOrderRows { key, read: vec![], rows: empty, keys: vec![], given: 0 }
    }

    /// Buffers rows that an ordered scan has read out of key order, to merge them in later. Nothing of their key range may have been
    /// returned yet.
    pub(super) fn push(&mut self, rows: &RecordBatch) -> Result<(), ScanError> {
        self.read.push(compact(rows)?);
        Ok(())
    }

    /// Returns the number of out-of-order rows that an ordered scan has buffered.
    pub(super) fn len(&self) -> usize {
        self.keys.len() - self.given + self.read.iter().map(RecordBatch::num_rows).sum::<usize>()
    }

    /// Merges a sorted batch, which may be packed, with the buffered rows whose keys are below its last key.
    pub(super) fn merged_with(&mut self, batch: &RecordBatch) -> Result<RecordBatch, ScanError> {
        self.sort()?;
        let (keys, rows) = (Keys::known(batch.column(self.key))?, batch.num_rows());
        let last = rows.checked_sub(1).map(|row| keys.at(row));
        let end = last.map_or(self.given, |last| self.given + self.keys[self.given..].partition_point(|key| *key < last));
        if end == self.given {
            return Ok(batch.clone());
        }
        let (runs, strays) = (runs(&keys, rows, &self.keys[self.given..end]), self.rows.slice(self.given, end - self.given));
        self.given = end;
        let mut columns = Vec::with_capacity(batch.num_columns());
        for (in_order, of_strays) in batch.columns().iter().zip(strays.columns()) {
            columns.push(spliced(&in_one_form(in_order, of_strays)?, &runs, rows + strays.num_rows())?);
        }
        let keeps_types = columns.iter().zip(batch.columns()).all(|(merged, in_order)| merged.data_type() == in_order.data_type());
        Ok(RecordBatch::try_new(if keeps_types { batch.schema() } else { packed_schema(&columns) }, columns)?)
    }

    /// Takes all remaining buffered rows, in key order.
    pub(super) fn rest(&mut self) -> Result<RecordBatch, ScanError> {
        self.sort()?;
        let rest = self.rows.slice(self.given, self.keys.len() - self.given);
        *self = OutOfOrderRows::new(self.key, RecordBatch::new_empty(rest.schema()));
        Ok(rest)
    }

    /// Merges the rows that a scan has newly read out of key order into its sorted buffer. The sort exploits the ascending runs that they
    /// arrive in.
    fn sort(&mut self) -> Result<(), ScanError> {
        if self.read.is_empty() {
            return Ok(());
        }
        let rest = self.rows.slice(self.given, self.keys.len() - self.given);
        let all = compact(&concat_batches(&self.rows.schema(), [&rest].into_iter().chain(&self.read))?)?;
        let keys = Keys::known(all.column(self.key))?.widened();
        let mut order: Vec<(i64, u32)> = keys.iter().copied().zip(0..).collect();
        order.sort();
        self.rows = take_record_batch(&all, &UInt32Array::from_iter_values(order.iter().map(|(_, position)| *position)))?;
        self.keys = order.into_iter().map(|(key, _)| key).collect();
        self.given = 0;
        self.read.clear();
        Ok(())
    }
}

/// The index of the in-order batch among the two sources of a merge. The other source is the buffered out-of-order rows.
const BATCH: usize = 0;
const STRAYS: usize = 1;

/// A range of consecutive rows from one of two merged sources.
struct Run {
    of: usize,
    rows: Range<usize>,
}

/// Computes the runs that interleave a batch with out-of-order rows, given the keys of both. The latter are all below the batch's last key,
/// and follow the batch's rows with the same key.
fn runs(keys: &Keys<'_>, rows: usize, strays: &[i64]) -> Vec<Run> {
    let mut runs = Vec::with_capacity(2 * strays.len() + 1);
    let (mut at, mut next) = (0, 0);
    for equal in strays.chunk_by(|one, other| one == other) {
        // Each search covers the whole batch, so that it does not wait for the one before.
        let upto = keys.below(equal[0] + 1);
        if upto > at {
            runs.push(Run { of: BATCH, rows: at..upto });
        }
        runs.push(Run { of: STRAYS, rows: next..next + equal.len() });
        (at, next) = (upto, next + equal.len());
    }
    runs.push(Run { of: BATCH, rows: at..rows });
    runs
}

/// Gives one type to a batch's column, which may be packed, and to the same column of out-of-order rows, which is not.
fn in_one_form(in_order: &ArrayRef, strays: &ArrayRef) -> Result<[ArrayRef; 2], ArrowError> {
    let stored = in_order.data_type();
    if stored.is_integer() && stored != strays.data_type() {
        let narrow = pack(strays.clone());
        if narrow.data_type().primitive_width() <= stored.primitive_width() {
            return Ok([in_order.clone(), cast(&narrow, stored)?]);
        }
    }
    Ok([unpack(in_order, strays.data_type())?, strays.clone()])
}

/// Builds a column from runs of two source columns. Most runs are short, so fixed-width values without NULLs are copied directly.
fn spliced(sources: &[ArrayRef; 2], runs: &[Run], rows: usize) -> Result<ArrayRef, ArrowError> {
    let data = sources.each_ref().map(|source| source.to_data());
    let data_type = data[BATCH].data_type();
    assert_eq!(data_type, data[STRAYS].data_type(), "all rows of a column have one type");
    let width = data_type.primitive_width().filter(|_| data.iter().all(|data| data.null_count() == 0));
    let Some(width) = width else {
        let mut spliced = MutableArrayData::new(data.iter().collect(), false, rows);
        for run in runs {
            spliced.try_extend(run.of, run.rows.start, run.rows.end)?;
        }
        return Ok(make_array(spliced.freeze()));
    };
    let values = data.each_ref().map(|data| &data.buffers()[0].as_slice()[data.offset() * width..]);
    let mut spliced = MutableBuffer::with_capacity(rows * width);
    for run in runs {
        spliced.extend_from_slice(&values[run.of][run.rows.start * width..run.rows.end * width]);
    }
    let spliced = ArrayData::try_new(data_type.clone(), rows, None, 0, vec![spliced.into()], vec![])?;
    Ok(make_array(spliced))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Decimal128Array, Int32Array, StringViewArray};
    use arrow::datatypes::DataType;

    use super::*;

    /// Builds rows of a key, a numeric and a text.
    fn rows(keys: &[i32], number: &dyn Fn(i32) -> Option<i128>) -> Result<RecordBatch, ArrowError> {
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from(keys.to_vec())),
            Arc::new(keys.iter().map(|key| number(*key)).collect::<Decimal128Array>()),
            Arc::new(keys.iter().map(|key| Some(format!("v{}", key % 7))).collect::<StringViewArray>()),
        ];
        RecordBatch::try_new(packed_schema(&columns), columns)
    }

    #[test]
    fn numbers_stay_packed_if_the_strays_fit() -> Result<(), ScanError> {
        let (in_order, strays): (Vec<i32>, _) = ((0..2000).map(|row| 2 * row).collect(), [901, -1, 3, 903, 3997]);
        let mut all = [in_order.as_slice(), strays.as_slice()].concat();
        all.sort_unstable();
        let wide = DataType::Decimal128(38, 10);
        let cases = [
            (Some(-3), DataType::Int16),
            (Some(32_767), DataType::Int16),
            (None, DataType::Int16),
            (Some(32_768), wide.clone()),
            (Some(1_i128 << 70), wide),
        ];
        for (of_strays, merged_type) in cases {
            let number = |key: i32| if key % 2 == 0 { Some(i128::from(key)) } else { of_strays };
            let expected = rows(&all, &number)?;
            let mut buffer = OutOfOrderRows::new(0, RecordBatch::new_empty(expected.schema()));
            buffer.push(&rows(&strays, &number)?)?;
            let packed: Vec<ArrayRef> = rows(&in_order, &number)?.columns().iter().cloned().map(pack).collect();
            let packed = RecordBatch::try_new(packed_schema(&packed), packed)?;
            let mut done = 0;
            for half in [packed.slice(0, 1000), packed.slice(1000, 1000)] {
                let merged = buffer.merged_with(&half)?;
                assert_eq!(merged.column(0).data_type(), &DataType::Int16);
                assert_eq!(merged.column(1).data_type(), &merged_type);
                for (found, wanted) in merged.columns().iter().zip(expected.columns()) {
                    assert_eq!(&unpack(found, wanted.data_type())?, &wanted.slice(done, merged.num_rows()));
                }
                done += merged.num_rows();
            }
            assert_eq!((done, buffer.len()), (all.len(), 0));
        }
        Ok(())
    }
}
