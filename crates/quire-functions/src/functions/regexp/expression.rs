//! A compiled expression, and which of its matches is meant.
//!
//! Of the matches that begin first Postgres takes the longest, or the shortest where the first quantifier is one like `*?`. The regex crate takes
//! the one that it comes to first, by the order of alternatives and what each quantifier prefers. So where these may differ, the end is looked for
//! by an automaton that knows no such order, and only if it is another one the groups are found anew.
//!
//! Patterns with look-around and back references are for [`super::backtracking`].

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{Compiler, Config};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::ast::{Ast, RepetitionKind, RepetitionRange};

use super::backtracking::Program;
use super::refused;
use crate::SqlError;

/// Bytes that a compiled expression may take: a hostile one must not take the process.
const COMPILED_BYTES_MAX: usize = 8 << 20;

/// What a pattern is read by.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) insensitive: bool,
    pub(super) dot_matches_line_end: bool,
    pub(super) lines: bool,
    pub(super) expanded: bool,
}

/// Whether the crate refuses a pattern for look-around or a back reference.
fn looks_around(error: &regex::Error) -> bool {
    let text = error.to_string();
    text.contains("look-around") || text.contains("backreferences")
}

#[derive(Clone)]
pub(super) struct Expression(Engine);

/// Copies share an automaton: one of its own would find all its states anew.
#[derive(Clone)]
enum Engine {
    Automaton { regex: Arc<Regex>, ends: Option<Arc<Ends>> },
    Backtracking(Arc<Program>),
}

/// Finds where matches end.
struct Ends {
    prefers: Prefers,
    /// `None` for patterns that it cannot read.
    dfa: Option<(DFA, Mutex<dfa::Cache>)>,
    groups: (PikeVM, Mutex<pikevm::Cache>),
}

/// A match: where its groups are, the whole of it first.
pub(super) struct Found<'t> {
    text: &'t str,
    groups: Vec<Option<Range<usize>>>,
}

impl<'t> Found<'t> {
    pub(super) fn whole(&self) -> Range<usize> {
        self.groups[0].clone().expect("a match has a beginning and an end")
    }

    pub(super) fn place(&self, group: usize) -> Option<Range<usize>> {
        self.groups.get(group).cloned().flatten()
    }

    pub(super) fn get(&self, group: usize) -> Option<&'t str> {
        self.place(group).map(|place| &self.text[place])
    }

    /// The whole included.
    pub(super) fn count(&self) -> usize {
        self.groups.len()
    }
}

impl Expression {
    /// Of a pattern in the crate's spelling.
    pub(super) fn new(pattern: &str, reading: Reading) -> Result<Expression, SqlError> {
        let mut builder = RegexBuilder::new(pattern);
        builder.case_insensitive(reading.insensitive).dot_matches_new_line(reading.dot_matches_line_end).multi_line(reading.lines);
        let regex = match builder.ignore_whitespace(reading.expanded).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) => regex,
            Err(error) if looks_around(&error) => {
                return Ok(Expression(Engine::Backtracking(Arc::new(Program::new(pattern, reading)?))));
            }
            Err(error) => return Err(refused(&error)),
        };
        let parsed = ParserBuilder::new().ignore_whitespace(reading.expanded).build().parse(pattern);
        let ends = match parsed.ok().filter(|ast| varies(ast) > 1).and_then(|ast| preference(&ast)) {
            Some(prefers) => Some(Arc::new(Ends::new(pattern, reading, prefers)?)),
            None => None,
        };
        Ok(Expression(Engine::Automaton { regex: Arc::new(regex), ends }))
    }

    /// 0A000 for one with look-around or a back reference.
    pub(super) fn into_regex(self) -> Result<Regex, SqlError> {
        match self.0 {
            Engine::Automaton { regex, .. } => Ok(Arc::unwrap_or_clone(regex)),
            Engine::Backtracking(_) => Err(SqlError::unsupported("look-around or a back reference in like_regex")),
        }
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        match &self.0 {
            Engine::Automaton { regex, .. } => Ok(regex.is_match(text)),
            Engine::Backtracking(program) => Ok(program.find(text, 0)?.is_some()),
        }
    }

    /// The first match from a byte on; what is before it counts as its surroundings.
    pub(super) fn find_at(&self, text: &str, at: usize) -> Result<Option<Range<usize>>, SqlError> {
        let (regex, ends) = match &self.0 {
            Engine::Automaton { regex, ends } => (regex, ends),
            Engine::Backtracking(program) => return Ok(program.find(text, at)?.and_then(|groups| groups.into_iter().next().flatten())),
        };
        let Some(first) = regex.find_at(text, at) else { return Ok(None) };
        let end = ends.as_ref().and_then(|ends| ends.end(text, first.start()));
        Ok(Some(first.start()..end.unwrap_or(first.end())))
    }

    /// Likewise, with its groups.
    pub(super) fn captures_at<'t>(&self, text: &'t str, at: usize) -> Result<Option<Found<'t>>, SqlError> {
        let (regex, ends) = match &self.0 {
            Engine::Automaton { regex, ends } => (regex, ends),
            Engine::Backtracking(program) => return Ok(program.find(text, at)?.map(|groups| Found { text, groups })),
        };
        let Some(first) = regex.captures_at(text, at) else { return Ok(None) };
        let Some(whole) = first.get(0) else { return Ok(None) };
        if let Some(ends) = ends
            && ends.end(text, whole.start()).is_none_or(|end| end != whole.end())
            && let Some(groups) = ends.groups(text, whole.start())
        {
            return Ok(Some(Found { text, groups }));
        }
        Ok(Some(Found { text, groups: first.iter().map(|group| group.map(|group| group.range())).collect() }))
    }
}

impl Ends {
    fn new(pattern: &str, reading: Reading, prefers: Prefers) -> Result<Ends, SqlError> {
        let too_complex = |_| SqlError::new("2201B", "invalid regular expression: regular expression is too complex");
        let syntax = syntax::Config::new()
            .case_insensitive(reading.insensitive)
            .dot_matches_new_line(reading.dot_matches_line_end)
            .multi_line(reading.lines)
            .ignore_whitespace(reading.expanded);
        let size = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa = Compiler::new().syntax(syntax).configure(size).build(pattern).map_err(too_complex)?;
        let config = DFA::config().match_kind(MatchKind::All).unicode_word_boundary(true).skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok();
        let groups = PikeVM::builder().configure(PikeVM::config().match_kind(MatchKind::All)).build_from_nfa(nfa).map_err(too_complex)?;
        Ok(Ends {
            prefers,
            dfa: dfa.map(|dfa| (dfa.clone(), Mutex::new(dfa.create_cache()))),
            groups: (groups.clone(), Mutex::new(groups.create_cache())),
        })
    }

    fn input<'t>(&self, text: &'t str, start: usize) -> Input<'t> {
        Input::new(text).range(start..).anchored(Anchored::Yes).earliest(self.prefers == Prefers::Shortest)
    }

    /// Where the match that begins there ends; `None` if only its groups can tell.
    fn end(&self, text: &str, start: usize) -> Option<usize> {
        let (dfa, cache) = self.dfa.as_ref()?;
        // Words of other letters than English ones are more than it knows.
        dfa.try_search_fwd(&mut cache.lock(), &self.input(text, start)).ok()?.map(|end| end.offset())
    }

    fn groups(&self, text: &str, start: usize) -> Option<Vec<Option<Range<usize>>>> {
        let (vm, cache) = &self.groups;
        let mut found = vm.create_captures();
        vm.search(&mut cache.lock(), &self.input(text, start), &mut found);
        found.is_match().then(|| found.iter().map(|group| group.map(|group| group.range())).collect())
    }
}

/// Which of the matches that begin at one place a pattern is for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Prefers {
    Longest,
    Shortest,
}

/// That of the first part that has one, as Postgres' manual says in 9.7.3.5.
fn preference(ast: &Ast) -> Option<Prefers> {
    match ast {
        Ast::Alternation(_) => Some(Prefers::Longest),
        Ast::Concat(parts) => parts.asts.iter().find_map(preference),
        Ast::Group(group) => preference(&group.ast),
        Ast::Repetition(repeated) => match repeated.op.kind {
            RepetitionKind::Range(RepetitionRange::Exactly(_)) => preference(&repeated.ast),
            _ => Some(if repeated.greedy { Prefers::Longest } else { Prefers::Shortest }),
        },
        _ => None,
    }
}

/// In how many places a match may be longer or shorter, or go one way or another. With a single one the crate's match is the one that is meant.
fn varies(ast: &Ast) -> usize {
    match ast {
        Ast::Alternation(branches) => 2 + branches.asts.iter().map(varies).sum::<usize>(),
        Ast::Concat(parts) => parts.asts.iter().map(varies).sum(),
        Ast::Group(group) => varies(&group.ast),
        Ast::Repetition(repeated) => match repeated.op.kind {
            RepetitionKind::Range(RepetitionRange::Exactly(_)) => varies(&repeated.ast),
            _ => 1 + varies(&repeated.ast),
        },
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::{Expression, Reading};

    /// What it finds in a text, group by group.
    fn found(pattern: &str, text: &str) -> String {
        let reading = Reading { insensitive: false, dot_matches_line_end: true, lines: false, expanded: false };
        let expression = Expression::new(pattern, reading).expect("a pattern");
        let Some(found) = expression.captures_at(text, 0).expect("an answer") else { return "none".into() };
        assert_eq!(expression.find_at(text, 0), Ok(Some(found.whole())), "{pattern}");
        (0..found.count()).map(|group| found.get(group).unwrap_or("NULL")).collect::<Vec<_>>().join("|")
    }

    #[test]
    fn the_longest_match_is_meant_or_the_shortest() {
        for (pattern, text, expected) in [
            ("foo|foobar", "a foobar", "foobar"),
            ("a?(ab)?", "ab", "ab|ab"),
            ("o(bar|barbaz)", "foobarbaz", "obarbaz|barbaz"),
            (r"(foo|foobar)\b", "ä foobar", "foobar|foobar"),
            ("Y*([0-9]{1,3})", "XY1234Z", "Y123|123"),
            ("Y*?([0-9]{1,3})", "XY1234Z", "Y1|1"),
            (r"(.*)(\d+)(.*)", "abc01234xyz", "abc01234xyz|abc0123|4|xyz"),
            (r"(.*?)(\d+)(.*)", "abc01234xyz", "abc0|abc|0|"),
            (r"(?:(.*?)(\d+)(.*)){1,1}", "abc01234xyz", "abc01234xyz|abc|01234|xyz"),
            ("(a+?)(a*)", "xaaay", "a|a|"),
            ("a+?", "xaaay", "a"),
            ("x|y", "z", "none"),
            (r"(.)\1", "foobar", "oo|o"),
            ("foo(?=bar)", "foobaz foobar", "foo"),
            ("(?<!a)b+", "abb b", "b"),
        ] {
            assert_eq!(found(pattern, text), expected, "{pattern} in {text}");
        }
    }
}
