//! A compiled expression, and which of its matches is meant.
//!
//! Of the matches that begin first Postgres takes the longest, or the shortest where the first quantifier is one like `*?`. The regex crate takes
//! the one that it comes to first, by the order of alternatives and what each quantifier prefers. So where these may differ, the end is looked for
//! by an automaton that knows no such order, and only if it is another one the groups are found anew.
//!
//! Patterns with look-around or back references, and those whose automaton would be too large, are for [`super::backtracking`].

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{Compiler, Config};
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, RepetitionKind, RepetitionRange};

use super::backtracking::Program;
use super::syntax::Translated;
use super::too_complex;
use crate::SqlError;

/// Bytes that a compiled expression may take: a hostile one must not take the process.
const COMPILED_BYTES_MAX: usize = 8 << 20;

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
    pub(super) fn new(translated: &Translated) -> Result<Expression, SqlError> {
        let backtracking = || Ok(Expression(Engine::Backtracking(Arc::new(Program::new(translated)?))));
        if translated.needs_backtracking {
            return backtracking();
        }
        let pattern = translated.pattern.as_str();
        let regex = match RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) => regex,
            // Each repetition of a class such as `[[:alpha:]]{1,255}` takes tens of kilobytes.
            Err(regex::Error::CompiledTooBig(_)) => return backtracking(),
            // A translation has no error of syntax, but its groups may be nested too deeply.
            Err(_) => return Err(too_complex()),
        };
        let ends = match Parser::new().parse(pattern).ok().filter(|ast| varies(ast) > 1).and_then(|ast| preference(&ast)) {
            Some(prefers) => Some(Arc::new(Ends::new(pattern, prefers)?)),
            None => None,
        };
        Ok(Expression(Engine::Automaton { regex: Arc::new(regex), ends }))
    }

    /// A copy that shares the compiled automata, and none of the caches that a search locks.
    pub(super) fn with_own_caches(&self) -> Expression {
        let Engine::Automaton { regex, ends } = &self.0 else { return self.clone() };
        let copy =
            |ends: &Arc<Ends>| Arc::new(Ends::of(ends.prefers, ends.dfa.as_ref().map(|(dfa, _)| dfa.clone()), ends.groups.0.clone()));
        Expression(Engine::Automaton { regex: Arc::new(Regex::clone(regex)), ends: ends.as_ref().map(copy) })
    }

    /// 0A000 for an expression that has no automaton.
    pub(super) fn into_regex(self) -> Result<Regex, SqlError> {
        match self.0 {
            Engine::Automaton { regex, .. } => Ok(Arc::unwrap_or_clone(regex)),
            Engine::Backtracking(_) => Err(SqlError::unsupported("look-around, a back reference or so large a pattern in like_regex")),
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
    fn new(pattern: &str, prefers: Prefers) -> Result<Ends, SqlError> {
        let size = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa = Compiler::new().configure(size).build(pattern).map_err(|_| too_complex())?;
        let config = DFA::config().match_kind(MatchKind::All).unicode_word_boundary(true).skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok();
        let groups = PikeVM::builder().configure(PikeVM::config().match_kind(MatchKind::All)).build_from_nfa(nfa);
        Ok(Ends::of(prefers, dfa, groups.map_err(|_| too_complex())?))
    }

    fn of(prefers: Prefers, dfa: Option<DFA>, groups: PikeVM) -> Ends {
        Ends {
            prefers,
            dfa: dfa.map(|dfa| (dfa.clone(), Mutex::new(dfa.create_cache()))),
            groups: (groups.clone(), Mutex::new(groups.create_cache())),
        }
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
    use super::super::{Options, compile};

    /// What it finds in a text, group by group.
    fn found(pattern: &str, text: &str) -> String {
        let expression = compile(pattern, Options::default()).expect("a pattern");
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
            (r"(foo|foobar)\y", "ä foobar", "foobar|foobar"),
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
