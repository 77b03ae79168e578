//! Takes the caller's trace context out of a query string: a comment in sqlcommenter's form, with a W3C `traceparent` and `tracestate`.

use std::ops::Range;
use std::sync::Arc;

/// The most bytes of a comment in which a `traceparent` is looked for.
const COMMENT_BYTES_MAX: usize = 4096;
/// The most bytes of a `tracestate` that are kept: the 512 characters that W3C asks to pass on, if all are percent-encoded.
const STATE_BYTES_MAX: usize = 3 * 512;

/// The span of the caller, whose child a statement's span is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceParent {
    pub trace_id: u128,
    pub span_id: u64,
    /// Whether the caller records this trace.
    pub is_sampled: bool,
    /// The caller's `tracestate`, percent-encoded as in the comment.
    pub state: Option<Arc<str>>,
}

impl TraceParent {
    /// Removes a comment with a valid `traceparent` from the start or end of `sql`, and returns that value. The comment differs in each
    /// call, so the statement caches could not recognize the text with it. A leading one becomes spaces, which keeps errors' positions.
    pub fn take(sql: &mut String) -> Option<TraceParent> {
        let last = trailing_comment(sql).and_then(|(start, body)| Some((start, TraceParent::in_comment(body)?)));
        if let Some((start, _)) = &last {
            sql.truncate(*start);
        }
        let first = leading_comment(sql).and_then(|(place, body)| Some((place, TraceParent::in_comment(body)?)));
        if let Some((place, _)) = &first {
            let spaces = " ".repeat(sql[place.clone()].chars().count());
            sql.replace_range(place.clone(), &spaces);
        }
        last.map(|(_, parent)| parent).or(first.map(|(_, parent)| parent))
    }

    fn in_comment(body: &str) -> Option<TraceParent> {
        let value = body.split(',').find_map(|tag| tag.trim_ascii().strip_prefix("traceparent='")?.strip_suffix('\''))?;
        let mut fields = value.split('-');
        let mut number = |digits: usize| {
            let is_hex = |field: &&str| field.len() == digits && field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(fields.next().filter(is_hex)?, 16).ok()
        };
        let (version, trace_id, span_id, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
        // Later versions may add fields.
        let is_valid = version != 0xff && (version > 0 || fields.next().is_none()) && trace_id != 0 && span_id != 0;
        let state = body.split_once("tracestate='").and_then(|(_, rest)| rest.split('\'').next());
        let state = state.filter(|state| state.len() <= STATE_BYTES_MAX).map(Arc::from);
        is_valid.then_some(TraceParent { trace_id, span_id: span_id as u64, is_sampled: flags & 1 == 1, state })
    }
}

/// Returns the place and the body of the comment with which `sql` begins.
fn leading_comment(sql: &str) -> Option<(Range<usize>, &str)> {
    let text = sql.trim_ascii_start();
    let (body, rest) = text.strip_prefix("/*")?.split_once("*/")?;
    is_plain(body).then_some((sql.len() - text.len()..sql.len() - rest.len(), body))
}

/// Returns the start and the body of the comment with which `sql` ends, apart from a semicolon.
fn trailing_comment(sql: &str) -> Option<(usize, &str)> {
    let text = sql.trim_ascii_end();
    let (before, body) = text.strip_suffix(';').unwrap_or(text).trim_ascii_end().strip_suffix("*/")?.rsplit_once("/*")?;
    // With a line comment that begins or ends in the body, the `/*` could be part of a string or of that line comment.
    (is_plain(body) && !body.contains("--") && !body.contains(['\n', '\r'])).then_some((before.len(), body))
}

/// Whether the body of a comment is short, and neither opens nor closes another comment.
fn is_plain(body: &str) -> bool {
    body.len() <= COMMENT_BYTES_MAX && !body.contains("/*") && !body.contains("*/") && !body.ends_with('/')
}

#[cfg(test)]
mod tests {
    use super::TraceParent;

    const TAG: &str = "traceparent='00-000000000000000000000000000000ab-00000000000000cd-01'";

    fn taken(sql: &str) -> (Option<TraceParent>, String) {
        let mut sql = sql.to_string();
        (TraceParent::take(&mut sql), sql)
    }

    #[test]
    fn the_comment_leaves_the_text() {
        let parent = Some(TraceParent { trace_id: 0xab, span_id: 0xcd, is_sampled: true, state: None });
        for end in ["", ";", " ;\n"] {
            assert_eq!(taken(&format!("SELECT 1 /*action='a',{TAG}*/{end}")), (parent.clone(), "SELECT 1 ".into()));
        }
        let sql = format!("/* é='a', {TAG} */ SELECT 1");
        assert_eq!(taken(&sql), (parent, format!("{:>1$}", "SELECT 1", sql.chars().count())));
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        let invalid = [("ab", "00"), ("cd", "00"), ("ab", "AB"), ("'00", "'ff"), ("01'", "01-0'"), ("01'", "+1'"), ("01'", "01")];
        let others = [format!("SELECT $$/*{TAG},$$ -- */"), format!("SELECT $$/*{TAG}*/$$"), format!("/*{TAG}, /* */ */ SELECT 1")];
        for sql in invalid.map(|(from, to)| format!("SELECT 1 /*{}*/", TAG.replace(from, to))).into_iter().chain(others) {
            assert_eq!(taken(&sql), (None, sql.clone()));
        }
    }

    #[test]
    fn a_text_may_begin_and_end_anywhere() {
        let sql = format!("/*é,{TAG}*/*/*{TAG},ü*/;");
        for (start, _) in sql.char_indices() {
            for (length, _) in sql[start..].char_indices() {
                assert!(taken(&sql[start..start + length]).1.len() <= length);
            }
        }
    }
}
