//! A backtracking matcher for patterns with look-around and back references, which no automaton supports.
//!
//! A pattern is compiled to instructions. At a branch, the second alternative is pushed on an explicit stack with the state to restore, so
//! recursion does not grow with the text. Among several matches at one position, the matcher returns the first that it finds.

use std::ops::Range;
use std::sync::Arc;

use quire_error::{SqlError, sqlstate};

use super::sets::{contains, is_word, ranges_of};
use super::syntax::TranslatedPattern;
use super::{invalid, too_complex};
use crate::lower_letter;

/// The maximum number of instructions that one backtracking search executes, about a tenth of a second. A pattern may have exponentially
/// many ways to match.
const STEPS_MAX: usize = 10_000_000;
/// The maximum number of instructions of a compiled pattern. Counted repetitions such as `(a{100}){100}` multiply them.
const PROGRAM_MAX: usize = 20_000;
/// The maximum nesting depth of groups in a regular expression that is matched by backtracking. A deeper pattern fails as too complex.
const DEPTH_MAX: usize = 100;

#[derive(Clone)]
enum Step {
    /// A regular expression instruction that matches one character within these ranges.
    One(Arc<[(char, char)]>),
    /// A regular expression instruction that continues at the first address, and backtracks to the second if that fails.
    Fork(usize, usize),
    Jump(usize),
    /// A regular expression instruction that saves the current text position in a slot: the start or end of a group, or the start of a
    /// repetition.
    Note(usize),
    /// A regular expression instruction that succeeds only if the text position differs from the one saved in this slot, which prevents
    /// endless empty repetitions.
    Moved(usize),
    Holds(Assertion),
    /// A back reference: matches the text that this group captured.
    Again(usize),
    /// A look-ahead or look-behind, whose pattern follows this instruction. Matching continues at `next` if the assertion holds.
    Look {
        is_ahead: bool,
        is_negated: bool,
        next: usize,
    },
    Done,
}

#[derive(Clone, Copy)]
enum Assertion {
    Start,
    End,
    LineStart,
    LineEnd,
    Word,
    NoWord,
    WordStart,
    WordEnd,
}

pub(super) struct Program {
    steps: Vec<Step>,
    /// The number of capture groups, including the whole match.
    groups: usize,
    notes: usize,
    insensitive: bool,
}

/// An entry of the backtracking stack: an alternative to try, or a slot's old value to restore.
enum Backtrack {
    Way { step: usize, at: usize },
    Note { note: usize, was: usize },
}

/// The value of a saved text position, such as the start of a capture group, that the regular expression matcher has not set.
const NOWHERE: usize = usize::MAX;

struct Reader<'p> {
    rest: &'p str,
    steps: Vec<Step>,
    groups: usize,
    notes: usize,
    depth: usize,
}

impl Program {
    pub(super) fn new(translated: &TranslatedPattern) -> Result<Program, SqlError> {
        let groups = 1 + translated.pattern.matches('(').count();
        let mut reader = Reader { rest: &translated.pattern, steps: vec![], groups: 1, notes: 2 * groups, depth: 0 };
        reader.alternatives()?;
        reader.push(Step::Done)?;
        Ok(Program { steps: reader.steps, groups: reader.groups, notes: reader.notes, insensitive: translated.is_insensitive })
    }

    /// Finds the first match at or after the offset `from`, and returns its groups, with the whole match first. Fails with 54001 if the
    /// search takes too many steps.
    pub(super) fn find(&self, text: &str, from: usize) -> Result<Option<Vec<Option<Range<usize>>>>, SqlError> {
        let mut taken = 0;
        for at in (from..=text.len()).filter(|at| text.is_char_boundary(*at)) {
            let mut notes = vec![NOWHERE; self.notes];
            if let Some(end) = self.run(text, (0, at), None, &mut notes, &mut taken)? {
                (notes[0], notes[1]) = (at, end);
                let group = |group: usize| Some(notes[2 * group]..notes[2 * group + 1]).filter(|place| place.end != NOWHERE);
                return Ok(Some((0..self.groups).map(group).collect()));
            }
        }
        Ok(None)
    }

    /// Runs a compiled regular expression from an instruction and a text offset, and returns the end of the match. For a look-behind, only
    /// a match that ends at `must_end` counts.
    fn run(
        &self,
        text: &str,
        (mut step, mut at): (usize, usize),
        must_end: Option<usize>,
        notes: &mut [usize],
        taken: &mut usize,
    ) -> Result<Option<usize>, SqlError> {
        let mut left: Vec<Backtrack> = vec![];
        loop {
            *taken += 1;
            if *taken > STEPS_MAX {
                return Err(SqlError::new(
                    sqlstate::STATEMENT_TOO_COMPLEX,
                    "regular expression failed: there are too many ways through the text",
                )
                .with_hint("Look-around and back references take long on some texts."));
            }
            let next = match &self.steps[step] {
                Step::Done if must_end.is_none_or(|end| end == at) => return Ok(Some(at)),
                Step::Done => None,
                Step::One(set) => text[at..].chars().next().filter(|c| contains(set, *c)).map(|c| (step + 1, at + c.len_utf8())),
                Step::Fork(first, second) => {
                    left.push(Backtrack::Way { step: *second, at });
                    Some((*first, at))
                }
                Step::Jump(to) => Some((*to, at)),
                Step::Note(note) => {
                    left.push(Backtrack::Note { note: *note, was: notes[*note] });
                    notes[*note] = at;
                    Some((step + 1, at))
                }
                Step::Moved(note) => (notes[*note] != at).then_some((step + 1, at)),
                Step::Holds(assertion) => holds(*assertion, text, at).then_some((step + 1, at)),
                Step::Again(group) => self.again(text, at, notes[2 * group]..notes[2 * group + 1]).map(|end| (step + 1, end)),
                Step::Look { is_ahead, is_negated, next } => {
                    let mut own = notes.to_vec();
                    let found = match is_ahead {
                        true => self.run(text, (step + 1, at), None, &mut own, taken)?.is_some(),
                        false => {
                            let mut found = false;
                            for from in (0..=at).rev().filter(|from| text.is_char_boundary(*from)) {
                                found = self.run(text, (step + 1, from), Some(at), &mut own, taken)?.is_some();
                                if found {
                                    break;
                                }
                            }
                            found
                        }
                    };
                    (found != *is_negated).then_some((*next, at))
                }
            };
            if let Some(next) = next {
                (step, at) = next;
                continue;
            }
            loop {
                match left.pop() {
                    Some(Backtrack::Note { note, was }) => notes[note] = was,
                    Some(Backtrack::Way { step: other, at: from }) => {
                        (step, at) = (other, from);
                        break;
                    }
                    None => return Ok(None),
                }
            }
        }
    }

    /// Matches a back reference at the offset `at`, and returns its end. A group that has captured nothing yet does not match.
    fn again(&self, text: &str, at: usize, group: Range<usize>) -> Option<usize> {
        let wanted = text.get(group)?;
        if !self.insensitive {
            return text[at..].starts_with(wanted).then_some(at + wanted.len());
        }
        let mut there = text[at..].chars();
        let is_same = wanted.chars().all(|c| there.next().is_some_and(|other| lower_letter(c) == lower_letter(other)));
        is_same.then(|| text.len() - there.as_str().len())
    }
}

fn holds(assertion: Assertion, text: &str, at: usize) -> bool {
    let (before, after) = (text[..at].chars().next_back(), text[at..].chars().next());
    let (from_word, to_word) = (before.is_some_and(is_word), after.is_some_and(is_word));
    match assertion {
        Assertion::Start => before.is_none(),
        Assertion::End => after.is_none(),
        Assertion::LineStart => before.is_none_or(|c| c == '\n'),
        Assertion::LineEnd => after.is_none_or(|c| c == '\n'),
        Assertion::Word => from_word != to_word,
        Assertion::NoWord => from_word == to_word,
        Assertion::WordStart => !from_word && to_word,
        Assertion::WordEnd => from_word && !to_word,
    }
}

impl Reader<'_> {
    fn push(&mut self, step: Step) -> Result<usize, SqlError> {
        if self.steps.len() >= PROGRAM_MAX {
            return Err(too_complex());
        }
        self.steps.push(step);
        Ok(self.steps.len() - 1)
    }

    fn take(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Compiles alternatives such as `a|b|c`, up to the end or a closing parenthesis.
    fn alternatives(&mut self) -> Result<(), SqlError> {
        let mut ends = vec![];
        loop {
            let fork = self.push(Step::Jump(self.steps.len() + 1))?;
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                self.repeated()?;
            }
            if !self.take("|") {
                break;
            }
            ends.push(self.push(Step::Done)?);
            self.steps[fork] = Step::Fork(fork + 1, self.steps.len());
        }
        let end = self.steps.len();
        ends.into_iter().for_each(|at| self.steps[at] = Step::Jump(end));
        Ok(())
    }

    /// Compiles an atom with its optional quantifier.
    fn repeated(&mut self) -> Result<(), SqlError> {
        let first = self.steps.len();
        self.atom()?;
        let Some((least, most)) = self.quantifier() else { return Ok(()) };
        let is_lazy = self.take("?");
        let atom = self.steps.split_off(first);
        let fork = |way: usize, end: usize| if is_lazy { Step::Fork(end, way) } else { Step::Fork(way, end) };
        for _ in 0..least {
            self.copy(&atom, first)?;
        }
        match most {
            None => {
                let note = self.notes;
                self.notes += 1;
                let start = self.push(Step::Done)?;
                self.push(Step::Note(note))?;
                self.copy(&atom, first)?;
                self.push(Step::Moved(note))?;
                self.push(Step::Jump(start))?;
                self.steps[start] = fork(start + 1, self.steps.len());
            }
            Some(most) => {
                let mut forks = vec![];
                for _ in least..most {
                    forks.push(self.push(Step::Done)?);
                    self.copy(&atom, first)?;
                }
                let end = self.steps.len();
                forks.into_iter().for_each(|at| self.steps[at] = fork(at + 1, end));
            }
        }
        Ok(())
    }

    /// Appends a copy of regular expression instructions that were compiled at the address `first`, and relocates their jumps.
    fn copy(&mut self, steps: &[Step], first: usize) -> Result<(), SqlError> {
        let here = self.steps.len();
        let moved = |to: usize| to - first + here;
        for step in steps {
            self.push(match step {
                Step::Fork(a, b) => Step::Fork(moved(*a), moved(*b)),
                Step::Jump(to) => Step::Jump(moved(*to)),
                Step::Look { is_ahead, is_negated, next } => {
                    Step::Look { is_ahead: *is_ahead, is_negated: *is_negated, next: moved(*next) }
                }
                other => other.clone(),
            })?;
        }
        Ok(())
    }

    /// Parses a quantifier into its minimum and optional maximum count.
    fn quantifier(&mut self) -> Option<(u32, Option<u32>)> {
        for (mark, times) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
            if self.take(mark) {
                return Some(times);
            }
        }
        let (times, rest) = self.rest.strip_prefix('{')?.split_once('}')?;
        self.rest = rest;
        let (least, most) = times.split_once(',').unwrap_or((times, times));
        Some((least.parse().ok()?, most.parse().ok()))
    }

    fn atom(&mut self) -> Result<(), SqlError> {
        use Assertion::{End, LineEnd, LineStart, NoWord, Start, Word, WordEnd, WordStart};
        let assertions = [
            ("(?m:^)", LineStart),
            ("(?m:$)", LineEnd),
            (r"\A", Start),
            (r"\z", End),
            (r"\b{start}", WordStart),
            (r"\b{end}", WordEnd),
            (r"\b", Word),
            (r"\B", NoWord),
        ];
        for (mark, assertion) in assertions {
            if self.take(mark) {
                return self.push(Step::Holds(assertion)).map(drop);
            }
        }
        for (mark, is_ahead, is_negated) in [("(?=", true, false), ("(?!", true, true), ("(?<=", false, false), ("(?<!", false, true)] {
            if self.take(mark) {
                let look = self.push(Step::Done)?;
                self.group()?;
                self.push(Step::Done)?;
                self.steps[look] = Step::Look { is_ahead, is_negated, next: self.steps.len() };
                return Ok(());
            }
        }
        if self.take("(?:") {
            return self.group();
        }
        if self.take("(") {
            let group = self.groups;
            self.groups += 1;
            self.push(Step::Note(2 * group))?;
            self.group()?;
            return self.push(Step::Note(2 * group + 1)).map(drop);
        }
        if let Some((number, rest)) = self.rest.strip_prefix(r"\k<").and_then(|rest| rest.split_once('>')) {
            self.rest = rest;
            let group = number.parse().ok().filter(|group| *group < self.groups).ok_or_else(|| invalid("invalid backreference number"))?;
            return self.push(Step::Again(group)).map(drop);
        }
        let (set, rest) = self.rest.split_at(set_length(self.rest));
        self.rest = rest;
        self.push(Step::One(ranges_of(set).into())).map(drop)
    }

    fn group(&mut self) -> Result<(), SqlError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(too_complex());
        }
        self.alternatives()?;
        self.depth -= 1;
        if self.take(")") { Ok(()) } else { Err(invalid("parentheses () not balanced")) }
    }
}

/// Returns the length of the character or set at the start of a pattern in the regex crate's syntax: `a`, `\x{2E}` or `[^[0-9]a]`.
fn set_length(pattern: &str) -> usize {
    if pattern.starts_with('\\') {
        return pattern.find('}').map_or(pattern.len(), |at| at + 1);
    }
    let mut depth = 0;
    let closes = |byte: u8| {
        depth += i32::from(byte == b'[') - i32::from(byte == b']');
        depth == 0
    };
    pattern.bytes().position(closes).map_or(pattern.len(), |at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::super::Options;
    use super::super::syntax::translate;
    use super::Program;

    fn found(pattern: &str, text: &str) -> String {
        match translate(pattern, Options::default()).and_then(|translated| Program::new(&translated)?.find(text, 0)) {
            Ok(Some(groups)) => groups.into_iter().map(|place| place.map_or("NULL", |place| &text[place])).collect::<Vec<_>>().join("|"),
            Ok(None) => "none".into(),
            Err(error) => error.code.into(),
        }
    }

    #[test]
    fn ways_are_tried_one_after_the_other() {
        for (pattern, text, expected) in [
            (r"(.)\1", "foobar", "oo|o"),
            (r"^(a+)(b?)\1$", "aabaa", "aabaa|aa|b"),
            ("foo(?=bar)", "foobaz foobar", "foo"),
            ("foo(?!bar)", "foobar foobaz", "foo"),
            ("(?<!a)b+", "abb b", "b"),
            ("(?<=é)b", "ab éb", "b"),
            ("(a*)*(?=c)", "aac", "aa|aa"),
            ("(?:a|ab)(?=c)", "abc", "ab"),
            ("(a{2,3}?)(?=a)", "aaaa", "aa|aa"),
            (r"[^][:digit:]](?=\d)", "1]x2", "x"),
            (r"(x)?(?=y)", "y", "|NULL"),
            (r"a(?=b", "ab", "2201B"),
            (r"(a)\2", "aa", "2201B"),
            (r"(?=a){2}*", "aa", "2201B"),
            (r"(a{255}){255}(?=b)", "aa", "2201B"),
            (r"(a*)*(a*)*(a*)*\1b", &"a".repeat(500), "54001"),
            (r"(?ix)(A) \1 # twice", "aa", "aa|a"),
            ("(?w)^b(?=$)", "a\nb\nc", "b"),
        ] {
            assert_eq!(found(pattern, text), expected, "{pattern}");
        }
    }
}
