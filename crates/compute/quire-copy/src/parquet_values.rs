//! Converts the values of a user's Parquet file to a column's type. They are validated first, since a file may contain values that SQL does
//! not allow.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, ListArray, StringViewArray, StringViewBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{CastOptions, cast_with_options, take};
use arrow::datatypes::{
    DataType, Date32Type, Decimal64Type, Decimal128Type, Field, FieldRef, Int32Type, Int64Type, IntervalMonthDayNano, TimeUnit,
};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder};
use bytes::Buf;
use quire_error::sqlstate;
use quire_files::footers::INTERVAL_BYTES;
use quire_functions::functions::{as_json, input_text};
use quire_types::json::quoted;
use quire_types::{ColumnDef, SqlType, list_items};
use quire_values::{Arrays, DAY_MICROS, TimeContext, ValueError, coerce};

const UUID_BYTES: i32 = 16;
/// PostgreSQL's first and last date, in days since 1970.
const DAYS: (i64, i64) = (-2_440_588, 2_145_042_905);

fn unfit(error: impl ToString) -> ValueError {
    ValueError::new(sqlstate::DATA_EXCEPTION, error.to_string())
}

fn strict(values: &dyn Array, to: &DataType) -> Result<ArrayRef, ValueError> {
    cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(unfit)
}

/// Converts Parquet values to a column's type as an assignment does. Nested values other than lists for an array or vector column are
/// converted through JSON.
pub fn assigned(values: &ArrayRef, to: &ColumnDef, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    if let Some(coded) = values.as_dictionary_opt::<Int32Type>() {
        // A dictionary entry that the column rejects is an error only if a row uses it, which the conversion of all rows finds out.
        if (1..values.len()).contains(&coded.values().len())
            && to.ty.arrow() == DataType::Utf8View
            && let Ok(entries) = assigned(coded.values(), to, time_context)
        {
            return take(&entries, coded.keys(), None).map_err(unfit);
        }
        return assigned(&take(coded.values(), coded.keys(), None).map_err(unfit)?, to, time_context);
    }
    if let Some((lists, element)) = values.as_list_opt::<i32>().zip(to.ty.element())
        && (matches!(element, SqlType::Vector(..)) || !matches!(lists.value_type(), DataType::List(_)))
    {
        let items = assigned(&list_items(lists), &ColumnDef { ty: element, ..to.clone() }, time_context)?;
        let field = Arc::new(Field::new_list_field(element.arrow(), true));
        let lists = ListArray::try_new(field, OffsetBuffer::from_lengths(lists.offsets().lengths()), items, lists.nulls().cloned());
        return Ok(Arc::new(Arrays::new(lists.map_err(unfit)?, None).into_stored()));
    }
    if let (SqlType::Vector(..), DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)) =
        (to.ty, values.data_type())
        && item.data_type().is_numeric()
    {
        let ty = SqlType::Float4.array();
        let lists = Arrays::new(strict(values, &ty.arrow())?.as_list::<i32>().clone(), None).into_stored();
        return coerce(Arc::new(lists), &ty.field("", true), to, "", time_context);
    }
    let values = if values.data_type().is_nested() { by_json(values, to.ty, time_context)? } else { values.clone() };
    let values = scalars(&values, to.ty)?;
    if values.as_string_view_opt().is_some_and(|texts| fit_as_they_are(texts, to.ty)) {
        return Ok(values);
    }
    coerce(values.clone(), &Field::new("", values.data_type().clone(), true), to, "", time_context)
}

/// Whether texts without zero bytes fit a `char(n)` or `varchar(n)` without any trimming.
fn fit_as_they_are(texts: &StringViewArray, ty: SqlType) -> bool {
    match ty {
        SqlType::Varchar(Some(length)) => texts.lengths().all(|bytes| bytes <= length),
        SqlType::Char(length) => texts.bytes_iter().all(|text| text.len() <= length as usize && !matches!(text, [.., b' '])),
        _ => false,
    }
}

fn all_within<T: Copy + Into<i64>>(numbers: &[T], range: RangeInclusive<i64>) -> bool {
    let (least, greatest) = range.into_inner();
    let mut is_outside = false;
    for number in numbers {
        let number: i64 = (*number).into();
        is_outside |= (number < least) | (number > greatest);
    }
    !is_outside
}

/// Validates scalar Parquet values, and converts them to the Arrow type that Quire uses for them.
fn scalars(values: &ArrayRef, to: SqlType) -> Result<ArrayRef, ValueError> {
    match values.data_type() {
        DataType::Null => Ok(values.clone()),
        DataType::LargeUtf8 => {
            let texts = strict(values, &DataType::Utf8View)?;
            if memchr::memchr(0, values.as_string::<i64>().value_data()).is_none() { Ok(texts) } else { scalars(&texts, to) }
        }
        DataType::Date32 if all_within(&values.as_primitive::<Date32Type>().values()[..], DAYS.0..=DAYS.1) => Ok(values.clone()),
        DataType::Decimal64(precision, scale @ 0..) => {
            let narrow = values.as_primitive::<Decimal64Type>();
            let wide = narrow.unary::<_, Decimal128Type>(i128::from).with_precision_and_scale(*precision, *scale).map_err(unfit)?;
            let (wide, greatest): (ArrayRef, i64) = (Arc::new(wide), 10i64.saturating_pow(u32::from(*precision)) - 1);
            if all_within(&narrow.values()[..], -greatest..=greatest) { Ok(wide) } else { scalars(&wide, to) }
        }
        DataType::Utf8View if values.as_string_view().bytes_iter().any(|text| memchr::memchr(0, text).is_some()) => {
            Err(ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"))
        }
        DataType::FixedSizeBinary(UUID_BYTES) if to != SqlType::Bytea => {
            Ok(Arc::new(values.as_fixed_size_binary().iter().map(|bytes| bytes.map(uuid)).collect::<StringViewArray>()))
        }
        DataType::FixedSizeBinary(INTERVAL_BYTES) if to != SqlType::Bytea => {
            let interval = |mut bytes: &[u8]| {
                IntervalMonthDayNano::new(bytes.get_i32_le(), bytes.get_i32_le(), i64::from(bytes.get_u32_le()) * 1_000_000)
            };
            Ok(Arc::new(values.as_fixed_size_binary().iter().map(|bytes| bytes.map(interval)).collect::<IntervalMonthDayNanoArray>()))
        }
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            let bytes = strict(values, &DataType::BinaryView)?;
            // Polars writes a UUID as plain bytes.
            let each = || bytes.as_binary_view().iter();
            if to == SqlType::Uuid && each().flatten().all(|bytes| bytes.len() == UUID_BYTES as usize) {
                return Ok(Arc::new(each().map(|bytes| bytes.map(uuid)).collect::<StringViewArray>()));
            }
            // Older writers do not mark texts.
            if to == SqlType::Bytea { Ok(bytes) } else { scalars(&strict(&bytes, &DataType::Utf8View)?, to) }
        }
        DataType::Decimal256(..) => strict(values, &DataType::Utf8View),
        // fastparquet stores a duration as a time of day, also one that is negative or longer than a day.
        DataType::Time64(unit) if to == SqlType::Interval => {
            scalars(&strict(&strict(values, &DataType::Int64)?, &DataType::Duration(*unit))?, to)
        }
        DataType::Duration(_) => strict(&strict(values, &DataType::Duration(TimeUnit::Microsecond))?, &SqlType::Interval.arrow()),
        other => {
            let ty = SqlType::of_arrow(other)
                .ok_or_else(|| ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("the type {other} is not supported")))?;
            in_range(strict(values, &ty.arrow())?, ty)
        }
    }
}

fn uuid(mut bytes: &[u8]) -> String {
    format!("{:08x}-{:04x}-{:04x}-{:04x}-{:012x}", bytes.get_u32(), bytes.get_u16(), bytes.get_u16(), bytes.get_u16(), bytes.get_uint(6))
}

/// Fails with 22003 or 22008 for a value beyond its type's range. The largest date or timestamp means infinity, as in DuckDB.
fn in_range(values: ArrayRef, ty: SqlType) -> Result<ArrayRef, ValueError> {
    let (range, infinity) = match ty {
        SqlType::Numeric { precision, .. } => {
            let fits = values.as_primitive::<Decimal128Type>().validate_decimal_precision(precision);
            return fits.map(|()| values).map_err(|_| ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow"));
        }
        SqlType::Date => (DAYS.0..=DAYS.1, Some(i64::from(i32::MAX))),
        SqlType::Timestamp | SqlType::Timestamptz => (DAYS.0 * DAY_MICROS..=i64::MAX, Some(i64::MAX)),
        SqlType::Time => (0..=DAY_MICROS, None),
        _ => return Ok(values),
    };
    let numbers = strict(&values, &DataType::Int64)?;
    let checked = numbers.as_primitive::<Int64Type>().try_unary::<_, Int64Type, _>(|number| match infinity {
        _ if range.contains(&number) || infinity == Some(number) => Ok(number),
        Some(infinity) if number <= -infinity => Ok(-infinity - 1),
        _ => Err(ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("{} out of range", ty.name()))),
    })?;
    strict(&checked, &ty.arrow())
}

/// Converts nested values, through JSON, to the text that the input function of the type `to` accepts.
fn by_json(values: &ArrayRef, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let field = Arc::new(Field::new("", values.data_type().clone(), true));
    let options = EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(AsInSql));
    let mut encoder = make_encoder(&field, values, &options).map_err(unfit)?;
    let mut texts = StringViewBuilder::with_capacity(values.len());
    for row in 0..values.len() {
        texts.append_option(input_text(&encoded(&mut encoder, row), to, time_context)?);
    }
    Ok(Arc::new(texts.finish()))
}

fn encoded(encoder: &mut NullableEncoder<'_>, row: usize) -> String {
    let mut json = vec![];
    if encoder.is_null(row) {
        json.extend(b"null")
    } else {
        encoder.encode(row, &mut json)
    }
    String::from_utf8_lossy(&json).into_owned()
}

/// A JSON encoder factory that writes scalars as `to_json` does, and maps with keys of any type. Arrow's own would make NaN a null, and
/// reject such maps.
#[derive(Debug)]
struct AsInSql;

/// A JSON encoder that returns a precomputed text for each row.
struct Texts(Vec<Option<String>>);

impl Encoder for Texts {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        out.extend(self.0[row].as_deref().unwrap_or("null").as_bytes());
    }
}

impl EncoderFactory for AsInSql {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        values: &'a dyn Array,
        options: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let texts = match values.data_type() {
            DataType::Map(..) => {
                let maps = values.as_map();
                let (mut keys, mut items) = (make_encoder(field, maps.keys(), options)?, make_encoder(field, maps.values(), options)?);
                let mut member = |at: i32| {
                    let key = encoded(&mut keys, at as usize);
                    format!("{}:{}", if key.starts_with('"') { key } else { quoted(&key) }, encoded(&mut items, at as usize))
                };
                maps.offsets()
                    .windows(2)
                    .map(|ends| Some(format!("{{{}}}", (ends[0]..ends[1]).map(&mut member).collect::<Vec<_>>().join(","))))
                    .collect()
            }
            nested if nested.is_nested() => return Ok(None),
            scalar => {
                let to =
                    if matches!(scalar, DataType::FixedSizeBinary(UUID_BYTES | INTERVAL_BYTES)) { SqlType::Text } else { SqlType::Bytea };
                let values = scalars(&values.slice(0, values.len()), to).map_err(|error| ArrowError::JsonError(error.message))?;
                as_json(&values, &Field::new("", values.data_type().clone(), true), &TimeContext::new("UTC", 0))?
            }
        };
        Ok(Some(NullableEncoder::new(Box::new(Texts(texts)), values.logical_nulls())))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{Decimal64Array, DictionaryArray, Int32Array, LargeStringArray, Time64MicrosecondArray};
    use quire_types::ColumnId;

    use super::*;

    fn read(values: ArrayRef, ty: SqlType) -> Result<ArrayRef, &'static str> {
        assigned(&values, &ColumnDef::new(ColumnId(1), "c", ty), &TimeContext::unknown()).map_err(|error| error.code)
    }

    #[test]
    fn only_the_entries_that_rows_have_are_refused() {
        let coded = |second: &str, code: i32| {
            let codes = Int32Array::from(vec![Some(0), None, Some(code)]);
            read(Arc::new(DictionaryArray::new(codes, Arc::new(LargeStringArray::from(vec!["a ", second])))), SqlType::Char(2))
        };
        let texts = |last: &str| -> ArrayRef { Arc::new(StringViewArray::from(vec![Some("a"), None, Some(last)])) };
        assert_eq!(coded("éé", 1), Ok(texts("éé")));
        assert_eq!(coded("abc", 0), Ok(texts("a")));
        assert_eq!(coded("abc", 1), Err(sqlstate::STRING_DATA_RIGHT_TRUNCATION));
        assert_eq!(coded("\0", 1), Err(sqlstate::CHARACTER_NOT_IN_REPERTOIRE));
    }

    #[test]
    fn a_time_of_any_length_is_an_interval() {
        let times: ArrayRef = Arc::new(Time64MicrosecondArray::from(vec![2 * DAY_MICROS, -1]));
        assert_eq!(read(times.clone(), SqlType::Interval).unwrap().data_type(), &SqlType::Interval.arrow());
        assert_eq!(read(times, SqlType::Time), Err(sqlstate::DATETIME_FIELD_OVERFLOW));
    }

    #[test]
    fn narrow_decimals_keep_to_their_precision() {
        let ty = SqlType::Numeric { precision: 3, scale: 1 };
        let narrow = |value: i64| read(Arc::new(Decimal64Array::from(vec![value]).with_precision_and_scale(3, 1).unwrap()), ty);
        assert_eq!(narrow(-999).unwrap().as_primitive::<Decimal128Type>().value(0), -999);
        assert_eq!(narrow(-1000), Err(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE));
    }
}
