//! Arithmetic in 64 bits without overflow checks in the loop: the operands' bounds show beforehand whether a result can overflow.

use std::cell::OnceCell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Int16Array, Int32Array, Int64Array};
use arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type, UInt8Type, UInt16Type};

use crate::integers::{Integers, of_any_width};
use crate::masks::words;

/// The maximum number of groups for which each group gets four partial sums that rows use in rotation. With few groups, consecutive rows
/// often share a group, and each addition would wait for the previous one.
const FEW_GROUPS: usize = 64;
/// The number of consecutive rows that are added to their group in one step, if they all have the same group, as in sorted data.
const RUN_ROWS: usize = 16;

/// A batch's integers or unscaled numerics as 64-bit values, with known lower and upper bounds.
#[derive(Clone)]
pub struct Numbers {
    lanes: Rc<Lanes>,
    /// A constant that is logically added to each value, so that `x + 1` and `x + 2` share the buffer of `x` and its cached sum.
    offset: i64,
    min: i64,
    max: i64,
}

/// The values that several [`Numbers`] share. They are widened on first use, because sums and codes can do without the wide copy.
struct Lanes {
    rows: usize,
    /// The column that has the values, if they are signed integers of fewer than 64 bits.
    narrow: Option<ArrayRef>,
    /// The values in 64 bits. If they are missing and there is no narrow column, all values are zero.
    wide: OnceCell<ScalarBuffer<i64>>,
    nulls: Option<NullBuffer>,
    sum: OnceCell<i128>,
}

impl Lanes {
    fn values(&self) -> &ScalarBuffer<i64> {
        self.wide.get_or_init(|| match self.integers() {
            Some(integers) => of_any_width!(integers, values => widened(values)),
            None => vec![0; self.rows].into(),
        })
    }

    fn integers(&self) -> Option<Integers<'_>> {
        Integers::of(self.narrow.as_deref()?)
    }

    /// Returns the values in their stored width, if that is fewer than 64 bits and no value is NULL.
    fn narrow_without_nulls(&self) -> Option<Integers<'_>> {
        self.integers().filter(|_| self.nulls.is_none())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Add,
    Subtract,
    Multiply,
}

impl Numbers {
    fn new(values: ScalarBuffer<i64>, nulls: Option<NullBuffer>, bounds: (i64, i64)) -> Numbers {
        let numbers = Numbers::unwidened(values.len(), None, nulls, bounds);
        numbers.lanes.wide.get_or_init(|| values);
        numbers
    }

    fn unwidened(rows: usize, narrow: Option<ArrayRef>, nulls: Option<NullBuffer>, (min, max): (i64, i64)) -> Numbers {
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        Numbers { lanes: Rc::new(Lanes { rows, narrow, wide: OnceCell::new(), nulls, sum: OnceCell::new() }), offset: 0, min, max }
    }

    /// Returns `rows` zeros. [`Numbers::plus`] turns them into any constant.
    pub fn zeros(rows: usize) -> Numbers {
        let zeros = Numbers::unwidened(rows, None, None, (0, 0));
        zeros.lanes.sum.get_or_init(|| 0);
        zeros
    }

    /// Converts a column of integers, numerics or dictionary codes to 64-bit values. Returns `None` for other types, or if a value needs
    /// more than 64 bits.
    pub fn of(column: &dyn Array) -> Option<Numbers> {
        let (rows, nulls) = (column.len(), column.nulls().cloned());
        let with_bounds = |values: ScalarBuffer<i64>| (bounds(&values), values);
        let (bounds, values) = match column.data_type() {
            DataType::Decimal128(..) => with_bounds(narrowed(column.as_primitive::<Decimal128Type>().values())?),
            DataType::UInt8 => widened_with_bounds(column.as_primitive::<UInt8Type>().values()),
            DataType::UInt16 => widened_with_bounds(column.as_primitive::<UInt16Type>().values()),
            DataType::Int64 => with_bounds(column.as_primitive::<Int64Type>().values().clone()),
            _ => match Integers::of(column)? {
                Integers::Int64(values) => widened_with_bounds(values),
                narrow => {
                    let bounds = of_any_width!(narrow, values => bounds(values));
                    return Some(Numbers::unwidened(rows, Some(column.slice(0, rows)), nulls, bounds));
                }
            },
        };
        Some(Numbers::new(values, nulls, bounds))
    }

    /// Returns a range that contains all values.
    pub fn bounds(&self) -> RangeInclusive<i64> {
        self.min..=self.max
    }

    pub fn nulls(&self) -> Option<&NullBuffer> {
        self.lanes.nulls.as_ref()
    }

    /// Returns the numbers with the additional NULLs of `more`.
    pub fn with_nulls(self, more: Option<&NullBuffer>) -> Numbers {
        if more.is_none() {
            return self;
        }
        let nulls = NullBuffer::union(self.nulls(), more);
        Numbers { offset: self.offset, ..Numbers::new(self.lanes.values().clone(), nulls, (self.min, self.max)) }
    }

    /// Adds a constant to all values in constant time. Returns `None` if a result may overflow.
    pub fn plus(&self, constant: i64) -> Option<Numbers> {
        let [offset, min, max] = [self.offset, self.min, self.max].map(|number| number.checked_add(constant));
        Some(Numbers { lanes: self.lanes.clone(), offset: offset?, min: min?, max: max? })
    }

    fn constant(&self) -> Option<i64> {
        (self.min == self.max && self.nulls().is_none()).then_some(self.min)
    }

    /// Adds, subtracts or multiplies `self` and `other` row by row. Returns `None` if a result may overflow.
    pub fn apply(&self, operation: Operation, other: &Numbers) -> Option<Numbers> {
        let checked = match (operation, self.constant(), other.constant()) {
            (Operation::Add, _, Some(constant)) => return self.plus(constant),
            (Operation::Add, Some(constant), _) => return other.plus(constant),
            (Operation::Subtract, _, Some(constant)) => return self.plus(constant.checked_neg()?),
            (Operation::Add, ..) => i64::checked_add,
            (Operation::Subtract, ..) => i64::checked_sub,
            (Operation::Multiply, ..) => i64::checked_mul,
        };
        let corners =
            [checked(self.min, other.min)?, checked(self.min, other.max)?, checked(self.max, other.min)?, checked(self.max, other.max)?];
        let are_small = [self.min, self.max, other.min, other.max].iter().all(|bound| i32::try_from(*bound).is_ok());
        let values = match operation {
            Operation::Add => self.combined(other, i64::wrapping_add),
            Operation::Subtract => self.combined(other, i64::wrapping_sub),
            // AVX2 multiplies factors of 32 bits in one instruction, and others in seven.
            Operation::Multiply if are_small => self.combined(other, |left, right| i64::from(left as i32) * i64::from(right as i32)),
            Operation::Multiply => self.combined(other, i64::wrapping_mul),
        };
        Some(Numbers::new(values, NullBuffer::union(self.nulls(), other.nulls()), bounds(&corners)))
    }

    fn combined(&self, other: &Numbers, operation: impl Fn(i64, i64) -> i64) -> ScalarBuffer<i64> {
        let (left, right) = (&self.lanes.values()[..], &other.lanes.values()[..]);
        vectorized!({
            let (mut results, offsets) = (vec![0; left.len()], (self.offset, other.offset));
            for ((result, left), right) in results.iter_mut().zip(left).zip(right) {
                *result = operation(left.wrapping_add(offsets.0), right.wrapping_add(offsets.1));
            }
            results.into()
        })
    }

    /// Selects row by row: the value of `self` where the mask is set, and the value of `other` elsewhere.
    pub fn or(&self, mask: &BooleanBuffer, other: &Numbers) -> Numbers {
        let valid = |numbers: &Numbers, mask: BooleanBuffer| numbers.nulls().map_or(mask.clone(), |nulls| nulls.inner() & &mask);
        let nulls = self.nulls().or(other.nulls()).map(|_| NullBuffer::new(&valid(self, mask.clone()) | &valid(other, !mask)));
        let mut values: Vec<i64> = other.each().collect();
        self.copy_to(&mut values, mask, self.offset);
        Numbers::new(values.into(), nulls, (self.min.min(other.min), self.max.max(other.max)))
    }

    /// Writes each stored value plus `offset` to `results`, for the rows where the mask is set.
    fn copy_to(&self, results: &mut [i64], mask: &BooleanBuffer, offset: i64) {
        let (words, stored) = (words(mask), &self.lanes.values()[..]);
        vectorized!(for ((results, values), (word, offset)) in
            results.chunks_mut(64).zip(stored.chunks(64)).zip(words.iter().map(|word| (*word, offset)))
        {
            for (bit, (result, value)) in results.iter_mut().zip(values).enumerate() {
                *result ^= (*result ^ value.wrapping_add(offset)) & ((word >> bit & 1) as i64).wrapping_neg();
            }
        });
    }

    /// Returns a buffer and an offset such that each element plus the offset is the stored value plus `offset`, or 0 for a NULL row.
    fn zero_for_null(&self, offset: i64) -> (ScalarBuffer<i64>, i64) {
        let Some(nulls) = self.nulls() else { return (self.lanes.values().clone(), offset) };
        let mut values = vec![0; nulls.len()];
        self.copy_to(&mut values, nulls.inner(), offset);
        (values.into(), 0)
    }

    fn each(&self) -> impl Iterator<Item = i64> {
        let offset = self.offset;
        self.lanes.values().iter().map(move |value| value.wrapping_add(offset))
    }

    /// Returns the sum of the non-NULL values, or `None` if all are NULL.
    pub fn sum(&self) -> Option<i128> {
        let count = self.lanes.rows - self.nulls().map_or(0, NullBuffer::null_count);
        let lanes = self.lanes.sum.get_or_init(|| {
            if let Some(integers) = self.lanes.narrow_without_nulls() {
                return of_any_width!(integers, values => narrow_sum(values)).into();
            }
            let (values, _) = self.zero_for_null(0);
            vectorized!({
                // Neither half overflows in fewer than 2^31 rows.
                let (mut high, mut low) = (0, 0);
                for value in &values[..] {
                    (high, low) = (high + (value >> 32), low + (value & 0xFFFF_FFFF));
                }
                (i128::from(high) << 32) + i128::from(low)
            })
        });
        (count > 0).then(|| lanes + i128::from(self.offset) * count as i128)
    }

    /// Adds each row's value to the sum of its group. The caller must rule out overflow using the bounds.
    pub fn add_to(&self, sums: &mut [i64], groups: &[usize]) {
        let (values, offset) = self.zero_for_null(self.offset);
        let done = if sums.len() <= FEW_GROUPS {
            let mut parts = [[0; 4]; FEW_GROUPS];
            for (values, groups) in values.as_chunks::<4>().0.iter().zip(groups.as_chunks::<4>().0) {
                for turn in 0..4 {
                    parts[groups[turn] % FEW_GROUPS][turn] += values[turn] + offset;
                }
            }
            sums.iter_mut().zip(parts).for_each(|(sum, parts)| *sum += parts.iter().sum::<i64>());
            values.len() / 4 * 4
        } else {
            for (values, groups) in values.as_chunks::<RUN_ROWS>().0.iter().zip(groups.as_chunks::<RUN_ROWS>().0) {
                if groups[0] == groups[RUN_ROWS - 1] && groups.iter().fold(0, |bits, group| bits | (*group ^ groups[0])) == 0 {
                    sums[groups[0]] += values.iter().map(|value| value + offset).sum::<i64>();
                } else {
                    values.iter().zip(groups).for_each(|(value, group)| sums[*group] += value + offset);
                }
            }
            values.len() / RUN_ROWS * RUN_ROWS
        };
        for (value, group) in values[done..].iter().zip(&groups[done..]) {
            sums[*group] += value + offset;
        }
    }

    /// Appends this column as one more digit to each row's mixed-radix code: the digit is 0 for NULL, 1 for the value `first`, and so on.
    pub fn append_digit(&self, codes: &mut [u32], first: i64, radix: u32) {
        let offset = self.offset.wrapping_sub(first).wrapping_add(1);
        if let Some(integers) = self.lanes.narrow_without_nulls() {
            of_any_width!(integers, values => append_digits(codes, values, offset as u32, radix));
        } else {
            let (values, offset) = self.zero_for_null(offset);
            append_digits(codes, &values[..], offset as u32, radix);
        }
    }

    /// Converts the numbers to an Arrow column of `smallint`, `integer`, `bigint` or numerics. The type's range must contain their bounds.
    pub fn column(&self, data_type: &DataType) -> ArrayRef {
        let nulls = self.nulls().cloned();
        match data_type {
            DataType::Int16 => Arc::new(Int16Array::new(self.each().map(|value| value as i16).collect(), nulls)),
            DataType::Int32 => Arc::new(Int32Array::new(self.each().map(|value| value as i32).collect(), nulls)),
            DataType::Int64 => Arc::new(Int64Array::new(self.each().collect(), nulls)),
            _ => Arc::new(Decimal128Array::new(self.each().map(i128::from).collect(), nulls).with_data_type(data_type.clone())),
        }
    }
}

fn bounds<T: Copy + Ord + Into<i64>>(values: &[T]) -> (i64, i64) {
    let Some(&first) = values.first() else { return (0, 0) };
    vectorized!({
        let (mut min, mut max) = (first, first);
        for value in values {
            (min, max) = (min.min(*value), max.max(*value));
        }
        (min.into(), max.into())
    })
}

/// Sums integers of at most 32 bits, which cannot overflow in fewer than 2^32 rows.
fn narrow_sum<T: Copy + Into<i64>>(values: &[T]) -> i64 {
    vectorized!({
        let mut sum = 0_i64;
        for value in values {
            sum += Into::<i64>::into(*value);
        }
        sum
    })
}

fn append_digits<T: Copy + Into<i64>>(codes: &mut [u32], values: &[T], offset: u32, radix: u32) {
    vectorized!({
        // Local copies stay in registers, whereas the loop would load captured variables again after each store.
        let (offset, radix) = (offset, radix);
        for (code, value) in codes.iter_mut().zip(values) {
            *code = *code * radix + (Into::<i64>::into(*value) as u32).wrapping_add(offset);
        }
    });
}

fn widened_with_bounds<T: Copy + Ord + Into<i64>>(values: &[T]) -> ((i64, i64), ScalarBuffer<i64>) {
    (bounds(values), widened(values))
}

fn widened<T: Copy + Into<i64>>(values: &[T]) -> ScalarBuffer<i64> {
    let mut wide = vec![0; values.len()];
    vectorized!(for (wide, value) in wide.iter_mut().zip(values) {
        *wide = (*value).into();
    });
    wide.into()
}

fn narrowed(values: &[i128]) -> Option<ScalarBuffer<i64>> {
    let (mut narrow, mut lost) = (vec![0; values.len()], 0);
    for (narrow, value) in narrow.iter_mut().zip(values) {
        *narrow = *value as i64;
        lost |= (*value >> 64) as i64 ^ (*narrow >> 63);
    }
    (lost == 0).then(|| narrow.into())
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::Numbers;

    #[test]
    fn rows_in_runs_are_added_to_their_groups() {
        let values = Int64Array::from_iter((0..203_i64).map(|row| (row % 7 != 0).then_some(row)));
        let numbers = Numbers::of(&values).and_then(|numbers| numbers.plus(3)).expect("small integers");
        let groups: Vec<usize> = (0..203).map(|row| if row == 20 { 99 } else { row / 40 }).collect();
        let (mut sums, mut expected) = ([0_i64; 100], [0_i64; 100]);
        numbers.add_to(&mut sums, &groups);
        values.iter().zip(&groups).for_each(|(value, group)| expected[*group] += value.map_or(0, |value| value + 3));
        assert_eq!(sums, expected);
    }
}
