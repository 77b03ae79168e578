//! Merges the out-of-order rows (strays) of an ordered scan with the rows that are stored in key order.
//!
//! A stream reads the strays of its key range into memory and sorts them before it reads the other rows. Each batch is then merged with the
//! strays whose keys are below its last key. Strays are few, so most of the work is a copy of the batch.

use std::ops::Range;

use arrow::array::{Array, ArrayData, ArrayRef, MutableArrayData, UInt32Array, make_array};
use arrow::buffer::MutableBuffer;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_types::compact;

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

    /// Merges a sorted batch with the buffered rows whose keys are below its last key.
    pub(super) fn merged_with(&mut self, batch: &RecordBatch) -> Result<RecordBatch, ScanError> {
        self.sort()?;
        let keys = Keys::known(batch.column(self.key))?.widened();
        let last = keys.last().copied();
        let end = last.map_or(self.given, |last| self.given + self.keys[self.given..].partition_point(|key| *key < last));
        if end == self.given {
            return Ok(batch.clone());
        }
        let runs = self.runs(&keys, end);
        self.given = end;
        let rows = runs.iter().map(|run| run.rows.len()).sum();
        let columns = batch.columns().iter().zip(self.rows.columns()).map(|(batch, strays)| spliced([batch, strays], &runs, rows));
        Ok(RecordBatch::try_new(batch.schema(), columns.collect::<Result<_, _>>()?)?)
    }

    /// Computes the runs that interleave a batch with these keys and the buffered rows before `end`. A buffered row follows the batch's
    /// rows with the same key.
    fn runs(&self, keys: &[i64], end: usize) -> Vec<Run> {
        let mut runs = Vec::with_capacity(2 * (end - self.given) + 1);
        let mut next = self.given;
        let (mut at, below) = (0, keys.len());
        while at < below {
            let strays = self.keys[next..end].iter().take_while(|stray| **stray < keys[at]).count();
            if strays > 0 {
                runs.push(Run { of: STRAYS, rows: next..next + strays });
                next += strays;
            }
            let upto = match self.keys[next..end].first() {
                Some(stray) => at + not_above(&keys[at..below], *stray),
                None => below,
            };
            runs.push(Run { of: BATCH, rows: at..upto });
            at = upto;
        }
        runs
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

/// Counts the ascending `keys` that are at most `bound`. There are usually few, so the search gallops from the start.
fn not_above(keys: &[i64], bound: i64) -> usize {
    let mut reach = 8;
    while reach < keys.len() && keys[reach - 1] <= bound {
        reach *= 2;
    }
    let known = reach / 2;
    match keys.get(known - 1) {
        Some(key) if *key <= bound => known + keys[known..reach.min(keys.len())].partition_point(|key| *key <= bound),
        _ => keys[..known.min(keys.len())].partition_point(|key| *key <= bound),
    }
}

/// Builds a column from runs of two source columns. Most runs are short, so fixed-width values without NULLs are copied directly.
fn spliced(sources: [&ArrayRef; 2], runs: &[Run], rows: usize) -> Result<ArrayRef, ArrowError> {
    let data = sources.map(|source| source.to_data());
    let data_type = data[BATCH].data_type();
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
