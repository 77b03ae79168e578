//! Derived keys, by which values are compared, grouped and sorted when their stored bytes would give the wrong result.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, ListArray, StringViewArray, StringViewBuilder};
use arrow::datatypes::{DataType, IntervalMonthDayNanoType};
use quire_types::SqlType;

use super::canonical::{canonical_array, has_equal_variants};
use crate::interval::justified;
use crate::json::{self, with_fewest_digits};
use crate::text_search::{Query, Vector};
use crate::{Arrays, hstore, vectors, without_case};

/// Computes the comparison keys of a column. The keys of intervals, arrays and composite values give equality only, not order.
pub fn compared_keys(column: &ArrayRef, ty: SqlType) -> ArrayRef {
    if ty == SqlType::Interval {
        return Arc::new(column.as_primitive::<IntervalMonthDayNanoType>().unary::<_, IntervalMonthDayNanoType>(justified));
    }
    if ty.element().is_some() {
        return canonical_values(column, ty);
    }
    if let SqlType::Vector(kind, _) = ty {
        return rewritten(column, |stored, key| vectors::sort_key(kind, stored, key));
    }
    let column = column.as_string_view();
    match ty {
        SqlType::Bpchar => without_blanks(column),
        SqlType::Citext => citext_keys(column),
        SqlType::Hstore => binary_keys(column, hstore::sort_key),
        SqlType::Tsvector => binary_keys(column, |vector, key| Vector::read(vector).unwrap_or_default().sort_key(key)),
        SqlType::Tsquery => tsquery_keys(column),
        SqlType::Composite(_) => respelled(column, without_last_nulls),
        _ => jsonb_keys(column),
    }
}

/// Whether a type's stored bytes cannot be compared for equality directly, so that its values must first be converted by [`compared_keys`].
pub fn has_equal_keys(ty: SqlType) -> bool {
    ty.has_keys() || matches!(ty, SqlType::Composite(_) | SqlType::Interval) || respelled_item(ty).is_some()
}

/// Returns an array type's element type, if equal elements may have different stored forms.
fn respelled_item(ty: SqlType) -> Option<SqlType> {
    ty.element().filter(|item| matches!(item, SqlType::Bpchar | SqlType::Citext | SqlType::Interval | SqlType::Jsonb | SqlType::Vector(..)))
}

/// Returns the Arrow type of the comparison keys of an SQL type.
pub fn key_type(ty: SqlType) -> DataType {
    match ty {
        SqlType::Bpchar | SqlType::Citext | SqlType::Composite(_) => DataType::Utf8View,
        SqlType::Interval | SqlType::Array(_) => ty.arrow(),
        _ => DataType::BinaryView,
    }
}

/// Replaces each value in a column with one representative of all values that equal it. Unlike keys, the results are values of the type and
/// can be displayed.
pub fn canonical_values(column: &ArrayRef, ty: SqlType) -> ArrayRef {
    match ty {
        SqlType::Bpchar | SqlType::Citext | SqlType::Composite(_) | SqlType::Interval => compared_keys(column, ty),
        SqlType::Jsonb => respelled(column.as_string_view(), with_fewest_digits),
        SqlType::Vector(kind, _) => rewritten(column, |stored, out| vectors::with_one_zero(kind, stored, out)),
        _ if let Some(item) = respelled_item(ty) => {
            let arrays = Arrays::of(column.as_list());
            let (field, offsets, items, nulls) = arrays.lists.clone().into_parts();
            Arc::new(arrays.with_lists(ListArray::new(field, offsets, canonical_values(&items, item), nulls)).into_stored())
        }
        _ => canonical_array(column),
    }
}

/// Whether equal values of a type always have the same text.
pub fn has_unique_text(ty: SqlType) -> bool {
    let ty = ty.element().unwrap_or(ty);
    let has_digits = matches!(ty, SqlType::Exact(Some(_)));
    has_digits || !(has_equal_variants(&ty.arrow()) || ty.has_own_order() || matches!(ty, SqlType::Interval | SqlType::Composite(_)))
}

fn respelled(column: &StringViewArray, spelling: fn(&str) -> String) -> ArrayRef {
    Arc::new(column.iter().map(|value| value.map(spelling)).collect::<StringViewArray>())
}

/// Removes trailing NULL fields from a stored row. A row that was stored before attributes were added to its type has fewer fields than an
/// equal new row.
fn without_last_nulls(row: &str) -> String {
    format!("{})", row.strip_suffix(')').unwrap_or(row).trim_end_matches(','))
}

/// Computes the comparison keys of a `bpchar` column: its texts without trailing blanks.
pub fn without_blanks(column: &StringViewArray) -> ArrayRef {
    Arc::new(column.iter().map(|text| text.map(|text| text.trim_end_matches(' '))).collect::<StringViewArray>())
}

/// Computes the comparison keys of a `citext` column: its texts in lower case.
pub fn citext_keys(column: &StringViewArray) -> ArrayRef {
    let mut keys = StringViewBuilder::with_capacity(column.len());
    column.iter().for_each(|value| keys.append_option(value.map(without_case)));
    Arc::new(keys.finish())
}

/// Computes the comparison keys of a `jsonb` column.
pub fn jsonb_keys(column: &StringViewArray) -> ArrayRef {
    binary_keys(column, json::sort_key)
}

/// Computes the comparison keys of a `tsquery` column. Queries with fewer nodes sort first.
fn tsquery_keys(column: &StringViewArray) -> ArrayRef {
    binary_keys(column, |query, key| {
        let nodes = Query::read(query).unwrap_or_default().0.map_or(0, |node| node.count());
        key.extend_from_slice(&(nodes as u32).to_be_bytes());
        key.extend_from_slice(query.as_bytes());
    })
}

/// Replaces each value of a column of bytes with the bytes that `write` appends for it.
fn rewritten(column: &ArrayRef, write: impl Fn(&[u8], &mut Vec<u8>)) -> ArrayRef {
    let mut out = BinaryViewBuilder::with_capacity(column.len());
    let mut bytes = vec![];
    for value in column.as_binary_view() {
        bytes.clear();
        value.iter().for_each(|value| write(value, &mut bytes));
        out.append_option(value.map(|_| &bytes));
    }
    Arc::new(out.finish())
}

fn binary_keys(column: &StringViewArray, write: impl Fn(&str, &mut Vec<u8>)) -> ArrayRef {
    let mut keys = BinaryViewBuilder::with_capacity(column.len());
    let mut key = vec![];
    for value in column {
        key.clear();
        value.iter().for_each(|value| write(value, &mut key));
        keys.append_option(value.map(|_| &key));
    }
    Arc::new(keys.finish())
}
