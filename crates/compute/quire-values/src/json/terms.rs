//! The terms of a `jsonb` in a GIN index, and the terms that a document must have to satisfy a condition.
//!
//! A document has a term for each key at any depth, and a term for each scalar together with the nearest key above it. Arrays add no terms,
//! since a lax path unwraps them.

use quire_types::json::{Kind, items, kind, members, plain, quoted};
use quire_types::{Comparison, page_checksum};

use super::order::sort_key;
use super::path::{Head, Node, Step};
use crate::terms::RequiredTerms;

/// A GIN index term of a `jsonb`: the hash of a key, or of a scalar with its key.
#[derive(Clone, Copy)]
pub struct Term(pub [u8; 4]);

impl Term {
    fn of(hash: u64) -> Term {
        Term(((hash >> 32) as u32).to_be_bytes())
    }

    fn wanted(self) -> RequiredTerms {
        RequiredTerms::Term(self.0.into())
    }
}

/// The nearest object key above a value in a `jsonb` document.
#[derive(Clone, Copy)]
enum ParentKey {
    /// No parent key: the value is the `jsonb` document itself, or lies in its top-level arrays.
    Top,
    /// The `jsonb` value lies under the object key that has this GIN index term.
    Key(Term),
}

fn key_term(key: &str) -> Term {
    Term::of(page_checksum(key.as_bytes()))
}

/// Computes the index term of a scalar under a key. It hashes the scalar's sort key, so `1` and `1.0` have the same term.
fn scalar_term(under: ParentKey, scalar: &str, bytes: &mut Vec<u8>) -> Term {
    bytes.clear();
    // No key contains a zero byte, so these bytes differ from those of any key's term.
    bytes.push(0);
    if let ParentKey::Key(key) = under {
        bytes.extend_from_slice(&key.0);
    }
    sort_key(scalar, bytes);
    Term::of(page_checksum(bytes))
}

/// Appends the GIN terms of a `jsonb` document, possibly with duplicates. `bytes` is a scratch buffer.
pub fn add_terms(document: &str, terms: &mut Vec<Term>, bytes: &mut Vec<u8>) {
    add_under(ParentKey::Top, document, terms, bytes);
}

fn add_under(under: ParentKey, value: &str, terms: &mut Vec<Term>, bytes: &mut Vec<u8>) {
    match kind(value) {
        Kind::Array => items(value).for_each(|item| add_under(under, item, terms, bytes)),
        Kind::Object => members(value).for_each(|(key, member)| {
            let key = key_term(&plain(key));
            terms.push(key);
            add_under(ParentKey::Key(key), member, terms, bytes);
        }),
        _ => terms.push(scalar_term(under, value, bytes)),
    }
}

/// Returns the index terms that a document needs for `document @> part`.
pub fn containing(part: &str) -> RequiredTerms {
    let mut terms = vec![];
    add_terms(part, &mut terms, &mut vec![]);
    RequiredTerms::All(terms.into_iter().map(Term::wanted).collect())
}

/// Returns the index terms that a document needs for `document ? key`, which also matches a string in a top-level array.
pub fn having(key: &str) -> RequiredTerms {
    RequiredTerms::Any(vec![Term::wanted(key_term(key)), Term::wanted(scalar_term(ParentKey::Top, &quoted(key), &mut vec![]))])
}

/// Returns the index terms that a document needs for `document @? path`.
pub fn finding(path: &Node) -> RequiredTerms {
    reached(path, None).0
}

/// Returns the index terms that a document needs for `document @@ path`.
pub fn matching(path: &Node) -> RequiredTerms {
    holding(path, None)
}

/// Returns the index terms that a document needs for a path to match, and the key above the matches if the path determines it. `current` is
/// the key above a filter's `@`.
fn reached(node: &Node, current: Option<ParentKey>) -> (RequiredTerms, Option<ParentKey>) {
    let mut under = match node.head {
        Head::Root => Some(ParentKey::Top),
        Head::Current => current,
        _ => return (RequiredTerms::ANYTHING, None),
    };
    let mut wanted = vec![];
    for step in &node.steps {
        match step {
            Step::Key(key) => {
                wanted.push(Term::wanted(key_term(key)));
                under = Some(ParentKey::Key(key_term(key)));
            }
            Step::AnyItem | Step::Items(_) => {}
            Step::AnyKey | Step::Depths(..) => under = None,
            Step::Filter(filter) => wanted.push(holding(filter, under)),
            // Later steps apply to computed values, which need not occur in the document.
            Step::Method(_) | Step::Datetime(_) | Step::Moment(..) | Step::Decimal(_) => return (RequiredTerms::All(wanted), None),
        }
    }
    (RequiredTerms::All(wanted), under)
}

/// Returns the index terms that a document needs for a `jsonpath` predicate to be true.
fn holding(node: &Node, current: Option<ParentKey>) -> RequiredTerms {
    let found = |node: &Node| reached(node, current).0;
    if !node.steps.is_empty() {
        return found(node);
    }
    match &node.head {
        Head::And(one, other) => RequiredTerms::All(vec![holding(one, current), holding(other, current)]),
        Head::Or(one, other) => RequiredTerms::Any(vec![holding(one, current), holding(other, current)]),
        Head::Comparison(Comparison::Equal, one, other) => RequiredTerms::All(vec![equal(one, other, current), equal(other, one, current)]),
        Head::Comparison(_, one, other) => RequiredTerms::All(vec![found(one), found(other)]),
        Head::Exists(path) | Head::StartsWith(path, _) | Head::LikeRegex(path, ..) => found(path),
        _ => RequiredTerms::ANYTHING,
    }
}

/// Returns the index terms that a document needs for `path == other`, including the term of `other` if it is a literal.
fn equal(path: &Node, other: &Node, current: Option<ParentKey>) -> RequiredTerms {
    match (reached(path, current), &other.head) {
        ((wanted, Some(under)), Head::Constant(scalar)) if other.steps.is_empty() => {
            RequiredTerms::All(vec![wanted, Term::wanted(scalar_term(under, scalar, &mut vec![]))])
        }
        ((wanted, _), _) => wanted,
    }
}
