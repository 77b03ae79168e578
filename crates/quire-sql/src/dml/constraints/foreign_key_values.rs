//! The values of a foreign key in the type of the column that they point at.

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator, new_null_array};
use arrow::compute::{SortOptions, cast, concat, nullif};
use arrow::datatypes::Field;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnDef, SqlType};
use quire_values::TimeContext;
use quire_values::keys::canonical_array;

use crate::SqlError;

/// A value that the type has not is NULL, which no key is: 1.234 points at no 1.2, and noon at no date.
pub(super) fn as_values_of(
    key: &ColumnDef,
    (given, field): (&ArrayRef, &Field),
    time_context: &TimeContext<'_>,
) -> Result<ArrayRef, SqlError> {
    let (from, to) = (given.data_type(), key.ty.arrow());
    let own = match SqlType::of_field(field) {
        Some(own) if *from != to && !(from.is_integer() && to.is_integer()) && !given.is_empty() => ColumnDef::new(key.id, &key.name, own),
        _ => return cast(given, &to).map_err(arrow_error),
    };
    let key_field = key.ty.field(&key.name, true);
    let there_and_back = |given: &ArrayRef| {
        let there = quire_values::coerce(given.clone(), field, key, "", time_context).ok()?;
        Some((there.clone(), quire_values::coerce(there, &key_field, &own, "", time_context).ok()?))
    };
    let kept = |given: &ArrayRef, (there, back): (ArrayRef, ArrayRef)| {
        let compare = make_comparator(&canonical_array(given), &canonical_array(&back), SortOptions::default())?;
        nullif(&there, &(0..given.len()).map(|row| Some(compare(row, row).is_ne())).collect::<BooleanArray>())
    };
    if let Some(both) = there_and_back(given) {
        return kept(given, both).map_err(arrow_error);
    }
    // Some are out of the type's range.
    let one = |given: ArrayRef| there_and_back(&given).map_or_else(|| Ok(new_null_array(&to, 1)), |both| kept(&given, both));
    let rows = (0..given.len()).map(|row| one(given.slice(row, 1))).collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
    concat(&rows.iter().map(AsRef::as_ref).collect::<Vec<_>>()).map_err(arrow_error)
}
