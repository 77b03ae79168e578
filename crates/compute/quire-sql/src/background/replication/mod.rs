//! Replication connections: their `commands`, and the `sender` of a stream.
//!
//! Slots and decoding are in [`crate::session::replication`], because SQL functions use them too.

pub(crate) mod commands;
pub(crate) mod sender;
