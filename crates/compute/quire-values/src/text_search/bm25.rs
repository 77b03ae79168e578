//! The arithmetic of BM25, which ranks texts by the words of a query.
//!
//! An index and the operator `<@>` must give the same score in each bit. So both start a row's sum at zero, add [`Weights::part`] in the
//! order of [`Weights::words`], and subtract the sum from zero.

use quire_error::{SqlError, sqlstate};
use quire_types::TextIndex;

use super::config::Config;

/// The most distinct words of a query. A search reads the postings of each in every segment.
pub const QUERY_WORDS_MAX: usize = 1024;

/// The number of length bytes that stand for themselves: those that the floating-point form of greater lengths leaves unused.
const PLAIN_LENGTHS: u32 = 24;

/// Rounds a text's number of words down to one byte, as Lucene does. Lengths up to 40 stay exact, and longer ones keep four bits.
pub fn length_byte(length: u32) -> u8 {
    let length = length.min(i32::MAX.cast_unsigned());
    if length < PLAIN_LENGTHS + 8 {
        return length as u8;
    }
    let excess = length - PLAIN_LENGTHS;
    let shift = excess.ilog2() - 3;
    (PLAIN_LENGTHS + (((excess >> shift) & 7) | ((shift + 1) << 3))) as u8
}

/// Returns the least length that [`length_byte`] rounds to this byte.
#[inline]
fn length_of(byte: u8) -> u32 {
    let byte = u32::from(byte);
    if byte < PLAIN_LENGTHS + 8 {
        return byte;
    }
    let code = byte - PLAIN_LENGTHS;
    PLAIN_LENGTHS + (((code & 7) | 8) << ((code >> 3) - 1))
}

/// Returns the distinct words of a query, sorted by bytes, each with its number of repeats. Fails with 54000 if they are too many.
pub fn query_words(config: &Config, query: &str) -> Result<Vec<(String, u32)>, SqlError> {
    let words = config.count_words(query);
    if words.len() > QUERY_WORDS_MAX {
        let message = format!("a BM25 query can have at most {QUERY_WORDS_MAX} distinct words");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(words)
}

/// What the rows of an index tell about the words of one query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    pub rows: u64,
    /// The number of words in all rows together.
    pub length_sum: u64,
    /// For each word of the query, the number of rows that have it.
    pub rows_with: Vec<u64>,
}

/// All that is needed to score a text for one query: the index's parameters, its mean length, and the weight of each word.
#[derive(Clone, Debug, PartialEq)]
pub struct Weights {
    k1: f32,
    b: f32,
    mean: f32,
    words: Vec<(String, f32)>,
}

impl Weights {
    /// Weighs the words that [`query_words`] has returned. A word weighs more the fewer rows have it, and counts once for each repeat.
    pub fn new(index: TextIndex, words: Vec<(String, u32)>, statistics: &Statistics) -> Weights {
        let rows = statistics.rows as f64;
        let has_words = statistics.rows > 0 && statistics.length_sum > 0;
        let mean = if has_words { statistics.length_sum as f64 / rows } else { 1.0 };
        let mut weighted = Vec::with_capacity(words.len());
        for (at, (word, repeats)) in words.into_iter().enumerate() {
            let rows_with = statistics.rows_with.get(at).copied().unwrap_or(0).min(statistics.rows) as f64;
            let rarity = ((rows - rows_with + 0.5) / (rows_with + 0.5)).ln_1p();
            weighted.push((word, (f64::from(repeats) * rarity) as f32));
        }
        Weights { k1: index.k1, b: index.b, mean: mean as f32, words: weighted }
    }

    /// Encodes the weights in little endian: k1, b and the mean length, then for each word its weight, its size in two bytes and its UTF-8.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes: Vec<u8> = [self.k1, self.b, self.mean].into_iter().flat_map(f32::to_le_bytes).collect();
        for (word, weight) in &self.words {
            bytes.extend(weight.to_le_bytes());
            bytes.extend(u16::try_from(word.len()).expect("long words are cut").to_le_bytes());
            bytes.extend_from_slice(word.as_bytes());
        }
        bytes
    }

    /// Decodes what [`Weights::to_bytes`] has written. A statement may pass any bytes, and gets 22023 for malformed ones.
    pub fn from_bytes(bytes: &[u8]) -> Result<Weights, SqlError> {
        Weights::decode(bytes).ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "malformed BM25 weights"))
    }

    fn decode(mut bytes: &[u8]) -> Option<Weights> {
        let k1 = take_number(&mut bytes)?;
        let b = take_number(&mut bytes).filter(|b| *b <= 1.0)?;
        let mean = take_number(&mut bytes).filter(|mean| *mean > 0.0)?;
        let mut words: Vec<(String, f32)> = vec![];
        while !bytes.is_empty() {
            let weight = take_number(&mut bytes)?;
            let word = take_word(&mut bytes)?;
            let previous = words.last().map_or("", |last| last.0.as_str());
            if word <= previous || words.len() == QUERY_WORDS_MAX {
                return None;
            }
            words.push((word.to_string(), weight));
        }
        Some(Weights { k1, b, mean, words })
    }

    /// Returns the query's words with their weights, sorted by bytes.
    pub fn words(&self) -> &[(String, f32)] {
        &self.words
    }

    /// Returns the frequency at which a word has half its greatest part in a text of this length.
    #[inline]
    pub fn norm(&self, length_byte: u8) -> f32 {
        self.k1 * (1.0 - self.b + self.b * length_of(length_byte) as f32 / self.mean)
    }

    /// Returns what a word adds to the sum of a text that has it `frequency` times.
    #[inline]
    pub fn part(&self, weight: f32, frequency: u16, norm: f32) -> f32 {
        let frequency = f32::from(frequency);
        weight * frequency * (self.k1 + 1.0) / (frequency + norm)
    }

    /// Computes `<@>`: the negated score of a text, or positive zero if it has none of the words.
    pub fn score(&self, config: &Config, text: &str) -> f32 {
        let mut frequencies = vec![0u16; self.words.len()];
        let mut length = 0u32;
        config.each_counted_word(text, &mut |word| {
            length = length.saturating_add(1);
            if let Ok(at) = self.words.binary_search_by(|known| known.0.cmp(&word)) {
                frequencies[at] = frequencies[at].saturating_add(1);
            }
        });
        let norm = self.norm(length_byte(length));
        let mut sum = 0.0f32;
        for ((_, weight), frequency) in self.words.iter().zip(frequencies) {
            if frequency > 0 {
                sum += self.part(*weight, frequency, norm);
            }
        }
        0.0 - sum
    }
}

/// Takes a finite number that is not negative off the front of encoded weights.
fn take_number(bytes: &mut &[u8]) -> Option<f32> {
    let (number, rest) = bytes.split_first_chunk::<4>()?;
    *bytes = rest;
    Some(f32::from_le_bytes(*number)).filter(|number| number.is_finite() && *number >= 0.0)
}

fn take_word<'b>(bytes: &mut &'b [u8]) -> Option<&'b str> {
    let (size, rest) = bytes.split_first_chunk::<2>()?;
    let (word, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes(*size)))?;
    *bytes = rest;
    std::str::from_utf8(word).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;

    const INDEX: TextIndex = TextIndex { config: 0, k1: 1.2, b: 0.75 };

    fn config(name: &str) -> Arc<Config> {
        Config::of(Config::builtin_oid(name).expect("the name is built in"), None).expect("the configuration is built in")
    }

    /// Returns the weights of `flutter`, which 1 of 10 rows has, and of twice `wing`, which 4 have. The mean length is 5.
    fn weights() -> Weights {
        let words = query_words(&config("english"), "the wings, a wing and flutter").expect("the words are few");
        assert_eq!(words, [("flutter".to_string(), 1), ("wing".to_string(), 2)]);
        Weights::new(INDEX, words, &Statistics { rows: 10, length_sum: 50, rows_with: vec![1, 4] })
    }

    #[test]
    fn a_score_follows_the_formula() {
        let norm = 1.2 * (0.25 + 0.75 * 4.0 / 5.0);
        let flutter = (1.0f64 + 9.5 / 1.5).ln() * 2.2 / (1.0 + norm);
        let wing = 2.0 * (1.0f64 + 6.5 / 4.5).ln() * 2.0 * 2.2 / (2.0 + norm);
        let score = weights().score(&config("english"), "Wings flutter in the wing tunnel");
        assert!((f64::from(score) + flutter + wing).abs() < 1e-5, "{score}");
    }

    #[test]
    fn a_text_without_any_word_scores_positive_zero() {
        for text in ["", "the", "tunnel"] {
            assert_eq!(weights().score(&config("english"), text).to_bits(), 0);
        }
    }

    #[test]
    fn a_match_is_negative_with_any_statistics() {
        let simple = config("simple");
        for rows in [0, 1, u64::from(u32::MAX)] {
            let statistics = Statistics { rows, length_sum: rows, rows_with: vec![u64::MAX] };
            assert!(Weights::new(INDEX, simple.count_words("wing"), &statistics).score(&simple, "wing") < 0.0, "{rows}");
        }
    }

    #[test]
    fn short_lengths_are_exact_and_long_ones_are_rounded_down() {
        for length in 0..=40 {
            assert_eq!(length_of(length_byte(length)), length);
        }
        for byte in 1..=u8::MAX {
            assert_eq!(length_byte(length_of(byte)), byte);
            assert_eq!(length_byte(length_of(byte) - 1), byte - 1);
        }
        assert_eq!(length_byte(u32::MAX), u8::MAX);
    }

    #[test]
    fn counts_are_not_limited_as_positions_are_and_long_words_are_cut() {
        let simple = config("simple");
        assert_eq!(simple.count_words(&"wing ".repeat(20_000)), [("wing".to_string(), 20_000)]);
        assert_eq!(simple.count_words(&format!("a{}", "é".repeat(600))), [(format!("a{}", "é".repeat(499)), 1)]);
    }

    #[test]
    fn a_query_has_a_limited_number_of_words() {
        let simple = config("simple");
        let query = |count: usize| (0..count).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
        assert!(query_words(&simple, &query(QUERY_WORDS_MAX)).is_ok());
        assert!(query_words(&simple, &query(QUERY_WORDS_MAX + 1)).is_err());
    }

    #[test]
    fn weights_are_read_back_and_malformed_ones_are_refused() {
        let bytes = weights().to_bytes();
        assert_eq!(Weights::from_bytes(&bytes).ok(), Some(weights()));
        assert!(Weights::from_bytes(&bytes[..bytes.len() - 1]).is_err());
        assert!(Weights::from_bytes(&Weights { mean: f32::NAN, ..weights() }.to_bytes()).is_err());
        let mut unsorted = weights();
        unsorted.words.reverse();
        assert!(Weights::from_bytes(&unsorted.to_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_are_refused_or_can_score(kept in 0usize..40, rest in proptest::collection::vec(any::<u8>(), 0..24)) {
            let mut bytes = weights().to_bytes();
            bytes.truncate(kept);
            bytes.extend(rest);
            if let Ok(read) = Weights::from_bytes(&bytes) {
                assert_eq!(read.to_bytes(), bytes);
                read.score(&config("english"), "wing flutter");
            }
        }
    }
}
