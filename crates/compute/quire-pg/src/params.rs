//! Decoding of the parameter values of a Bind message.

use std::cell::LazyCell;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::Field;
use bytes::Bytes;
use quire_error::sqlstate;
use quire_sql::{Encoding, RowValue, Session, SqlError, WireType};
use quire_types::SqlType;
use quire_values::{Arrays, Shape, TimeContext};

use crate::encoding::decoded;
use crate::rows::is_text;

/// Decodes the parameters of a Bind message. Text is in `encoding`; dates and times are parsed with the session's settings.
pub(crate) fn decode(
    types: &[WireType],
    codes: &[i16],
    given: &[Option<Bytes>],
    session: &Session,
    encoding: Option<&Encoding>,
) -> Result<Vec<RowValue>, SqlError> {
    if given.len() != types.len() {
        let message = format!("bind message supplies {} parameters, but prepared statement requires {}", given.len(), types.len());
        return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
    }
    if codes.len() > 1 && codes.len() != given.len() {
        return Err(SqlError::new(
            sqlstate::PROTOCOL_VIOLATION,
            format!("bind message has {} parameter formats but {} parameters", codes.len(), given.len()),
        ));
    }
    let format = |i: usize| codes.get(if codes.len() == 1 { 0 } else { i }).copied().unwrap_or(0);
    let (mut out, time_context) = (Vec::with_capacity(given.len()), LazyCell::new(|| session.time_context()));
    for (i, (value, ty)) in given.iter().zip(types).enumerate() {
        let decoded = match (value, format(i)) {
            (None, _) => Ok(RowValue::Null),
            (Some(bytes), 0) => decoded(bytes, encoding).and_then(|given| match ty.read_plain_text(&given) {
                Some(value) => Ok(value),
                None => text(*ty, &given, &time_context).map(|array| ty.value_of(&array)),
            }),
            (Some(bytes), 1) if let Some(value) = ty.read_plain_binary(bytes).filter(|_| encoding.is_none()) => Ok(value),
            (Some(bytes), 1) => binary(*ty, bytes, encoding, &time_context)
                .map(|array| ty.value_of(&array))
                .map_err(|e| if e.code == sqlstate::INVALID_BINARY_REPRESENTATION && e.message == INCORRECT { incorrect(i) } else { e }),
            (Some(_), other) => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unsupported format code: {other}"))),
        };
        out.push(decoded.map_err(|e: SqlError| e.with_context(format!("unnamed portal parameter ${}", i + 1)))?);
    }
    Ok(out)
}

fn text(ty: WireType, text: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    if text.contains('\0') {
        return Err(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"));
    }
    let stored = ty.stored();
    match stored.element().unwrap_or(stored) {
        // The statement resolves the names itself, on its own snapshot.
        SqlType::Reg(_) => Ok(quire_values::parse_text(SqlType::Text, text, time_context)?),
        item if ty.is_vector() => {
            let items: Vec<Item> =
                text.split_whitespace().map(|t| Some(quire_values::parse_text(item, t, time_context).map_err(SqlError::from))).collect();
            list(item, Shape::list(items.len()), items)
        }
        _ => Ok(quire_values::parse_text(stored, text, time_context)?),
    }
}

fn binary(ty: WireType, bytes: &[u8], encoding: Option<&Encoding>, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    let Some(item) = ty.stored().element() else { return scalar(ty.stored(), bytes, encoding, time_context) };
    let (shape, items) = quire_values::binary_items(bytes, ty.element_oid)?;
    let shape = if ty.is_vector() { Shape::list(items.len()) } else { shape };
    list(item, shape, items.into_iter().map(|bytes| Some(scalar(item, bytes?, encoding, time_context))).collect())
}

/// Decodes a non-array parameter in binary format. Text types are still converted from the client encoding.
fn scalar(ty: SqlType, bytes: &[u8], encoding: Option<&Encoding>, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    match encoding {
        Some(_) if is_text(ty) => Ok(quire_values::parse_binary(ty, decoded(bytes, encoding)?.as_bytes(), time_context)?),
        _ => Ok(quire_values::parse_binary(ty, bytes, time_context)?),
    }
}

/// The error message for a binary value that is longer than its type allows, before the parameter number is added.
const INCORRECT: &str = "incorrect binary data format";

fn incorrect(parameter: usize) -> SqlError {
    SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, format!("{INCORRECT} in bind parameter {}", parameter + 1))
}

type Item = Option<Result<ArrayRef, SqlError>>;

fn list(item: SqlType, shape: Shape, items: Vec<Item>) -> Result<ArrayRef, SqlError> {
    let mut parts = Vec::with_capacity(items.len());
    for value in items {
        parts.push(match value {
            Some(value) => value?,
            None => new_null_array(&item.arrow(), 1),
        });
    }
    let references: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
    let flat = if references.is_empty() {
        new_null_array(&item.arrow(), 0)
    } else {
        concat(&references).map_err(|e| SqlError::internal(e.to_string()))?
    };
    let field = Arc::new(Field::new("item", item.arrow(), true));
    let lists = ListArray::new(field, OffsetBuffer::from_lengths([flat.len()]), flat, None);
    Ok(Arc::new(Arrays::new(lists, Some(vec![shape])).into_stored()))
}
