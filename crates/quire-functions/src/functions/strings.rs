//! Functions that make longer texts of texts: how long is known before there is memory taken for them.

use std::borrow::Cow;
use std::collections::HashMap;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;

use super::column_builders::Row;
use super::native::Call;
use super::overloads::{Function, Gives, Kind, each1, each2, each3, form};
use super::result_limits::{VALUE_BYTES_MAX, cannot_enlarge, joined, requested};
use crate::SqlError;

use Kind::{Int4, Text};

/// A character takes up to so many bytes, which is what Postgres reckons with.
const CHARACTER_BYTES_MAX: usize = 4;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let text = Gives::Is(Text);
    vec![
        concatenation(),
        Function::udf("chr", vec![form(&[Int4], text, |call| call.texts(each1(call.int4(0), character)))]),
        Function::udf("repeat", vec![form(&[Text, Int4], text, repeat)]),
        Function::udf(
            "lpad",
            vec![form(&[Text, Int4], text, |call| padded(call, true)), form(&[Text, Int4, Text], text, |call| padded(call, true))],
        ),
        Function::udf(
            "rpad",
            vec![form(&[Text, Int4], text, |call| padded(call, false)), form(&[Text, Int4, Text], text, |call| padded(call, false))],
        ),
        Function::udf("replace", vec![form(&[Text, Text, Text], text, replace)]),
        Function::udf("translate", vec![form(&[Text, Text, Text], text, translate)]),
    ]
}

/// What `text || text` is planned as.
pub fn concatenation() -> ScalarUDF {
    Function::udf("quire_concatenate", vec![form(&[Text, Text], Gives::Is(Text), concatenate)])
}

fn concatenate(call: &Call) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |left, right| {
        requested(left.len().checked_add(right.len()))?;
        joined([left, right].into_iter(), "").map(Some)
    }))
}

/// The character of a number. No text has that of 0.
fn character(number: i32) -> Row<String> {
    let refused = |message: String| Err(SqlError::new("54000", message));
    match u32::try_from(number) {
        Err(_) => Err(SqlError::new("22023", "character number must be positive")),
        Ok(0) => refused("null character not permitted".into()),
        Ok(number) if number > u32::from(char::MAX) => refused(format!("requested character too large for encoding: {number}")),
        Ok(number) => match char::from_u32(number) {
            Some(character) => Ok(Some(character.into())),
            None => refused(format!("requested character not valid for encoding: {number}")),
        },
    }
}

fn repeat(call: &Call) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.int4(1), |text, count| {
        let count = usize::try_from(count).unwrap_or(0);
        call.room.fits(requested(text.len().checked_mul(count))?)?;
        Ok(Some(text.repeat(count)))
    }))
}

/// Text with as many characters as are asked for: blanks are added, or another text again and again, or its end is cut off.
fn padded(call: &Call, before: bool) -> Result<ArrayRef> {
    let fills = (call.arrays.len() > 2).then(|| call.text(2));
    call.texts((0..call.rows).map(|row| {
        if call.arrays.iter().any(|a| a.is_null(row)) {
            return Ok(None);
        }
        let (text, fill) = (call.text(0).value(row), fills.map_or(" ", |fills| fills.value(row)));
        pad(call, text, usize::try_from(call.int4(1).value(row)).unwrap_or(0), fill, before)
    }))
}

fn pad<'t>(call: &Call, text: &'t str, length: usize, fill: &str, before: bool) -> Row<Cow<'t, str>> {
    let end = text.char_indices().nth(length).map_or(text.len(), |(at, _)| at);
    let text = &text[..end];
    let missing = if fill.is_empty() { 0 } else { length - text.chars().count() };
    requested((text.chars().count() + missing).checked_mul(CHARACTER_BYTES_MAX))?;
    if missing == 0 {
        return Ok(Some(Cow::Borrowed(text)));
    }
    let (times, rest) = (missing / fill.chars().count(), missing % fill.chars().count());
    let rest = &fill[..fill.char_indices().nth(rest).map_or(fill.len(), |(at, _)| at)];
    let bytes = text.len() + fill.len() * times + rest.len();
    call.room.fits(bytes)?;
    let mut out = String::with_capacity(bytes);
    if !before {
        out.push_str(text);
    }
    out.extend(std::iter::repeat_n(fill, times));
    out.push_str(rest);
    if before {
        out.push_str(text);
    }
    Ok(Some(Cow::Owned(out)))
}

fn replace(call: &Call) -> Result<ArrayRef> {
    call.texts(each3(call.text(0), call.text(1), call.text(2), |text, from, to| {
        if from.is_empty() || !text.contains(from) {
            return Ok(Some(Cow::Borrowed(text)));
        }
        let found = text.matches(from).count();
        let kept = text.len() - found * from.len();
        let bytes = to.len().checked_mul(found).and_then(|new| new.checked_add(kept));
        let bytes = bytes.filter(|bytes| *bytes <= VALUE_BYTES_MAX).ok_or_else(|| cannot_enlarge(kept, to.len().saturating_mul(found)))?;
        call.room.fits(bytes)?;
        let mut out = String::with_capacity(bytes);
        let mut copied = 0;
        for (at, found) in text.match_indices(from) {
            out.push_str(&text[copied..at]);
            out.push_str(to);
            copied = at + found.len();
        }
        out.push_str(&text[copied..]);
        Ok(Some(Cow::Owned(out)))
    }))
}

/// Each character that the second text has becomes the one in its place in the third, or goes.
fn translate(call: &Call) -> Result<ArrayRef> {
    // Nearly always all rows have the same texts.
    let known = std::cell::RefCell::new((String::new(), String::new(), HashMap::new()));
    call.texts(each3(call.text(0), call.text(1), call.text(2), |text, from, to| {
        let mut known = known.borrow_mut();
        if known.0 != from || known.1 != to {
            let mut becomes = HashMap::new();
            let mut others = to.chars();
            for c in from.chars() {
                let other = others.next();
                becomes.entry(c).or_insert(other);
            }
            *known = (from.to_string(), to.to_string(), becomes);
        }
        if text.len() > VALUE_BYTES_MAX / CHARACTER_BYTES_MAX {
            let bytes = text.chars().map(|c| known.2.get(&c).map_or(c.len_utf8(), |other| other.map_or(0, char::len_utf8)));
            requested(Some(bytes.sum()))?;
        }
        Ok(Some(text.chars().filter_map(|c| known.2.get(&c).copied().unwrap_or(Some(c))).collect::<String>()))
    }))
}
