//! Text similarity as in pg_trgm: by the groups of three characters (trigrams) that texts share.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float32Array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::SqlError;
use quire_values::without_case;

use crate::functions::base::column_builders::{Row, bools, wanted};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, each3, form};

/// Name of the kernel for the pg_trgm similarity operator `%`.
const SIMILAR: &str = "quire_similar";
/// Name of the kernel for the pg_trgm distance operator `<->`.
const DISTANCE: &str = "quire_text_distance";

/// A trigram: three ASCII characters, or three bytes of a checksum if any character is multibyte. Each byte has its highest bit flipped,
/// because PostgreSQL sorts them as signed bytes.
type Trigram = u32;
const SIGN_BITS: Trigram = 0x80_80_80;
/// How many trigrams of a long text are collected between sorts. A single sort cannot be cancelled.
const SORTED_AT_ONCE: usize = 1 << 20;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        real_udf("similarity", |call| reals(call, similarity)),
        real_udf("word_similarity", |call| reals(call, |word, text| word_similarity(word, text, false))),
        real_udf("strict_word_similarity", |call| reals(call, |word, text| word_similarity(word, text, true))),
        Function::udf(
            "show_trgm",
            vec![form(&[Kind::Text], ResultType::List(Kind::Text), |call| {
                call.text_lists(each1(call.text(0), |text| Ok(Some(trigrams(text).into_iter().map(|t| Some(shown(t))).collect()))))
            })],
        ),
    ]
}

pub(crate) fn operators() -> Vec<ScalarUDF> {
    // The third argument is the session's threshold.
    let says = |name, run| Function::udf(name, vec![form(&[Kind::Text, Kind::Text, Kind::Float8], ResultType::Is(Kind::Bool), run)]);
    vec![
        says(SIMILAR, |call| alike(call, similarity)),
        says("quire_word_similar", |call| alike(call, |word, text| word_similarity(word, text, false))),
        says("quire_strict_word_similar", |call| alike(call, |word, text| word_similarity(word, text, true))),
        real_udf(DISTANCE, |call| reals(call, |a, b| 1.0 - similarity(a, b))),
        real_udf("quire_word_distance", |call| reals(call, |word, text| 1.0 - word_similarity(word, text, false))),
        real_udf("quire_strict_word_distance", |call| reals(call, |word, text| 1.0 - word_similarity(word, text, true))),
    ]
}

fn real_udf(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
    Function::udf(name, vec![form(&[Kind::Text, Kind::Text], ResultType::By(real), run)])
}

fn alike(call: &Call, f: fn(&str, &str) -> f32) -> Result<ArrayRef> {
    bools(each3(call.text(0), call.text(1), call.float8(2), |a, b, threshold| Ok(Some(reaches(f(a, b), threshold)))))
}

/// Whether a similarity reaches the threshold. PostgreSQL compares in double precision: the `real` 0.7 is below a threshold of 0.7.
pub(super) fn reaches(similarity: f32, threshold: f64) -> bool {
    f64::from(similarity) >= threshold
}

fn real(_: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    plain(DataType::Float32)
}

fn reals(call: &Call, f: fn(&str, &str) -> f32) -> Result<ArrayRef> {
    let rows = each2(call.text(0), call.text(1), |a, b| -> Row<f32> { Ok(Some(f(a, b))) });
    Ok(Arc::new(wanted(rows).collect::<std::result::Result<Float32Array, SqlError>>().map_err(sql_error)?))
}

/// Returns the fraction of two texts' distinct trigrams that both texts have.
fn similarity(a: &str, b: &str) -> f32 {
    let (a, b) = (trigrams(a), trigrams(b));
    if a.is_empty() || b.is_empty() {
        return 0.0;
    }
    let shared = a.iter().filter(|trigram| b.binary_search(trigram).is_ok()).count();
    shared as f32 / (a.len() + b.len() - shared) as f32
}

/// Returns the greatest similarity between the trigrams of `text` and a contiguous sequence of trigrams in `among`; with `whole`, a
/// sequence of whole words.
///
/// For each possible end of a sequence, the best start is chosen. The next sequence starts no earlier.
fn word_similarity(text: &str, among: &str, whole: bool) -> f32 {
    let wanted = trigrams(text);
    let mut places = Vec::with_capacity(among.len() + 1);
    each_place(among, |place| places.push(place));
    let alike = |run: &Run| run.shared as f32 / (wanted.len() + run.different - run.shared) as f32;
    // The last position of each trigram in the run.
    let mut last: HashMap<Trigram, usize, foldhash::fast::RandomState> = HashMap::default();
    let mut run: Option<Run> = whole.then(Run::default);
    let mut best = 0.0_f32;
    for (end, place) in quire_kit::cancel::with_checkpoints(places.iter().enumerate()) {
        let is_wanted = wanted.binary_search(&place.trigram).is_ok();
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
        quire_kit::cancel::checkpoint();
        let first = run.begin;
        let mut shorter = *run;
        for (begin, place) in places.iter().enumerate().take(end + 1).skip(first) {
            shorter.begin = begin;
            if (!whole || place.begins_word) && alike(&shorter) > alike(run) {
                *run = shorter;
            }
            if last.get(&place.trigram) == Some(&begin) {
                shorter.different -= 1;
                shorter.shared -= usize::from(wanted.binary_search(&place.trigram).is_ok());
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

/// A run of consecutive trigrams in a text: its start, its number of distinct trigrams, and how many of these the searched text has.
#[derive(Clone, Copy, Default)]
struct Run {
    begin: usize,
    different: usize,
    shared: usize,
}

/// One occurrence of a trigram in a text, and whether it begins or ends a word.
pub(super) struct Occurrence {
    pub(super) trigram: Trigram,
    begins_word: bool,
    ends_word: bool,
}

/// Calls `take` with each trigram of a text, in order. Each word is lowercased and padded with two blanks before it and one after.
pub(super) fn each_place(text: &str, mut take: impl FnMut(Occurrence)) {
    for word in text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
        quire_kit::cancel::checkpoint();
        let lower = (!word.is_ascii()).then(|| without_case(word));
        let mut three = [' '; 3];
        for letter in lower.as_deref().unwrap_or(word).chars().chain([' ']) {
            three = [three[1], three[2], letter.to_ascii_lowercase()];
            take(Occurrence { trigram: trigram(three), begins_word: three[1] == ' ', ends_word: letter == ' ' });
        }
    }
}

/// Returns the distinct trigrams of a text in ascending order.
pub(super) fn trigrams(text: &str) -> Vec<Trigram> {
    let mut found = Vec::with_capacity(text.len().min(SORTED_AT_ONCE) + 1);
    let mut unsorted_max = SORTED_AT_ONCE;
    each_place(text, |place| {
        found.push(place.trigram);
        if found.len() >= unsorted_max {
            quire_kit::cancel::checkpoint();
            found.sort_unstable();
            found.dedup();
            unsorted_max = 2 * found.len() + SORTED_AT_ONCE;
        }
    });
    found.sort_unstable();
    found.dedup();
    found
}

#[inline]
pub(super) fn trigram(characters: [char; 3]) -> Trigram {
    let [a, b, c] = characters.map(u32::from);
    SIGN_BITS ^ if (a | b | c) < 0x80 { a << 16 | b << 8 | c } else { checksum(String::from_iter(characters).as_bytes()).swap_bytes() >> 8 }
}

#[inline]
pub(super) fn trigram_bytes(trigram: Trigram) -> [u8; 3] {
    let [_, bytes @ ..] = (trigram ^ SIGN_BITS).to_be_bytes();
    bytes
}

/// Computes PostgreSQL's legacy CRC-32, which uses the table for reflected bits but shifts the other way.
fn checksum(bytes: &[u8]) -> u32 {
    let entry = |byte: u32| (0..8).fold(byte, |crc, _| if crc & 1 == 1 { crc >> 1 ^ 0xEDB8_8320 } else { crc >> 1 });
    !bytes.iter().fold(u32::MAX, |crc, byte| entry(crc >> 24 ^ u32::from(*byte)) ^ crc << 8)
}

fn shown(trigram: Trigram) -> String {
    let bytes = trigram_bytes(trigram);
    match std::str::from_utf8(&bytes) {
        Ok(text) if text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b' ') => text.to_string(),
        _ => format!("0x{}", hex::encode(bytes)),
    }
}
