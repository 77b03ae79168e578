//! Functions of text and bytes.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, MAX_INLINE_VIEW_LEN, StringViewArray, make_view};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use memchr::memmem::Finder;
use quire_error::{SqlError, quoted, sqlstate};
use quire_types::SqlType;
use quire_values::TimeContext;
use quire_values::characters::{self, prefix_bytes};

use super::regexp::{substring_by_pattern, substring_by_similar};
use super::strings::occurrences;
use super::text_search;
use crate::functions::base::column_builders::{Row, check_cancelled, int4s};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, costly, each1, form, variadic};
use crate::functions::base::prepared::PreparedTexts;
use crate::functions::base::result_limits::{self, CallMemory, TextBuffer};
use crate::functions::binary::bits;
use crate::functions::geometry;

use Kind::{Any, Bits, Bytea, Int4, Int8, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    [lengths(), substrings(), vec![split_part()], quotes(), joins()].into_iter().flatten().collect()
}

fn too_long() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range")
}

#[inline]
fn length(value: usize) -> Row<i32> {
    i32::try_from(value).map(Some).map_err(|_| too_long())
}

/// Returns each text's length in bytes, multiplied by `times`. As in PostgreSQL, `char(n)` includes its padding.
fn octets(call: &Call, times: usize) -> Result<ArrayRef> {
    let padded = match SqlType::of_field(&call.fields[0]) {
        Some(SqlType::Char(n)) => n as usize,
        _ => 0,
    };
    int4s(each1(call.text(0), |text| {
        length((text.len() + padded.saturating_sub(if padded == 0 { 0 } else { text.chars().count() })) * times)
    }))
}

fn lengths() -> Vec<ScalarUDF> {
    let of_text = |call: &Call| -> Result<ArrayRef> { Ok(Arc::new(characters::counts(call.text(0)))) };
    let forms = || {
        vec![
            form(&[Text], ResultType::Is(Int4), of_text),
            form(&[Bytea], ResultType::Is(Int4), |call| int4s(each1(call.bytes(0), |bytes| length(bytes.len())))),
            bits::length(),
        ]
    };
    vec![
        Function::udf("length", forms().into_iter().chain([text_search::length()]).chain(geometry::lengths()).collect()),
        Function::udf(
            "octet_length",
            vec![
                form(&[Text], ResultType::Is(Int4), |call| octets(call, 1)),
                form(&[Bytea], ResultType::Is(Int4), |call| int4s(each1(call.bytes(0), |bytes| length(bytes.len())))),
                bits::octets(),
            ],
        ),
        Function::udf(
            "bit_length",
            vec![
                form(&[Text], ResultType::Is(Int4), |call| octets(call, 8)),
                form(&[Bytea], ResultType::Is(Int4), |call| int4s(each1(call.bytes(0), |bytes| length(bytes.len() * 8)))),
                bits::length(),
            ],
        ),
    ]
}

/// Converts the one-based `start` and the `count` of `substring` to a zero-based offset and a length. `start` may lie before the text.
#[inline]
pub(crate) fn part(start: i32, count: Option<i32>) -> std::result::Result<(usize, usize), SqlError> {
    let start = i64::from(start);
    let Some(count) = count else { return Ok(((start - 1).max(0) as usize, usize::MAX)) };
    if count < 0 {
        return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let end = (start + i64::from(count)).max(1);
    let start = start.max(1);
    Ok(((start - 1) as usize, (end - start).max(0) as usize))
}

pub(crate) fn cut(text: &str, (skip, take): (usize, usize)) -> &str {
    let rest = &text[prefix_bytes(text, skip)..];
    &rest[..prefix_bytes(rest, take)]
}

fn substring(call: &Call) -> Result<ArrayRef> {
    let counts = (call.arrays.len() > 2).then(|| call.int4(2));
    if let Some(counts) = counts
        && let Some(parts) = short_parts(call, counts)?
    {
        return Ok(parts);
    }
    let (texts, starts) = (call.text(0), call.int4(1));
    call.texts(call.strict(|row| Ok(Some(cut(texts.value(row), part(starts.value(row), counts.map(|c| c.value(row)))?)))))
}

/// Computes `substring` without a builder if no argument is NULL and every part fits in its view, as a code or a prefix does.
fn short_parts(call: &Call, counts: &Int32Array) -> Result<Option<ArrayRef>> {
    if call.arrays.iter().any(|argument| argument.null_count() > 0) {
        return Ok(None);
    }
    let (texts, starts) = (call.text(0), call.int4(1));
    let mut views: Vec<u128> = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        check_cancelled(row)?;
        let text = cut(texts.value(row), part(starts.value(row), Some(counts.value(row))).map_err(sql_error)?);
        if text.len() > MAX_INLINE_VIEW_LEN as usize {
            return Ok(None);
        }
        views.push(make_view(text.as_bytes(), 0, 0));
    }
    call.room.take(size_of_val(views.as_slice())).map_err(sql_error)?;
    Ok(Some(Arc::new(StringViewArray::try_new(views.into(), Vec::<Buffer>::new(), None)?)))
}

fn bytes_part(call: &Call) -> Result<ArrayRef> {
    let counts = (call.arrays.len() > 2).then(|| call.int4(2));
    call.blobs(call.strict(|row| {
        let (skip, take) = part(call.int4(1).value(row), counts.map(|c| c.value(row)))?;
        let bytes = call.bytes(0).value(row);
        let from = skip.min(bytes.len());
        Ok(Some(bytes[from..from.saturating_add(take).min(bytes.len())].to_vec()))
    }))
}

/// Computes `split_part`: the field at a one-based position, or counted from the end if negative. Separators are always matched from the
/// start.
#[inline]
fn field<'t>(text: &'t str, separator: &Finder, place: i64) -> Row<&'t str> {
    if place == 0 {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "field position must not be zero"));
    }
    let distance = usize::try_from(place.unsigned_abs()).unwrap_or(usize::MAX);
    let width = separator.needle().len();
    if width == 0 {
        return Ok(Some(if distance == 1 { text } else { "" }));
    }
    let before = if place > 0 { Some(distance - 1) } else { (occurrences(separator, text).count() + 1).checked_sub(distance) };
    let Some(before) = before else { return Ok(Some("")) };
    let (mut separators, mut start) = (occurrences(separator, text), 0);
    for _ in 0..before {
        let Some(at) = separators.next() else { return Ok(Some("")) };
        start = at + width;
    }
    Ok(Some(&text[start..separators.next().unwrap_or(text.len())]))
}

fn split_part() -> ScalarUDF {
    let fields = |call: &Call| {
        let (texts, mut separators, places) = (call.text(0), PreparedTexts::<Finder>::new(call.text(1)), call.int8(2));
        call.texts(call.strict(|row| {
            let separator = separators.at(row, |separator| Ok(Finder::new(separator)))?;
            field(texts.value(row), separator, places.value(row))
        }))
    };
    Function::udf("split_part", vec![form(&[Text, Text, Int8], ResultType::Is(Text), fields).also_serving(&[Text, Text, Int4])])
}

fn substrings() -> Vec<ScalarUDF> {
    let forms = || {
        vec![
            form(&[Text, Int4], ResultType::Is(Text), substring),
            form(&[Text, Int4, Int4], ResultType::Is(Text), substring),
            form(&[Bytea, Int4], ResultType::Is(Bytea), bytes_part),
            form(&[Bytea, Int4, Int4], ResultType::Is(Bytea), bytes_part),
            form(&[Bits, Int4], ResultType::Is(Bits), substring),
            form(&[Bits, Int4, Int4], ResultType::Is(Bits), substring),
        ]
    };
    let mut with_patterns = forms();
    with_patterns.push(costly(&[Text, Text], ResultType::Is(Text), substring_by_pattern));
    with_patterns.push(costly(&[Text, Text, Text], ResultType::Is(Text), substring_by_similar));
    vec![Function::udf("substring", with_patterns), Function::udf("substr", forms()), overlay()]
}

/// Returns the function `overlay`, which replaces a part of a string with another string. By default it replaces as many characters or bits
/// as it inserts.
fn overlay() -> ScalarUDF {
    let (text, bits) = (ResultType::Is(Text), ResultType::Is(Bits));
    let of_bytes = ResultType::Is(Bytea);
    Function::udf(
        "overlay",
        vec![
            form(&[Text, Text, Int4], text, overlaid),
            form(&[Text, Text, Int4, Int4], text, overlaid),
            form(&[Bits, Bits, Int4], bits, overlaid),
            form(&[Bits, Bits, Int4, Int4], bits, overlaid),
            form(&[Bytea, Bytea, Int4], of_bytes, overlaid_bytes),
            form(&[Bytea, Bytea, Int4, Int4], of_bytes, overlaid_bytes),
        ],
    )
}

/// Returns the zero-based start and end of the part that `overlay` replaces in a row.
fn gap(call: &Call, row: usize, length: usize) -> std::result::Result<(usize, usize), SqlError> {
    let start = call.int4(2).value(row);
    let count = match call.arrays.get(3) {
        Some(_) => call.int4(3).value(row),
        None => i32::try_from(length).map_err(|_| too_long())?,
    };
    if start <= 0 {
        return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let end = start.checked_add(count).ok_or_else(too_long)?;
    Ok((start as usize - 1, (end.max(1) - 1) as usize))
}

fn overlaid(call: &Call) -> Result<ArrayRef> {
    call.texts(call.strict(|row| {
        let (value, new) = (call.text(0).value(row), call.text(1).value(row));
        let (before, after) = gap(call, row, new.chars().count())?;
        Ok(Some(format!("{}{new}{}", cut(value, (0, before)), cut(value, (after, usize::MAX)))))
    }))
}

fn overlaid_bytes(call: &Call) -> Result<ArrayRef> {
    call.blobs(call.strict(|row| {
        let (value, new) = (call.bytes(0).value(row), call.bytes(1).value(row));
        let (before, after) = gap(call, row, new.len())?;
        Ok(Some([&value[..before.min(value.len())], new, &value[after.min(value.len())..]].concat()))
    }))
}

/// Quotes a text as an SQL string literal.
pub(crate) fn quoted_literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if text.contains('\\') { format!("E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

/// Formats a column's values as text, as their type's output function does.
pub(crate) fn outputs(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<StringViewArray> {
    if let Some(truths) = array.as_boolean_opt() {
        return Ok(truths.iter().map(|v| v.map(|v| if v { "t" } else { "f" })).collect());
    }
    if *array.data_type() == DataType::Null {
        return Ok(StringViewArray::from_iter(vec![None::<&str>; array.len()]));
    }
    let texts = match SqlType::of_field(field) {
        // A cast would append the prefix length to a host address.
        Some(SqlType::Inet) | None => crate::functions::casts::cast::shown(array, field, time_context)?,
        Some(ty) => quire_values::text_of(array, ty, time_context).map_err(|e| sql_error(SqlError::from(e)))?,
    };
    let texts = arrow::compute::cast(&texts, &DataType::Utf8View)?;
    Ok(texts.as_string_view().clone())
}

fn quotes() -> Vec<ScalarUDF> {
    let literal = |call: &Call| {
        let texts_ = as_cast(call)?;
        call.texts(each1(&texts_, |text| Ok(Some(quoted_literal(text)))))
    };
    let nullable = |call: &Call| {
        let texts_ = as_cast(call)?;
        call.texts(texts_.iter().map(|text| Ok(Some(text.map_or_else(|| "NULL".to_string(), quoted_literal)))))
    };
    vec![
        Function::udf(
            "to_hex",
            vec![
                form(&[Int4], ResultType::Is(Text), |call| call.texts(each1(call.int4(0), |number| Ok(Some(format!("{number:x}")))))),
                form(&[Int8], ResultType::Is(Text), |call| call.texts(each1(call.int8(0), |number| Ok(Some(format!("{number:x}")))))),
            ],
        ),
        Function::udf(
            "to_oct",
            vec![
                form(&[Int4], ResultType::Is(Text), |call| call.texts(each1(call.int4(0), |number| Ok(Some(format!("{number:o}")))))),
                form(&[Int8], ResultType::Is(Text), |call| call.texts(each1(call.int8(0), |number| Ok(Some(format!("{number:o}")))))),
            ],
        ),
        Function::udf(
            "to_bin",
            vec![
                form(&[Int4], ResultType::Is(Text), |call| call.texts(each1(call.int4(0), |number| Ok(Some(format!("{number:b}")))))),
                form(&[Int8], ResultType::Is(Text), |call| call.texts(each1(call.int8(0), |number| Ok(Some(format!("{number:b}")))))),
            ],
        ),
        Function::udf(
            "quote_ident",
            vec![form(&[Text], ResultType::Is(Text), |call| call.texts(each1(call.text(0), |t| Ok(Some(quoted(t))))))],
        ),
        Function::udf("quote_literal", vec![form(&[Any], ResultType::Is(Text), literal)]),
        Function::udf("quote_nullable", vec![form(&[Any], ResultType::Is(Text), nullable)]),
        Function::of("format", Volatility::Stable, vec![variadic(&[Text, Any], ResultType::Is(Text), format_rows)]),
    ]
}

/// Converts the first argument as a cast to text does: booleans become `true` and `false`.
fn as_cast(call: &Call) -> Result<StringViewArray> {
    match call.arrays[0].as_boolean_opt() {
        Some(truths) => Ok(truths.iter().map(|truth| truth.map(|truth| truth.to_string())).collect()),
        None => outputs(&call.arrays[0], &call.fields[0], call.time_context),
    }
}

fn format_rows(call: &Call) -> Result<ArrayRef> {
    let columns = call.arrays[1..].iter().zip(&call.fields[1..]).map(|(array, field)| outputs(array, field, call.time_context));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    call.texts(call.text(0).iter().enumerate().map(|(row, template)| {
        let values: Vec<Option<&str>> = columns.iter().map(|c| c.is_valid(row).then(|| c.value(row))).collect();
        template.map(|t| formatted(t, &values, call.room)).transpose()
    }))
}

/// Returns the argument of `format()` at the index `at`. Fails if there are too few arguments.
fn argument<'v>(values: &[Option<&'v str>], at: usize) -> std::result::Result<Option<&'v str>, SqlError> {
    values.get(at).copied().ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "too few arguments for format()"))
}

/// Computes `format()`: expands each specifier `%[position$][-][width]type` of a template.
pub(crate) fn formatted(template: &str, values: &[Option<&str>], room: &CallMemory) -> std::result::Result<String, SqlError> {
    let unterminated = || {
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "unterminated format() type specifier").with_hint("For a single \"%\" use \"%%\".")
    };
    let mut out = TextBuffer::within(room);
    let mut chars = template.chars().peekable();
    let mut next = 0;
    while let Some(c) = chars.next() {
        if c != '%' || chars.next_if_eq(&'%').is_some() {
            out.push(c.encode_utf8(&mut [0; 4]))?;
            continue;
        }
        let number = |chars: &mut std::iter::Peekable<std::str::Chars>| {
            let mut value = None::<i32>;
            while let Some(digit) = chars.next_if(char::is_ascii_digit) {
                let longer = value.unwrap_or(0).checked_mul(10).and_then(|v| v.checked_add(digit as i32 - '0' as i32));
                value = Some(longer.ok_or_else(|| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "number is out of range"))?);
            }
            Ok::<_, SqlError>(value)
        };
        let mut position = None;
        let mut width = None;
        // Digits are a position when a dollar follows, and else a width.
        if let Some(value) = number(&mut chars)? {
            if chars.next_if_eq(&'$').is_some() {
                if value == 0 {
                    return Err(SqlError::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        "format specifies argument 0, but arguments are numbered from 1",
                    ));
                }
                position = Some(value as usize - 1);
            } else {
                width = Some(value);
            }
        }
        let mut left = false;
        while width.is_none() && chars.next_if_eq(&'-').is_some() {
            left = true;
        }
        if width.is_none() && chars.next_if_eq(&'*').is_some() {
            let at = match number(&mut chars)? {
                Some(value) if chars.next_if_eq(&'$').is_some() => (value as usize).saturating_sub(1),
                Some(_) => return Err(unterminated()),
                None => next,
            };
            next = at + 1;
            let given = argument(values, at)?.unwrap_or("0");
            let given: i32 = match quire_values::numeric::parse_int(given.as_bytes()) {
                Ok(Some(width)) if i32::try_from(width).is_ok_and(|w| w != i32::MIN) => width as i32,
                Ok(None) => {
                    return Err(SqlError::new(
                        sqlstate::INVALID_TEXT_REPRESENTATION,
                        format!("invalid input syntax for type integer: \"{given}\""),
                    ));
                }
                _ => {
                    return Err(SqlError::new(
                        sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                        format!("value \"{given}\" is out of range for type integer"),
                    ));
                }
            };
            left |= given < 0;
            width = Some(given.abs());
        } else if width.is_none() {
            width = number(&mut chars)?;
        }
        let kind = chars.next().ok_or_else(unterminated)?;
        if !matches!(kind, 's' | 'I' | 'L') {
            let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized format() type specifier \"{kind}\""));
            return Err(error.with_hint("For a single \"%\" use \"%%\"."));
        }
        let at = position.unwrap_or(next);
        next = at + 1;
        let shown = match (kind, argument(values, at)?) {
            ('I', None) => {
                return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null values cannot be formatted as an SQL identifier"));
            }
            ('I', Some(name)) => quoted(name),
            ('L', value) => value.map_or_else(|| "NULL".to_string(), quoted_literal),
            (_, value) => value.unwrap_or("").to_string(),
        };
        let blanks = (width.unwrap_or(0) as usize).saturating_sub(shown.chars().count());
        if !left {
            out.pad(blanks)?;
        }
        out.push(&shown)?;
        if left {
            out.pad(blanks)?;
        }
    }
    Ok(out.finish())
}

fn joins() -> Vec<ScalarUDF> {
    vec![
        Function::of("concat", Volatility::Stable, vec![variadic(&[Any], ResultType::Is(Text), |call| joined(call, None))]),
        Function::of(
            "concat_ws",
            Volatility::Stable,
            vec![variadic(&[Text, Any], ResultType::Is(Text), |call| joined(call, Some(call.text(0))))],
        ),
        Function::udf(
            "unistr",
            vec![form(&[Text], ResultType::Is(Text), |call| call.texts(each1(call.text(0), |text| unescaped(text).map(Some))))],
        ),
        Function::udf("quire_rows_of_string_to_table", split()),
        Function::udf("string_to_array", split()),
    ]
}

/// Returns the overloads of `string_to_array` and `string_to_table`. An optional third argument is the text that stands for NULL.
fn split() -> Vec<crate::functions::base::overloads::Form> {
    vec![
        form(&[Text, Text], ResultType::List(Text), |call| {
            call.text_lists(call.text(0).iter().zip(call.text(1)).map(|(text, separator)| Ok(text.map(|t| pieces(t, separator)))))
        }),
        form(&[Text, Text, Text], ResultType::List(Text), |call| {
            let rows = call.text(0).iter().zip(call.text(1)).zip(call.text(2));
            call.text_lists(rows.map(|((text, separator), null)| {
                let but_null = |piece: Option<String>| piece.filter(|piece| Some(piece.as_str()) != null);
                Ok(text.map(|t| pieces(t, separator).into_iter().map(but_null).collect()))
            }))
        }),
    ]
}

/// Splits a text at a separator, or into single characters if the separator is `None`.
fn pieces(text: &str, separator: Option<&str>) -> Vec<Option<String>> {
    match separator {
        _ if text.is_empty() => vec![],
        None => text.chars().map(|c| Some(c.to_string())).collect(),
        Some("") => vec![Some(text.to_string())],
        Some(separator) => text.split(separator).map(|p| Some(p.to_string())).collect(),
    }
}

/// Computes `concat` or `concat_ws`: joins the non-null arguments, with each row's separator if there is one.
fn joined(call: &Call, separators: Option<&StringViewArray>) -> Result<ArrayRef> {
    let from = usize::from(separators.is_some());
    let columns = call.arrays[from..].iter().zip(&call.fields[from..]).map(|(array, field)| outputs(array, field, call.time_context));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    call.texts((0..call.rows).map(|row| {
        if separators.is_some_and(|s| s.is_null(row)) {
            return Ok(None);
        }
        let values = columns.iter().filter(|c| c.is_valid(row)).map(|c| c.value(row));
        result_limits::joined(values, separators.map_or("", |s| s.value(row))).map(Some)
    }))
}

/// Computes `unistr`: replaces the escapes `\0061`, `\+000061`, `\u0061` and `\U00000061` with their characters.
fn unescaped(text: &str) -> std::result::Result<String, SqlError> {
    let invalid =
        || SqlError::syntax("invalid Unicode escape").with_hint("Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.");
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('\\') {
            out.push('\\');
            rest = after;
            continue;
        }
        let (prefix, digits) = match rest.chars().next() {
            Some('+') => (1, 6),
            Some('u') => (1, 4),
            Some('U') => (1, 8),
            _ => (0, 4),
        };
        let code = rest.get(prefix..prefix + digits).and_then(|hex| u32::from_str_radix(hex, 16).ok()).ok_or_else(invalid)?;
        out.push(char::from_u32(code).ok_or_else(|| SqlError::syntax("invalid Unicode surrogate pair"))?);
        rest = &rest[prefix + digits..];
    }
    out.push_str(rest);
    Ok(out)
}
