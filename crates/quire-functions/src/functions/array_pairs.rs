//! The items of each row's array, compared with a value of that row or with the items of another array. One comparator serves a whole batch: most
//! arrays are so short that a kernel's start would take longer than its work.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, BooleanArray, DynComparator, ListArray, make_comparator};
use arrow::buffer::NullBuffer;
use arrow::compute::SortOptions;
use datafusion::common::Result;

use super::canonical::as_compared;

/// Values as they are compared, and which of them belong to each row.
pub(super) struct Items<'a> {
    values: ArrayRef,
    nulls: Option<NullBuffer>,
    /// `None`: each row has one.
    offsets: Option<&'a [i32]>,
}

impl<'a> Items<'a> {
    pub(super) fn of_lists(lists: &'a ListArray) -> Result<Items<'a>> {
        let offsets = lists.value_offsets();
        let (first, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        Ok(Items { offsets: Some(offsets), ..Items::of_values(&lists.values().slice(first, end - first))? })
    }

    pub(super) fn of_values(values: &ArrayRef) -> Result<Items<'a>> {
        Ok(Items { nulls: values.logical_nulls(), values: as_compared(values)?, offsets: None })
    }

    fn of_row(&self, row: usize) -> Range<usize> {
        self.offsets.map_or(row..row + 1, |at| (at[row] - at[0]) as usize..(at[row + 1] - at[0]) as usize)
    }

    fn is_null(&self, at: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(at))
    }
}

/// What is looked for, and among what.
pub(super) struct Pairs<'a> {
    sought: Items<'a>,
    items: Items<'a>,
    compare: DynComparator,
}

impl<'a> Pairs<'a> {
    pub(super) fn new(sought: Items<'a>, items: Items<'a>) -> Result<Pairs<'a>> {
        let compare = make_comparator(&sought.values, &items.values, SortOptions::default())?;
        Ok(Pairs { sought, items, compare })
    }

    /// For a value in each row.
    pub(super) fn of_values(values: &ArrayRef, lists: &'a ListArray) -> Result<Pairs<'a>> {
        Pairs::new(Items::of_values(values)?, Items::of_lists(lists)?)
    }

    /// For each item of a row, whether it is the row's value, NULL being equal to NULL.
    pub(super) fn matches(&self, row: usize) -> impl Iterator<Item = bool> {
        self.items.of_row(row).map(move |item| (self.compare)(row, item).is_eq())
    }

    /// Likewise those that are not, as a filter.
    pub(super) fn others(&self, row: usize) -> BooleanArray {
        self.matches(row).map(|is_it| Some(!is_it)).collect()
    }

    /// How a row's value compares with each of its items; `None` where either is NULL.
    pub(super) fn orders(&self, row: usize) -> impl Iterator<Item = Option<Ordering>> {
        let is_null = self.sought.is_null(row);
        self.items.of_row(row).map(move |item| (!is_null && !self.items.is_null(item)).then(|| (self.compare)(row, item)))
    }

    /// For each that a row looks for, whether it is among the row's items. NULLs are equal to nothing.
    pub(super) fn found(&self, row: usize) -> impl Iterator<Item = bool> {
        let items = self.items.of_row(row);
        self.sought.of_row(row).map(move |one| !self.sought.is_null(one) && items.clone().any(|item| (self.compare)(one, item).is_eq()))
    }
}
