//! PL/pgSQL's errors, with the fields of PostgreSQL's error response.

use std::fmt;

use quire_error::sqlstate;

/// A five-character SQLSTATE error code.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sqlstate([u8; 5]);

impl Sqlstate {
    /// Parses a SQLSTATE. Returns `None` unless the text is five digits or capital letters.
    pub fn parse(text: &str) -> Option<Sqlstate> {
        let code: [u8; 5] = text.as_bytes().try_into().ok()?;
        code.iter().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase()).then_some(Sqlstate(code))
    }

    /// Converts a constant to a SQLSTATE. Panics if the constant is not a valid code.
    pub fn of(text: &str) -> Sqlstate {
        Sqlstate::parse(text).expect("a constant of five characters")
    }

    /// Returns the five characters of the SQLSTATE.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("only such characters are taken")
    }

    /// Whether an exception handler for this SQLSTATE catches `other`. A class code such as `22000` catches every code that begins with
    /// `22`.
    pub fn covers(&self, other: Sqlstate) -> bool {
        *self == other || self.0[2..] == *b"000" && self.0[..2] == other.0[..2]
    }
}

impl fmt::Debug for Sqlstate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error from parsing or running a PL/pgSQL function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: Sqlstate,
    /// The error's primary message.
    pub message: String,
    /// The error's DETAIL: a secondary message with more information.
    pub detail: Option<String>,
    /// The error's HINT: advice on how to solve the problem.
    pub hint: Option<String>,
    /// The error's CONTEXT: one line per call level, innermost first.
    pub context: Option<String>,
    /// The byte offset of a parse error in the function body.
    pub at: Option<usize>,
    /// The text of the embedded SQL statement that failed, and the error's character position in that text, from 1.
    pub inner: Option<(String, usize)>,
    /// The name of the schema that the error is about.
    pub schema: Option<String>,
    /// The name of the table that the error is about.
    pub table: Option<String>,
    /// The name of the column that the error is about.
    pub column: Option<String>,
    /// The name of the constraint that the error is about.
    pub constraint: Option<String>,
    /// The name of the data type that the error is about.
    pub datatype: Option<String>,
}

impl Error {
    /// Creates an error with a constant SQLSTATE and a message.
    pub fn new(code: &str, message: impl Into<String>) -> Error {
        Error::with_code(Sqlstate::of(code), message)
    }

    /// Creates an error with an already parsed SQLSTATE and a message.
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

    /// Creates a syntax error (42601).
    pub fn syntax(message: impl Into<String>) -> Error {
        Error::new(sqlstate::SYNTAX_ERROR, message)
    }

    /// Sets the error's byte offset in the function body.
    pub fn at(mut self, at: usize) -> Error {
        self.at = Some(at);
        self
    }

    /// Sets the error's HINT.
    pub fn with_hint(mut self, hint: impl Into<String>) -> Error {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the error's DETAIL.
    pub fn with_detail(mut self, detail: impl Into<String>) -> Error {
        self.detail = Some(detail.into());
        self
    }

    /// Appends a line to the error's CONTEXT.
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
