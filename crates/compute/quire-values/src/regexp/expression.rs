//! A compiled regular expression, with PostgreSQL's choice among its matches.
//!
//! Among the leftmost matches, PostgreSQL takes the longest, or the shortest if the first quantifier is lazy like `*?`. The regex crate
//! takes the first that it finds, by the order of alternatives and the greediness of each quantifier. Where the two may differ, an
//! automaton without that order finds the end of the match. The groups are searched again only if that end differs. Where the crate
//! may give the groups other parts of the same match, as in `(Mr|Mrs)(.*)`, [`super::division`] finds them.
//!
//! A final `.*` or `.*$` matches any rest of a text. It is removed from the pattern, so that no search scans that rest. The groups of a
//! plain sequence are found without the crate ([`super::sequence`]).
//!
//! Patterns with look-around or back references, and those whose automaton would be too large, go to [`super::backtracking`].

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quire_error::SqlError;
use regex::{CaptureLocations, Regex, RegexBuilder};
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{Compiler, Config};
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, RepetitionKind, RepetitionRange};

use super::backtracking::Program;
use super::division::Division;
use super::long_search::{DfaGaveUp, LongSearch};
use super::sequence::Sequence;
use super::syntax::{ANY, TranslatedPattern};
use super::too_complex;
use super::tree::{MatchPreference, Node, preference};

/// The memory limit for a compiled regular expression, so that a hostile pattern cannot exhaust the process.
const COMPILED_BYTES_MAX: usize = 8 << 20;
/// The limit for text length times pattern atoms up to which a search runs without cancellation checks. At worst that takes about half a
/// second.
const UNINTERRUPTED_STEPS_MAX: usize = 1 << 25;

#[derive(Clone)]
pub struct Expression {
    engine: Engine,
    /// The capture groups of the last match. Each search reuses the allocation.
    groups: Vec<Option<Range<usize>>>,
}

#[derive(Clone)]
enum Engine {
    Automaton(Automaton),
    Backtracking(Arc<Program>),
}

/// A pattern compiled by the regex crate. Clones share the automaton, since a new one would have to compute its states again.
#[derive(Clone)]
struct Automaton {
    regex: Arc<Regex>,
    slots: CaptureLocations,
    /// A faster way to the capture groups, if the pattern has some and is a plain sequence.
    sequence: Option<Arc<Sequence>>,
    end: End,
    /// The pattern with its final `.*`.
    pattern: Arc<str>,
    /// What finds the capture groups if the regex crate cannot. It is built on first use.
    division: Arc<OnceLock<Option<Division>>>,
    /// The length of the longest text that is searched without cancellation checks.
    short_bytes_max: usize,
    /// The cancellable regular expression search for long texts, which is built on first use.
    long: Arc<OnceLock<Option<LongSearch>>>,
}

/// How to find the end of PostgreSQL's match from the regex crate's match.
#[derive(Clone)]
enum End {
    /// The match ends where the regex crate's match does.
    AsFound,
    /// The match ends with the text, because a final `.*` was removed from the pattern. The last group ends there too if it captured that
    /// `.*`.
    OfText {
        is_captured: bool,
    },
    Searched(Arc<Ends>),
}

/// The automata that find the end of the longest or shortest match at a position.
struct Ends {
    prefers: MatchPreference,
    /// A lazy DFA with its cache. `None` for a pattern that the DFA does not support.
    dfa: Option<(DFA, Mutex<dfa::Cache>)>,
    groups: (PikeVM, Mutex<pikevm::Cache>),
}

/// A match of a regular expression: the byte ranges of its groups, with the whole match first.
pub struct RegexMatch<'e, 't> {
    text: &'t str,
    groups: &'e [Option<Range<usize>>],
}

impl<'t> RegexMatch<'_, 't> {
    pub fn whole(&self) -> Range<usize> {
        self.groups[0].clone().expect("a match has a beginning and an end")
    }

    pub fn place(&self, group: usize) -> Option<Range<usize>> {
        self.groups.get(group).cloned().flatten()
    }

    pub fn get(&self, group: usize) -> Option<&'t str> {
        self.place(group).map(|place| &self.text[place])
    }

    /// Returns the number of groups in the match, including the whole match.
    pub fn count(&self) -> usize {
        self.groups.len()
    }
}

impl Expression {
    pub(super) fn new(translated: &TranslatedPattern) -> Result<Expression, SqlError> {
        let automaton = if translated.needs_backtracking { None } else { Automaton::new(&translated.pattern)? };
        let engine = match automaton {
            Some(automaton) => Engine::Automaton(automaton),
            None => Engine::Backtracking(Arc::new(Program::new(translated)?)),
        };
        Ok(Expression { engine, groups: vec![] })
    }

    /// Returns an expression that shares the compiled automata with its clones, but has its own search caches, so that searches do not
    /// contend for locks.
    pub fn with_own_caches(mut self) -> Expression {
        if let Engine::Automaton(automaton) = &mut self.engine {
            automaton.regex = Arc::new(Regex::clone(&automaton.regex));
            if let End::Searched(ends) = &mut automaton.end {
                *ends = Arc::new(Ends::of(ends.prefers, ends.dfa.as_ref().map(|(dfa, _)| dfa.clone()), ends.groups.0.clone()));
            }
        }
        self
    }

    #[inline]
    pub fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        match &self.engine {
            Engine::Automaton(automaton) => Ok(automaton.is_match(text)),
            Engine::Backtracking(program) => {
                quire_kit::cancel::checkpoint();
                Ok(program.find(text, 0)?.is_some())
            }
        }
    }

    /// Finds the first match at or after the offset `at`. The text before it still counts for anchors and look-behind.
    pub fn find_at(&self, text: &str, at: usize) -> Result<Option<Range<usize>>, SqlError> {
        quire_kit::cancel::checkpoint();
        match &self.engine {
            Engine::Automaton(automaton) => Ok(automaton.find_at(text, at)),
            Engine::Backtracking(program) => Ok(program.find(text, at)?.and_then(|groups| groups.into_iter().next().flatten())),
        }
    }

    /// Finds the first match at or after the offset `at`, with its capture groups.
    pub fn captures_at<'t>(&mut self, text: &'t str, at: usize) -> Result<Option<RegexMatch<'_, 't>>, SqlError> {
        quire_kit::cancel::checkpoint();
        match &mut self.engine {
            Engine::Automaton(automaton) => automaton.captures_at(text, at, &mut self.groups),
            Engine::Backtracking(program) => self.groups = program.find(text, at)?.unwrap_or_default(),
        }
        Ok((!self.groups.is_empty()).then_some(RegexMatch { text, groups: &self.groups }))
    }
}

impl Automaton {
    /// Compiles a translated pattern with the regex crate. Returns `None` if the automaton would be too large.
    fn new(pattern: &str) -> Result<Option<Automaton>, SqlError> {
        // A translated pattern has no syntax errors, but its groups may be nested too deeply.
        let ast = Parser::new().parse(pattern).map_err(|_| too_complex())?;
        let cut = without_rest(pattern, &ast);
        let searched = cut.as_ref().map_or(pattern, |(head, _)| head.as_str());
        let regex = match RegexBuilder::new(searched).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) => regex,
            // Each repetition of a class such as `[[:alpha:]]{1,255}` takes tens of kilobytes.
            Err(regex::Error::CompiledTooBig(_)) => return Ok(None),
            Err(_) => return Err(too_complex()),
        };
        let sequence = if regex.captures_len() > 1 { Sequence::new(searched, regex.captures_len()).map(Arc::new) } else { None };
        let end = match (cut, preference(&ast)) {
            (Some((_, end)), _) => end,
            (None, Some(prefers)) if varies(&ast) > 1 => End::Searched(Arc::new(Ends::new(pattern, prefers)?)),
            _ => End::AsFound,
        };
        let short_bytes_max = UNINTERRUPTED_STEPS_MAX / atoms(&ast).max(1);
        Ok(Some(Automaton {
            slots: regex.capture_locations(),
            regex: Arc::new(regex),
            sequence,
            end,
            pattern: pattern.into(),
            division: Arc::default(),
            short_bytes_max,
            long: Arc::default(),
        }))
    }

    /// Returns the cancellable regular expression search, if a text of this many bytes is too long to search without cancellation checks.
    #[inline]
    fn long_search(&self, bytes: usize) -> Option<&LongSearch> {
        if bytes <= self.short_bytes_max {
            return None;
        }
        quire_kit::cancel::checkpoint();
        self.long.get_or_init(|| LongSearch::new(self.regex.as_str(), COMPILED_BYTES_MAX)).as_ref()
    }

    #[inline]
    fn is_match(&self, text: &str) -> bool {
        match self.long_search(text.len()).map(|search| search.is_match(text)) {
            Some(Ok(is_found)) => is_found,
            Some(Err(DfaGaveUp)) | None => self.regex.is_match(text),
        }
    }

    /// Returns an offset from `at` on that is not past the start of the first match, or `None` if there is certainly no match.
    fn before_match(&self, text: &str, at: usize) -> Option<usize> {
        match self.long_search(text.len().saturating_sub(at)).map(|search| search.start(text, at)) {
            Some(Ok(start)) => start,
            Some(Err(DfaGaveUp)) | None => Some(at),
        }
    }

    fn find_at(&self, text: &str, at: usize) -> Option<Range<usize>> {
        let first = self.regex.find_at(text, self.before_match(text, at)?)?.range();
        let end = match &self.end {
            End::AsFound => first.end,
            End::OfText { .. } => text.len(),
            End::Searched(ends) => {
                let by_groups = || Some(ends.groups(text, first.start)?.swap_remove(0)?.end);
                ends.end(text, &first).or_else(by_groups).unwrap_or(first.end)
            }
        };
        Some(first.start..end)
    }

    /// Returns the range of the regex crate's first match, and sets `groups` to its capture groups.
    fn first_captures(&mut self, text: &str, at: usize, groups: &mut Vec<Option<Range<usize>>>) -> Option<Range<usize>> {
        let mut at = self.before_match(text, at)?;
        if let Some(sequence) = &self.sequence {
            if !sequence.is_anchored() {
                at = self.regex.find_at(text, at)?.start();
            }
            if let Ok(found) = sequence.captures(text, at, groups) {
                return found;
            }
        }
        let first = self.regex.captures_read_at(&mut self.slots, text, at)?;
        groups.clear();
        groups.extend((0..self.slots.len()).map(|group| self.slots.get(group).map(|(start, end)| start..end)));
        Some(first.range())
    }

    /// Sets `groups` to the capture groups of the first match, or clears it if nothing matches.
    fn captures_at(&mut self, text: &str, at: usize, groups: &mut Vec<Option<Range<usize>>>) {
        if let Some(division) = self.division.get_or_init(|| division_of(&self.pattern)) {
            groups.clear();
            if let Some(whole) = self.find_at(text, at) {
                groups.resize(self.slots.len(), None);
                division.divide(text, whole, groups);
            }
            return;
        }
        let Some(first) = self.first_captures(text, at, groups) else {
            groups.clear();
            return;
        };
        match &self.end {
            End::AsFound => {}
            End::OfText { is_captured } => {
                groups[0] = Some(first.start..text.len());
                if *is_captured && let Some(last) = groups.last_mut() {
                    *last = Some(first.end..text.len());
                }
            }
            End::Searched(ends) => {
                if ends.end(text, &first) != Some(first.end)
                    && let Some(others) = ends.groups(text, first.start)
                {
                    *groups = others;
                }
            }
        }
    }
}

/// Returns what finds the capture groups of a pattern, or `None` if the regex crate does.
fn division_of(pattern: &str) -> Option<Division> {
    let tree = Node::new(pattern, &Parser::new().parse(pattern).ok()?)?;
    if !tree.has_captures || tree.has_same_captures() { None } else { Division::new(&tree) }
}

/// Removes a final `.*` or `(.*)` that always reaches the end of the text from a pattern. The group remains, empty, and keeps its number.
///
/// Such a `.*` matches wherever it starts, so it does not affect how the earlier parts match.
fn without_rest(pattern: &str, ast: &Ast) -> Option<(String, End)> {
    if matches!(ast, Ast::Alternation(_)) {
        return None;
    }
    let open = pattern.strip_suffix(r"\z").or((preference(ast) == Some(MatchPreference::Longest)).then_some(pattern))?;
    match open.strip_suffix("*)") {
        Some(open) => Some((format!("{}()", open.strip_suffix(ANY)?.strip_suffix('(')?), End::OfText { is_captured: true })),
        None => Some((open.strip_suffix('*')?.strip_suffix(ANY)?.to_string(), End::OfText { is_captured: false })),
    }
}

impl Ends {
    fn new(pattern: &str, prefers: MatchPreference) -> Result<Ends, SqlError> {
        let size = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa = Compiler::new().configure(size).build(pattern).map_err(|_| too_complex())?;
        let config = DFA::config().match_kind(MatchKind::All).unicode_word_boundary(true).skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok();
        let groups = PikeVM::builder().configure(PikeVM::config().match_kind(MatchKind::All)).build_from_nfa(nfa);
        Ok(Ends::of(prefers, dfa, groups.map_err(|_| too_complex())?))
    }

    fn of(prefers: MatchPreference, dfa: Option<DFA>, groups: PikeVM) -> Ends {
        Ends {
            prefers,
            dfa: dfa.map(|dfa| (dfa.clone(), Mutex::new(dfa.create_cache()))),
            groups: (groups.clone(), Mutex::new(groups.create_cache())),
        }
    }

    fn input<'t>(&self, text: &'t str, start: usize) -> Input<'t> {
        Input::new(text).range(start..).anchored(Anchored::Yes).earliest(self.prefers == MatchPreference::Shortest)
    }

    /// Returns the end of PostgreSQL's match that starts where the regex crate's match does, or `None` if the DFA cannot decide.
    fn end(&self, text: &str, first: &Range<usize>) -> Option<usize> {
        if self.prefers == MatchPreference::Longest && first.end == text.len() {
            return Some(first.end);
        }
        let (dfa, cache) = self.dfa.as_ref()?;
        // The DFA gives up on word boundaries next to non-ASCII letters.
        dfa.try_search_fwd(&mut cache.lock(), &self.input(text, first.start)).ok()?.map(|end| end.offset())
    }

    fn groups(&self, text: &str, start: usize) -> Option<Vec<Option<Range<usize>>>> {
        let (vm, cache) = &self.groups;
        let mut found = vm.create_captures();
        vm.search(&mut cache.lock(), &self.input(text, start), &mut found);
        found.is_match().then(|| found.iter().map(|group| group.map(|group| group.range())).collect())
    }
}

/// Counts the characters and classes of a pattern, with counted repetitions expanded.
fn atoms(ast: &Ast) -> usize {
    match ast {
        Ast::Alternation(branches) => branches.asts.iter().map(atoms).fold(0, usize::saturating_add),
        Ast::Concat(parts) => parts.asts.iter().map(atoms).fold(0, usize::saturating_add),
        Ast::Group(group) => atoms(&group.ast),
        Ast::Repetition(repeated) => match repeated.op.kind {
            RepetitionKind::Range(
                RepetitionRange::Exactly(times) | RepetitionRange::AtLeast(times) | RepetitionRange::Bounded(_, times),
            ) => atoms(&repeated.ast).saturating_mul(times.max(1) as usize),
            _ => atoms(&repeated.ast),
        },
        _ => 1,
    }
}

/// Counts the choice points of a pattern: alternations and variable repetitions. With at most one, the regex crate's match is PostgreSQL's.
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
    use super::{Automaton, End, Engine, Expression};

    /// Returns the groups that a pattern captures in a text, joined by `|`.
    fn found(pattern: &str, text: &str) -> String {
        found_by(&mut compiled(pattern), text)
    }

    fn compiled(pattern: &str) -> Expression {
        compile(pattern, Options::default()).expect("a pattern")
    }

    fn found_by(expression: &mut Expression, text: &str) -> String {
        let whole = expression.find_at(text, 0).expect("an answer");
        let found = expression.captures_at(text, 0).expect("an answer");
        assert_eq!(whole, found.as_ref().map(|found| found.whole()), "{text}");
        let Some(found) = found else { return "none".into() };
        (0..found.count()).map(|group| found.get(group).unwrap_or("NULL")).collect::<Vec<_>>().join("|")
    }

    fn is_cut(expression: &Expression) -> bool {
        matches!(expression.engine, Engine::Automaton(Automaton { end: End::OfText { .. }, .. }))
    }

    #[test]
    fn a_rest_that_is_cut_changes_no_group() {
        assert!(["a.*", "^(a+)b.*$", "a*?(.*)$", ".*"].iter().all(|pattern| is_cut(&compiled(pattern))));
        // All texts of up to three characters.
        let letters = ["", "a", "b", "ä", "\n"];
        let texts: Vec<String> = (0..125usize).map(|n| [n % 5, n / 5 % 5, n / 25].map(|letter| letters[letter]).concat()).collect();
        for head in ["", "^(?:a)?([^b]+)b", "(a|ab)(b)?", "(a*?)", "a|b", "(.*)ä", "(a*)*", "(?n)a", "(?w)a+?", "(a){0}b", "a$"] {
            for rest in [".*", ".*$", "(.*)", "(.*)$", "(b.*)", "(.*)?", ".*?"] {
                let (mut cut, mut whole) = (compiled(&format!("{head}{rest}")), compiled(&format!("{head}(?:{rest})")));
                assert!(!is_cut(&whole));
                for text in &texts {
                    assert_eq!(found_by(&mut cut, text), found_by(&mut whole, text), "{head}{rest} in {text:?}");
                }
            }
        }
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
            ("(a|ab)(c|bcd)(d*)", "abcd", "abcd|ab|c|d"),
            ("x|y", "z", "none"),
            (r"(.)\1", "foobar", "oo|o"),
            ("foo(?=bar)", "foobaz foobar", "foo"),
            ("(?<!a)b+", "abb b", "b"),
        ] {
            assert_eq!(found(pattern, text), expected, "{pattern} in {text}");
        }
    }
}
