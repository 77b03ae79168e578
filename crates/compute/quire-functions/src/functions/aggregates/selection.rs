//! Order statistics of unsorted values: the value at a rank by quickselect, and the most frequent value by counting.
//!
//! Percentiles of most numbers, dates and times use [`quire_values::Selector`] instead, which moves the values themselves.

use std::cmp::Ordering;
use std::slice;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::ScalarBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use foldhash::HashMap;
use quire_error::SqlError;
use quire_kit::cancel;

use crate::functions::base::native::sql_error;
use crate::functions::base::result_limits::CallMemory;

/// The most quickselect passes over a group's values. Beyond this count, one sort is cheaper.
const SELECTIONS_MAX: usize = 16;
/// How many values `mode` counts between checks of memory and cancellation: about a millisecond of work.
const COUNTED_AT_ONCE: usize = 1 << 14;

/// Keys that sort as Arrow sorts a column's values.
pub(crate) enum Keys {
    Words(ScalarBuffer<i64>),
    Bytes(Rows),
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Key<'a> {
    Word(i64),
    Bytes(&'a [u8]),
}

impl Keys {
    pub(crate) fn of(values: &ArrayRef) -> Result<Keys> {
        let words = match values.data_type() {
            DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => {
                Some(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
            }
            DataType::Float32 | DataType::Float64 => {
                // The bits of negative floats sort in reverse.
                let word = |float: f64| (float.to_bits() as i64) ^ if float.is_sign_negative() { i64::MAX } else { 0 };
                Some(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().unary::<_, Int64Type>(word))
            }
            DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().try_unary::<_, Int64Type, _>(i64::try_from).ok(),
            _ => None,
        };
        Ok(match words {
            Some(words) => Keys::Words(words.values().clone()),
            None => {
                Keys::Bytes(RowConverter::new(vec![SortField::new(values.data_type().clone())])?.convert_columns(slice::from_ref(values))?)
            }
        })
    }

    pub(crate) fn size(&self) -> usize {
        match self {
            Keys::Words(words) => words.inner().len(),
            Keys::Bytes(rows) => rows.size(),
        }
    }

    #[inline]
    fn at(&self, place: usize) -> Key<'_> {
        match self {
            Keys::Words(words) => Key::Word(words[place]),
            Keys::Bytes(rows) => Key::Bytes(rows.row(place).data()),
        }
    }
}

/// A sort order over the row indexes of a column.
#[derive(Clone, Copy)]
pub(crate) struct Order<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) is_descending: bool,
}

impl Order<'_> {
    #[inline]
    fn compare(self, one: usize, other: usize) -> Ordering {
        let (one, other) = if self.is_descending { (other, one) } else { (one, other) };
        match self.keys {
            Keys::Words(words) => words[one].cmp(&words[other]),
            Keys::Bytes(rows) => rows.row(one).cmp(&rows.row(other)),
        }
    }

    /// Returns the index of the most frequent value; ties go to the first in this order. Values with the same key in `equal` (1.5 and 1.50)
    /// count as one, and the last of them in this order represents all.
    pub(crate) fn most_frequent(self, places: &[usize], equal: &Keys, room: &CallMemory) -> Result<Option<usize>> {
        let mut counts: HashMap<Key, (usize, usize)> = HashMap::default();
        for places in places.chunks(COUNTED_AT_ONCE) {
            cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
            room.fits(counts.capacity() * size_of::<(Key, (usize, usize))>()).map_err(sql_error)?;
            for &place in places {
                let (count, last) = counts.entry(equal.at(place)).or_insert((0, place));
                *count += 1;
                if self.compare(*last, place).is_lt() {
                    *last = place;
                }
            }
        }
        let best = counts.into_values().max_by(|one, other| one.0.cmp(&other.0).then_with(|| self.compare(other.1, one.1)));
        Ok(best.map(|(_, place)| place))
    }
}

/// Row indexes of a column, which are sorted lazily: only as far as the requested ranks require.
pub(crate) struct RankedRows<'a> {
    places: Vec<usize>,
    /// The order by which to sort the row indexes; `None` once they are fully sorted.
    order: Option<Order<'a>>,
    /// The ranks at which quickselect has already partitioned the row indexes, ascending.
    settled: Vec<usize>,
}

impl<'a> RankedRows<'a> {
    pub(crate) fn new(places: Vec<usize>, order: Option<Order<'a>>) -> RankedRows<'a> {
        RankedRows { places, order, settled: vec![] }
    }

    /// Returns the row index of the value at the zero-based `rank` in sort order.
    pub(crate) fn at(&mut self, rank: usize) -> usize {
        if let (Some(order), Err(next)) = (self.order, self.settled.binary_search(&rank)) {
            let compare = |one: &usize, other: &usize| order.compare(*one, *other);
            if self.settled.len() < SELECTIONS_MAX {
                let from = self.settled[..next].last().map_or(0, |before| before + 1);
                let to = self.settled.get(next).copied().unwrap_or(self.places.len());
                self.places[from..to].select_nth_unstable_by(rank - from, compare);
                self.settled.insert(next, rank);
            } else {
                self.places.sort_unstable_by(compare);
                self.order = None;
            }
        }
        self.places[rank]
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int32Array;
    use arrow::compute::{SortOptions, sort};

    use super::*;

    #[test]
    fn selected_values_are_those_of_the_sorted_column() -> Result<()> {
        const ROWS: usize = 101;
        let numbers = Int32Array::from_iter_values((0..ROWS as i32).map(|row| row * row * 31 % 67 - 30));
        for ty in [DataType::Int16, DataType::Date32, DataType::Float32, DataType::Decimal128(9, 2), DataType::Decimal128(38, 30)] {
            let values = cast(&numbers, &ty)?;
            let keys = Keys::of(&values)?;
            for is_descending in [false, true] {
                let sorted = sort(&values, Some(SortOptions { descending: is_descending, nulls_first: false }))?;
                let mut ranked = RankedRows::new((0..ROWS).collect(), Some(Order { keys: &keys, is_descending }));
                for rank in (0..ROWS).map(|step| step / 2 * 37 % ROWS) {
                    assert_eq!(values.slice(ranked.at(rank), 1).to_data(), sorted.slice(rank, 1).to_data(), "{ty} {rank}");
                }
            }
        }
        Ok(())
    }
}
