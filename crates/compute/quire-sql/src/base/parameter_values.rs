//! Reads the most common values of parameters without Arrow. Any other value, and every error, is left to the type's input function.

use arrow::array::{Array, ArrayRef};
use quire_types::SqlType;

use crate::base::row_value::RowValue;
use crate::base::wire_type::WireType;

impl WireType {
    /// Parses a parameter's text without Arrow. Returns `None` if the type's input function is needed.
    pub fn read_plain_text(self, text: &str) -> Option<RowValue> {
        RowValue::parse_plain(text, self.stored())
    }

    /// Decodes a parameter's binary form without Arrow, with text in UTF-8. Returns `None` if the type's input function is needed.
    pub fn read_plain_binary(self, bytes: &[u8]) -> Option<RowValue> {
        Some(match self.stored() {
            SqlType::Int2 => RowValue::Int(i16::from_be_bytes(bytes.try_into().ok()?).into()),
            SqlType::Int4 => RowValue::Int(i32::from_be_bytes(bytes.try_into().ok()?).into()),
            SqlType::Int8 => RowValue::Int(i64::from_be_bytes(bytes.try_into().ok()?)),
            SqlType::Uuid => RowValue::uuid(bytes.try_into().ok()?),
            SqlType::Bool if let [truth] = bytes => RowValue::Bool(*truth != 0),
            SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar => self.read_plain_text(std::str::from_utf8(bytes).ok()?)?,
            _ => return None,
        })
    }

    /// Converts the one-row result of a type's input function to a parameter's value. A value of `regclass` or a similar type may still be
    /// a name.
    pub fn value_of(self, array: &ArrayRef) -> RowValue {
        let is_name = names_objects(self.stored()) && array.data_type().is_string();
        RowValue::from_array(array, 0, if is_name { SqlType::Text } else { self.stored() })
    }
}

/// Whether a type is an object identifier type such as `regclass`, or an array of one.
pub(crate) fn names_objects(ty: SqlType) -> bool {
    matches!(ty.element().unwrap_or(ty), SqlType::Reg(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quire_values::{TimeContext, parse_text};

    #[test]
    fn plain_values_are_those_of_the_input_functions() {
        for ty in [SqlType::Int2, SqlType::Int4, SqlType::Int8, SqlType::Bool, SqlType::Text, SqlType::NUMERIC].map(WireType::of) {
            for text in
                ["", "-", "0", "-0.00", "+7", "007", "1.", "-1.50", "1.2.3", "32768", "999999999999999999", " 1", "1e2", "t", "false"]
            {
                let read = parse_text(ty.stored(), text, &TimeContext::unknown()).map(|array| ty.value_of(&array));
                assert!(ty.read_plain_text(text).is_none_or(|plain| read.is_ok_and(|read| read.is_identical(&plain))), "{ty:?} {text}");
            }
        }
    }
}
