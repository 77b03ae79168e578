//! `sum` and `avg` of intervals. DataFusion would add them without checking for overflow: ten million intervals of twenty minutes have more
//! nanoseconds than fit in 64 bits.
//!
//! Each interval is packed into one wide number, in which its months, days and microseconds lie far enough apart for the sums of 2⁴⁰ rows.
//! Groups, windows and DISTINCT add up these numbers, and the final sum is unpacked.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, i256};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_types::SqlType;
use quire_values::DAY_MICROS;
use quire_values::interval::of_scaled_parts;

use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::datetime::calendar::out_of_range;

/// Name of the kernel that packs an interval into a 256-bit number for summing.
pub const INTERVAL_ADDEND: &str = "quire_interval_addend";
/// Name of the kernel that unpacks a sum of packed intervals into an interval.
pub const INTERVAL_SUM: &str = "quire_interval_sum";
/// Name of the kernel that computes the average interval from a sum of packed intervals and their count.
pub const INTERVAL_AVERAGE: &str = "quire_interval_average";

const WIDE: DataType = DataType::Decimal256(76, 0);
/// Width of the microseconds, the lowest part of a packed interval. The days come next, and the months have the remaining bits.
const MICROS_BITS: u8 = 96;
const DAYS_BITS: u8 = 72;

pub(crate) fn udfs() -> [ScalarUDF; 3] {
    [
        Function::udf(INTERVAL_ADDEND, vec![form(&[Kind::Interval], ResultType::By(|_| plain(WIDE)), addends)]),
        // No SQL type has a sum's 256 bits.
        Function::udf(INTERVAL_SUM, vec![form(&[Kind::Any], ResultType::Is(Kind::Interval), sums)]),
        Function::udf(INTERVAL_AVERAGE, vec![form(&[Kind::Any, Kind::Int8], ResultType::Is(Kind::Interval), averages)]),
    ]
}

fn addends(call: &Call) -> Result<ArrayRef> {
    let spans = call.arrays[0].as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(spans.unary::<_, Decimal256Type>(joined).with_data_type(WIDE)))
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

fn sums(call: &Call) -> Result<ArrayRef> {
    let interval = |sum: i256| {
        let [months, days, micros] = parts(sum);
        let (Ok(months), Ok(days)) = (months.try_into(), days.try_into()) else { return Err(out_of_range(SqlType::Interval)) };
        let nanoseconds = (micros * 1000).try_into().map_err(|_| {
            out_of_range(SqlType::Interval)
                .with_detail("An interval has at most 2562047 hours beside its days.")
                .with_hint("Add up extract(epoch FROM ...) instead.")
        })?;
        Ok(IntervalMonthDayNano::new(months, days, nanoseconds))
    };
    let sums = call.arrays[0].as_primitive::<Decimal256Type>();
    Ok(Arc::new(sums.try_unary::<_, IntervalMonthDayNanoType, _>(interval).map_err(sql_error)?))
}

fn averages(call: &Call) -> Result<ArrayRef> {
    let average = |(sum, count): (i256, i64)| {
        let [months, days, micros] = parts(sum).map(|part| part as f64 / count as f64);
        of_scaled_parts(months, days, micros).ok_or_else(|| sql_error(out_of_range(SqlType::Interval)))
    };
    let rows = call.arrays[0].as_primitive::<Decimal256Type>().iter().zip(call.arrays[1].as_primitive::<Int64Type>());
    let averages = rows.map(|(sum, count)| sum.zip(count.filter(|count| *count > 0)).map(average).transpose());
    Ok(Arc::new(averages.collect::<Result<IntervalMonthDayNanoArray>>()?))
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
