//! The buffer of one partition of a shared subplan's output: which batches are kept, and for which readers. It does no I/O.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::SpillFile;

/// How many batches a shared subplan produces ahead of its fastest reader: enough that the reader seldom waits, and few enough that a LIMIT
/// above wastes little.
const AHEAD_BATCHES: usize = 4;

/// A buffered batch of a shared subplan, in memory or in a spill file.
#[derive(Clone)]
pub(super) enum BufferedBatch {
    Memory {
        batch: RecordBatch,
        /// The memory reserved for the batch.
        bytes: usize,
    },
    /// The batch at index `place` in a spill file.
    File { file: Arc<dyn SpillFile>, place: usize },
}

/// The progress of one reader of a shared subplan's partition.
#[derive(Clone, Copy)]
enum Reader {
    /// A reader of a shared subplan that has not started yet, so all batches are kept for it.
    Expected,
    /// An active reader of a shared subplan, which reads the batch at this position next.
    At(usize),
    Gone,
}

/// Whether a shared subplan completed or failed in producing one partition.
enum End {
    Complete,
    Failed(Arc<DataFusionError>),
}

/// The buffered batches of one partition of a shared subplan, from the first that a reader still needs to the last produced. Positions
/// count from the first batch ever produced.
pub(super) struct Batches {
    kept: VecDeque<BufferedBatch>,
    /// The number of batches that were discarded before those in `kept`.
    dropped: usize,
    readers: Vec<Reader>,
    end: Option<End>,
}

impl Batches {
    pub(super) fn new(readers: usize) -> Batches {
        Batches { kept: VecDeque::new(), dropped: 0, readers: vec![Reader::Expected; readers], end: None }
    }

    /// Marks a reader of a shared subplan as started. Returns false if it had started before.
    pub(super) fn begin(&mut self, reader: usize) -> bool {
        let expected = matches!(self.readers[reader], Reader::Expected);
        if expected {
            self.readers[reader] = Reader::At(0);
        }
        expected
    }

    /// Records that a reader has consumed all batches before `position`. Returns the bytes of memory freed.
    pub(super) fn advance(&mut self, reader: usize, position: usize) -> usize {
        self.readers[reader] = Reader::At(position);
        self.drop_read()
    }

    /// Records that a reader needs no more batches. Returns the bytes of memory freed.
    pub(super) fn leave(&mut self, reader: usize) -> usize {
        self.readers[reader] = Reader::Gone;
        self.drop_read()
    }

    fn drop_read(&mut self) -> usize {
        let needed = self.readers.iter().map(|reader| match reader {
            Reader::Expected => 0,
            Reader::At(position) => *position,
            Reader::Gone => usize::MAX,
        });
        let needed = needed.min().unwrap_or(usize::MAX);
        let mut freed = 0;
        while self.dropped < needed
            && let Some(kept) = self.kept.pop_front()
        {
            self.dropped += 1;
            if let BufferedBatch::Memory { bytes, .. } = kept {
                freed += bytes;
            }
        }
        freed
    }

    /// Returns the number of batches that a shared subplan's partition has produced so far, including those already dropped from the
    /// buffer.
    fn made(&self) -> usize {
        self.dropped + self.kept.len()
    }

    /// Whether a reader at `position` can proceed, because its batch exists or the stream has ended.
    pub(super) fn ready(&self, position: usize) -> bool {
        position < self.made() || self.end.is_some()
    }

    /// Returns the batch at `position`, which must still be buffered, or `None` after the last batch.
    pub(super) fn at(&self, position: usize) -> Result<Option<BufferedBatch>> {
        assert!(position >= self.dropped, "a batch is kept until its last reader has it");
        match (self.kept.get(position - self.dropped), &self.end) {
            (Some(kept), _) => Ok(Some(kept.clone())),
            (None, Some(End::Failed(error))) => Err(DataFusionError::Shared(error.clone())),
            (None, _) => Ok(None),
        }
    }

    /// Whether any reader of a shared subplan's partition is active.
    pub(super) fn is_read(&self) -> bool {
        self.readers.iter().any(|reader| matches!(reader, Reader::At(_)))
    }

    /// Whether all readers have left, so that no more batches will be read.
    pub(super) fn is_abandoned(&self) -> bool {
        self.readers.iter().all(|reader| matches!(reader, Reader::Gone))
    }

    /// Whether the next batch should be produced now, because a reader is about to need it. A waiting reader always gets the next batch, so
    /// readers wait no more than with inputs of their own.
    pub(super) fn is_wanted(&self) -> bool {
        let made = self.made();
        self.readers.iter().any(|reader| matches!(reader, Reader::At(position) if position + AHEAD_BATCHES > made))
    }

    /// Appends a batch to the buffer. Returns the bytes of memory freed, for instance if all readers have left.
    pub(super) fn push(&mut self, kept: BufferedBatch) -> usize {
        self.kept.push_back(kept);
        self.drop_read()
    }

    /// Returns the position of the first batch in memory, and all batches in memory, which are the latest ones.
    pub(super) fn in_memory(&self) -> (usize, Vec<RecordBatch>) {
        let in_memory = self.kept.iter().filter_map(|kept| match kept {
            BufferedBatch::Memory { batch, .. } => Some(batch.clone()),
            BufferedBatch::File { .. } => None,
        });
        let in_memory: Vec<RecordBatch> = in_memory.collect();
        (self.made() - in_memory.len(), in_memory)
    }

    /// Records that the batches from `first` on, and one new batch, were spilled to `file`. Returns the bytes of memory freed.
    pub(super) fn moved(&mut self, first: usize, file: &Arc<dyn SpillFile>) -> usize {
        let mut freed = 0;
        for position in first.max(self.dropped)..self.made() {
            let in_file = BufferedBatch::File { file: file.clone(), place: position - first };
            if let BufferedBatch::Memory { bytes, .. } = std::mem::replace(&mut self.kept[position - self.dropped], in_file) {
                freed += bytes;
            }
        }
        let place = self.made() - first;
        freed + self.push(BufferedBatch::File { file: file.clone(), place })
    }

    /// Marks the stream as complete or failed. Only the first call counts.
    pub(super) fn finish(&mut self, result: Result<()>) {
        if self.end.is_none() {
            self.end = Some(match result {
                Ok(()) => End::Complete,
                Err(error) => End::Failed(Arc::new(error)),
            });
        }
    }
}
