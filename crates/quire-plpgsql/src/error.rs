//! Errors in PostgreSQL's terms.

use std::fmt;

use quire_error::sqlstate;

/// Five characters that say what kind of error one is.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sqlstate([u8; 5]);

impl Sqlstate {
    /// Of five characters, digits and capital letters. `None` for anything else.
    pub fn parse(text: &str) -> Option<Sqlstate> {
        let code: [u8; 5] = text.as_bytes().try_into().ok()?;
        code.iter().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase()).then_some(Sqlstate(code))
    }

    /// One that is known to be one.
    pub fn of(text: &str) -> Sqlstate {
        Sqlstate::parse(text).expect("a constant of five characters")
    }

    /// Its characters.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("only such characters are taken")
    }

    /// Whether a handler for this one is one for `other`, too: `22000` stands for all that begin with `22`.
    pub fn covers(&self, other: Sqlstate) -> bool {
        *self == other || self.0[2..] == *b"000" && self.0[..2] == other.0[..2]
    }
}

impl fmt::Debug for Sqlstate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error, of the text or of what it does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// SQLSTATE.
    pub code: Sqlstate,
    /// Primary message.
    pub message: String,
    /// What exactly.
    pub detail: Option<String>,
    /// What to do.
    pub hint: Option<String>,
    /// Where it happened, innermost first, a line each.
    pub context: Option<String>,
    /// The byte of the body at which it is, for errors of the text.
    pub at: Option<usize>,
    /// A statement within, and the character of it (from 1) at which the error is.
    pub inner: Option<(String, usize)>,
    /// The objects concerned.
    pub schema: Option<String>,
    /// Likewise.
    pub table: Option<String>,
    /// Likewise.
    pub column: Option<String>,
    /// Likewise.
    pub constraint: Option<String>,
    /// Likewise.
    pub datatype: Option<String>,
}

impl Error {
    /// An error with a code and a message.
    pub fn new(code: &str, message: impl Into<String>) -> Error {
        Error::with_code(Sqlstate::of(code), message)
    }

    /// Likewise, with a code that has been read.
    pub fn with_code(code: Sqlstate, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
            detail: None,
            hint: None,
            context: None,
            at: None,
            inner: None,
            schema: None,
            table: None,
            column: None,
            constraint: None,
            datatype: None,
        }
    }

    /// 42601.
    pub fn syntax(message: impl Into<String>) -> Error {
        Error::new(sqlstate::SYNTAX_ERROR, message)
    }

    /// At a byte of the body.
    pub fn at(mut self, at: usize) -> Error {
        self.at = Some(at);
        self
    }

    /// Adds a hint.
    pub fn with_hint(mut self, hint: impl Into<String>) -> Error {
        self.hint = Some(hint.into());
        self
    }

    /// Adds a detail.
    pub fn with_detail(mut self, detail: impl Into<String>) -> Error {
        self.detail = Some(detail.into());
        self
    }

    /// Adds a line below those that say where it happened.
    pub fn with_context(mut self, line: impl AsRef<str>) -> Error {
        let line = line.as_ref();
        self.context = Some(self.context.map_or_else(|| line.to_string(), |inner| format!("{inner}\n{line}")));
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.as_str(), self.message)
    }
}

impl std::error::Error for Error {}
