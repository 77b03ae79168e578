//! The keys of a BM25 index. Its run is an ordinary run of terms, so frequencies and lengths are in the keys, and merges keep them.
//!
//! | Key | Rows |
//! |---|---|
//! | `00`, a length (u32, big endian) | those with so many lexemes. Each indexed row whose text is not NULL has one such key |
//! | a word, `00`, a frequency (u16, big endian, saturating) | those that have the word so often |

use std::ops::Range;

use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use quire_error::SqlError;
use quire_segment::{Block, Run};
use quire_values::text_search::Config;

/// Calls `take` with the number of each row and each of its keys.
pub(crate) fn each_key(config: &Config, values: &ArrayRef, take: &mut dyn FnMut(usize, &[u8])) -> Result<(), SqlError> {
    let texts = cast(values, &DataType::Utf8View).map_err(|error| SqlError::internal(format!("a BM25 index needs texts: {error}")))?;
    let mut key = vec![];
    let mut take_key = |row: usize, word: &str, number: &[u8]| {
        key.clear();
        key.extend_from_slice(word.as_bytes());
        key.push(0);
        key.extend_from_slice(number);
        take(row, &key);
    };
    for (row, text) in texts.as_string_view().iter().enumerate() {
        let Some(text) = text else { continue };
        let mut length = 0_u32;
        for (word, count) in config.count_words(text) {
            length = length.saturating_add(count);
            take_key(row, &word, &u16::try_from(count).unwrap_or(u16::MAX).to_be_bytes());
        }
        take_key(row, "", &length.to_be_bytes());
    }
    Ok(())
}

/// The keys that begin with `low`, which are those below `high`.
pub(super) struct KeyRange {
    low: Vec<u8>,
    high: Vec<u8>,
}

impl KeyRange {
    pub(super) fn of_word(word: &str) -> KeyRange {
        KeyRange { low: [word.as_bytes(), &[0]].concat(), high: [word.as_bytes(), &[1]].concat() }
    }

    pub(super) fn of_lengths() -> KeyRange {
        KeyRange::of_word("")
    }

    pub(super) fn of_key(key: &[u8]) -> KeyRange {
        KeyRange { low: key.to_vec(), high: [key, &[0]].concat() }
    }

    /// Returns the numbers of the leaves that may have keys of this range.
    pub(super) fn leaves(&self, run: &Run) -> Range<usize> {
        run.leaves(&self.low, &self.high)
    }

    /// Returns a leaf's entries in this range.
    pub(super) fn entries(&self, leaf: &Block) -> Range<usize> {
        leaf.range(&self.low, &self.high)
    }

    /// Returns a leaf's entries in the range of a word, each with the word's frequency in its rows.
    pub(super) fn frequencies(&self, leaf: &Block) -> impl Iterator<Item = (usize, u16)> {
        self.entries(leaf).filter_map(move |at| Some((at, u16::from_be_bytes(self.number(leaf, at)?))))
    }

    /// Returns a leaf's entries in the range of the lengths, each with the length of its rows.
    pub(super) fn lengths(&self, leaf: &Block) -> impl Iterator<Item = (usize, u32)> {
        self.entries(leaf).filter_map(move |at| Some((at, u32::from_be_bytes(self.number(leaf, at)?))))
    }

    /// Returns the bytes of an entry's key after `low`; `None` if they have another size. The checks of a run accept any key.
    fn number<const BYTES: usize>(&self, leaf: &Block, at: usize) -> Option<[u8; BYTES]> {
        let (prefix, suffix) = leaf.key(at);
        if prefix.len() + suffix.len() != self.low.len() + BYTES {
            return None;
        }
        let mut number = [0; BYTES];
        for (to, from) in number.iter_mut().rev().zip(prefix.iter().chain(suffix).rev()) {
            *to = *from;
        }
        Some(number)
    }
}
