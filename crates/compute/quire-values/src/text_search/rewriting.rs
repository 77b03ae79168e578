//! Comparing and rewriting the parts of a `tsquery`. Words count by their texts alone, without weights or `:*`.

use std::collections::HashSet;

use quire_kit::cancel::checkpoint;

use super::query::{Node, Query};

impl Query {
    /// Whether the query has every word of another, whatever the operators are.
    pub fn has_words_of(&self, other: &Query) -> bool {
        let [mut own, mut wanted] = [vec![], vec![]];
        self.0.iter().for_each(|node| node.words(&mut own));
        other.0.iter().for_each(|node| node.words(&mut wanted));
        let own: HashSet<&str> = own.iter().map(|word| word.text.as_str()).collect();
        wanted.iter().all(|word| own.contains(word.text.as_str()))
    }

    /// Returns the part of the query that every match must have, which is empty if a negation alone may match.
    pub fn without_negations(self) -> Query {
        Query(self.0.and_then(positive_part))
    }

    /// Replaces each occurrence of `target` with `substitute`, or removes it if that is empty.
    pub fn rewritten(self, target: &Query, substitute: &Query) -> Query {
        let Some(target) = &target.0 else { return self };
        let rule = Rule { target, pattern: pattern(target), substitute: substitute.0.as_ref() };
        Query(self.0.and_then(|node| rule.apply(node)))
    }
}

/// Joins what is left of the operands of a phrase, each with its distance from the one before.
fn phrase(operands: impl Iterator<Item = (u16, Option<Node>)>) -> Option<Node> {
    let mut kept = operands.filter_map(|(distance, operand)| Some((distance, operand?)));
    let (_, first) = kept.next()?;
    Some(kept.fold(first, |before, (distance, operand)| before.followed_by(distance, operand)))
}

fn joined(operands: Vec<Node>, is_and: bool) -> Option<Node> {
    operands.into_iter().reduce(if is_and { Node::and } else { Node::or })
}

fn positive_part(node: Node) -> Option<Node> {
    match node {
        Node::Word(_) => Some(node),
        Node::Not(_) => None,
        Node::And(operands) => joined(operands.into_iter().filter_map(positive_part).collect(), true),
        Node::Or(operands) => joined(operands.into_iter().map(positive_part).collect::<Option<_>>()?, false),
        Node::Phrase(first, rest) => {
            phrase([(0, *first)].into_iter().chain(rest).map(|(distance, operand)| (distance, positive_part(operand))))
        }
    }
}

/// Returns a text that two nodes share exactly if they differ at most in weights, in `:*` and in the order of the operands of AND and OR.
fn pattern(node: &Node) -> String {
    checkpoint();
    match node {
        Node::Word(word) => format!("{:?}", word.text),
        Node::Not(inner) => format!("!{}", pattern(inner)),
        Node::And(operands) | Node::Or(operands) => {
            let mut patterns: Vec<String> = operands.iter().map(pattern).collect();
            patterns.sort();
            format!("({})", patterns.join(if matches!(node, Node::And(_)) { "&" } else { "|" }))
        }
        Node::Phrase(first, rest) => phrase_pattern(first, rest),
    }
}

fn phrase_pattern(first: &Node, rest: &[(u16, Node)]) -> String {
    let rest: Vec<String> = rest.iter().map(|(distance, operand)| format!("<{distance}>{}", pattern(operand))).collect();
    format!("({}{})", pattern(first), rest.concat())
}

/// What `ts_rewrite` looks for, and what it puts in its place.
struct Rule<'a> {
    target: &'a Node,
    /// The [`pattern`] of the target.
    pattern: String,
    substitute: Option<&'a Node>,
}

impl Rule<'_> {
    fn apply(&self, node: Node) -> Option<Node> {
        if pattern(&node) == self.pattern {
            return self.substitute.cloned();
        }
        match node {
            Node::Word(_) => Some(node),
            Node::Not(inner) => Some(Node::Not(Box::new(self.apply(*inner)?))),
            Node::And(operands) => self.apply_among(operands, true),
            Node::Or(operands) => self.apply_among(operands, false),
            Node::Phrase(first, mut rest) => {
                // A phrase groups to the left, so its first operands are a phrase too.
                let length = if let Node::Phrase(_, wanted) = self.target { wanted.len() } else { usize::MAX };
                let first = if rest.get(..length).is_some_and(|start| phrase_pattern(&first, start) == self.pattern) {
                    rest = rest.split_off(length);
                    self.substitute.cloned()
                } else {
                    self.apply(*first)
                };
                phrase([(0, first)].into_iter().chain(rest.into_iter().map(|(distance, operand)| (distance, self.apply(operand)))))
            }
        }
    }

    /// Rewrites the operands of AND or OR. If the target has the same operator, any of them may make up the target.
    fn apply_among(&self, operands: Vec<Node>, is_and: bool) -> Option<Node> {
        let mut lacking: Vec<String> = match (self.target, is_and) {
            (Node::And(wanted), true) | (Node::Or(wanted), false) => wanted.iter().map(pattern).collect(),
            _ => return joined(operands.into_iter().filter_map(|operand| self.apply(operand)).collect(), is_and),
        };
        let mut is_wanted = |operand: &Node| {
            let own = pattern(operand);
            lacking.iter().position(|wanted| *wanted == own).map(|at| lacking.swap_remove(at)).is_some()
        };
        let are_wanted: Vec<bool> = operands.iter().map(&mut is_wanted).collect();
        let is_found = lacking.is_empty();
        let others = operands.into_iter().zip(are_wanted).filter(|(_, is_wanted)| !(is_found && *is_wanted));
        let substitute = self.substitute.filter(|_| is_found).cloned();
        joined(others.filter_map(|(operand, _)| self.apply(operand)).chain(substitute).collect(), is_and)
    }
}
