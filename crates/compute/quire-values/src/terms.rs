//! Inverted indexes (GIN): the terms that values contain, such as an array's elements or a document's words, and the terms that a condition
//! requires.
//!
//! An index only narrows the search, since the condition is evaluated on all rows found. So a term may be a hash, and different items may
//! share a term. Terms are stored, so a change of their bytes needs a new version in the fingerprints of index runs.

use quire_types::SqlType;

/// The way in which a GIN index extracts terms from its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// The GIN index terms are the elements of an array, which have this type.
    Items(SqlType),
    /// The GIN index terms are the keys and scalars of a `jsonb`.
    Document,
    /// The GIN index terms are the keys and key-value pairs of an `hstore`.
    Pairs,
    /// The GIN index terms are the lexemes of a `tsvector`.
    Lexemes,
    /// The GIN index terms are the trigrams of a text.
    Trigrams,
    /// The terms are those of a BM25 index: a text's words with their frequencies, and its length. They answer no condition.
    Words,
}

impl Scheme {
    /// Returns the term scheme for an index key's type and operator class, if there is one. Array elements are supported only if equal
    /// values have equal bytes.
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

    /// Whether the index's terms can narrow a search with this operator, given the side on which the indexed value stands.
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
            (Scheme::Words, _) => &[],
        };
        operators.contains(&operator)
    }
}

/// The index terms that a value must contain for a condition to be true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredTerms {
    /// The indexed value must contain this GIN index term.
    Term(Vec<u8>),
    /// The indexed value must contain a GIN index term with this prefix.
    Prefix(Vec<u8>),
    /// The indexed value must contain at least this many of these GIN index terms, and always at least one.
    AtLeast(usize, Vec<Vec<u8>>),
    /// The indexed value must meet all of these requirements on its GIN index terms.
    All(Vec<RequiredTerms>),
    /// The indexed value must meet at least one of these requirements on its GIN index terms.
    Any(Vec<RequiredTerms>),
}

impl RequiredTerms {
    /// The requirement for no GIN index terms, for a condition that may be true of any value.
    pub const ANYTHING: RequiredTerms = RequiredTerms::All(vec![]);
    /// The requirement on GIN index terms that no value meets, for a condition that is never true.
    pub const NOTHING: RequiredTerms = RequiredTerms::Any(vec![]);

    /// Whether these required GIN index terms rule out some values, so that searching the index helps.
    pub fn narrows(&self) -> bool {
        match self {
            RequiredTerms::Term(_) | RequiredTerms::Prefix(_) | RequiredTerms::AtLeast(..) => true,
            RequiredTerms::All(parts) => parts.iter().any(RequiredTerms::narrows),
            RequiredTerms::Any(parts) => parts.iter().all(RequiredTerms::narrows),
        }
    }
}
