//! A statement's text, with the memory that its syntax tree takes.
//!
//! The tree of a text is many times as large as the text, and there are several on the way to a plan. They are reserved before there are any, so
//! that a text that the node has no memory for is refused.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use quire_error::SqlError;

/// Shorter texts are not worth the counting: they are gone at once.
const COUNTED_FROM: usize = 256 << 10;
/// What is kept of each character: the text, its tokens, values in the tree, and those in the plan.
const COPIES: usize = 4;
/// A token with its place, and its part of a tree and of a plan.
const TOKEN_BYTES: usize = 200;

/// Cheap to clone; the memory is reserved until the last of them is gone.
#[derive(Clone, Default)]
pub struct SourceText(Arc<Held>);

#[derive(Default)]
struct Held {
    text: Arc<str>,
    _reserved: Option<Box<dyn Send + Sync>>,
}

impl SourceText {
    /// Wraps a text. For a long text, calls `reserve` with the estimated bytes of its trees, and holds the returned guard until the last
    /// clone is dropped.
    pub fn reserved<Guard: Send + Sync + 'static>(
        text: Arc<str>,
        reserve: impl FnOnce(usize) -> Result<Guard, SqlError>,
    ) -> Result<SourceText, SqlError> {
        if text.len() < COUNTED_FROM {
            return Ok(SourceText::from(text));
        }
        let guard = reserve(COPIES * text.len() + TOKEN_BYTES * tokens(&text))?;
        Ok(SourceText(Arc::new(Held { text, _reserved: Some(Box::new(guard)) })))
    }
}

/// Knows a text again without keeping it.
#[derive(Default)]
pub struct Remembered(Weak<Held>);

impl Remembered {
    /// Whether it is that text, not only one like it.
    pub fn is(&self, text: &SourceText) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&text.0))
    }
}

impl SourceText {
    pub fn remembered(&self) -> Remembered {
        Remembered(Arc::downgrade(&self.0))
    }
}

impl From<Arc<str>> for SourceText {
    fn from(text: Arc<str>) -> SourceText {
        SourceText(Arc::new(Held { text, _reserved: None }))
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

/// About how many tokens a text has: words, signs and spaces, but not those within quotes.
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
