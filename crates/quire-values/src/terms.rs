//! Inverted indexes (GIN): the terms that values hold, such as the items of an array or the words of a document, and the terms that a
//! condition asks for.
//!
//! An index only narrows: a condition is evaluated on all rows that are found. So a term may be a hash, and two things may share one.
//! Terms are stored: a change of their bytes needs a new version in the fingerprints of runs.

use quire_types::SqlType;

/// How values become terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// The items of an array, which are of this type.
    Items(SqlType),
    /// The keys and scalars of a `jsonb`.
    Document,
    /// The keys and pairs of an `hstore`.
    Pairs,
    /// The words of a `tsvector`.
    Lexemes,
    /// The trigrams of a text.
    Trigrams,
}

impl Scheme {
    /// The scheme for an index's key of a type and an operator class. The items of an array must be equal only where their bytes are.
    pub fn of(ty: SqlType, class: Option<&str>) -> Option<Scheme> {
        use SqlType::{Bytea, Citext, Date, Enum, Int2, Int4, Int8, Numeric, Text, Timestamp, Timestamptz, Uuid, Varchar};
        match (ty, ty.element()) {
            (_, Some(item @ (Int2 | Int4 | Int8 | Numeric { .. } | Date | Timestamp | Timestamptz))) => Some(Scheme::Items(item)),
            (_, Some(item @ (Text | Varchar(_) | Bytea | Uuid | Enum(_)))) => Some(Scheme::Items(item)),
            (SqlType::Jsonb, _) => Some(Scheme::Document),
            (SqlType::Hstore, _) => Some(Scheme::Pairs),
            (SqlType::Tsvector, _) => Some(Scheme::Lexemes),
            (Text | Varchar(_) | Citext, _) if class.is_some_and(|class| class.ends_with("_trgm_ops")) => Some(Scheme::Trigrams),
            _ => None,
        }
    }

    /// Whether terms help with an operator that has the indexed value on that side.
    pub fn answers(self, operator: &str, indexed_is_left: bool) -> bool {
        let operators: &[&str] = match (self, indexed_is_left) {
            (Scheme::Items(_), true) => &["@>", "<@", "&&", "="],
            (Scheme::Items(_), false) => &["@>", "<@", "&&", "=", "= ANY"],
            (Scheme::Document, true) => &["@>", "?", "?|", "?&", "@?", "@@"],
            (Scheme::Pairs, true) => &["@>", "?", "?|", "?&"],
            (Scheme::Document | Scheme::Pairs, false) => &["<@"],
            (Scheme::Lexemes, _) => &["@@", "@@@"],
            (Scheme::Trigrams, true) => &["%", "%>", "%>>", "=", "~~", "~~*", "~", "~*"],
            (Scheme::Trigrams, false) => &["%", "<%", "<<%", "="],
        };
        operators.contains(&operator)
    }
}

/// The terms without which a condition is not true of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// This one.
    Term(Vec<u8>),
    /// One that begins so.
    Prefix(Vec<u8>),
    /// So many of these, and never none.
    AtLeast(usize, Vec<Vec<u8>>),
    /// What each of these asks for.
    All(Vec<Wanted>),
    /// What one of these asks for.
    Any(Vec<Wanted>),
}

impl Wanted {
    /// Of a condition that may be true of any value.
    pub const ANYTHING: Wanted = Wanted::All(vec![]);
    /// Of a condition that is true of none.
    pub const NOTHING: Wanted = Wanted::Any(vec![]);

    /// Whether there are values that it leaves out.
    pub fn narrows(&self) -> bool {
        match self {
            Wanted::Term(_) | Wanted::Prefix(_) | Wanted::AtLeast(..) => true,
            Wanted::All(parts) => parts.iter().any(Wanted::narrows),
            Wanted::Any(parts) => parts.iter().all(Wanted::narrows),
        }
    }
}
