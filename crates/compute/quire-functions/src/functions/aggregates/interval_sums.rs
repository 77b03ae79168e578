//! `sum` and `avg` of intervals. DataFusion would add them without checking for overflow: ten million intervals of twenty minutes have more
//! nanoseconds than fit in 64 bits.
//!
//! Each interval is packed into one wide number, in which its months, days and microseconds lie far enough apart for the sums of 2⁴⁰ rows.
//! Groups, windows and DISTINCT add up these numbers, and the final sum is unpacked.
//! A second sum counts the infinite intervals.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, IntervalMonthDayNano, IntervalMonthDayNanoType, i256};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::DAY_MICROS;
use quire_values::interval::{infinity, is_infinite_span, of_scaled_parts};

use crate::functions::base::column_builders::{Row, intervals};
use crate::functions::base::native::{Call, plain};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::datetime::calendar::out_of_range;

/// Name of the kernel that packs an interval into a 256-bit number for summing.
pub const INTERVAL_ADDEND: &str = "quire_interval_addend";
/// Name of the kernel that packs `infinity` as one month and `-infinity` as one day, so that a sum counts both. A finite interval is NULL.
pub const INTERVAL_INFINITY: &str = "quire_interval_infinity";
/// Name of the kernel that makes an interval of the sums of the packed intervals and of the packed infinities.
pub const INTERVAL_SUM: &str = "quire_interval_sum";
/// Name of the kernel that computes the average interval from the two sums that [`INTERVAL_SUM`] takes, and the count.
pub const INTERVAL_AVERAGE: &str = "quire_interval_average";

const WIDE: DataType = DataType::Decimal256(76, 0);
/// Width of the microseconds, the lowest part of a packed interval. The days come next, and the months have the remaining bits.
const MICROS_BITS: u8 = 96;
const DAYS_BITS: u8 = 72;

pub(crate) fn udfs() -> [ScalarUDF; 4] {
    [
        Function::udf(INTERVAL_ADDEND, vec![form(&[Kind::Interval], ResultType::By(|_| plain(WIDE)), addends)]),
        Function::udf(INTERVAL_INFINITY, vec![form(&[Kind::Interval], ResultType::By(|_| plain(WIDE)), infinities)]),
        // No SQL type has a sum's 256 bits.
        Function::udf(INTERVAL_SUM, vec![form(&[Kind::Any, Kind::Any], ResultType::Is(Kind::Interval), sums)]),
        Function::udf(INTERVAL_AVERAGE, vec![form(&[Kind::Any, Kind::Any, Kind::Int8], ResultType::Is(Kind::Interval), averages)]),
    ]
}

fn addends(call: &Call) -> Result<ArrayRef> {
    let spans = call.arrays[0].as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(spans.unary::<_, Decimal256Type>(joined).with_data_type(WIDE)))
}

fn infinities(call: &Call) -> Result<ArrayRef> {
    let counted = |span: IntervalMonthDayNano| {
        is_infinite_span(span).then(|| joined(IntervalMonthDayNano::new(i32::from(span.months > 0), i32::from(span.months < 0), 0)))
    };
    Ok(Arc::new(call.interval(0).unary_opt::<_, Decimal256Type>(counted).with_data_type(WIDE)))
}

fn joined(span: IntervalMonthDayNano) -> i256 {
    let days = (i128::from(span.months) << DAYS_BITS) + i128::from(span.days);
    (i256::from_i128(days) << MICROS_BITS).wrapping_add(i256::from(span.nanoseconds / 1000))
}

/// Unpacks a sum of packed intervals into months, days and microseconds.
fn parts(sum: i256) -> [i128; 3] {
    // Splits off the lowest bits as a signed number.
    let split = |number: i256, bits: u8| {
        let low = (number.as_i128() << (128 - bits)) >> (128 - bits);
        (number.wrapping_sub(i256::from_i128(low)) >> bits, low)
    };
    let (above, micros) = split(sum, MICROS_BITS);
    let (months, days) = split(above, DAYS_BITS);
    [months.as_i128(), days, micros]
}

/// Returns the length of each packed interval in microseconds, counting a month as 30 days.
pub(crate) fn lengths_of_addends(addends: &ArrayRef) -> ArrayRef {
    let length = |addend| {
        let [months, days, micros] = parts(addend);
        (30 * months + days) * i128::from(DAY_MICROS) + micros
    };
    Arc::new(addends.as_primitive::<Decimal256Type>().unary::<_, Decimal128Type>(length))
}

/// Computes each group's result: an infinity if the group has one, and otherwise what `finite` makes of the row and its unpacked sum.
fn results(call: &Call, finite: impl Fn(usize, [i128; 3]) -> Row<IntervalMonthDayNano>) -> Result<ArrayRef> {
    let (sums, counts) = (call.arrays[0].as_primitive::<Decimal256Type>(), call.arrays[1].as_primitive::<Decimal256Type>());
    intervals(sums.iter().zip(counts).enumerate().map(|(row, (sum, count))| match (sum, count.map(parts)) {
        (None, _) => Ok(None),
        (Some(sum), None | Some([0, 0, _])) => finite(row, parts(sum)),
        (_, Some([positive, negative, _])) if positive == 0 || negative == 0 => Ok(Some(infinity(positive > 0))),
        _ => Err(out_of_range(SqlType::Interval)),
    }))
}

fn too_many_hours() -> SqlError {
    out_of_range(SqlType::Interval)
        .with_detail("An interval has at most 2562047 hours beside its days.")
        .with_hint("Add up extract(epoch FROM ...) instead.")
}

fn sums(call: &Call) -> Result<ArrayRef> {
    results(call, |_, [months, days, micros]| {
        let (Ok(months), Ok(days)) = (i32::try_from(months), i32::try_from(days)) else { return Err(out_of_range(SqlType::Interval)) };
        Ok(Some(IntervalMonthDayNano::new(months, days, i64::try_from(micros * 1000).map_err(|_| too_many_hours())?)))
    })
}

fn averages(call: &Call) -> Result<ArrayRef> {
    let counts = call.int8(2);
    results(call, |row, sum| {
        if counts.is_null(row) || counts.value(row) == 0 {
            return Ok(None);
        }
        let [months, days, micros] = sum.map(|part| part as f64 / counts.value(row) as f64);
        of_scaled_parts(months, days, micros).map(Some).ok_or_else(|| out_of_range(SqlType::Interval))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_sum_are_the_sums_of_the_parts() {
        let rows = 1i64 << 40;
        for months in [i32::MIN, -1, 0, 1, i32::MAX] {
            for days in [i32::MIN, -1, 0, 1, i32::MAX] {
                for micros in [i64::MIN / 1000, -1, 0, 1, i64::MAX / 1000] {
                    let sum = joined(IntervalMonthDayNano::new(months, days, micros * 1000)).wrapping_mul(rows.into());
                    assert_eq!(parts(sum), [months.into(), days.into(), micros].map(|part| i128::from(part) * i128::from(rows)));
                }
            }
        }
    }
}
