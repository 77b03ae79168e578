//! Rows to Parquet segments and pages back to columns. Pure.
//!
//! A segment is an ordinary Parquet file that any tool reads: one column chunk is one Quire page, so a page's bytes are a range of the
//! file and decode with the file's footer, which the manifest carries. What the manifest says of a page — bounds, NULLs,
//! checksum — and of a column — a distinct-count sketch — is worked out here, while the rows are at hand.
//!
//! How data goes through it: [`sort_by_clustering`], then [`encode`] gives the file and its [`quire_types::SegmentMeta`]; later
//! [`Footer::parse`] once a segment and [`decode`] or [`decode_packed`] once a page; for a few rows, [`Run`], [`Directory`] and [`Pick`].
//! Rows that are in no segment yet have a format of their own, by
//! [`encode_rows`] and [`RowDecoder`].
#![forbid(unsafe_code)]

mod error;
pub use error::SegmentError;

mod sort;
pub use sort::sort_by_clustering;

mod encode;
pub use encode::{EncodeOptions, EncodedSegment, Encoder, encode};

mod encode_column;

mod dictionary;

mod chunk;

mod plain;

mod hybrid;

pub mod field_ids;

mod bounds;
pub use bounds::{Bounds, bounds};

mod sketch;
pub use sketch::{distinct_estimate, sketch};

mod members;
pub use members::Member;

mod member_columns;

mod shred;

mod interval;

mod lists;

mod missing;
pub use missing::{missing_datum, missing_values};

mod rows;
pub use rows::{RowDecoder, encode_rows};

mod selection;
pub use selection::{is_selectable, selected_rows};

mod packed;
pub use packed::{pack, unpack};

mod decode;
pub use decode::{Footer, decode, decode_packed};

mod place;
pub use place::is_run_block;

mod strip_values;
mod strips;
pub use strips::{Directory, MARK_ROWS, Strip, WHOLE_BYTES_MAX};

mod strip_decode;
pub use strip_decode::decode_strip;

mod pick;
pub use pick::{Pick, PickedColumn, StripDictionary};

mod run;
pub use run::{
    Block, EncodedRun, KEY_BYTES_MAX, KeyOrder, Keys, Leaf, PlainRun, RUN_ROWS_MIN, Run, RunBuilder, RunId, StoredRun, has_direct_keys,
    key_successor, stored_as,
};

#[cfg(test)]
mod tests;
