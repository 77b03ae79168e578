//! Lawrence Philips' Metaphone, in the variant whose codes PostgreSQL gives. Libraries have other variants.

use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::Row;

/// PostgreSQL's limit in bytes for the argument of `metaphone` and for the resulting code.
const BYTES_MAX: usize = 255;

/// Returns a text's Metaphone code, of at most `length` characters.
pub(super) fn metaphone(text: &str, length: i32) -> Row<String> {
    let too_long =
        |what: &str| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{what} exceeds the maximum length of {BYTES_MAX} bytes"));
    let length = match usize::try_from(length) {
        _ if text.is_empty() => 0,
        _ if text.len() > BYTES_MAX => return Err(too_long("argument")),
        Ok(0) | Err(_) => return Err(SqlError::new(sqlstate::ZERO_LENGTH_CHARACTER_STRING, "output cannot be empty string")),
        Ok(length @ ..=BYTES_MAX) => length,
        Ok(_) => return Err(too_long("output")),
    };
    let word = text.trim_start_matches(|character: char| !character.is_ascii_alphabetic()).to_ascii_uppercase();
    let (first, mut at) = first_sound(&word);
    let mut code = first.to_string();
    while at < word.len() && code.len() < length {
        let (before, rest) = word.as_bytes().split_at(at);
        let (sound, letters) = sound(before, rest);
        code.extend(sound.iter().copied().map(char::from));
        at += letters;
    }
    code.truncate(length);
    Ok(Some(code))
}

fn is_vowel(letter: &u8) -> bool {
    b"AEIOU".contains(letter)
}

/// Returns the Metaphone code for a sound that occurs only at the start of a word, and the number of letters that it consumes.
fn first_sound(word: &str) -> (&str, usize) {
    match word.as_bytes() {
        [b'A', b'E', ..] | [b'G' | b'K' | b'P', b'N', ..] | [b'W', b'H' | b'R', ..] => (&word[1..2], 2),
        [b'W', next, ..] if is_vowel(next) => ("W", 2),
        [b'X', ..] => ("S", 1),
        [first, ..] if is_vowel(first) => (&word[..1], 1),
        _ => ("", 0),
    }
}

/// Returns the Metaphone code for the start of `rest`, and the number of letters that it consumes. X stands for "sh", and 0 for "th".
fn sound<'a>(before: &[u8], rest: &'a [u8]) -> (&'a [u8], usize) {
    const SILENT: (&[u8], usize) = (b"", 1);
    match (before, rest) {
        ([.., last], [letter, ..]) if last == letter && *letter != b'C' => SILENT,
        ([.., b'M'], [b'B', ..]) | ([.., b'C'], [b'K', ..]) => SILENT,
        (_, [b'C', b'I', b'A', ..]) => (b"X", 2),
        ([.., b'S'], [b'C', b'E' | b'I' | b'Y', ..]) => (b"", 2),
        (_, [b'C', b'E' | b'I' | b'Y', ..]) => (b"S", 2),
        ([.., b'S'], [b'C', b'H', ..]) | (_, [b'C', b'H', b'R', ..]) => (b"K", 2),
        (_, [b'C' | b'S', b'H', ..]) => (b"X", 2),
        (_, [b'D', b'G', b'E' | b'I' | b'Y', ..]) => (b"J", 2),
        ([.., b'B' | b'D' | b'H', _, _] | [.., b'H', _, _, _], [b'G', b'H', ..]) => SILENT,
        (_, [b'G' | b'P', b'H', ..]) => (b"F", 2),
        (_, [b'G', b'N', after @ ..]) if after.starts_with(b"ED") || !after.first().is_some_and(u8::is_ascii_alphabetic) => SILENT,
        (_, [b'G', b'E' | b'I' | b'Y', ..]) => (b"J", 1),
        ([.., b'C' | b'G' | b'P' | b'S' | b'T'], [b'H', ..]) => SILENT,
        (_, [b'H' | b'W' | b'Y', next, ..]) if is_vowel(next) => (&rest[..1], 1),
        (_, [b'S' | b'T', b'I', b'A' | b'O', ..]) => (b"X", 1),
        (_, [b'S', b'C', b'H', b'W', ..]) => (b"X", 3),
        (_, [b'T', b'H', ..]) => (b"0", 2),
        (_, [b'C' | b'G' | b'Q', ..]) => (b"K", 1),
        (_, [b'D', ..]) => (b"T", 1),
        (_, [b'V', ..]) => (b"F", 1),
        (_, [b'X', ..]) => (b"KS", 1),
        (_, [b'Z', ..]) => (b"S", 1),
        (_, [letter, ..]) if b"BFJKLMNPRST".contains(letter) => (&rest[..1], 1),
        _ => SILENT,
    }
}
