//! Classifies a client's requests. The proxy parses them only while a session is parked, and when a node was lost before it answered.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use quire_error::sqlstate;
use quire_sql::{STATEMENT_KEY, SqlError, StatementKind, is_short, lost_transaction, statement_kinds, statement_text};

use crate::frame::HEADER_BYTES;
use crate::proxy::pipe::header;
use crate::session_state::State;

/// How many bytes of each client message the proxy keeps until it is answered. Beyond this, or beyond `KEPT_MAX` messages, the proxy cannot
/// tell what kind of request was running if the compute node is lost.
pub(super) const HEAD_BYTES: usize = 32 << 10;
const KEPT_MAX: usize = 256;

/// Tracks the client messages that were sent to a node and which of them are answered.
#[derive(Default)]
pub(super) struct Requests {
    /// The first bytes of the client's most recent messages that the compute node has not answered yet.
    kept: VecDeque<Bytes>,
    sent: u64,
    answered: u64,
}

/// How to handle the requests that a lost node had not answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Loss {
    /// For each request that a lost compute node had not answered, its error and whether the client is in a transaction block afterwards.
    pub(super) errors: Vec<(SqlError, bool)>,
    /// Whether the last request has not reached its Sync yet.
    pub(super) is_unfinished: bool,
    /// Whether the requests that a lost compute node had not answered can be resent, because they read and write nothing and at most begin
    /// a transaction.
    pub(super) is_harmless: bool,
}

/// Builds the error 08007 for a statement that may have committed before its node was lost. Unless the node `is_fenced`, it still may.
pub(super) fn unknown_outcome(is_fenced: bool) -> SqlError {
    let error = SqlError::new(sqlstate::TRANSACTION_RESOLUTION_UNKNOWN, "the compute node was lost while it ran the statement");
    error.with_hint(match is_fenced {
        true => "The transaction may or may not have been committed; look before running it again.",
        false => "The transaction may have been committed, or may still be; ask quire_txn_status before running it again.",
    })
}

impl Requests {
    pub(super) fn note(&mut self, head: Bytes) {
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(head);
        self.sent += 1;
    }

    /// Records that the node has answered `count` messages since the session arrived on it.
    pub(super) fn answer(&mut self, count: u64) {
        self.answered = count.min(self.sent);
        while self.kept.len() as u64 > self.sent - self.answered {
            self.kept.pop_front();
        }
    }

    pub(super) fn are_answered(&self) -> bool {
        self.sent == self.answered
    }

    /// Whether requests are outstanding and the last one is complete, so that the node can answer them all.
    pub(super) fn await_whole_answer(&self) -> bool {
        self.kept.back().is_some_and(|head| ends_request(head[0]))
    }

    /// Returns the unanswered messages, concatenated.
    pub(super) fn bytes(&self) -> Vec<u8> {
        self.kept.iter().flatten().copied().collect()
    }

    /// Decides how the proxy answers the client requests that a lost compute node left unanswered. Returns `None` if a request cannot be
    /// parsed, so that the client's transaction status is unknown.
    pub(super) fn loss(&self, mut is_in_block: bool, state: &State, unknown: &SqlError) -> Option<Loss> {
        let is_whole = |head: &Bytes| header(head).is_some_and(|(_, length)| length == head.len());
        let mut loss = Loss { errors: vec![], is_unfinished: false, is_harmless: !is_in_block && self.kept.iter().all(is_whole) };
        let (mut reader, mut may_commit) = (Reader::new(state, |text| text.len() <= 2 * HEAD_BYTES), false);
        for (place, head) in self.kept.iter().enumerate() {
            for kind in reader.runs(head)? {
                loss.is_harmless &= matches!(kind, StatementKind::Begin | StatementKind::Lightweight);
                match kind {
                    StatementKind::Begin => is_in_block = true,
                    StatementKind::Commit { chains } => (may_commit, is_in_block) = (true, chains),
                    StatementKind::Rollback { chains } => is_in_block = chains,
                    StatementKind::Lightweight => {}
                    StatementKind::Work => may_commit |= !is_in_block,
                }
            }
            loss.is_unfinished = !ends_request(head[0]);
            if !loss.is_unfinished || place + 1 == self.kept.len() {
                loss.errors.push((if std::mem::take(&mut may_commit) { unknown.clone() } else { lost_transaction() }, is_in_block));
            }
        }
        // The node may have been waiting for the Flush of an unfinished request, which is not kept.
        loss.is_harmless &= !loss.is_unfinished;
        (self.kept.len() as u64 == self.sent - self.answered).then_some(loss)
    }
}

fn ends_request(kind: u8) -> bool {
    matches!(kind, b'Q' | b'S' | b'F')
}

/// Whether `input` is exactly one request, after which the client waits for an answer.
pub(super) fn is_one_request(mut input: &[u8]) -> bool {
    while let Some((kind, length @ 1..)) = header(input) {
        if ends_request(kind) || length >= input.len() {
            return length == input.len() && (ends_request(kind) || kind == b'H');
        }
        input = &input[length..];
    }
    false
}

/// Whether the next request of a session that the proxy holds without a compute node is complete, and whether it needs a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextRequest {
    /// The request has not fully arrived yet.
    Incomplete,
    /// The request, of this many bytes, needs no compute node.
    Lightweight(usize),
    Work,
}

pub(super) fn next_request(input: &[u8], state: &State) -> NextRequest {
    let (mut reader, mut end) = (Reader::new(state, is_short), 0);
    while let Some((kind, length)) = header(&input[end..]) {
        if length == 0 || end + length > HEAD_BYTES {
            return NextRequest::Work;
        }
        let Some(message) = input.get(end..end + length) else { break };
        end += length;
        // To parse, bind or describe a statement is to plan it, so its text counts as if it ran.
        let kinds = match (kind, strings(message)) {
            (b'P', _) => reader.parse(message),
            (b'B', [_, Some(statement)]) | (b'D', [Some([b'S', statement @ ..]), _]) => {
                reader.runs(message).and(reader.prepared(statement))
            }
            _ => reader.runs(message),
        };
        if !kinds.is_some_and(|kinds| kinds.iter().all(|kind| *kind == StatementKind::Lightweight)) {
            return NextRequest::Work;
        }
        match kind {
            b'Q' | b'S' | b'X' => return NextRequest::Lightweight(end),
            b'P' | b'B' | b'D' | b'E' | b'C' => {}
            _ => return NextRequest::Work,
        }
    }
    NextRequest::Incomplete
}

/// Tracks the kinds of statements through Parse, Bind and Execute messages. `None` stands for a text that cannot be parsed.
struct Reader<'a> {
    state: &'a State,
    may_parse: fn(&str) -> bool,
    statements: HashMap<&'a [u8], Option<Vec<StatementKind>>>,
    portals: HashMap<&'a [u8], Option<Vec<StatementKind>>>,
}

/// Returns the first two null-terminated strings of a message, each if it is complete.
fn strings(message: &[u8]) -> [Option<&[u8]>; 2] {
    let mut strings = message[HEADER_BYTES..].split_inclusive(|byte| *byte == 0).map(|string| string.strip_suffix(&[0]));
    [strings.next().flatten(), strings.next().flatten()]
}

impl<'a> Reader<'a> {
    fn new(state: &'a State, may_parse: fn(&str) -> bool) -> Reader<'a> {
        Reader { state, may_parse, statements: HashMap::new(), portals: HashMap::new() }
    }

    fn kinds(&self, text: Option<&[u8]>) -> Option<Vec<StatementKind>> {
        statement_kinds(std::str::from_utf8(text?).ok().filter(|text| (self.may_parse)(text))?)
    }

    fn parse(&mut self, message: &'a [u8]) -> Option<Vec<StatementKind>> {
        let [name, text] = strings(message);
        let kinds = self.kinds(text);
        self.statements.insert(name?, kinds.clone());
        kinds
    }

    fn prepared(&self, name: &[u8]) -> Option<Vec<StatementKind>> {
        if let Some(kinds) = self.statements.get(name) {
            return kinds.clone();
        }
        let entry = self.state.entries().get(&format!("{STATEMENT_KEY}{}", std::str::from_utf8(name).ok()?))?;
        statement_text(entry).map_or(Some(vec![StatementKind::Work]), |text| self.kinds(Some(text.as_bytes())))
    }

    /// Returns the kinds of the statements that a message executes, or `None` if they cannot be parsed.
    fn runs(&mut self, message: &'a [u8]) -> Option<Vec<StatementKind>> {
        match (message[0], strings(message)) {
            (b'Q', [text, _]) => return self.kinds(text),
            // A portal left from an earlier request belongs to a query.
            (b'E', [portal, _]) => return self.portals.get(portal?).cloned().unwrap_or(Some(vec![StatementKind::Work])),
            (b'P', _) => drop(self.parse(message)),
            (b'B', [portal, statement]) => drop(self.portals.insert(portal?, self.prepared(statement?))),
            _ => {}
        }
        Some(vec![])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(kind: u8, body: &str) -> Vec<u8> {
        [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
    }

    fn extended(sql: &str) -> Vec<Vec<u8>> {
        vec![message(b'P', &format!("\0{sql}\0\0\0")), message(b'B', "\0\0\0\0\0\0\0\0"), message(b'E', "\0\0\0\0\0"), message(b'S', "")]
    }

    fn query(sql: &str) -> Vec<Vec<u8>> {
        vec![message(b'Q', &format!("{sql}\0"))]
    }

    fn lost(is_in_block: bool, messages: Vec<Vec<u8>>) -> Option<(Vec<(&'static str, bool)>, bool)> {
        let mut requests = Requests::default();
        messages.into_iter().for_each(|message| requests.note(message.into()));
        let loss = requests.loss(is_in_block, &State::default(), &unknown_outcome(true))?;
        Some((loss.errors.iter().map(|(error, is_in_block)| (error.code, *is_in_block)).collect(), loss.is_harmless))
    }

    #[test]
    fn a_loss_is_certain_only_where_nothing_could_commit() {
        for form in [query, extended] {
            assert_eq!(lost(true, form("UPDATE t SET a = 1")), Some((vec![("40001", true)], false)));
            assert_eq!(lost(false, form("UPDATE t SET a = 1")), Some((vec![("08007", false)], false)));
            assert_eq!(lost(true, form("/* done */ END")), Some((vec![("08007", false)], false)));
            assert_eq!(lost(false, form("BEGIN")), Some((vec![("40001", true)], true)));
            assert_eq!(lost(false, form("no statement")), None);
            let pipeline = [form("BEGIN"), form("DELETE FROM t"), form("COMMIT")].concat();
            assert_eq!(lost(false, pipeline), Some((vec![("40001", true), ("40001", true), ("08007", false)], false)));
        }
        assert_eq!(lost(true, vec![query("SELECT 1").remove(0); KEPT_MAX + 1]), None);
    }

    #[test]
    fn a_health_check_needs_no_compute_node() {
        let next = |messages: &[Vec<u8>]| next_request(&messages.concat(), &State::default());
        for form in [query, extended] {
            assert_eq!(
                next(&[form("SELECT 1"), form("SELECT * FROM t")].concat()),
                NextRequest::Lightweight(form("SELECT 1").concat().len())
            );
            assert_eq!(next(&form("SELECT * FROM t")), NextRequest::Work);
        }
        assert_eq!(next(&extended("SELECT 1")[..3]), NextRequest::Incomplete);
    }

    proptest! {
        #[test]
        fn broken_messages_are_no_reason_to_panic(messages in prop::collection::vec(("[QPBEDSC]", "[\0a1 ]{0,12}"), 0..6), cut in 0..9usize) {
            let messages: Vec<Vec<u8>> = messages.iter().map(|(kind, body)| message(kind.as_bytes()[0], body)).collect();
            let bytes = messages.concat();
            let bytes = &bytes[..bytes.len().saturating_sub(cut)];
            if let NextRequest::Lightweight(end) = next_request(bytes, &State::default()) {
                prop_assert!(end <= bytes.len());
            }
            prop_assert!(lost(false, messages.clone()).is_none_or(|(errors, _)| errors.len() <= messages.len()));
        }
    }
}
