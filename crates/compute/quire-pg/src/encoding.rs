//! Conversion of text between the client encoding and UTF-8, which the rest of the server uses.

use std::borrow::Cow;
use std::sync::Arc;

use pgwire::messages::{data, response, startup};
use quire_sql::{Encoding, SqlError};

use crate::frame::{HEADER_BYTES, utf8};

/// The session's client encoding, or `None` for UTF-8.
pub(crate) type ClientEncoding = Option<Arc<Encoding>>;

/// The bytes that follow a field's name in a RowDescription: two oids, three 16-bit numbers and one 32-bit number.
const FIELD_BYTES: usize = 18;

/// Decodes text from the client encoding to UTF-8.
pub(crate) fn decoded<'a>(bytes: &'a [u8], encoding: Option<&Encoding>) -> Result<Cow<'a, str>, SqlError> {
    let Some(encoding) = encoding.filter(|_| !bytes.is_ascii()) else { return utf8(bytes).map(Cow::Borrowed) };
    let mut out = vec![];
    encoding.decoder()?.decode(bytes, true, &mut out)?;
    utf8(&out).map(|text| Cow::Owned(text.to_string()))
}

/// Converts `out[start..]` from UTF-8 to the client encoding. Fails with 22P05 for a character that the encoding lacks.
pub(crate) fn encode_end(out: &mut Vec<u8>, start: usize, encoding: &Encoding) -> Result<(), SqlError> {
    if !out[start..].is_ascii() {
        let text = out.split_off(start);
        encoding.encode(utf8(&text)?, out)?;
    }
    Ok(())
}

/// Appends a backend message with its strings converted to the client encoding. A character that the encoding lacks becomes a question
/// mark, because the message may be the error about that very character.
pub(crate) fn message(message: &[u8], encoding: &Encoding, out: &mut Vec<u8>) {
    let start = out.len();
    let (header, mut body) = message.split_at(HEADER_BYTES);
    out.extend_from_slice(header);
    match header[0] {
        // Null-terminated strings.
        response::MESSAGE_TYPE_BYTE_ERROR_RESPONSE
        | response::MESSAGE_TYPE_BYTE_NOTICE_RESPONSE
        | startup::MESSAGE_TYPE_BYTE_PARAMETER_STATUS => encode_known(body, encoding, out),
        data::MESSAGE_TYPE_BYTE_ROW_DESCRITION => {
            let (count, fields) = body.split_at(2);
            out.extend_from_slice(count);
            body = fields;
            while let Some(end) = body.iter().position(|byte| *byte == 0) {
                let (name, rest) = body.split_at(end);
                let (numbers, next) = rest.split_at(1 + FIELD_BYTES);
                encode_known(name, encoding, out);
                out.extend_from_slice(numbers);
                body = next;
            }
        }
        _ => out.extend_from_slice(body),
    }
    let length = (out.len() - start - 1) as u32;
    out[start + 1..start + HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
}

fn encode_known(text: &[u8], encoding: &Encoding, out: &mut Vec<u8>) {
    for c in String::from_utf8_lossy(text).chars() {
        if encoding.encode(c.encode_utf8(&mut [0; 4]), out).is_err() {
            out.push(b'?');
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::BytesMut;
    use pgwire::messages::Message;
    use pgwire::messages::data::{FieldDescription, RowDescription};
    use pgwire::messages::response::ErrorResponse;

    use super::*;

    fn encoded(message: impl Message) -> Vec<u8> {
        let mut whole = BytesMut::new();
        message.encode(&mut whole).unwrap();
        let mut out = vec![];
        super::message(&whole, &Encoding::named("LATIN1").unwrap(), &mut out);
        assert_eq!(out.len(), 1 + u32::from_be_bytes(out[1..5].try_into().unwrap()) as usize);
        out
    }

    #[test]
    fn messages_are_in_the_clients_encoding() {
        let error = encoded(ErrorResponse::new(vec![(b'M', "é €".into())]));
        assert_eq!(error[5..], *b"M\xe9 ?\0\0");
        let field = |name: &str| FieldDescription::new(name.into(), 0, 0, 25, -1, -1, 0);
        let row = encoded(RowDescription::new(vec![field("é"), field("b")]));
        assert_eq!((&row[7..9], &row[27..29], row.len()), (&b"\xe9\0"[..], &b"b\0"[..], 7 + 2 * (2 + FIELD_BYTES)));
    }

    #[test]
    fn text_is_read_in_the_clients_encoding() {
        let latin = Encoding::named("LATIN1").unwrap();
        assert_eq!(decoded(b"\xe9", Some(&latin)).unwrap(), "é");
        assert_eq!(decoded(b"\xe9", None).unwrap_err().code, "22021");
        let mut out = "é€".as_bytes().to_vec();
        assert_eq!(encode_end(&mut out, 2, &latin).unwrap_err().code, "22P05");
    }
}
