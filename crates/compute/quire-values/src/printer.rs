//! Writes the values of a column for a client, in text or binary format.
//!
//! The column's type is resolved once. Common values of common types then go straight from Arrow's buffers to the output. All others take
//! [`write_styled`] and [`write_binary`], which define the formats.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Float64Type, Int16Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use quire_types::SqlType;

use crate::binary::{days_bytes, micros_bytes};
use crate::datetime::Zone;
use crate::{DateForm, Style, write_binary, write_styled};

mod numerals;
mod output;
pub use output::Output;

/// The maximum length of a text that Arrow stores inline in its view.
const INLINE_BYTES_MAX: usize = 12;

/// Writes the values of one column of a batch to a client's output buffer.
pub struct Printer<'a> {
    array: &'a ArrayRef,
    nulls: Option<&'a NullBuffer>,
    values: Values<'a>,
    ty: SqlType,
    style: Style,
}

enum Values<'a> {
    Bool(&'a BooleanBuffer),
    Int2(&'a [i16]),
    Int4(&'a [i32]),
    Int8(&'a [i64]),
    Float8(&'a [f64]),
    /// The unscaled values of a decimal column, and their scale.
    Numeric(&'a [i128], usize),
    Date(&'a [i32]),
    Timestamp(&'a [i64]),
    Timestamptz(&'a [i64], Zone),
    Text(Texts<'a>),
    Other,
}

impl<'a> Printer<'a> {
    /// The characters of a *numeral*: the usual text of a number, a date, a timestamp or a boolean.
    pub const NUMERAL_CHARACTERS: &'static [u8] = b"0123456789+-.: tf";

    /// Creates a printer for a column. The array must have the Arrow type of `ty`, as for [`write_styled`].
    pub fn new(array: &'a ArrayRef, ty: SqlType, style: Style) -> Printer<'a> {
        Printer { array, nulls: array.nulls(), values: Values::of(array, ty, style).unwrap_or(Values::Other), ty, style }
    }

    /// Whether the column's value in a row is NULL.
    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        matches!(self.nulls, Some(nulls) if nulls.is_null(row))
    }

    /// Appends a non-NULL value as text. Returns true only if the text is a [numeral](Printer::NUMERAL_CHARACTERS), which is never empty.
    #[inline]
    pub fn write_text(&self, row: usize, out: &mut Output) -> bool {
        let room = out.room();
        let length = match &self.values {
            Values::Bool(values) => {
                room[0] = if values.value(row) { b't' } else { b'f' };
                Some(1)
            }
            Values::Int2(values) => Some(numerals::decimal(i64::from(values[row]), 0, room)),
            Values::Int4(values) => Some(numerals::decimal(i64::from(values[row]), 0, room)),
            Values::Int8(values) => Some(numerals::decimal(values[row], 0, room)),
            Values::Float8(values) => numerals::float(values[row], room),
            Values::Numeric(values, scale) if let Ok(value) = i64::try_from(values[row]) => Some(numerals::decimal(value, *scale, room)),
            Values::Date(values) => numerals::date(i64::from(values[row]), room),
            Values::Timestamp(values) => numerals::timestamp(values[row], room),
            Values::Timestamptz(values, zone) if !matches!(values[row], i64::MIN | i64::MAX) => {
                numerals::zoned_timestamp(values[row], zone.offset_at(values[row]), room)
            }
            Values::Text(texts) => {
                texts.write(row, out);
                return false;
            }
            Values::Numeric(..) | Values::Timestamptz(..) | Values::Other => None,
        };
        match length {
            Some(length) => out.advance(length),
            None => out.append(|out| write_styled(self.array, row, self.ty, self.style, out)),
        }
        length.is_some()
    }

    /// Appends a non-NULL value in PostgreSQL's binary format.
    #[inline]
    pub fn write_binary(&self, row: usize, out: &mut Output) {
        match &self.values {
            Values::Bool(values) => out.put([u8::from(values.value(row))]),
            Values::Int2(values) => out.put(values[row].to_be_bytes()),
            Values::Int4(values) => out.put(values[row].to_be_bytes()),
            Values::Int8(values) => out.put(values[row].to_be_bytes()),
            Values::Float8(values) => out.put(values[row].to_be_bytes()),
            Values::Date(values) => out.put(days_bytes(values[row])),
            Values::Timestamp(values) | Values::Timestamptz(values, _) => out.put(micros_bytes(values[row])),
            Values::Text(texts) => texts.write(row, out),
            Values::Numeric(..) | Values::Other => out.append(|out| write_binary(self.array, row, self.ty, out)),
        }
    }
}

impl<'a> Values<'a> {
    fn of(array: &'a ArrayRef, ty: SqlType, style: Style) -> Option<Values<'a>> {
        let is_iso = style.dates == DateForm::Iso;
        Some(match ty {
            SqlType::Bool => Values::Bool(array.as_boolean_opt()?.values()),
            SqlType::Int2 => Values::Int2(natives::<Int16Type>(array)?),
            SqlType::Int4 => Values::Int4(natives::<Int32Type>(array)?),
            SqlType::Int8 => Values::Int8(natives::<Int64Type>(array)?),
            SqlType::Float8 if style.extra_float_digits > 0 => Values::Float8(natives::<Float64Type>(array)?),
            SqlType::Numeric { scale: scale @ 0..=numerals::SCALE_MAX, .. } => {
                Values::Numeric(natives::<Decimal128Type>(array)?, scale as usize)
            }
            SqlType::Date if is_iso => Values::Date(natives::<Date32Type>(array)?),
            SqlType::Timestamp if is_iso => Values::Timestamp(natives::<TimestampMicrosecondType>(array)?),
            SqlType::Timestamptz if is_iso => {
                let zone = match array.data_type() {
                    DataType::Timestamp(_, Some(name)) if &**name != "UTC" => Zone::parse(name)?,
                    _ => Zone::East(0),
                };
                Values::Timestamptz(natives::<TimestampMicrosecondType>(array)?, zone)
            }
            SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Bpchar
            | SqlType::Citext
            | SqlType::Json
            | SqlType::Enum(_)
            | SqlType::Name => {
                let texts = array.as_string_view_opt()?;
                let width = if let SqlType::Char(width) = ty { width as usize } else { 0 };
                Values::Text(Texts { views: texts.views(), buffers: texts.data_buffers(), width })
            }
            _ => return None,
        })
    }
}

fn natives<T: ArrowPrimitiveType>(array: &ArrayRef) -> Option<&[T::Native]> {
    Some(&array.as_primitive_opt::<T>()?.values()[..])
}

/// The buffers of a text column, whose values are the same in the text and binary formats.
struct Texts<'a> {
    views: &'a [u128],
    buffers: &'a [Buffer],
    /// The number of characters to which shorter texts are padded, for `char(n)`.
    width: usize,
}

impl Texts<'_> {
    #[inline]
    fn write(&self, row: usize, out: &mut Output) {
        // A view has four fields of 32 bits: the length, and then either the text or its prefix, buffer and offset.
        let (view, start) = (self.views[row], out.end());
        let length = view as u32 as usize;
        if length <= INLINE_BYTES_MAX {
            numerals::store(out.room(), 0, (view >> 32).to_le_bytes());
            out.advance(length);
        } else {
            let (buffer, offset) = ((view >> 64) as u32 as usize, (view >> 96) as usize);
            out.put_slice(&self.buffers[buffer].as_slice()[offset..offset + length]);
        }
        // A character has at most four bytes.
        if length.div_ceil(4) < self.width {
            out.pad(start, self.width);
        }
    }
}

#[cfg(test)]
mod tests;
