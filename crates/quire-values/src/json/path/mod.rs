//! `jsonpath`: text to a tree, and the tree in the form in which Postgres prints it. What a path finds is for the functions to say.

mod lex;
mod parse;
mod show;

use quire_error::SqlError;
use quire_types::{Arithmetic, Comparison};

/// A path, or a condition on what paths find.
#[derive(Clone, Debug, PartialEq)]
pub struct Path {
    /// In the other mode parts that are not there are no error, and arrays are wrapped and unwrapped as need be.
    pub is_strict: bool,
    pub root: Node,
}

impl Path {
    pub fn parse(text: &str) -> Result<Path, SqlError> {
        parse::parse(text)
    }
}

/// Something with a value, and the steps that are taken from there.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub head: Head,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Head {
    /// `$`
    Root,
    /// `@`
    Current,
    /// `last`
    Last,
    /// A constant, as `jsonb` has it.
    Constant(String),
    /// `$name`
    Variable(String),
    Arithmetic(Arithmetic, Box<Node>, Box<Node>),
    /// `-` and `+` before something.
    Sign(char, Box<Node>),
    Comparison(Comparison, Box<Node>, Box<Node>),
    And(Box<Node>, Box<Node>),
    Or(Box<Node>, Box<Node>),
    Not(Box<Node>),
    IsUnknown(Box<Node>),
    Exists(Box<Node>),
    StartsWith(Box<Node>, Box<Node>),
    /// A value, a pattern, and the letters of its flags.
    LikeRegex(Box<Node>, String, String),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// `.key`
    Key(String),
    /// `.*`
    AnyKey,
    /// `[*]`
    AnyItem,
    /// `[1, 2 to 3]`
    Items(Vec<(Node, Option<Node>)>),
    /// `.**{2 to last}`; the greatest number is `last`.
    Depths(u32, u32),
    /// `? (…)`
    Filter(Box<Node>),
    Method(Method),
    /// `.datetime("pattern")`
    Datetime(Option<String>),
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
}

impl Method {
    const ALL: [Method; 7] = [Method::Abs, Method::Size, Method::Type, Method::Floor, Method::Double, Method::Ceiling, Method::Keyvalue];

    pub fn name(self) -> &'static str {
        match self {
            Method::Abs => "abs",
            Method::Size => "size",
            Method::Type => "type",
            Method::Floor => "floor",
            Method::Double => "double",
            Method::Ceiling => "ceiling",
            Method::Keyvalue => "keyvalue",
        }
    }
}

impl Head {
    /// Whether it is true or false and no value. With steps after it, it is a value, too.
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

/// A path as it is kept.
pub(crate) fn path_text(text: &str) -> Result<String, SqlError> {
    Ok(Path::parse(text)?.to_string())
}
