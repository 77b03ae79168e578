//! Functions and operators of bit strings, which are stored as texts of binary digits.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::{Row, int4s, int8s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each1, each2, each3, form};

use Kind::{Bits, Int4, Int8, Varbits};

/// Returns the overload of `&` (bitwise AND) for bit strings.
pub(crate) fn and() -> Form {
    form(&[Bits, Bits], ResultType::Is(Bits), |call| paired(call, "AND"))
}

pub(crate) fn or() -> Form {
    form(&[Bits, Bits], ResultType::Is(Bits), |call| paired(call, "OR"))
}

pub(crate) fn xor() -> Form {
    form(&[Bits, Bits], ResultType::Is(Bits), |call| paired(call, "XOR"))
}

pub(crate) fn opposite() -> Form {
    form(&[Bits], ResultType::Is(Bits), |call| {
        call.texts(each1(call.text(0), |bits| {
            Ok(Some(bits.bytes().map(|digit| if digit == b'0' { '1' } else { '0' }).collect::<String>()))
        }))
    })
}

/// Returns the kernels of `<<`, `>>` and `||` for bit strings.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "quire_shift_bits",
            vec![form(&[Bits, Int4], ResultType::Is(Bits), |call| {
                call.texts(each2(call.text(0), call.int4(1), |bits, by| Ok(Some(shifted(bits, by)))))
            })],
        ),
        Function::udf(
            "quire_join_bits",
            vec![form(&[Varbits, Varbits], ResultType::Is(Varbits), |call| {
                call.texts(each2(call.text(0), call.text(1), |one, other| Ok(Some(format!("{one}{other}")))))
            })],
        ),
    ]
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![Function::udf(
        "bit_count",
        vec![
            form(&[Bits], ResultType::Is(Int8), |call| {
                int8s(each1(call.text(0), |bits| Ok(Some(bits.bytes().filter(|digit| *digit == b'1').count() as i64))))
            }),
            form(&[Kind::Bytea], ResultType::Is(Int8), |call| {
                int8s(each1(call.bytes(0), |bytes| Ok(Some(bytes.iter().map(|byte| i64::from(byte.count_ones())).sum()))))
            }),
        ],
    )]
}

/// Returns the overload that computes a bit string's length in bits.
pub(crate) fn length() -> Form {
    form(&[Bits], ResultType::Is(Int4), |call| int4s(each1(call.text(0), |bits| Ok(Some(bits.len() as i32)))))
}

pub(crate) fn octets() -> Form {
    form(&[Bits], ResultType::Is(Int4), |call| int4s(each1(call.text(0), |bits| Ok(Some(bits.len().div_ceil(8) as i32)))))
}

pub(crate) fn get_bit() -> Form {
    form(&[Bits, Int4], ResultType::Is(Int4), |call| {
        int4s(each2(call.text(0), call.int4(1), |bits, at| Ok(Some(i32::from(bits.as_bytes()[place(bits, at)?] - b'0')))))
    })
}

pub(crate) fn set_bit() -> Form {
    form(&[Bits, Int4, Int4], ResultType::Is(Bits), |call| {
        call.texts(each3(call.text(0), call.int4(1), call.int4(2), |bits, at, new| {
            let at = place(bits, at)?;
            if !(0..=1).contains(&new) {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
            }
            Ok(Some(format!("{}{new}{}", &bits[..at], &bits[at + 1..])))
        }))
    })
}

fn place(bits: &str, at: i32) -> std::result::Result<usize, SqlError> {
    let last = bits.len() as i64 - 1;
    let place = usize::try_from(at).ok().filter(|at| *at < bits.len());
    place.ok_or_else(|| SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, format!("bit index {at} out of valid range (0..{last})")))
}

pub(crate) fn joined(one: &str, other: &str, operation: &str) -> Row<String> {
    if one.len() != other.len() {
        return Err(SqlError::new(sqlstate::STRING_DATA_LENGTH_MISMATCH, format!("cannot {operation} bit strings of different sizes")));
    }
    let digit = |(one, other): (u8, u8)| {
        let bit = match operation {
            "AND" => one & other,
            "OR" => one | other,
            _ => (one ^ other) | b'0',
        };
        char::from(bit)
    };
    Ok(Some(one.bytes().zip(other.bytes()).map(digit).collect()))
}

fn paired(call: &Call, operation: &str) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |one, other| joined(one, other, operation)))
}

/// Shifts a bit string to the left, or to the right if `by` is negative.
fn shifted(bits: &str, by: i32) -> String {
    let lost = (by.unsigned_abs() as usize).min(bits.len());
    let zeros = "0".repeat(lost);
    if by >= 0 { format!("{}{zeros}", &bits[lost..]) } else { format!("{zeros}{}", &bits[..bits.len() - lost]) }
}
