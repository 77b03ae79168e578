//! Input and output functions of single values.

use quire_error::SqlError;
use quire_types::SqlType;
use uuid::Uuid;
use uuid::fmt::{Hyphenated, Simple};

use super::RowValue;
use crate::binary::{days_bytes, micros_bytes, write_numeric};
use crate::datetime::{write_date, write_time, write_timestamp};
use crate::numeric::{parse_decimal, parse_int, write_decimal};
use crate::{Style, TimeContext, characters, parse_text};

/// A function that builds the session's `TimeContext` on demand, since most callers never need it.
pub type LazyTimeContext<'a> = &'a dyn Fn() -> TimeContext<'static>;

/// The maximum length of a number literal that is sure to fit into 128 bits.
const NUMERAL_BYTES_MAX: u8 = 36;

impl RowValue {
    /// Parses a text with the input function of a type.
    pub fn parse(text: &str, ty: SqlType, time_context: LazyTimeContext<'_>) -> Result<RowValue, SqlError> {
        match RowValue::parse_plain(text, ty) {
            Some(value) => Ok(value),
            None => Ok(RowValue::from_array(&parse_text(ty, text, &time_context())?, 0, ty)),
        }
    }

    /// Parses the usual formats of the types that depend on no setting. Returns `None` for anything else.
    pub fn parse_plain(text: &str, ty: SqlType) -> Option<RowValue> {
        match ty {
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => RowValue::checked_int(parse_int(text.as_bytes()).ok()??, ty),
            SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar => (!text.contains('\0')).then(|| RowValue::text(text)),
            SqlType::Bool => matches!(text, "t" | "true" | "f" | "false").then(|| RowValue::Bool(text.starts_with('t'))),
            SqlType::Numeric { precision, scale } => Some(RowValue::Decimal(parse_decimal(text.as_bytes(), precision, scale).ok()?, scale)),
            SqlType::Uuid if matches!(text.len(), Simple::LENGTH | Hyphenated::LENGTH) => {
                Uuid::try_parse(text).ok().map(|uuid| RowValue::uuid(uuid.into_bytes()))
            }
            SqlType::Exact(None)
                if text.len() <= NUMERAL_BYTES_MAX.into() && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'.' | b'-')) =>
            {
                let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len()) as i8;
                RowValue::parse_plain(text, SqlType::Numeric { precision: NUMERAL_BYTES_MAX, scale })
            }
            _ => None,
        }
    }

    /// Returns the `uuid` that has this binary form.
    pub fn uuid(bytes: [u8; 16]) -> RowValue {
        RowValue::text(Uuid::from_bytes(bytes).hyphenated().encode_lower(&mut Uuid::encode_buffer()))
    }

    /// Appends the value as text with a session's zone and style. Returns false, and appends nothing, for NULL and for values that must be
    /// formatted through an Arrow array.
    pub fn write_text(&self, ty: SqlType, zone: &str, style: Style, out: &mut Vec<u8>) -> bool {
        match (self, ty) {
            (RowValue::Null | RowValue::List(_) | RowValue::Other(..), _) | (_, SqlType::Composite(_) | SqlType::Reg(_) | SqlType::Xml) => {
                return false;
            }
            (RowValue::Bool(truth), _) => out.push(if *truth { b't' } else { b'f' }),
            (RowValue::Int(days), SqlType::Date) => write_date(*days as i32, style, out),
            (RowValue::Int(micros), SqlType::Time) => write_time(*micros, out),
            (RowValue::Int(micros), SqlType::Timestamp) => write_timestamp(*micros, None, style, out),
            (RowValue::Int(micros), SqlType::Timestamptz) => write_timestamp(*micros, Some(zone), style, out),
            (RowValue::Int(number), _) => out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes()),
            (RowValue::Float(number), SqlType::Float4) => style.write_float(*number, 6, out),
            (RowValue::Float(number), _) => style.write_float(*number, 15, out),
            (RowValue::Decimal(unscaled, scale), _) => write_decimal(*unscaled, *scale, out),
            (RowValue::Text(text), SqlType::Char(length)) => {
                out.extend_from_slice(text.as_bytes());
                out.resize(out.len() + (length as usize).saturating_sub(characters::count(text.as_str())), b' ');
            }
            (RowValue::Text(text), _) => out.extend_from_slice(text.as_bytes()),
        }
        true
    }

    /// Appends the value in PostgreSQL's binary format. Returns false, and appends nothing, for NULL and for values that must be encoded
    /// through an Arrow array.
    pub fn write_binary(&self, ty: SqlType, out: &mut Vec<u8>) -> bool {
        match (self, ty) {
            (RowValue::Bool(truth), _) => out.push((*truth).into()),
            (RowValue::Int(number), SqlType::Int2) => out.extend_from_slice(&(*number as i16).to_be_bytes()),
            (RowValue::Int(number), SqlType::Int4 | SqlType::Oid) => out.extend_from_slice(&(*number as i32).to_be_bytes()),
            (RowValue::Int(number), SqlType::Int8 | SqlType::Time) => out.extend_from_slice(&number.to_be_bytes()),
            (RowValue::Int(days), SqlType::Date) => out.extend_from_slice(&days_bytes(*days as i32)),
            (RowValue::Int(micros), SqlType::Timestamp | SqlType::Timestamptz) => out.extend_from_slice(&micros_bytes(*micros)),
            (RowValue::Float(number), SqlType::Float4) => out.extend_from_slice(&(*number as f32).to_be_bytes()),
            (RowValue::Float(number), _) => out.extend_from_slice(&number.to_be_bytes()),
            (RowValue::Decimal(unscaled, scale), _) => write_numeric(*unscaled, *scale, out),
            (RowValue::Text(text), SqlType::Uuid) if let Ok(uuid) = Uuid::try_parse_ascii(text.as_bytes()) => {
                out.extend_from_slice(uuid.as_bytes());
            }
            (RowValue::Text(text), SqlType::Jsonb) => {
                const VERSION: u8 = 1;
                out.push(VERSION);
                out.extend_from_slice(text.as_bytes());
            }
            _ if ty.is_read_as_text() || matches!(ty, SqlType::Json | SqlType::Citext | SqlType::Enum(_)) => {
                return self.write_text(ty, "UTC", Style::default(), out);
            }
            _ => return false,
        }
        true
    }
}
