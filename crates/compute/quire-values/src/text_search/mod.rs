//! Full text search: `tsvector` and `tsquery`, their parsing and formatting, matching, ranking and headlines.

use quire_types::SqlType;

use crate::ValueError;

pub mod bm25;

mod config;
pub use config::Config;

mod dictionary;
pub use dictionary::{Dictionary, LookupResult};

mod lexemes;
pub use lexemes::{Lexeme, Vector, joined};

mod parser;
pub use parser::{Token, tokens};

mod query;
pub use query::{DISTANCE_MAX, Node, Query};

mod matching;

mod rewriting;

mod ranking;
pub use ranking::{DEFAULT_WEIGHTS, rank};

mod covers;
pub use covers::rank_by_covers;

mod headline;
pub use headline::{Options, headline};

/// Parses a `tsvector` or `tsquery` literal, and returns its stored text.
pub(crate) fn canonical(text: &str, ty: SqlType) -> Result<String, ValueError> {
    if ty == SqlType::Tsvector { Vector::read(text).map(|vector| vector.write()) } else { Query::read(text).map(|query| query.write()) }
}

pub(crate) fn read_binary(bytes: &[u8], ty: SqlType) -> Result<String, ValueError> {
    if ty == SqlType::Tsvector {
        Vector::read_binary(bytes).map(|vector| vector.write())
    } else {
        Query::read_binary(bytes).map(|query| query.write())
    }
}

/// Appends a stored `tsvector` or `tsquery` in PostgreSQL's binary format.
pub(crate) fn write_binary(value: &str, ty: SqlType, out: &mut Vec<u8>) {
    if ty == SqlType::Tsvector {
        Vector::read(value).unwrap_or_default().write_binary(out);
    } else {
        Query::read(value).unwrap_or_default().write_binary(out);
    }
}

/// The weight letters of lexemes, indexed by weight number. D is the default.
pub const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// Returns the number of a weight letter, from 0 for D to 3 for A.
pub fn weight(letter: char) -> Option<u8> {
    WEIGHTS.iter().position(|known| *known == letter.to_ascii_uppercase()).map(|number| number as u8)
}
