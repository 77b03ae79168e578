//! The values of a function's argument that frames can still reach, and the functions that pick one of them.

use std::collections::VecDeque;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::interleave;
use datafusion::common::Result;
use quire_types::bytes_of;

use super::frames::{Bound, Frame, Place};
use crate::sort::unshared;

/// The argument's values for one batch.
pub(super) struct Chunk {
    pub(super) rows: Range<usize>,
    pub(super) values: ArrayRef,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Argument {
    chunks: VecDeque<Chunk>,
    received: usize,
    bytes: usize,
}

impl Argument {
    pub(super) fn push(&mut self, values: ArrayRef) {
        let (rows, bytes) = (self.received..self.received + values.len(), bytes_of(&values));
        self.received = rows.end;
        self.bytes += bytes;
        self.chunks.push_back(Chunk { rows, values, bytes });
    }

    pub(super) fn size(&self) -> usize {
        self.bytes
    }

    pub(super) fn chunk_of(&self, row: usize) -> &Chunk {
        let chunk = &self.chunks[self.chunks.partition_point(|chunk| chunk.rows.end <= row)];
        assert!(chunk.rows.start <= row, "a frame reaches a row that was released");
        chunk
    }

    /// Drops the chunks before `row`, except the one with the row `pinned`.
    pub(super) fn release_before(&mut self, row: usize, pinned: Option<usize>) {
        let mut at = 0;
        while let Some(chunk) = self.chunks.get(at).filter(|chunk| chunk.rows.end <= row) {
            if pinned.is_some_and(|pinned| chunk.rows.contains(&pinned)) {
                at += 1;
            } else {
                self.bytes -= chunk.bytes;
                self.chunks.remove(at);
            }
        }
    }

    /// The first or the last value of each row's frame.
    pub(super) fn pick(&mut self, frame: Frame, places: &[Place], is_first: bool, default: &ArrayRef) -> Result<ArrayRef> {
        let mut sources: Vec<&dyn Array> = vec![default.as_ref()];
        let (mut picks, mut source_rows) = (Vec::with_capacity(places.len()), 0..0);
        for place in places {
            let rows = frame.rows(place);
            if rows.is_empty() {
                picks.push((0, 0));
                continue;
            }
            let row = if is_first { rows.start } else { rows.end - 1 };
            if row >= source_rows.end {
                let chunk = self.chunk_of(row);
                sources.push(chunk.values.as_ref());
                source_rows = chunk.rows.clone();
            }
            picks.push((sources.len() - 1, row - source_rows.start));
        }
        let picked = RecordBatch::try_from_iter([("picked", interleave(&sources, &picks)?)])?;
        if let Some(last) = places.last() {
            let bound = if is_first { frame.start } else { frame.end };
            let reach = if let Bound::Rows(distance) = bound { distance.min(0) } else { 0 };
            // Later frames may begin at the same row, however far back that is.
            self.release_before((last.row + 1).saturating_add_signed(reach), is_first.then_some(frame.rows(last).start));
        }
        Ok(unshared(picked)?.column(0).clone())
    }
}
