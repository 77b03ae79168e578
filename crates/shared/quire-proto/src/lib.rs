//! The generated gRPC types and their checked conversion to Quire's types.
//!
//! Incoming messages are converted to `quire-types` with `TryFrom` at the boundary, so code inside can rely on the types. Only the rpc
//! modules of `quire-client` and `quire-storage` name a generated type.

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::large_futures, clippy::unwrap_used)]
pub mod v1 {
    tonic::include_proto!("quire.v1");
}

mod brief_changes;
pub use brief_changes::{decode_brief, encode_brief};

mod counters;

mod files;

mod convert;
pub use convert::{Malformed, decode_entry, decode_regions, decode_rows, encode_entry, encode_regions, encode_rows};
