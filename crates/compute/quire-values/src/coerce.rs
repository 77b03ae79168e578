//! Assignment casts, which convert a query's values to the type of a table column.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, new_null_array};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Field, Float64Type};
use quire_error::sqlstate;
use quire_types::{ColumnDef, SqlType};

use crate::arrays::with_items;
use crate::cast::{to_float4, to_oid};
use crate::numeric::nearest_floats;
use crate::{
    CastKind, ColumnBuilder, TimeContext, ValueError, can_cast, cast_to, composed, exact, nested_text, text_of, vectors, with_digits,
    with_one_nan,
};

/// Converts values to a column's type by PostgreSQL's assignment casts. Text is parsed with the type's input function.
pub fn coerce(array: ArrayRef, from: &Field, to: &ColumnDef, table: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let values = in_type(array, from, to, table, time_context)?;
    Ok(match to.digits {
        Some(digits) => with_digits(values, to.ty, digits),
        None => values,
    })
}

fn in_type(array: ArrayRef, from: &Field, to: &ColumnDef, table: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let wanted = to.ty.arrow();
    if *array.data_type() == DataType::Null {
        return Ok(new_null_array(&wanted, array.len()));
    }
    // Ranges from a query result carry a display time zone, which is dropped here.
    if let Some(ranges) = quire_types::range_bytes(&array).filter(|_| SqlType::of_arrow(array.data_type()) == Some(to.ty)) {
        return Ok(quire_types::range_column(to.ty, ranges));
    }
    let is_text = matches!(array.data_type(), DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Dictionary(_, _));
    if SqlType::of_rows(from).is_some() {
        return of_rows(&array, from, to, table, time_context);
    }
    if is_text {
        // An enum or composite value can be assigned only to its own type or to text.
        let is_text = |ty: SqlType| ty.is_read_as_text() || ty == SqlType::Citext;
        if let Some(given @ (SqlType::Enum(_) | SqlType::Composite(_))) = SqlType::of_field(from)
            && given != to.ty
        {
            return if is_text(to.ty) { to_text(array, from, to, table, time_context) } else { Err(mismatch(from, to, table)) };
        }
        if to.ty == SqlType::Bpchar && matches!(SqlType::of_field(from), Some(SqlType::Char(_) | SqlType::Text | SqlType::Bpchar)) {
            return cast_to(&array, from, to.ty, time_context);
        }
        // A field's type annotation does not prove that lengths, labels or syntax are valid: a UNION has the annotation of one of its
        // inputs.
        let is_checked = SqlType::of_field(from) == Some(to.ty) && matches!(to.ty, SqlType::Composite(_) | SqlType::Void);
        if is_checked && *array.data_type() == wanted || to.ty == SqlType::Text || matches!(to.ty, SqlType::Varchar(None) | SqlType::Citext)
        {
            return cast(&array, &wanted).map_err(|_| mismatch(from, to, table));
        }
        return from_text(&array, to, from, table, time_context);
    }
    match (SqlType::of_field(from), to.ty) {
        (Some(given), _) if vectors::has_cast(given, to.ty) => return vectors::cast(&array, given, to.ty),
        // A computed vector may have lost its field's annotation.
        (Some(SqlType::Bytea), SqlType::Vector(kind, _)) => {
            let are_vectors = array.as_binary_view_opt().is_some_and(|all| all.iter().flatten().all(|one| vectors::is_stored(kind, one)));
            return if are_vectors { vectors::cast(&array, to.ty, to.ty) } else { Err(mismatch(from, to, table)) };
        }
        _ => {}
    }
    if let SqlType::Array(item) = to.ty {
        return items(&array, from, to, item.ty(), table, time_context);
    }
    if matches!(to.ty, SqlType::Oid | SqlType::Reg(_)) {
        return to_oid(&array, &|| mismatch(from, to, table));
    }
    if *array.data_type() == wanted && !matches!(to.ty, SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Exact(Some(_))) {
        return Ok(with_one_nan(array));
    }
    if let SqlType::Exact(digits) = to.ty
        && SqlType::of_field(from) != Some(SqlType::Money)
    {
        return exact::from_numbers(&array, digits).ok_or_else(|| mismatch(from, to, table))?;
    }
    match to.ty {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 | SqlType::Numeric { .. }
            if *array.data_type() == DataType::LargeBinary =>
        {
            exact::to_numbers(array.as_binary::<i64>(), to.ty)
        }
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => to_int(array, to.ty, &|| mismatch(from, to, table)),
        SqlType::Float4 if is_number(array.data_type()) => to_float4(&array).map(with_one_nan),
        SqlType::Float8 if is_number(array.data_type()) => {
            strict(&array, &wanted).map(with_one_nan).map_err(|_| ValueError::number_out_of_range(to.ty))
        }
        // Round by the decimal digits: in binary, 1.005 is slightly less than 1.005.
        SqlType::Numeric { .. } if matches!(array.data_type(), DataType::Float32 | DataType::Float64) => {
            cast_to(&array, from, to.ty, time_context)
        }
        SqlType::Numeric { precision, scale } if is_number(array.data_type()) => {
            strict(&array, &wanted).map_err(|_| ValueError::numeric_overflow(precision, scale))
        }
        SqlType::Name | SqlType::QuotedChar => to_text(array, from, to, table, time_context),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Citext => {
            to_text(array, from, to, table, time_context)
        }
        SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz if array.data_type().is_temporal() => {
            match SqlType::of_field(from).filter(|given| given.arrow() == *array.data_type() && can_cast(*given, to.ty)) {
                // The cast applies the session's time zone.
                Some(_) => cast_to(&array, from, to.ty, time_context),
                None => strict(&array, &wanted).map_err(|_| ValueError::number_out_of_range(to.ty)),
            }
        }
        SqlType::Money if SqlType::of_field(from).is_some_and(|given| can_cast(given, to.ty)) => cast_to(&array, from, to.ty, time_context),
        SqlType::Numeric { .. } | SqlType::Exact(_) if SqlType::of_field(from) == Some(SqlType::Money) => {
            cast_to(&array, from, to.ty, time_context)
        }
        SqlType::Timetz if matches!(SqlType::of_field(from), Some(SqlType::Time | SqlType::Timestamptz)) => {
            cast_to(&array, from, to.ty, time_context)
        }
        SqlType::Time if SqlType::of_field(from) == Some(SqlType::Timetz) => cast_to(&array, from, to.ty, time_context),
        SqlType::Macaddr | SqlType::Macaddr8 if matches!(SqlType::of_field(from), Some(SqlType::Macaddr | SqlType::Macaddr8)) => {
            cast_to(&array, from, to.ty, time_context)
        }
        SqlType::Inet | SqlType::Cidr if matches!(SqlType::of_field(from), Some(SqlType::Inet | SqlType::Cidr)) => {
            cast_to(&array, from, to.ty, time_context)
        }
        SqlType::Interval => strict(&array, &wanted).map_err(|_| mismatch(from, to, table)),
        SqlType::Bytea if matches!(array.data_type(), DataType::Binary | DataType::BinaryView | DataType::FixedSizeBinary(_)) => {
            strict(&array, &wanted).map_err(|_| mismatch(from, to, table))
        }
        _ => Err(mismatch(from, to, table)),
    }
}

/// Assigns struct rows, or arrays of such rows, to a column of a composite, array or text type.
fn of_rows(array: &ArrayRef, from: &Field, to: &ColumnDef, table: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    match (to.ty, array.data_type()) {
        (SqlType::Composite(id), DataType::Struct(_)) => match SqlType::of_rows(from) {
            Some(given) if can_cast(given, to.ty) => composed(array, from, id, CastKind::Assignment, time_context),
            _ => Err(mismatch(from, to, table)),
        },
        (SqlType::Array(_), DataType::List(item)) if can_cast(SqlType::of_rows(item).unwrap_or(SqlType::Text), item_of(to.ty)) => {
            cast_to(array, from, to.ty, time_context)
        }
        (SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar, _) => {
            from_text(&nested_text(array, from, time_context)?, to, from, table, time_context)
        }
        _ => Err(mismatch(from, to, table)),
    }
}

fn item_of(ty: SqlType) -> SqlType {
    ty.element().unwrap_or(ty)
}

/// Assigns arrays to a column by applying the assignment cast to each element.
fn items(
    array: &ArrayRef,
    from: &Field,
    to: &ColumnDef,
    item: SqlType,
    table: &str,
    time_context: &TimeContext<'_>,
) -> Result<ArrayRef, ValueError> {
    let Some(SqlType::Array(given)) = SqlType::of_field(from) else {
        return Err(mismatch(from, to, table));
    };
    // A plain text is parsed as any type, but an array of texts can only be assigned to types that are stored as text.
    let kept_as_text = |ty: SqlType| ty.arrow() == DataType::Utf8View;
    if kept_as_text(given.ty()) && !kept_as_text(item) && !matches!(item, SqlType::Reg(_)) {
        return Err(mismatch(from, to, table));
    }
    let column = ColumnDef::new(to.id, &to.name, item);
    with_items(array, SqlType::Array(given), |items| {
        let coerced = coerce(items.clone(), &given.ty().field("", true), &column, table, time_context);
        coerced.map_err(|error| if error.code == sqlstate::DATATYPE_MISMATCH { mismatch(from, to, table) } else { error })
    })
}

pub(crate) fn strict(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, arrow::error::ArrowError> {
    if let (Some(numbers), DataType::Float64) = (array.as_primitive_opt::<Decimal128Type>(), to) {
        return Ok(Arc::new(nearest_floats(numbers)?));
    }
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
}

fn is_number(data_type: &DataType) -> bool {
    data_type.is_numeric()
}

/// Creates the error for an expression whose type cannot be assigned to a column (42804).
fn mismatch(from: &Field, to: &ColumnDef, _table: &str) -> ValueError {
    let given = SqlType::of_rows(from).or_else(|| SqlType::of_field(from));
    let given = given.map_or_else(|| from.data_type().to_string(), SqlType::name);
    let mut error = ValueError::new(
        sqlstate::DATATYPE_MISMATCH,
        format!("column \"{}\" is of type {} but expression is of type {given}", to.name, to.ty.name()),
    );
    error.hint = Some("You will need to rewrite or cast the expression.".into());
    error
}

fn from_text(array: &ArrayRef, to: &ColumnDef, from: &Field, table: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let text = cast(array, &DataType::Utf8View).map_err(|_| mismatch(from, to, table))?;
    let mut builder = ColumnBuilder::for_rows(to.ty, array.len());
    for value in text.as_string_view() {
        match value {
            Some(value) => builder.append_text(value, time_context)?,
            None => builder.append_null(),
        }
    }
    Ok(builder.finish())
}

/// Converts numbers to an integer type. Floats round half to even, and numerics round half away from zero.
pub(crate) fn to_int(array: ArrayRef, ty: SqlType, mismatch: &dyn Fn() -> ValueError) -> Result<ArrayRef, ValueError> {
    let whole: ArrayRef = match array.data_type() {
        DataType::Float16 | DataType::Float32 | DataType::Float64 => {
            let floats = cast(&array, &DataType::Float64).map_err(|_| mismatch())?;
            let rounded: Float64Array = floats.as_primitive::<Float64Type>().unary(f64::round_ties_even);
            // Casts saturate; the bounds are powers of two, which floats hold exactly.
            let bound = match ty {
                SqlType::Int2 => 32_768.0,
                SqlType::Int4 => 2_147_483_648.0,
                _ => 9_223_372_036_854_775_808.0,
            };
            if rounded.iter().flatten().any(|v| v.is_nan() || v >= bound || v < -bound) {
                return Err(ValueError::number_out_of_range(ty));
            }
            Arc::new(rounded)
        }
        DataType::Decimal32(_, _) | DataType::Decimal64(_, _) | DataType::Decimal128(_, _) | DataType::Decimal256(_, _) => {
            strict(&array, &DataType::Decimal128(38, 0)).map_err(|_| ValueError::number_out_of_range(ty))?
        }
        data_type if data_type.is_integer() => array,
        _ => return Err(mismatch()),
    };
    strict(&whole, &ty.arrow()).map_err(|_| ValueError::number_out_of_range(ty))
}

/// Assigns values of any type to a text column.
fn to_text(array: ArrayRef, from: &Field, to: &ColumnDef, table: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let ty = SqlType::of_field(from).ok_or_else(|| mismatch(from, to, table))?;
    from_text(&text_of(&array, ty, time_context)?, to, from, table, time_context)
}
