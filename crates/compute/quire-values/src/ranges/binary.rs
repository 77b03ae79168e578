//! PostgreSQL's binary format of ranges: a byte of flags, then each bound with its length.

use quire_error::sqlstate;
use quire_types::{RangeOver, SqlType};

use super::{Bound, Point, Span, column_of, merged};
use crate::binary::{days_bytes, exactly, micros_bytes, numeric_text, read_date, read_timestamp};
use crate::{TimeContext, ValueError, exact, parse_binary, write_binary};

const EMPTY: u8 = 0x01;
const LOWER_INCLUSIVE: u8 = 0x02;
const UPPER_INCLUSIVE: u8 = 0x04;
const NO_LOWER: u8 = 0x08;
const NO_UPPER: u8 = 0x10;

/// Appends a stored range or multirange in PostgreSQL's binary format.
pub(crate) fn send(ty: SqlType, over: RangeOver, bytes: &[u8], out: &mut Vec<u8>) {
    let spans = super::read(over, bytes);
    if let SqlType::Multirange(_) = ty {
        out.extend_from_slice(&(spans.len() as i32).to_be_bytes());
        spans.iter().for_each(|span| with_length(out, |out| send_span(over, span, out)));
        return;
    }
    match spans.first() {
        Some(span) => send_span(over, span, out),
        None => out.push(EMPTY),
    }
}

fn with_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out);
    let length = (out.len() - at - 4) as i32;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
}

fn send_span(over: RangeOver, span: &Span, out: &mut Vec<u8>) {
    let flag = |is: bool, flag: u8| if is { flag } else { 0 };
    out.push(
        flag(span.lower.inclusive, LOWER_INCLUSIVE)
            | flag(span.upper.inclusive, UPPER_INCLUSIVE)
            | flag(span.lower.point.is_none(), NO_LOWER)
            | flag(span.upper.point.is_none(), NO_UPPER),
    );
    for point in [&span.lower.point, &span.upper.point].into_iter().flatten() {
        with_length(out, |out| match (point, over) {
            (point, RangeOver::User { element, .. }) => {
                write_binary(&column_of(element.ty(), std::iter::once(Some(point.clone()))), 0, element.ty(), out);
            }
            (Point::Value { form, .. }, _) => out.extend_from_slice(form),
            (Point::Number(number), _) => exact::write_binary(&exact::Decimal::read(number), out),
            (Point::Whole(value), RangeOver::Int4) => out.extend_from_slice(&(*value as i32).to_be_bytes()),
            (Point::Whole(days), RangeOver::Date) => out.extend_from_slice(&days_bytes(*days as i32)),
            (Point::Whole(micros), RangeOver::Timestamp | RangeOver::Timestamptz) => out.extend_from_slice(&micros_bytes(*micros)),
            (Point::Whole(value), _) => out.extend_from_slice(&value.to_be_bytes()),
        });
    }
}

/// Decodes a range or multirange from PostgreSQL's binary format into a list of non-empty ranges.
pub(crate) fn receive(ty: SqlType, over: RangeOver, mut bytes: &[u8]) -> Result<Vec<Span>, ValueError> {
    let spans = match ty {
        SqlType::Multirange(_) => {
            let count = i32::from_be_bytes(next(&mut bytes)?);
            let mut spans = vec![];
            for _ in 0..count {
                spans.extend(receive_range(over, &mut part(&mut bytes)?)?);
            }
            merged(spans)
        }
        _ => receive_range(over, &mut bytes)?.into_iter().collect(),
    };
    if bytes.is_empty() { Ok(spans) } else { Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")) }
}

fn short() -> ValueError {
    ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
}

fn next<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], ValueError> {
    let (head, rest) = bytes.split_first_chunk::<N>().ok_or_else(short)?;
    *bytes = rest;
    Ok(*head)
}

/// Consumes a length-prefixed item from the front of `bytes`.
fn part<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], ValueError> {
    let length = usize::try_from(i32::from_be_bytes(next(bytes)?)).map_err(|_| short())?;
    let (part, rest) = bytes.split_at_checked(length).ok_or_else(short)?;
    *bytes = rest;
    Ok(part)
}

fn receive_range(over: RangeOver, bytes: &mut &[u8]) -> Result<Option<Span>, ValueError> {
    let [flags] = next(bytes)?;
    if flags & EMPTY != 0 {
        return Ok(None);
    }
    let mut bound = |none: u8, inclusive: u8| {
        let point = if flags & none == 0 { Some(receive_point(over, part(bytes)?)?) } else { None };
        Ok::<_, ValueError>(Bound::new(point, flags & inclusive != 0))
    };
    let (lower, upper) = (bound(NO_LOWER, LOWER_INCLUSIVE)?, bound(NO_UPPER, UPPER_INCLUSIVE)?);
    Span::new(over, lower, upper)
}

fn receive_point(over: RangeOver, bytes: &[u8]) -> Result<Point, ValueError> {
    Ok(match over {
        RangeOver::User { element, .. } => {
            let value = parse_binary(element.ty(), bytes, &TimeContext::unknown())?;
            Point::of(&value, 0, element.ty()).ok_or_else(short)?
        }
        RangeOver::Int4 => Point::Whole(i32::from_be_bytes(exactly(bytes)?).into()),
        RangeOver::Int8 => Point::Whole(i64::from_be_bytes(exactly(bytes)?)),
        RangeOver::Date => Point::Whole(read_date(bytes)?.into()),
        RangeOver::Timestamp | RangeOver::Timestamptz => Point::Whole(read_timestamp(bytes)?),
        RangeOver::Numeric => {
            let mut number = vec![];
            exact::parse(numeric_text(bytes)?.as_bytes(), None)?.write(&mut number)?;
            Point::Number(number)
        }
    })
}
