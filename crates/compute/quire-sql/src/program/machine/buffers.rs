//! The instructions that buffer rows: for sorts, groups, hash tables and WITH queries.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;

use foldhash::HashMap;
use quire_binder::tree::{Quantifier, SortKey};
use quire_error::sqlstate;
use smallvec::SmallVec;

use super::{Flow, Machine, Result, bytes_of};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::program::aggregates::{AggregateState, RowAggregate};
use crate::program::code::{Instruction, Slot};
use crate::program::expr::{Frame, RowExpr};
use crate::program::plan::Fold;

/// The number of rows passed to one call of an Arrow kernel. It is small because a call's results are counted against the memory limit only
/// after it returns.
const CHUNK_ROWS: usize = 128;

type Key = SmallVec<RowValue, 1>;
type Positions = SmallVec<usize, 2>;

#[derive(Default)]
pub(super) struct Buffer {
    pub(super) rows: ValueRows,
    /// The indices of the buffered rows that the interpreter's `Load` instruction yields, in order.
    pub(super) selected: Positions,
    /// The position, among the buffer's selected rows, of the row that the interpreter loads next.
    next: usize,
    by_key: Option<HashMap<Key, Positions>>,
    /// The aggregate states of all unfinished GROUP BY groups, group after group.
    states: VecDeque<AggregateState>,
    group: usize,
    bytes: usize,
}

impl Buffer {
    #[inline]
    pub(super) fn new(width: usize) -> Buffer {
        Buffer { rows: ValueRows::new(width), ..Buffer::default() }
    }

    /// Appends a row to the buffer of a sort, grouping, hash table or WITH query, adds it to the rows to be read back, and returns its size
    /// in bytes.
    #[inline]
    pub(super) fn push(&mut self, row: impl IntoIterator<Item = RowValue>) -> usize {
        self.selected.push(self.rows.len());
        self.rows.push(row);
        size_of::<usize>() + bytes_of(self.last())
    }

    /// Returns the rows that the `Load` instruction has yet to yield.
    pub(super) fn upcoming_rows(&self) -> impl Iterator<Item = &[RowValue]> {
        self.selected.iter().skip(self.next).map(|position| self.rows.row(*position))
    }

    fn last(&self) -> &[RowValue] {
        self.rows.row(self.rows.len() - 1)
    }

    fn find(&self, key: &[RowValue]) -> Option<&Positions> {
        self.by_key.as_ref()?.get(key)
    }

    fn sort(&mut self, keys: &[SortKey<usize>]) {
        let Buffer { rows, selected, .. } = self;
        let Some(first) = keys.first().filter(|_| selected.len() > 1) else { return };
        // Finding a text in its Arrow array takes longer than comparing it, so the first key's texts are found once.
        let mut entries: Vec<(Option<&[u8]>, usize)> = Vec::with_capacity(selected.len());
        for at in selected.iter() {
            let text = if let RowValue::Text(text) = &rows.row(*at)[first.key] { Some(text.as_bytes()) } else { None };
            entries.push((text, *at));
        }
        entries.sort_by(|(one_text, one), (other_text, other)| {
            if let (Some(one_text), Some(other_text)) = (one_text, other_text)
                && let order @ (Ordering::Less | Ordering::Greater) = one_text.cmp(other_text)
            {
                return if first.descending { order.reverse() } else { order };
            }
            let (one, other) = (rows.row(*one), rows.row(*other));
            keys.iter().map(|key| compare(&one[key.key], &other[key.key], key)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        });
        selected.iter_mut().zip(entries).for_each(|(place, (_, at))| *place = at);
    }
}

#[inline]
fn compare(one: &RowValue, other: &RowValue, key: &SortKey<usize>) -> Ordering {
    let is_reversed = if one.is_null() || other.is_null() { key.nulls_first } else { key.descending };
    if is_reversed { other.cmp(one) } else { one.cmp(other) }
}

#[inline]
fn set_slots(frame: &mut [RowValue], slots: &[Slot], row: &[RowValue]) {
    slots.iter().zip(row).for_each(|(slot, value)| frame[*slot] = value.clone());
}

impl Machine<'_> {
    pub(super) fn execute_on_buffer(&mut self, instruction: &Instruction) -> Result<Flow> {
        match instruction {
            Instruction::Clear(buffer) => self.clear(*buffer),
            Instruction::Save(buffer) => self.save(*buffer)?,
            Instruction::Load(buffer, ended) => return Ok(Flow::unless(self.load_next(*buffer), *ended)),
            Instruction::Restore(buffer) => {
                set_slots(&mut self.slots, &self.program.buffers[*buffer], self.buffers[*buffer].last());
                self.clear(*buffer);
            }
            Instruction::EvaluateAll { buffer, expr, column } => self.evaluate_all(*buffer, expr, *column)?,
            Instruction::Sort(buffer, keys) => self.buffers[*buffer].sort(keys),
            Instruction::JumpIfPeer { buffer, columns, to } => {
                let buffer = &mut self.buffers[*buffer];
                if buffer.rows.row(0)[..*columns] == buffer.last()[..*columns] {
                    return Ok(Flow::Jump(*to));
                }
                buffer.selected.pop();
            }
            Instruction::Distinct(buffer, key, seen) => match self.buffers[*buffer].find(&self.slots[key.clone()]) {
                Some(_) => return Ok(Flow::Jump(*seen)),
                None => self.add_key(*buffer, key.clone())?,
            },
            Instruction::Insert(_, key) if self.slots[key.clone()].iter().any(RowValue::is_null) => {}
            Instruction::Insert(buffer, key) => self.add_key(*buffer, key.clone()).and_then(|()| self.save(*buffer))?,
            Instruction::Probe(buffer, key) => {
                let buffer = &mut self.buffers[*buffer];
                if !key.is_empty() {
                    buffer.selected = buffer.find(&self.slots[key.clone()]).cloned().unwrap_or_default();
                }
                buffer.next = 0;
            }
            Instruction::Group(buffer, key, aggregates) => self.select_group(*buffer, key.clone(), aggregates)?,
            Instruction::Accumulate(buffer, aggregates, _) => self.accumulate(*buffer, aggregates)?,
            Instruction::Finish(buffer, aggregates, slots) => self.finish(*buffer, aggregates, slots)?,
            Instruction::Window(window) => self.window(window)?,
            Instruction::Read { buffer, position, end, slots, empty } => {
                return Ok(Flow::unless(self.read(*buffer, *position, *end, slots), *empty));
            }
            Instruction::Iterate(buffer, [from, to], ended) => {
                self.slots[*from] = std::mem::replace(&mut self.slots[*to], RowValue::Int(self.buffers[*buffer].rows.len() as i64));
                return Ok(Flow::unless(self.number(*from) < self.number(*to), *ended));
            }
            Instruction::Fold { fold, value, result, buffer, decided } => {
                return Ok(Flow::unless(self.fold(*fold, *value, *result, *buffer)?, *decided));
            }
            Instruction::Collect { buffer, result } => self.slots[*result] = RowValue::list(self.buffers[*buffer].rows.values().to_vec()),
            _ => unreachable!("`execute` has run all other instructions"),
        }
        Ok(Flow::Next)
    }

    #[inline]
    pub(super) fn hold_in(&mut self, buffer: usize, bytes: usize) -> Result<()> {
        self.buffers[buffer].bytes += bytes;
        self.hold(bytes)
    }

    fn clear(&mut self, buffer: usize) {
        let buffer = &mut self.buffers[buffer];
        self.held_bytes -= std::mem::take(&mut buffer.bytes);
        buffer.rows.truncate(0);
        buffer.selected.clear();
        buffer.states.clear();
        buffer.by_key.iter_mut().for_each(|keys| keys.clear());
        buffer.next = 0;
    }

    fn save(&mut self, buffer: usize) -> Result<()> {
        let bytes = self.buffers[buffer].push(self.program.buffers[buffer].iter().map(|slot| self.slots[*slot].clone()));
        self.hold_in(buffer, bytes)
    }

    fn load_next(&mut self, number: usize) -> bool {
        let buffer = &mut self.buffers[number];
        let Some(position) = buffer.selected.get(buffer.next) else { return false };
        set_slots(&mut self.slots, &self.program.buffers[number], buffer.rows.row(*position));
        buffer.next += 1;
        self.work += 1;
        true
    }

    fn read(&mut self, buffer: usize, position: Slot, end: Option<Slot>, slots: &[Slot]) -> bool {
        let (rows, at) = (&self.buffers[buffer].rows, self.number(position));
        if at >= end.map_or(rows.len(), |end| self.number(end)) {
            return false;
        }
        set_slots(&mut self.slots, slots, rows.row(at));
        self.slots[position] = RowValue::Int(at as i64 + 1);
        self.work += 1;
        true
    }

    /// Adds a key to a buffer's hash table, pointing at the row that will be saved next.
    fn add_key(&mut self, buffer: usize, key: Range<Slot>) -> Result<()> {
        let (Buffer { by_key, rows, .. }, key) = (&mut self.buffers[buffer], &self.slots[key]);
        by_key.get_or_insert_default().entry(key.iter().cloned().collect()).or_default().push(rows.len());
        self.hold_in(buffer, size_of::<(Key, Positions)>() + bytes_of(key))
    }

    fn evaluate_all(&mut self, buffer: usize, expr: &RowExpr, column: Option<usize>) -> Result<()> {
        for chunk in std::mem::take(&mut self.buffers[buffer].selected).chunks(CHUNK_ROWS) {
            self.note_kernel(true)?;
            let Buffer { rows, selected, .. } = &mut self.buffers[buffer];
            let frames: Vec<Frame<'_>> =
                chunk.iter().map(|at| Frame::new(&self.context.cell, rows.row(*at), self.inputs.parameters)).collect();
            let (values, mut bytes) = (expr.evaluate_all(&frames)?, 0);
            for (at, value) in chunk.iter().zip(values) {
                selected.extend((column.is_some() || value.is_true()).then_some(*at));
                if let Some(column) = column {
                    bytes += value.heap_bytes();
                    rows.row_mut(*at)[column] = value;
                }
            }
            self.hold_in(buffer, bytes)?;
        }
        Ok(())
    }

    fn select_group(&mut self, number: usize, key: Range<Slot>, aggregates: &[RowAggregate]) -> Result<()> {
        let buffer = &mut self.buffers[number];
        buffer.group = buffer.find(&self.slots[key.clone()]).map_or(buffer.rows.len(), |known| known[0]);
        if buffer.group < buffer.rows.len() {
            return Ok(());
        }
        buffer.states.extend(aggregates.iter().map(RowAggregate::start));
        if !key.is_empty() {
            self.add_key(number, key)?;
        }
        self.save(number)?;
        self.hold_in(number, aggregates.len() * size_of::<AggregateState>())
    }

    fn accumulate(&mut self, number: usize, aggregates: &[RowAggregate]) -> Result<()> {
        let (buffer, frame, mut bytes) =
            (&mut self.buffers[number], Frame::new(&self.context.cell, &self.slots, self.inputs.parameters), 0);
        for (aggregate, place) in aggregates.iter().zip(buffer.group * aggregates.len()..) {
            bytes += aggregate.add(&mut buffer.states[place], &frame)?;
        }
        self.hold_in(number, bytes)
    }

    pub(super) async fn accumulate_waiting(&mut self, buffer: usize, aggregates: &[RowAggregate]) -> Result<Flow> {
        let (mut states, first) = (std::mem::take(&mut self.buffers[buffer].states), self.buffers[buffer].group * aggregates.len());
        for (place, aggregate) in aggregates.iter().enumerate() {
            let bytes = aggregate.add_in(&mut states[first + place], self).await?;
            self.hold_in(buffer, bytes)?;
        }
        self.buffers[buffer].states = states;
        Ok(Flow::Next)
    }

    fn finish(&mut self, buffer: usize, aggregates: &[RowAggregate], slots: &[Slot]) -> Result<()> {
        for (aggregate, slot) in aggregates.iter().zip(slots) {
            let state = self.buffers[buffer].states.pop_front().expect("groups are loaded in their order");
            self.slots[*slot] = aggregate.finish(state, &Frame::new(&self.context.cell, &self.slots, self.inputs.parameters))?;
        }
        Ok(())
    }

    /// Folds one row's value into a subquery's result. Returns whether further rows can change the result.
    fn fold(&mut self, fold: Fold, value: Slot, result: Slot, buffer: usize) -> Result<bool> {
        match fold {
            Fold::Only if !self.buffers[buffer].rows.is_empty() => {
                return Err(SqlError::new(
                    sqlstate::CARDINALITY_VIOLATION,
                    "more than one row returned by a subquery used as an expression",
                ));
            }
            Fold::Only | Fold::Array => self.save(buffer)?,
            Fold::Quantified(quantifier) if self.slots[value] == RowValue::Bool(quantifier == Quantifier::All) => return Ok(true),
            Fold::Quantified(_) => {}
        }
        self.slots[result] = std::mem::take(&mut self.slots[value]);
        Ok(!matches!(fold, Fold::Quantified(_)) || self.slots[result].is_null())
    }
}
