//! The statements that a session has sent more than once, by their texts.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use quire_binder::Type;

use crate::planner::binding_context::BindingContext;
use crate::session::prepared::{KeptStatement, Prepared};

/// The texts of one cache. A statement's trees take some 100 times the bytes of its text, and each session has its own.
const BYTES_MAX: usize = 32 << 10;
/// A longer text would push out too many others.
pub(super) const TEXT_BYTES_MAX: usize = BYTES_MAX / 8;
/// Added to each text's length, since the trees of the shortest statement take several KiB.
const ENTRY_BYTES: usize = 64;
/// The hashes of so many texts tell those that come for the second time.
const SEEN_MAX: usize = 512;

/// A session's caches.
#[derive(Default)]
pub(crate) struct KnownTexts {
    /// Of Parse messages.
    pub(super) prepared: TextCache<Arc<Prepared>>,
    /// Of query strings.
    pub(super) simple: TextCache<Arc<KeptStatement>>,
    /// Of query strings without their constants. The constants may have other types from one text to the next.
    pub(super) templates: TextCache<Vec<TriedTemplate>>,
}

/// A template that has been compared with one of its texts.
#[derive(Clone)]
pub(crate) struct TriedTemplate {
    pub(super) context: BindingContext,
    /// The types of the constants.
    pub(super) given: Vec<Type>,
    /// `None` if the template cannot stand for its texts.
    pub(super) prepared: Option<Arc<Prepared>>,
}

pub(crate) struct TextCache<T> {
    entries: HashMap<Box<str>, T, RandomState>,
    bytes: usize,
    seen: Vec<u32>,
}

impl<T> Default for TextCache<T> {
    fn default() -> TextCache<T> {
        TextCache { entries: HashMap::default(), bytes: 0, seen: vec![] }
    }
}

impl<T> TextCache<T> {
    pub(super) fn get(&self, text: &str) -> Option<&T> {
        if text.len() <= TEXT_BYTES_MAX { self.entries.get(text) } else { None }
    }

    /// Notes a text, and says whether it is worth an entry.
    pub(super) fn recurs(&mut self, text: &str) -> bool {
        if text.len() > TEXT_BYTES_MAX {
            return false;
        }
        let hash = self.entries.hasher().hash_one(text) as u32;
        if self.entries.contains_key(text) || self.seen.contains(&hash) {
            return true;
        }
        if self.seen.len() == SEEN_MAX {
            self.seen.drain(..SEEN_MAX / 2);
        }
        self.seen.push(hash);
        false
    }

    /// Adds or replaces an entry. Random entries make room: a client that cycles through too many texts still finds most of them.
    pub(super) fn insert(&mut self, text: &str, entry: T) {
        if self.entries.remove(text).is_none() {
            self.bytes += ENTRY_BYTES + text.len();
        }
        while self.bytes > BYTES_MAX {
            let place = quire_kit::random::below(self.entries.len().max(1) as u64) as usize;
            let Some(evicted) = self.entries.keys().nth(place).cloned() else { break };
            self.entries.remove(&evicted);
            self.bytes -= ENTRY_BYTES + evicted.len();
        }
        self.entries.insert(text.into(), entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_takes_texts_that_recur_and_stays_bounded() {
        let mut cache = TextCache::default();
        assert_eq!([cache.recurs("a"), cache.recurs("a")], [false, true]);
        for number in 0..2000 {
            let text = format!("SELECT {}", number / 2);
            cache.recurs(&text);
            cache.insert(&text, number);
            assert_eq!(cache.get(&text), Some(&number));
        }
        assert_eq!(cache.bytes, cache.entries.keys().map(|text| ENTRY_BYTES + text.len()).sum::<usize>());
        assert!(cache.bytes <= BYTES_MAX && cache.seen.len() <= SEEN_MAX);
    }
}
