//! The calls that DataFusion evaluates for a whole partition at once. Only the columns that a call reads, of one partition, must fit in memory.

use std::ops::Range;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::window::WindowExpr;
use quire_types::{bytes_of, bytes_of_rows, concatenated, rows_with_few_buffers};

use super::backlog::Backlog;
use super::frames::RowPosition;
use crate::sort::check_cancelled;

/// The number of copies of a partition that are in memory while its batches are concatenated or its results are computed.
const COPIES: usize = 2;

#[derive(Default)]
pub(super) struct ByPartition {
    /// A window function's results for all rows of the current partition.
    results: Option<ArrayRef>,
    bytes: usize,
}

impl ByPartition {
    pub(super) fn size(&self) -> usize {
        self.bytes
    }

    /// Computes a window function for the rows in `places`, whose partitions must be complete. `arguments` has the columns of the window's
    /// input.
    pub(super) fn evaluate(
        &mut self,
        call: &dyn WindowExpr,
        places: &[RowPosition],
        arguments: &mut Backlog,
        reserved: &MemoryReservation,
    ) -> Result<ArrayRef> {
        let mut parts = vec![];
        for places in places.chunk_by(|one, next| one.partition == next.partition) {
            let RowPosition { row, partition, .. } = &places[0];
            if *row == partition.start {
                let results = call.evaluate(&gathered(partition.clone(), arguments, reserved)?)?;
                arguments.release_before(partition.end, None);
                (self.bytes, self.results) = (bytes_of(&results), Some(results));
            }
            let results = self.results.as_ref().expect("the first row of a partition computes its results");
            parts.push(results.slice(row - partition.start, places.len()));
        }
        Ok(concatenated(&parts)?)
    }
}

fn gathered(mut rows: Range<usize>, arguments: &mut Backlog, reserved: &MemoryReservation) -> Result<RecordBatch> {
    let mut parts: Vec<RecordBatch> = vec![];
    while !rows.is_empty() {
        check_cancelled()?;
        let part = arguments.first_of(rows.clone())?;
        rows.start += part.num_rows();
        if parts.is_empty() && rows.is_empty() {
            return Ok(part);
        }
        reserved.try_grow(COPIES * bytes_of_rows(&part))?;
        parts.push(part);
    }
    Ok(rows_with_few_buffers(&concat_batches(parts[0].schema_ref(), &parts)?)?)
}
