//! Selects the values at some ranks among unsorted numbers, dates and times.
//!
//! The values become integer keys that sort as Arrow sorts the values. Quickselect moves these keys, and the selected ones become values
//! again. Of many values, only those become keys that a sample places near the ranks, as in Floyd and Rivest's algorithm.

use std::ops::{Range, RangeInclusive};

use arrow::array::{Array, ArrayData, ArrayRef, AsArray, make_array};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Decimal128Type};
use arrow::error::ArrowError;

/// The fewest rows that are sampled. A smaller sample would rule out too few values.
const SAMPLED_ROWS_MIN: usize = 1 << 13;
/// The fewest rows for each one in the sample, so that the sample costs little beside the pass over all rows.
const SAMPLE_STEP_MIN: usize = 32;
/// About the largest sample. It rules out all but 3 % of the values for one rank.
const SAMPLE_ROWS_MAX: usize = 1 << 14;
/// The number of rows that become keys at once. The keys are still in a core's first cache when they are tested.
const CHUNK_ROWS: usize = 1 << 10;

/// Selects values within ranges of one column's rows, and collects them.
pub struct Selector {
    values: ArrayData,
    /// The keys of the current range.
    keys: Vec<i64>,
    /// The ranks that are requested in the current range, ascending and distinct.
    ranks: Vec<usize>,
    selected: Vec<i64>,
}

impl Selector {
    /// Returns `None` if the values have no keys of 64 bits.
    pub fn of(values: &ArrayRef) -> Option<Selector> {
        let has_keys = match values.data_type() {
            DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Float32 | DataType::Float64 => true,
            DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => true,
            DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().iter().flatten().all(|value| i64::try_from(value).is_ok()),
            _ => false,
        };
        has_keys.then(|| Selector { values: values.to_data(), keys: vec![], ranks: vec![], selected: vec![] })
    }

    /// Selects the value at each of the zero-based `ranks` among the `count` values in `rows` that are not NULL.
    pub fn select(&mut self, rows: Range<usize>, count: usize, ranks: &[usize]) {
        self.ranks.clear();
        self.ranks.extend_from_slice(ranks);
        self.ranks.sort_unstable();
        self.ranks.dedup();
        let (Some(&first), Some(&last)) = (self.ranks.first(), self.ranks.last()) else { return };
        let omitted = self.load_keys(rows, count, first..=last);
        settle(&mut self.keys, omitted, &self.ranks);
        self.selected.extend(ranks.iter().map(|rank| self.keys[rank - omitted]));
    }

    /// Returns all selected values, in the order in which they were requested.
    pub fn finish(self) -> Result<ArrayRef, ArrowError> {
        let keys = self.selected.iter().copied();
        let buffer = match self.values.data_type() {
            DataType::Int16 => Buffer::from_vec(Vec::from_iter(keys.map(|key| key as i16))),
            DataType::Int32 | DataType::Date32 => Buffer::from_vec(Vec::from_iter(keys.map(|key| key as i32))),
            DataType::Float32 => Buffer::from_vec(Vec::from_iter(keys.map(|key| flipped(key) as i32))),
            DataType::Float64 => Buffer::from_vec(Vec::from_iter(keys.map(flipped))),
            DataType::Decimal128(..) => Buffer::from_vec(Vec::from_iter(keys.map(i128::from))),
            _ => Buffer::from_vec(Vec::from_iter(keys)),
        };
        Ok(make_array(ArrayData::builder(self.values.data_type().clone()).len(self.selected.len()).add_buffer(buffer).build()?))
    }

    /// Loads at least the keys that have the given ranks. Returns how many lower keys it has omitted.
    fn load_keys(&mut self, rows: Range<usize>, count: usize, ranks: RangeInclusive<usize>) -> usize {
        if rows.len() >= SAMPLED_ROWS_MIN {
            let likely = self.likely_keys(rows.clone(), count, &ranks);
            let mut omitted = 0;
            self.keys.clear();
            for start in rows.clone().step_by(CHUNK_ROWS) {
                let from = self.keys.len();
                self.append_keys(start..rows.end.min(start + CHUNK_ROWS));
                omitted += keep_within(&mut self.keys, from, &likely);
            }
            if omitted <= *ranks.start() && *ranks.end() < omitted + self.keys.len() {
                return omitted;
            }
        }
        self.keys.clear();
        self.append_keys(rows);
        0
    }

    /// Estimates from a sample between which keys the given ranks lie.
    fn likely_keys(&mut self, rows: Range<usize>, count: usize, ranks: &RangeInclusive<usize>) -> RangeInclusive<i64> {
        // An odd step is less likely to meet a period of the values.
        let step = (rows.len() / SAMPLE_ROWS_MAX).max(SAMPLE_STEP_MIN) | 1;
        self.keys.clear();
        for row in rows.step_by(step) {
            self.append_keys(row..row + 1);
        }
        let sampled = self.keys.len();
        // This is at least four standard deviations of a rank in a random sample.
        let margin = 2 * sampled.isqrt() + 2;
        let low = (ranks.start() * sampled / count).checked_sub(margin);
        let high = Some(ranks.end() * sampled / count + margin).filter(|rank| *rank < sampled);
        let mut key_at = |rank: usize| *self.keys.select_nth_unstable(rank).1;
        low.map_or(i64::MIN, &mut key_at)..=high.map_or(i64::MAX, key_at)
    }

    /// Appends the keys of the rows that are not NULL.
    fn append_keys(&mut self, rows: Range<usize>) {
        let Selector { values, keys, .. } = self;
        let mut end = keys.len();
        let from = end;
        let first_row = rows.start;
        match values.data_type() {
            DataType::Int16 => keys.extend(values.buffer::<i16>(0)[rows].iter().map(|value| i64::from(*value))),
            DataType::Int32 | DataType::Date32 => keys.extend(values.buffer::<i32>(0)[rows].iter().map(|value| i64::from(*value))),
            DataType::Float32 => keys.extend(values.buffer::<i32>(0)[rows].iter().map(|bits| flipped(i64::from(*bits)))),
            DataType::Float64 => keys.extend(values.buffer::<i64>(0)[rows].iter().map(|bits| flipped(*bits))),
            DataType::Decimal128(..) => keys.extend(values.buffer::<i128>(0)[rows].iter().map(|value| *value as i64)),
            _ => keys.extend_from_slice(&values.buffer::<i64>(0)[rows]),
        }
        let Some(nulls) = values.nulls() else { return };
        for place in from..keys.len() {
            keys[end] = keys[place];
            end += usize::from(nulls.is_valid(first_row + place - from));
        }
        keys.truncate(end);
    }
}

/// Turns the bits of a float into its key, and back. The bits of negative floats sort in reverse.
#[inline]
fn flipped(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

/// Removes the keys from index `from` on that are outside of `kept`, and returns how many of them were below. The loop has no branch that
/// depends on a key.
fn keep_within(keys: &mut Vec<i64>, from: usize, kept: &RangeInclusive<i64>) -> usize {
    let low = *kept.start();
    let width = kept.end().abs_diff(low);
    let tested = &mut keys[from..];
    let mut below = 0;
    let mut end = 0;
    for place in 0..tested.len() {
        let key = tested[place];
        tested[end] = key;
        below += usize::from(key < low);
        end += usize::from(key.wrapping_sub(low) as u64 <= width);
    }
    keys.truncate(from + end);
    below
}

/// Moves the keys of the ascending `ranks` to where a sort would put them. The lowest key has the rank `first`.
fn settle(keys: &mut [i64], first: usize, ranks: &[usize]) {
    let middle = ranks.len() / 2;
    let Some(&rank) = ranks.get(middle) else { return };
    let (lower, _, higher) = keys.select_nth_unstable(rank - first);
    settle(lower, first, &ranks[..middle]);
    settle(higher, rank + 1, &ranks[middle + 1..]);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Float64Array, Int32Array, UInt64Array};
    use arrow::compute::{SortOptions, cast, sort, take};

    use super::*;

    fn check(values: &ArrayRef, rows: Range<usize>) -> Result<(), ArrowError> {
        let sorted = sort(&values.slice(rows.start, rows.len()), Some(SortOptions { descending: false, nulls_first: false }))?;
        let count = sorted.len() - sorted.null_count();
        let many = Vec::from_iter((0..40).map(|step| step * 7919 % count));
        for ranks in [vec![], vec![0], vec![count - 1], vec![count / 2, count / 2, (count - 1) / 2], vec![count / 4, count / 9], many] {
            let mut selector = Selector::of(values).expect("the values have keys");
            selector.select(rows.clone(), count, &ranks);
            let expected = take(&sorted, &UInt64Array::from_iter_values(ranks.iter().map(|rank| *rank as u64)), None)?;
            assert_eq!(selector.finish()?.to_data(), expected.to_data(), "{} {ranks:?}", values.data_type());
        }
        Ok(())
    }

    #[test]
    fn selected_values_are_those_of_the_sorted_column() -> Result<(), ArrowError> {
        const ROWS: i32 = 10_000;
        let scattered: Int32Array = (0..ROWS).map(|row| (row % 7 != 0).then_some(row * row % 9973 - 5000)).collect();
        // A sample from the first row on sees only the lowest value.
        let misleading = Int32Array::from_iter_values((0..ROWS).map(|row| row % (SAMPLE_STEP_MIN as i32 | 1)));
        for numbers in [scattered, misleading] {
            for ty in [DataType::Int16, DataType::Date32, DataType::Int64, DataType::Float32, DataType::Float64, DataType::Decimal128(9, 2)]
            {
                let values = cast(&numbers, &ty)?;
                for rows in [1..2, 5..100, 0..9000, 3..ROWS as usize] {
                    check(&values, rows)?;
                }
            }
        }
        Ok(())
    }

    #[test]
    fn special_floats_keep_their_bits() -> Result<(), ArrowError> {
        let floats: ArrayRef = Arc::new(Float64Array::from(vec![f64::NAN, 0.0, f64::NEG_INFINITY, -0.0, -1.5, f64::INFINITY, 2.5]));
        check(&floats, 0..floats.len())?;
        check(&cast(&floats, &DataType::Float32)?, 0..floats.len())
    }
}
