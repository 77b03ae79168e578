//! A cache in memory for what is parsed from pages.

use std::hash::Hash;
use std::sync::Arc;

use foyer::{Cache, CacheBuilder};

/// What the cache needs for an entry beside its value.
const ENTRY_BYTES: usize = 256;

/// Keeps the values that were used last, up to a size.
pub struct MemoryCache<K: Hash + Eq + Send + Sync + 'static, V: Send + Sync + 'static>(Cache<K, Arc<V>>);

impl<K: Hash + Eq + Send + Sync + 'static, V: Send + Sync + 'static> MemoryCache<K, V> {
    /// `bytes` tells the size of a value.
    pub fn new(bytes_max: usize, bytes: fn(&V) -> usize) -> MemoryCache<K, V> {
        MemoryCache(
            CacheBuilder::new(bytes_max).with_shards(1).with_weighter(move |_: &K, value: &Arc<V>| ENTRY_BYTES + bytes(value)).build(),
        )
    }

    /// The value, unless it was evicted.
    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        self.0.get(key).map(|entry| entry.value().clone())
    }

    /// Keeps a value, and gives it back.
    pub fn insert(&self, key: K, value: V) -> Arc<V> {
        self.0.insert(key, Arc::new(value)).value().clone()
    }
}
