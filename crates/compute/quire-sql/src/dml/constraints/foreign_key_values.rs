//! Converts the values of a foreign key to the type of the referenced column.

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator, new_null_array};
use arrow::compute::{SortOptions, cast, concat, nullif};
use arrow::datatypes::Field;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnDef, SqlType};
use quire_values::TimeContext;
use quire_values::keys::{canonical_array, canonical_values};

use crate::SqlError;

/// Converts foreign key values to the type of the referenced column `key`. A value that the type cannot represent exactly becomes NULL and
/// matches no key: 1.234 does not reference 1.2, nor noon a date.
pub(super) fn as_values_of(
    key: &ColumnDef,
    (given, field): (&ArrayRef, &Field),
    time_context: &TimeContext<'_>,
) -> Result<ArrayRef, SqlError> {
    let (from, to) = (given.data_type(), key.ty.arrow());
    let own = match SqlType::of_field(field) {
        Some(own) if own.has_blanks() && !key.ty.has_blanks() => return Ok(canonical_values(given, own)),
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
    // Some values are out of the type's range, so each is converted separately.
    let one = |given: ArrayRef| there_and_back(&given).map_or_else(|| Ok(new_null_array(&to, 1)), |both| kept(&given, both));
    let rows = (0..given.len()).map(|row| one(given.slice(row, 1))).collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
    concat(&rows.iter().map(AsRef::as_ref).collect::<Vec<_>>()).map_err(arrow_error)
}
