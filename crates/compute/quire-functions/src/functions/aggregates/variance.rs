//! Variances and standard deviations: exact and of type numeric for integers and numerics, floating-point for floats.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal256Array, Float64Array, Int64Array};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float64Type, Int64Type, i256};
use dashu_int::IBig;
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;
use quire_values::exact::{Column, Exact, ShortNumeric, Sum};

use super::distinct_rows;
use crate::functions::base::fold::{Fold, Rows, grouped, single};
use crate::functions::base::native::{is_decimal, is_float, is_int, no_function, sql_error};
use crate::functions::numbers::float_sums::{float_overflow, float_sum};

/// The decimal precision of the partial sums of a variance.
const SUM_DIGITS: u8 = 76;

/// Returns the variance and standard deviation aggregates under all their names.
pub(crate) fn udafs() -> Vec<AggregateUDF> {
    let of = |name, root, sample| {
        AggregateUDF::from(Variance { name, measure: Measure { root, sample }, signature: Signature::user_defined(Volatility::Immutable) })
    };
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
    measure: Measure,
    signature: Signature,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Measure {
    /// Whether the result is the standard deviation, the square root of the variance.
    root: bool,
    /// Whether this is the sample variance, which divides by one less than the number of values.
    sample: bool,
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
        let of_all = match args.expr_fields[0].data_type() {
            DataType::Decimal128(_, scale) => single(OfDecimals { measure: self.measure, scale: *scale }),
            DataType::LargeBinary => single(OfNumerics(self.measure)),
            _ => single(OfFloats(self.measure)),
        };
        distinct_rows::accumulator(&args, of_all)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let of_all = match args.expr_fields[0].data_type() {
            DataType::Decimal128(_, scale) => grouped(OfDecimals { measure: self.measure, scale: *scale }),
            DataType::LargeBinary => grouped(OfNumerics(self.measure)),
            _ => grouped(OfFloats(self.measure)),
        };
        distinct_rows::groups_accumulator(&args, of_all)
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
    sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format"))
}

impl Measure {
    /// Appends the variance or standard deviation of `count` values. `short` has their sum and the sum of their squares if both fit;
    /// otherwise `long` computes them.
    fn push(
        self,
        column: &mut Column,
        count: i64,
        short: Option<(ShortNumeric, ShortNumeric)>,
        long: &dyn Fn() -> (Exact, Exact),
    ) -> Result<()> {
        let degrees = count - i64::from(self.sample);
        if degrees <= 0 {
            column.push_null();
        } else if let Some(result) = short.and_then(|(sum, squares)| ShortNumeric::variance(count, degrees, sum, squares, self.root)) {
            column.push_short(result);
        } else {
            cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
            let (sum, squares) = long();
            column.push(&Exact::variance(count, degrees, &sum, &squares, self.root)).map_err(sql_error)?;
        }
        Ok(())
    }
}

/// The number of values, their sum and the sum of their squares.
#[derive(Debug, Default)]
struct Moments<T> {
    count: i64,
    sum: T,
    squares: T,
}

/// The moments of unscaled values. Most sums fit in 128 bits, which keeps the state small and the additions short.
#[derive(Debug, Default)]
struct DecimalMoments {
    count: i64,
    sum: i128,
    squares: i128,
    /// What did not fit of the sum and of the squares. It adds to them.
    excess: Option<Box<[i256; 2]>>,
}

impl DecimalMoments {
    #[inline(always)]
    fn add_value(&mut self, value: i128) -> Result<()> {
        // The square of 64 bits takes one multiplication.
        let short = i128::from(value as i64);
        if short == value && self.try_add(1, short, short * short) { Ok(()) } else { self.add(1, i256::from_i128(value), square(value)) }
    }

    /// Returns whether the sums fit in 128 bits. Otherwise nothing is added.
    #[inline(always)]
    fn try_add(&mut self, count: i64, sum: i128, squares: i128) -> bool {
        let (Some(sum), Some(squares)) = (self.sum.checked_add(sum), self.squares.checked_add(squares)) else { return false };
        self.count += count;
        self.sum = sum;
        self.squares = squares;
        true
    }

    #[inline(never)]
    fn add(&mut self, count: i64, sum: i256, squares: i256) -> Result<()> {
        if sum.to_i128().zip(squares.to_i128()).is_some_and(|(sum, squares)| self.try_add(count, sum, squares)) {
            return Ok(());
        }
        let total = self.total()?;
        let (Some(sum), Some(squares)) = (total.sum.checked_add(sum), total.squares.checked_add(squares)) else { return Err(overflow()) };
        **self.excess.get_or_insert_default() = [sum, squares];
        self.count += count;
        self.sum = 0;
        self.squares = 0;
        Ok(())
    }

    fn total(&self) -> Result<Moments<i256>> {
        let mut total = Moments { count: self.count, sum: i256::from_i128(self.sum), squares: i256::from_i128(self.squares) };
        if let Some(&[sum, squares]) = self.excess.as_deref() {
            total.sum = total.sum.checked_add(sum).ok_or_else(overflow)?;
            total.squares = total.squares.checked_add(squares).ok_or_else(overflow)?;
        }
        Ok(total)
    }
}

#[inline]
fn square(value: i128) -> i256 {
    let (low, high) = value.unsigned_abs().carrying_mul(value.unsigned_abs(), 0);
    i256::from_parts(low, high as i128)
}

/// The variance aggregate for integers and fixed-scale numerics, which sums their unscaled values.
#[derive(Debug)]
struct OfDecimals {
    measure: Measure,
    scale: i8,
}

impl Fold for OfDecimals {
    type State = DecimalMoments;

    const PRELOAD: Option<fn(&Self::State) -> u64> = Some(|state| state.count as u64 | state.sum as u64 | state.squares as u64);

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let unscaled = values[0].as_primitive::<Decimal128Type>().values();
        rows.each(values[0].nulls(), |state, row| state.add_value(unscaled[row]))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let counts = partial[0].as_primitive::<Int64Type>().values();
        let (sums, squares) = (partial[1].as_primitive::<Decimal256Type>().values(), partial[2].as_primitive::<Decimal256Type>().values());
        rows.each(partial[0].nulls(), |state, row| state.add(counts[row], sums[row], squares[row]))
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let states = states.iter().map(DecimalMoments::total).collect::<Result<Vec<_>>>()?;
        let wide = |part: fn(&Moments<i256>) -> i256| -> ArrayRef {
            Arc::new(Decimal256Array::from_iter_values(states.iter().map(part)).with_data_type(DataType::Decimal256(SUM_DIGITS, 0)))
        };
        let counts: ArrayRef = Arc::new(Int64Array::from_iter_values(states.iter().map(|state| state.count)));
        Ok(vec![counts, wide(|state| state.sum), wide(|state| state.squares)])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let short = |sum: i256, scale: usize| sum.to_i128().map(|unscaled| ShortNumeric { unscaled, scale });
        let long = |sum: i256, scale: usize| Exact::new(IBig::from_le_bytes(&sum.to_le_bytes()), scale);
        let (mut column, scale) = (Column::with_capacity(states.len()), self.scale.max(0) as usize);
        for state in states {
            let Moments { count, sum, squares } = state.total()?;
            let shorts = short(sum, scale).zip(short(squares, 2 * scale));
            self.measure.push(&mut column, count, shorts, &|| (long(sum, scale), long(squares, 2 * scale)))?;
        }
        Ok(column.finish())
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        if state.excess.is_some() { size_of::<[i256; 2]>() } else { 0 }
    }

    fn can_retract(&self) -> bool {
        true
    }

    fn retract(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let unscaled = values[0].as_primitive::<Decimal128Type>().values();
        rows.each(values[0].nulls(), |state, row| state.add(-1, -i256::from_i128(unscaled[row]), -square(unscaled[row])))
    }
}

/// The variance aggregate for numerics of arbitrary precision.
#[derive(Debug)]
struct OfNumerics(Measure);

impl Fold for OfNumerics {
    type State = Moments<Sum>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_binary::<i64>();
        rows.each(values.nulls(), |state, row| {
            state.count += 1;
            state.sum.add(values.value(row));
            state.squares.add_square(values.value(row));
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let (counts, sums, squares) =
            (partial[0].as_primitive::<Int64Type>(), partial[1].as_binary::<i64>(), partial[2].as_binary::<i64>());
        rows.each(counts.nulls(), |state, row| {
            state.count += counts.value(row);
            state.sum.add(sums.value(row));
            state.squares.add(squares.value(row));
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let (mut sums, mut squares) = (Column::with_capacity(states.len()), Column::with_capacity(states.len()));
        for state in states {
            sums.push_sum(&state.sum).map_err(sql_error)?;
            squares.push_sum(&state.squares).map_err(sql_error)?;
        }
        let counts: ArrayRef = Arc::new(Int64Array::from_iter_values(states.iter().map(|state| state.count)));
        Ok(vec![counts, sums.finish(), squares.finish()])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let mut column = Column::with_capacity(states.len());
        for Moments { count, sum, squares } in states {
            self.0.push(&mut column, *count, sum.short().zip(squares.short()), &|| (sum.exact(), squares.exact()))?;
        }
        Ok(column.finish())
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.sum.heap_bytes() + state.squares.heap_bytes()
    }
}

/// The state of a float variance by the Youngs-Cramer algorithm, as in PostgreSQL: count, sum, and sum of squared deviations.
#[derive(Debug, Default)]
struct FloatVariance {
    count: f64,
    sum: f64,
    deviations: f64,
}

impl FloatVariance {
    #[inline(always)]
    fn add(&mut self, value: f64) -> Result<()> {
        let count = self.count + 1.0;
        let sum = self.sum + value;
        let apart = value * count - sum;
        let deviations = self.deviations + apart * apart / (count * self.count);
        // One test finds all special cases: the first value divides by zero, and an infinity or NaN spreads to the deviations.
        if !deviations.is_finite() {
            return self.add_special(value);
        }
        *self = FloatVariance { count, sum, deviations };
        Ok(())
    }

    #[inline(never)]
    fn add_special(&mut self, value: f64) -> Result<()> {
        self.count += 1.0;
        self.sum = float_sum(self.sum, value)?;
        if self.count > 1.0 {
            let apart = value * self.count - self.sum;
            self.deviations += apart * apart / (self.count * (self.count - 1.0));
        } else if !value.is_finite() {
            self.deviations = f64::NAN;
        }
        self.check()
    }

    /// Fails with 22003 if the deviations of finite values have overflown. Deviations from an infinite value are NaN.
    #[inline]
    fn check(&mut self) -> Result<()> {
        if self.deviations.is_infinite() {
            if self.sum.is_finite() {
                return Err(float_overflow());
            }
            self.deviations = f64::NAN;
        }
        Ok(())
    }

    fn result(&self, measure: Measure) -> Option<f64> {
        let divisor = if measure.sample { self.count - 1.0 } else { self.count };
        let variance = if self.deviations.is_nan() { f64::NAN } else { self.deviations.max(0.0) / divisor };
        (divisor > 0.0).then(|| if measure.root { variance.sqrt() } else { variance })
    }

    fn merge(&mut self, count: f64, sum: f64, deviations: f64) -> Result<()> {
        if count == 0.0 {
            return Ok(());
        }
        if self.count == 0.0 {
            (self.count, self.sum, self.deviations) = (count, sum, deviations);
            return Ok(());
        }
        let apart = self.sum / self.count - sum / count;
        self.deviations += deviations + self.count * count * apart * apart / (self.count + count);
        self.count += count;
        self.sum = float_sum(self.sum, sum)?;
        self.check()
    }
}

/// The variance aggregate for floats. Floats cannot be retracted without loss: see [`moving_frames`](super::moving_frames).
#[derive(Debug)]
struct OfFloats(Measure);

impl Fold for OfFloats {
    type State = FloatVariance;

    const PRELOAD: Option<fn(&Self::State) -> u64> = Some(|state| state.count.to_bits() | state.deviations.to_bits());

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let floats = values[0].as_primitive::<Float64Type>().values();
        rows.each(values[0].nulls(), |state, row| state.add(floats[row]))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let [counts, sums, deviations] = std::array::from_fn(|at| partial[at].as_primitive::<Float64Type>().values());
        rows.each(partial[0].nulls(), |state, row| state.merge(counts[row], sums[row], deviations[row]))
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let column = |part: fn(&FloatVariance) -> f64| -> ArrayRef { Arc::new(Float64Array::from_iter_values(states.iter().map(part))) };
        Ok(vec![column(|state| state.count), column(|state| state.sum), column(|state| state.deviations)])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(Arc::new(states.iter().map(|state| state.result(self.0)).collect::<Float64Array>()))
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(state.result(self.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_beyond_128_bits_are_exact() -> Result<()> {
        let largest = i128::from(i64::MAX);
        let mut moments = DecimalMoments::default();
        let mut expected = Moments::<i256>::default();
        for value in [3, largest, -largest - 1, largest, -7, largest + 1, 10_i128.pow(37), largest, 5] {
            moments.add_value(value)?;
            expected.sum = expected.sum.wrapping_add(i256::from_i128(value));
            expected.squares = expected.squares.wrapping_add(square(value));
            expected.count += 1;
            let total = moments.total()?;
            assert_eq!((total.count, total.sum, total.squares), (expected.count, expected.sum, expected.squares));
        }
        Ok(())
    }
}
