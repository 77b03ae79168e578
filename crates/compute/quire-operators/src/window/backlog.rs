//! The batches that a window still needs, by the numbers of their rows. Each batch is in memory or in a spill file.

use std::collections::VecDeque;
use std::ops::Range;

use arrow::array::RecordBatch;
use datafusion::common::Result;
use quire_types::bytes_of_rows;

use crate::spill::{Spill, SpilledBatch};

#[derive(Default)]
pub(super) struct Backlog {
    /// The buffered batches in row order. Spilled batches come before those in memory.
    chunks: VecDeque<Chunk>,
    received: usize,
    bytes_in_memory: usize,
    /// The spilled batch that was read last, with the number of its first row.
    read_back: Option<(usize, RecordBatch)>,
}

struct Chunk {
    rows: Range<usize>,
    stored: BacklogBatch,
}

enum BacklogBatch {
    Memory { batch: RecordBatch, bytes: usize },
    File(SpilledBatch),
}

impl Backlog {
    pub(super) fn push(&mut self, batch: RecordBatch) {
        let (rows, bytes) = (self.received..self.received + batch.num_rows(), bytes_of_rows(&batch));
        self.received = rows.end;
        self.bytes_in_memory += bytes;
        self.chunks.push_back(Chunk { rows, stored: BacklogBatch::Memory { batch, bytes } });
    }

    pub(super) fn bytes_in_memory(&self) -> usize {
        self.bytes_in_memory
    }

    /// Returns the number of the row after the first buffered batch, or `None` if no batch is buffered.
    pub(super) fn first_end(&self) -> Option<usize> {
        self.chunks.front().map(|chunk| chunk.rows.end)
    }

    /// Returns the batch that contains `row`, with the range of its row numbers. A spilled batch is read back.
    pub(super) fn batch_of(&mut self, row: usize) -> Result<(Range<usize>, &RecordBatch)> {
        let Chunk { rows, stored } = &self.chunks[self.chunks.partition_point(|chunk| chunk.rows.end <= row)];
        assert!(rows.start <= row, "a frame reaches a row that was released");
        let batch = match stored {
            BacklogBatch::Memory { batch, .. } => batch,
            BacklogBatch::File(spilled) => {
                let batch = match self.read_back.take() {
                    Some((first, batch)) if first == rows.start => batch,
                    _ => spilled.read()?,
                };
                &self.read_back.insert((rows.start, batch)).1
            }
        };
        Ok((rows.clone(), batch))
    }

    /// Returns the longest prefix of the `wanted` rows that lies in a single batch.
    pub(super) fn first_of(&mut self, wanted: Range<usize>) -> Result<RecordBatch> {
        let (rows, batch) = self.batch_of(wanted.start)?;
        Ok(batch.slice(wanted.start - rows.start, wanted.end.min(rows.end) - wanted.start))
    }

    /// Drops the batches before `row`, except the one with the row `pinned`.
    pub(super) fn release_before(&mut self, row: usize, pinned: Option<usize>) {
        let mut at = 0;
        while let Some(chunk) = self.chunks.get(at).filter(|chunk| chunk.rows.end <= row) {
            if pinned.is_some_and(|pinned| chunk.rows.contains(&pinned)) {
                at += 1;
                continue;
            }
            match chunk.stored {
                BacklogBatch::Memory { bytes, .. } => self.bytes_in_memory -= bytes,
                BacklogBatch::File(_) => drop(self.read_back.take_if(|(first, _)| *first == chunk.rows.start)),
            }
            self.chunks.remove(at);
        }
    }

    /// Spills all buffered batches to disk.
    pub(super) fn spill(&mut self, spill: &Spill) -> Result<()> {
        let spilled = self.chunks.partition_point(|chunk| matches!(chunk.stored, BacklogBatch::File(_)));
        for chunk in self.chunks.range_mut(spilled..) {
            if let BacklogBatch::Memory { batch, bytes } = &chunk.stored {
                let spilled = spill.write(batch)?;
                self.bytes_in_memory -= bytes;
                chunk.stored = BacklogBatch::File(spilled);
            }
        }
        Ok(())
    }
}
