//! Parameters of Bind: bytes to one-row arrays.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, ListArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field};
use bytes::Bytes;
use quire_sql::values::{self, Arrays, Home, Shape};
use quire_sql::{Encoding, ParamValue, SqlError, WireType};
use quire_types::SqlType;

use crate::encoding::decoded;
use crate::rows::is_text;
use quire_sql::wire_oids::OID;

/// Decodes the parameters of one Bind: texts are in `encoding`, dates and times are read at `home`.
pub(crate) fn decode(
    types: &[WireType],
    codes: &[i16],
    given: &[Option<Bytes>],
    home: &Home<'_>,
    encoding: Option<&Encoding>,
) -> Result<Vec<ParamValue>, SqlError> {
    if given.len() != types.len() {
        let message = format!("bind message supplies {} parameters, but prepared statement requires {}", given.len(), types.len());
        return Err(SqlError::new("08P01", message));
    }
    if codes.len() > 1 && codes.len() != given.len() {
        return Err(SqlError::new("08P01", format!("bind message has {} parameter formats but {} parameters", codes.len(), given.len())));
    }
    let format = |i: usize| codes.get(if codes.len() == 1 { 0 } else { i }).copied().unwrap_or(0);
    let mut out = Vec::with_capacity(given.len());
    for (i, (value, ty)) in given.iter().zip(types).enumerate() {
        let decoded = match (value, format(i)) {
            (None, _) => Ok(null(*ty)),
            (Some(bytes), 0) => decoded(bytes, encoding).and_then(|given| text(*ty, &given, home)),
            (Some(bytes), 1) => {
                binary(*ty, bytes, encoding, home).map_err(|e| if e.code == "22P03" && e.message == INCORRECT { incorrect(i) } else { e })
            }
            (Some(_), other) => Err(SqlError::new("22023", format!("unsupported format code: {other}"))),
        };
        out.push(decoded.map_err(|e: SqlError| e.with_context(format!("unnamed portal parameter ${}", i + 1)))?);
    }
    Ok(out)
}

fn scalar_of(ty: WireType) -> SqlType {
    match ty {
        WireType::Scalar(ty) | WireType::Array(ty) | WireType::Vector(ty) => ty,
        WireType::Oid | WireType::Oids => SqlType::Int8,
        WireType::Name | WireType::Names | WireType::QuotedChar | WireType::Unknown => SqlType::Text,
    }
}

fn null(ty: WireType) -> ArrayRef {
    match ty {
        WireType::Oids => null(WireType::Array(SqlType::Int8)),
        WireType::Names => null(WireType::Array(SqlType::Text)),
        WireType::Array(item) | WireType::Vector(item) => {
            new_null_array(&DataType::List(Arc::new(Field::new("item", item.arrow(), true))), 1)
        }
        other => new_null_array(&scalar_of(other).arrow(), 1),
    }
}

fn text(ty: WireType, text: &str, home: &Home<'_>) -> Result<ArrayRef, SqlError> {
    if text.contains('\0') {
        return Err(SqlError::new("22021", "invalid byte sequence for encoding \"UTF8\": 0x00"));
    }
    match ty {
        // What a name stands for is found when the statement runs, and sees what there is.
        WireType::Scalar(SqlType::Reg(_)) => self::text(WireType::Unknown, text, home),
        WireType::Array(SqlType::Reg(_)) => self::text(WireType::Names, text, home),
        WireType::Oids => self::text(WireType::Array(SqlType::Int8), text, home),
        WireType::Names => self::text(WireType::Array(SqlType::Text), text, home),
        WireType::Array(item) => Ok(values::parse_text(item.array(), text, home)?),
        WireType::Vector(item) => {
            let items: Vec<Item> =
                text.split_whitespace().map(|t| Some(values::parse_text(item, t, home).map_err(SqlError::from))).collect();
            list(item, Shape::list(items.len()), items)
        }
        other => Ok(values::parse_text(scalar_of(other), text, home)?),
    }
}

fn binary(ty: WireType, bytes: &[u8], encoding: Option<&Encoding>, home: &Home<'_>) -> Result<ArrayRef, SqlError> {
    match ty {
        WireType::Names => binary(WireType::Array(SqlType::Text), bytes, encoding, home),
        WireType::Array(item) => binary_array(bytes, item, values::oid_of(item), |bytes| scalar(item, bytes, encoding, home)),
        WireType::Vector(item) => {
            // That it begins with 0 is known.
            let (_, items) = values::binary_items(bytes, values::oid_of(item))?;
            list(item, Shape::list(items.len()), items.into_iter().map(|bytes| Some(scalar(item, bytes?, encoding, home))).collect())
        }
        WireType::Oids => binary_array(bytes, SqlType::Int8, OID, oid),
        WireType::Oid => oid(bytes),
        other => scalar(scalar_of(other), bytes, encoding, home),
    }
}

/// Text is text in the binary format, too.
fn scalar(ty: SqlType, bytes: &[u8], encoding: Option<&Encoding>, home: &Home<'_>) -> Result<ArrayRef, SqlError> {
    match encoding {
        Some(_) if is_text(ty) => Ok(values::parse_binary(ty, decoded(bytes, encoding)?.as_bytes(), home)?),
        _ => Ok(values::parse_binary(ty, bytes, home)?),
    }
}

fn oid(bytes: &[u8]) -> Result<ArrayRef, SqlError> {
    let oid = <[u8; 4]>::try_from(bytes).map_err(|_| wrong_length(bytes.len() < 4))?;
    Ok(Arc::new(Int64Array::from(vec![i64::from(u32::from_be_bytes(oid))])))
}

/// What a value says that has more bytes than its type; it does not know which parameter it is.
const INCORRECT: &str = "incorrect binary data format";

fn incorrect(parameter: usize) -> SqlError {
    SqlError::new("22P03", format!("{INCORRECT} in bind parameter {}", parameter + 1))
}

fn wrong_length(is_short: bool) -> SqlError {
    if is_short { SqlError::new("08P01", "insufficient data left in message") } else { SqlError::new("22P03", INCORRECT) }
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
    Ok(Arc::new(Arrays::new(lists, Some(vec![shape])).kept()))
}

/// An array whose items say that they are of the type `expected`, each read by `read`.
fn binary_array(
    bytes: &[u8],
    item: SqlType,
    expected: u32,
    read: impl Fn(&[u8]) -> Result<ArrayRef, SqlError>,
) -> Result<ArrayRef, SqlError> {
    let (shape, items) = values::binary_items(bytes, expected)?;
    list(item, shape, items.into_iter().map(|item| item.map(&read)).collect())
}
