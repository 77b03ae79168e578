//! How alike texts are, as pg_trgm has it: by the groups of three characters that they share.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow::array::{ArrayRef, Float32Array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};

use crate::SqlError;
use crate::functions::base::column_builders::{Row, bools, wanted};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Function, Gives, Kind, each1, each2, form};

/// The operator `%`.
const SIMILAR: &str = "quire_similar";
/// The operator `<->`.
const DISTANCE: &str = "quire_text_distance";

/// From here on `%` says that texts are alike: `pg_trgm.similarity_threshold`, as it is if nobody sets it.
const THRESHOLD: f32 = 0.3;
/// Likewise `<%` and `<<%`: `pg_trgm.word_similarity_threshold` and `pg_trgm.strict_word_similarity_threshold`.
const WORD_THRESHOLD: f32 = 0.6;
const STRICT_THRESHOLD: f32 = 0.5;

/// Three characters, or three bytes of the checksum of those that take more than a byte each. They are sorted as signed bytes.
type Trigram = [i8; 3];

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        real_udf("similarity", |call| reals(call, similarity)),
        real_udf("word_similarity", |call| reals(call, |word, text| word_similarity(word, text, false))),
        real_udf("strict_word_similarity", |call| reals(call, |word, text| word_similarity(word, text, true))),
        Function::udf(
            "show_trgm",
            vec![form(&[Kind::Text], Gives::List(Kind::Text), |call| {
                call.text_lists(each1(call.text(0), |text| Ok(Some(trigrams(text).into_iter().map(|t| Some(shown(t))).collect()))))
            })],
        ),
    ]
}

pub(crate) fn operators() -> Vec<ScalarUDF> {
    let says = |name, run| Function::udf(name, vec![form(&[Kind::Text, Kind::Text], Gives::Is(Kind::Bool), run)]);
    vec![
        says(SIMILAR, |call| alike(call, |a, b| similarity(a, b) >= THRESHOLD)),
        says("quire_word_similar", |call| alike(call, |word, text| word_similarity(word, text, false) >= WORD_THRESHOLD)),
        says("quire_strict_word_similar", |call| alike(call, |word, text| word_similarity(word, text, true) >= STRICT_THRESHOLD)),
        real_udf(DISTANCE, |call| reals(call, |a, b| 1.0 - similarity(a, b))),
        real_udf("quire_word_distance", |call| reals(call, |word, text| 1.0 - word_similarity(word, text, false))),
        real_udf("quire_strict_word_distance", |call| reals(call, |word, text| 1.0 - word_similarity(word, text, true))),
    ]
}

fn real_udf(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
    Function::udf(name, vec![form(&[Kind::Text, Kind::Text], Gives::By(real), run)])
}

fn alike(call: &Call, f: fn(&str, &str) -> bool) -> Result<ArrayRef> {
    bools(each2(call.text(0), call.text(1), |a, b| Ok(Some(f(a, b)))))
}

fn real(_: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    plain(DataType::Float32)
}

fn reals(call: &Call, f: fn(&str, &str) -> f32) -> Result<ArrayRef> {
    let rows = each2(call.text(0), call.text(1), |a, b| -> Row<f32> { Ok(Some(f(a, b))) });
    Ok(Arc::new(wanted(rows).collect::<std::result::Result<Float32Array, SqlError>>().map_err(sql_error)?))
}

/// The part that two texts share of all that they have.
fn similarity(a: &str, b: &str) -> f32 {
    let (a, b) = (trigrams(a), trigrams(b));
    if a.is_empty() || b.is_empty() {
        return 0.0;
    }
    let shared = a.intersection(&b).count();
    shared as f32 / (a.len() + b.len() - shared) as f32
}

/// The greatest part that a text's trigrams share with those of a run in another text; with `whole`, of a run of whole words.
///
/// A run ends at each trigram where it may, and begins there where it is most alike; the next one begins no earlier.
fn word_similarity(text: &str, among: &str, whole: bool) -> f32 {
    let wanted = trigrams(text);
    let places = places(among);
    let alike = |run: &Run| run.shared as f32 / (wanted.len() + run.different - run.shared) as f32;
    // Where each trigram of the run stands last.
    let mut last: HashMap<Trigram, usize> = HashMap::new();
    let mut run: Option<Run> = whole.then(Run::default);
    let mut best = 0.0_f32;
    for (end, place) in places.iter().enumerate() {
        let is_wanted = wanted.contains(&place.trigram);
        if run.is_none() && is_wanted {
            run = Some(Run { begin: end, ..Run::default() });
        }
        let Some(run) = &mut run else { continue };
        if last.insert(place.trigram, end).is_none() {
            run.different += 1;
            run.shared += usize::from(is_wanted);
        }
        if if whole { !place.ends_word } else { !is_wanted } {
            continue;
        }
        let first = run.begin;
        let mut shorter = *run;
        for (begin, place) in places.iter().enumerate().take(end + 1).skip(first) {
            shorter.begin = begin;
            if (!whole || place.begins_word) && alike(&shorter) > alike(run) {
                *run = shorter;
            }
            if last.get(&place.trigram) == Some(&begin) {
                shorter.different -= 1;
                shorter.shared -= usize::from(wanted.contains(&place.trigram));
            }
        }
        best = best.max(alike(run));
        for (left, place) in places.iter().enumerate().take(run.begin).skip(first) {
            if last.get(&place.trigram) == Some(&left) {
                last.remove(&place.trigram);
            }
        }
    }
    best
}

/// Trigrams that follow each other in a text: how many different ones there are, and how many of these are looked for.
#[derive(Clone, Copy, Default)]
struct Run {
    begin: usize,
    different: usize,
    shared: usize,
}

/// A trigram where it stands in a text.
struct Place {
    trigram: Trigram,
    begins_word: bool,
    ends_word: bool,
}

/// Of each word, in small letters, with two blanks before it and one after.
fn places(text: &str) -> Vec<Place> {
    let mut found = vec![];
    for word in text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
        let padded: Vec<char> = "  ".chars().chain(word.to_lowercase().chars()).chain([' ']).collect();
        let count = padded.len() - 2;
        found.extend(padded.windows(3).enumerate().map(|(at, three)| Place {
            trigram: trigram(&three.iter().collect::<String>()),
            begins_word: at == 0,
            ends_word: at + 1 == count,
        }));
    }
    found
}

fn trigrams(text: &str) -> BTreeSet<Trigram> {
    places(text).into_iter().map(|place| place.trigram).collect()
}

fn trigram(characters: &str) -> Trigram {
    let bytes = characters.as_bytes().try_into().unwrap_or_else(|_| {
        let [a, b, c, _] = checksum(characters.as_bytes()).to_le_bytes();
        [a, b, c]
    });
    bytes.map(u8::cast_signed)
}

/// As PostgreSQL's older versions computed CRC-32: by the table for reflected bits, but shifted the other way.
fn checksum(bytes: &[u8]) -> u32 {
    let entry = |byte: u32| (0..8).fold(byte, |crc, _| if crc & 1 == 1 { crc >> 1 ^ 0xEDB8_8320 } else { crc >> 1 });
    !bytes.iter().fold(u32::MAX, |crc, byte| entry(crc >> 24 ^ u32::from(*byte)) ^ crc << 8)
}

fn shown(trigram: Trigram) -> String {
    let bytes = trigram.map(i8::cast_unsigned);
    match std::str::from_utf8(&bytes) {
        Ok(text) if text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b' ') => text.to_string(),
        _ => format!("0x{}", hex::encode(bytes)),
    }
}
