//! `pg_timezone_names`: the zones of the tz database, as they are now.

use arrow::datatypes::IntervalMonthDayNano;
use chrono::{DateTime, Offset, TimeZone};
use chrono_tz::{OffsetComponents, TZ_VARIANTS, Tz};
use datafusion::common::ScalarValue;
use quire_node::open_sessions::now;

use crate::pg_catalog::rows::{Row, text, truth};

pub(super) fn rows() -> Vec<Row> {
    let now = DateTime::from_timestamp_micros(now()).unwrap_or_default().naive_utc();
    let row = |zone: &Tz| {
        let offset = zone.offset_from_utc_datetime(&now);
        let east = IntervalMonthDayNano::new(0, 0, i64::from(offset.fix().local_minus_utc()) * 1_000_000_000);
        Row::from([
            ("name", text(zone.name())),
            ("abbrev", text(offset.to_string())),
            ("utc_offset", ScalarValue::IntervalMonthDayNano(Some(east))),
            ("is_dst", truth(!offset.dst_offset().is_zero())),
        ])
    };
    TZ_VARIANTS.iter().map(row).collect()
}
