//! Formats arrays and rows with a session's settings: `{1,2,NULL}`, `(1,,"a b")`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewBuilder, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, TimeUnit, TimestampMicrosecondType};
use quire_error::sqlstate;
use quire_types::{SqlType, TypeId, is_range};

use crate::array_output::{delimiter, write_dimensions, write_item};
use crate::array_shape::Shape;
use crate::records::{parts, structs, write_part};
use crate::{Arrays, Style, TimeContext, ValueError, in_zone, write_styled};

/// Formats a column of arrays or rows as a text column.
pub fn nested_text(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let array = named(array, field, time_context)?;
    let field = with_type(field, &array);
    let mut out = StringViewBuilder::with_capacity(array.len());
    let mut text = vec![];
    for row in 0..array.len() {
        if array.is_null(row) {
            out.append_null();
            continue;
        }
        text.clear();
        write_shown(&array, row, &field, time_context.style(), &mut text);
        out.append_value(String::from_utf8_lossy(&text));
    }
    Ok(Arc::new(out.finish()))
}

/// Formats one non-NULL value of a column with the session's settings, for an error's detail or a definition's text.
pub fn shown_text(array: &ArrayRef, row: usize, ty: SqlType, time_context: &TimeContext<'_>) -> String {
    let (value, field) = (array.slice(row, 1), ty.field("", true));
    let mut text = vec![];
    match shown(&value, &field, time_context) {
        Ok(value) => write_shown(&value, 0, &with_type(&field, &value), time_context.style(), &mut text),
        // Without a catalog the parts of a composite value are unknown, and the value is shown as it is stored.
        Err(_) => write_styled(&value, 0, ty, time_context.style(), &mut text),
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns a field with the name and metadata of `field`, and the Arrow type of `array`.
fn with_type(field: &Field, array: &ArrayRef) -> Field {
    Field::new(field.name(), array.data_type().clone(), true).with_metadata(field.metadata().clone())
}

/// Converts a column to its form in a result: composite values become structs, and `timestamptz` values get the session's zone.
pub fn shown(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    as_shown(array, field, time_context, false)
}

/// Converts a column to its form in a text result: like [`shown`], but `regclass` and similar values become names.
pub fn named(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    as_shown(array, field, time_context, true)
}

fn as_shown(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>, has_names: bool) -> Result<ArrayRef, ValueError> {
    let shown = |array: &ArrayRef, field: &Field, time_context| as_shown(array, field, time_context, has_names);
    let failed = |error: arrow::error::ArrowError| ValueError::new(sqlstate::CANNOT_COERCE, error.to_string());
    match array.data_type() {
        DataType::List(item) => {
            let arrays = Arrays::of(array.as_list());
            let lists = &arrays.lists;
            // The array's field may give the element type more precisely than the element field does.
            let noted = SqlType::of_field(field).and_then(SqlType::element).map(|ty| Arc::new(ty.field("item", true)));
            let item = noted.as_ref().unwrap_or(item);
            // A sliced list keeps elements outside the slice.
            let (first, last) = (lists.value_offsets()[0] as usize, lists.value_offsets()[lists.len()] as usize);
            let items = shown(&lists.values().slice(first, last - first), item, time_context)?;
            let offsets = OffsetBuffer::from_lengths((0..lists.len()).map(|row| lists.value_length(row) as usize));
            let item = Arc::new(with_type(item, &items));
            let lists = ListArray::try_new(item, offsets, items, lists.nulls().cloned()).map_err(failed)?;
            Ok(Arc::new(arrays.with_lists(lists).into_stored()))
        }
        DataType::LargeList(item) | DataType::FixedSizeList(item, _) | DataType::ListView(item) => {
            shown(&cast(array, &DataType::List(item.clone())).map_err(failed)?, field, time_context)
        }
        DataType::Struct(fields) if !is_range(array.data_type()) => {
            let rows = array.as_struct();
            let columns = rows.columns().iter().zip(fields).map(|(column, field)| shown(column, field, time_context));
            let columns = columns.collect::<Result<Vec<_>, _>>()?;
            let fields = fields.iter().zip(&columns).map(|(field, column)| with_type(field, column)).collect();
            structs(fields, columns, rows.nulls().cloned(), rows.len())
        }
        _ => match SqlType::of_field(field) {
            // A record whose fields are not known in advance is held as its output text.
            Some(SqlType::Composite(TypeId::RECORD)) => Ok(array.clone()),
            Some(SqlType::Composite(id)) => shown(&parts(array, id, time_context)?, field, time_context),
            Some(SqlType::Reg(of)) if has_names => Ok(time_context.object_names(of, array)),
            ty => Ok(in_session_zone(cast(array, &ty.unwrap_or(SqlType::Text).arrow()).map_err(failed)?, time_context)),
        },
    }
}

/// Tags `timestamptz` and `tstzrange` columns with the session's zone for output.
fn in_session_zone(array: ArrayRef, time_context: &TimeContext<'_>) -> ArrayRef {
    match array.data_type() {
        DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => {
            Arc::new(array.as_primitive::<TimestampMicrosecondType>().clone().with_timezone(time_context.zone()))
        }
        _ => in_zone(&array, time_context.zone()),
    }
}

/// Appends the text of a non-NULL value from a column that [`shown`] returned.
fn write_shown(array: &ArrayRef, row: usize, field: &Field, style: Style, out: &mut Vec<u8>) {
    match array.data_type() {
        DataType::List(item) => {
            let (shape, items) = Shape::split(&array.as_list::<i32>().value(row));
            let delimiter = delimiter(SqlType::of_field(item).unwrap_or(SqlType::Text));
            write_dimensions(&shape, delimiter, out, |i, out| {
                if items.is_null(i) {
                    return out.extend_from_slice(b"NULL");
                }
                let mut text = Vec::new();
                write_shown(&items, i, item, style, &mut text);
                write_item(&text, delimiter, out);
            });
        }
        DataType::Struct(_) if !is_range(array.data_type()) => write_row(array.as_struct(), row, style, out),
        _ => write_styled(array, row, SqlType::of_field(field).unwrap_or(SqlType::Text), style, out),
    }
}

/// Appends a row as text, such as `(1,,"a b")`. A NULL field is empty, and an empty text is quoted.
pub(crate) fn write_row(rows: &StructArray, row: usize, style: Style, out: &mut Vec<u8>) {
    out.push(b'(');
    for (i, (column, field)) in rows.columns().iter().zip(rows.fields()).enumerate() {
        if i > 0 {
            out.push(b',');
        }
        if column.is_valid(row) {
            let mut value = Vec::new();
            write_shown(column, row, field, style, &mut value);
            write_part(&value, out);
        }
    }
    out.push(b')');
}
