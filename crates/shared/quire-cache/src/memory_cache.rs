//! A cache in memory for what is parsed from pages.

use std::any::Any;
use std::hash::Hash;
use std::sync::Arc;

use foyer::{Cache, CacheBuilder};

/// The estimated overhead of a cache entry beside its value.
const ENTRY_BYTES: usize = 256;

/// An in-memory cache of recently used values, bounded by size.
pub struct MemoryCache<K: Hash + Eq + Send + Sync + 'static, V> {
    entries: Cache<K, Entry>,
    bytes: fn(&V) -> usize,
}

/// A cached value with its size. The value's type is erased, so that foyer's code is compiled once for each type of key.
struct Entry {
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
}

impl<K: Hash + Eq + Send + Sync + 'static, V: Send + Sync + 'static> MemoryCache<K, V> {
    /// Creates a cache with a capacity of `bytes_max`. `bytes` returns the size of a value.
    pub fn new(bytes_max: usize, bytes: fn(&V) -> usize) -> MemoryCache<K, V> {
        let entries = CacheBuilder::new(bytes_max).with_shards(1).with_weighter(|_: &K, entry: &Entry| ENTRY_BYTES + entry.bytes).build();
        MemoryCache { entries, bytes }
    }

    /// Returns the size of the cached values.
    pub fn used_bytes(&self) -> usize {
        self.entries.usage()
    }

    /// Returns the cached value for a key, if present.
    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        let value = Arc::clone(&self.entries.get(key)?.value().value);
        Some(value.downcast::<V>().expect("only `insert` adds entries, with values of this type"))
    }

    /// Caches a value and returns a shared reference to it.
    pub fn insert(&self, key: K, value: V) -> Arc<V> {
        let bytes = (self.bytes)(&value);
        let value = Arc::new(value);
        self.entries.insert(key, Entry { value: value.clone(), bytes });
        value
    }
}
