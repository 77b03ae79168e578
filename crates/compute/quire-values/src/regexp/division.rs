//! Divides a match among the capture groups of its pattern by PostgreSQL's rules, for patterns in which the regex crate would divide it
//! otherwise.
//!
//! The pattern becomes one automaton in which each part has an entry and an exit. A run forward through a part finds the places where the
//! part can end, and a run backward through the rest finds the places where the rest can begin. The part ends at the last place that both
//! runs find, or at the first if the part is lazy.

use std::ops::Range;
use std::sync::Arc;

use quire_kit::cancel;
use regex_automata::util::look::LookMatcher;
use regex_syntax::hir::{ClassUnicode, Look};

use super::tree::{Kind, MatchPreference, Node, preference_of, units};

/// The most states of the automaton, which then takes some ten megabytes. Nested repetitions multiply their states.
const STATES_MAX: usize = 100_000;
/// The number of characters between two checks for cancellation.
const CHECKED_CHARS: usize = 256;

type State = usize;
type Groups = [Option<Range<usize>>];

pub(super) struct Division {
    /// The transitions that leave each state, and those that reach each state.
    forward: Vec<Vec<(Label, State)>>,
    backward: Vec<Vec<(Label, State)>>,
    classes: Vec<Arc<ClassUnicode>>,
    whole: Piece,
}

#[derive(Clone, Copy)]
enum Label {
    Empty,
    /// One character of the class with this index.
    Class(usize),
    Look(regex_automata::util::look::Look),
}

/// A part of the pattern. No transition within the part reaches its entry or leaves its exit.
#[derive(Default)]
struct Piece {
    entry: State,
    exit: State,
    is_lazy: bool,
    inner: Inner,
}

#[derive(Default)]
enum Inner {
    /// The part has no capture group.
    #[default]
    Plain,
    Capture(usize, Box<Piece>),
    Sequence(Vec<Piece>),
    Choice(Vec<Piece>),
    /// Optional repetitions, with one piece for each. If there is no limit, the only piece stands for all.
    Repeated(Vec<Piece>),
}

/// A run of the automaton over a range of a text.
struct Run {
    is_forward: bool,
    start: State,
    /// The state that the run does not leave.
    limit: State,
    /// The state at which the run records its place in the text.
    wanted: State,
}

impl Division {
    /// Builds the automaton of a pattern. Returns `None` if it would be too large.
    pub(super) fn new(pattern: &Node) -> Option<Division> {
        let mut division = Division { forward: vec![], backward: vec![], classes: vec![], whole: Piece::default() };
        division.whole = division.piece(pattern)?;
        Some(division)
    }

    /// Sets the capture groups of a match of the whole pattern. `groups` must have no group set.
    pub(super) fn divide(&self, text: &str, whole: Range<usize>, groups: &mut Groups) {
        groups[0] = Some(whole.clone());
        self.divide_piece(&self.whole, text, whole, groups);
    }

    fn state(&mut self) -> Option<State> {
        self.forward.push(vec![]);
        self.backward.push(vec![]);
        (self.forward.len() <= STATES_MAX).then(|| self.forward.len() - 1)
    }

    fn link(&mut self, from: State, label: Label, to: State) {
        self.forward[from].push((label, to));
        self.backward[to].push((label, from));
    }

    fn piece(&mut self, node: &Node) -> Option<Piece> {
        let mut piece = match &node.kind {
            Kind::Class(class) => {
                self.classes.push(class.clone());
                self.step(Label::Class(self.classes.len() - 1))?
            }
            Kind::Look(look) => self.step(look_label(*look)?)?,
            Kind::Capture(index, body) => {
                let body = self.piece(body)?;
                Piece { entry: body.entry, exit: body.exit, is_lazy: false, inner: Inner::Capture(*index, Box::new(body)) }
            }
            Kind::Concat(parts) => {
                let pieces = units(parts).into_iter().map(|unit| self.unit(unit)).collect::<Option<_>>()?;
                self.sequence(pieces)?
            }
            Kind::Alternation(branches) => {
                let branches: Vec<Piece> = branches.iter().map(|branch| self.piece(branch)).collect::<Option<_>>()?;
                let around = Piece { entry: self.state()?, exit: self.state()?, ..Piece::default() };
                for branch in &branches {
                    self.link(around.entry, Label::Empty, branch.entry);
                    self.link(branch.exit, Label::Empty, around.exit);
                }
                Piece { inner: Inner::Choice(branches), ..around }
            }
            Kind::Repeat { body, min: 0, max } => self.optional(body, *max)?,
            // Only the last repetition sets the groups, and those before it take their text together.
            Kind::Repeat { body, min, max } => {
                let mut earlier: Vec<Piece> = (1..*min).map(|_| self.piece(body)).collect::<Option<_>>()?;
                earlier.push(self.optional(body, max.map(|max| max - min))?);
                let earlier = Piece { is_lazy: is_lazy(node.prefers), inner: Inner::Plain, ..self.sequence(earlier)? };
                let last = self.piece(body)?;
                self.sequence(vec![earlier, last])?
            }
        };
        piece.is_lazy = is_lazy(node.prefers);
        if !node.has_captures {
            piece.inner = Inner::Plain;
        }
        Some(piece)
    }

    fn step(&mut self, label: Label) -> Option<Piece> {
        let piece = Piece { entry: self.state()?, exit: self.state()?, ..Piece::default() };
        self.link(piece.entry, label, piece.exit);
        Some(piece)
    }

    fn unit(&mut self, parts: &[Node]) -> Option<Piece> {
        if let [only] = parts {
            return self.piece(only);
        }
        let pieces = parts.iter().map(|part| self.piece(part)).collect::<Option<_>>()?;
        Some(Piece { is_lazy: is_lazy(preference_of(parts)), inner: Inner::Plain, ..self.sequence(pieces)? })
    }

    fn sequence(&mut self, pieces: Vec<Piece>) -> Option<Piece> {
        let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else { return self.step(Label::Empty) };
        pieces.windows(2).for_each(|pair| self.link(pair[0].exit, Label::Empty, pair[1].entry));
        Some(Piece { entry: first.entry, exit: last.exit, is_lazy: false, inner: Inner::Sequence(pieces) })
    }

    /// Builds from zero to `max` repetitions of a node.
    fn optional(&mut self, body: &Node, max: Option<u32>) -> Option<Piece> {
        let around = self.step(Label::Empty)?;
        let copies: Vec<Piece> = (0..max.unwrap_or(1)).map(|_| self.piece(body)).collect::<Option<_>>()?;
        let mut before = around.entry;
        for copy in &copies {
            self.link(before, Label::Empty, copy.entry);
            self.link(copy.exit, Label::Empty, around.exit);
            before = copy.exit;
        }
        if max.is_none() {
            self.link(before, Label::Empty, copies[0].entry);
        }
        Some(Piece { inner: Inner::Repeated(copies), ..around })
    }

    /// Sets the capture groups within a piece that matches exactly this range of the text.
    fn divide_piece(&self, piece: &Piece, text: &str, range: Range<usize>, groups: &mut Groups) {
        match &piece.inner {
            Inner::Plain => {}
            Inner::Capture(index, body) => {
                if let Some(group) = groups.get_mut(*index) {
                    *group = Some(range.clone());
                }
                self.divide_piece(body, text, range, groups);
            }
            Inner::Choice(branches) => {
                if let Some(branch) = branches.iter().find(|branch| self.ends(branch, text, range.clone()).last() == Some(&range.end)) {
                    self.divide_piece(branch, text, range, groups);
                }
            }
            Inner::Sequence(parts) => {
                let capturing = parts.iter().rposition(|part| !matches!(part.inner, Inner::Plain)).map_or(0, |last| last + 1);
                let mut start = range.start;
                for part in &parts[..capturing] {
                    let mut ends = if part.exit == piece.exit { vec![range.end] } else { self.ends(part, text, start..range.end) };
                    if ends.len() > 1 {
                        let rest = Run { is_forward: false, start: piece.exit, limit: part.exit, wanted: part.exit };
                        let starts = self.run(&rest, text, ends[0]..range.end);
                        ends.retain(|end| starts.binary_search(end).is_ok());
                    }
                    let Some(end) = part.chosen(&ends) else { return };
                    self.divide_piece(part, text, start..end, groups);
                    start = end;
                }
            }
            Inner::Repeated(copies) => {
                if let Some(last) = self.last_repetition(piece, copies, text, range) {
                    self.divide_piece(&copies[0], text, last, groups);
                }
            }
        }
    }

    /// Divides a range among optional repetitions, and returns the range of the last one. Only an empty range has an empty repetition.
    fn last_repetition(&self, around: &Piece, copies: &[Piece], text: &str, range: Range<usize>) -> Option<Range<usize>> {
        let first = copies.first()?;
        if range.is_empty() {
            return (!first.is_lazy && !self.ends(first, text, range.clone()).is_empty()).then_some(range);
        }
        let mut start = range.start;
        let mut starts = vec![];
        for number in 0.. {
            let copy = copies.get(number).unwrap_or(first);
            if number < copies.len() {
                let rest = Run { is_forward: false, start: around.exit, limit: around.entry, wanted: copy.exit };
                starts = self.run(&rest, text, start..range.end);
            }
            let mut ends = self.ends(copy, text, start..range.end);
            ends.retain(|end| *end > start && starts.binary_search(end).is_ok());
            match copy.chosen(&ends)? {
                end if end == range.end => break,
                end => start = end,
            }
        }
        Some(start..range.end)
    }

    /// Returns the places in a range at which a match of a piece from the start of the range can end.
    fn ends(&self, piece: &Piece, text: &str, range: Range<usize>) -> Vec<usize> {
        self.run(&Run { is_forward: true, start: piece.entry, limit: piece.exit, wanted: piece.exit }, text, range)
    }

    /// Returns the places in a range at which a run is in its wanted state, in ascending order.
    fn run(&self, run: &Run, text: &str, range: Range<usize>) -> Vec<usize> {
        let transitions = if run.is_forward { &self.forward } else { &self.backward };
        let looks = LookMatcher::new();
        let mut letters = text[range.clone()].chars();
        let mut place = if run.is_forward { range.start } else { range.end };
        // The place at which the run has last been in each state.
        let mut seen = vec![usize::MAX; transitions.len()];
        let mut pending = vec![run.start];
        let mut following = vec![];
        let mut found = vec![];
        for count in 1_usize.. {
            let letter = if run.is_forward { letters.next() } else { letters.next_back() };
            while let Some(state) = pending.pop() {
                if std::mem::replace(&mut seen[state], place) == place {
                    continue;
                }
                if state == run.wanted {
                    found.push(place);
                }
                if state == run.limit {
                    continue;
                }
                for (label, next) in &transitions[state] {
                    match *label {
                        Label::Empty => pending.push(*next),
                        Label::Look(look) if looks.matches(look, text.as_bytes(), place) => pending.push(*next),
                        Label::Class(class) if letter.is_some_and(|letter| contains(&self.classes[class], letter)) => following.push(*next),
                        Label::Look(_) | Label::Class(_) => {}
                    }
                }
            }
            let Some(letter) = letter else { break };
            if following.is_empty() {
                break;
            }
            place = if run.is_forward { place + letter.len_utf8() } else { place - letter.len_utf8() };
            std::mem::swap(&mut pending, &mut following);
            if count.is_multiple_of(CHECKED_CHARS) {
                cancel::checkpoint();
            }
        }
        if !run.is_forward {
            found.reverse();
        }
        cancel::checkpoint();
        found
    }
}

impl Piece {
    /// Chooses among the possible ends of the piece, which are in ascending order.
    fn chosen(&self, ends: &[usize]) -> Option<usize> {
        if self.is_lazy { ends.first().copied() } else { ends.last().copied() }
    }
}

fn is_lazy(prefers: Option<MatchPreference>) -> bool {
    prefers == Some(MatchPreference::Shortest)
}

/// Converts an assertion of the syntax crate to one of the automata crate. Both number their assertions alike.
fn look_label(look: Look) -> Option<Label> {
    regex_automata::util::look::Look::from_repr(look.as_repr()).map(Label::Look)
}

fn contains(class: &ClassUnicode, letter: char) -> bool {
    let ranges = class.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < letter)).is_some_and(|range| range.start() <= letter)
}
