//! Reads the headers and the body of `POST /sql`, and turns a query into PostgreSQL's messages. No error quotes the connection string.

use bytes::{BufMut, BytesMut};
use http::HeaderMap;
use percent_encoding::percent_decode_str;
use quire_error::sqlstate;
use quire_sql::SqlError;
use serde::Deserialize;
use url::Url;

use super::answer::bad_request;
use super::origin::header_text;

/// The size limit of a connection string, which is that of a startup packet.
const CONNECTION_STRING_BYTES_MAX: usize = 10_000;
/// The most parameters of a query. A Bind message counts them in two bytes.
const PARAMETERS_MAX: usize = u16::MAX as usize;
/// The options of a connection string that reach the session, as with `pg`. The others are about the transport.
const SESSION_OPTIONS: [&str; 5] =
    ["application_name", "options", "statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"];

/// The headers of a batch, each with its values and the transaction modes that these stand for.
const BATCH_HEADERS: [(&str, &[(&str, &str)]); 3] = [
    (
        "neon-batch-isolation-level",
        &[
            ("ReadUncommitted", "ISOLATION LEVEL READ UNCOMMITTED"),
            ("ReadCommitted", "ISOLATION LEVEL READ COMMITTED"),
            ("RepeatableRead", "ISOLATION LEVEL REPEATABLE READ"),
            ("Serializable", "ISOLATION LEVEL SERIALIZABLE"),
        ],
    ),
    ("neon-batch-read-only", &[("true", "READ ONLY"), ("false", "READ WRITE")]),
    ("neon-batch-deferrable", &[("true", "DEFERRABLE"), ("false", "NOT DEFERRABLE")]),
];

/// What a connection string says about the login. Its host and port mean nothing here.
pub(super) struct Credentials {
    pub(super) user: String,
    pub(super) password: String,
    pub(super) database: String,
    pub(super) parameters: Vec<(String, String)>,
}

/// One statement with its parameters as text.
#[derive(Deserialize)]
pub(super) struct Query {
    pub(super) query: String,
    #[serde(default)]
    pub(super) params: Vec<Option<String>>,
}

/// The statements of a request.
pub(super) enum Work {
    One(Query),
    /// Statements that run in one transaction.
    Batch(Vec<Query>),
}

#[derive(Deserialize)]
struct Body {
    query: Option<String>,
    #[serde(default)]
    params: Vec<Option<String>>,
    queries: Option<Vec<Query>>,
}

/// Refuses with 0A000 what Neon's own service offers beyond the driver's defaults.
pub(super) fn check_headers(headers: &HeaderMap) -> Result<(), SqlError> {
    if header_text(headers, "authorization").is_some_and(|value| value.to_ascii_lowercase().starts_with("bearer")) {
        return Err(SqlError::unsupported("a login with a token").with_hint("Put the role's password into the connection string."));
    }
    if !["neon-raw-text-output", "neon-array-mode"].into_iter().all(|name| header_text(headers, name) == Some("true")) {
        return Err(SqlError::unsupported("an answer other than arrays of texts")
            .with_hint("Send the headers Neon-Raw-Text-Output: true and Neon-Array-Mode: true."));
    }
    Ok(())
}

pub(super) fn credentials(headers: &HeaderMap) -> Result<Credentials, SqlError> {
    header_text(headers, "neon-connection-string").and_then(parse_connection_string).ok_or_else(|| {
        bad_request("the header Neon-Connection-String is missing or invalid")
            .with_hint("It has the form postgresql://user:password@host/database, with special characters percent-encoded.")
    })
}

fn parse_connection_string(text: &str) -> Option<Credentials> {
    if text.len() > CONNECTION_STRING_BYTES_MAX {
        return None;
    }
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "postgres" | "postgresql"))?;
    // With an unescaped slash in the password, the path has the password's rest, and the name of a database is logged.
    let path = url.path().strip_prefix('/').filter(|path| !path.contains('/'))?;
    let mut parameters = vec![("client_encoding".to_string(), "UTF8".to_string())];
    for (name, value) in url.query_pairs().into_owned() {
        if value.contains('\0') {
            return None;
        }
        if SESSION_OPTIONS.contains(&name.as_str()) {
            parameters.push((name, value));
        }
    }
    Some(Credentials {
        user: decode(url.username()).filter(|user| !user.is_empty())?,
        password: decode(url.password().unwrap_or_default())?,
        database: decode(path).filter(|database| !database.is_empty())?,
        parameters,
    })
}

fn decode(part: &str) -> Option<String> {
    let text = percent_decode_str(part).decode_utf8().ok()?;
    if text.contains('\0') { None } else { Some(text.into_owned()) }
}

/// Returns the statement that begins a batch. Fails with 22023 for an unknown value of a header.
pub(super) fn begin_statement(headers: &HeaderMap) -> Result<String, SqlError> {
    let mut modes = vec![];
    for (name, values) in BATCH_HEADERS {
        let Some(given) = header_text(headers, name) else { continue };
        let Some((_, mode)) = values.iter().find(|(value, _)| *value == given) else {
            let valid: Vec<&str> = values.iter().map(|(value, _)| *value).collect();
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for the header {name}"))
                .with_hint(format!("Valid values are: {}.", valid.join(", "))));
        };
        modes.push(*mode);
    }
    Ok(if modes.is_empty() { "BEGIN".to_string() } else { format!("BEGIN {}", modes.join(", ")) })
}

/// Parses a request's body, and checks all its queries before any runs.
pub(super) fn read_work(body: &[u8]) -> Result<Work, SqlError> {
    let body: Body = serde_json::from_slice(body).map_err(|error| bad_request(format!("invalid body: {error}")))?;
    match (body.query, body.queries) {
        (Some(query), None) => {
            let query = Query { query, params: body.params };
            check_query(&query)?;
            Ok(Work::One(query))
        }
        (None, Some(queries)) => {
            queries.iter().try_for_each(check_query)?;
            Ok(Work::Batch(queries))
        }
        _ => Err(bad_request("the body must have either \"query\" or \"queries\"")),
    }
}

fn check_query(query: &Query) -> Result<(), SqlError> {
    if query.query.contains('\0') {
        return Err(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"));
    }
    if query.params.len() > PARAMETERS_MAX {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a query can have at most {PARAMETERS_MAX} parameters")));
    }
    Ok(())
}

/// Appends Parse, Bind, Describe, Execute and Sync for a query, with the unnamed statement and portal, and all values as text.
pub(super) fn put_query(output: &mut BytesMut, query: &Query) {
    put_message(output, b'P', |body| {
        body.put_u8(0);
        body.put_slice(query.query.as_bytes());
        body.put_bytes(0, 3);
    });
    put_message(output, b'B', |body| {
        body.put_bytes(0, 4);
        body.put_u16(query.params.len() as u16);
        for param in &query.params {
            body.put_i32(param.as_ref().map_or(-1, |text| text.len() as i32));
            body.put_slice(param.as_deref().unwrap_or_default().as_bytes());
        }
        body.put_u16(0);
    });
    put_message(output, b'D', |body| body.put_slice(b"P\0"));
    put_message(output, b'E', |body| body.put_bytes(0, 5));
    put_message(output, b'S', |_| {});
}

fn put_message(output: &mut BytesMut, kind: u8, put_body: impl FnOnce(&mut BytesMut)) {
    output.put_u8(kind);
    let start = output.len();
    output.put_u32(0);
    put_body(output);
    let length = (output.len() - start) as u32;
    output[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use http::{HeaderMap, HeaderValue};

    use super::{Query, begin_statement, parse_connection_string, put_query, read_work};
    use crate::frame;

    #[test]
    fn a_connection_string_is_decoded_or_refused() {
        let text = "postgresql://a%20b:p%40%2F@host:1/d%C3%A4?sslmode=require&application_name=pkg%3Anpm";
        let credentials = parse_connection_string(text).expect("a connection string");
        assert_eq!([credentials.user, credentials.password, credentials.database], ["a b", "p@/", "dä"]);
        let parameters: Vec<String> = credentials.parameters.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(parameters, ["client_encoding=UTF8", "application_name=pkg:npm"]);
        let refused = [
            "",
            "mysql://u:p@host/d",
            "postgres://host/d",
            "postgres://u@host/",
            "postgres://u%00@host/d",
            "postgres://u:%ff@host/d",
            "postgres://u@host/d?options=%00",
            "postgres://u:p@ss/word@host/d",
        ];
        for text in refused {
            assert!(parse_connection_string(text).is_none(), "{text}");
        }
    }

    #[test]
    fn the_headers_of_a_batch_become_its_modes() {
        let mut headers = HeaderMap::new();
        assert_eq!(begin_statement(&headers).expect("no modes"), "BEGIN");
        headers.insert("neon-batch-isolation-level", HeaderValue::from_static("Serializable"));
        headers.insert("neon-batch-read-only", HeaderValue::from_static("true"));
        assert_eq!(begin_statement(&headers).expect("two modes"), "BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY");
        headers.insert("neon-batch-deferrable", HeaderValue::from_static("true; SELECT 1"));
        assert_eq!(begin_statement(&headers).err().map(|error| error.code), Some("22023"));
    }

    #[test]
    fn a_body_has_a_query_or_a_batch() {
        let code = |body: &str| read_work(body.as_bytes()).err().map(|error| error.code);
        assert_eq!(code(r#"{"query": "SELECT $1, $2", "params": ["1", null], "more": 1}"#), None);
        assert_eq!(code(r#"{"queries": []}"#), None);
        for body in ["{", "{}", r#"{"query": "", "queries": []}"#, r#"{"query": "", "params": [1]}"#] {
            assert_eq!(code(body), Some("08P01"), "{body}");
        }
        assert_eq!(code(r#"{"queries": [{"query": ""}, {"query": "\u0000"}]}"#), Some("22021"));
        assert_eq!(code(&format!(r#"{{"query": "", "params": [{}null]}}"#, "null,".repeat(65_535))), Some("54000"));
    }

    #[test]
    fn a_query_becomes_five_sound_messages() {
        let mut output = BytesMut::new();
        put_query(&mut output, &Query { query: "SELECT $1, $2".into(), params: vec![Some("one".into()), None] });
        for kind in *b"PBDES" {
            let incoming = frame::split(&mut output, 1000, None).expect("sound framing").expect("a whole message");
            assert_eq!(incoming.kind, kind);
            assert!(incoming.message.is_ok());
        }
        assert!(output.is_empty());
    }
}
