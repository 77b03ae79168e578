//! The storage service: a replicated log that is the database, and the page service in front of the object store.
//!
//! Only two things here are durable: the Raft log (and what it has been applied to), in RocksDB, and the objects. The page cache on
//! a node's disk can be deleted at any time. What the log means is `quire-log`'s; this crate orders, persists, serves and seals.
//!
//! How data goes through it: `rpc` checks a request and turns it into our types; `replica` proposes it to `raft`, which makes it durable on a
//! majority; `raft::state_machine` applies it and shows readers the new view. In the background `seal` turns old delta rows into segments,
//! `compact` merges segments and leaves deleted rows out, `collect` removes objects that nothing names, and `archive` keeps what was decided where a
//! restore finds it. `pages` serves pages of segments from disk or the object store. `publish` describes tables to Iceberg's readers.
#![forbid(unsafe_code)]

mod options;
pub use options::StorageOptions;

mod error;
pub use error::StorageError;

mod node;
pub use node::StorageNode;

mod environment;

mod rpc;

mod replica;

mod read_leases;

mod leader_lease;

mod raft;

mod persist;

mod store;

mod durable_position;

mod log_damage;

mod known_members;
pub use known_members::{KnownGroup, known_group};

mod format;

mod space;

mod locks;

mod recent_notifications;

mod archive;
pub use archive::heartbeats::Heartbeat;
pub use archive::replay::RestoreTarget;
pub use archive::restore::{RestoreError, RestoreOptions, Restored, forget, rehearse, restore};
pub use archive::verify::{Verified, VerifyOptions, verify};

mod pressure;
pub use pressure::PressureOptions;

mod seal;
pub use seal::SealOptions;

mod compact;
pub use compact::CompactOptions;

mod rewrite;

mod put;

mod overwrite_check;

mod store_watch;

mod store_clock;

mod retired;

mod readers;

mod collect;
pub use collect::KeepOptions;

mod publish;

mod report;

mod pages;

mod picks;

pub mod simulation;

#[cfg(test)]
mod tests;
