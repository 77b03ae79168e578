//! Appends many fields of one input text to a column, with a specialized loop for each common type.

use arrow::array::{ArrowPrimitiveType, PrimitiveBuilder, StringViewBuilder};
use quire_types::SqlType;

use super::{ColumnBuilder, Inner};
use crate::{TimeContext, ValueError, plain_forms};

/// The number of parsed values that are buffered on the stack and passed to Arrow's builder in one call.
const GATHERED: usize = 64;

/// The byte range of a field within an input text.
#[derive(Clone, Copy, Debug)]
pub struct FieldRange {
    /// The offset of the field's first byte.
    pub start: u32,
    /// The offset just past the field's last byte.
    pub end: u32,
}

impl FieldRange {
    /// The range that stands for a NULL field.
    pub const NULL: FieldRange = FieldRange { start: u32::MAX, end: 0 };

    /// Returns the field's slice of `text`, or `None` for NULL.
    #[inline]
    pub fn of(self, text: &str) -> Option<&str> {
        if self.start > self.end { None } else { Some(&text[self.start as usize..self.end as usize]) }
    }
}

impl ColumnBuilder {
    /// Parses and appends each field, as [`ColumnBuilder::append_text`] would. The caller must ensure that `text` has no zero byte.
    ///
    /// An error is returned with the index of the failing field.
    pub fn append_fields(&mut self, text: &str, fields: &[FieldRange], time_context: &TimeContext<'_>) -> Result<(), (usize, ValueError)> {
        let plain = match (&mut self.inner, self.ty) {
            (Inner::Int2(b), _) => append_numbers(b, text, fields, |text| i16::try_from(plain_forms::integer(text)?).ok()),
            (Inner::Int4(b), _) => append_numbers(b, text, fields, |text| i32::try_from(plain_forms::integer(text)?).ok()),
            (Inner::Int8(b), SqlType::Int8) => append_numbers(b, text, fields, plain_forms::integer),
            (Inner::Numeric(b), SqlType::Numeric { precision, scale }) => {
                append_numbers(b, text, fields, |text| plain_forms::decimal(text, precision, scale).map(i128::from))
            }
            (Inner::Date(b), _) => append_numbers(b, text, fields, plain_forms::date),
            (Inner::Text(b), ty) => append_texts(b, ty, text, fields, &mut self.long_bytes),
            _ => 0,
        };
        for (at, field) in fields[plain..].iter().enumerate() {
            match field.of(text) {
                Some(text) => self.append_text(text, time_context).map_err(|error| (plain + at, error))?,
                None => self.append_null(),
            }
        }
        Ok(())
    }
}

/// Appends numeric fields until `read` rejects one. Returns the number of fields appended.
fn append_numbers<T: ArrowPrimitiveType>(
    builder: &mut PrimitiveBuilder<T>,
    text: &str,
    fields: &[FieldRange],
    read: impl Fn(&[u8]) -> Option<T::Native>,
) -> usize {
    let (mut values, mut gathered, mut taken) = ([T::Native::default(); GATHERED], 0, 0);
    for field in fields {
        let is_null = field.start > field.end;
        if is_null || gathered == GATHERED {
            builder.append_slice(&values[..gathered]);
            gathered = 0;
        }
        if is_null {
            builder.append_null();
        } else {
            let Some(value) = read(&text.as_bytes()[field.start as usize..field.end as usize]) else { break };
            values[gathered] = value;
            gathered += 1;
        }
        taken += 1;
    }
    builder.append_slice(&values[..gathered]);
    taken
}

/// Appends text fields until one needs a length check or trimming. Returns the number of fields appended.
fn append_texts(builder: &mut StringViewBuilder, ty: SqlType, text: &str, fields: &[FieldRange], bytes: &mut usize) -> usize {
    let (bytes_max, is_padded) = match ty {
        SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar => (usize::MAX, false),
        SqlType::Varchar(Some(length)) => (length as usize, false),
        SqlType::Char(length) => (length as usize, true),
        _ => return 0,
    };
    for (at, field) in fields.iter().enumerate() {
        match field.of(text) {
            Some(value) if value.len() > bytes_max || is_padded && matches!(value.as_bytes(), [.., b' ']) => return at,
            Some(value) => {
                *bytes += value.len();
                builder.append_value(value);
            }
            None => builder.append_null(),
        }
    }
    fields.len()
}
