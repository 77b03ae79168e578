//! Window functions over the sorted rows of a buffer.

use std::ops::Range;

use quire_kit::cancel;

use super::{Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::aggregates::{AggregateState, RowAggregate};
use crate::program::code::{FrameEnd, ShiftCode, WindowCode, WindowFunction};
use crate::program::expr::Frame;

impl Machine<'_> {
    pub(super) fn window(&mut self, window: &WindowCode) -> Result<()> {
        let all = 0..self.buffers[window.buffer].rows.len();
        for partition in self.equal_rows(window.buffer, all, &window.partition) {
            match &window.function {
                WindowFunction::RowNumber => self.number_rows(window, partition, |row, _, _| row),
                WindowFunction::Rank => self.number_rows(window, partition, |_, first_peer, _| first_peer),
                WindowFunction::DenseRank => self.number_rows(window, partition, |_, _, group| group),
                WindowFunction::Aggregate(aggregate, end) => self.aggregate_frames(window, partition, aggregate, *end)?,
                WindowFunction::Shift(shift) => self.shift_rows(window, &partition, shift)?,
            }
        }
        Ok(())
    }

    /// Numbers a partition's rows from 1. `choose` picks from the positions of a row, of its first peer and of its group of peers.
    fn number_rows(&mut self, window: &WindowCode, partition: Range<usize>, choose: fn(usize, usize, usize) -> usize) {
        let first = partition.start;
        for (group, peers) in self.equal_rows(window.buffer, partition, &window.order).into_iter().enumerate() {
            for at in peers.clone() {
                let position = choose(at - first, peers.start - first, group);
                self.buffers[window.buffer].rows.row_mut(at)[window.result] = RowValue::Int(position as i64 + 1);
            }
        }
    }

    /// Computes a running aggregate over a partition. It is read once for all rows that have the same frame.
    fn aggregate_frames(&mut self, window: &WindowCode, partition: Range<usize>, aggregate: &RowAggregate, end: FrameEnd) -> Result<()> {
        let groups: Vec<Range<usize>> = match end {
            FrameEnd::CurrentRow => partition.map(|at| at..at + 1).collect(),
            FrameEnd::LastPeer => self.equal_rows(window.buffer, partition, &window.order),
            FrameEnd::LastRow => vec![partition],
        };
        let mut state = AggregateState::default();
        for group in groups {
            for at in group.clone() {
                cancel::check()?;
                let bytes = aggregate.add(&mut state, &self.frame_at(window.buffer, at))?;
                self.hold_in(window.buffer, bytes)?;
            }
            let total = aggregate.finish(state.clone(), &Frame::new(&self.context.cell, &[], &[]))?;
            self.hold_in(window.buffer, total.heap_bytes())?;
            for at in group {
                self.buffers[window.buffer].rows.row_mut(at)[window.result] = total.clone();
            }
        }
        Ok(())
    }

    /// Computes `lag` or `lead`. The offset and the default come from the current row, and a NULL offset gives NULL.
    fn shift_rows(&mut self, window: &WindowCode, partition: &Range<usize>, shift: &ShiftCode) -> Result<()> {
        for at in partition.clone() {
            cancel::check()?;
            let current = self.frame_at(window.buffer, at);
            let value = match shift.offset.evaluate(&current)?.as_int() {
                None => RowValue::Null,
                Some(offset) => {
                    let other = if shift.is_backward { (at as i64).saturating_sub(offset) } else { (at as i64).saturating_add(offset) };
                    match usize::try_from(other) {
                        Ok(other) if partition.contains(&other) => shift.value.evaluate(&self.frame_at(window.buffer, other))?,
                        _ => shift.default.evaluate(&current)?,
                    }
                }
            };
            self.hold_in(window.buffer, value.heap_bytes())?;
            self.buffers[window.buffer].rows.row_mut(at)[window.result] = value;
        }
        Ok(())
    }

    fn frame_at(&self, buffer: usize, at: usize) -> Frame<'_> {
        Frame::new(&self.context.cell, self.buffers[buffer].rows.row(at), self.inputs.parameters)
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
