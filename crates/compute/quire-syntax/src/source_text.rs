//! The text of a statement, with a memory reservation for its syntax trees.
//!
//! A tree is many times as large as its text, and planning makes several. Their memory is reserved before parsing, so that a text that the
//! node has no memory for is rejected.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use quire_error::SqlError;

/// The length in bytes from which a query string reserves memory for its tokens, syntax tree and plan. Shorter texts are freed too quickly
/// to be worth counting.
const COUNTED_FROM: usize = 256 << 10;
/// The number of copies of each character of a statement: in the text, the tokens, the syntax tree and the plan.
const COPIES: usize = 4;
/// The estimated bytes for each token: the token, its position, and its share of the syntax tree and the plan.
const TOKEN_BYTES: usize = 200;

/// The text of a query string. It is cheap to clone, and its memory reservation lasts until the last clone is dropped.
#[derive(Clone, Default)]
pub struct SourceText(Arc<ReservedText>);

#[derive(Default)]
struct ReservedText {
    text: Arc<str>,
    _reserved: Option<Box<dyn Send + Sync>>,
}

impl SourceText {
    /// Wraps a query string. For a long one, calls `reserve` with the estimated bytes of its tokens, syntax tree and plan, and holds the
    /// returned guard until the last clone is dropped.
    pub fn reserved<Guard: Send + Sync + 'static>(
        text: Arc<str>,
        reserve: impl FnOnce(usize) -> Result<Guard, SqlError>,
    ) -> Result<SourceText, SqlError> {
        if text.len() < COUNTED_FROM {
            return Ok(SourceText::from(text));
        }
        let guard = reserve(COPIES * text.len() + TOKEN_BYTES * tokens(&text))?;
        Ok(SourceText(Arc::new(ReservedText { text, _reserved: Some(Box::new(guard)) })))
    }
}

/// A weak reference that identifies a query string's text without keeping the text alive.
#[derive(Default)]
pub struct WeakSourceText(Weak<ReservedText>);

impl WeakSourceText {
    /// Returns the text, if it is still in use.
    pub fn upgrade(&self) -> Option<SourceText> {
        self.0.upgrade().map(SourceText)
    }

    /// Whether this reference points to the same allocation as `text`. Equal contents are not enough.
    pub fn is(&self, text: &SourceText) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&text.0))
    }
}

impl SourceText {
    pub fn downgrade(&self) -> WeakSourceText {
        WeakSourceText(Arc::downgrade(&self.0))
    }
}

impl From<Arc<str>> for SourceText {
    fn from(text: Arc<str>) -> SourceText {
        SourceText(Arc::new(ReservedText { text, _reserved: None }))
    }
}

impl Deref for SourceText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl fmt::Debug for SourceText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.text.fmt(f)
    }
}

/// Estimates the number of tokens in a text. Words, punctuation and spaces count, and a quoted string counts once.
fn tokens(text: &str) -> usize {
    let (mut tokens, mut in_word, mut quoted) = (0, false, false);
    for byte in text.bytes() {
        if byte == b'\'' {
            quoted = !quoted;
            tokens += usize::from(quoted);
            in_word = false;
        } else if !quoted {
            let is_word = byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.') || !byte.is_ascii();
            tokens += usize::from(!is_word || !in_word);
            in_word = is_word;
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quire_error::{SqlError, sqlstate};

    use super::{SourceText, tokens};

    #[test]
    fn tokens_are_about_those_of_the_parser() {
        assert_eq!(tokens("SELECT a,b FROM t"), 8 + 1);
        assert_eq!(tokens("INSERT INTO t VALUES ('a long, long (text)', 1.5)"), 14);
    }

    #[test]
    fn a_long_text_is_held_until_its_last_copy_is_gone() {
        let guard = Arc::new(());
        let reserve = |bytes: usize| {
            assert!(bytes > 100 << 20, "{bytes}");
            if bytes <= 1 << 30 { Ok(guard.clone()) } else { Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")) }
        };
        let text = SourceText::reserved("1,".repeat(1 << 18).into(), reserve).expect("there is room");
        let copy = text.clone();
        drop(text);
        assert_eq!(Arc::strong_count(&guard), 2);
        drop(copy);
        assert_eq!(Arc::strong_count(&guard), 1);
        let refused = SourceText::reserved("1,".repeat(4 << 20).into(), reserve).map(|_| ()).map_err(|error| error.code);
        assert_eq!(refused, Err("53200"));
    }
}
