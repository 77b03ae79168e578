//! Logical replication on a compute node: slots, decoding, and their SQL functions.
//!
//! The locks that make slots active are in [`crate::transaction::slots`].

pub(crate) mod decoding;
mod slot_functions;
pub(crate) mod slots;
