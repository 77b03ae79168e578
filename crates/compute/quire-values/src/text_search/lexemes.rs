//! `tsvector`: lexemes with their positions in a document, in text and binary formats.

use quire_error::sqlstate;

use crate::{ValueError, invalid_utf8};

/// The maximum length of a lexeme in bytes.
pub(super) const WORD_BYTES_MAX: usize = 2046;
/// The greatest position in a `tsvector`. Later words get this position too.
pub(crate) const PLACE_MAX: u16 = 16_383;
/// The maximum number of positions of one lexeme.
const PLACES_MAX: usize = 255;
/// The maximum size of all lexemes of a `tsvector` in bytes.
pub(super) const VECTOR_BYTES_MAX: usize = (1 << 20) - 1;

/// A lexeme's position in a document, with its weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub at: u16,
    /// The weight of a position in a `tsvector`, from 0 for D to 3 for A.
    pub weight: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lexeme {
    pub word: String,
    /// The lexeme's positions in ascending order. Empty if the vector has no positions for it.
    pub places: Vec<Place>,
}

/// A `tsvector`: its lexemes, sorted bytewise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vector(pub Vec<Lexeme>);

impl Vector {
    /// Builds a `tsvector` from lexemes in any order, and merges duplicates. Fails if it is too large.
    pub fn of(mut lexemes: Vec<Lexeme>) -> Result<Vector, ValueError> {
        // The sort is stable.
        lexemes.sort_by(|one, other| {
            quire_kit::cancel::checkpoint();
            one.word.cmp(&other.word)
        });
        let mut out: Vec<Lexeme> = Vec::with_capacity(lexemes.len());
        for lexeme in lexemes {
            match out.last_mut().filter(|last| last.word == lexeme.word) {
                Some(last) => last.places.extend(lexeme.places),
                None => out.push(lexeme),
            }
        }
        out.iter_mut().for_each(|lexeme| settle(&mut lexeme.places));
        let bytes: usize = out.iter().map(|lexeme| lexeme.word.len() + 2 * lexeme.places.len()).sum();
        if bytes > VECTOR_BYTES_MAX {
            let message = format!("string is too long for tsvector ({bytes} bytes, max {VECTOR_BYTES_MAX} bytes)");
            return Err(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Vector(out))
    }

    /// Parses a `tsvector` literal.
    pub fn read(text: &str) -> Result<Vector, ValueError> {
        let mut words = Words { text, rest: text, in_query: false };
        let mut lexemes = vec![];
        while let Some(word) = words.next()? {
            lexemes.push(Lexeme { word, places: words.places()? });
        }
        Vector::of(lexemes)
    }

    /// Parses a stored `tsvector`, and may skip the lexemes for which `is_wanted` is false.
    pub(super) fn read_some(kept: &str, is_wanted: impl Fn(&str) -> bool) -> Result<Vector, ValueError> {
        let Some(entries) = plain_entries(kept) else { return Vector::read(kept) };
        let mut lexemes = vec![];
        for (word, rest) in entries.inspect(|_| quire_kit::cancel::checkpoint()).filter(|(word, _)| is_wanted(word)) {
            lexemes.push(Lexeme { word: word.to_string(), places: Words { text: kept, rest, in_query: false }.places()? });
        }
        Ok(Vector(lexemes))
    }

    /// Calls `take` with each lexeme of a stored `tsvector`.
    pub fn each_word(kept: &str, mut take: impl FnMut(&str)) -> Result<(), ValueError> {
        match plain_entries(kept) {
            Some(entries) => entries.for_each(|(word, _)| take(word)),
            None => Vector::read(kept)?.0.iter().for_each(|lexeme| take(&lexeme.word)),
        }
        Ok(())
    }

    /// Formats the `tsvector` as PostgreSQL prints it.
    pub fn write(&self) -> String {
        let lexeme = |lexeme: &Lexeme| {
            let mut out = quoted(&lexeme.word);
            for (i, place) in lexeme.places.iter().enumerate() {
                out.push(if i == 0 { ':' } else { ',' });
                out.push_str(&place.at.to_string());
                if place.weight > 0 {
                    out.push(super::WEIGHTS[usize::from(place.weight)]);
                }
            }
            out
        };
        self.0.iter().map(lexeme).collect::<Vec<_>>().join(" ")
    }

    /// Returns the vector's lexemes that begin with a prefix.
    pub(super) fn beginning_with<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Lexeme> {
        let from = self.0.partition_point(|lexeme| lexeme.word.as_str() < prefix);
        self.0[from..].iter().take_while(move |lexeme| lexeme.word.starts_with(prefix))
    }

    pub(super) fn find(&self, word: &str) -> Option<&Lexeme> {
        self.0.binary_search_by(|lexeme| lexeme.word.as_str().cmp(word)).ok().map(|at| &self.0[at])
    }

    pub fn write_binary(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.0.len() as i32).to_be_bytes());
        for lexeme in &self.0 {
            out.extend_from_slice(lexeme.word.as_bytes());
            out.push(0);
            out.extend_from_slice(&(lexeme.places.len() as u16).to_be_bytes());
            let place = |place: &Place| (u16::from(place.weight) << 14 | place.at).to_be_bytes();
            out.extend(lexeme.places.iter().flat_map(place));
        }
    }

    pub(crate) fn read_binary(bytes: &[u8]) -> Result<Vector, ValueError> {
        let mut bytes = Bytes(bytes);
        let count = i32::from_be_bytes(bytes.take()?);
        let mut lexemes = vec![];
        for _ in 0..count {
            let word = bytes.text()?;
            let places = (0..u16::from_be_bytes(bytes.take()?)).map(|_| {
                let place = u16::from_be_bytes(bytes.take()?);
                if place & PLACE_MAX == 0 {
                    return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid tsvector: a position is 0"));
                }
                Ok(Place { at: place & PLACE_MAX, weight: (place >> 14) as u8 })
            });
            lexemes.push(Lexeme { places: places.collect::<Result<_, ValueError>>()?, word });
        }
        bytes.end()?;
        Vector::of(lexemes)
    }

    /// Appends a key that sorts as PostgreSQL sorts `tsvector` values: by their size in its memory, then by the number of lexemes, then by
    /// the lexemes.
    pub fn sort_key(&self, out: &mut Vec<u8>) {
        let size = |bytes: usize, lexeme: &Lexeme| match (bytes + lexeme.word.len(), lexeme.places.len()) {
            (bytes, 0) => bytes,
            // PostgreSQL aligns the count and the positions to two bytes.
            (bytes, places) => bytes.next_multiple_of(2) + 2 + 2 * places,
        };
        let bytes = 4 * self.0.len() + self.0.iter().fold(0, size);
        out.extend_from_slice(&(bytes as u32).to_be_bytes());
        out.extend_from_slice(&(self.0.len() as u32).to_be_bytes());
        for lexeme in &self.0 {
            // A lexeme with positions sorts before one without, and more positions before fewer.
            out.push(u8::from(lexeme.places.is_empty()));
            out.extend_from_slice(lexeme.word.as_bytes());
            out.push(0);
            out.extend_from_slice(&(!(lexeme.places.len() as u16)).to_be_bytes());
            out.extend(lexeme.places.iter().flat_map(|place| [(!place.at).to_be_bytes(), [0, !place.weight]].concat()));
        }
    }
}

/// Splits a stored `tsvector` into its lexemes, each with its position text. Returns `None` if a lexeme has an escaped character.
fn plain_entries(kept: &str) -> Option<impl Iterator<Item = (&str, &str)>> {
    let mut pieces = kept.strip_prefix('\'').filter(|rest| !rest.contains('\\') && !kept.contains("''"))?.split(['\'']);
    Some(std::iter::from_fn(move || pieces.next().zip(pieces.next())))
}

/// Sorts and deduplicates a lexeme's positions, keeping the greatest weight of each, and truncates them to the first [`PLACES_MAX`].
fn settle(places: &mut Vec<Place>) {
    places.sort_by_key(|place| (place.at, std::cmp::Reverse(place.weight)));
    places.dedup_by_key(|place| place.at);
    places.truncate(PLACES_MAX);
}

/// Concatenates two `tsvector` values. The second one's positions are shifted past the first one's.
pub fn joined(one: &Vector, other: &Vector) -> Result<Vector, ValueError> {
    let last = one.0.iter().filter_map(|lexeme| lexeme.places.last()).map(|place| place.at).max().unwrap_or(0);
    let moved = |lexeme: &Lexeme| {
        let place = |place: &Place| Place { at: place.at.saturating_add(last).min(PLACE_MAX), ..*place };
        Lexeme { word: lexeme.word.clone(), places: lexeme.places.iter().map(place).collect() }
    };
    Vector::of(one.0.iter().cloned().chain(other.0.iter().map(moved)).collect())
}

/// Quotes a lexeme for a `tsvector` or `tsquery` literal.
pub(crate) fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\\', "\\\\").replace('\'', "''"))
}

/// A parser for the lexemes of a `tsvector` or `tsquery` literal.
pub(super) struct Words<'a> {
    pub(super) text: &'a str,
    pub(super) rest: &'a str,
    /// Whether the text is a `tsquery`, in which operators also end a lexeme.
    pub(super) in_query: bool,
}

pub(super) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

fn is_operator(c: char) -> bool {
    matches!(c, '!' | '&' | '|' | '(' | ')' | '<')
}

impl Words<'_> {
    pub(super) fn wrong(&self) -> ValueError {
        let name = if self.in_query { "tsquery" } else { "tsvector" };
        ValueError::new(sqlstate::SYNTAX_ERROR, format!("syntax error in {name}: \"{}\"", self.text))
    }

    pub(super) fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn escaped(&mut self) -> Result<char, ValueError> {
        self.take().ok_or_else(|| ValueError::new(sqlstate::SYNTAX_ERROR, format!("there is no escaped character: \"{}\"", self.text)))
    }

    /// Parses the next lexeme, quoted or not. Returns `None` at the end of the text.
    pub(super) fn next(&mut self) -> Result<Option<String>, ValueError> {
        quire_kit::cancel::checkpoint();
        self.rest = self.rest.trim_start_matches(is_space);
        let mut word = String::new();
        match self.take() {
            None => return Ok(None),
            Some('\'') => loop {
                match self.take().ok_or_else(|| self.wrong())? {
                    '\'' if self.rest.starts_with('\'') => word.extend(self.take()),
                    '\'' => break,
                    '\\' => word.push(self.escaped()?),
                    c => word.push(c),
                }
            },
            Some('\\') => {
                word.push(self.escaped()?);
                self.unquoted(&mut word)?;
            }
            Some(c) if self.in_query && (is_operator(c) || c == ':') => return Err(self.wrong()),
            Some(c) => {
                word.push(c);
                self.unquoted(&mut word)?;
            }
        }
        if word.is_empty() {
            return Err(self.wrong());
        }
        checked_word(word).map(Some)
    }

    fn unquoted(&mut self, word: &mut String) -> Result<(), ValueError> {
        while let Some(c) = self.rest.chars().next() {
            if is_space(c) || c == ':' || self.in_query && is_operator(c) {
                break;
            }
            self.take();
            word.push(if c == '\\' { self.escaped()? } else { c });
        }
        Ok(())
    }

    /// Parses the optional positions after a lexeme, such as `:1,3A`.
    fn places(&mut self) -> Result<Vec<Place>, ValueError> {
        let mut places = vec![];
        let Some(rest) = self.rest.strip_prefix(':') else { return Ok(places) };
        self.rest = rest;
        loop {
            let end = self.rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(self.rest.len());
            let (number, rest) = self.rest.split_at(end);
            self.rest = rest;
            if number.is_empty() {
                return Err(self.wrong());
            }
            let at = number.parse().unwrap_or(PLACE_MAX).min(PLACE_MAX);
            if at == 0 {
                return Err(ValueError::new(sqlstate::SYNTAX_ERROR, format!("wrong position info in tsvector: \"{}\"", self.text)));
            }
            let weight = self.weight()?;
            places.push(Place { at, weight });
            match self.rest.chars().next() {
                Some(',') => self.rest = &self.rest[1..],
                Some(c) if !is_space(c) => return Err(self.wrong()),
                _ => return Ok(places),
            }
        }
    }

    /// Parses the optional weight letter after a position. Digits next to it are ignored.
    fn weight(&mut self) -> Result<u8, ValueError> {
        let mut found = None;
        while let Some(c) = self.rest.chars().next() {
            let weight = if c == '*' { Some(3) } else { super::weight(c) };
            if weight.is_some() && found.is_some() {
                return Err(self.wrong());
            }
            if weight.is_none() && !c.is_ascii_digit() {
                break;
            }
            found = found.or(weight);
            self.take();
        }
        Ok(found.unwrap_or(0))
    }
}

/// Fails with 54000 if a lexeme is too long.
pub(super) fn checked_word(word: String) -> Result<String, ValueError> {
    match word.len() <= WORD_BYTES_MAX {
        true => Ok(word),
        false => Err(ValueError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("word is too long ({} bytes, max {WORD_BYTES_MAX} bytes)", word.len()),
        )),
    }
}

/// A reader for the remaining bytes of a binary `tsvector` or `tsquery`.
pub(super) struct Bytes<'a>(pub(super) &'a [u8]);

impl Bytes<'_> {
    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        let too_short = || ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message");
        let (head, rest) = self.0.split_first_chunk::<N>().ok_or_else(too_short)?;
        self.0 = rest;
        Ok(*head)
    }

    /// Reads a zero-terminated lexeme.
    pub(super) fn text(&mut self) -> Result<String, ValueError> {
        let end = self
            .0
            .iter()
            .position(|byte| *byte == 0)
            .ok_or_else(|| ValueError::new(sqlstate::PROTOCOL_VIOLATION, "invalid string in message"))?;
        let text = std::str::from_utf8(&self.0[..end]).map_err(|error| invalid_utf8(&self.0[..end], error.valid_up_to()))?;
        if text.is_empty() {
            return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "a lexeme may not be empty"));
        }
        let word = checked_word(text.to_string())?;
        self.0 = &self.0[end + 1..];
        Ok(word)
    }

    pub(super) fn end(&self) -> Result<(), ValueError> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectors_have_one_spelling() {
        let check = |text: &str, expected: &str| {
            let vector = Vector::read(text).expect(text);
            assert_eq!(vector.write(), expected, "{text}");
            assert_eq!(Vector::read(expected).as_ref(), Ok(&vector));
            let mut bytes = vec![];
            vector.write_binary(&mut bytes);
            assert_eq!(Vector::read_binary(&bytes), Ok(vector));
        };
        check(r"a fat  cat:1,3A,2b 'sat on':4C,4D 'it''s' b\ c x\:y a:7", r"'a':7 'b c' 'cat':1,2B,3A 'fat' 'it''s' 'sat on':4C 'x:y'");
        check(r"'\\x' \\y 'a\'b' c'd", r"'\\x' '\\y' 'a''b' 'c''d'");
        check("b a b:2 a:20000,1", "'a':1,16383 'b':2");
        check("a:3D,3A b:1* :5 c:1b2", "':5' 'a':3A 'b':1A 'c':1B");
        check("'a'b", "'a' 'b'");
    }

    #[test]
    fn binary_vectors_that_have_no_text_are_refused() {
        for bytes in [&b"\0\0\0\x01\0\0\0"[..], b"\0\0\0\x01a\0\0\x01\xc0\0"] {
            assert_eq!(Vector::read_binary(bytes).map_err(|error| error.code), Err("22P03"), "{bytes:?}");
        }
    }

    #[test]
    fn others_are_refused() {
        for text in ["a:", "a:x", "a:1,", "a:1x", "'a", "a\\", "''", "a:-1", "a:1AB", "a:0", "'a':1'b':2"] {
            assert_eq!(Vector::read(text).map_err(|error| error.code), Err("42601"), "{text}");
        }
    }
}
