//! Days that are counted: `date + integer`, `date - integer` and `date - date`.

use datafusion::logical_expr::ScalarUDF;
use quire_types::SqlType;

use super::calendar::{JULIAN_EPOCH, is_infinite_date, out_of_range};
use super::column_builders::{Row, dates, int4s};
use super::overloads::{Form, Function, Gives, Kind, each2, form};
use crate::SqlError;

use Kind::{Date, Int4, Int8};

/// What `date + integer` is planned as.
pub const LATER_DAY: &str = "quire_later_day";
/// What `date - integer` is planned as.
pub const EARLIER_DAY: &str = "quire_earlier_day";

/// Postgres' first day and the one behind its last, counted from 1970.
const FIRST: i64 = -JULIAN_EPOCH;
const END: i64 = 2_147_483_494 - JULIAN_EPOCH;

pub(super) fn operators() -> [ScalarUDF; 2] {
    [
        Function::udf(
            LATER_DAY,
            vec![form(&[Date, Int8], Gives::Is(Date), |call| {
                dates(each2(call.date(0), call.int8(1), |day, count| moved(day, Some(count))))
            })],
        ),
        Function::udf(
            EARLIER_DAY,
            vec![form(&[Date, Int8], Gives::Is(Date), |call| {
                dates(each2(call.date(0), call.int8(1), |day, count| moved(day, count.checked_neg())))
            })],
        ),
    ]
}

/// Days from one date to another.
pub(super) fn between() -> Form {
    form(&[Date, Date], Gives::Is(Int4), |call| {
        int4s(each2(call.date(0), call.date(1), |later, earlier| {
            if is_infinite_date(later) || is_infinite_date(earlier) {
                return Err(SqlError::new("22008", "cannot subtract infinite dates"));
            }
            later.checked_sub(earlier).map(Some).ok_or_else(|| out_of_range(SqlType::Date))
        }))
    })
}

fn moved(day: i32, count: Option<i64>) -> Row<i32> {
    if is_infinite_date(day) {
        return Ok(Some(day));
    }
    let moved = count.and_then(|count| i64::from(day).checked_add(count)).filter(|day| (FIRST..END).contains(day));
    moved.and_then(|day| i32::try_from(day).ok()).map(Some).ok_or_else(|| out_of_range(SqlType::Date))
}
