//! Converts the values that plans compute to the Arrow types that clients and functions expect.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewBuilder, new_null_array};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Field, Schema, TimestampMicrosecondType};
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use quire_error::sqlstate;
use quire_types::{ColumnDef, ColumnId, SqlType, TypeId};
use quire_values::{TimeContext, in_zone};

use crate::SqlError;
use crate::base::result::OutputColumn;

/// Converts a batch of a plan's output to the Arrow types that `WireType` documents.
pub(crate) fn to_wire(batch: &RecordBatch, columns: &[OutputColumn], time_context: &TimeContext<'_>) -> Result<RecordBatch, SqlError> {
    let arrays = batch.columns().iter().zip(columns).map(|(array, column)| as_shown(array, column.ty.stored(), time_context));
    let arrays = arrays.collect::<Result<Vec<ArrayRef>, SqlError>>()?;
    let fields: Vec<Field> = columns.iter().zip(&arrays).map(|(c, a)| Field::new(&c.name, a.data_type().clone(), true)).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options).map_err(|e| SqlError::internal(e.to_string()))
}

/// Converts one column of a result for output. Composite values become structs, and a `timestamptz` gets the zone of `time_context`.
pub(crate) fn as_shown(array: &ArrayRef, ty: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    let scalar = ty.element().unwrap_or(ty);
    match scalar {
        _ if *array.data_type() == DataType::Null => return as_shown(&new_null_array(&ty.arrow(), array.len()), ty, time_context),
        // The fields of such a row are unknown.
        SqlType::Composite(TypeId::RECORD) if *array.data_type() == ty.arrow() => return Ok(array.clone()),
        // The binary format names the domains of attributes, which only a row that is read from its stored text knows.
        SqlType::Composite(id) if id.is_defined() => {
            return Ok(quire_values::shown(&as_stored(array, ty, time_context)?, &ty.field("", true), time_context)?);
        }
        SqlType::Composite(_) => return Ok(quire_values::shown(array, &field_of(array, ty), time_context)?),
        SqlType::Reg(_) if *array.data_type() == DataType::Utf8View => return Ok(array.clone()),
        _ => {}
    }
    let array = converted(array, ty, time_context)?;
    if scalar.range_over().map_or(scalar, |over| over.element()) != SqlType::Timestamptz {
        return Ok(array);
    }
    let zoned = |moments: &ArrayRef| match moments.as_primitive_opt::<TimestampMicrosecondType>() {
        Some(moments) => Arc::new(moments.clone().with_timezone(time_context.zone())),
        None => in_zone(moments, time_context.zone()),
    };
    let Some(lists) = array.as_list_opt::<i32>() else { return Ok(zoned(&array)) };
    let (_, offsets, items, nulls) = lists.clone().into_parts();
    let items = zoned(&items);
    let field = Arc::new(Field::new("item", items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, offsets, items, nulls).map_err(cast_error)?))
}

/// Converts values to the representation that a table's column of their type would have. Anonymous records stay structs.
pub(crate) fn as_stored(array: &ArrayRef, ty: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    if *array.data_type() == ty.arrow() || ty.element().unwrap_or(ty) == SqlType::Composite(TypeId::RECORD) {
        return Ok(array.clone());
    }
    Ok(quire_values::coerce(array.clone(), &field_of(array, ty), &ColumnDef::new(ColumnId(0), "value", ty), "", time_context)?)
}

/// Returns an Arrow field that has the SQL type `ty` and the array's actual data type.
pub(crate) fn field_of(array: &ArrayRef, ty: SqlType) -> Field {
    ty.field("", true).with_data_type(array.data_type().clone())
}

fn converted(array: &ArrayRef, ty: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    let wanted = ty.arrow();
    match array.data_type() {
        given if *given == wanted => Ok(array.clone()),
        _ if matches!(ty.element().unwrap_or(ty), SqlType::Numeric { .. } | SqlType::Exact(_)) => as_stored(array, ty, time_context),
        DataType::Map(..) | DataType::Union(..) | DataType::RunEndEncoded(..) => as_text(array),
        DataType::Duration(_) => cast(array, &wanted).or_else(|_| as_text(array)),
        _ => cast_with_options(array, &wanted, &CastOptions { safe: false, ..CastOptions::default() }).map_err(cast_error),
    }
}

fn cast_error(error: ArrowError) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("a result cannot be shown: {error}"))
}

fn as_text(array: &ArrayRef) -> Result<ArrayRef, SqlError> {
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::default()).map_err(cast_error)?;
    let mut out = StringViewBuilder::with_capacity(array.len());
    for i in 0..array.len() {
        if array.is_null(i) { out.append_null() } else { out.append_value(formatter.value(i).to_string()) }
    }
    Ok(Arc::new(out.finish()))
}
