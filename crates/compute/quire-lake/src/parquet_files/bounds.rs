//! Decides which of a Parquet file's statistics can serve as bounds.
//!
//! A wrong bound loses rows silently, so there is one only where both the file's order and the conversion of the values are sure to agree
//! with SQL's order. Floats have none: writers leave out NaN, which is the greatest value in SQL, and old ones lose other values beside it.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringViewArray};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::basic::{ColumnOrder, ConvertedType};
use parquet::file::metadata::FileMetaData;
use parquet::file::statistics::Statistics;
use quire_segment::Bounds;
use quire_types::{ColumnDef, Datum, SqlType};
use quire_values::DAY_MICROS;

/// The days since 1970, before and after, within which a date or timestamp is read as it is stored. Beyond them may be an infinity.
pub(super) const ORDINARY_DAYS: i64 = 2_000_000;

/// In a child process: returns the bounds of a scalar column's chunk, in the form of its inferred type. `leaf` is its position in `file`.
pub(super) fn of_statistics(statistics: &Statistics, data_type: &DataType, file: &FileMetaData, leaf: usize) -> Option<Bounds> {
    if file.column_order(leaf) == ColumnOrder::UNKNOWN {
        return None;
    }
    let column = file.schema_descr().column(leaf);
    // The deprecated fields compare everything, also bytes, as signed.
    let has_type_order = !statistics.is_min_max_deprecated();
    let [min, max] = match statistics {
        Statistics::Boolean(values) => {
            let [min, max] = [*values.min_opt()?, *values.max_opt()?];
            return (min <= max).then_some((Some(Datum::Bool(min)), Some(Datum::Bool(max))));
        }
        Statistics::ByteArray(_) if has_type_order && column.converted_type() == ConvertedType::UTF8 => return of_texts(statistics),
        Statistics::Int32(values) if !data_type.is_unsigned_integer() => [*values.min_opt()?, *values.max_opt()?].map(i128::from),
        Statistics::Int64(values) if !data_type.is_unsigned_integer() => [*values.min_opt()?, *values.max_opt()?].map(i128::from),
        Statistics::Int32(values) if has_type_order => [*values.min_opt()? as u32, *values.max_opt()? as u32].map(i128::from),
        Statistics::Int64(values) if has_type_order => [*values.min_opt()? as u64, *values.max_opt()? as u64].map(i128::from),
        Statistics::FixedLenByteArray(_) if has_type_order && is_decimal(data_type) && orders_decimals(file) => {
            let width = column.type_length() as usize;
            [big_endian(statistics.min_bytes_opt()?, width)?, big_endian(statistics.max_bytes_opt()?, width)?]
        }
        _ => return None,
    };
    if min > max {
        return None;
    }
    of_numbers(min, max, data_type)
}

fn is_decimal(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal128(..))
}

/// Whether a file's writer orders decimals of a fixed length as numbers. Arrow's did not while it called itself parquet-cpp.
fn orders_decimals(file: &FileMetaData) -> bool {
    !file.created_by().is_some_and(|writer| writer.starts_with("parquet-cpp version"))
}

/// Returns a signed number of `width` bytes, or `None` if it has been cut.
fn big_endian(bytes: &[u8], width: usize) -> Option<i128> {
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() == width && width <= size_of::<i128>())?;
    Some(rest.iter().fold(i128::from(*first as i8), |number, byte| (number << 8) | i128::from(*byte)))
}

fn of_numbers(min: i128, max: i128, data_type: &DataType) -> Option<Bounds> {
    let within = |min: i128, max: i128, least: i64, greatest: i64| {
        let is_within = min >= i128::from(least) && max <= i128::from(greatest);
        is_within.then_some((Some(Datum::Int(min as i64)), Some(Datum::Int(max as i64))))
    };
    let times = |min: i128, max: i128| within(min, max, -ORDINARY_DAYS * DAY_MICROS, ORDINARY_DAYS * DAY_MICROS);
    match data_type {
        // A stored number that is too large for its declared type wraps around.
        DataType::Int8 => within(min, max, i8::MIN.into(), i8::MAX.into()),
        DataType::Int16 => within(min, max, i16::MIN.into(), i16::MAX.into()),
        DataType::UInt8 => within(min, max, 0, u8::MAX.into()),
        DataType::UInt16 => within(min, max, 0, u16::MAX.into()),
        DataType::Int32 | DataType::Int64 | DataType::UInt32 => within(min, max, i64::MIN, i64::MAX),
        DataType::Date32 => within(min, max, -ORDINARY_DAYS, ORDINARY_DAYS),
        DataType::Time64(TimeUnit::Microsecond) => within(min, max, 0, DAY_MICROS),
        DataType::Timestamp(TimeUnit::Millisecond, _) => times(min * 1000, max * 1000),
        DataType::Timestamp(TimeUnit::Microsecond, _) => times(min, max),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => times(min.div_euclid(1000), (max + 999).div_euclid(1000)),
        _ if *data_type == DataType::UInt64 || is_decimal(data_type) => Some((Some(Datum::Decimal(min)), Some(Datum::Decimal(max)))),
        _ => None,
    }
}

fn of_texts(statistics: &Statistics) -> Option<Bounds> {
    let min = std::str::from_utf8(statistics.min_bytes_opt()?).ok()?;
    let mut max = std::str::from_utf8(statistics.max_bytes_opt()?).ok()?.to_string();
    if min > max.as_str() {
        return None;
    }
    // A writer may have cut the greatest text without rounding it up.
    if !statistics.max_is_exact() {
        max.push(char::MAX);
    }
    let both: ArrayRef = Arc::new(StringViewArray::from(vec![min, max.as_str()]));
    Some(quire_segment::bounds(&both, SqlType::Text))
}

/// Converts bounds of the type `from` to bounds of the values that a column `to` gets.
pub(super) fn converted(bounds: &Bounds, from: SqlType, to: &ColumnDef) -> Bounds {
    use SqlType::{Bool, Char, Date, Text, Time, Timestamp, Timestamptz, Varchar};
    match (from, to.ty, bounds) {
        // Fractions of seconds are rounded.
        _ if to.digits.is_some() => (None, None),
        (Bool, Bool, _) | (Date, Date, _) | (Time, Time, _) | (Timestamp | Timestamptz, Timestamp | Timestamptz, _) => bounds.clone(),
        (Text, Text | Varchar(None), _) => bounds.clone(),
        // A text may lose its trailing blanks, but never becomes less than what precedes the least text's first blank or control character.
        (Text, Char(_) | Varchar(Some(_)), (Some(Datum::Text(min)), max)) => {
            (min.split(|c: char| c <= ' ').next().map(|head| Datum::Text(head.to_string())), max.clone())
        }
        (_, _, (Some(min), Some(max))) => match (converted_number(min, from, to.ty), converted_number(max, from, to.ty)) {
            (Some(min), Some(max)) => (Some(min), Some(max)),
            _ => (None, None),
        },
        _ => (None, None),
    }
}

/// Converts an integer or decimal to another such type, if that holds it without rounding.
fn converted_number(bound: &Datum, from: SqlType, to: SqlType) -> Option<Datum> {
    let (number, from_scale) = match (bound, from) {
        (Datum::Int(number), SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => (i128::from(*number), 0),
        (Datum::Decimal(number), SqlType::Numeric { scale, .. }) => (*number, scale),
        _ => return None,
    };
    match to {
        SqlType::Int2 if from_scale == 0 => i16::try_from(number).ok().map(i64::from).map(Datum::Int),
        SqlType::Int4 if from_scale == 0 => i32::try_from(number).ok().map(i64::from).map(Datum::Int),
        SqlType::Int8 if from_scale == 0 => i64::try_from(number).ok().map(Datum::Int),
        SqlType::Numeric { precision, scale } => {
            let number = number.checked_mul(10i128.checked_pow(u32::try_from(scale.checked_sub(from_scale)?).ok()?)?)?;
            (number.unsigned_abs() < 10u128.checked_pow(u32::from(precision))?).then_some(Datum::Decimal(number))
        }
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use parquet::data_type::ByteArray;
    use parquet::file::statistics::ValueStatistics;
    use parquet::schema::parser::parse_message_type;
    use parquet::schema::types::SchemaDescriptor;
    use quire_types::ColumnId;

    use super::*;

    fn read(field: &str, data_type: DataType, statistics: Statistics) -> Option<Bounds> {
        let schema = SchemaDescriptor::new(Arc::new(parse_message_type(&format!("message m {{ required {field}; }}")).unwrap()));
        of_statistics(&statistics, &data_type, &FileMetaData::new(1, 0, None, None, Arc::new(schema), None), 0)
    }

    fn ints(min: i64, max: i64) -> Bounds {
        (Some(Datum::Int(min)), Some(Datum::Int(max)))
    }

    fn texts(min: &str, max: &str) -> Bounds {
        (Some(Datum::Text(min.into())), Some(Datum::Text(max.into())))
    }

    #[test]
    fn statistics_in_another_order_are_no_bounds() {
        let int32 = |min: i32, max: i32, is_old: bool| Statistics::int32(Some(min), Some(max), None, None, is_old);
        assert_eq!(read("int32 a", DataType::Int32, int32(-1, 5, true)), Some(ints(-1, 5)));
        assert_eq!(read("int32 a", DataType::UInt32, int32(5, -1, false)), Some(ints(5, u32::MAX.into())));
        assert_eq!(read("int32 a", DataType::UInt32, int32(1, 5, true)), None);
        assert_eq!(read("int32 a", DataType::Int8, int32(1, 300, false)), None);
        assert_eq!(read("int32 a", DataType::Date32, int32(-i32::MAX, 5, false)), None);
        assert_eq!(read("double a", DataType::Float64, Statistics::double(Some(1.0), Some(2.0), None, None, false)), None);
        let nanos = Statistics::int64(Some(-1), Some(1001), None, None, false);
        assert_eq!(read("int64 a", DataType::Timestamp(TimeUnit::Nanosecond, None), nanos), Some(ints(-1, 2)));
    }

    #[test]
    fn a_text_that_may_be_cut_is_rounded_up() {
        let read_texts = |is_old: bool, is_exact: bool| {
            let values = ValueStatistics::new(Some(ByteArray::from("a")), Some(ByteArray::from("b")), None, None, is_old);
            read("binary a (UTF8)", DataType::Utf8View, Statistics::ByteArray(values.with_max_is_exact(is_exact)))
        };
        assert_eq!(read_texts(false, true), Some(texts("a", "b")));
        assert_eq!(read_texts(false, false), Some(texts("a", "b\u{10FFFF}")));
        assert_eq!(read_texts(true, true), None);
    }

    #[test]
    fn only_conversions_that_keep_the_order_keep_bounds() {
        let to = |bounds: Bounds, from: SqlType, ty: SqlType| converted(&bounds, from, &ColumnDef::new(ColumnId(1), "c", ty));
        let cents = SqlType::Numeric { precision: 5, scale: 2 };
        let decimals = (Some(Datum::Decimal(-100)), Some(Datum::Decimal(500)));
        assert_eq!(to(ints(-1, 5), SqlType::Int4, cents), decimals);
        assert_eq!(to(ints(-1, 1000), SqlType::Int4, cents), (None, None));
        assert_eq!(to(decimals, cents, SqlType::Int4), (None, None));
        assert_eq!(to(ints(9, 10), SqlType::Int4, SqlType::Text), (None, None));
        assert_eq!(to(texts("10", "9"), SqlType::Text, SqlType::Int4), (None, None));
        assert_eq!(to(texts("a\tb", "c "), SqlType::Text, SqlType::Char(3)), texts("a", "c "));
    }
}
