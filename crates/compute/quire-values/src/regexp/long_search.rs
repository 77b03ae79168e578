//! A cancellable search, for a long text or a large pattern.
//!
//! The regex crate's time grows with the product of both sizes, and its search cannot be interrupted. So this module steps its lazy
//! automata byte by byte to the start of the first match. The crate then scans only that match.

use parking_lot::Mutex;
use quire_kit::cancel::with_checkpoints;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::{Anchored, Input, MatchKind};

/// The automata of a cancellable search: a forward DFA finds the end of the first match, and a reverse DFA finds its start.
pub(super) struct LongSearch {
    forward: DFA,
    backward: DFA,
    /// A pool of DFA caches that no search is using.
    spare: Mutex<Vec<[Cache; 2]>>,
}

/// The DFA gave up, as it does at a word boundary next to a non-ASCII character, so the regex crate must search.
pub(super) struct DfaGaveUp;

impl LongSearch {
    /// Builds the automata of a cancellable search. Returns `None` if one would need more than `bytes_max` bytes.
    pub(super) fn new(pattern: &str, bytes_max: usize) -> Option<LongSearch> {
        let automaton = |is_backward: bool| {
            let kind = if is_backward { MatchKind::All } else { MatchKind::LeftmostFirst };
            let config = DFA::config().match_kind(kind).unicode_word_boundary(true).skip_cache_capacity_check(true);
            let states = thompson::Config::new().reverse(is_backward).nfa_size_limit(Some(bytes_max));
            DFA::builder().configure(config).thompson(states).build(pattern).ok()
        };
        Some(LongSearch { forward: automaton(false)?, backward: automaton(true)?, spare: Mutex::default() })
    }

    /// Whether the pattern matches anywhere in the text.
    pub(super) fn is_match(&self, text: &str) -> Result<bool, DfaGaveUp> {
        self.with_caches(|[forward, _]| Ok(self.end(forward, &Input::new(text).earliest(true))?.is_some()))
    }

    /// Returns the start of the first match at or after the offset `from`.
    pub(super) fn start(&self, text: &str, from: usize) -> Result<Option<usize>, DfaGaveUp> {
        self.with_caches(|[forward, backward]| {
            let Some(end) = self.end(forward, &Input::new(text).range(from..))? else { return Ok(None) };
            let input = Input::new(text).range(from..end).anchored(Anchored::Yes);
            let first = self.backward.start_state_reverse(backward, &input).map_err(|_| DfaGaveUp)?;
            // The byte before `from` is read too, as the match's left context.
            let steps = (from..=end).rev().map(|place| (place, place.checked_sub(1).map(|before| text.as_bytes()[before])));
            let start = last_match(&self.backward, backward, first, steps, false)?;
            start.filter(|start| text.is_char_boundary(*start)).map(Some).ok_or(DfaGaveUp)
        })
    }

    fn end(&self, cache: &mut Cache, input: &Input<'_>) -> Result<Option<usize>, DfaGaveUp> {
        let first = self.forward.start_state_forward(cache, input).map_err(|_| DfaGaveUp)?;
        let steps = (input.start()..=input.end()).map(|place| (place, input.haystack().get(place).copied()));
        match last_match(&self.forward, cache, first, steps, input.get_earliest())? {
            // An empty match inside a character does not count.
            Some(end) if !input.is_char_boundary(end) => Err(DfaGaveUp),
            end => Ok(end),
        }
    }

    fn with_caches<T>(&self, search: impl FnOnce(&mut [Cache; 2]) -> T) -> T {
        let spare = self.spare.lock().pop();
        let mut caches = spare.unwrap_or_else(|| [self.forward.create_cache(), self.backward.create_cache()]);
        let found = search(&mut caches);
        self.spare.lock().push(caches);
        found
    }
}

/// Runs a DFA, and returns the last offset at which it matches. Each step is an offset and the next byte, which is `None` at the text's
/// edge.
fn last_match(
    automaton: &DFA,
    cache: &mut Cache,
    mut state: LazyStateID,
    steps: impl Iterator<Item = (usize, Option<u8>)>,
    stops_at_first: bool,
) -> Result<Option<usize>, DfaGaveUp> {
    let mut found = None;
    for (place, beyond) in with_checkpoints(steps) {
        let next = match beyond {
            Some(byte) => automaton.next_state(cache, state, byte),
            None => automaton.next_eoi_state(cache, state),
        };
        state = next.map_err(|_| DfaGaveUp)?;
        if state.is_quit() {
            return Err(DfaGaveUp);
        }
        if state.is_match() {
            found = Some(place);
        }
        if state.is_dead() || stops_at_first && found.is_some() {
            break;
        }
    }
    Ok(found)
}
