//! Functions of `fuzzystrmatch`: edit distances, and codes for the sound of English words.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use rphonetic::{DoubleMetaphone, DoubleMetaphoneResult};

use super::metaphone::metaphone;
use crate::functions::base::column_builders::int4s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Int4, Text};
use crate::functions::base::overloads::{Function, ResultType, costly, each1, each2, form, variadic};

/// PostgreSQL's limit for an argument of `levenshtein`, whose work is the product of both lengths.
const CHARACTERS_MAX: usize = 255;
/// The number of characters in a Soundex or Double Metaphone code.
const CODE_LENGTH: usize = 4;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let code = |name, run| Function::udf(name, vec![costly(&[Text], ResultType::Is(Text), run)]);
    let distance = |name| Function::udf(name, vec![variadic(&[Text, Text, Int4], ResultType::Is(Int4), distances)]);
    vec![
        distance("levenshtein"),
        distance("levenshtein_less_equal"),
        code("soundex", |call| call.texts(each1(call.text(0), |text| Ok(Some(soundex(text)))))),
        code("dmetaphone", |call| call.texts(each1(call.text(0), |text| Ok(Some(double_metaphone(text).primary()))))),
        // The library writes a blank for a silent J at the end.
        code("dmetaphone_alt", |call| {
            call.texts(each1(call.text(0), |text| Ok(Some(double_metaphone(text).alternate().replace(' ', "")))))
        }),
        Function::udf("difference", vec![form(&[Text, Text], ResultType::Is(Int4), differences)]),
        Function::udf(
            "metaphone",
            vec![form(&[Text, Int4], ResultType::Is(Text), |call| call.texts(each2(call.text(0), call.int4(1), metaphone)))],
        ),
    ]
}

/// The costs of an insertion, a deletion and a substitution in the Levenshtein distance.
struct Costs {
    insertion: i64,
    deletion: i64,
    substitution: i64,
}

/// Computes `levenshtein` and `levenshtein_less_equal`. The two texts may be followed by three costs, a bound, or both.
fn distances(call: &Call) -> Result<ArrayRef> {
    let numbers = call.arrays.len() - 2;
    int4s(call.strict(|row| {
        let number = |place: usize| i64::from(call.int4(2 + place).value(row));
        let [insertion, deletion, substitution] = if numbers >= 3 { [0, 1, 2].map(number) } else { [1; 3] };
        let bound = (numbers % 3 == 1).then(|| number(numbers - 1)).filter(|bound| *bound >= 0);
        let distance = levenshtein(call.text(0).value(row), call.text(1).value(row), &Costs { insertion, deletion, substitution }, bound)?;
        i32::try_from(distance).map(Some).map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))
    }))
}

/// Returns the Levenshtein distance between two texts. If the distance exceeds `bound`, returns some number above the bound.
fn levenshtein(source: &str, target: &str, costs: &Costs, bound: Option<i64>) -> Result<i64, SqlError> {
    let (source_length, target_length) = (source.chars().count(), target.chars().count());
    if source.is_empty() || target.is_empty() {
        return Ok(source_length as i64 * costs.deletion + target_length as i64 * costs.insertion);
    }
    if source_length.max(target_length) > CHARACTERS_MAX {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("levenshtein argument exceeds maximum length of {CHARACTERS_MAX} characters"),
        ));
    }
    // From each prefix of the source to the part of the target that has been read.
    let mut distances: Vec<i64> = (0..=source_length as i64).map(|length| length * costs.deletion).collect();
    for wanted in target.chars() {
        let mut diagonal = distances[0];
        distances[0] += costs.insertion;
        for (place, found) in source.chars().enumerate() {
            let substituted = diagonal + if found == wanted { 0 } else { costs.substitution };
            diagonal = distances[place + 1];
            distances[place + 1] = substituted.min(diagonal + costs.insertion).min(distances[place] + costs.deletion);
        }
        if bound.is_some_and(|bound| distances.iter().all(|distance| *distance > bound)) {
            break;
        }
    }
    Ok(distances[source_length].min(bound.map_or(i64::MAX, |bound| bound + 1)))
}

/// Returns a text's Soundex code. As in PostgreSQL, and unlike in the census' Soundex, H and W separate two consonants of one group.
fn soundex(text: &str) -> String {
    let digit = |byte: u8| match byte.to_ascii_uppercase() {
        b'B' | b'F' | b'P' | b'V' => b'1',
        b'C' | b'G' | b'J' | b'K' | b'Q' | b'S' | b'X' | b'Z' => b'2',
        b'D' | b'T' => b'3',
        b'L' => b'4',
        b'M' | b'N' => b'5',
        b'R' => b'6',
        b'A'..=b'Z' => b'0',
        other => other,
    };
    let word = text.trim_start_matches(|character: char| !character.is_ascii_alphabetic()).as_bytes();
    let Some(first) = word.first() else { return String::new() };
    let changes = word.windows(2).filter(|pair| pair[1].is_ascii_alphabetic() && digit(pair[0]) != digit(pair[1]));
    let digits = changes.map(|pair| digit(pair[1])).filter(|digit| *digit != b'0');
    [first.to_ascii_uppercase()].into_iter().chain(digits).chain(std::iter::repeat(b'0')).take(CODE_LENGTH).map(char::from).collect()
}

/// Computes `difference`: the number of positions in which the Soundex codes of two texts agree.
fn differences(call: &Call) -> Result<ArrayRef> {
    int4s(each2(call.text(0), call.text(1), |one, other| {
        let (one, other) = (soundex(one), soundex(other));
        Ok(Some((0..CODE_LENGTH).filter(|place| one.as_bytes().get(*place) == other.as_bytes().get(*place)).count() as i32))
    }))
}

/// Returns a text's Double Metaphone codes. As in PostgreSQL, non-ASCII bytes and a leading blank are silent; the library can only slice
/// ASCII.
fn double_metaphone(text: &str) -> DoubleMetaphoneResult {
    let plain = |(place, byte): (usize, u8)| if byte.is_ascii_graphic() || byte == b' ' && place > 0 { char::from(byte) } else { '?' };
    DoubleMetaphone::new(Some(CODE_LENGTH)).double_metaphone(&text.bytes().enumerate().map(plain).collect::<String>())
}
