//! Variances and standard deviations: of integers and numerics exactly, and as numeric; of floats as floats.

use std::mem::size_of_val;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float64Type, Int64Type, i256};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::distinct_rows;
use super::native::{is_decimal, is_float, is_int, no_function, sql_error};
use crate::SqlError;
use crate::values::exact::{Decimal, Exact as Number};

/// Digits that a sum may have.
const SUM_DIGITS: u8 = 76;

/// Aggregates under all their names.
pub(super) fn udafs() -> Vec<AggregateUDF> {
    let of =
        |name, root, sample| AggregateUDF::from(Variance { name, root, sample, signature: Signature::user_defined(Volatility::Immutable) });
    vec![
        of("var_samp", false, true),
        of("variance", false, true),
        of("var_pop", false, false),
        of("stddev", true, true),
        of("stddev_samp", true, true),
        of("stddev_pop", true, false),
    ]
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Variance {
    name: &'static str,
    /// The square root of the variance.
    root: bool,
    /// Over one less than the number of values.
    sample: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Variance {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        match given {
            [ty] if is_float(ty) => Ok(vec![DataType::Float64]),
            [DataType::Decimal128(_, _) | DataType::LargeBinary] => Ok(given.to_vec()),
            [ty] if is_decimal(ty) => Ok(vec![DataType::Decimal128(38, if let DataType::Decimal256(_, s) = ty { *s } else { 9 })]),
            [ty] if is_int(ty) || *ty == DataType::Null => Ok(vec![DataType::Decimal128(20, 0)]),
            _ => Err(no_function(self.name, given)),
        }
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(if is_float(&given[0]) { DataType::Float64 } else { DataType::LargeBinary })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let (root, sample) = (self.root, self.sample);
        let of_all = match args.expr_fields[0].data_type() {
            DataType::Decimal128(_, scale) => {
                Box::new(Exact { root, sample, scale: *scale, count: 0, sum: i256::ZERO, squares: i256::ZERO }) as Box<dyn Accumulator>
            }
            DataType::LargeBinary => Box::new(Long { root, sample, count: 0, sum: Number::ZERO, squares: Number::ZERO }),
            _ => Box::new(Floating { root, sample, count: 0.0, sum: 0.0, deviations: 0.0 }),
        };
        distinct_rows::accumulator(&args, of_all)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if let Some(fields) = distinct_rows::state_fields(&args) {
            return Ok(fields);
        }
        let field = |name: &str, ty| Field::new(format!("{}.{name}", args.name), ty, true).into();
        Ok(match args.input_fields[0].data_type() {
            DataType::Decimal128(_, _) => vec![
                field("count", DataType::Int64),
                field("sum", DataType::Decimal256(SUM_DIGITS, 0)),
                field("squares", DataType::Decimal256(SUM_DIGITS, 0)),
            ],
            DataType::LargeBinary => {
                vec![field("count", DataType::Int64), field("sum", DataType::LargeBinary), field("squares", DataType::LargeBinary)]
            }
            _ => vec![field("count", DataType::Float64), field("sum", DataType::Float64), field("deviations", DataType::Float64)],
        })
    }
}

fn overflow() -> DataFusionError {
    sql_error(SqlError::new("22003", "value overflows numeric format"))
}

/// Sums of unscaled values and of their squares.
#[derive(Debug)]
struct Exact {
    root: bool,
    sample: bool,
    scale: i8,
    count: i64,
    sum: i256,
    squares: i256,
}

impl Exact {
    fn add(&mut self, values: &Decimal128Array, sign: i64) -> Result<()> {
        for value in values.iter().flatten() {
            let value = i256::from_i128(value);
            let square = value.checked_mul(value).ok_or_else(overflow)?;
            let (sum, squares) = if sign > 0 {
                (self.sum.checked_add(value), self.squares.checked_add(square))
            } else {
                (self.sum.checked_sub(value), self.squares.checked_sub(square))
            };
            (self.sum, self.squares) = sum.zip(squares).ok_or_else(overflow)?;
            self.count += sign;
        }
        Ok(())
    }

    fn result(&self) -> Result<ScalarValue> {
        let number = |unscaled: i256, scale: usize| {
            let text = unscaled.to_string();
            Decimal::parse_whole(&text, scale).map(Number::from).ok_or_else(overflow)
        };
        let scale = self.scale.max(0) as usize;
        shown(self.count, &number(self.sum, scale)?, &number(self.squares, 2 * scale)?, self.sample, self.root)
    }
}

fn shown(count: i64, sum: &Number, squares: &Number, sample: bool, root: bool) -> Result<ScalarValue> {
    let value = Number::variance(count, sum, squares, sample, root).map_err(sql_error)?;
    let bytes = value.as_ref().map(Number::bytes).transpose().map_err(|e| sql_error(SqlError::from(e)))?;
    Ok(ScalarValue::LargeBinary(bytes))
}

impl Accumulator for Exact {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values[0].as_primitive::<Decimal128Type>(), 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values[0].as_primitive::<Decimal128Type>(), -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.result()
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![
            ScalarValue::Int64(Some(self.count)),
            ScalarValue::Decimal256(Some(self.sum), SUM_DIGITS, 0),
            ScalarValue::Decimal256(Some(self.squares), SUM_DIGITS, 0),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let (counts, sums) = (states[0].as_primitive::<Int64Type>(), states[1].as_primitive::<Decimal256Type>());
        let squares = states[2].as_primitive::<Decimal256Type>();
        for row in (0..counts.len()).filter(|row| counts.is_valid(*row)) {
            self.count += counts.value(row);
            let added = self.sum.checked_add(sums.value(row)).zip(self.squares.checked_add(squares.value(row)));
            (self.sum, self.squares) = added.ok_or_else(overflow)?;
        }
        Ok(())
    }
}

/// Likewise, of numerics with any number of digits.
#[derive(Debug)]
struct Long {
    root: bool,
    sample: bool,
    count: i64,
    sum: Number,
    squares: Number,
}

impl Accumulator for Long {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_binary::<i64>().iter().flatten().map(Number::read) {
            self.count += 1;
            self.sum = self.sum.add(&value);
            self.squares = self.squares.add(&value.multiply(&value));
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        shown(self.count, &self.sum, &self.squares, self.sample, self.root)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.sum.size() + self.squares.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let bytes = |value: &Number| value.bytes().map(Some).map_err(|e| sql_error(SqlError::from(e)));
        Ok(vec![
            ScalarValue::Int64(Some(self.count)),
            ScalarValue::LargeBinary(bytes(&self.sum)?),
            ScalarValue::LargeBinary(bytes(&self.squares)?),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let (sums, squares) = (states[1].as_binary::<i64>(), states[2].as_binary::<i64>());
        for (row, count) in states[0].as_primitive::<Int64Type>().iter().enumerate() {
            self.count += count.unwrap_or_default();
            self.sum = self.sum.add(&Number::read(sums.value(row)));
            self.squares = self.squares.add(&Number::read(squares.value(row)));
        }
        Ok(())
    }
}

/// The algorithm of Youngs and Cramer, which PostgreSQL has too: count, sum, and sum of squared deviations.
#[derive(Debug)]
struct Floating {
    root: bool,
    sample: bool,
    count: f64,
    sum: f64,
    deviations: f64,
}

impl Floating {
    fn merge(&mut self, count: f64, sum: f64, deviations: f64) {
        if count == 0.0 {
            return;
        }
        if self.count == 0.0 {
            (self.count, self.sum, self.deviations) = (count, sum, deviations);
            return;
        }
        let apart = self.sum / self.count - sum / count;
        self.deviations += deviations + self.count * count * apart * apart / (self.count + count);
        self.count += count;
        self.sum += sum;
    }
}

impl Accumulator for Floating {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            self.count += 1.0;
            self.sum += value;
            if self.count > 1.0 {
                let apart = value * self.count - self.sum;
                self.deviations += apart * apart / (self.count * (self.count - 1.0));
            } else if !value.is_finite() {
                self.deviations = f64::NAN;
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            if self.count <= 1.0 {
                (self.count, self.sum, self.deviations) = (0.0, 0.0, 0.0);
                continue;
            }
            let apart = value * self.count - self.sum;
            self.deviations -= apart * apart / (self.count * (self.count - 1.0));
            self.count -= 1.0;
            self.sum -= value;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let divisor = if self.sample { self.count - 1.0 } else { self.count };
        let variance = (divisor > 0.0).then(|| self.deviations.max(0.0) / divisor);
        let variance = if self.deviations.is_nan() && divisor > 0.0 { Some(f64::NAN) } else { variance };
        Ok(ScalarValue::Float64(if self.root { variance.map(f64::sqrt) } else { variance }))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok([self.count, self.sum, self.deviations].map(|v| ScalarValue::Float64(Some(v))).to_vec())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let columns: Vec<_> = states.iter().map(|s| s.as_primitive::<Float64Type>()).collect();
        for row in 0..columns[0].len() {
            self.merge(columns[0].value(row), columns[1].value(row), columns[2].value(row));
        }
        Ok(())
    }
}
