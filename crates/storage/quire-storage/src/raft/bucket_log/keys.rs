//! The keys in a log store. Numbers have 16 hex digits, so that the order of names is theirs.
//!
//!     quire/wal/batches/<number>                          a batch
//!     quire/wal/large/<last Raft index>-<random>/<part>   the entries of a large batch
//!     quire/wal/states/<first batch>-<random>/<part>      a state
//!     quire/wal/states/<first batch>                      the object that makes a state valid

use quire_kit::random;

pub(super) const BATCHES: &str = "quire/wal/batches";
pub(super) const LARGE: &str = "quire/wal/large";
pub(super) const STATES: &str = "quire/wal/states";
const DIGITS: usize = 16;

pub(super) fn numbered(folder: &str, number: u64) -> String {
    format!("{folder}/{number:016x}")
}

/// Returns a new folder for parts.
pub(super) fn new_prefix(folder: &str, number: u64) -> String {
    format!("{}-{:016x}", numbered(folder, number), random::u64())
}

pub(super) fn part(prefix: &str, part: usize) -> String {
    format!("{prefix}/{part:06}")
}

/// Returns the number with which a key begins within its folder; `None` for a key that Quire has not written.
pub(super) fn number_of(folder: &str, key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(folder)?.strip_prefix('/')?.get(..DIGITS)?, 16).ok()
}
