//! Values of composite types, and other rows.
//!
//! A composite value is stored as text such as `(12 b,,)`, in the default style and in UTC, whatever the session's settings are. Its fields
//! are in the order in which they were added to the type, including those that were dropped since. It may have fewer fields than the type
//! has now, and the missing ones are NULL. In a result, a composite value is a struct, like a row that is built from its fields.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringViewBuilder, StructArray};
use arrow::buffer::NullBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Fields};
use quire_error::sqlstate;
use quire_types::{AttributeDef, ColumnDef, ColumnId, SqlType, TypeId};

use crate::array_output::{is_blank, trimmed};
use crate::cast::{can_cast, cast_to};
use crate::{
    ColumnBuilder, TimeContext, ValueError, binary, coerce, oid_of, parse_binary, parse_text, sql_type_of_oid, write_binary, write_text,
};

/// The metadata key under which a struct's field records its domain.
const OF_DOMAIN: &str = "quire.domain";

impl TimeContext<'_> {
    /// Returns the attributes of a composite type, including dropped ones.
    pub fn attributes(&self, id: TypeId) -> Result<Cow<'_, [AttributeDef]>, ValueError> {
        if id == TypeId::RECORD {
            return Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, "input of anonymous composite types is not implemented"));
        }
        let found = self.catalog().and_then(|catalog| catalog.attributes(id));
        found.ok_or_else(|| ValueError::new(sqlstate::UNDEFINED_OBJECT, format!("type {} does not exist", SqlType::Composite(id).name())))
    }
}

/// Returns the attributes that have not been dropped, each with its position in stored values.
fn present(attributes: &[AttributeDef]) -> impl Iterator<Item = (usize, &AttributeDef)> {
    attributes.iter().enumerate().filter(|(_, attribute)| !attribute.is_dropped)
}

/// Skips white space and the opening parenthesis of a record literal.
fn opened(text: &str) -> Result<&str, ValueError> {
    text.trim_start_matches(is_blank).strip_prefix('(').ok_or_else(|| malformed(text, "Missing left parenthesis."))
}

fn malformed(text: &str, detail: &str) -> ValueError {
    let mut error = ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed record literal: \"{text}\""));
    error.detail = Some(detail.into());
    error
}

/// Parses the next field of a record literal, and returns it with the remaining text. Returns `None` if the text ends within the field.
fn next_part(text: &str) -> Option<(Option<String>, &str)> {
    if text.starts_with([',', ')']) {
        return Some((None, text));
    }
    let (mut part, mut in_quotes) = (String::new(), false);
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            ',' | ')' if !in_quotes => return Some((Some(part), &text[at..])),
            '\\' => part.push(chars.next()?.1),
            '"' if in_quotes && chars.next_if(|(_, next)| *next == '"').is_some() => part.push('"'),
            '"' => in_quotes = !in_quotes,
            c => part.push(c),
        }
    }
    None
}

/// Parses a record literal into the texts of exactly `count` fields.
fn parts_of_literal(text: &str, count: usize) -> Result<Vec<Option<String>>, ValueError> {
    let mut rest = opened(text)?;
    let mut parts = Vec::with_capacity(count);
    for at in 0..count {
        if at > 0 {
            rest = rest.strip_prefix(',').ok_or_else(|| malformed(text, "Too few columns."))?;
        }
        let (part, after) = next_part(rest).ok_or_else(|| malformed(text, "Unexpected end of input."))?;
        parts.push(part);
        rest = after;
    }
    let after = rest.strip_prefix(')').ok_or_else(|| malformed(text, "Too many columns."))?;
    if trimmed(after).is_empty() { Ok(parts) } else { Err(malformed(text, "Junk after right parenthesis.")) }
}

/// Splits a stored composite value into the texts of its fields.
pub fn split_stored_row(text: &str) -> Result<Vec<Option<String>>, ValueError> {
    let mut rest = opened(text)?;
    let mut parts = vec![];
    loop {
        let (part, after) = next_part(rest).ok_or_else(|| malformed(text, "Unexpected end of input."))?;
        parts.push(part);
        match after.strip_prefix(',') {
            Some(next) => rest = next,
            None => return Ok(parts),
        }
    }
}

/// Appends one field of a record literal, in quotes if it is empty or contains special characters.
pub fn write_part(value: &[u8], out: &mut Vec<u8>) {
    let special = |b: &u8| matches!(b, b'"' | b'\\' | b'(' | b')' | b',') || is_blank(char::from(*b));
    if !value.is_empty() && !value.iter().any(special) {
        return out.extend_from_slice(value);
    }
    out.push(b'"');
    for byte in value {
        if matches!(byte, b'"' | b'\\') {
            out.push(*byte);
        }
        out.push(*byte);
    }
    out.push(b'"');
}

/// The values of one attribute of a composite type, and the attribute's type.
type Column = (ArrayRef, SqlType);

/// Formats one row as a stored composite value. `columns` is indexed by attribute position, with `None` for dropped attributes.
fn stored_row(columns: &[Option<Column>], row: usize) -> String {
    let (mut out, mut value) = (vec![b'('], vec![]);
    for (at, column) in columns.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        if let Some((values, ty)) = column.as_ref().filter(|(values, _)| values.is_valid(row)) {
            value.clear();
            write_text(values, row, *ty, &mut value);
            write_part(&value, &mut out);
        }
    }
    out.push(b')');
    String::from_utf8_lossy(&out).into_owned()
}

/// Parses a record literal of a composite type, and returns its stored text.
pub(crate) fn stored_from_text(id: TypeId, text: &str, time_context: &TimeContext<'_>) -> Result<String, ValueError> {
    if time_context.is_stored_form() {
        return Ok(text.to_string());
    }
    let attributes = time_context.attributes(id)?;
    let given = parts_of_literal(text, present(&attributes).count())?;
    let mut columns = vec![None; attributes.len()];
    for ((place, attribute), part) in present(&attributes).zip(given) {
        let value = part.map(|part| parse_text(attribute.ty, &part, time_context)).transpose()?;
        columns[place] = value.map(|value| (value, attribute.ty));
    }
    Ok(stored_row(&columns, 0))
}

/// Decodes a binary composite value, which has a field count and each field's OID, length and bytes. Returns its stored text.
pub(crate) fn stored_from_binary(id: TypeId, bytes: &[u8], time_context: &TimeContext<'_>) -> Result<String, ValueError> {
    let attributes = time_context.attributes(id)?;
    let mut rest = bytes;
    let mut next = |length: usize| {
        let (taken, after): (&[u8], &[u8]) = rest.split_at_checked(length).ok_or_else(binary::truncated_error)?;
        rest = after;
        Ok::<&[u8], ValueError>(taken)
    };
    let (count, expected) = (i32::from_be_bytes(binary::exactly(next(4)?)?), present(&attributes).count());
    if usize::try_from(count) != Ok(expected) {
        return Err(ValueError::new(sqlstate::DATATYPE_MISMATCH, format!("wrong number of columns: {count}, expected {expected}")));
    }
    let mut columns = vec![None; attributes.len()];
    for (at, (place, attribute)) in present(&attributes).enumerate() {
        check_oid(u32::from_be_bytes(binary::exactly(next(4)?)?), attribute, at + 1)?;
        if let Ok(length) = usize::try_from(i32::from_be_bytes(binary::exactly(next(4)?)?)) {
            columns[place] = Some((parse_binary(attribute.ty, next(length)?, time_context)?, attribute.ty));
        }
    }
    if rest.is_empty() {
        Ok(stored_row(&columns, 0))
    } else {
        Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "improper binary format in record"))
    }
}

fn check_oid(given: u32, attribute: &AttributeDef, column: usize) -> Result<(), ValueError> {
    let ty = attribute.ty;
    let expected = attribute.domain.map_or_else(|| oid_of(ty), |domain| domain.0);
    if given == expected {
        return Ok(());
    }
    let name = |oid| sql_type_of_oid(oid).map_or_else(|| "???".to_string(), SqlType::name);
    let (given_name, name) = (name(given), ty.name());
    let message = format!("binary data has type {given} ({given_name}) instead of expected {expected} ({name}) in record column {column}");
    Err(ValueError::new(sqlstate::DATATYPE_MISMATCH, message))
}

/// Builds a struct column, which may have no fields.
pub(crate) fn structs(fields: Vec<Field>, columns: Vec<ArrayRef>, nulls: Option<NullBuffer>, rows: usize) -> Result<ArrayRef, ValueError> {
    if fields.is_empty() {
        return Ok(Arc::new(StructArray::new_empty_fields(rows, nulls)));
    }
    let made = StructArray::try_new(Fields::from(fields), columns, nulls);
    Ok(Arc::new(made.map_err(|error| ValueError::new(sqlstate::CANNOT_COERCE, error.to_string()))?))
}

/// Converts stored composite values to structs with the type's current attributes.
pub fn parts(values: &ArrayRef, id: TypeId, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let attributes = time_context.attributes(id)?;
    let texts = texts_of(values)?;
    let (mut fields, mut columns) = (vec![], vec![]);
    for (place, attribute) in present(&attributes) {
        let field = attribute.ty.field(&attribute.name, true);
        fields.push(match attribute.domain {
            Some(domain) => {
                let mut noted = field.metadata().clone();
                noted.insert(OF_DOMAIN.into(), domain.to_string());
                field.with_metadata(noted)
            }
            None => field,
        });
        columns.push((place, ColumnBuilder::for_rows(attribute.ty, values.len())));
    }
    let rest = time_context.clone().for_stored_form();
    for text in texts.as_string_view() {
        let parts = text.map(split_stored_row).transpose()?.unwrap_or_default();
        for (place, column) in &mut columns {
            match parts.get(*place) {
                Some(Some(part)) => column.append_text(part, &rest)?,
                _ => column.append_null(),
            }
        }
    }
    let columns = columns.iter_mut().map(|(_, column)| column.finish()).collect();
    structs(fields, columns, texts.logical_nulls(), values.len())
}

fn texts_of(values: &ArrayRef) -> Result<ArrayRef, ValueError> {
    cast(values, &DataType::Utf8View).map_err(|error| ValueError::new(sqlstate::CANNOT_COERCE, error.to_string()))
}

/// Looks up an attribute of a composite type by name, and returns it with its position. Fails with 42703 if there is none.
fn attribute_named<'a>(attributes: &'a [AttributeDef], name: &str, id: TypeId) -> Result<(usize, &'a AttributeDef), ValueError> {
    let missing = || format!("column \"{name}\" not found in data type {}", SqlType::Composite(id).name());
    present(attributes).find(|(_, attribute)| attribute.name == name).ok_or_else(|| ValueError::new(sqlstate::UNDEFINED_COLUMN, missing()))
}

/// Extracts one attribute, by name, from a column of stored composite values.
pub fn part(values: &ArrayRef, id: TypeId, name: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let attributes = time_context.attributes(id)?;
    let (place, attribute) = attribute_named(&attributes, name, id)?;
    let mut column = ColumnBuilder::for_rows(attribute.ty, values.len());
    let rest = time_context.clone().for_stored_form();
    for text in texts_of(values)?.as_string_view() {
        let parts = text.map(split_stored_row).transpose()?.unwrap_or_default();
        match parts.get(place) {
            Some(Some(part)) => column.append_text(part, &rest)?,
            _ => column.append_null(),
        }
    }
    Ok(column.finish())
}

/// The kind of cast that converts a row's fields to the attribute types of a composite type.
#[derive(Clone, Copy, PartialEq)]
pub enum CastKind {
    /// The fields are converted by an explicit cast.
    Cast,
    /// The fields are converted by an assignment cast.
    Assignment,
}

/// Converts structs to stored values of a composite type. Fields are matched by position, not by name.
pub fn composed(rows: &ArrayRef, from: &Field, id: TypeId, way: CastKind, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let attributes = time_context.attributes(id)?;
    let rows = rows.as_struct();
    let refused = |detail: String| {
        let given = SqlType::of_rows(from).map_or_else(|| from.data_type().to_string(), SqlType::name);
        let mut error = ValueError::new(sqlstate::CANNOT_COERCE, format!("cannot cast type {given} to {}", SqlType::Composite(id).name()));
        error.detail = Some(detail);
        error
    };
    let expected = present(&attributes).count();
    // A whole row in a view from an earlier release lacks the columns that were later added to its table.
    let is_earlier_row = rows.num_columns() < expected && SqlType::of_rows(from) == Some(SqlType::Composite(id));
    if rows.num_columns() != expected && !is_earlier_row {
        let how = if rows.num_columns() < expected { "few" } else { "many" };
        return Err(refused(format!("Input has too {how} columns.")));
    }
    let mut columns: Vec<Option<Column>> = vec![None; attributes.len()];
    for (at, ((place, attribute), (column, field))) in present(&attributes).zip(rows.columns().iter().zip(rows.fields())).enumerate() {
        let ty = attribute.ty;
        let given = SqlType::of_rows(field).or_else(|| SqlType::of_field(field));
        if *field.data_type() != DataType::Null && !given.is_some_and(|given| can_cast(given, ty)) {
            let given = given.map_or_else(|| field.data_type().to_string(), SqlType::name);
            return Err(refused(format!("Cannot cast type {given} to {} in column {}.", ty.name(), at + 1)));
        }
        let column = match way {
            CastKind::Cast => cast_to(column, field, ty, time_context)?,
            CastKind::Assignment => coerce(column.clone(), field, &ColumnDef::new(ColumnId(0), &attribute.name, ty), "", time_context)?,
        };
        columns[place] = Some((column, ty));
    }
    let mut out = StringViewBuilder::with_capacity(rows.len());
    for row in 0..rows.len() {
        if rows.is_valid(row) { out.append_value(stored_row(&columns, row)) } else { out.append_null() }
    }
    Ok(Arc::new(out.finish()))
}

/// Replaces one attribute in a column of composite values with `new`. A NULL composite counts as a row of NULLs.
pub fn with_part(
    values: &ArrayRef,
    id: TypeId,
    name: &str,
    new: &ArrayRef,
    time_context: &TimeContext<'_>,
) -> Result<ArrayRef, ValueError> {
    let attributes = time_context.attributes(id)?;

    let (place, attribute) = attribute_named(&attributes, name, id)?;

    let mut out = StringViewBuilder::with_capacity(values.len());
    for (row, text) in texts_of(values)?.as_string_view().iter().enumerate() {
        let mut parts = text.map(split_stored_row).transpose()?.unwrap_or_default();
        parts.resize(attributes.len(), None);
        parts[place] = new.is_valid(row).then(|| stored_part(new, row, attribute.ty));
        out.append_value(joined(&parts));
    }
    Ok(Arc::new(out.finish()))
}

fn stored_part(values: &ArrayRef, row: usize, ty: SqlType) -> String {
    let mut value = vec![];
    write_text(values, row, ty, &mut value);
    String::from_utf8_lossy(&value).into_owned()
}

/// Builds a stored composite value. Each attribute is parsed from the text that `given` returns for it, or copied from `base` if `given`
/// has none.
pub fn filled(
    id: TypeId,
    base: Option<&str>,
    time_context: &TimeContext<'_>,
    given: impl Fn(&AttributeDef) -> Result<Option<Option<String>>, ValueError>,
) -> Result<String, ValueError> {
    let attributes = time_context.attributes(id)?;
    let mut parts = base.map(split_stored_row).transpose()?.unwrap_or_default();
    parts.resize(attributes.len(), None);
    for (place, attribute) in present(&attributes) {
        if let Some(text) = given(attribute)? {
            let value = text.map(|text| parse_text(attribute.ty, &text, time_context)).transpose()?;
            parts[place] = value.map(|value| stored_part(&value, 0, attribute.ty));
        }
    }
    Ok(joined(&parts))
}

/// Formats the texts of a row's fields as a record literal.
pub fn joined(parts: &[Option<String>]) -> String {
    let mut out = vec![b'('];
    for (at, part) in parts.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        part.iter().for_each(|part| write_part(part.as_bytes(), &mut out));
    }
    out.push(b')');
    String::from_utf8_lossy(&out).into_owned()
}

/// Appends one row of a struct column in PostgreSQL's binary record format. `write` encodes each field's value.
pub fn write_binary_row<E>(
    rows: &StructArray,
    row: usize,
    out: &mut Vec<u8>,
    write: &mut dyn FnMut(&ArrayRef, SqlType, &mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    out.extend_from_slice(&(rows.num_columns() as i32).to_be_bytes());
    for (column, field) in rows.columns().iter().zip(rows.fields()) {
        let ty = SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text);
        let domain = field.metadata().get(OF_DOMAIN).and_then(|domain| domain.parse().ok());
        out.extend_from_slice(&domain.unwrap_or_else(|| oid_of(ty)).to_be_bytes());
        if column.is_null(row) {
            out.extend_from_slice(&(-1i32).to_be_bytes());
            continue;
        }
        let at = out.len();
        out.extend_from_slice(&[0; 4]);
        write(column, ty, out)?;
        let length = (out.len() - at - 4) as i32;
        out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

/// Appends one row of a struct column in PostgreSQL's binary record format.
pub(crate) fn write_binary_record(rows: &StructArray, row: usize, out: &mut Vec<u8>) {
    let Ok(()) = write_binary_row(rows, row, out, &mut |column, ty, out| {
        write_binary(column, row, ty, out);
        Ok::<(), std::convert::Infallible>(())
    });
}

#[cfg(test)]
mod tests {
    use super::{parts_of_literal, split_stored_row};

    #[test]
    fn record_literals_are_taken_apart_as_in_postgres() {
        let read = |text: &str| match parts_of_literal(text, 2) {
            Ok(parts) => parts.into_iter().map(|part| part.map_or("NULL".into(), |part| format!("<{part}>"))).collect::<String>(),
            Err(error) => error.detail.unwrap_or_default(),
        };
        for (text, expected) in [
            ("(a,1)", "<a><1>"),
            (" ( a b ,) ", "< a b >NULL"),
            ("(\"a \"\"b\"\"\\\\\",\"\")", "<a \"b\"\\><>"),
            ("(a\"b,c\"d,\\,)", "<ab,cd><,>"),
            ("(1)", "Too few columns."),
            ("(1,2,3)", "Too many columns."),
            ("(1,2)x", "Junk after right parenthesis."),
            ("(1,2", "Unexpected end of input."),
            ("1,2", "Missing left parenthesis."),
        ] {
            assert_eq!(read(text), expected, "{text:?}");
        }
        assert_eq!(split_stored_row("(1,,\"\")").ok(), Some(vec![Some("1".into()), None, Some(String::new())]));
    }
}
