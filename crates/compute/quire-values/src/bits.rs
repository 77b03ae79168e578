//! `bit` and `bit varying`. Values are stored as strings of `0` and `1`, which sort as PostgreSQL sorts bit strings.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array, StringViewBuilder};
use arrow::datatypes::{Int32Type, Int64Type};
use quire_error::sqlstate;
use quire_types::SqlType;

use crate::ValueError;

/// Parses a bit string such as `101`, `b101` or `x5` into binary digits.
pub fn digits(text: &str) -> Result<String, ValueError> {
    let invalid =
        |c: char, kind: &str| ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("\"{c}\" is not a valid {kind} digit"));
    if let Some(hex) = text.strip_prefix(['x', 'X']) {
        let nibble = |c: char| c.to_digit(16).map(|digit| format!("{digit:04b}")).ok_or_else(|| invalid(c, "hexadecimal"));
        return hex.chars().map(nibble).collect();
    }
    let digits = text.strip_prefix(['b', 'B']).unwrap_or(text);
    match digits.chars().find(|c| !matches!(c, '0' | '1')) {
        Some(c) => Err(invalid(c, "binary")),
        None => Ok(digits.to_string()),
    }
}

/// Checks that a bit string has a length that its type allows.
fn checked(digits: String, ty: SqlType) -> Result<String, ValueError> {
    let length = digits.len();
    match ty {
        SqlType::Bit(Some(n)) if length != n as usize => Err(ValueError::new(
            sqlstate::STRING_DATA_LENGTH_MISMATCH,
            format!("bit string length {length} does not match type {}", ty.name()),
        )),
        SqlType::Varbit(Some(n)) if length > n as usize => {
            Err(ValueError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, format!("bit string too long for type {}", ty.name())))
        }
        _ => Ok(digits),
    }
}

pub(crate) fn read(text: &str, ty: SqlType) -> Result<String, ValueError> {
    digits(text).and_then(|digits| checked(digits, ty))
}

/// Appends a bit string in binary format: the length in bits, then the bits, padded with zeros to a whole byte.
pub(crate) fn write_binary(digits: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(&(digits.len() as i32).to_be_bytes());
    let byte = |digits: &[u8]| digits.iter().zip([128, 64, 32, 16, 8, 4, 2, 1]).map(|(digit, value)| (digit - b'0') * value).sum::<u8>();
    out.extend(digits.as_bytes().chunks(8).map(byte));
}

pub(crate) fn read_binary(bytes: &[u8], ty: SqlType) -> Result<String, ValueError> {
    let (length, bytes) =
        bytes.split_first_chunk::<4>().ok_or_else(|| ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message"))?;
    let invalid = || ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid length in external bit string");
    let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| invalid())?;
    if bytes.len() != length.div_ceil(8) {
        return Err(invalid());
    }
    let mut digits: String = bytes.iter().map(|byte| format!("{byte:08b}")).collect();
    digits.truncate(length);
    checked(digits, ty)
}

/// Truncates or zero-pads a bit string to the length of a type, as an explicit cast does.
fn fitted(digits: &str, ty: SqlType) -> String {
    match ty {
        SqlType::Bit(Some(n)) => {
            let n = n as usize;
            format!("{:0<n$}", &digits[..digits.len().min(n)])
        }
        SqlType::Varbit(Some(n)) => digits[..digits.len().min(n as usize)].to_string(),
        _ => digits.to_string(),
    }
}

/// Casts a column of texts or bit strings to a bit string type.
pub(crate) fn from_texts(texts: &ArrayRef, ty: SqlType) -> Result<ArrayRef, ValueError> {
    let mut out = StringViewBuilder::with_capacity(texts.len());
    for text in texts.as_string_view() {
        out.append_option(text.map(|text| digits(text).map(|digits| fitted(&digits, ty))).transpose()?);
    }
    Ok(Arc::new(out.finish()))
}

/// Casts integers to `bit(n)`: takes the lowest `n` bits, with sign extension.
pub(crate) fn from_integers(numbers: &ArrayRef, ty: SqlType) -> ArrayRef {
    let length = if let SqlType::Bit(Some(n)) = ty { n as usize } else { 1 };
    let bits = |number: i64| {
        let digits = format!("{number:064b}");
        let sign = if number < 0 { "1" } else { "0" };
        if length <= 64 { digits[64 - length..].to_string() } else { sign.repeat(length - 64) + &digits }
    };
    let mut out = StringViewBuilder::with_capacity(numbers.len());
    match numbers.as_primitive_opt::<Int32Type>() {
        Some(numbers) => numbers.iter().for_each(|number| out.append_option(number.map(|number| bits(number.into())))),
        None => numbers.as_primitive::<Int64Type>().iter().for_each(|number| out.append_option(number.map(bits))),
    }
    Arc::new(out.finish())
}

/// Casts bit strings to integers. Fails if a string has more bits than the integer type.
pub(crate) fn to_integers(bits: &ArrayRef, ty: SqlType) -> Result<ArrayRef, ValueError> {
    let number = |digits: &str, most: usize| match digits.len() {
        length if length > most => Err(ValueError::number_out_of_range(ty)),
        _ => Ok(digits.bytes().fold(0u64, |number, digit| number << 1 | u64::from(digit - b'0'))),
    };
    let bits = bits.as_string_view().iter();
    Ok(match ty {
        SqlType::Int4 => Arc::new(
            bits.map(|bits| bits.map(|bits| number(bits, 32).map(|n| n as u32 as i32)).transpose()).collect::<Result<Int32Array, _>>()?,
        ),
        _ => Arc::new(bits.map(|bits| bits.map(|bits| number(bits, 64).map(|n| n as i64)).transpose()).collect::<Result<Int64Array, _>>()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_read_and_written() {
        let check = |text: &str, ty, expected: Result<&str, &str>| {
            let found = read(text, ty);
            assert_eq!(found.as_deref().map_err(|error| error.message.as_str()), expected, "{text}");
            if let Ok(digits) = found {
                let mut bytes = vec![];
                write_binary(&digits, &mut bytes);
                assert_eq!(read_binary(&bytes, ty).as_deref(), Ok(digits.as_str()));
            }
        };
        check("10101010101", SqlType::Varbit(None), Ok("10101010101"));
        check("x1F", SqlType::Bit(Some(8)), Ok("00011111"));
        check("B10", SqlType::Bit(None), Ok("10"));
        check("", SqlType::Varbit(Some(3)), Ok(""));
        check("12", SqlType::Varbit(None), Err("\"2\" is not a valid binary digit"));
        check("x1G", SqlType::Varbit(None), Err("\"G\" is not a valid hexadecimal digit"));
        check("10", SqlType::Bit(Some(3)), Err("bit string length 2 does not match type bit(3)"));
        check("1010", SqlType::Varbit(Some(3)), Err("bit string too long for type bit varying(3)"));
    }

    #[test]
    fn casts_keep_the_first_bits_and_those_of_numbers_the_last() {
        assert_eq!(fitted("101", SqlType::Bit(Some(5))), "10100");
        assert_eq!(fitted("101", SqlType::Bit(Some(2))), "10");
        let numbers: ArrayRef = Arc::new(Int32Array::from(vec![44, -44]));
        let bits = from_integers(&numbers, SqlType::Bit(Some(12)));
        assert_eq!(bits.as_string_view().iter().flatten().collect::<Vec<_>>(), ["000000101100", "111111010100"]);
        let back = to_integers(&from_integers(&numbers, SqlType::Bit(Some(32))), SqlType::Int4).expect("32 bits are an integer");
        assert_eq!(&back, &numbers);
    }
}
