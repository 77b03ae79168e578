//! Finds the boundaries of partitions, peer groups and frames in sorted rows. Rows are numbered across all batches.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::distinct;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::PhysicalExpr;

/// The start or end of a window frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bound {
    Partition,
    Peers,
    /// An offset in rows from the current row. A negative offset means preceding rows.
    Rows(isize),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    pub(super) start: Bound,
    pub(super) end: Bound,
}

impl Frame {
    pub(super) const PARTITION: Frame = Frame { start: Bound::Partition, end: Bound::Partition };

    /// Converts DataFusion's window frame. Returns `None` for RANGE and GROUPS with an offset, and for a frame that ends before it begins.
    pub(super) fn of(frame: &WindowFrame) -> Option<Frame> {
        let rows = |distance: &ScalarValue| match (frame.units, distance) {
            (WindowFrameUnits::Rows, ScalarValue::UInt64(Some(rows))) => isize::try_from(*rows).ok(),
            _ => None,
        };
        let bound = |bound: &WindowFrameBound, is_start: bool| match bound {
            WindowFrameBound::CurrentRow if frame.units == WindowFrameUnits::Rows => Some(Bound::Rows(0)),
            WindowFrameBound::CurrentRow => Some(Bound::Peers),
            WindowFrameBound::Preceding(distance) if distance.is_null() => is_start.then_some(Bound::Partition),
            WindowFrameBound::Following(distance) if distance.is_null() => (!is_start).then_some(Bound::Partition),
            WindowFrameBound::Preceding(distance) => rows(distance).map(|rows| Bound::Rows(-rows)),
            WindowFrameBound::Following(distance) => rows(distance).map(Bound::Rows),
        };
        match (bound(&frame.start_bound, true)?, bound(&frame.end_bound, false)?) {
            (Bound::Rows(start), Bound::Rows(end)) if start > end => None,
            (start, end) => Some(Frame { start, end }),
        }
    }

    pub(super) fn of_one_row(distance: isize) -> Frame {
        Frame { start: Bound::Rows(distance), end: Bound::Rows(distance) }
    }

    /// Returns the range of rows in a row's frame. Neither end moves back from one row to the next.
    #[inline]
    pub(super) fn rows(self, place: &RowPosition) -> Range<usize> {
        let RowPosition { row, partition, peers } = place;
        let start = match self.start {
            Bound::Partition => partition.start,
            Bound::Peers => peers.start,
            Bound::Rows(distance) => row.saturating_add_signed(distance).clamp(partition.start, partition.end),
        };
        let end = match self.end {
            Bound::Partition => partition.end,
            Bound::Peers => peers.end,
            Bound::Rows(distance) => (row + 1).saturating_add_signed(distance).clamp(partition.start, partition.end),
        };
        start..end
    }
}

/// A row's number with the ranges of its partition and its peer group, as far as they have been received.
pub(super) struct RowPosition {
    pub(super) row: usize,
    pub(super) partition: Range<usize>,
    pub(super) peers: Range<usize>,
}

pub(super) struct Boundaries {
    partitions: Runs,
    peers: Runs,
    received: usize,
}

impl Boundaries {
    pub(super) fn new(partition_by: Vec<Arc<dyn PhysicalExpr>>, order_by: Vec<Arc<dyn PhysicalExpr>>) -> Boundaries {
        let runs = |keys| Runs { keys, last_keys: vec![], start: 0, later_starts: VecDeque::new() };
        Boundaries { partitions: runs(partition_by), peers: runs(order_by), received: 0 }
    }

    /// Records the partition and peer boundaries in the next batch, which must not be empty.
    pub(super) fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        let others = batch.num_rows() - 1;
        // These tell whether the first row and each other row differ from the row before. A new partition begins new peers, too.
        let (mut first_differs, mut others_differ) = (false, BooleanBuffer::new_unset(others));
        for runs in [&mut self.partitions, &mut self.peers] {
            let last_keys = std::mem::take(&mut runs.last_keys);
            for (at, key) in runs.keys.iter().enumerate() {
                let key = key.evaluate(batch)?.into_array(batch.num_rows())?;
                if let Some(last) = last_keys.get(at) {
                    first_differs |= distinct(last, &key.slice(0, 1))?.value(0);
                }
                if others > 0 {
                    others_differ |= distinct(&key.slice(0, others), &key.slice(1, others))?.values();
                }
                runs.last_keys.push(key.slice(others, 1));
            }
            if first_differs {
                runs.later_starts.push_back(self.received);
            }
            for other in others_differ.set_indices() {
                runs.later_starts.push_back(self.received + 1 + other);
            }
        }
        self.received += batch.num_rows();
        Ok(())
    }

    /// Returns the number of rows whose window frames no later batch can extend.
    pub(super) fn complete_rows(&self, frame: Frame) -> usize {
        match frame.end {
            Bound::Partition => self.partitions.last_start(),
            Bound::Peers => self.peers.last_start(),
            Bound::Rows(distance) => self.received.saturating_sub(distance.max(0).unsigned_abs()).max(self.partitions.last_start()),
        }
    }

    /// Returns the partition and peer group of each of the next rows. The caller must ask for each row once, in order.
    pub(super) fn places(&mut self, rows: Range<usize>) -> Vec<RowPosition> {
        let mut places = Vec::with_capacity(rows.len());
        let (mut partition, mut peers) = (0..0, 0..0);
        for row in rows {
            if row >= partition.end {
                partition = self.partitions.advance(row, self.received);
            }
            if row >= peers.end {
                peers = self.peers.advance(row, self.received);
            }
            places.push(RowPosition { row, partition: partition.clone(), peers: peers.clone() });
        }
        places
    }

    pub(super) fn size(&self) -> usize {
        (self.partitions.later_starts.capacity() + self.peers.later_starts.capacity()) * size_of::<usize>()
    }
}

/// The boundaries between runs of rows with equal keys.
struct Runs {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// The keys of the last row that was received.
    last_keys: Vec<ArrayRef>,
    /// The first row of the current run of rows with equal keys.
    start: usize,
    later_starts: VecDeque<usize>,
}

impl Runs {
    fn last_start(&self) -> usize {
        self.later_starts.back().copied().unwrap_or(self.start)
    }

    /// Returns the run of equal keys that contains `row`, which must be in the current run or begin the next.
    #[inline]
    fn advance(&mut self, row: usize, received: usize) -> Range<usize> {
        if self.later_starts.front() == Some(&row) {
            self.later_starts.pop_front();
            self.start = row;
        }
        self.start..self.later_starts.front().copied().unwrap_or(received)
    }
}
