//! A cache over any `PageSource`: decoded columns and Bloom filters in memory, encoded pages on disk, and on disk too the decoded
//! pages of scans that do not stay in memory.
//!
//! Pages are immutable, so entries are only evicted, never invalidated. Concurrent requests for a page share one fetch and decode (single
//! flight), which continues if the first caller goes away. A page from disk is verified against the manifest's checksum; a corrupt one is
//! dropped, counted, and read from the source again.
#![forbid(unsafe_code)]

mod admission;
mod disk;
mod disk_entry;

mod filters;
pub use filters::FilterSlot;

mod flight;
pub use flight::Flights;

mod memory_cache;
mod packed_form;
mod packed_tier;
mod page_cache;
pub use memory_cache::MemoryCache;
pub use page_cache::{CacheError, CacheOptions, CacheStats, Decode, Fetching, Loading, PageCache, Tier};

mod write_queue;

#[cfg(test)]
mod tests;
