//! Which values [compare by keys](super::comparison_keys): documents, `citext` and composite types, and arrays and rows that have such in them.

use arrow::datatypes::{DataType, Field};
use quire_functions::functions::has_twins;
use quire_types::{SqlType, TypeId};

/// What stands for any row that is made of its parts, and for an array of such: their Arrow type says what they are.
pub(super) const MADE_ROW: SqlType = SqlType::Composite(TypeId::RECORD);

/// The type of a column whose values do.
pub(super) fn keyed_type(field: &Field) -> Option<SqlType> {
    if SqlType::of_rows(field).is_none() {
        return SqlType::of_field(field).filter(|ty| is_keyed(*ty));
    }
    // DataFusion 55.2 cannot group by a row without parts.
    let needs_key = has_keyed_parts(field, 0) || matches!(field.data_type(), DataType::Struct(parts) if parts.is_empty());
    (needs_key && has_order(field)).then_some(MADE_ROW)
}

/// Likewise of one that is ordered by keys. To be equal, arrays of enums need none.
pub(super) fn ordered_type(field: &Field) -> Option<SqlType> {
    keyed_type(field).or_else(|| SqlType::of_field(field).filter(|ty| matches!(ty.element(), Some(SqlType::Enum(_)))))
}

pub(super) fn is_keyed(ty: SqlType) -> bool {
    let item = ty.element().unwrap_or(ty);
    item.has_keys() || matches!(item, SqlType::Composite(_))
}

/// The parts of a made row, or the items of an array of such.
fn parts(field: &Field) -> Option<Vec<&Field>> {
    match field.data_type() {
        _ if SqlType::of_rows(field).is_none() => None,
        DataType::Struct(parts) => Some(parts.iter().map(AsRef::as_ref).collect()),
        DataType::List(item) => Some(vec![item]),
        _ => None,
    }
}

/// For the numbers right in a row, `equal_floats` does.
fn has_keyed_parts(field: &Field, depth: usize) -> bool {
    if let Some(parts) = parts(field) {
        return parts.into_iter().any(|part| has_keyed_parts(part, depth + 1));
    }
    SqlType::of_field(field).is_some_and(|ty| {
        let (item, depth) = ty.element().map_or((ty, depth), |item| (item, depth + 1));
        is_keyed(item) || item == SqlType::Interval || depth > 1 && (has_twins(&item.arrow()) || matches!(item, SqlType::Enum(_)))
    })
}

fn has_order(field: &Field) -> bool {
    match parts(field) {
        Some(parts) => parts.into_iter().all(has_order),
        None => !SqlType::of_field(field).is_some_and(|ty| matches!(ty.element().unwrap_or(ty), SqlType::Json | SqlType::Jsonpath)),
    }
}
