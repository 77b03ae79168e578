//! A cache in memory for what is parsed from pages.

use std::hash::Hash;
use std::sync::Arc;

use foyer::{Cache, CacheBuilder};

/// The estimated overhead of a cache entry beside its value.
const ENTRY_BYTES: usize = 256;

/// An in-memory cache of recently used values, bounded by size.
pub struct MemoryCache<K: Hash + Eq + Send + Sync + 'static, V: Send + Sync + 'static>(Cache<K, Arc<V>>);

impl<K: Hash + Eq + Send + Sync + 'static, V: Send + Sync + 'static> MemoryCache<K, V> {
    /// Creates a cache with a capacity of `bytes_max`. `bytes` returns the size of a value.
    pub fn new(bytes_max: usize, bytes: fn(&V) -> usize) -> MemoryCache<K, V> {
        MemoryCache(
            CacheBuilder::new(bytes_max).with_shards(1).with_weighter(move |_: &K, value: &Arc<V>| ENTRY_BYTES + bytes(value)).build(),
        )
    }

    /// Returns the cached value for a key, if present.
    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        self.0.get(key).map(|entry| entry.value().clone())
    }

    /// Caches a value and returns a shared reference to it.
    pub fn insert(&self, key: K, value: V) -> Arc<V> {
        self.0.insert(key, Arc::new(value)).value().clone()
    }
}
