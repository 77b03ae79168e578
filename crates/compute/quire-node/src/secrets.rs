//! Tells from a statement's text whether its constants may include a key or a password.
//!
//! The test reads words and does not parse, so it also covers function bodies, commands of jobs, and texts with errors. A false alarm only
//! costs the constants of a log event.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::{FunctionBody, FunctionDef, UserFunctions};

/// The longest text that is searched, which takes about a millisecond. A longer text counts as one with a secret.
const SEARCHED_BYTES_MAX: usize = 1 << 20;

/// The parts of a text that mark a secret, in lower case: of pgcrypto's functions, of connection strings, and of the usual names of
/// secrets. The arguments of EXECUTE are parameters, and `set_config` is the usual way to give a key to a view.
const MARKS: [&str; 23] = [
    "crypt",
    "pgp_",
    "hmac",
    "digest",
    "armor",
    "salt",
    "md5",
    "sha2",
    "sha3",
    "sha5",
    "://",
    "connection",
    "conninfo",
    "dblink",
    "options",
    "pass",
    "pwd",
    "secret",
    "token",
    "credential",
    "_key",
    "execute",
    "set_config",
];

/// For each byte, a bit for each of the `MARKS` that has the byte at `place`, in either case.
const fn marks_by_byte(place: usize) -> [u32; 256] {
    let mut table = [0; 256];
    let mut mark = 0;
    while mark < MARKS.len() {
        let byte = MARKS[mark].as_bytes()[place];
        table[byte as usize] |= 1 << mark;
        table[byte.to_ascii_uppercase() as usize] |= 1 << mark;
        mark += 1;
    }
    table
}

static MARKS_BY_BYTE: [[u32; 256]; 3] = [marks_by_byte(0), marks_by_byte(1), marks_by_byte(2)];

/// Whether a text has a word that marks a secret, or sets an application's own parameter.
pub(crate) fn mentions_secret(text: &str) -> bool {
    if text.len() > SEARCHED_BYTES_MAX {
        return true;
    }
    for (at, start) in text.as_bytes().windows(3).enumerate() {
        let mut candidates = MARKS_BY_BYTE[0][usize::from(start[0])];
        candidates &= MARKS_BY_BYTE[1][usize::from(start[1])];
        candidates &= MARKS_BY_BYTE[2][usize::from(start[2])];
        // A window that matches is ASCII, so `at` is the start of a character.
        if candidates != 0 && MARKS.iter().any(|mark| begins_with(&text[at..], mark)) {
            return true;
        }
        if start.eq_ignore_ascii_case(b"set") && names_custom_parameter(&text[at + 3..]) {
            return true;
        }
    }
    false
}

/// Whether a text begins with `start`, in either case.
pub(crate) fn begins_with(text: &str, start: &str) -> bool {
    text.as_bytes().get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start.as_bytes()))
}

/// Whether the text after SET names a parameter such as `app.key`.
fn names_custom_parameter(after_set: &str) -> bool {
    if !after_set.starts_with(char::is_whitespace) {
        return false;
    }
    let is_scope = |word: &str| word.eq_ignore_ascii_case("local") || word.eq_ignore_ascii_case("session");
    let word = after_set.split_whitespace().find(|word| !is_scope(word)).unwrap_or_default();
    let name = word.split('=').next().unwrap_or_default();
    name.contains('.') && !begins_with(name, "quire.")
}

/// Finds out whether a statement gives its constants to a user's function that takes a secret, such as a `login` that calls `crypt`.
#[derive(Default)]
pub(crate) struct FunctionSecrets(Mutex<Arc<FunctionsByName>>);

/// The users' functions of all databases, sorted by the hashes of the last words of their names.
#[derive(Default)]
struct FunctionsByName {
    source: Arc<UserFunctions>,
    sorted: Vec<(u64, Arc<FunctionDef>)>,
}

impl FunctionSecrets {
    /// Whether `text` calls a function whose parameters or body mention a secret, directly or through other functions.
    pub(crate) fn are_called(&self, text: &str, functions: &Arc<UserFunctions>) -> bool {
        if functions.0.is_empty() {
            return false;
        }
        let index = self.index_of(functions);
        let mut seen = HashSet::new();
        let mut texts = vec![text];
        while let Some(text) = texts.pop() {
            for name in called_names(text).map(name_hash) {
                let first = index.sorted.partition_point(|(other, _)| *other < name);
                let named = &index.sorted[first..index.sorted.partition_point(|(other, _)| *other <= name)];
                if named.is_empty() || !seen.insert(name) {
                    continue;
                }
                for (_, function) in named {
                    let (FunctionBody::Text(body) | FunctionBody::Parsed { sql: body, .. }) = &function.body;
                    if mentions_secret(body) || function.given().filter_map(|argument| argument.name.as_deref()).any(mentions_secret) {
                        return true;
                    }
                    texts.push(body);
                }
            }
        }
        false
    }

    fn index_of(&self, functions: &Arc<UserFunctions>) -> Arc<FunctionsByName> {
        let mut index = self.0.lock();
        if !Arc::ptr_eq(&index.source, functions) {
            let mut sorted: Vec<_> =
                functions.0.values().map(|function| (name_hash(last_word(&function.name)), function.clone())).collect();
            sorted.sort_unstable_by_key(|(name, _)| *name);
            *index = Arc::new(FunctionsByName { source: functions.clone(), sorted });
        }
        index.clone()
    }
}

/// Returns the word before each opening parenthesis of a text.
fn called_names(text: &str) -> impl Iterator<Item = &str> {
    text.split('(').map(|before| last_word(before.trim_end().trim_end_matches('"')))
}

/// Returns the letters, digits and underscores at the end of a text.
fn last_word(text: &str) -> &str {
    &text[text.trim_end_matches(|c: char| c.is_alphanumeric() || c == '_').len()..]
}

/// Hashes a name without regard to its case.
fn name_hash(name: &str) -> u64 {
    name.bytes().fold(0, |hash, byte| hash.wrapping_mul(131).wrapping_add(u64::from(byte.to_ascii_lowercase())))
}

#[cfg(test)]
mod tests {
    use super::mentions_secret;

    #[test]
    fn words_mark_secrets() {
        for text in ["SELECT é, ext.\"CRYPT\"('a', b)", "x 'postgres://u:p@h'", "set local app.k='a'", "EXECUTE p('a')", "hmac"] {
            assert!(mentions_secret(text), "{text}");
        }
        for text in ["", "UPDATE t SET a=1.5", "SET quire.as_of = 'now'", "CREATE TABLE é (a int PRIMARY KEY)", "cry", "set"] {
            assert!(!mentions_secret(text), "{text}");
        }
    }
}
