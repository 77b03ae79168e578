//! The table scan: prunes, reads the filter columns first and then the rest, and merges the delta, the transaction's own writes and
//! deletes.
//!
//! The scan does not know where it runs. It gets decoded columns and delta batches from a [`ColumnSource`], which on a compute node is the
//! page cache. Nor does it know about queries: it takes a [`ScanSpec`] of rows, columns and predicates, and returns batches.
//!
//! A [`Scan`] lists its morsels (row groups, delta batches, own batches), and partitions take them from one shared queue. Each morsel is
//! pruned by statistics with the current predicates, since runtime filters tighten while the query runs. Then the filter columns are read,
//! and the remaining columns only if rows survive. If a predicate compares the leading column of an index and the index finds few rows,
//! only those are examined, and likewise if only the [`FirstRows`] in its order are wanted. Very few rows are read without their whole
//! pages. The keys of a join's build side ([`BuildKeys`]) replace the join's filter once they are known. For output in clustering key
//! order, partitions take [`KeyRanges`] instead of morsels. With [`Pushdown`], storage filters the row groups that are in no cache.
#![forbid(unsafe_code)]

mod source;
pub use source::{ColumnSource, FilterResponse, IndexSearch, PendingColumn, RowFinder, ScanError, TakenMember, Tier, WantedPage};

mod memory_rows;
pub use memory_rows::{MemoryRows, OwnBatches};

mod spec;
pub use spec::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS, OwnRows, Predicate, Pushdown, ScanSpec, row_id_field};

mod counters;
pub use counters::ScanCounters;

mod branches;

mod conditions;

mod build_keys;
pub use build_keys::BuildKeys;

mod prune;
pub use prune::{NULLS_UNKNOWN, datum_scalar, scalars_to_array, unpruned_row_groups, unpruned_share};

mod seek;
pub use seek::{SeekTarget, indexes_for};

mod mask;

mod tabulate;

mod packed_test;

mod morsel;

mod document_parts;
pub use document_parts::Part;

mod members;

mod key_ranges;
pub use key_ranges::KeyRanges;

mod like;

mod equal_texts;

mod scan;
pub use scan::{FirstRows, Output, PrefetchWindow, Scan, undeleted_rows};
