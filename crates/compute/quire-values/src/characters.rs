//! Counts and positions of characters in UTF-8, a machine word at a time. The standard library is tuned for longer texts than most columns have.

use arrow::array::{Array, Int32Array, MAX_INLINE_VIEW_LEN, StringViewArray};
use arrow::buffer::BooleanBuffer;

/// A mask with the lowest bit of each byte of a 64-bit word.
const LOW_BITS: u64 = u64::from_ne_bytes([1; 8]);

#[inline]
pub fn is_ascii(bytes: &[u8]) -> bool {
    let bits = match bytes.len() {
        0..8 => bytes.iter().fold(0, |bits, byte| bits | u64::from(*byte)),
        8..32 => union_of_words::<8>(bytes),
        _ => union_of_words::<32>(bytes),
    };
    bits & (LOW_BITS << 7) == 0
}

/// The bitwise OR of at least `N` bytes, read `N` at a time. The last read overlaps the one before it, so no single bytes are left.
#[inline(always)]
fn union_of_words<const N: usize>(bytes: &[u8]) -> u64 {
    let union = |block: &[u8]| block.as_chunks::<8>().0.iter().fold(0, |bits, word| bits | u64::from_ne_bytes(*word));
    let mut bits = union(&bytes[bytes.len() - N..]);
    for block in bytes.as_chunks::<N>().0 {
        bits |= union(block);
    }
    bits
}

/// Counts the characters of a UTF-8 text.
#[inline]
pub fn count(text: &str) -> usize {
    if is_ascii(text.as_bytes()) { text.len() } else { text.len() - continuation_bytes(text.as_bytes()) }
}

/// Counts the characters of each text of a column. A text has at most a gigabyte, so its count fits.
pub fn counts(texts: &StringViewArray) -> Int32Array {
    let views = &texts.views()[..];
    let mut counts: Vec<i32> = views.iter().map(|view| *view as i32).collect();
    // A short text is in its view, whose length is the count if no byte has its highest bit. That length does not have it either.
    let unsure = BooleanBuffer::collect_bool(views.len(), |row| {
        let view = views[row];
        let bits = view as u64 | (view >> 64) as u64;
        (view as u32 > MAX_INLINE_VIEW_LEN) | (bits & (LOW_BITS << 7) != 0)
    });
    for row in unsure.set_indices() {
        counts[row] = count(texts.value(row)) as i32;
    }
    Int32Array::new(counts.into(), texts.nulls().cloned())
}

/// Counts the UTF-8 continuation bytes, which have the form `10xxxxxx`.
fn continuation_bytes(bytes: &[u8]) -> usize {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut found = 0;
    for word in words {
        let word = u64::from_ne_bytes(*word);
        // The product has the sum of the eight bytes in its highest byte.
        found += (((word >> 7) & !(word >> 6) & LOW_BITS).wrapping_mul(LOW_BITS) >> 56) as usize;
    }
    for byte in rest {
        found += usize::from(byte & 0xc0 == 0x80);
    }
    found
}

/// The length in bytes of the first `characters` characters, or of the text if it has fewer.
#[inline]
pub fn prefix_bytes(text: &str, characters: usize) -> usize {
    if characters >= text.len() {
        return text.len();
    }
    if is_ascii(&text.as_bytes()[..characters]) {
        return characters;
    }
    text.char_indices().nth(characters).map_or(text.len(), |(at, _)| at)
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int32Array, StringViewArray};

    use super::{count, counts, is_ascii, prefix_bytes};

    #[test]
    fn a_column_keeps_its_nulls() {
        let texts = StringViewArray::from(vec![Some("x"), Some("äb"), None, Some("a text of 漢字 that is long")]);
        assert_eq!(counts(&texts.slice(1, 3)), Int32Array::from(vec![Some(2), None, Some(25)]));
    }

    #[test]
    fn short_and_long_texts_are_counted_in_one_column() {
        let texts: Vec<String> = (0..16).flat_map(|before| ["", "ä", "😀b"].map(|end| "a".repeat(before) + end)).collect();
        let wanted = Int32Array::from_iter_values(texts.iter().map(|text| text.chars().count() as i32));
        assert_eq!(counts(&StringViewArray::from_iter_values(&texts)), wanted);
    }

    #[test]
    fn a_wide_character_is_seen_at_every_position() {
        for (before, after) in (0..70).flat_map(|before| (0..40).map(move |after| (before, after))) {
            for middle in ["", "ä", "漢😀яя😀"] {
                let text = format!("{}{middle}{}", "a".repeat(before), " ".repeat(after));
                assert_eq!((is_ascii(text.as_bytes()), count(&text)), (text.is_ascii(), text.chars().count()), "{text}");
                for characters in [0, before, before + 1, before + after, usize::MAX] {
                    assert_eq!(prefix_bytes(&text, characters), text.chars().take(characters).map(char::len_utf8).sum::<usize>(), "{text}");
                }
            }
        }
    }
}
