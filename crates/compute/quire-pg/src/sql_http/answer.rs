//! The JSON of results and errors, written from PostgreSQL's messages.

use bytes::{Buf, Bytes};
use http::StatusCode;
use quire_error::sqlstate;
use quire_sql::SqlError;
use serde_json::{Value, json};

use super::budget::{Budget, Share};
use crate::frame;
use crate::proxy::upstream::{error_message, field};

/// The size limit of one answer. It is held whole, because its status comes first and depends on its last row.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The size limit of all unsent answers together. An answer below the unit does not count.
const ANSWERS_BYTES_MAX: usize = 512 << 20;
const UNIT_BYTES: usize = 1 << 20;
/// The bytes behind a column's name and its zero in a RowDescription.
const COLUMN_BYTES: usize = 18;

/// The driver's names for the fields of an ErrorResponse.
const ERROR_FIELDS: [(&str, u8); 17] = [
    ("message", b'M'),
    ("severity", b'S'),
    ("code", b'C'),
    ("detail", b'D'),
    ("hint", b'H'),
    ("position", b'P'),
    ("internalPosition", b'p'),
    ("internalQuery", b'q'),
    ("where", b'W'),
    ("schema", b's'),
    ("table", b't'),
    ("column", b'c'),
    ("dataType", b'd'),
    ("constraint", b'n'),
    ("file", b'F'),
    ("line", b'L'),
    ("routine", b'R'),
];

/// An error with its HTTP status. The driver reads the fields only with status 400, so every error of a login or a statement has that.
pub(super) struct HttpError {
    pub(super) status: StatusCode,
    /// An encoded ErrorResponse.
    message: Bytes,
}

impl HttpError {
    pub(super) fn new(status: StatusCode, error: &SqlError) -> HttpError {
        HttpError { status, message: error_message(error, "ERROR") }
    }

    pub(super) fn of_message(message: Bytes) -> HttpError {
        HttpError { status: StatusCode::BAD_REQUEST, message }
    }

    pub(super) fn json(&self) -> Bytes {
        let fields = ERROR_FIELDS.into_iter().map(|(name, letter)| (name.to_string(), json!(field(&self.message, letter))));
        Bytes::from(Value::Object(fields.collect()).to_string())
    }
}

impl From<SqlError> for HttpError {
    fn from(error: SqlError) -> HttpError {
        HttpError::new(StatusCode::BAD_REQUEST, &error)
    }
}

/// Builds the error 08P01 for a request that breaks the driver's protocol.
pub(super) fn bad_request(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, message)
}

/// Creates the budget that the answers of a port share.
pub(super) fn budget() -> Budget {
    Budget::new(ANSWERS_BYTES_MAX, UNIT_BYTES)
}

/// The JSON of a request's results.
pub(super) struct Answer {
    json: Vec<u8>,
    share: Share,
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl Answer {
    pub(super) fn new(budget: &Budget) -> Answer {
        Answer { json: vec![], share: budget.empty_share() }
    }

    /// Checks that `bytes` more are within the limits. Fails with 54000 for this answer's, and with 53200 for that of all answers.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), SqlError> {
        let total = self.json.len() + bytes;
        let error = if total > ANSWER_BYTES_MAX {
            SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("the answer is larger than {} MiB", ANSWER_BYTES_MAX >> 20))
        } else if self.share.grow_to(total) {
            return Ok(());
        } else {
            SqlError::new(sqlstate::OUT_OF_MEMORY, "the memory for answers over HTTP is used up")
        };
        Err(error.with_hint("Ask for fewer rows, or use a WebSocket. A statement outside a batch may have been committed."))
    }

    pub(super) fn put(&mut self, json: &str) -> Result<(), SqlError> {
        self.reserve(json.len())?;
        self.json.extend_from_slice(json.as_bytes());
        Ok(())
    }

    /// Begins a result with the columns in the body of a RowDescription.
    pub(super) fn describe(&mut self, mut body: &[u8]) -> Result<(), SqlError> {
        self.separate()?;
        self.put(r#"{"fields":["#)?;
        let count = body.try_get_u16().map_err(|_| cut_short())?;
        for _ in 0..count {
            let end = body.iter().position(|byte| *byte == 0).ok_or_else(cut_short)?;
            let column = body.split_off(..end + 1 + COLUMN_BYTES).ok_or_else(cut_short)?;
            self.separate()?;
            self.put(r#"{"name":"#)?;
            self.put_text(&column[..end])?;
            let mut numbers = &column[end + 1..];
            self.put(&format!(r#","tableID":{},"columnID":{}"#, numbers.get_u32(), numbers.get_i16()))?;
            self.put(&format!(r#","dataTypeID":{},"dataTypeSize":{}"#, numbers.get_u32(), numbers.get_i16()))?;
            self.put(&format!(r#","dataTypeModifier":{},"format":"text"}}"#, numbers.get_i32()))?;
        }
        self.put(r#"],"rows":["#)
    }

    /// Adds the values in the body of a DataRow to the result.
    pub(super) fn add_row(&mut self, mut body: &[u8]) -> Result<(), SqlError> {
        self.separate()?;
        self.put("[")?;
        let count = body.try_get_u16().map_err(|_| cut_short())?;
        for _ in 0..count {
            self.separate()?;
            match usize::try_from(body.try_get_i32().map_err(|_| cut_short())?) {
                Ok(length) => self.put_text(body.split_off(..length).ok_or_else(cut_short)?)?,
                Err(_) => self.put("null")?,
            }
        }
        self.put("]")
    }

    /// Ends the result with its command tag, which is empty for the empty query. Like `pg`, it reads the first word and the numbers behind.
    pub(super) fn complete(&mut self, tag: &str) -> Result<(), SqlError> {
        let mut words = tag.split_whitespace();
        let command = json!(words.next());
        let count = json!(words.map_while(|word| word.parse::<u64>().ok()).last());
        self.put(&format!(r#"],"command":{command},"rowCount":{count},"rowAsArray":true}}"#))
    }

    /// Returns the JSON. It keeps its share of the budget until it is sent.
    pub(super) fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }

    /// Puts the comma before an element of an array, unless that is the first.
    fn separate(&mut self) -> Result<(), SqlError> {
        if matches!(self.json.last(), None | Some(b'[')) { Ok(()) } else { self.put(",") }
    }

    /// Puts a string. Fails with 22021 if the session has set another client encoding, and the text is not UTF-8 in that.
    fn put_text(&mut self, bytes: &[u8]) -> Result<(), SqlError> {
        let text = frame::utf8(bytes)?;
        self.reserve(2 + bytes.iter().copied().map(escaped_bytes).sum::<usize>())?;
        serde_json::to_writer(&mut self.json, text).expect("a vector takes all bytes");
        Ok(())
    }
}

/// Returns how many bytes one byte takes in a JSON string.
fn escaped_bytes(byte: u8) -> usize {
    match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        _ if byte < b' ' => 6,
        _ => 1,
    }
}

fn cut_short() -> SqlError {
    SqlError::internal("a message of the session is too short")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{ANSWER_BYTES_MAX, Answer, Budget, budget, escaped_bytes};

    fn parse(answer: Answer) -> Value {
        serde_json::from_slice(&answer.into_bytes()).expect("JSON")
    }

    #[test]
    fn a_tag_gives_the_command_and_the_count() {
        let cases = [
            ("INSERT 0 5", json!(["INSERT", 5])),
            ("SELECT 1", json!(["SELECT", 1])),
            ("CREATE TABLE", json!(["CREATE", null])),
            ("", json!([null, null])),
        ];
        for (tag, expected) in cases {
            let mut answer = Answer::new(&budget());
            answer.describe(&[0, 0]).expect("no columns");
            answer.complete(tag).expect("room");
            let result = parse(answer);
            assert_eq!(json!([result["command"], result["rowCount"]]), expected);
        }
    }

    #[test]
    fn columns_and_values_parse_back() {
        let mut answer = Answer::new(&budget());
        answer.describe(b"\0\x01a\"\0\0\0\0\x07\0\x02\0\0\0\x19\xff\xff\xff\xff\xff\xff\0\0").expect("a column");
        answer.add_row(b"\0\x01\0\0\0\x05\"\\\n\x01[").expect("a row");
        answer.add_row(b"\0\x01\xff\xff\xff\xff").expect("a row");
        answer.complete("SELECT 2").expect("room");
        let result = parse(answer);
        let column = json!({
            "name": "a\"", "tableID": 7, "columnID": 2, "dataTypeID": 25, "dataTypeSize": -1, "dataTypeModifier": -1, "format": "text"
        });
        assert_eq!(result["fields"], json!([column]));
        assert_eq!(result["rows"], json!([["\"\\\n\u{1}["], [null]]));
    }

    #[test]
    fn the_length_of_a_string_is_known_before_it_is_written() {
        for byte in 0..128u8 {
            assert_eq!(2 + escaped_bytes(byte), json!(char::from(byte)).to_string().len(), "{byte}");
        }
    }

    #[test]
    fn an_answer_has_a_limit_and_holds_its_share_until_it_is_sent() {
        let reserve = |budget: &Budget, bytes: usize| Answer::new(budget).reserve(bytes).map_err(|error| error.code);
        assert_eq!(reserve(&budget(), ANSWER_BYTES_MAX), Ok(()));
        assert_eq!(reserve(&budget(), ANSWER_BYTES_MAX + 1), Err("54000"));
        let small = Budget::new(20, 10);
        let mut first = Answer::new(&small);
        first.reserve(20).expect("room");
        let unsent = first.into_bytes();
        assert_eq!(reserve(&small, 10), Err("53200"));
        drop(unsent);
        assert_eq!(reserve(&small, 10), Ok(()));
    }
}
