//! Window functions over the sorted rows of a buffer.

use std::ops::Range;

use quire_kit::cancel;

use super::{Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::aggregates::AggregateState;
use crate::program::code::{WindowCode, WindowFunction};
use crate::program::expr::Frame;

impl Machine<'_> {
    pub(super) fn window(&mut self, window: &WindowCode) -> Result<()> {
        let all = 0..self.buffers[window.buffer].rows.len();
        for partition in self.equal_rows(window.buffer, all, &window.partition) {
            self.window_partition(window, partition)?;
        }
        Ok(())
    }

    fn window_partition(&mut self, window: &WindowCode, partition: Range<usize>) -> Result<()> {
        let (first, mut state) = (partition.start, AggregateState::default());
        for (groups_before, peers) in self.equal_rows(window.buffer, partition, &window.order).into_iter().enumerate() {
            let total = self.aggregate_peers(window, &mut state, peers.clone())?;
            self.hold_in(window.buffer, total.heap_bytes())?;
            for at in peers.clone() {
                self.buffers[window.buffer].rows.row_mut(at)[window.result] = match window.function {
                    WindowFunction::RowNumber => RowValue::Int((at - first + 1) as i64),
                    WindowFunction::Rank => RowValue::Int((peers.start - first + 1) as i64),
                    WindowFunction::DenseRank => RowValue::Int((groups_before + 1) as i64),
                    WindowFunction::Aggregate(_) => total.clone(),
                };
            }
        }
        Ok(())
    }

    /// Adds a group of peer rows to a window's aggregate and returns its running value. Returns NULL if the function is not an aggregate.
    fn aggregate_peers(&mut self, window: &WindowCode, state: &mut AggregateState, peers: Range<usize>) -> Result<RowValue> {
        let WindowFunction::Aggregate(aggregate) = &window.function else { return Ok(RowValue::Null) };
        for at in peers {
            cancel::check()?;
            let row = self.buffers[window.buffer].rows.row(at);
            let bytes = aggregate.add(state, &Frame::new(&self.context.cell, row, self.inputs.parameters))?;
            self.hold_in(window.buffer, bytes)?;
        }
        aggregate.finish(state.clone(), &Frame::new(&self.context.cell, &[], &[]))
    }

    /// Splits a range of rows wherever these columns change.
    fn equal_rows(&self, buffer: usize, range: Range<usize>, columns: &Range<usize>) -> Vec<Range<usize>> {
        let (rows, mut parts) = (&self.buffers[buffer].rows, Vec::<Range<usize>>::new());
        for at in range {
            match parts.last_mut() {
                Some(last) if rows.row(last.start)[columns.clone()] == rows.row(at)[columns.clone()] => last.end += 1,
                _ => parts.push(at..at + 1),
            }
        }
        parts
    }
}
