//! The build side of a hash join in memory: its rows, their index by key, and which of them have had a match.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::compute::concat;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use quire_types::bytes_of;

use super::Join;
use super::keys::evaluated;
use super::table::{NONE, Table};

/// The buffered rows of a join's left input, or of a part of that input, indexed by key.
pub(super) struct BuildSide {
    pub(super) rows: RecordBatch,
    pub(super) keys: Vec<ArrayRef>,
    pub(super) table: Arc<Table>,
    /// Whether each row has had a match. It is empty unless the join [returns build rows at its end](Join::ends_with_build_rows).
    pub(super) matched: Vec<AtomicBool>,
    /// For each row, a later row of its chain or `NONE`, such that all rows in between have had a match. It is empty unless the join needs
    /// only one match for each build row, and has to walk chains for that.
    skips: Vec<AtomicU32>,
    /// The number of partitions that have not finished probing these rows. It matters only if the join ends with build rows.
    pub(super) probing: AtomicUsize,
    pub(super) memory: MemoryReservation,
}

impl BuildSide {
    /// Indexes rows for so many probing partitions. It adds the index to `memory`, and takes that memory over unless it is denied.
    pub(super) fn new(join: &Join, rows: RecordBatch, probing: usize, memory: &mut MemoryReservation) -> Result<BuildSide> {
        let keys = evaluated(&join.build_keys, &rows)?;
        let table = Arc::new(Table::new(&keys, join.equality, memory)?);
        let flags = if join.ends_with_build_rows() { rows.num_rows() } else { 0 };
        let skips = if join.tests_build_rows() && !table.is_unique() && !join.needs_first_match_only() { flags } else { 0 };
        memory.try_grow(flags + skips * size_of::<u32>())?;
        Ok(BuildSide {
            matched: (0..flags).map(|_| AtomicBool::new(false)).collect(),
            skips: (0..skips).map(|row| AtomicU32::new(table.next(row as u32))).collect(),
            rows,
            keys,
            table,
            probing: AtomicUsize::new(probing),
            memory: memory.take(),
        })
    }

    /// Returns the first row of a chain, from `row` on, that may need another match, or `NONE`. Later calls pass over the same rows in one
    /// step, so repeated keys take linear time.
    #[inline]
    pub(super) fn next_wanted(&self, row: u32) -> u32 {
        if self.skips.is_empty() {
            return row;
        }
        let mut wanted = row;
        while wanted != NONE && self.matched[wanted as usize].load(Ordering::Relaxed) {
            wanted = self.skips[wanted as usize].load(Ordering::Relaxed);
        }
        let mut passed = row;
        while passed < wanted {
            let skip = &self.skips[passed as usize];
            passed = skip.load(Ordering::Relaxed);
            if passed < wanted {
                skip.store(wanted, Ordering::Relaxed);
            }
        }
        wanted
    }
}

/// Returns the most memory that [`concatenated`] needs beyond the `held` bytes of the batches.
pub(super) fn bytes_to_concatenate(batches: &[RecordBatch], held: usize) -> usize {
    let [first, _, ..] = batches else { return 0 };
    let copied = |column: &ArrayRef| match column.data_type() {
        DataType::Utf8View | DataType::BinaryView => column.len() * size_of::<u128>(),
        _ => bytes_of(column),
    };
    let columns: Vec<usize> = (0..first.num_columns()).map(|at| batches.iter().map(|batch| copied(batch.column(at))).sum()).collect();
    // Batches that share their buffers take less than their copy.
    columns.iter().sum::<usize>().saturating_sub(held) + columns.iter().max().unwrap_or(&0)
}

/// Concatenates batches, and frees each of their columns as soon as it is copied.
pub(super) fn concatenated(schema: &SchemaRef, batches: Vec<RecordBatch>) -> Result<RecordBatch> {
    if batches.is_empty() {
        return Ok(RecordBatch::new_empty(schema.clone()));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batches.iter().map(RecordBatch::num_rows).sum()));
    let parts: Vec<Vec<ArrayRef>> =
        (0..schema.fields().len()).map(|at| batches.iter().map(|batch| batch.column(at).clone()).collect()).collect();
    drop(batches);
    let columns = parts.into_iter().map(|parts| concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns.collect::<Result<_, _>>()?, &options)?)
}
