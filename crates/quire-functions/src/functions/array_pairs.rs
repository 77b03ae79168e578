//! The items of each row's array, compared with a value of that row or with the items of another array. One comparator serves a whole batch: most
//! arrays are so short that a kernel's start would take longer than its work.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, BooleanArray, DynComparator, ListArray, make_comparator};
use arrow::buffer::NullBuffer;
use arrow::compute::SortOptions;
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::Result;
use quire_types::SqlType;

use super::canonical::as_compared;
use super::native::{Call, sql_error};
use super::records::compared_by;
use crate::SqlError;
use crate::values::{Home, cast_to};

/// How the values and items of a call's arguments are compared.
pub(super) struct Order<'a> {
    /// Their type, where that has an order of its own.
    keyed: Option<SqlType>,
    fields: &'a [FieldRef],
    home: &'a Home<'a>,
}

/// The type of a value or of an array's items, if it compares by keys.
fn keyed_item(field: &Field) -> Option<SqlType> {
    let ty = SqlType::of_field(field)?;
    Some(ty.element().unwrap_or(ty)).filter(|ty| ty.has_keys() || matches!(ty, SqlType::Composite(_)))
}

impl<'a> Order<'a> {
    /// By the first argument that has such a type. Beside a text a `citext` is one: there the array decides.
    pub(super) fn of(call: &'a Call<'a>) -> Order<'a> {
        let of_field = |field: &Field| keyed_item(field).filter(|ty| *ty != SqlType::Citext || field.data_type().is_nested());
        Order { keyed: call.fields.iter().find_map(|field| of_field(field)), fields: call.fields, home: call.home }
    }

    /// Without `citext`: for operators, which the planner has given the keys of those.
    pub(super) fn of_operator(call: &'a Call<'a>) -> Order<'a> {
        let order = Order::of(call);
        Order { keyed: order.keyed.filter(|ty| *ty != SqlType::Citext), ..order }
    }

    /// What values of an argument compare by.
    fn keys(&self, values: &ArrayRef, argument: usize) -> Result<ArrayRef> {
        let Some(ty) = self.keyed.filter(|ty| *values.data_type() == ty.arrow()) else { return as_compared(values) };
        let values = match keyed_item(&self.fields[argument]) == Some(ty) {
            true => values.clone(),
            // A constant in quotes, as it was written.
            false => cast_to(values, &SqlType::Text.field("", true), ty, self.home).map_err(|error| sql_error(SqlError::from(error)))?,
        };
        compared_by(&values, &ty.field("", true), self.home)
    }

    /// The arrays of an argument, with what their items compare by.
    pub(super) fn lists(&self, lists: &ListArray, argument: usize) -> Result<ListArray> {
        let keys = self.keys(lists.values(), argument)?;
        Ok(ListArray::try_new(
            Field::new_list_field(keys.data_type().clone(), true).into(),
            lists.offsets().clone(),
            keys,
            lists.nulls().cloned(),
        )?)
    }

    pub(super) fn items<'l>(&self, lists: &'l ListArray, argument: usize) -> Result<Items<'l>> {
        let offsets = lists.value_offsets();
        let (first, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        Ok(Items { offsets: Some(offsets), ..self.values(&lists.values().slice(first, end - first), argument)? })
    }

    pub(super) fn values(&self, values: &ArrayRef, argument: usize) -> Result<Items<'static>> {
        Ok(Items { nulls: values.logical_nulls(), values: self.keys(values, argument)?, offsets: None })
    }
}

/// Values as they are compared, and which of them belong to each row.
pub(super) struct Items<'a> {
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

    /// Of a function whose first argument has the arrays, and whose second a value for each row.
    pub(super) fn of_call(call: &Call, values: &ArrayRef, lists: &'a ListArray) -> Result<Pairs<'a>> {
        let order = Order::of(call);
        Pairs::new(order.values(values, 1)?, order.items(lists, 0)?)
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
