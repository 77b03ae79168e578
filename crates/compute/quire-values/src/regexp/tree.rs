//! A pattern as a tree, and the test whether the regex crate finds the same capture groups in it as PostgreSQL.
//!
//! PostgreSQL gives each part of a pattern, from left to right, the longest text that lets the rest match, or the shortest if the part is
//! lazy. The crate takes the first alternative that lets the rest match, and decides each quantifier by itself.

use std::sync::Arc;

use regex_syntax::ast::{Ast, GroupKind, RepetitionKind, RepetitionRange};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind, Look};

/// The most alternatives that are compared with each other. A longer list counts as ambiguous.
const COMPARED_BRANCHES_MAX: usize = 64;

/// Whether a pattern prefers the longest or the shortest of the matches that start at one position.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum MatchPreference {
    Longest,
    Shortest,
}

/// Returns a pattern's preference for longest or shortest matches: that of its first part that has one, as in section 9.7.3.5 of
/// PostgreSQL's manual.
pub(super) fn preference(ast: &Ast) -> Option<MatchPreference> {
    match ast {
        Ast::Alternation(_) => Some(MatchPreference::Longest),
        Ast::Concat(parts) => parts.asts.iter().find_map(preference),
        Ast::Group(group) => preference(&group.ast),
        Ast::Repetition(repeated) => match repeated.op.kind {
            RepetitionKind::Range(RepetitionRange::Exactly(_)) => preference(&repeated.ast),
            _ => Some(if repeated.greedy { MatchPreference::Longest } else { MatchPreference::Shortest }),
        },
        _ => None,
    }
}

pub(super) struct Node {
    pub(super) kind: Kind,
    pub(super) prefers: Option<MatchPreference>,
    /// Whether some parts of the node prefer the longest match, and others the shortest.
    is_mixed: bool,
    pub(super) has_captures: bool,
    /// Whether the node has an alternation or a repetition of varying count.
    varies: bool,
    /// The characters with which a match of the node can begin.
    first: ClassUnicode,
    may_be_empty: bool,
}

pub(super) enum Kind {
    Class(Arc<ClassUnicode>),
    Look(Look),
    Capture(usize, Box<Node>),
    Concat(Vec<Node>),
    Alternation(Vec<Node>),
    Repeat { body: Box<Node>, min: u32, max: Option<u32> },
}

impl Node {
    /// Converts the syntax tree of a translated pattern. Returns `None` if the pattern sets flags, as only the crate's own syntax does.
    pub(super) fn new(pattern: &str, ast: &Ast) -> Option<Node> {
        let all = |parts: &[Ast]| parts.iter().map(|part| Node::new(pattern, part)).collect::<Option<Vec<Node>>>();
        let kind = match ast {
            Ast::Flags(_) => return None,
            Ast::Empty(_) => Kind::Concat(vec![]),
            Ast::Concat(parts) => Kind::Concat(all(&parts.asts)?),
            Ast::Alternation(branches) => Kind::Alternation(all(&branches.asts)?),
            Ast::Group(group) if !matches!(&group.kind, GroupKind::NonCapturing(flags) if !flags.items.is_empty()) => {
                let inner = Node::new(pattern, &group.ast)?;
                let Some(index) = group.capture_index() else { return Some(inner) };
                Kind::Capture(index as usize, Box::new(inner))
            }
            Ast::Repetition(repeated) => {
                let (min, max) = match repeated.op.kind {
                    RepetitionKind::ZeroOrOne => (0, Some(1)),
                    RepetitionKind::ZeroOrMore => (0, None),
                    RepetitionKind::OneOrMore => (1, None),
                    RepetitionKind::Range(RepetitionRange::Exactly(times)) => (times, Some(times)),
                    RepetitionKind::Range(RepetitionRange::AtLeast(min)) => (min, None),
                    RepetitionKind::Range(RepetitionRange::Bounded(min, max)) => (min, Some(max)),
                };
                Kind::Repeat { body: Box::new(Node::new(pattern, &repeated.ast)?), min, max }
            }
            _ => leaf(pattern, ast)?,
        };
        Some(Node::of(kind, preference(ast)))
    }

    fn of(kind: Kind, prefers: Option<MatchPreference>) -> Node {
        let children = match &kind {
            Kind::Class(_) | Kind::Look(_) => &[],
            Kind::Capture(_, body) | Kind::Repeat { body, .. } => std::slice::from_ref(body.as_ref()),
            Kind::Concat(all) | Kind::Alternation(all) => all.as_slice(),
        };
        let mut first = if let Kind::Class(class) = &kind { ClassUnicode::clone(class) } else { ClassUnicode::empty() };
        for child in children {
            first.union(&child.first);
            if matches!(kind, Kind::Concat(_)) && !child.may_be_empty {
                break;
            }
        }
        let may_be_empty = match &kind {
            Kind::Class(_) => false,
            Kind::Repeat { min: 0, .. } => true,
            Kind::Alternation(_) => children.iter().any(|child| child.may_be_empty),
            _ => children.iter().all(|child| child.may_be_empty),
        };
        let is_choice = match &kind {
            Kind::Repeat { min, max, .. } => Some(*min) != *max,
            other => matches!(other, Kind::Alternation(_)),
        };
        Node {
            is_mixed: children.iter().any(|child| child.is_mixed || child.prefers.is_some() && child.prefers != prefers),
            has_captures: matches!(kind, Kind::Capture(..)) || children.iter().any(|child| child.has_captures),
            varies: is_choice || children.iter().any(|child| child.varies),
            kind,
            prefers,
            first,
            may_be_empty,
        }
    }

    /// Whether the regex crate gives the capture groups that PostgreSQL gives, for a match with the same end.
    pub(super) fn has_same_captures(&self) -> bool {
        let parts = if let Kind::Concat(parts) = &self.kind { parts.as_slice() } else { std::slice::from_ref(self) };
        let mut follow = ClassUnicode::empty();
        units(parts).into_iter().rev().all(|unit| are_in_order(unit, &mut follow, preference_of(unit)))
    }

    /// Whether the crate tries the matches of this node in PostgreSQL's order.
    ///
    /// That holds if the next character decides each choice. `follow` has the characters that can follow the node. The last choice of a
    /// unit may also be an open one, if it is a repetition with the preference `open` of that unit.
    fn is_in_order(&self, follow: &ClassUnicode, open: Option<MatchPreference>) -> bool {
        match &self.kind {
            Kind::Class(_) | Kind::Look(_) => true,
            Kind::Capture(_, body) => body.is_in_order(follow, open.filter(|open| body.prefers == Some(*open))),
            Kind::Concat(parts) => are_in_order(parts, &mut follow.clone(), open),
            Kind::Alternation(branches) => {
                branches.len() <= COMPARED_BRANCHES_MAX
                    && branches.iter().enumerate().all(|(at, branch)| branches[..at].iter().all(|earlier| earlier.excludes(branch)))
                    && branches.iter().all(|branch| branch.is_in_order(follow, open))
            }
            Kind::Repeat { body, min, max } => {
                let repeats = max.is_none_or(|max| max > 1);
                let is_decided = Some(*min) == *max || are_disjoint(&body.first, follow);
                let mut after_body = follow.clone();
                if repeats {
                    after_body.union(&body.first);
                }
                !(body.may_be_empty || repeats && body.has_captures)
                    && (is_decided || open.is_some() && open == self.prefers)
                    && body.is_in_order(&after_body, None)
            }
        }
    }

    /// Whether no text begins with a match of both nodes.
    fn excludes(&self, other: &Node) -> bool {
        !self.may_be_empty && !other.may_be_empty && are_disjoint(&self.first, &other.first)
            || self.leading_classes().zip(other.leading_classes()).any(|(own, other)| are_disjoint(own, other))
    }

    /// Returns the single characters or classes with which the node begins.
    fn leading_classes(&self) -> impl Iterator<Item = &ClassUnicode> {
        let parts = if let Kind::Concat(parts) = &self.kind { parts.as_slice() } else { std::slice::from_ref(self) };
        parts.iter().map_while(|part| if let Kind::Class(class) = &part.kind { Some(class.as_ref()) } else { None })
    }
}

/// Converts a character, a class or an assertion.
fn leaf(pattern: &str, ast: &Ast) -> Option<Kind> {
    Some(match Translator::new().translate(pattern, ast).ok()?.into_kind() {
        HirKind::Look(look) => Kind::Look(look),
        HirKind::Class(Class::Unicode(class)) => Kind::Class(Arc::new(class)),
        HirKind::Class(Class::Bytes(class)) => Kind::Class(Arc::new(class.to_unicode_class()?)),
        HirKind::Literal(literal) => {
            let letter: char = str::from_utf8(&literal.0).ok()?.parse().ok()?;
            Kind::Class(Arc::new(ClassUnicode::new([ClassUnicodeRange::new(letter, letter)])))
        }
        _ => return None,
    })
}

/// Cuts the parts of a sequence into the units among which PostgreSQL divides a match. Neighbours without captures and with one preference
/// form one unit.
pub(super) fn units(parts: &[Node]) -> Vec<&[Node]> {
    let mut units = vec![];
    let mut start = 0;
    let mut prefers = None;
    for (at, part) in parts.iter().enumerate() {
        let clashes = prefers.zip(part.prefers).is_some_and(|(so_far, own)| so_far != own);
        if part.has_captures || part.is_mixed || clashes {
            units.extend([&parts[start..at], &parts[at..=at]]);
            start = at + 1;
            prefers = None;
        } else {
            prefers = prefers.or(part.prefers);
        }
    }
    units.push(&parts[start..]);
    units.retain(|unit| !unit.is_empty());
    units
}

pub(super) fn preference_of(unit: &[Node]) -> Option<MatchPreference> {
    unit.iter().find_map(|part| part.prefers)
}

/// Tests the parts of a sequence with [`Node::is_in_order`], and turns `follow` into the characters that can come first in the sequence.
fn are_in_order(parts: &[Node], follow: &mut ClassUnicode, mut open: Option<MatchPreference>) -> bool {
    for part in parts.iter().rev() {
        if !part.is_in_order(follow, open) {
            return false;
        }
        if part.varies {
            open = None;
        }
        if !part.may_be_empty {
            *follow = ClassUnicode::empty();
        }
        follow.union(&part.first);
    }
    true
}

fn are_disjoint(one: &ClassUnicode, other: &ClassUnicode) -> bool {
    let mut both = one.clone();
    both.intersect(other);
    both.ranges().is_empty()
}
