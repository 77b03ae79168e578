//! Builds Arrow columns from values in text or binary format.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{
    ArrayBuilder, ArrayRef, BinaryViewBuilder, BooleanBuilder, Date32Builder, Decimal128Builder, FixedSizeBinaryBuilder, Float32Builder,
    Float64Builder, Int16Builder, Int32Builder, Int64Builder, IntervalMonthDayNanoBuilder, LargeBinaryBuilder, StringViewBuilder,
    Time64MicrosecondBuilder, TimestampMicrosecondBuilder,
};
use quire_error::sqlstate;
use quire_types::{
    CIDR_BYTES, INET_BYTES, MACADDR_BYTES, MACADDR8_BYTES, MONEY_BYTES, RangeOver, SqlType, TID_BYTES, TIMETZ_BYTES, range_column,
};

use crate::arrays::ArraysBuilder;
use crate::binary::{exactly, numeric_text, read_date, read_interval, read_time, read_timestamp};
use crate::datetime::{TimeContext, parse_date, parse_time, parse_timestamp};
use crate::interval::parse_interval;
use crate::numeral_forms::in_plain_digits;
use crate::numeric::{IntegerOverflow, parse_decimal, parse_float, parse_int};
use crate::ranges::{self, Span};
use crate::{ValueError, bits, exact, geometry, hstore, json, ltree, money, network, records, text_search, tid, timetz, trimmed, vectors};

mod fields;
pub use fields::FieldRange;

/// The initial capacity of a column builder whose number of rows is unknown.
const ROWS: usize = 1024;
/// The size of the data blocks of a text column with many rows.
const TEXT_BLOCK_BYTES: u32 = 1 << 20;
const SHORT_TEXT_BLOCK_BYTES: u32 = 8 << 10;

/// Builds one Arrow column from values in PostgreSQL's text or binary format.
pub struct ColumnBuilder {
    ty: SqlType,
    inner: Inner,
    /// The bytes of variable-length values appended so far.
    long_bytes: usize,
}

enum Inner {
    Bool(BooleanBuilder),
    Int2(Int16Builder),
    Int4(Int32Builder),
    Int8(Int64Builder),
    Float4(Float32Builder),
    Float8(Float64Builder),
    Numeric(Decimal128Builder),
    Text(StringViewBuilder),
    /// A builder for `bytea` and the vector types.
    Bytea(BinaryViewBuilder),
    Date(Date32Builder),
    Time(Time64MicrosecondBuilder),
    Timestamp(TimestampMicrosecondBuilder),
    Interval(IntervalMonthDayNanoBuilder),
    /// A builder for fixed-size binary values: network addresses, `timetz`, `money` and `tid`.
    Fixed(FixedSizeBinaryBuilder),
    Array(ArraysBuilder),
    Exact(LargeBinaryBuilder),
    Ranges(RangeOver, LargeBinaryBuilder),
}

impl ColumnBuilder {
    /// Creates a column builder for an unknown, possibly large number of rows.
    pub fn new(ty: SqlType) -> ColumnBuilder {
        ColumnBuilder::for_rows(ty, ROWS)
    }

    /// Creates a column builder with capacity for about `rows` rows.
    pub fn for_rows(ty: SqlType, rows: usize) -> ColumnBuilder {
        // One value gets a block of its own size.
        let block = match rows {
            0 | 1 => 1,
            rows if rows < ROWS => SHORT_TEXT_BLOCK_BYTES,
            _ => TEXT_BLOCK_BYTES,
        };
        let inner = match ty {
            SqlType::Bool => Inner::Bool(BooleanBuilder::with_capacity(rows)),
            SqlType::Int2 => Inner::Int2(Int16Builder::with_capacity(rows)),
            SqlType::Int4 => Inner::Int4(Int32Builder::with_capacity(rows)),
            SqlType::Int8 | SqlType::Oid | SqlType::Reg(_) => Inner::Int8(Int64Builder::with_capacity(rows)),
            SqlType::Float4 => Inner::Float4(Float32Builder::with_capacity(rows)),
            SqlType::Float8 => Inner::Float8(Float64Builder::with_capacity(rows)),
            SqlType::Numeric { .. } => Inner::Numeric(Decimal128Builder::with_capacity(rows).with_data_type(ty.arrow())),
            SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Bpchar
            | SqlType::Uuid
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::Jsonpath
            | SqlType::Xml
            | SqlType::Citext
            | SqlType::Hstore
            | SqlType::Ltree
            | SqlType::Lquery
            | SqlType::Ltxtquery
            | SqlType::Tsvector
            | SqlType::Tsquery
            | SqlType::Bit(_)
            | SqlType::Varbit(_)
            | SqlType::Figure(_)
            | SqlType::Name
            | SqlType::QuotedChar
            | SqlType::Void
            | SqlType::Enum(_)
            | SqlType::Composite(_) => Inner::Text(StringViewBuilder::with_capacity(rows).with_fixed_block_size(block)),
            SqlType::Bytea | SqlType::Vector(..) => Inner::Bytea(BinaryViewBuilder::with_capacity(rows).with_fixed_block_size(block)),
            SqlType::Date => Inner::Date(Date32Builder::with_capacity(rows)),
            SqlType::Time => Inner::Time(Time64MicrosecondBuilder::with_capacity(rows)),
            SqlType::Timestamp => Inner::Timestamp(TimestampMicrosecondBuilder::with_capacity(rows)),
            SqlType::Timestamptz => Inner::Timestamp(TimestampMicrosecondBuilder::with_capacity(rows).with_timezone("UTC")),
            SqlType::Interval => Inner::Interval(IntervalMonthDayNanoBuilder::with_capacity(rows)),
            SqlType::Inet => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, INET_BYTES)),
            SqlType::Cidr => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, CIDR_BYTES)),
            SqlType::Macaddr => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, MACADDR_BYTES)),
            SqlType::Macaddr8 => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, MACADDR8_BYTES)),
            SqlType::Timetz => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, TIMETZ_BYTES)),
            SqlType::Money => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, MONEY_BYTES)),
            SqlType::Tid => Inner::Fixed(FixedSizeBinaryBuilder::with_capacity(rows, TID_BYTES)),
            SqlType::Array(element) => Inner::Array(ArraysBuilder::for_rows(element.ty(), rows)),
            SqlType::Exact(_) => Inner::Exact(LargeBinaryBuilder::with_capacity(rows, 0)),
            SqlType::Range(over) | SqlType::Multirange(over) => Inner::Ranges(over, LargeBinaryBuilder::with_capacity(rows, 0)),
        };
        ColumnBuilder { ty, inner, long_bytes: 0 }
    }

    /// Appends NULL to the column.
    pub fn append_null(&mut self) {
        match &mut self.inner {
            Inner::Bool(b) => b.append_null(),
            Inner::Int2(b) => b.append_null(),
            Inner::Int4(b) => b.append_null(),
            Inner::Int8(b) => b.append_null(),
            Inner::Float4(b) => b.append_null(),
            Inner::Float8(b) => b.append_null(),
            Inner::Numeric(b) => b.append_null(),
            Inner::Text(b) => b.append_null(),
            Inner::Bytea(b) => b.append_null(),
            Inner::Date(b) => b.append_null(),
            Inner::Time(b) => b.append_null(),
            Inner::Timestamp(b) => b.append_null(),
            Inner::Interval(b) => b.append_null(),
            Inner::Fixed(b) => b.append_null(),
            Inner::Array(b) => b.append_null(),
            Inner::Exact(b) | Inner::Ranges(_, b) => b.append_null(),
        }
    }

    /// Parses a text with the input function of the column's type, and appends the value.
    pub fn append_text(&mut self, text: &str, time_context: &TimeContext<'_>) -> Result<(), ValueError> {
        let ty = self.ty;
        match &mut self.inner {
            Inner::Bool(b) => b.append_value(parse_bool(text)?),
            Inner::Int2(b) => b.append_value(int(ty, text)?.try_into().map_err(|_| ValueError::out_of_range(ty, text))?),
            Inner::Int4(b) => b.append_value(int(ty, text)?.try_into().map_err(|_| ValueError::out_of_range(ty, text))?),
            Inner::Int8(b) if ty == SqlType::Oid => b.append_value(oid(text)?),
            Inner::Int8(b) if let SqlType::Reg(of) = ty => b.append_value(time_context.object_oid(of, text)?),
            Inner::Int8(b) => b.append_value(int(ty, text)?),
            Inner::Float4(b) => b.append_value(parse_float(text, ty, f32::NAN)?),
            Inner::Float8(b) => b.append_value(parse_float(text, ty, f64::NAN)?),
            Inner::Numeric(b) => {
                let SqlType::Numeric { precision, scale } = ty else { unreachable!("the builder was made for a numeric") };
                b.append_value(parse_decimal(text.as_bytes(), precision, scale)?);
            }
            Inner::Text(b) => {
                if let SqlType::Enum(id) = ty {
                    time_context.check_label(id, text)?;
                }
                let kept = match ty {
                    SqlType::Composite(id) => records::stored_from_text(id, text, time_context)?.into(),
                    _ => stored_text(ty, text)?,
                };
                self.long_bytes += kept.len();
                b.append_value(kept);
            }
            Inner::Bytea(b) => {
                let bytes = match ty {
                    SqlType::Vector(kind, declared) => vectors::parse(kind, text, declared)?,
                    _ => parse_bytea(text)?,
                };
                self.long_bytes += bytes.len();
                b.append_value(bytes);
            }
            Inner::Date(b) => b.append_value(parse_date(text, time_context)?),
            Inner::Time(b) => b.append_value(parse_time(text, time_context)?),
            Inner::Timestamp(b) => b.append_value(parse_timestamp(text, ty, time_context)?),
            Inner::Interval(b) => b.append_value(parse_interval(text, None, time_context)?),
            Inner::Fixed(_) if ty == SqlType::Timetz => self.append_fixed(&timetz::read(text, time_context)?.to_bytes()),
            Inner::Fixed(_) if ty == SqlType::Money => self.append_fixed(&money::to_bytes(money::read(text)?)),
            Inner::Fixed(_) if ty == SqlType::Tid => self.append_fixed(&tid::read(text)?),
            Inner::Fixed(_) => self.append_fixed(&network::stored_text(ty, text)?),
            Inner::Array(b) => {
                b.append_text(text, time_context)?;
                self.long_bytes = b.bytes();
            }
            Inner::Exact(_) => self.append_exact(text.as_bytes())?,
            Inner::Ranges(over, _) => {
                let spans = ranges::parse(ty, *over, text, time_context)?;
                self.append_spans(&spans);
            }
        }
        Ok(())
    }

    /// Decodes a value in PostgreSQL's binary format, and appends it to the column.
    pub fn append_binary(&mut self, bytes: &[u8], time_context: &TimeContext<'_>) -> Result<(), ValueError> {
        let ty = self.ty;
        macro_rules! fixed {
            ($t:ty) => {
                <$t>::from_be_bytes(exactly(bytes)?)
            };
        }
        match &mut self.inner {
            Inner::Bool(b) => b.append_value(exactly(bytes)? != [0]),
            Inner::Int2(b) => b.append_value(fixed!(i16)),
            Inner::Int4(b) => b.append_value(fixed!(i32)),
            Inner::Int8(b) if ty != SqlType::Int8 => b.append_value(fixed!(u32).into()),
            Inner::Int8(b) => b.append_value(fixed!(i64)),
            Inner::Float4(b) => b.append_value(Some(fixed!(f32)).filter(|v| !v.is_nan()).unwrap_or(f32::NAN)),
            Inner::Float8(b) => b.append_value(Some(fixed!(f64)).filter(|v| !v.is_nan()).unwrap_or(f64::NAN)),
            Inner::Numeric(b) => {
                let SqlType::Numeric { precision, scale } = ty else { unreachable!("the builder was made for a numeric") };
                let text = numeric_text(bytes)?;
                b.append_value(parse_decimal(text.as_bytes(), precision, scale)?);
            }
            Inner::Text(b) if ty == SqlType::Uuid => {
                b.append_value(uuid::Uuid::from_bytes(exactly(bytes)?).hyphenated().to_string());
            }
            Inner::Text(b) if ty.is_document() && !matches!(ty, SqlType::Json | SqlType::Xml) && !has_version(ty) => {
                let kept = match ty {
                    SqlType::Hstore => hstore::read_binary(bytes)?,
                    SqlType::Tsvector | SqlType::Tsquery => text_search::read_binary(bytes, ty)?,
                    SqlType::Figure(figure) => geometry::read_binary(bytes, figure)?,
                    _ => bits::read_binary(bytes, ty)?,
                };
                self.long_bytes += kept.len();
                b.append_value(kept);
            }
            Inner::Text(b) => {
                let kept = text_of_binary(ty, bytes, time_context)?;
                self.long_bytes += kept.len();
                b.append_value(kept);
            }
            Inner::Bytea(b) if let SqlType::Vector(kind, declared) = ty => {
                let stored = vectors::receive(kind, bytes, declared)?;
                self.long_bytes += stored.len();
                b.append_value(stored);
            }
            Inner::Bytea(b) => {
                self.long_bytes += bytes.len();
                b.append_value(bytes);
            }
            Inner::Date(b) => b.append_value(read_date(bytes)?),
            Inner::Time(b) => b.append_value(read_time(bytes)?),
            Inner::Timestamp(b) => b.append_value(read_timestamp(bytes)?),
            Inner::Interval(b) => b.append_value(read_interval(bytes)?),
            Inner::Fixed(_) if ty == SqlType::Timetz => self.append_fixed(&timetz::read_binary(bytes)?.to_bytes()),
            Inner::Fixed(_) if ty == SqlType::Money => self.append_fixed(&money::to_bytes(money::read_binary(bytes)?)),
            Inner::Fixed(_) if ty == SqlType::Tid => self.append_fixed(&tid::read_binary(bytes)?),
            Inner::Fixed(_) => self.append_fixed(&network::stored_binary(ty, bytes)?),
            Inner::Array(b) => {
                b.append_binary(bytes, time_context)?;
                self.long_bytes = b.bytes();
            }
            Inner::Exact(_) => self.append_exact(numeric_text(bytes)?.as_bytes())?,
            Inner::Ranges(over, _) => {
                let spans = ranges::receive(ty, *over, bytes)?;
                self.append_spans(&spans);
            }
        }
        Ok(())
    }

    /// Appends a fixed-size binary value that is already in its stored form.
    pub(crate) fn append_fixed(&mut self, value: &[u8]) {
        if let Inner::Fixed(b) = &mut self.inner {
            b.append_value(value).expect("an address has as many bytes as its type");
        }
    }

    /// Appends a range or a multirange to the column.
    pub fn append_spans(&mut self, spans: &[Span]) {
        if let Inner::Ranges(over, b) = &mut self.inner {
            let bytes = ranges::write(*over, spans);
            self.long_bytes += bytes.len();
            b.append_value(bytes);
        }
    }

    fn append_exact(&mut self, text: &[u8]) -> Result<(), ValueError> {
        let (Inner::Exact(b), SqlType::Exact(digits)) = (&mut self.inner, self.ty) else {
            unreachable!("the builder was made for numerics with all their digits")
        };
        let mut bytes = vec![];
        exact::parse(text, digits)?.write(&mut bytes)?;
        self.long_bytes += bytes.len();
        b.append_value(bytes);
        Ok(())
    }

    /// Returns the bytes of variable-length values appended so far. Fixed-width values are not included.
    pub fn long_bytes(&self) -> usize {
        self.long_bytes
    }

    /// Returns the finished column, and resets the builder.
    pub fn finish(&mut self) -> ArrayRef {
        self.long_bytes = 0;
        match &mut self.inner {
            Inner::Bool(b) => Arc::new(b.finish()),
            Inner::Int2(b) => Arc::new(b.finish()),
            Inner::Int4(b) => Arc::new(b.finish()),
            Inner::Int8(b) => Arc::new(b.finish()),
            Inner::Float4(b) => Arc::new(b.finish()),
            Inner::Float8(b) => Arc::new(b.finish()),
            Inner::Numeric(b) => Arc::new(b.finish()),
            Inner::Text(b) => Arc::new(b.finish()),
            Inner::Bytea(b) => Arc::new(b.finish()),
            Inner::Date(b) => Arc::new(b.finish()),
            Inner::Time(b) => Arc::new(b.finish()),
            Inner::Timestamp(b) => ArrayBuilder::finish(b),
            Inner::Interval(b) => Arc::new(b.finish()),
            Inner::Fixed(b) => Arc::new(b.finish()),
            Inner::Array(b) => b.finish(),
            Inner::Exact(b) => Arc::new(b.finish()),
            Inner::Ranges(_, b) => range_column(self.ty, b.finish()),
        }
    }
}

/// Parses one value from text, and returns it as a one-row array.
pub fn parse_text(ty: SqlType, text: &str, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let mut builder = ColumnBuilder::for_rows(ty, 1);
    builder.append_text(text, time_context)?;
    Ok(builder.finish())
}

/// Decodes one value from PostgreSQL's binary format, and returns it as a one-row array.
pub fn parse_binary(ty: SqlType, bytes: &[u8], time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
    let mut builder = ColumnBuilder::for_rows(ty, 1);
    builder.append_binary(bytes, time_context)?;
    Ok(builder.finish())
}

/// Validates a value of a type that is stored as text, and returns its stored form.
pub fn normalize_text(ty: SqlType, text: &str) -> Result<String, ValueError> {
    stored_text(ty, text).map(|t| t.to_string())
}

pub(crate) fn invalid_utf8(bytes: &[u8], at: usize) -> ValueError {
    let shown: Vec<String> = bytes[at..].iter().take(1).map(|b| format!("0x{b:02x}")).collect();
    ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")))
}

fn stored_text(ty: SqlType, text: &str) -> Result<Cow<'_, str>, ValueError> {
    if text.as_bytes().contains(&0) {
        return Err(ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"));
    }
    match ty {
        SqlType::Varchar(Some(n)) => limited(ty, text, n).map(Cow::Borrowed),
        SqlType::Char(n) => limited(ty, text.trim_end_matches(' '), n).map(Cow::Borrowed),
        SqlType::Uuid => {
            let braced = text.strip_prefix('{').and_then(|t| t.strip_suffix('}')).unwrap_or(text);
            // A hyphen may follow any group of four digits.
            let groups = braced.split('-').all(|group| !group.is_empty() && group.len() % 4 == 0);
            let plain: String = braced.chars().filter(|c| *c != '-').collect();
            let parsed = uuid::Uuid::try_parse(if groups { &plain } else { braced }).map_err(|_| ValueError::invalid(ty, text))?;
            Ok(Cow::Owned(parsed.hyphenated().to_string()))
        }
        SqlType::Json => Ok(json::check(text).map(|()| Cow::Borrowed(text))?),
        SqlType::Jsonb => Ok(json::canonical(text).map(Cow::Owned)?),
        SqlType::Jsonpath => Ok(json::path_text(text).map(Cow::Owned)?),
        SqlType::Xml => crate::xml::check(text, crate::xml::Shape::Content).map(|()| Cow::Borrowed(text)),
        SqlType::Hstore => hstore::canonical(text).map(Cow::Owned),
        SqlType::Ltree => Ok(ltree::check_path(text).map(|()| Cow::Borrowed(text))?),
        SqlType::Lquery => Ok(Cow::Owned(ltree::Pattern::parse(text)?.to_string())),
        SqlType::Ltxtquery => Ok(Cow::Owned(ltree::Condition::parse(text)?.to_string())),
        SqlType::Tsvector | SqlType::Tsquery => text_search::canonical(text, ty).map(Cow::Owned),
        SqlType::Figure(figure) => geometry::canonical(text, figure).map(Cow::Owned),
        SqlType::Name => Ok(Cow::Borrowed(cut_name(text))),
        SqlType::QuotedChar => Ok(one_byte(text)),
        SqlType::Bit(_) | SqlType::Varbit(_) => bits::read(text, ty).map(Cow::Owned),
        _ => Ok(Cow::Borrowed(text)),
    }
}

/// Decodes the binary form of a text-based or composite value into its stored text.
fn text_of_binary<'a>(ty: SqlType, bytes: &'a [u8], time_context: &TimeContext<'_>) -> Result<Cow<'a, str>, ValueError> {
    if let SqlType::Composite(id) = ty {
        return records::stored_from_binary(id, bytes, time_context).map(Into::into);
    }
    let bytes = versioned(ty, bytes)?;
    let text = std::str::from_utf8(bytes).map_err(|e| invalid_utf8(bytes, e.valid_up_to()))?;
    if let SqlType::Enum(id) = ty {
        time_context.check_label(id, text)?;
    }
    stored_text(ty, text)
}

fn has_version(ty: SqlType) -> bool {
    matches!(ty, SqlType::Jsonb | SqlType::Jsonpath | SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery)
}

/// Checks and strips the version byte with which the binary form of some types begins. The only version is 1.
fn versioned(ty: SqlType, bytes: &[u8]) -> Result<&[u8], ValueError> {
    if !has_version(ty) {
        return Ok(bytes);
    }
    match bytes.split_first() {
        Some((1, text)) => Ok(text),
        Some((version, _)) => Err(ValueError::new(sqlstate::INTERNAL_ERROR, format!("unsupported {} version number {version}", ty.name()))),
        None => Err(ValueError::new(sqlstate::PROTOCOL_VIOLATION, "no data left in message")),
    }
}

/// Parses a `"char"` value: the first character of the text, or an octal escape such as `\101`. An escape of a non-ASCII byte is stored and
/// shown as written.
fn one_byte(text: &str) -> Cow<'_, str> {
    let byte = text.strip_prefix('\\').filter(|digits| digits.len() == 3).and_then(|digits| u8::from_str_radix(digits, 8).ok());
    match byte {
        Some(0) => Cow::Borrowed(""),
        Some(byte) if byte.is_ascii() => Cow::Owned(char::from(byte).to_string()),
        Some(_) => Cow::Borrowed(text),
        None => Cow::Borrowed(&text[..text.chars().next().map_or(0, char::len_utf8)]),
    }
}

/// Limits a text to `n` characters. Excess blanks are removed, and any other excess is an error.
fn limited(ty: SqlType, text: &str, n: u32) -> Result<&str, ValueError> {
    if text.len() <= n as usize {
        return Ok(text);
    }
    match text.char_indices().nth(n as usize) {
        None => Ok(text),
        Some((at, _)) if text[at..].bytes().all(|b| b == b' ') => Ok(&text[..at]),
        Some(_) => Err(ValueError::too_long(ty)),
    }
}

pub(crate) fn int(ty: SqlType, text: &str) -> Result<i64, ValueError> {
    let parsed = match parse_int(text.as_bytes()) {
        Ok(None) if matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => {
            in_plain_digits(text.as_bytes()).map_or(Ok(None), |plain| parse_int(plain.as_bytes()))
        }
        parsed => parsed,
    };
    match parsed {
        Ok(Some(value)) => Ok(value),
        Ok(None) if !begins_out_of_range(ty, text) => Err(ValueError::invalid(ty, text)),
        Ok(None) | Err(IntegerOverflow) => Err(ValueError::out_of_range(ty, text)),
    }
}

/// Whether the leading digits of a text already overflow an integer type. PostgreSQL then reports the overflow, and not the invalid
/// characters that follow.
fn begins_out_of_range(ty: SqlType, text: &str) -> bool {
    let bits = match ty {
        SqlType::Int2 => i16::BITS,
        SqlType::Int4 => i32::BITS,
        SqlType::Int8 => i64::BITS,
        _ => return false,
    };
    let text = text.trim_ascii_start();
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text).bytes().take_while(u8::is_ascii_digit);
    digits.fold(0u64, |value, digit| value.saturating_mul(10).saturating_add((digit - b'0').into())) > 1 << (bits - 1)
}

/// Parses an OID. A negative 32-bit number is accepted as the OID with the same bits.
pub(crate) fn oid(text: &str) -> Result<i64, ValueError> {
    let number = int(SqlType::Oid, text)?;
    let is_signed = i32::try_from(number).is_ok_and(|number| number < 0);
    let number = if is_signed { number + (1 << 32) } else { number };
    u32::try_from(number).map(i64::from).map_err(|_| ValueError::out_of_range(SqlType::Oid, text))
}

/// The maximum length of an identifier in bytes.
const NAME_BYTES_MAX: usize = 63;

/// Truncates an identifier to 63 bytes, at a character boundary.
pub fn cut_name(text: &str) -> &str {
    &text[..text.floor_char_boundary(NAME_BYTES_MAX)]
}

fn parse_bool(text: &str) -> Result<bool, ValueError> {
    let word = trimmed(text).to_ascii_lowercase();
    let is = |full: &str, at_least: usize| word.len() >= at_least && full.starts_with(&word);
    match word.as_str() {
        "1" => Ok(true),
        "0" => Ok(false),
        "on" => Ok(true),
        _ if is("true", 1) || is("yes", 1) => Ok(true),
        _ if is("false", 1) || is("no", 1) || is("off", 2) => Ok(false),
        _ => Err(ValueError::invalid(SqlType::Bool, text)),
    }
}

fn parse_bytea(text: &str) -> Result<Vec<u8>, ValueError> {
    let invalid = |message: &str| ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message.to_string());
    let bad_digits = |message: &str| ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, message.to_string());
    if let Some(digits) = text.strip_prefix("\\x") {
        let digits: Vec<u8> = digits.bytes().filter(|b| !b.is_ascii_whitespace()).collect();
        let value = |b: u8| (b as char).to_digit(16).ok_or_else(|| bad_digits(&format!("invalid hexadecimal digit: \"{}\"", b as char)));
        if digits.len() % 2 == 1 {
            return Err(bad_digits("invalid hexadecimal data: odd number of digits"));
        }
        return digits.chunks(2).map(|pair| Ok((value(pair[0])? * 16 + value(pair[1])?) as u8)).collect();
    }
    let mut out = vec![];
    let mut rest = text.as_bytes();
    loop {
        match rest {
            [] => return Ok(out),
            [b'\\', b'\\', tail @ ..] => {
                out.push(b'\\');
                rest = tail;
            }
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', tail @ ..] => {
                out.push((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'));
                rest = tail;
            }
            [b'\\', ..] => return Err(invalid("invalid input syntax for type bytea")),
            [byte, tail @ ..] => {
                out.push(*byte);
                rest = tail;
            }
        }
    }
}
