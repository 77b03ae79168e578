//! Functions that build new texts from texts. They reserve memory before they allocate a long result.

use std::borrow::Cow;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use foldhash::HashMap;
use memchr::memmem::Finder;
use quire_error::{SqlError, sqlstate};
use quire_values::characters::{self, is_ascii, prefix_bytes};
use quire_values::{lower_letter, upper_letter};

use crate::functions::base::column_builders::Row;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, costly, each1, each2, each3, form};
use crate::functions::base::prepared::PreparedTexts;
use crate::functions::base::result_limits::{VALUE_BYTES_MAX, cannot_enlarge, requested};

use Kind::{Int4, Text};

/// The most bytes of one character, which PostgreSQL assumes when it checks a result's size.
const CHARACTER_BYTES_MAX: usize = 4;
/// The result size above which `replace` first counts the matches, so that it fails early or allocates once.
const UNMEASURED_BYTES_MAX: usize = 1 << 20;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let text = ResultType::Is(Text);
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
        Function::udf("translate", vec![costly(&[Text, Text, Text], text, translate)]),
    ]
}

/// Returns the kernel of `text || text`.
fn concatenation() -> ScalarUDF {
    Function::udf("quire_concatenate", vec![form(&[Text, Text], ResultType::Is(Text), concatenate)])
}

fn concatenate(call: &Call) -> Result<ArrayRef> {
    let (lefts, rights) = (call.text(0), call.text(1));
    call.written(&mut |row, out| {
        let (left, right) = (lefts.value(row), rights.value(row));
        let out = out.reserve(requested(left.len().checked_add(right.len()))?)?;
        out.push_str(left);
        out.push_str(right);
        Ok(())
    })
}

pub(crate) fn lower(call: &Call) -> Result<ArrayRef> {
    recased(call, str::make_ascii_lowercase, lower_letter)
}

pub(crate) fn upper(call: &Call) -> Result<ArrayRef> {
    recased(call, str::make_ascii_uppercase, upper_letter)
}

/// Changes the case of texts letter by letter, as PostgreSQL does: no letter depends on its neighbors or becomes two letters.
fn recased(call: &Call, of_ascii: fn(&mut str), of_letter: fn(char) -> char) -> Result<ArrayRef> {
    let texts = call.text(0);
    call.written(&mut |row, out| {
        let text = texts.value(row);
        let out = out.reserve(text.len())?;
        if is_ascii(text.as_bytes()) {
            out.push_str(text);
            of_ascii(out.as_mut_str());
        } else {
            out.extend(text.chars().map(of_letter));
        }
        Ok(())
    })
}

/// Computes `chr`: the character with a code point. Fails for 0, which no text may contain.
fn character(number: i32) -> Row<String> {
    let refused = |message: String| Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    match u32::try_from(number) {
        Err(_) => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "character number must be positive")),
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

/// Computes `lpad` (if `before`) or `rpad`: pads each text to a length with blanks or a repeated fill text, or truncates it.
fn padded(call: &Call, before: bool) -> Result<ArrayRef> {
    let fills = (call.arrays.len() > 2).then(|| call.text(2));
    let (texts, lengths) = (call.text(0), call.int4(1));
    call.texts(call.strict(|row| {
        let fill = fills.map_or(" ", |fills| fills.value(row));
        pad(call, texts.value(row), usize::try_from(lengths.value(row)).unwrap_or(0), fill, before)
    }))
}

fn pad<'t>(call: &Call, text: &'t str, length: usize, fill: &str, before: bool) -> Row<Cow<'t, str>> {
    let text = &text[..prefix_bytes(text, length)];
    let kept = characters::count(text);
    let missing = if fill.is_empty() { 0 } else { length - kept };
    requested((kept + missing).checked_mul(CHARACTER_BYTES_MAX))?;
    if missing == 0 {
        return Ok(Some(Cow::Borrowed(text)));
    }
    let (times, rest) = (missing / fill.chars().count(), missing % fill.chars().count());
    let rest = &fill[..prefix_bytes(fill, rest)];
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

/// The byte positions at which a needle occurs, from the left and without overlaps. An empty needle occurs nowhere.
#[inline]
pub(crate) fn occurrences(needle: &Finder, text: &str) -> impl Iterator<Item = usize> {
    let (width, mut from) = (needle.needle().len(), 0usize);
    std::iter::from_fn(move || {
        let at: usize = from + needle.find(&text.as_bytes()[from..])?;
        from = at + width;
        (width > 0).then_some(at)
    })
}

fn replace(call: &Call) -> Result<ArrayRef> {
    let (texts, mut needles, replacements) = (call.text(0), PreparedTexts::<Finder>::new(call.text(1)), call.text(2));
    call.written(&mut |row, out| {
        let from: &Finder = needles.at(row, |from| Ok(Finder::new(from)))?;
        let (text, to, width) = (texts.value(row), replacements.value(row), from.needle().len());
        if text.len().saturating_mul(to.len().max(1)) > UNMEASURED_BYTES_MAX {
            let found = occurrences(from, text).count();
            let (kept, new) = (text.len() - found * width, to.len().saturating_mul(found));
            if kept.saturating_add(new) > VALUE_BYTES_MAX {
                return Err(cannot_enlarge(kept, new));
            }
            out.reserve(kept + new)?;
        }
        let mut copied = 0;
        for at in occurrences(from, text) {
            out.push(&text[copied..at])?;
            out.push(to)?;
            copied = at + width;
        }
        out.push(&text[copied..])
    })
}

/// Computes `translate`: replaces each character found in the second argument with the one at the same position in the third, or deletes
/// it.
fn translate(call: &Call) -> Result<ArrayRef> {
    // Nearly always all rows have the same texts.
    let known = std::cell::RefCell::new((String::new(), String::new(), HashMap::<char, Option<char>>::default()));
    call.texts(each3(call.text(0), call.text(1), call.text(2), |text, from, to| {
        let mut known = known.borrow_mut();
        if known.0 != from || known.1 != to {
            let mut becomes = HashMap::<char, Option<char>>::default();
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
        Ok(Some(
            quire_kit::cancel::with_checkpoints(text.chars())
                .filter_map(|c| known.2.get(&c).copied().unwrap_or(Some(c)))
                .collect::<String>(),
        ))
    }))
}
