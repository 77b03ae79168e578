//! Values of a user's Parquet file as values of a column. They are checked first, since a file may hold what no SQL value is.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, ListArray, StringViewArray, StringViewBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Int64Type, IntervalMonthDayNano, TimeUnit};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder};
use bytes::Buf;
use quire_functions::functions::{as_json, input_text};
use quire_types::json::quoted;
use quire_types::{ColumnDef, SqlType, list_items};

use crate::values::{Arrays, DAY_MICROS, Home, ValueError, coerce};

/// Months, days and milliseconds.
pub(super) const INTERVAL_BYTES: i32 = 12;
const UUID_BYTES: i32 = 16;
/// PostgreSQL's first and last date, in days since 1970.
const DAYS: (i64, i64) = (-2_440_588, 2_145_042_905);

fn unfit(error: impl ToString) -> ValueError {
    ValueError::new("22000", error.to_string())
}

fn strict(values: &dyn Array, to: &DataType) -> Result<ArrayRef, ValueError> {
    cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(unfit)
}

/// Converts as an assignment does. What is nested, and no list for an array, is taken as JSON.
pub(super) fn assigned(values: &ArrayRef, to: &ColumnDef, home: &Home<'_>) -> Result<ArrayRef, ValueError> {
    if let Some((lists, element)) = values.as_list_opt::<i32>().zip(to.ty.element())
        && !matches!(lists.value_type(), DataType::List(_))
    {
        let items = assigned(&list_items(lists), &ColumnDef { ty: element, ..to.clone() }, home)?;
        let field = Arc::new(Field::new_list_field(element.arrow(), true));
        let lists = ListArray::try_new(field, OffsetBuffer::from_lengths(lists.offsets().lengths()), items, lists.nulls().cloned());
        return Ok(Arc::new(Arrays::new(lists.map_err(unfit)?, None).kept()));
    }
    let values = if values.data_type().is_nested() { by_json(values, to.ty, home)? } else { values.clone() };
    let values = scalars(&values, to.ty)?;
    coerce(values.clone(), &Field::new("", values.data_type().clone(), true), to, "", home)
}

/// The values in the Arrow type that Quire has for them.
fn scalars(values: &ArrayRef, to: SqlType) -> Result<ArrayRef, ValueError> {
    match values.data_type() {
        DataType::Null => Ok(values.clone()),
        DataType::Utf8View if values.as_string_view().bytes_iter().any(|text| memchr::memchr(0, text).is_some()) => {
            Err(ValueError::new("22021", "invalid byte sequence for encoding \"UTF8\": 0x00"))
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
        DataType::Duration(_) => strict(&strict(values, &DataType::Duration(TimeUnit::Microsecond))?, &SqlType::Interval.arrow()),
        other => {
            let ty = SqlType::of_arrow(other).ok_or_else(|| ValueError::new("0A000", format!("the type {other} is not supported")))?;
            in_range(strict(values, &ty.arrow())?, ty)
        }
    }
}

fn uuid(mut bytes: &[u8]) -> String {
    format!("{:08x}-{:04x}-{:04x}-{:04x}-{:012x}", bytes.get_u32(), bytes.get_u16(), bytes.get_u16(), bytes.get_u16(), bytes.get_uint(6))
}

/// 22003 or 22008 for a value beyond its type's range. The largest number is infinity, as it is to DuckDB.
fn in_range(values: ArrayRef, ty: SqlType) -> Result<ArrayRef, ValueError> {
    let (range, infinity) = match ty {
        SqlType::Numeric { precision, .. } => {
            let fits = values.as_primitive::<Decimal128Type>().validate_decimal_precision(precision);
            return fits.map(|()| values).map_err(|_| ValueError::new("22003", "numeric field overflow"));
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
        _ => Err(ValueError::new("22008", format!("{} out of range", ty.name()))),
    })?;
    strict(&checked, &ty.arrow())
}

/// What a type's input function takes for nested values.
fn by_json(values: &ArrayRef, to: SqlType, home: &Home<'_>) -> Result<ArrayRef, ValueError> {
    let field = Arc::new(Field::new("", values.data_type().clone(), true));
    let options = EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(AsInSql));
    let mut encoder = make_encoder(&field, values, &options).map_err(unfit)?;
    let mut texts = StringViewBuilder::with_capacity(values.len());
    for row in 0..values.len() {
        texts.append_option(input_text(&encoded(&mut encoder, row), to, home)?);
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

/// Writes scalars as `to_json` does, and maps with keys of any type. The library would make NaN a null, and refuse such maps.
#[derive(Debug)]
struct AsInSql;

/// JSON texts, by row.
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
                as_json(&values, &Field::new("", values.data_type().clone(), true), &Home::new("UTC", 0))?
            }
        };
        Ok(Some(NullableEncoder::new(Box::new(Texts(texts)), values.logical_nulls())))
    }
}
