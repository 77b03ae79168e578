//! Which of two arrays comes first: by their items, NULL after all others, then the shorter one, and then by how they are arranged. The planner has NULL
//! before all others.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;

use super::array_pairs::Order;
use super::arrays::lists_alike;
use super::column_builders::int4s;
use super::native::Call;
use super::overloads::{Function, Gives, Kind, form};
use crate::values::Shape;

/// `quire_array_order(a, b)`: -1, 0 or 1.
pub(super) fn udf() -> ScalarUDF {
    Function::udf("quire_array_order", vec![form(&[Kind::Array, Kind::Array], Gives::Is(Kind::Int4), order)])
}

fn order(call: &Call) -> Result<ArrayRef> {
    let (one, other) = lists_alike(call)?;
    let order = Order::of_operator(call);
    let compare = make_comparator(
        &order.lists(&one.lists, 0)?,
        &order.lists(&other.lists, 1)?,
        SortOptions { descending: false, nulls_first: false },
    )?;
    int4s((0..call.rows).map(|row| {
        let known = one.lists.is_valid(row) && other.lists.is_valid(row);
        Ok(known.then(|| compare(row, row).then_with(|| by_shape(&one.shape(row), &other.shape(row))) as i32))
    }))
}

/// By the number of dimensions, by their lengths, and by what they begin with.
fn by_shape(one: &Shape, other: &Shape) -> Ordering {
    let (one, other) = (one.dimensions(), other.dimensions());
    let lengths = one.iter().map(|dimension| dimension.length).cmp(other.iter().map(|dimension| dimension.length));
    let firsts = one.iter().map(|dimension| dimension.first).cmp(other.iter().map(|dimension| dimension.first));
    one.len().cmp(&other.len()).then(lengths).then(firsts)
}
