//! Which vectors a query matches.
//!
//! Of the parts of a phrase it must be known where they are. That is a set of places, or, of what is negated, all places but some.

use super::lexemes::{Lexeme, Vector};
use super::query::{Node, Query, Word};
use crate::ValueError;
use crate::terms::Wanted;

/// Whether a vector has what a query asks for.
pub(crate) fn matches(vector: &Vector, query: &Query) -> bool {
    quire_kit::cancel::checkpoint();
    query.0.as_ref().is_some_and(|node| node.is_true(vector))
}

impl Query {
    /// Whether a vector as it is kept matches. Only the lexemes that the query names are read.
    pub fn matches_kept(&self, vector: &str) -> Result<bool, ValueError> {
        let Some(node) = &self.0 else { return Ok(false) };
        Ok(node.is_true(&Vector::read_some(vector, |lexeme| node.names(lexeme))?))
    }

    /// The words that each matching vector has.
    pub fn wanted(&self) -> Wanted {
        self.0.as_ref().map_or(Wanted::NOTHING, Node::wanted)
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

    fn wanted(&self) -> Wanted {
        match self {
            Node::Word(word) if word.is_prefix => Wanted::Prefix(word.text.as_str().into()),
            Node::Word(word) => Wanted::Term(word.text.as_str().into()),
            Node::Not(_) => Wanted::ANYTHING,
            Node::And(parts) => Wanted::All(parts.iter().map(Node::wanted).collect()),
            Node::Or(parts) => Wanted::Any(parts.iter().map(Node::wanted).collect()),
            Node::Phrase(first, rest) => Wanted::All(rest.iter().map(|(_, part)| part.wanted()).chain([first.wanted()]).collect()),
        }
    }

    fn is_true(&self, vector: &Vector) -> bool {
        match self {
            Node::Word(word) => word.lexemes(vector).any(|lexeme| lexeme.places.is_empty() || word.places(lexeme).next().is_some()),
            Node::Not(inner) => !inner.is_true(vector),
            Node::And(parts) => parts.iter().all(|part| part.is_true(vector)),
            Node::Or(parts) => parts.iter().any(|part| part.is_true(vector)),
            // Without places there are no phrases.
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

    /// Those places of a lexeme that have a weight that is asked for.
    fn places<'a>(&'a self, lexeme: &'a Lexeme) -> impl Iterator<Item = i32> + 'a {
        let counts = |weight: u8| self.weights == 0 || self.weights >> weight & 1 == 1;
        lexeme.places.iter().filter(move |place| counts(place.weight)).map(|place| place.at.into())
    }
}

/// Where parts of a phrase end, ascending, and how far before that they begin.
#[derive(Clone, Debug, Default)]
struct Found {
    at: Vec<i32>,
    /// Everywhere else instead.
    is_inverted: bool,
    width: i32,
}

impl Found {
    fn is_nowhere(&self) -> bool {
        self.at.is_empty() && !self.is_inverted
    }

    fn inverted(self) -> Found {
        Found { is_inverted: !self.is_inverted, ..self }
    }

    fn moved(mut self, by: i32) -> Found {
        self.at.iter_mut().for_each(|at| *at += by);
        self
    }

    /// The places that both have.
    fn and(self, other: Found, width: i32) -> Found {
        let has = |found: &Found, at: &i32| found.at.binary_search(at).is_ok();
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
        // Places begin with 1.
        let at: Vec<i32> = at;
        Found { at: at.into_iter().filter(|at| *at > 0).collect(), is_inverted, width }
    }

    /// Two that end together.
    fn aligned(self, other: Found) -> (Found, Found, i32) {
        let width = self.width.max(other.width);
        let (by, other_by) = (width - self.width, width - other.width);
        (self.moved(by), other.moved(other_by), width)
    }
}

/// What two have in common: nothing if one of them is nowhere, even if it is not known where the other is.
fn both_of(one: Option<Found>, other: Option<Found>, joined: impl FnOnce(Found, Found) -> Found) -> Option<Found> {
    let is_nowhere = |found: &Option<Found>| found.as_ref().is_some_and(Found::is_nowhere);
    if is_nowhere(&one) || is_nowhere(&other) {
        return Some(Found::default());
    }
    Some(joined(one?, other?))
}

impl Node {
    /// Where it is in a document; `None` when nobody said where words are.
    fn found(&self, vector: &Vector) -> Option<Found> {
        match self {
            Node::Word(word) => word.found(vector),
            Node::Not(inner) => inner.found(vector).map(Found::inverted),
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
                let mut all: Option<Found> = None;
                for part in parts {
                    let found = part.found(vector)?;
                    // What is nowhere has no width that matters.
                    let found = if found.is_nowhere() { Found::default() } else { found };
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
    fn found(&self, vector: &Vector) -> Option<Found> {
        let mut at = vec![];
        for lexeme in self.lexemes(vector) {
            if lexeme.places.is_empty() {
                return None;
            }
            at.extend(self.places(lexeme));
        }
        at.sort_unstable();
        at.dedup();
        Some(Found { at, ..Found::default() })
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
            assert_eq!(query_.matches_kept(&vector_.write()), Ok(expected), "{vector} @@ {query}");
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
