//! Converts values between the engine and the PL/pgSQL interpreter.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::Field;
use quire_error::sqlstate;
use quire_plpgsql::{Datum, RowType, Value};
use quire_types::{Catalog, SqlType, TypeId};
use quire_values::{Arrays, Shape, TimeContext, named, shown_text, write_styled};

use crate::SqlError;
use crate::base::row_value::RowValue;

pub(super) const RECORD: SqlType = SqlType::Composite(TypeId::RECORD);

pub(super) fn type_of(field: &Field) -> SqlType {
    SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text)
}

/// Reads one value of a result column as a PL/pgSQL value. Some `regproc` columns of the system catalogs hold names, which are read as
/// text.
pub(super) fn from_result(array: &ArrayRef, row: usize, ty: SqlType, catalog: &Arc<Catalog>) -> Result<Value, SqlError> {
    let ty = if matches!(ty, SqlType::Reg(_)) && array.data_type().is_string() { SqlType::Text } else { ty };
    Ok(Value::of(ty, RowValue::from_result(array, row, ty, catalog)?))
}

/// Expands a composite value into a PL/pgSQL row with separate fields. A record stored as text has no known fields, and is returned
/// unchanged.
pub(super) fn expanded(row: &RowValue, declared: Option<&Arc<RowType>>, catalog: &Arc<Catalog>) -> Result<Value, SqlError> {
    match (declared, row) {
        (Some(ty), _) => {
            let fields = ty.fields.iter().zip(row.fields(SqlType::Composite(ty.id), catalog)?);
            Ok(Value::row(ty, fields.map(|((_, field), value)| Value::of(field.ty, value))))
        }
        (None, RowValue::Other(rows, at)) => {
            let columns = rows.as_struct().fields().iter().zip(rows.as_struct().columns());
            let fields =
                columns.map(|(field, column)| Ok((field.name().as_str().into(), from_result(column, *at, type_of(field), catalog)?)));
            fields.collect::<Result<_, SqlError>>().map(Value::record)
        }
        (None, _) => Ok(Value::of(RECORD, row.clone())),
    }
}

/// Returns the items that FOREACH iterates over: an array's elements, or its slices of `slice` dimensions.
pub(super) fn items(value: &Value, slice: usize) -> Result<Vec<Value>, SqlError> {
    let Some((element, array)) = value.ty.element().zip(value.datum.as_single()) else {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("FOREACH expression must yield an array, not type {}", value.ty.unbounded_name()),
        ));
    };
    if slice == 0 {
        return Ok(array.elements(element).iter().map(|item| Value::of(element, item.clone())).collect());
    }
    let (shape, elements) = Shape::split(&array.to_array(value.ty)?.as_list::<i32>().value(0));
    let dimensions = shape.dimensions();
    if slice > dimensions.len() {
        return Err(SqlError::new(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            format!("slice dimension ({slice}) is out of the valid range 0..{}", dimensions.len()),
        ));
    }
    let (shape, field) =
        (Shape::new(&dimensions[dimensions.len() - slice..])?, Arc::new(Field::new_list_field(elements.data_type().clone(), true)));
    let one = |start: usize| {
        let list = ListArray::new(field.clone(), OffsetBuffer::from_lengths([shape.items()]), elements.slice(start, shape.items()), None);
        Value::of(value.ty, RowValue::Other(Arc::new(Arrays::new(list, Some(vec![shape])).into_stored()), 0))
    };
    Ok((0..elements.len()).step_by(shape.items()).map(one).collect())
}

fn shown_single(value: &RowValue, ty: SqlType, time_context: &TimeContext<'_>) -> Result<String, SqlError> {
    let mut text = vec![];
    if !value.write_text(ty, time_context.zone(), time_context.style(), &mut text) {
        let array = value.to_array(ty)?;
        let SqlType::Reg(_) = ty.element().unwrap_or(ty) else { return Ok(shown_text(&array, 0, ty, time_context)) };
        write_styled(&named(&array, &ty.field("", true), time_context)?, 0, ty, time_context.style(), &mut text);
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Formats a PL/pgSQL value as text. Returns `None` for null.
pub(super) fn shown(value: &Value, time_context: &TimeContext<'_>) -> Result<Option<String>, SqlError> {
    let row = match &value.datum {
        Datum::Null => return Ok(None),
        Datum::Single(single) => return shown_single(single, value.ty, time_context).map(Some),
        Datum::Row(row) => row,
    };
    let mut fields = vec![];
    for (_, value) in &row.fields {
        let text = shown(value, time_context)?;
        let is_plain =
            |text: &str| !text.is_empty() && !text.contains(|c: char| matches!(c, '(' | ')' | ',' | '"' | '\\') || c.is_ascii_whitespace());
        fields.push(match text {
            None => String::new(),
            Some(text) if is_plain(&text) => text,
            Some(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\"")),
        });
    }
    Ok(Some(format!("({})", fields.join(","))))
}
