//! Runs: the keys of one index for one segment, sorted, with the positions of their rows. docs/internals/formats.md has them byte by byte.
//!
//! A run is a root block above leaves. Its offsets count from its own first byte, so the same bytes serve in a segment's file, in memory and
//! on the wire.

mod key;
pub(crate) use key::cut;
pub use key::{KEY_BYTES_MAX, KeyOrder, Keys, has_direct_keys, key_successor};

mod block;
pub use block::Block;

mod reader;
pub use reader::{EncodedRun, Leaf, Run, RunId, StoredRun};
pub(crate) use reader::{RUNS_KEY, RunPlace, all_leaves};

mod builder;
pub use builder::RunBuilder;

mod one_column;

mod sort;

mod postings;

mod writer;

mod codes;
pub use codes::{CODE_ROWS_MIN, CodeRun};

mod plain;
pub use plain::{PlainRun, stored_as};

/// The minimum number of rows for a segment to store index data. For fewer, a reader sorts the keys in about the time of requesting a root
/// and a leaf.
pub const RUN_ROWS_MIN: u64 = 4096;

fn malformed(what: &str) -> crate::SegmentError {
    crate::SegmentError::Inconsistent(format!("a run has a malformed {what}"))
}
