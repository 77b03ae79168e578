//! The encoding of COPY's data: its ENCODING option, or a byte order mark.

use quire_error::sqlstate;
use quire_values::ValueError;
use quire_values::encodings::{Decoder, Encoding};

/// The longest prefix by which the format or encoding of COPY data is recognized: that of Parquet.
pub(crate) const MARK_BYTES_MAX: usize = 5;
pub(crate) const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
pub(crate) const UNMARKED_UTF16: &str = "The data seems to be UTF-16 without a byte order mark: save it as UTF-8.";

/// Converts COPY's text to UTF-8 as it arrives in pieces.
pub struct Source {
    declared: Option<Encoding>,
    /// The first bytes of the data, buffered until there are enough to recognize a byte order mark.
    beginning: Option<Vec<u8>>,
    /// The decoder for data that is not UTF-8.
    decoder: Option<Decoder>,
    /// Whether a byte order mark has shown the data to be UTF-16.
    is_utf16: bool,
    has_lines: bool,
    text: Vec<u8>,
}

impl Source {
    /// Creates a converter for data in this encoding. Without one, the data is UTF-8 unless a byte order mark says otherwise.
    pub fn new(declared: Option<Encoding>) -> Source {
        Source { declared, beginning: Some(vec![]), decoder: None, is_utf16: false, has_lines: false, text: vec![] }
    }

    /// Converts the next piece of data to UTF-8, as far as its characters are complete. `is_complete` says that it is the last piece.
    pub fn read<'a>(&'a mut self, data: &'a [u8], is_complete: bool) -> Result<&'a [u8], ValueError> {
        if let Some(mut beginning) = self.beginning.take() {
            beginning.extend_from_slice(data);
            if beginning.len() < MARK_BYTES_MAX && !is_complete {
                self.beginning = Some(beginning);
                return Ok(&[]);
            }
            let mark = self.recognize(&beginning)?;
            beginning.drain(..mark);
            if self.decoder.is_none() {
                self.text = beginning;
                return Ok(&self.text);
            }
            return self.decoded(&beginning, is_complete);
        }
        if self.decoder.is_none() {
            return Ok(data);
        }
        self.decoded(data, is_complete)
    }

    fn decoded(&mut self, data: &[u8], is_complete: bool) -> Result<&[u8], ValueError> {
        self.text.clear();
        let Some(decoder) = &mut self.decoder else { return Ok(&self.text) };
        let decoded = decoder.decode(data, is_complete, &mut self.text);
        self.has_lines = self.has_lines || self.text.iter().any(|byte| matches!(byte, b'\n' | b'\r'));
        // What psql leaves of such a file is half a line, and would be taken for a header without rows.
        if self.is_utf16 && (decoded.is_err() || is_complete && !self.has_lines) {
            let mut error = decoded
                .err()
                .unwrap_or_else(|| ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "the data is UTF-16 and ends in its first line"));
            error.hint = Some("psql cuts such data off where a byte is zero: save it as UTF-8.".into());
            return Err(error);
        }
        decoded?;
        Ok(&self.text)
    }

    /// Detects the data's encoding from its first bytes, and returns the length of its byte order mark.
    fn recognize(&mut self, beginning: &[u8]) -> Result<usize, ValueError> {
        if let Some(declared) = self.declared.take_if(|declared| !declared.is_utf8()) {
            if beginning.starts_with(UTF8_MARK) {
                let message = format!("the data begins with the byte order mark of UTF8, and is said to be {}", declared.name());
                let mut error = ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message);
                error.hint = Some("Leave ENCODING out.".into());
                return Err(error);
            }
            self.decoder = Some(declared.decoder()?);
            return Ok(0);
        }
        match beginning {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
                let mut error = ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, "data in UTF-32 is not supported");
                error.hint = Some("Save it as UTF-8.".into());
                Err(error)
            }
            [first @ (0xff | 0xfe), second, ..] if *first ^ *second == 1 => {
                self.decoder = Some(Encoding::utf16(*first == 0xff).decoder()?);
                self.is_utf16 = true;
                Ok(2)
            }
            [0, 1..=255, 0, 1..=255, ..] | [1..=255, 0, 1..=255, 0, ..] => {
                let mut error = ValueError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00");
                error.hint = Some(UNMARKED_UTF16.into());
                Err(error)
            }
            // The magic number, and the beginning of a page's header.
            [b'P', b'A', b'R', b'1', 0x15, ..] => {
                let mut error = ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, "the data is a Parquet file");
                error.hint = Some("Say (FORMAT parquet).".into());
                Err(error)
            }
            _ if beginning.starts_with(UTF8_MARK) => Ok(UTF8_MARK.len()),
            _ => Ok(0),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{Encoding, Source};

    fn check(encoding: Option<&str>, data: &[u8], expected: &str) {
        for cut in 1..=data.len() {
            let mut source = Source::new(encoding.map(|name| Encoding::named(name).unwrap()));
            let (mut text, mut error) = (vec![], None);
            for piece in data.chunks(cut).chain([&[][..]]) {
                match source.read(piece, piece.is_empty()) {
                    Ok(read) => text.extend_from_slice(read),
                    Err(e) => error = error.or(Some(e.message)),
                }
            }
            assert_eq!(error.unwrap_or_else(|| String::from_utf8(text).unwrap()), expected, "{data:?} in pieces of {cut}");
        }
    }

    #[test]
    fn marks_say_what_the_data_is() {
        check(None, b"a\n", "a\n");
        check(None, b"\xef\xbb\xbfa\xc3\xa9\n", "aé\n");
        check(Some("utf8"), b"\xef\xbb\xbf", "");
        check(None, b"\xff\xfea\0\xe9\0\n\0", "aé\n");
        check(None, b"\xfe\xff\0a\0\xe9\0\n", "aé\n");
        check(None, b"\xfe\xff\x04\x38", "the data is UTF-16 and ends in its first line");
        check(Some("LATIN1"), b"\xff\xfe\xe9\n", "ÿþé\n");
        check(Some("LATIN1"), b"\xef\xbb\xbfabc", "the data begins with the byte order mark of UTF8, and is said to be LATIN1");
        check(None, b"\xff\xfe\0\0a\0\0\0", "data in UTF-32 is not supported");
        check(None, b"\xff\xfea\0b", "invalid byte sequence for encoding \"UTF16\": 0x62");
    }
}
