//! A compute node's only access to storage: snapshots, locks, commits, uploads, deltas and pages. It also reaches other compute nodes,
//! which storage lists.
//!
//! A [`StorageClient`] needs only the addresses of some storage nodes. It discovers the group's members and leader, and rediscovers them
//! when they change. Every call has a deadline and fails by then with a reason. Only idempotent calls are retried: snapshots and reads
//! change nothing, a commit carries its transaction id, and an upload is put-if-absent. Protobuf types do not leave this crate.
//!
//! [`StorageClient::snapshot`] keeps the last read view and asks the leader for the changes since. [`StorageClient::table`] fetches the
//! descriptions of a table's segments on first use. [`StorageClient::commit`] and [`StorageClient::upload`] carry writes. The client is a
//! `PageSource`, and batches page reads into few requests for each node.
#![forbid(unsafe_code)]

mod error;
pub use error::ClientError;

mod client;
mod recent_rows;
pub use client::{StorageClient, host_name};

mod tables;
pub use tables::History;

mod status;
pub use status::{Hold, MemberStatus, NodeStatus, PageServerStatus};

mod node;
pub use node::{Dialer, Line};

mod discovery;
mod nodes;
mod pauses;
mod placement;

mod members;
pub use members::{CatchingUp, MembershipChange};

mod leader;
mod leader_watch;

mod read_views;
mod snapshot;
mod snapshot_calls;
mod snapshot_requests;

mod manifest;
mod segments;
pub use manifest::{Manifest, View};

mod earlier_points;
mod past_views;
pub use earlier_points::PastPoint;

mod commit;
mod commits;

mod locking;
mod locks;
pub use locks::{AdvisoryLock, ListedLock, LockOutcome, LockSession, LocksLost};

mod advisory_stream;

mod session_locks;
pub use session_locks::SessionLocks;

mod delegated_keys;
mod lock_attachment;
mod lock_connection;
pub use lock_connection::LostLocks;

mod transaction_locks;
pub use transaction_locks::{AcquiredLocks, IfLocked, LockError, LockHolder, LockWaitOptions, TransactionLocks, WantedLock};

mod notifications;
pub use notifications::{NotificationSubscription, NotificationsMissed};

mod follow;
pub use follow::{FollowError, FollowedEntry, LogFollower};

mod peers;
pub use peers::{LoadSample, Peer, PeerLoad, Peers};

mod peer_port;
pub use peer_port::{Answer, is_same_secret, serve_peers};

mod upload;

mod deltas;

mod page_queue;

mod pages;

mod watched_tables;

mod read_tables;

mod shortcuts;

mod scans;
pub use scans::ScanReply;

mod indexes;

mod lookups;
pub use lookups::{FoundKeys, KeySearch, Seek, SeekAnswer};
pub use quire_types::PICKED_ROWS_MAX;

mod definitions;
pub use definitions::{decode_definitions, encode_definitions};

mod scan_share;
pub use scan_share::ScanShare;

#[cfg(test)]
mod tests;
