//! The items of each row's array, compared with a value of that row or with the items of another array. One comparator serves a whole batch: most
//! arrays are so short that a kernel's start would take longer than its work.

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

/// How the values and items of a call's arguments are compared.
pub(crate) struct Order<'a> {
    /// `None` if the values are keys already.
    element: Option<Field>,
    time_context: &'a TimeContext<'a>,
}

impl<'a> Order<'a> {
    /// The order of the elements of the first argument, if that is an array.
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

/// Values as they are compared, and which of them belong to each row.
pub(crate) struct Items<'a> {
    values: ArrayRef,
    nulls: Option<NullBuffer>,
    /// `None`: each row has one.
    offsets: Option<&'a [i32]>,
}

impl Items<'_> {
    fn of_row(&self, row: usize) -> Range<usize> {
        self.offsets.map_or(row..row + 1, |at| (at[row] - at[0]) as usize..(at[row + 1] - at[0]) as usize)
    }

    fn is_null(&self, at: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(at))
    }
}

/// What is looked for, and among what.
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

    /// Of a function whose first argument has the arrays, and whose second a value for each row.
    pub(crate) fn of_call(call: &Call, values: &ArrayRef, lists: &'a ListArray) -> Result<Pairs<'a>> {
        let order = Order::of(call);
        Pairs::new(order.values(values)?, order.items(lists)?)
    }

    /// For each item of a row, whether it is the row's value, NULL being equal to NULL.
    pub(crate) fn matches(&self, row: usize) -> impl Iterator<Item = bool> {
        self.items.of_row(row).map(move |item| (self.compare)(row, item).is_eq())
    }

    /// Likewise those that are not, as a filter.
    pub(crate) fn others(&self, row: usize) -> BooleanArray {
        self.matches(row).map(|is_it| Some(!is_it)).collect()
    }

    /// How a row's value compares with each of its items; `None` where either is NULL.
    pub(crate) fn orders(&self, row: usize) -> impl Iterator<Item = Option<Ordering>> {
        let is_null = self.sought.is_null(row);
        self.items.of_row(row).map(move |item| (!is_null && !self.items.is_null(item)).then(|| (self.compare)(row, item)))
    }

    /// For each that a row looks for, whether it is among the row's items. NULLs are equal to nothing.
    pub(crate) fn found(&self, row: usize) -> impl Iterator<Item = bool> {
        let items = self.items.of_row(row);
        self.sought
            .of_row(row)
            .inspect(|_| quire_kit::cancel::checkpoint())
            .map(move |one| !self.sought.is_null(one) && items.clone().any(|item| (self.compare)(one, item).is_eq()))
    }
}
