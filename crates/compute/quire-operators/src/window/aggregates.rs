//! `count`, `sum`, `min` and `max` over frames. Each row enters the state once and leaves it at most once. All values are widened to
//! 128 bits, so one loop serves all types.

use std::collections::VecDeque;
use std::ops::Range;

use arrow::array::{Array, ArrayData, ArrayRef, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use quire_functions::functions::sum_overflow;

use super::backlog::Backlog;
use super::frames::{Bound, Frame, RowPosition};
use crate::sort::check_cancelled;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregate {
    Count,
    Sum,
    Min,
    Max,
}

/// Returns the width in bytes of a type that is stored and ordered as a signed integer.
pub(super) fn integer_width(ty: &DataType) -> Option<usize> {
    match ty {
        DataType::Int16 => Some(2),
        DataType::Int32 | DataType::Date32 => Some(4),
        DataType::Int64 | DataType::Time64(_) | DataType::Timestamp(..) => Some(8),
        DataType::Decimal128(..) => Some(16),
        _ => None,
    }
}

#[derive(Default)]
pub(super) struct Accumulator {
    /// The rows that are currently in the window frame.
    rows: Range<usize>,
    /// The number of non-null values in the window frame.
    count: usize,
    /// The sum of the window frame's values, or their minimum or maximum if the frame's start is fixed.
    value: i128,
    /// The monotonic queue for a sliding `min` or `max`: each row, with its value, that beats all later rows. The first has the frame's
    /// extreme.
    candidates: VecDeque<(usize, i128)>,
    entering: Reader,
    leaving: Reader,
}

impl Accumulator {
    pub(super) fn size(&self) -> usize {
        self.candidates.capacity() * size_of::<(usize, i128)>()
            + (self.entering.values.capacity() + self.leaving.values.capacity()) * size_of::<i128>()
    }

    /// Computes the aggregate over the frame of each row in `places`, as an array of type `ty`.
    pub(super) fn evaluate(
        &mut self,
        aggregate: Aggregate,
        ty: &DataType,
        frame: Frame,
        places: &[RowPosition],
        argument: &mut Backlog,
    ) -> Result<ArrayRef> {
        let slides = frame.start != Bound::Partition;
        if !slides && frame.end == Bound::Rows(0) {
            return self.running(aggregate, ty, places, argument);
        }
        let (mut results, mut valid) = (Vec::with_capacity(places.len()), Vec::with_capacity(places.len()));
        for place in places {
            if place.row == place.partition.start {
                (self.rows, self.count, self.value) = (place.row..place.row, 0, 0);
                self.candidates.clear();
            }
            let rows = frame.rows(place);
            if rows.is_empty() {
                results.push(0);
                valid.push(aggregate == Aggregate::Count);
                continue;
            }
            for row in self.rows.end..rows.end {
                if let Some(value) = self.entering.get(row, argument)? {
                    self.enter(aggregate, slides, row, value).ok_or_else(sum_overflow)?;
                }
            }
            for row in self.rows.start..rows.start {
                if let Some(value) = self.leaving.get(row, argument)? {
                    self.leave(aggregate, row, value).ok_or_else(sum_overflow)?;
                }
            }
            self.rows = rows;
            results.push(match aggregate {
                Aggregate::Count => self.count as i128,
                Aggregate::Min | Aggregate::Max if slides => self.candidates.front().map_or(0, |(_, value)| *value),
                _ => self.value,
            });
            valid.push(aggregate == Aggregate::Count || self.count > 0);
        }
        argument.release_before(if slides { self.rows.start } else { self.rows.end }, None);
        narrowed(results, valid, ty)
    }

    /// Computes a running aggregate, whose frames reach from the partition's first row to the current one. Each row adds just its own
    /// value, so the loop needs no frames and keeps its state in registers.
    fn running(&mut self, aggregate: Aggregate, ty: &DataType, places: &[RowPosition], argument: &mut Backlog) -> Result<ArrayRef> {
        let (mut results, mut valid) = (Vec::with_capacity(places.len()), Vec::with_capacity(places.len()));
        let (mut count, mut result) = (self.count, self.value);
        for place in places {
            if place.row == place.partition.start {
                (count, result) = (0, 0);
            }
            if let Some(value) = self.entering.get(place.row, argument)? {
                result = match aggregate {
                    Aggregate::Count => result + 1,
                    Aggregate::Sum => result.checked_add(value).ok_or_else(sum_overflow)?,
                    _ if count == 0 => value,
                    Aggregate::Min => result.min(value),
                    Aggregate::Max => result.max(value),
                };
                count += 1;
            }
            results.push(result);
            valid.push(aggregate == Aggregate::Count || count > 0);
        }
        (self.count, self.value) = (count, result);
        argument.release_before(places.last().map_or(0, |place| place.row + 1), None);
        narrowed(results, valid, ty)
    }

    /// Adds a value that enters the window frame to the aggregate. Returns `None` if the sum overflows.
    #[inline]
    fn enter(&mut self, aggregate: Aggregate, slides: bool, row: usize, value: i128) -> Option<()> {
        let replaces = |other: i128| if aggregate == Aggregate::Min { value <= other } else { value >= other };
        self.count += 1;
        match aggregate {
            Aggregate::Sum => self.value = self.value.checked_add(value)?,
            Aggregate::Min | Aggregate::Max if slides => {
                while self.candidates.back().is_some_and(|(_, other)| replaces(*other)) {
                    self.candidates.pop_back();
                }
                self.candidates.push_back((row, value));
            }
            Aggregate::Min | Aggregate::Max if self.count == 1 || replaces(self.value) => self.value = value,
            _ => {}
        }
        Some(())
    }

    /// Removes a value that leaves the window frame from the aggregate. Returns `None` if the sum overflows.
    #[inline]
    fn leave(&mut self, aggregate: Aggregate, row: usize, value: i128) -> Option<()> {
        self.count -= 1;
        if aggregate == Aggregate::Sum {
            self.value = self.value.checked_sub(value)?;
        } else if self.candidates.front() == Some(&(row, value)) {
            self.candidates.pop_front();
        }
        Some(())
    }
}

/// A forward cursor over a window function's argument, which widens one batch at a time to 128 bits.
#[derive(Default)]
struct Reader {
    rows: Range<usize>,
    values: Vec<i128>,
    nulls: Option<NullBuffer>,
}

impl Reader {
    #[inline]
    fn get(&mut self, row: usize, argument: &mut Backlog) -> Result<Option<i128>> {
        if row >= self.rows.end {
            self.load(row, argument)?;
        }
        let at = row - self.rows.start;
        Ok(match &self.nulls {
            Some(nulls) if nulls.is_null(at) => None,
            _ => Some(self.values[at]),
        })
    }

    #[cold]
    fn load(&mut self, row: usize, argument: &mut Backlog) -> Result<()> {
        check_cancelled()?;
        let (rows, batch) = argument.batch_of(row)?;
        let (data, count) = (batch.column(0).to_data(), rows.len());
        self.values = match integer_width(data.data_type()) {
            Some(2) => mapped(&data.buffer::<i16>(0)[..count], i128::from),
            Some(4) => mapped(&data.buffer::<i32>(0)[..count], i128::from),
            Some(8) => mapped(&data.buffer::<i64>(0)[..count], i128::from),
            Some(_) => data.buffer::<i128>(0)[..count].to_vec(),
            // Only `count` takes other types.
            None => vec![0; count],
        };
        (self.rows, self.nulls) = (rows, batch.column(0).logical_nulls());
        Ok(())
    }
}

fn narrowed(values: Vec<i128>, valid: Vec<bool>, ty: &DataType) -> Result<ArrayRef> {
    let data = ArrayData::builder(ty.clone()).len(values.len()).nulls(valid.contains(&false).then(|| NullBuffer::from(valid)));
    let values = match integer_width(ty) {
        Some(2) => Buffer::from_vec(mapped(&values, |value| value as i16)),
        Some(4) => Buffer::from_vec(mapped(&values, |value| value as i32)),
        Some(8) => Buffer::from_vec(mapped(&values, |value| value as i64)),
        _ => Buffer::from_vec(values),
    };
    Ok(make_array(data.add_buffer(values).build()?))
}

fn mapped<A: Copy, B>(values: &[A], map: impl Fn(A) -> B) -> Vec<B> {
    let mut results = Vec::with_capacity(values.len());
    for value in values {
        results.push(map(*value));
    }
    results
}
