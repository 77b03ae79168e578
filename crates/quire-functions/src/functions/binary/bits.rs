//! Functions, operators and aggregates of bit strings, which are kept as their digits.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::bit_and_or_xor::{bit_and_udaf, bit_or_udaf, bit_xor_udaf};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ScalarUDF, Signature, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;

use crate::functions::aggregates::distinct_rows;
use crate::functions::base::column_builders::{Row, int4s, int8s};
use crate::functions::base::fold::{Fold, Rows, grouped, single};
use crate::functions::base::native::{Call, no_function, sql_error};
use crate::functions::base::overloads::{Form, Function, Gives, Kind, each1, each2, each3, form};

use Kind::{Bits, Int4, Int8, Varbits};

/// `&`, `|`, `#` and `~`, of which integers have forms, too.
pub(crate) fn and() -> Form {
    form(&[Bits, Bits], Gives::Is(Bits), |call| paired(call, "AND"))
}

pub(crate) fn or() -> Form {
    form(&[Bits, Bits], Gives::Is(Bits), |call| paired(call, "OR"))
}

pub(crate) fn xor() -> Form {
    form(&[Bits, Bits], Gives::Is(Bits), |call| paired(call, "XOR"))
}

pub(crate) fn opposite() -> Form {
    form(&[Bits], Gives::Is(Bits), |call| {
        call.texts(each1(call.text(0), |bits| {
            Ok(Some(bits.bytes().map(|digit| if digit == b'0' { '1' } else { '0' }).collect::<String>()))
        }))
    })
}

/// What `<<`, `>>` and `||` are planned as.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "quire_shift_bits",
            vec![form(&[Bits, Int4], Gives::Is(Bits), |call| {
                call.texts(each2(call.text(0), call.int4(1), |bits, by| Ok(Some(shifted(bits, by)))))
            })],
        ),
        Function::udf(
            "quire_join_bits",
            vec![form(&[Varbits, Varbits], Gives::Is(Varbits), |call| {
                call.texts(each2(call.text(0), call.text(1), |one, other| Ok(Some(format!("{one}{other}")))))
            })],
        ),
    ]
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![Function::udf(
        "bit_count",
        vec![
            form(&[Bits], Gives::Is(Int8), |call| {
                int8s(each1(call.text(0), |bits| Ok(Some(bits.bytes().filter(|digit| *digit == b'1').count() as i64))))
            }),
            form(&[Kind::Bytea], Gives::Is(Int8), |call| {
                int8s(each1(call.bytes(0), |bytes| Ok(Some(bytes.iter().map(|byte| i64::from(byte.count_ones())).sum()))))
            }),
        ],
    )]
}

/// Lengths in bits and in bytes.
pub(crate) fn length() -> Form {
    form(&[Bits], Gives::Is(Int4), |call| int4s(each1(call.text(0), |bits| Ok(Some(bits.len() as i32)))))
}

pub(crate) fn octets() -> Form {
    form(&[Bits], Gives::Is(Int4), |call| int4s(each1(call.text(0), |bits| Ok(Some(bits.len().div_ceil(8) as i32)))))
}

pub(crate) fn get_bit() -> Form {
    form(&[Bits, Int4], Gives::Is(Int4), |call| {
        int4s(each2(call.text(0), call.int4(1), |bits, at| Ok(Some(i32::from(bits.as_bytes()[place(bits, at)?] - b'0')))))
    })
}

pub(crate) fn set_bit() -> Form {
    form(&[Bits, Int4, Int4], Gives::Is(Bits), |call| {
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

fn joined(one: &str, other: &str, operation: &str) -> Row<String> {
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

/// To the left; by a number below 0 to the right.
fn shifted(bits: &str, by: i32) -> String {
    let lost = (by.unsigned_abs() as usize).min(bits.len());
    let zeros = "0".repeat(lost);
    if by >= 0 { format!("{}{zeros}", &bits[lost..]) } else { format!("{zeros}{}", &bits[..bits.len() - lost]) }
}

/// `bit_and`, `bit_or` and `bit_xor`: the planner's, which know integers only, and of bit strings ours.
pub(crate) fn aggregates() -> impl Iterator<Item = AggregateUDF> {
    let signature = || Signature::user_defined(Volatility::Immutable);
    [bit_and_udaf(), bit_or_udaf(), bit_xor_udaf()]
        .into_iter()
        .map(move |inner| AggregateUDF::from(Bitwise { inner, signature: signature() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bitwise {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl AggregateUDFImpl for Bitwise {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        match given {
            [ty] if ty.is_integer() => Ok(vec![ty.clone()]),
            [ty] if ty.is_string() => Ok(vec![DataType::Utf8View]),
            [DataType::Null] => Ok(vec![DataType::Int32]),
            _ => Err(no_function(self.name(), given)),
        }
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(match given[0].data_type() {
            ty if ty.is_string() => SqlType::Bit(None).field(self.name(), true),
            ty => Field::new(self.name(), ty.clone(), true),
        }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if let Some(fields) = distinct_rows::state_fields(&args) {
            return Ok(fields);
        }
        match args.return_field.data_type().is_string() {
            true => Ok(vec![Arc::new(Field::new("bits", DataType::Utf8View, true))]),
            false => self.inner.state_fields(args),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if !args.return_field.data_type().is_string() {
            return distinct_rows::accumulator(&args, self.inner.accumulator(AccumulatorArgs { is_distinct: false, ..args.clone() })?);
        }
        distinct_rows::accumulator(&args, single(JoinedBits::of(self.name())))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let of_all = match args.return_field.data_type().is_string() {
            true => grouped(JoinedBits::of(self.name())),
            false => self.inner.create_groups_accumulator(AccumulatorArgs { is_distinct: false, ..args.clone() })?,
        };
        distinct_rows::groups_accumulator(&args, of_all)
    }
}

#[derive(Debug)]
struct JoinedBits {
    operation: &'static str,
}

impl JoinedBits {
    fn of(function: &str) -> JoinedBits {
        let operation = match function {
            "bit_and" => "AND",
            "bit_or" => "OR",
            _ => "XOR",
        };
        JoinedBits { operation }
    }
}

impl Fold for JoinedBits {
    type State = Option<String>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let values = values.as_string_view();
        rows.each(values.nulls(), |found, row| {
            let bits = values.value(row);
            if !bits.bytes().all(|digit| matches!(digit, b'0' | b'1')) {
                return Err(sql_error(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "bits are joined, and no text")));
            }
            *found = match found.take() {
                None => Some(bits.to_string()),
                Some(found) => joined(&found, bits, self.operation).map_err(sql_error)?,
            };
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(states.iter().map(|bits| bits.as_deref()).collect::<StringViewArray>())])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, String::capacity)
    }
}
