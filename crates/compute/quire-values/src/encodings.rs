//! Converts text between UTF-8 and the other encodings that PostgreSQL names.

use encoding_rs::{DecoderResult, EncoderResult};
use quire_error::sqlstate;

use crate::ValueError;

/// The maximum length of a character in any supported encoding.
const CHARACTER_BYTES_MAX: usize = 4;

/// A character encoding for input or output.
#[derive(Clone, Debug)]
pub struct Encoding {
    name: &'static str,
    form: Form,
}

#[derive(Clone, Debug)]
enum Form {
    /// UTF-8, in which text is stored, so no conversion is needed.
    Utf8,
    /// A single-byte encoding, with the characters for the bytes from 128 on.
    Bytes(Box<[Option<char>; 128]>),
    /// A multibyte encoding, which encoding_rs converts.
    Words(&'static encoding_rs::Encoding),
    /// A character encoding that PostgreSQL converts and Quire does not.
    Other,
}

impl Encoding {
    /// Looks up an encoding by any of its names. As in PostgreSQL, only letters and digits are compared.
    pub fn named(name: &str) -> Option<Encoding> {
        let plain: String = name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
        let (name, form) = known(&plain)?;
        Some(Encoding { name, form })
    }

    /// Returns the encoding UTF-16, which PostgreSQL does not have.
    pub fn utf16(little_endian: bool) -> Encoding {
        let form = Form::Words(if little_endian { encoding_rs::UTF_16LE } else { encoding_rs::UTF_16BE });
        Encoding { name: "UTF16", form }
    }

    /// Returns PostgreSQL's name for the encoding.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Whether text in this encoding needs no conversion to UTF-8.
    pub fn is_utf8(&self) -> bool {
        matches!(self.form, Form::Utf8)
    }

    /// Creates a decoder from this encoding to UTF-8. Fails if the conversion is not supported.
    pub fn decoder(&self) -> Result<Decoder, ValueError> {
        let words = match self.form {
            Form::Words(encoding) => Some(encoding.new_decoder_without_bom_handling()),
            Form::Utf8 | Form::Bytes(_) => None,
            Form::Other => return Err(self.unsupported()),
        };
        Ok(Decoder { encoding: self.clone(), words, tail: vec![] })
    }

    /// Converts a text to this encoding and appends it. Fails with 22P05 for a character that the encoding lacks.
    pub fn encode(&self, text: &str, out: &mut Vec<u8>) -> Result<(), ValueError> {
        if text.is_ascii() {
            out.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        match &self.form {
            Form::Utf8 => out.extend_from_slice(text.as_bytes()),
            Form::Bytes(table) => {
                for c in text.chars() {
                    match table.iter().position(|known| *known == Some(c)) {
                        _ if c.is_ascii() => out.push(c as u8),
                        Some(at) => out.push(at as u8 + 128),
                        None => return Err(self.missing(c)),
                    }
                }
            }
            Form::Words(encoding) => {
                let mut encoder = encoding.new_encoder();
                let mut rest = text;
                loop {
                    let start = out.len();
                    // At most four bytes a character, of at least one byte each.
                    out.resize(start + 4 * rest.len() + 16, 0);
                    let (result, read, written) = encoder.encode_from_utf8_without_replacement(rest, &mut out[start..], true);
                    out.truncate(start + written);
                    rest = &rest[read..];
                    match result {
                        EncoderResult::InputEmpty => return Ok(()),
                        EncoderResult::OutputFull => {}
                        EncoderResult::Unmappable(c) => return Err(self.missing(c)),
                    }
                }
            }
            Form::Other => return Err(self.unsupported()),
        }
        Ok(())
    }

    fn missing(&self, c: char) -> ValueError {
        no_equivalent(c.encode_utf8(&mut [0; 4]).as_bytes(), "UTF8", self.name)
    }

    fn unsupported(&self) -> ValueError {
        ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("conversion between {} and UTF8 is not supported", self.name))
    }
}

/// A streaming converter from some encoding to UTF-8.
pub struct Decoder {
    encoding: Encoding,
    words: Option<encoding_rs::Decoder>,
    /// The last bytes of earlier chunks of input, for the error message about an invalid byte sequence that began there.
    tail: Vec<u8>,
}

impl Decoder {
    /// Converts the next chunk of input to UTF-8 and appends it. A chunk may end within a character. `last` marks the final chunk.
    pub fn decode(&mut self, bytes: &[u8], last: bool, out: &mut Vec<u8>) -> Result<(), ValueError> {
        let name = self.encoding.name;
        let Some(decoder) = &mut self.words else {
            let Form::Bytes(table) = &self.encoding.form else {
                out.extend_from_slice(bytes);
                return Ok(());
            };
            let mut rest = bytes;
            while let Some(at) = rest.iter().position(|byte| !byte.is_ascii()) {
                out.extend_from_slice(&rest[..at]);
                let c = table[usize::from(rest[at]) - 128].ok_or_else(|| no_equivalent(&rest[at..=at], name, "UTF8"))?;
                out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[at + 1..];
            }
            out.extend_from_slice(rest);
            return Ok(());
        };
        let mut rest = bytes;
        loop {
            let start = out.len();
            // Up to three output bytes for each input byte, and room for a character that began in the last chunk.
            out.resize(start + 3 * rest.len() + 16, 0);
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(rest, &mut out[start..], last);
            out.truncate(start + written);
            match result {
                DecoderResult::InputEmpty => {
                    self.tail.extend_from_slice(&rest[rest.len().saturating_sub(CHARACTER_BYTES_MAX)..]);
                    self.tail.drain(..self.tail.len().saturating_sub(CHARACTER_BYTES_MAX));
                    return Ok(());
                }
                DecoderResult::OutputFull => rest = &rest[read..],
                DecoderResult::Malformed(length, after) => {
                    let seen = [&self.tail, &rest[..read]].concat();
                    let end = seen.len().saturating_sub(after.into());
                    let bad = &seen[end.saturating_sub(length.into())..end];
                    return Err(ValueError::new(
                        sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
                        format!("invalid byte sequence for encoding \"{name}\": {}", shown(bad)),
                    ));
                }
            }
        }
    }
}

fn no_equivalent(bytes: &[u8], from: &str, to: &str) -> ValueError {
    let message = format!("character with byte sequence {} in encoding \"{from}\" has no equivalent in encoding \"{to}\"", shown(bytes));
    ValueError::new(sqlstate::UNTRANSLATABLE_CHARACTER, message)
}

fn shown(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}

/// Looks up an encoding by the lower-case letters and digits of its name. Returns PostgreSQL's name and the conversion.
fn known(plain: &str) -> Option<(&'static str, Form)> {
    use encoding_rs as e;
    Some(match plain {
        "utf8" | "unicode" => ("UTF8", Form::Utf8),
        "sqlascii" => ("SQL_ASCII", Form::Utf8),
        "latin1" | "iso88591" => ("LATIN1", bytes(|byte| Some(char::from(byte)))),
        "latin2" | "iso88592" => ("LATIN2", iso(e::ISO_8859_2)),
        "latin3" | "iso88593" => ("LATIN3", iso(e::ISO_8859_3)),
        "latin4" | "iso88594" => ("LATIN4", iso(e::ISO_8859_4)),
        // encoding_rs treats LATIN5 as the Windows code page, which has letters in place of the control characters.
        "latin5" | "iso88599" => {
            ("LATIN5", bytes(|byte| if byte < 0xA0 { Some(char::from(byte)) } else { character(e::WINDOWS_1254, byte) }))
        }
        "latin6" | "iso885910" => ("LATIN6", iso(e::ISO_8859_10)),
        "latin7" | "iso885913" => ("LATIN7", iso(e::ISO_8859_13)),
        "latin8" | "iso885914" => ("LATIN8", iso(e::ISO_8859_14)),
        "latin9" | "iso885915" => ("LATIN9", iso(e::ISO_8859_15)),
        "latin10" | "iso885916" => ("LATIN10", iso(e::ISO_8859_16)),
        "iso88595" => ("ISO_8859_5", iso(e::ISO_8859_5)),
        "iso88596" => ("ISO_8859_6", iso(e::ISO_8859_6)),
        "iso88597" => ("ISO_8859_7", iso(e::ISO_8859_7)),
        "iso88598" => ("ISO_8859_8", iso(e::ISO_8859_8)),
        "koi8" | "koi8r" => ("KOI8R", iso(e::KOI8_R)),
        "koi8u" => ("KOI8U", iso(e::KOI8_U)),
        "win866" | "windows866" | "alt" => ("WIN866", iso(e::IBM866)),
        "win874" | "windows874" => ("WIN874", windows(e::WINDOWS_874)),
        "win1250" | "windows1250" => ("WIN1250", windows(e::WINDOWS_1250)),
        "win1251" | "windows1251" | "win" => ("WIN1251", windows(e::WINDOWS_1251)),
        "win1252" | "windows1252" => ("WIN1252", windows(e::WINDOWS_1252)),
        "win1253" | "windows1253" => ("WIN1253", windows(e::WINDOWS_1253)),
        "win1254" | "windows1254" => ("WIN1254", windows(e::WINDOWS_1254)),
        "win1255" | "windows1255" => ("WIN1255", windows(e::WINDOWS_1255)),
        "win1256" | "windows1256" => ("WIN1256", windows(e::WINDOWS_1256)),
        "win1257" | "windows1257" => ("WIN1257", windows(e::WINDOWS_1257)),
        "win1258" | "windows1258" | "abc" | "tcvn" | "tcvn5712" | "vscii" => ("WIN1258", windows(e::WINDOWS_1258)),
        "eucjp" => ("EUC_JP", Form::Words(e::EUC_JP)),
        "euccn" => ("EUC_CN", Form::Words(e::GBK)),
        "euckr" => ("EUC_KR", Form::Words(e::EUC_KR)),
        "sjis" | "shiftjis" | "mskanji" | "win932" | "windows932" => ("SJIS", Form::Words(e::SHIFT_JIS)),
        "big5" | "win950" | "windows950" => ("BIG5", Form::Words(e::BIG5)),
        "gbk" | "win936" | "windows936" => ("GBK", Form::Words(e::GBK)),
        "gb18030" => ("GB18030", Form::Words(e::GB18030)),
        "uhc" | "win949" | "windows949" => ("UHC", Form::Words(e::EUC_KR)),
        "euctw" => ("EUC_TW", Form::Other),
        "eucjis2004" => ("EUC_JIS_2004", Form::Other),
        "shiftjis2004" => ("SHIFT_JIS_2004", Form::Other),
        "johab" => ("JOHAB", Form::Other),
        "muleinternal" => ("MULE_INTERNAL", Form::Other),
        _ => return None,
    })
}

fn bytes(meaning: impl Fn(u8) -> Option<char>) -> Form {
    Form::Bytes(Box::new(std::array::from_fn(|at| meaning(at as u8 + 128))))
}

fn iso(encoding: &'static encoding_rs::Encoding) -> Form {
    bytes(|byte| character(encoding, byte))
}

/// Builds the table of a Windows code page. encoding_rs maps undefined bytes to control characters, but PostgreSQL rejects them.
fn windows(encoding: &'static encoding_rs::Encoding) -> Form {
    bytes(|byte| character(encoding, byte).filter(|c| !c.is_control()))
}

fn character(encoding: &'static encoding_rs::Encoding, byte: u8) -> Option<char> {
    encoding.decode_without_bom_handling_and_without_replacement(&[byte])?.chars().next()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::Encoding;

    /// Checks that `bytes` decode to `text` in chunks of every size, and that `text` encodes back to `bytes`.
    fn check(name: &str, bytes: &[u8], text: &str) {
        let encoding = Encoding::named(name).unwrap();
        for cut in 1..=bytes.len() {
            let mut decoder = encoding.decoder().unwrap();
            let mut out = vec![];
            for piece in bytes.chunks(cut) {
                decoder.decode(piece, false, &mut out).unwrap();
            }
            decoder.decode(&[], true, &mut out).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), text, "{name} in pieces of {cut}");
        }
        let mut back = vec![];
        encoding.encode(text, &mut back).unwrap();
        assert_eq!(back, bytes, "{name}");
    }

    #[test]
    fn text_goes_to_utf8_and_back() {
        check("latin-1", b"caf\xe9 \x80", "café \u{80}");
        check("ISO8859_1", b"\xff", "ÿ");
        check("WIN1252", b"caf\xe9 \x80", "café €");
        check("latin9", b"\xa4", "€");
        check("latin5", b"\xf0\x80", "ğ\u{80}");
        check("win1251", b"\xcf\xf0\xe8", "При");
        check("KOI8-R", b"\xf0\xd2\xc9", "При");
        // A backslash is the second byte of a character.
        check("SJIS", b"\x83\x5c,x", "ソ,x");
        check("gbk", b"\xd6\xd0", "中");
        check("big5", b"\xa4\xa4", "中");
        check("uhc", b"\xb0\xa1", "가");
        check("gb18030", b"\x94\x39\xfc\x36", "😀");
    }

    #[test]
    fn what_an_encoding_has_not_is_said() {
        let decode = |name: &str, bytes: &[u8]| {
            let error = Encoding::named(name).unwrap().decoder().and_then(|mut d| d.decode(bytes, true, &mut vec![])).unwrap_err();
            format!("{} {}", error.code, error.message)
        };
        let none = "22P05 character with byte sequence 0x81 in encoding \"WIN1252\" has no equivalent in encoding \"UTF8\"";
        assert_eq!(decode("WIN1252", b"a\x81"), none);
        assert_eq!(decode("SJIS", b"a\x83"), "22021 invalid byte sequence for encoding \"SJIS\": 0x83");
        assert_eq!(decode("euc_tw", b"a"), "0A000 conversion between EUC_TW and UTF8 is not supported");
        assert!(Encoding::named("cp1252").is_none());
        let euro = Encoding::named("LATIN1").unwrap().encode("€", &mut vec![]).unwrap_err();
        let none = "character with byte sequence 0xe2 0x82 0xac in encoding \"UTF8\" has no equivalent in encoding \"LATIN1\"";
        assert_eq!((euro.code, euro.message.as_str()), ("22P05", none));
    }
}
