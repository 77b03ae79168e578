//! Encodes rows as Parquet segments and decodes pages back to columns. No IO.
//!
//! A segment is an ordinary Parquet file that any tool can read. One column chunk is one Quire page, so a page is a byte range of the file
//! and decodes with the file's footer, which the manifest carries. The manifest's statistics (bounds, NULL counts, checksums and
//! distinct-count sketches) are computed here, while the rows are at hand.
//!
//! Data flow: [`sort_by_clustering`], then [`encode`] returns the file and its [`quire_types::SegmentMeta`]. Readers call [`Footer::parse`]
//! once per segment and [`decode`] or [`decode_packed`] once per page; lookups of a few rows use [`KeyFilter`], [`Run`], [`Directory`] and
//! [`Pick`]. Delta rows have their own format: see [`encode_rows`] and [`RowDecoder`].
#![forbid(unsafe_code)]

mod error;
pub use error::SegmentError;

mod sort;
pub use sort::{sort_by_clustering, sorted_concatenation, sorted_order};

mod encode;
pub use encode::{EncodeOptions, EncodedSegment, Encoder, LazyRows, encode, logical_bytes};

mod assemble;

mod encode_column;

mod dictionary;

mod chunk;

mod plain;

mod hybrid;

mod delta;

mod bit_packing;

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

mod append;
pub use append::with_runs;

mod rows;
pub use rows::{RowDecoder, encode_rows};

mod selection;
pub use selection::{is_selectable, selected_rows};

mod packed;
pub use packed::{pack, repeat_enough, unpack};

mod decode;
pub use decode::{Footer, decode, decode_packed};

mod decode_narrow;
pub use decode_narrow::narrow_width;

mod decode_foreign;
pub use decode_foreign::ForeignChunk;

mod place;
pub use place::is_run_block;

mod strip_values;
mod strips;
pub use strips::{Directory, MARK_ROWS, Strip, WHOLE_BYTES_MAX};

mod strip_decode;
pub use strip_decode::decode_strip;

mod pick;
pub use pick::{Pick, PickedColumn, StripDictionary};

mod filter;
pub use filter::{KeyFilter, KeyHash, StoredFilter, are_dense};

mod key_span;
pub use key_span::KeySpan;

mod run;
pub use run::{
    Block, CODE_ROWS_MIN, CodeRun, EncodedRun, KEY_BYTES_MAX, KeyOrder, Keys, Leaf, PlainRun, RUN_ROWS_MIN, Run, RunBuilder, RunId,
    StoredRun, has_direct_keys, key_successor, stored_as,
};

#[cfg(test)]
mod tests;
