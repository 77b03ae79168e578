//! Matches a `tsquery` against a `tsvector`.
//!
//! A phrase operator needs the positions of its operands. These are a set of positions, or for a negated operand, all positions except a
//! set.

use super::lexemes::{Lexeme, Vector};
use super::query::{Node, Query, Word};
use crate::ValueError;
use crate::terms::RequiredTerms;

/// Whether a `tsvector` matches a `tsquery`.
pub(crate) fn matches(vector: &Vector, query: &Query) -> bool {
    quire_kit::cancel::checkpoint();
    query.0.as_ref().is_some_and(|node| node.is_true(vector))
}

impl Query {
    /// Whether a stored `tsvector` matches the query. Only the lexemes that the query names are parsed.
    pub fn matches_stored(&self, vector: &str) -> Result<bool, ValueError> {
        let Some(node) = &self.0 else { return Ok(false) };
        Ok(node.is_true(&Vector::read_some(vector, |lexeme| node.names(lexeme))?))
    }

    /// Returns the index terms that every matching `tsvector` must contain.
    pub fn wanted(&self) -> RequiredTerms {
        self.0.as_ref().map_or(RequiredTerms::NOTHING, Node::wanted)
    }
}

impl Node {
    fn names(&self, lexeme: &str) -> bool {
        match self {
            Node::Word(word) if word.is_prefix => lexeme.starts_with(&word.text),
            Node::Word(word) => lexeme == word.text,
            Node::Not(inner) => inner.names(lexeme),
            Node::And(parts) | Node::Or(parts) => parts.iter().any(|part| part.names(lexeme)),
            Node::Phrase(first, rest) => first.names(lexeme) || rest.iter().any(|(_, part)| part.names(lexeme)),
        }
    }

    fn wanted(&self) -> RequiredTerms {
        match self {
            Node::Word(word) if word.is_prefix => RequiredTerms::Prefix(word.text.as_str().into()),
            Node::Word(word) => RequiredTerms::Term(word.text.as_str().into()),
            Node::Not(_) => RequiredTerms::ANYTHING,
            Node::And(parts) => RequiredTerms::All(parts.iter().map(Node::wanted).collect()),
            Node::Or(parts) => RequiredTerms::Any(parts.iter().map(Node::wanted).collect()),
            Node::Phrase(first, rest) => RequiredTerms::All(rest.iter().map(|(_, part)| part.wanted()).chain([first.wanted()]).collect()),
        }
    }

    fn is_true(&self, vector: &Vector) -> bool {
        match self {
            Node::Word(word) => word.lexemes(vector).any(|lexeme| lexeme.places.is_empty() || word.places(lexeme).next().is_some()),
            Node::Not(inner) => !inner.is_true(vector),
            Node::And(parts) => parts.iter().all(|part| part.is_true(vector)),
            Node::Or(parts) => parts.iter().any(|part| part.is_true(vector)),
            // A vector without positions matches no phrase.
            Node::Phrase(..) => self.found(vector).is_some_and(|found| !found.is_nowhere()),
        }
    }
}

impl Word {
    fn lexemes<'a>(&'a self, vector: &'a Vector) -> Box<dyn Iterator<Item = &'a Lexeme> + 'a> {
        quire_kit::cancel::checkpoint();
        match self.is_prefix {
            true => Box::new(vector.beginning_with(&self.text)),
            false => Box::new(vector.find(&self.text).into_iter()),
        }
    }

    /// Returns the positions of a lexeme whose weight the query word accepts.
    fn places<'a>(&'a self, lexeme: &'a Lexeme) -> impl Iterator<Item = i32> + 'a {
        let counts = |weight: u8| self.weights == 0 || self.weights >> weight & 1 == 1;
        lexeme.places.iter().filter(move |place| counts(place.weight)).map(|place| place.at.into())
    }
}

/// The matches of an operand of a `tsquery` phrase: their ascending end positions in the document, and their width.
#[derive(Clone, Debug, Default)]
struct PhraseMatches {
    at: Vec<i32>,
    /// Whether the `tsquery` operand matches at all document positions except the listed ones.
    is_inverted: bool,
    width: i32,
}

impl PhraseMatches {
    fn is_nowhere(&self) -> bool {
        self.at.is_empty() && !self.is_inverted
    }

    fn inverted(self) -> PhraseMatches {
        PhraseMatches { is_inverted: !self.is_inverted, ..self }
    }

    fn moved(mut self, by: i32) -> PhraseMatches {
        self.at.iter_mut().for_each(|at| *at += by);
        self
    }

    /// Intersects the document positions at which two operands of a `tsquery` phrase match.
    fn and(self, other: PhraseMatches, width: i32) -> PhraseMatches {
        let has = |found: &PhraseMatches, at: &i32| found.at.binary_search(at).is_ok();
        let (at, is_inverted) = match (self.is_inverted, other.is_inverted) {
            (false, false) => (self.at.iter().filter(|at| has(&other, at)).copied().collect(), false),
            (false, true) => (self.at.iter().filter(|at| !has(&other, at)).copied().collect(), false),
            (true, false) => (other.at.iter().filter(|at| !has(&self, at)).copied().collect(), false),
            (true, true) => {
                let mut all = [self.at, other.at].concat();
                all.sort_unstable();
                all.dedup();
                (all, true)
            }
        };
        // Positions begin at 1.
        let at: Vec<i32> = at;
        PhraseMatches { at: at.into_iter().filter(|at| *at > 0).collect(), is_inverted, width }
    }

    /// Aligns the matches of two `tsquery` operands to the greater of their widths in word positions. Also returns that width.
    fn aligned(self, other: PhraseMatches) -> (PhraseMatches, PhraseMatches, i32) {
        let width = self.width.max(other.width);
        let (by, other_by) = (width - self.width, width - other.width);
        (self.moved(by), other.moved(other_by), width)
    }
}

/// Combines the matches of two `tsquery` operands. The result is empty if either is empty, even if the other's positions are unknown.
fn both_of(
    one: Option<PhraseMatches>,
    other: Option<PhraseMatches>,
    joined: impl FnOnce(PhraseMatches, PhraseMatches) -> PhraseMatches,
) -> Option<PhraseMatches> {
    let is_nowhere = |found: &Option<PhraseMatches>| found.as_ref().is_some_and(PhraseMatches::is_nowhere);
    if is_nowhere(&one) || is_nowhere(&other) {
        return Some(PhraseMatches::default());
    }
    Some(joined(one?, other?))
}

impl Node {
    /// Returns the positions at which a query node matches a vector, or `None` if a lexeme has no positions.
    fn found(&self, vector: &Vector) -> Option<PhraseMatches> {
        match self {
            Node::Word(word) => word.found(vector),
            Node::Not(inner) => inner.found(vector).map(PhraseMatches::inverted),
            Node::And(parts) => {
                let mut both = parts[0].found(vector);
                for part in &parts[1..] {
                    both = both_of(both, part.found(vector), |one, other| {
                        let (one, other, width) = one.aligned(other);
                        one.and(other, width)
                    });
                }
                both
            }
            Node::Or(parts) => {
                let mut all: Option<PhraseMatches> = None;
                for part in parts {
                    let found = part.found(vector)?;
                    // The width of an operand without matches is irrelevant.
                    let found = if found.is_nowhere() { PhraseMatches::default() } else { found };
                    all = Some(match all {
                        None => found,
                        Some(before) => {
                            let (one, other, width) = before.aligned(found);
                            one.inverted().and(other.inverted(), width).inverted()
                        }
                    });
                }
                all
            }
            Node::Phrase(first, rest) => {
                let mut found = first.found(vector);
                for (distance, part) in rest {
                    found = both_of(found, part.found(vector), |one, other| {
                        let by = i32::from(*distance) + other.width;
                        let width = by + one.width;
                        one.moved(by).and(other, width)
                    });
                }
                found
            }
        }
    }
}

impl Word {
    fn found(&self, vector: &Vector) -> Option<PhraseMatches> {
        let mut at = vec![];
        for lexeme in self.lexemes(vector) {
            if lexeme.places.is_empty() {
                return None;
            }
            at.extend(self.places(lexeme));
        }
        at.sort_unstable();
        at.dedup();
        Some(PhraseMatches { at, ..PhraseMatches::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_match_as_in_postgres() {
        let check = |vector: &str, query: &str, expected: bool| {
            let (vector_, query_) = (Vector::read(vector).expect(vector), Query::read(query).expect(query));
            assert_eq!(matches(&vector_, &query_), expected, "{vector} @@ {query}");
            assert_eq!(query_.matches_stored(&vector_.write()), Ok(expected), "{vector} @@ {query}");
        };
        check("cat:1 dog:2", "cat & dog", true);
        check("cat:1 dog:2", "cat <-> dog", true);
        check("cat dog", "cat <-> dog", false);
        check("a b", "!(a <-> b)", true);
        check("cat:1A", "cat:B", false);
        check("cat", "cat:B", true);
        check("cat:1A", "c:*", true);
        check("cat", "", false);
        check("", "!a", true);
        check("a:1 b:2 c:3 d:4", "a <-> (b <-> c)", true);
        check("a:1 b:2 c:3", "a <2> c", true);
        check("a:1 b:2 c:3", "!a <-> b", false);
        check("a:1 b:2 c:3", "(a|b) <-> c", true);
        check("a:1 b:2 c:3", "(a&b) <-> c", false);
        check("a:1", "a <-> !z", true);
        check("a:1", "!z <-> a", true);
    }
}
