//! Scalar forms for overlap and containment of ranges and multiranges.

use arrow::array::AsArray;
use quire_types::{RangeOver, SqlType};
use quire_values::RowValue;
use quire_values::ranges::{Point, contains, meet, write_point};

use super::form::{ScalarForm, binary};

pub(super) fn operator(name: &str, operands: &[SqlType]) -> Option<ScalarForm> {
    let &[left, right] = operands else { return None };
    let over = left.range_over().or(right.range_over())?;
    let is_served = |ty: SqlType| ty.range_over() == Some(over) || ty == over.element() && has_integer_bounds(over);
    let holds: fn(RangeOver, &[u8], &[u8]) -> bool = match name {
        _ if !is_served(left) || !is_served(right) => return None,
        "&&" => meet,
        "@>" => contains,
        "<@" => |over, a, b| contains(over, b, a),
        _ => return None,
    };
    binary(move |a, b| Some(RowValue::Bool(holds(over, encoded(over, a, &mut vec![])?, encoded(over, b, &mut vec![])?))))
}

fn has_integer_bounds(over: RangeOver) -> bool {
    !matches!(over, RangeOver::Numeric | RangeOver::User { .. })
}

/// Returns the stored form of a range or multirange. A single value is written to `buffer`, as the range that contains only that value.
fn encoded<'a>(over: RangeOver, value: &'a RowValue, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    if let RowValue::Other(array, row) = value {
        return Some(array.as_struct_opt()?.column(0).as_binary_opt::<i64>()?.value(*row));
    }
    write_point(over, Point::Whole(value.as_int()?), buffer);
    Some(buffer.as_slice())
}
