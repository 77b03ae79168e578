//! The storage service: a replicated log that is the database, and the page service in front of the object store.
//!
//! Only two things here are durable: the Raft log with its applied state, in RocksDB, and the objects. The page cache on a node's disk can
//! be deleted at any time. `quire-log` decides what an entry does; this crate orders, persists, serves and seals.
//!
//! Data flow: `rpc` validates a request and converts it to our types; `replica` proposes it to `raft`, which makes it durable on a
//! majority; `raft::state_machine` applies it and publishes the new view. In the background `seal` turns old delta rows into segments,
//! `compact` merges segments and drops deleted rows, `collect` removes unreferenced objects, and `archive` uploads committed changes for
//! restores. `pages` serves pages of segments from disk or the object store. `publish` exposes tables to Iceberg readers.
//! A `standby` proposes the archive of another database in place of commits.
//! With `raft::bucket_log`, the log is durable in a bucket instead, and the node's disk is a cache.
//! A `page_server` has no log: it serves pages in place of the group's members, and runs the `jobs` that the leader plans.
#![forbid(unsafe_code)]

mod options;
pub use options::StorageOptions;
pub use quire_objects::{LocationSettings, Locations, OwnPlace};

mod error;
pub use error::StorageError;

mod node;
pub use node::StorageNode;

mod page_server;
pub use page_server::{PageServer, PageServerOptions};

mod environment;

mod rpc;

mod replica;

mod read_leases;

mod writer_lease;

mod leader_lease;

mod raft;
pub use raft::bucket_log::LogStoreOptions;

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

mod counters;

mod archive;
pub use archive::heartbeats::Heartbeat;
pub use archive::replay::RestoreTarget;
pub use archive::restore::{RestoreError, RestoreOptions, RestoreSummary, forget, rehearse, restore};
pub use archive::verify::{VerifyOptions, VerifyReport, verify};

mod standby;
pub use standby::StandbyOptions;

mod pressure;
pub use pressure::PressureOptions;

mod size_limit;

mod seal;
pub use seal::SealOptions;

mod compact;
pub use compact::CompactOptions;

mod jobs;

mod rewrite;

mod put;

mod overwrite_check;

mod store_watch;

mod store_clock;

mod retired;

mod slots;

mod readers;

mod collect;
pub use collect::KeepOptions;

mod publish;

mod report;

mod sizes;

mod pages;

mod picks;

mod seeks;

pub mod simulation;

#[cfg(test)]
mod tests;
