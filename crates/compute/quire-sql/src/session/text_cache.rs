//! Caches of the statements that a session has received more than once, keyed by text.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use quire_binder::Type;

use crate::planner::binding_context::BindingContext;
use crate::session::prepared::{Prepared, ReusableStatement};

/// The maximum total bytes of statement text in one cache. A statement's trees take about 100 times the bytes of its text, and each session
/// has its own caches.
const BYTES_MAX: usize = 32 << 10;
/// The maximum length of a cached statement text. A longer text would evict too many others.
pub(super) const TEXT_BYTES_MAX: usize = BYTES_MAX / 8;
/// The fixed size that each cached statement counts towards the cache's capacity, in addition to its text's length, since the trees of even
/// the shortest statement take several KiB.
const ENTRY_BYTES: usize = 64;
/// The number of recent statement texts whose hashes are stored, to recognize a text that arrives a second time.
const SEEN_MAX: usize = 512;

/// A session's statement caches, keyed by text.
#[derive(Default)]
pub(crate) struct StatementCaches {
    /// The cached statements of Parse messages.
    pub(super) prepared: TextCache<Arc<Prepared>>,
    /// The cached statements of simple query strings.
    pub(super) simple: TextCache<Arc<ReusableStatement>>,
    /// The cached templates: query strings without their constants. Each has several forms, because the constants' types may differ between
    /// texts.
    pub(super) templates: TextCache<Vec<TemplateForm>>,
}

/// The cached result of checking whether a statement with parameters in place of its constants can replace the original texts, for one
/// role, settings, catalog and set of constant types.
#[derive(Clone)]
pub(crate) struct TemplateForm {
    pub(super) context: BindingContext,
    /// The types of the constants that were replaced by parameters in a statement's text.
    pub(super) given: Vec<Type>,
    /// The prepared statement that has parameters in place of a text's constants; `None` if it cannot replace the original texts.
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

    /// Records that a statement text was seen, and returns whether it has been seen before and so is worth caching.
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

    /// Adds or replaces a cache entry. Eviction is random, so that a client that cycles through too many texts still finds most of them.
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
