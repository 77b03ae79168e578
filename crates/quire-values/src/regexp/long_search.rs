//! A search that can be cancelled, for a long text or a large pattern.
//!
//! The regex crate's time grows with the product of both, and its search cannot be interrupted. So its lazy automata are stepped here, byte
//! by byte, to where the first match starts. The crate then reads only that match.

use parking_lot::Mutex;
use quire_kit::cancel::with_checkpoints;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::{Anchored, Input, MatchKind};

/// The automata of a pattern: one finds where the first match ends, and one reads back to where it starts.
pub(super) struct LongSearch {
    forward: DFA,
    backward: DFA,
    /// Caches that no search uses at the moment.
    spare: Mutex<Vec<[Cache; 2]>>,
}

/// The automata cannot tell: they know word boundaries only between ASCII characters.
pub(super) struct Undecided;

impl LongSearch {
    /// `None` if an automaton would take more than so many bytes.
    pub(super) fn new(pattern: &str, bytes_max: usize) -> Option<LongSearch> {
        let automaton = |is_backward: bool| {
            let kind = if is_backward { MatchKind::All } else { MatchKind::LeftmostFirst };
            let config = DFA::config().match_kind(kind).unicode_word_boundary(true).skip_cache_capacity_check(true);
            let states = thompson::Config::new().reverse(is_backward).nfa_size_limit(Some(bytes_max));
            DFA::builder().configure(config).thompson(states).build(pattern).ok()
        };
        Some(LongSearch { forward: automaton(false)?, backward: automaton(true)?, spare: Mutex::default() })
    }

    /// Whether the text has a match.
    pub(super) fn is_match(&self, text: &str) -> Result<bool, Undecided> {
        self.with_caches(|[forward, _]| Ok(self.end(forward, &Input::new(text).earliest(true))?.is_some()))
    }

    /// Where the first match from a byte on starts.
    pub(super) fn start(&self, text: &str, from: usize) -> Result<Option<usize>, Undecided> {
        self.with_caches(|[forward, backward]| {
            let Some(end) = self.end(forward, &Input::new(text).range(from..))? else { return Ok(None) };
            let input = Input::new(text).range(from..end).anchored(Anchored::Yes);
            let first = self.backward.start_state_reverse(backward, &input).map_err(|_| Undecided)?;
            // The byte before `from` is read too: it is what the match sees before itself.
            let steps = (from..=end).rev().map(|place| (place, place.checked_sub(1).map(|before| text.as_bytes()[before])));
            let start = last_match(&self.backward, backward, first, steps, false)?;
            start.filter(|start| text.is_char_boundary(*start)).map(Some).ok_or(Undecided)
        })
    }

    fn end(&self, cache: &mut Cache, input: &Input<'_>) -> Result<Option<usize>, Undecided> {
        let first = self.forward.start_state_forward(cache, input).map_err(|_| Undecided)?;
        let steps = (input.start()..=input.end()).map(|place| (place, input.haystack().get(place).copied()));
        match last_match(&self.forward, cache, first, steps, input.get_earliest())? {
            // An empty match within a character is none.
            Some(end) if !input.is_char_boundary(end) => Err(Undecided),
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

/// The last place at which an automaton has a match. Each step is a place and the byte beyond it, which is `None` at the text's border.
fn last_match(
    automaton: &DFA,
    cache: &mut Cache,
    mut state: LazyStateID,
    steps: impl Iterator<Item = (usize, Option<u8>)>,
    stops_at_first: bool,
) -> Result<Option<usize>, Undecided> {
    let mut found = None;
    for (place, beyond) in with_checkpoints(steps) {
        let next = match beyond {
            Some(byte) => automaton.next_state(cache, state, byte),
            None => automaton.next_eoi_state(cache, state),
        };
        state = next.map_err(|_| Undecided)?;
        if state.is_quit() {
            return Err(Undecided);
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
