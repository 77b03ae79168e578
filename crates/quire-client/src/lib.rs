//! Compute's only way to storage: snapshots, locks, commits, uploads, deltas, pages; and to other compute nodes, which storage lists.
//!
//! A [`StorageClient`] knows the addresses of some storage nodes and nothing else that matters: who belongs to the group and who leads
//! is found out by asking, and asked again when the answer stops being true. Every call has a deadline and ends by it with a reason;
//! no call retries what it cannot repeat safely: snapshots and reads change nothing, a commit carries its transaction's
//! name, an upload is put-if-absent. Protobuf types stop in this crate.
//!
//! How data goes through it: [`StorageClient::snapshot`] keeps the last view and asks the leader for what changed since; [`StorageClient::table`]
//! asks what a table's segments are like when somebody first reads it;
//! [`StorageClient::commit`] and [`StorageClient::upload`] carry writes; pages (it is a `PageSource`) are gathered per
//! node into few requests.
#![forbid(unsafe_code)]

mod error;
pub use error::ClientError;

mod client;
mod recent_rows;
pub use client::StorageClient;

mod tables;
pub use tables::History;

mod status;
pub use status::{Hold, MemberStatus, NodeStatus};

mod node;

mod nodes;

mod members;
pub use members::{CatchingUp, MembersWish};

mod leader;

mod snapshot;
mod snapshot_calls;

mod manifest;
pub use manifest::{Manifest, View};

mod earlier_points;
pub use earlier_points::PastPoint;

mod commit;

mod locks;
pub use locks::{AdvisoryLock, ListedLock, LockOutcome, LockSession, LocksLost, SessionLocks};

mod lock_connection;

mod transaction_locks;
pub use transaction_locks::{IfLocked, LockError, Patience, Taken, TransactionLocks, WantedLock};

mod notifications;
pub use notifications::{Listening, Missed};

mod peers;
pub use peers::{LoadSample, Peer, PeerLoad, Peers};

mod peer_port;
pub use peer_port::{Answer, is_same_secret, serve_peers};

mod upload;

mod deltas;

mod page_queue;

mod pages;

mod scans;
pub use scans::ScanReply;

mod indexes;
pub use quire_types::PICKED_ROWS_MAX;

mod scan_share;
pub use scan_share::ScanShare;

#[cfg(test)]
mod tests;
