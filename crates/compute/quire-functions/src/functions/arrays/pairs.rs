//! Compares the elements of each row's array with a value of that row, or with the elements of another array. One comparator serves a whole
//! batch: most arrays are so short that starting an Arrow kernel would take longer than its work.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, BooleanArray, DynComparator, ListArray, make_comparator};
use arrow::buffer::NullBuffer;
use arrow::compute::SortOptions;
use arrow::datatypes::Field;
use datafusion::common::Result;
use quire_values::TimeContext;

use crate::functions::base::native::Call;
use crate::functions::casts::representations::element_field;
use crate::functions::comparison::canonical::as_compared;
use crate::functions::comparison::keys::keys;

/// Converts the values and array elements of a call's arguments to comparison keys.
pub(crate) struct Order<'a> {
    /// The field of the array's elements; `None` if the values are comparison keys already.
    element: Option<Field>,
    time_context: &'a TimeContext<'a>,
}

impl<'a> Order<'a> {
    /// Creates the key conversion for the element type of the call's first argument, if that is an array.
    pub(crate) fn of(call: &'a Call<'a>) -> Order<'a> {
        Order { element: element_field(&call.fields[0]), time_context: call.time_context }
    }

    fn keys(&self, values: &ArrayRef) -> Result<ArrayRef> {
        self.element.as_ref().map_or_else(|| as_compared(values), |element| keys(values, element, Some(self.time_context)))
    }

    pub(crate) fn items<'l>(&self, lists: &'l ListArray) -> Result<Items<'l>> {
        let offsets = lists.value_offsets();
        let (first, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        Ok(Items { offsets: Some(offsets), ..self.values(&lists.values().slice(first, end - first))? })
    }

    pub(crate) fn values(&self, values: &ArrayRef) -> Result<Items<'static>> {
        Ok(Items { nulls: values.logical_nulls(), values: self.keys(values)?, offsets: None })
    }
}

/// Comparison keys of array elements or of single values, with the range that belongs to each row.
pub(crate) struct Items<'a> {
    values: ArrayRef,
    nulls: Option<NullBuffer>,
    /// The offsets of each row's array elements, or those of one array for all rows; `None` if each row has exactly one value.
    offsets: Option<&'a [i32]>,
}

impl Items<'_> {
    fn of_row(&self, row: usize) -> Range<usize> {
        match self.offsets {
            None => row..row + 1,
            Some([first, end]) => 0..(end - first) as usize,
            Some(at) => (at[row] - at[0]) as usize..(at[row + 1] - at[0]) as usize,
        }
    }

    fn is_null(&self, at: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(at))
    }
}

/// The values to search for and the array elements to search in, with a comparator between them.
pub(crate) struct Pairs<'a> {
    sought: Items<'a>,
    items: Items<'a>,
    compare: DynComparator,
}

impl<'a> Pairs<'a> {
    pub(crate) fn new(sought: Items<'a>, items: Items<'a>) -> Result<Pairs<'a>> {
        let compare = make_comparator(&sought.values, &items.values, SortOptions::default())?;
        Ok(Pairs { sought, items, compare })
    }

    /// Prepares the search for each row's value in the row's array, for a call whose first argument is the array.
    pub(crate) fn of_call(call: &Call, values: &ArrayRef, lists: &'a ListArray) -> Result<Pairs<'a>> {
        let order = Order::of(call);
        Pairs::new(order.values(values)?, order.items(lists)?)
    }

    /// Returns, for each element of a row's array, whether it equals the row's value. NULL equals NULL.
    pub(crate) fn matches(&self, row: usize) -> impl Iterator<Item = bool> {
        self.items.of_row(row).map(move |item| (self.compare)(row, item).is_eq())
    }

    /// Returns a filter that selects the elements of a row's array that differ from the row's value.
    pub(crate) fn others(&self, row: usize) -> BooleanArray {
        self.matches(row).map(|is_it| Some(!is_it)).collect()
    }

    /// Compares a row's value with each element of the row's array. An item is `None` if either side is NULL.
    pub(crate) fn orders(&self, row: usize) -> impl Iterator<Item = Option<Ordering>> {
        let is_null = self.sought.is_null(row);
        self.items.of_row(row).map(move |item| (!is_null && !self.items.is_null(item)).then(|| (self.compare)(row, item)))
    }

    /// Returns, for each value that a row searches for, whether the row's array contains it. NULL equals nothing.
    pub(crate) fn found(&self, row: usize) -> impl Iterator<Item = bool> {
        let items = self.items.of_row(row);
        self.sought
            .of_row(row)
            .inspect(|_| quire_kit::cancel::checkpoint())
            .map(move |one| !self.sought.is_null(one) && items.clone().any(|item| (self.compare)(one, item).is_eq()))
    }
}
