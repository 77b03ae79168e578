//! The output functions, which format values as text.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use quire_types::SqlType;

use crate::array_output::write_array;
use crate::datetime::{write_date, write_time, write_timestamp};
use crate::interval_text::write_interval;
use crate::nested::write_row;
use crate::network::write_network;
use crate::numeric::{write_decimal, write_float};
use crate::shortest::Shortest;
use crate::style::{BytesForm, Style};
use crate::timetz::ZonedTime;
use crate::{exact, money, ranges, tid, vectors};

/// Appends a non-NULL value as PostgreSQL prints it with default settings, for storage or later parsing.
///
/// The array must have the Arrow type of `ty`, which for a `timestamptz` names the output zone. A stored composite is written unchanged. A
/// `regclass` is written as its OID, unless the array holds names.
pub fn write_text(array: &ArrayRef, row: usize, ty: SqlType, out: &mut Vec<u8>) {
    write_styled(array, row, ty, Style::default(), out);
}

/// Appends a non-NULL value as text in a session's style. The array must have the Arrow type of `ty`.
pub fn write_styled(array: &ArrayRef, row: usize, ty: SqlType, style: Style, out: &mut Vec<u8>) {
    style.write(array, row, ty, out);
}

impl Style {
    fn write(self, array: &ArrayRef, row: usize, ty: SqlType, out: &mut Vec<u8>) {
        debug_assert!(array.is_valid(row), "NULL has no text");
        match ty {
            SqlType::Bool => out.push(if array.as_boolean().value(row) { b't' } else { b'f' }),
            SqlType::Int2 => write_int(i64::from(array.as_primitive::<Int16Type>().value(row)), out),
            SqlType::Int4 => write_int(i64::from(array.as_primitive::<Int32Type>().value(row)), out),
            SqlType::Reg(_) if let Some(names) = array.as_string_view_opt() => out.extend_from_slice(names.value(row).as_bytes()),
            SqlType::Int8 | SqlType::Oid | SqlType::Reg(_) => write_int(array.as_primitive::<Int64Type>().value(row), out),
            SqlType::Float4 => {
                let value = array.as_primitive::<Float32Type>().value(row);
                self.write_float(value.into(), 6, out);
            }
            SqlType::Float8 => {
                let value = array.as_primitive::<Float64Type>().value(row);
                self.write_float(value, 15, out);
            }
            SqlType::Numeric { scale, .. } => write_decimal(array.as_primitive::<Decimal128Type>().value(row), scale, out),
            SqlType::Xml => crate::xml::write(array.as_string_view().value(row), out),
            SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Bpchar
            | SqlType::Citext
            | SqlType::Hstore
            | SqlType::Ltree
            | SqlType::Lquery
            | SqlType::Ltxtquery
            | SqlType::Tsvector
            | SqlType::Tsquery
            | SqlType::Bit(_)
            | SqlType::Varbit(_)
            | SqlType::Uuid
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::Jsonpath
            | SqlType::Figure(_)
            | SqlType::Name
            | SqlType::QuotedChar
            | SqlType::Void
            | SqlType::Enum(_) => out.extend_from_slice(array.as_string_view().value(row).as_bytes()),
            SqlType::Composite(_) => match array.as_struct_opt() {
                Some(rows) => write_row(rows, row, self, out),
                None => out.extend_from_slice(array.as_string_view().value(row).as_bytes()),
            },
            SqlType::Char(n) => {
                let text = array.as_string_view().value(row);
                out.extend_from_slice(text.as_bytes());
                let padding = (n as usize).saturating_sub(text.chars().count());
                out.resize(out.len() + padding, b' ');
            }
            SqlType::Bytea => self.write_bytes(array.as_binary_view().value(row), out),
            SqlType::Vector(kind, _) => vectors::write_text(kind, array.as_binary_view().value(row), out),
            SqlType::Date => write_date(array.as_primitive::<Date32Type>().value(row), self, out),
            SqlType::Time => write_time(array.as_primitive::<Time64MicrosecondType>().value(row), out),
            SqlType::Timestamp => write_timestamp(array.as_primitive::<TimestampMicrosecondType>().value(row), None, self, out),
            SqlType::Timestamptz => {
                let zone = if let DataType::Timestamp(_, Some(zone)) = array.data_type() { &**zone } else { "UTC" };
                write_timestamp(array.as_primitive::<TimestampMicrosecondType>().value(row), Some(zone), self, out);
            }
            SqlType::Interval => write_interval(array.as_primitive::<IntervalMonthDayNanoType>().value(row), self.intervals, out),
            SqlType::Inet | SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 => {
                write_network(array.as_fixed_size_binary().value(row), ty, out)
            }
            SqlType::Timetz => ZonedTime::of_bytes(array.as_fixed_size_binary().value(row)).write(out),
            SqlType::Tid => tid::write(array.as_fixed_size_binary().value(row), out),
            SqlType::Money => money::write(money::of_bytes(array.as_fixed_size_binary().value(row)), out),
            SqlType::Array(element) => write_array(&array.as_list::<i32>().value(row), element.ty(), self, out),
            SqlType::Range(_) | SqlType::Multirange(_) => ranges::write_text(array, row, ty, self, out),
            SqlType::Exact(_) => exact::Decimal::read(array.as_binary::<i64>().value(row)).write_text(out),
        }
    }

    /// Appends a float according to `extra_float_digits`. `sure` is the type's significant digits: 6 for `real`, or 15.
    pub fn write_float(self, value: f64, sure: i32, out: &mut Vec<u8>) {
        if self.extra_float_digits > 0 {
            let shortest = if sure == f32::DIGITS as i32 { Shortest::Single(value as f32) } else { Shortest::Double(value) };
            return write_float(value, format_args!("{shortest}"), sure, out);
        }
        let digits = (sure + self.extra_float_digits).max(1);
        write_float(value, format_args!("{value:.*e}", digits as usize - 1), digits, out);
    }

    fn write_bytes(self, bytes: &[u8], out: &mut Vec<u8>) {
        if self.bytes == BytesForm::Escape {
            for byte in bytes {
                match byte {
                    b'\\' => out.extend_from_slice(b"\\\\"),
                    b' '..=b'~' => out.push(*byte),
                    _ => out.extend_from_slice(&[b'\\', b'0' + (byte >> 6), b'0' + (byte >> 3 & 7), b'0' + (byte & 7)]),
                }
            }
            return;
        }
        out.extend_from_slice(b"\\x");
        for byte in bytes {
            for digit in [byte >> 4, byte & 15] {
                out.push(b"0123456789abcdef"[digit as usize]);
            }
        }
    }
}

fn write_int(value: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}
