//! Logical replication on a compute node: slots, decoding, their SQL functions, and the commands of replication connections.
//!
//! The locks that make slots active are in [`crate::transaction::slots`].

pub(crate) mod commands;
pub(crate) mod decoding;
pub(crate) mod sender;
mod slot_functions;
pub(crate) mod slots;
