//! Explicit casts: `CAST(x AS type)`. Assignment casts, which are stricter, are in `coerce`.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Int32Array, ListArray, StringViewArray, StringViewBuilder,
    TimestampMicrosecondArray, new_null_array,
};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, Date32Type, Field, Float32Type, Float64Type, Int32Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use quire_error::sqlstate;
use quire_types::interval::is_infinite_span;
use quire_types::{Figure, RangeOver, SqlType, TypeId, range_bytes, range_column};

use crate::arrays::with_items;
use crate::coerce::{strict, to_int};
use crate::datetime::{DAY_MICROS, Offsets, TimeContext, write_timestamp};
use crate::numeric::parse_decimal;
use crate::ranges::in_zone;
use crate::{
    Arrays, BytesForm, CastKind, ColumnBuilder, VALUE_BYTES_MAX, ValueError, bits, composed, exact, geometry, hstore, json, macaddr, money,
    nested_text, network, timetz, vectors, write_styled,
};

/// A group of types that are cast by the same rules.
#[derive(Clone, Copy, PartialEq)]
enum Family {
    Bool,
    Number,
    Text,
    Date,
    Time,
    Timestamp,
    Interval,
    Bytea,
    Uuid,
    Json,
    Enum(TypeId),
    Composite(TypeId),
    Jsonpath,
    Xml,
    Hstore,
    Ltree,
    Lquery,
    Ltxtquery,
    Tsvector,
    Tsquery,
    Bits,
    Timetz,
    Money,
    Tid,
    Network,
    Macaddr,
    Array,
    Range(RangeOver),
    Figure(Figure),
    Vector,
}

fn family(ty: SqlType) -> Family {
    match ty {
        SqlType::Bool => Family::Bool,
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 | SqlType::Numeric { .. } => Family::Number,
        SqlType::Exact(_) => Family::Number,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Citext => Family::Text,
        SqlType::Name | SqlType::QuotedChar | SqlType::Void => Family::Text,
        SqlType::Oid | SqlType::Reg(_) => Family::Number,
        SqlType::Figure(figure) => Family::Figure(figure),
        SqlType::Date => Family::Date,
        SqlType::Time => Family::Time,
        SqlType::Timestamp | SqlType::Timestamptz => Family::Timestamp,
        SqlType::Interval => Family::Interval,
        SqlType::Bytea => Family::Bytea,
        SqlType::Uuid => Family::Uuid,
        SqlType::Enum(id) => Family::Enum(id),
        SqlType::Composite(id) => Family::Composite(id),
        SqlType::Json | SqlType::Jsonb => Family::Json,
        SqlType::Jsonpath => Family::Jsonpath,
        SqlType::Xml => Family::Xml,
        SqlType::Hstore => Family::Hstore,
        SqlType::Ltree => Family::Ltree,
        SqlType::Lquery => Family::Lquery,
        SqlType::Ltxtquery => Family::Ltxtquery,
        SqlType::Tsvector => Family::Tsvector,
        SqlType::Tsquery => Family::Tsquery,
        SqlType::Timetz => Family::Timetz,
        SqlType::Money => Family::Money,
        SqlType::Tid => Family::Tid,
        SqlType::Bit(_) | SqlType::Varbit(_) => Family::Bits,
        SqlType::Inet | SqlType::Cidr => Family::Network,
        SqlType::Macaddr | SqlType::Macaddr8 => Family::Macaddr,
        SqlType::Array(_) => Family::Array,
        SqlType::Vector(..) => Family::Vector,
        SqlType::Range(over) | SqlType::Multirange(over) => Family::Range(over),
    }
}

/// Whether PostgreSQL has a cast from one type to the other.
pub(crate) fn can_cast(from: SqlType, to: SqlType) -> bool {
    if let (SqlType::Array(from), SqlType::Array(to)) = (from, to) {
        return can_cast(from.ty(), to.ty());
    }
    let (a, b) = (family(from), family(to));
    // A range can be cast to a multirange, but not the reverse.
    a == b && !matches!((from, to), (SqlType::Multirange(_), SqlType::Range(_)))
        || a == Family::Text
        || b == Family::Text
        || vectors::has_cast(from, to)
        || matches!((a, b), (Family::Figure(a), Family::Figure(b)) if geometry::has_cast(a, b))
        || matches!((a, b), (Family::Composite(one), Family::Composite(other)) if one == TypeId::RECORD || other == TypeId::RECORD)
        || matches!(
            (a, b),
            (Family::Date, Family::Timestamp)
                | (Family::Timestamp, Family::Date | Family::Time)
                | (Family::Time, Family::Interval)
                | (Family::Interval, Family::Time)
                | (Family::Hstore, Family::Json)
                | (Family::Time, Family::Timetz)
                | (Family::Timetz, Family::Time)
        )
        || from == SqlType::Timestamptz && to == SqlType::Timetz
        || to == SqlType::Money && becomes_money(from)
        || from == SqlType::Money && matches!(to, SqlType::Numeric { .. } | SqlType::Exact(_))
        || from == SqlType::Jsonb && matches!(b, Family::Number | Family::Bool)
        || matches!((from, to), (SqlType::Bool, SqlType::Int4) | (SqlType::Int4, SqlType::Bool))
        || matches!((from, to), (SqlType::Int4 | SqlType::Int8, SqlType::Bit(_)) | (SqlType::Bit(_), SqlType::Int4 | SqlType::Int8))
}

fn becomes_money(ty: SqlType) -> bool {
    matches!(ty, SqlType::Int4 | SqlType::Int8 | SqlType::Numeric { .. } | SqlType::Exact(_))
}

/// Applies an explicit cast to a column. `time_context` has the session's time zone and output style.
pub fn cast_to(array: &ArrayRef, from: &Field, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let zone = time_context.zone();
    let wanted = to.arrow();
    let mismatch = || {
        let given = SqlType::of_rows(from).or_else(|| SqlType::of_field(from)).map_or_else(|| from.data_type().to_string(), SqlType::name);
        ValueError::new(sqlstate::CANNOT_COERCE, format!("cannot cast type {given} to {}", to.name()))
    };
    if *array.data_type() == DataType::Null {
        return Ok(new_null_array(&wanted, array.len()));
    }
    if let Some(ty) = SqlType::of_rows(from) {
        return if can_cast(ty, to) { from_rows(array, from, to, time_context) } else { Err(mismatch()) };
    }
    let ty = SqlType::of_field(from).ok_or_else(mismatch)?;
    if !can_cast(ty, to) {
        return Err(mismatch());
    }
    let unknown_zone = || ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("time zone \"{zone}\" not recognized"));

    match (family(ty), family(to)) {
        (Family::Text, _) => {
            let text = cast(array, &DataType::Utf8View).map_err(|_| mismatch())?;
            match (ty, to) {
                (SqlType::Char(length), SqlType::Bpchar) => Ok(padded(&text, length)),
                _ => from_text(&text, to, time_context),
            }
        }
        // This cast keeps the XML declaration as it was written, which the output form does not.
        (Family::Xml, Family::Text) => limit_text(cast(array, &DataType::Utf8View).map_err(|_| mismatch())?, to),
        (_, Family::Text) => limit_text(text_of(array, ty, time_context)?, to),
        (Family::Json, _) => from_json(array, ty, to, time_context),
        (Family::Hstore, Family::Json) => hstore_as_json(array, to),
        (Family::Figure(a), Family::Figure(b)) if a != b => {
            let texts = array.as_string_view().iter().map(|value| value.map(|value| geometry::converted(value, a, b)).transpose());
            Ok(Arc::new(texts.collect::<Result<StringViewArray, ValueError>>()?))
        }
        (Family::Vector, _) | (_, Family::Vector) => vectors::cast(array, ty, to),
        (Family::Array, _) => cast_items(array, ty, to, time_context),
        (Family::Bits, Family::Bits) => bits::from_texts(array, to),
        _ if *array.data_type() == wanted && !matches!(to, SqlType::Exact(Some(_)) | SqlType::Oid | SqlType::Reg(_)) => Ok(array.clone()),
        (Family::Money, _) => from_text(&money::plain_texts(array), to, time_context),
        (_, Family::Money) => from_text(&text_of(array, ty, time_context)?, to, time_context),
        (Family::Timetz, _) => Ok(timetz::to_times(array)),
        (_, Family::Timetz) => timetz::from_others(array, time_context),
        (Family::Bits, _) => bits::to_integers(array, to),
        (_, Family::Bits) => Ok(bits::from_integers(array, to)),
        (Family::Network, _) => Ok(network::between(array, to)),
        // Ranges and multiranges have the same stored bytes.
        (Family::Range(_), _) => range_bytes(array).map(|bytes| range_column(to, bytes)).ok_or_else(mismatch),
        (Family::Macaddr, _) => macaddr::between(array, to),
        (Family::Bool, _) => {
            let numbers: Int32Array = array.as_boolean().iter().map(|v| v.map(i32::from)).collect();
            Ok(Arc::new(numbers))
        }
        (_, Family::Bool) => {
            let truths: BooleanArray = array.as_primitive::<Int32Type>().iter().map(|v| v.map(|v| v != 0)).collect();
            Ok(Arc::new(truths))
        }
        (Family::Number, _) if to == SqlType::Int4 && matches!(ty, SqlType::Oid | SqlType::Reg(_)) => {
            Ok(Arc::new(array.as_primitive::<Int64Type>().unary::<_, Int32Type>(|oid| oid as i32)))
        }
        (Family::Number, Family::Number) => number(array, to, &mismatch),
        (Family::Date, Family::Timestamp) => {
            let local =
                midnights(array).ok_or_else(|| ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp"))?;
            if to == SqlType::Timestamp { Ok(local) } else { shift(&local, to, zone, Offsets::checked_utc).ok_or_else(unknown_zone) }
        }
        (Family::Timestamp, Family::Timestamp) if to == SqlType::Timestamptz => {
            shift(array, to, zone, Offsets::checked_utc).ok_or_else(unknown_zone)
        }
        (Family::Timestamp, _) => {
            let local = match ty {
                SqlType::Timestamptz => shift(array, SqlType::Timestamp, zone, Offsets::checked_local).ok_or_else(unknown_zone)?,
                _ => array.clone(),
            };
            Ok(match to {
                SqlType::Date => days(&local),
                SqlType::Time => times(&local),
                _ => local,
            })
        }
        (Family::Time, Family::Interval) => {
            let times = array.as_primitive::<Time64MicrosecondType>();
            let out = times.unary::<_, IntervalMonthDayNanoType>(|micros| IntervalMonthDayNano::new(0, 0, micros * 1000));
            Ok(Arc::new(out))
        }
        (Family::Interval, Family::Time) => {
            let spans = array.as_primitive::<IntervalMonthDayNanoType>();
            if spans.iter().flatten().any(is_infinite_span) {
                return Err(ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "cannot convert infinite interval to time"));
            }
            let day = 86_400_000_000;
            Ok(Arc::new(spans.unary::<_, Time64MicrosecondType>(|span| (span.nanoseconds / 1000).rem_euclid(day))))
        }
        _ => strict(array, &wanted).map_err(|_| mismatch()),
    }
}

/// Casts a column of struct rows, or of arrays of such rows, to a composite type, an array type or text.
fn from_rows(array: &ArrayRef, from: &Field, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    match (to, array.data_type()) {
        (SqlType::Composite(TypeId::RECORD), _) => Ok(array.clone()),
        (SqlType::Composite(id), _) => composed(array, from, id, CastKind::Cast, time_context),
        (SqlType::Array(item), DataType::List(field)) => {
            let arrays = Arrays::of(array.as_list());
            let lists = &arrays.lists;
            let items = from_rows(lists.values(), field, item.ty(), time_context)?;
            let field = Arc::new(Field::new("item", items.data_type().clone(), true));
            let made = ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned());
            let made = made.map_err(|error| ValueError::new(sqlstate::CANNOT_COERCE, error.to_string()))?;
            Ok(Arc::new(arrays.with_lists(made).into_stored()))
        }
        _ => limit_text(nested_text(array, from, time_context)?, to),
    }
}

/// Casts between `json` and `jsonb`, or from a `jsonb` number or boolean to a scalar type.
fn from_json(array: &ArrayRef, from: SqlType, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    if from == to || to == SqlType::Json {
        return Ok(array.clone());
    }
    if to == SqlType::Jsonb {
        return from_text(array, to, time_context);
    }
    let wanted = if to == SqlType::Bool { json::Kind::Bool } else { json::Kind::Number };
    let mut text = StringViewBuilder::with_capacity(array.len());
    for value in array.as_string_view() {
        match value.map(|value| (json::kind(value), value)) {
            // As in PostgreSQL 15, a JSON null cannot be cast.
            Some((kind, value)) if kind == wanted => text.append_value(value),
            Some((kind, _)) => {
                return Err(ValueError::new(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    format!("cannot cast jsonb {} to type {}", kind.in_casts(), to.name()),
                ));
            }
            None => text.append_null(),
        }
    }
    let text: ArrayRef = Arc::new(text.finish());
    match to {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => {
            let exact = from_text(&text, SqlType::NUMERIC, time_context)?;
            number(&exact, to, &|| ValueError::number_out_of_range(to))
        }
        _ => from_text(&text, to, time_context),
    }
}

fn hstore_as_json(array: &ArrayRef, to: SqlType) -> Result<ArrayRef, ValueError> {
    let mut documents = StringViewBuilder::with_capacity(array.len());
    for value in array.as_string_view() {
        let document = value.map(|value| hstore::as_json(value, false));
        documents.append_option(document.map(|text| if to == SqlType::Jsonb { json::canonical(&text) } else { Ok(text) }).transpose()?);
    }
    Ok(Arc::new(documents.finish()))
}

/// Converts dates to timestamps at midnight, keeping the infinities. Returns `None` if a date is out of range for a timestamp.
fn midnights(days: &ArrayRef) -> Option<ArrayRef> {
    let begins = |day: i32| match day {
        i32::MAX => Some(i64::MAX),
        i32::MIN => Some(i64::MIN),
        day => i64::from(day).checked_mul(DAY_MICROS),
    };
    let days = days.as_primitive::<Date32Type>();
    let begun = days.try_unary::<_, TimestampMicrosecondType, ()>(|day| begins(day).ok_or(())).ok()?;
    Some(Arc::new(begun))
}

/// Converts timestamps to their dates, keeping the infinities.
fn days(moments: &ArrayRef) -> ArrayRef {
    let day = |micros: i64| match micros {
        i64::MAX => i32::MAX,
        i64::MIN => i32::MIN,
        // Every timestamp's day fits into a date.
        micros => micros.div_euclid(DAY_MICROS) as i32,
    };
    Arc::new(moments.as_primitive::<TimestampMicrosecondType>().unary::<_, Date32Type>(day))
}

/// Converts every timestamp to or from the local time of a zone. Returns `None` if a conversion fails.
fn shift<'z>(array: &ArrayRef, to: SqlType, zone: &'z str, by: fn(&mut Offsets<'z>, i64) -> Option<i64>) -> Option<ArrayRef> {
    let (mut offsets, nulls) = (Offsets::of(zone), array.nulls());
    let mut values = array.as_primitive::<TimestampMicrosecondType>().values().to_vec();
    for (row, value) in values.iter_mut().enumerate() {
        if nulls.is_none_or(|nulls| nulls.is_valid(row)) {
            *value = by(&mut offsets, *value)?;
        }
    }
    Some(Arc::new(TimestampMicrosecondArray::new(values.into(), nulls.cloned()).with_data_type(to.arrow())))
}

/// Casts a column of arrays by casting each element.
fn cast_items(array: &ArrayRef, from: SqlType, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let (SqlType::Array(item), SqlType::Array(wanted)) = (from, to) else { return Ok(array.clone()) };
    with_items(array, from, |items| cast_to(items, &item.ty().field("", true), wanted.ty(), time_context))
}

fn from_text(text: &ArrayRef, to: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    match to {
        SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar | SqlType::Citext => return Ok(text.clone()),
        SqlType::Varchar(_) | SqlType::Char(_) => return limit_text(text.clone(), to),
        SqlType::Bit(_) | SqlType::Varbit(_) => return bits::from_texts(text, to),
        SqlType::Array(item) if matches!(item.ty(), SqlType::Varchar(Some(_)) | SqlType::Char(_)) || item.ty().is_bits() => {
            let texts = SqlType::Text.array();
            return cast_items(&from_text(text, texts, time_context)?, texts, to, time_context);
        }
        _ => {}
    }
    let mut builder = ColumnBuilder::for_rows(to, text.len());
    for value in text.as_string_view() {
        match value {
            Some(value) => builder.append_text(value, time_context)?,
            None => builder.append_null(),
        }
    }
    Ok(builder.finish())
}

/// Casts a column to text. Unlike the output function, the cast writes a boolean as `true`, not `t`.
pub fn text_of(array: &ArrayRef, ty: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    if let SqlType::Array(_) | SqlType::Composite(_) = ty {
        return nested_text(array, &ty.field("", true), time_context);
    }
    let array =
        in_zone(&cast(array, &ty.arrow()).map_err(|e| ValueError::new(sqlstate::CANNOT_COERCE, e.to_string()))?, time_context.zone());
    if ty.arrow() == DataType::Utf8View {
        return Ok(array);
    }
    if let SqlType::Reg(of) = ty {
        return Ok(time_context.object_names(of, &array));
    }
    let mut text = StringViewBuilder::with_capacity(array.len());
    let mut value = Vec::new();
    for row in 0..array.len() {
        if array.is_null(row) {
            text.append_null();
            continue;
        }
        value.clear();
        // A byte may take up to four characters.
        if ty == SqlType::Bytea && array.as_binary_view().value(row).len() > VALUE_BYTES_MAX / 4 {
            let bytes = array.as_binary_view().value(row);
            let shown = match time_context.style().bytes {
                BytesForm::Hex => 2 + 2 * bytes.len(),
                BytesForm::Escape => bytes.iter().map(|b| if (b' '..=b'~').contains(b) { 1 + usize::from(*b == b'\\') } else { 4 }).sum(),
            };
            if shown > VALUE_BYTES_MAX {
                return Err(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "requested length too large"));
            }
        }
        match ty {
            SqlType::Inet => network::write_whole(array.as_fixed_size_binary().value(row), &mut value),
            SqlType::Bool => value.extend_from_slice(if array.as_boolean().value(row) { b"true" } else { b"false" }),
            SqlType::Timestamptz => {
                let micros = array.as_primitive::<TimestampMicrosecondType>().value(row);
                write_timestamp(micros, Some(time_context.zone()), time_context.style(), &mut value);
            }
            _ => write_styled(&array, row, ty, time_context.style(), &mut value),
        }
        text.append_value(String::from_utf8_lossy(&value));
    }
    Ok(Arc::new(text.finish()))
}

/// Appends to each value of a `char(length)` the trailing blanks that it is stored without.
fn padded(texts: &ArrayRef, length: u32) -> ArrayRef {
    let pad = |text: &str| text.to_string() + &" ".repeat((length as usize).saturating_sub(text.chars().count()));
    Arc::new(texts.as_string_view().iter().map(|text| text.map(pad)).collect::<StringViewArray>())
}

/// Truncates texts to the length of the type `to`, as an explicit cast does. An assignment would fail instead.
fn limit_text(text: ArrayRef, to: SqlType) -> Result<ArrayRef, ValueError> {
    let (length, blanks) = match to {
        SqlType::Name | SqlType::QuotedChar => return from_text(&text, to, &TimeContext::unknown()),
        SqlType::Varchar(Some(n)) => (n as usize, true),
        SqlType::Char(n) => (n as usize, false),
        _ => return Ok(text),
    };
    let mut out = StringViewBuilder::with_capacity(text.len());
    for value in text.as_string_view() {
        let Some(value) = value else {
            out.append_null();
            continue;
        };
        let end = value.char_indices().nth(length).map_or(value.len(), |(at, _)| at);
        let kept = &value[..end];
        out.append_value(if blanks { kept } else { kept.trim_end_matches(' ') });
    }
    Ok(Arc::new(out.finish()))
}

fn number(array: &ArrayRef, to: SqlType, mismatch: &dyn Fn() -> ValueError) -> Result<ArrayRef, ValueError> {
    let wanted = to.arrow();
    if let SqlType::Exact(digits) = to {
        return exact::from_numbers(array, digits).ok_or_else(mismatch)?;
    }
    if let Some(values) = array.as_binary_opt::<i64>() {
        return exact::to_numbers(values, to);
    }
    match to {
        SqlType::Oid | SqlType::Reg(_) => to_oid(array, mismatch),
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => to_int(array.clone(), to, mismatch),
        SqlType::Numeric { precision, scale } => match array.data_type() {
            // A float has 15 or 6 significant digits. Further digits are artifacts of its binary form.
            DataType::Float64 => {
                decimals(array.as_primitive::<Float64Type>().iter().map(|v| v.map(|v| format!("{v:.14e}"))), precision, scale)
            }
            DataType::Float32 => {
                decimals(array.as_primitive::<Float32Type>().iter().map(|v| v.map(|v| format!("{v:.5e}"))), precision, scale)
            }
            _ => strict(array, &wanted).map_err(|_| ValueError::numeric_overflow(precision, scale)),
        },
        SqlType::Float4 => to_float4(array),
        _ => strict(array, &wanted).map_err(|_| ValueError::number_out_of_range(to)),
    }
}

/// Casts numbers to `real`. Fails with 22003 on overflow or underflow.
pub(crate) fn to_float4(array: &ArrayRef) -> Result<ArrayRef, ValueError> {
    let out_of_range = |_| ValueError::number_out_of_range(SqlType::Float4);
    let out = strict(array, &DataType::Float32).map_err(out_of_range)?;
    let wide = strict(array, &DataType::Float64).map_err(out_of_range)?;
    for (out, wide) in out.as_primitive::<Float32Type>().iter().zip(wide.as_primitive::<Float64Type>()) {
        let (Some(out), Some(wide)) = (out, wide) else { continue };
        if out.is_infinite() && wide.is_finite() {
            return Err(ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
        }
        if out == 0.0 && wide != 0.0 {
            return Err(ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"));
        }
    }
    Ok(out)
}

/// Casts integers to `oid`. A negative 32-bit integer becomes the OID with the same bits.
pub(crate) fn to_oid(array: &ArrayRef, mismatch: &dyn Fn() -> ValueError) -> Result<ArrayRef, ValueError> {
    if !array.data_type().is_integer() {
        return Err(mismatch());
    }
    let is_wide = *array.data_type() == DataType::Int64;
    let wide = cast(array, &DataType::Int64).map_err(|_| mismatch())?;
    let oids = wide.as_primitive::<Int64Type>().try_unary::<_, Int64Type, ValueError>(|number| match u32::try_from(number) {
        Ok(oid) => Ok(oid.into()),
        Err(_) if !is_wide => Ok(i64::from(number as u32)),
        Err(_) => Err(ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "OID out of range")),
    })?;
    Ok(Arc::new(oids))
}

fn decimals(texts: impl Iterator<Item = Option<String>>, precision: u8, scale: i8) -> Result<ArrayRef, ValueError> {
    let values = texts.map(|t| t.map(|t| parse_decimal(t.as_bytes(), precision, scale)).transpose());
    let values: Decimal128Array = values.collect::<Result<Vec<_>, _>>()?.into();
    let ty = SqlType::Numeric { precision, scale };
    Ok(Arc::new(values.with_data_type(ty.arrow())))
}

/// Extracts the time of day from timestamps. An infinite timestamp gives NULL.
fn times(moments: &ArrayRef) -> ArrayRef {
    let time = |micros: i64| (!matches!(micros, i64::MIN | i64::MAX)).then_some(micros.rem_euclid(DAY_MICROS));
    Arc::new(moments.as_primitive::<TimestampMicrosecondType>().unary_opt::<_, Time64MicrosecondType>(time))
}
