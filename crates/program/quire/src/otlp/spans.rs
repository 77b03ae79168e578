//! Encodes statements as spans in the JSON form of OTLP, with the attributes of OpenTelemetry's conventions for databases.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use quire_kit::random;
use quire_sql::Phase;
use quire_sql::statement_events::{SampleReason, TracedStatement};
use serde_json::{Value, json};

const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;
/// The most members that W3C allows in a `tracestate`.
const STATE_MEMBERS_MAX: usize = 32;

/// Returns the resource that describes a compute node.
pub(super) fn resource(service: &str, node: &str, group: &str) -> Value {
    let attributes = [
        text("service.name", service),
        text("service.version", env!("CARGO_PKG_VERSION")),
        text("service.instance.id", node),
        text("quire.group", group),
    ];
    json!({ "attributes": attributes })
}

/// Returns the body of a request that exports these statements.
pub(super) fn request(resource: &Value, statements: &[TracedStatement]) -> String {
    let spans: Vec<String> = statements.iter().flat_map(spans_of).map(|span| span.to_string()).collect();
    let spans = spans.join(",");
    format!(r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"scope":{{"name":"quire"}},"spans":[{spans}]}}]}}]}}"#)
}

/// Returns a span for each phase that a statement entered, and the statement's own span, which is their parent.
fn spans_of(statement: &TracedStatement) -> Vec<Value> {
    let trace_id = format!("{:032x}", statement.parent.as_ref().map_or_else(|| random::u128().max(1), |parent| parent.trace_id));
    let span = |name: &str, kind: u8, start: Duration, length: Duration| {
        // Planning may have begun before the statement, in its Parse message.
        let time = |offset: Duration| (statement.began_wall + offset.min(statement.duration)).as_nanos().to_string();
        json!({
            "traceId": trace_id,
            "spanId": format!("{:016x}", random::u64().max(1)),
            "name": name,
            "kind": kind,
            "startTimeUnixNano": time(start),
            "endTimeUnixNano": time(start + length),
        })
    };
    let operation = operation(statement);
    let mut own = span(&operation, KIND_SERVER, Duration::ZERO, statement.duration);
    own["attributes"] = attributes(statement, &operation).into();
    if let Some(parent) = &statement.parent {
        own["parentSpanId"] = format!("{:016x}", parent.span_id).into();
    }
    if statement.reason == SampleReason::Error {
        own["status"] = json!({ "code": STATUS_ERROR, "message": statement.error.as_deref().unwrap_or_default() });
    }
    let mut spans = vec![];
    for phase in Phase::ALL {
        if let Some((first, total)) = statement.times.of(phase) {
            let mut child = span(phase.name(), KIND_INTERNAL, first.saturating_duration_since(statement.began), total);
            child["parentSpanId"] = own["spanId"].clone();
            spans.push(child);
        }
    }
    spans.push(own);
    if let Some(state) = statement.parent.as_ref().and_then(|parent| trace_state(parent.state.as_deref()?)) {
        for span in &mut spans {
            span["traceState"] = state.as_str().into();
        }
    }
    spans
}

/// Decodes a `tracestate`. Returns `None` unless it is a list of `key=value` as W3C defines it.
fn trace_state(encoded: &str) -> Option<String> {
    let decoded = percent_decode_str(encoded).decode_utf8().ok()?;
    let members: Vec<&str> = decoded.split(',').map(str::trim_ascii).filter(|member| !member.is_empty()).collect();
    let is_key =
        |key: &str| !key.is_empty() && key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'*' | b'/' | b'@'));
    let is_value = |value: &str| !value.is_empty() && value.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'=');
    let is_valid = members.iter().all(|member| member.split_once('=').is_some_and(|(key, value)| is_key(key) && is_value(value)));
    (is_valid && (1..=STATE_MEMBERS_MAX).contains(&members.len())).then(|| members.join(","))
}

/// Returns the words of a statement's command tag. A failed statement has no tag, and is named by its first word.
fn operation(statement: &TracedStatement) -> String {
    let first_word = || statement.sql.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    match statement.tag.as_deref().map_or_else(first_word, |tag| tag.trim_end_matches(|c: char| c == ' ' || c.is_ascii_digit())) {
        "" => "statement".into(),
        words => words.to_ascii_uppercase(),
    }
}

fn attributes(statement: &TracedStatement, operation: &str) -> Vec<Value> {
    let work = &statement.work;
    let mut attributes = vec![
        text("db.system.name", "postgresql"),
        text("db.namespace", &statement.database),
        text("db.operation.name", operation),
        text("db.query.text", &statement.sql),
        text("db.response.status_code", statement.sqlstate),
        text("user.name", &statement.user),
        text("quire.sampled", statement.reason.name()),
    ];
    attributes.extend(statement.peer.map(|peer| text("quire.peer", &peer.to_string())));
    attributes.extend(statement.background.as_deref().map(|application| text("quire.background", application)));
    if statement.reason == SampleReason::Error {
        attributes.push(text("error.type", statement.sqlstate));
    }
    let counts = [
        ("quire.pid", u64::from(statement.pid.unsigned_abs())),
        ("quire.rows", statement.rows),
        ("quire.retries", work.retries),
        ("quire.rows_scanned", work.rows_scanned),
        ("quire.pages_memory", work.pages_memory),
        ("quire.pages_disk", work.pages_disk),
        ("quire.pages_remote", work.pages_remote),
    ];
    for (key, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
        attributes.push(json!({ "key": key, "value": { "intValue": count.to_string() } }));
    }
    for phase in Phase::ALL.into_iter().filter(|phase| statement.times.of(*phase).is_some()) {
        let key = format!("quire.{}_milliseconds", phase.name());
        attributes.push(json!({ "key": key, "value": { "doubleValue": statement.times.milliseconds(phase) } }));
    }
    attributes
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}
