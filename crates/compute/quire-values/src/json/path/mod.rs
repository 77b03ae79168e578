//! `jsonpath`: the syntax tree, its parser, and its text form as PostgreSQL prints it. quire-functions evaluates paths.

mod lex;
mod parse;
mod show;

use quire_error::SqlError;
use quire_types::{Arithmetic, Comparison};

/// A parsed `jsonpath`: a path expression or a predicate.
#[derive(Clone, Debug, PartialEq)]
pub struct Path {
    /// Whether the `jsonpath` is in strict mode. In lax mode, missing parts are not errors, and arrays are wrapped and unwrapped as needed.
    pub is_strict: bool,
    pub root: Node,
}

impl Path {
    pub fn parse(text: &str) -> Result<Path, SqlError> {
        parse::parse(text)
    }
}

/// A `jsonpath` expression: a starting value, and the accessor steps that are applied to it.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub head: Head,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Head {
    /// `$` in a `jsonpath`: the whole document.
    Root,
    /// `@` in a `jsonpath`: the item that a filter is testing.
    Current,
    /// `last`, the last index of the array that is being subscripted.
    Last,
    /// A literal, in the text form of `jsonb`.
    Constant(String),
    /// A variable such as `$name`.
    Variable(String),
    Arithmetic(Arithmetic, Box<Node>, Box<Node>),
    /// A unary `-` or `+` and its operand.
    Sign(char, Box<Node>),
    Comparison(Comparison, Box<Node>, Box<Node>),
    And(Box<Node>, Box<Node>),
    Or(Box<Node>, Box<Node>),
    Not(Box<Node>),
    IsUnknown(Box<Node>),
    Exists(Box<Node>),
    StartsWith(Box<Node>, Box<Node>),
    /// A `like_regex` predicate: the value, the pattern and the flag letters.
    LikeRegex(Box<Node>, String, String),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// `.key`, which selects one member of an object.
    Key(String),
    /// `.*`, which selects all member values of an object.
    AnyKey,
    /// `[*]`, which selects all elements of an array.
    AnyItem,
    /// Array subscripts and ranges, such as `[1, 2 to 3]`.
    Items(Vec<(Node, Option<Node>)>),
    /// `.**{2 to last}`, which selects the descendants within a range of depths. `u32::MAX` stands for `last`.
    Depths(u32, u32),
    /// `? (…)`, which keeps the items for which a predicate is true.
    Filter(Box<Node>),
    Method(Method),
    /// The method `.datetime()`, with its optional format pattern.
    Datetime(Option<String>),
    /// A method such as `.date()` or `.time(3)`, with its optional number of fractional digits.
    Moment(MomentType, Option<i64>),
    /// The method `.decimal()`, with no argument, a precision, or a precision and a scale.
    Decimal(Vec<i64>),
}

/// The date or time type to which a `jsonpath` method converts a string.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MomentType {
    Date,
    Time,
    Timetz,
    Timestamp,
    Timestamptz,
}

impl MomentType {
    const ALL: [MomentType; 5] = [MomentType::Date, MomentType::Time, MomentType::Timetz, MomentType::Timestamp, MomentType::Timestamptz];

    /// Returns the name of the method that converts to this type.
    pub fn method(self) -> &'static str {
        match self {
            MomentType::Date => "date",
            MomentType::Time => "time",
            MomentType::Timetz => "time_tz",
            MomentType::Timestamp => "timestamp",
            MomentType::Timestamptz => "timestamp_tz",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Method {
    Abs,
    Size,
    Type,
    Floor,
    Double,
    Ceiling,
    Keyvalue,
    Bigint,
    Boolean,
    Integer,
    Number,
    String,
}

impl Method {
    const ALL: [Method; 12] = [
        Method::Abs,
        Method::Size,
        Method::Type,
        Method::Floor,
        Method::Double,
        Method::Ceiling,
        Method::Keyvalue,
        Method::Bigint,
        Method::Boolean,
        Method::Integer,
        Method::Number,
        Method::String,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Method::Abs => "abs",
            Method::Size => "size",
            Method::Type => "type",
            Method::Floor => "floor",
            Method::Double => "double",
            Method::Ceiling => "ceiling",
            Method::Keyvalue => "keyvalue",
            Method::Bigint => "bigint",
            Method::Boolean => "boolean",
            Method::Integer => "integer",
            Method::Number => "number",
            Method::String => "string",
        }
    }
}

impl Head {
    /// Whether a `jsonpath` expression is a predicate and not a value. A predicate that is followed by accessors is used as a value.
    fn is_condition(&self) -> bool {
        matches!(
            self,
            Head::Comparison(..)
                | Head::And(..)
                | Head::Or(..)
                | Head::Not(_)
                | Head::IsUnknown(_)
                | Head::Exists(_)
                | Head::StartsWith(..)
                | Head::LikeRegex(..)
        )
    }
}

impl Node {
    fn is_condition(&self) -> bool {
        self.steps.is_empty() && self.head.is_condition()
    }
}

/// Parses a `jsonpath`, and returns its stored, normalized text.
pub(crate) fn path_text(text: &str) -> Result<String, SqlError> {
    Ok(Path::parse(text)?.to_string())
}
