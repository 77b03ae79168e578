//! A compute node's only access to storage: snapshots, locks, commits, uploads, deltas, pages and the files of the lake. It also reaches
//! other compute nodes, which storage lists.
//!
//! A [`StorageClient`] needs only the addresses of some storage nodes. It discovers the group's members and leader, and rediscovers them
//! when they change. Every call has a deadline and fails by then with a reason. Only idempotent calls are retried: snapshots and reads
//! change nothing, a commit carries its transaction id, and an upload is put-if-absent. Protobuf types do not leave this crate.
//!
//! [`StorageClient::snapshot`] keeps the last read view and asks the leader for the changes since. [`StorageClient::table`] fetches the
//! descriptions of a table's segments on first use. [`StorageClient::commit`] and [`StorageClient::upload`] carry writes. The client is a
//! `PageSource`, and batches page reads into few requests for each node.
//!
//! The modules are floors, and each uses only those after it in this list:
//!
//! - `client`: [`StorageClient`] and all its calls; the other compute nodes
//! - `commit`: the queue of commits, and their requests
//! - `locks`: the locks of a transaction or a session; attaching to a leader
//! - `leader_link`: the snapshot requests, which also carry the lock operations
//! - `lock_state`, `snapshots`: the locks that this node holds; the last read view and its lease. Neither uses the other.
//! - `group`: the storage nodes, and retries at the leader
//! - `error`
#![forbid(unsafe_code)]

mod client;
pub use client::earlier_points::PastPoint;
pub use client::follow::{FollowError, FollowedEntry, LogFollower};
pub use client::lookups::{FoundKeys, KeySearch, Seek, SeekAnswer};
pub use client::members::{CatchingUp, MembershipChange};
pub use client::notifications::{NotificationSubscription, NotificationsMissed};
pub use client::peers::{LoadSample, Peer, PeerLoad, Peers};
pub use client::promotion::Promotion;
pub use client::scans::ScanReply;
pub use client::status::{Hold, MemberStatus, NodeStatus, PageServerStatus, StandbyStatus, StoreOutage};
pub use client::tables::History;
pub use client::xids::OpenXid;
pub use client::{StorageClient, host_name};
pub use quire_types::PICKED_ROWS_MAX;

mod commit;

mod locks;
pub use locks::session_locks::SessionLocks;
pub use locks::transaction_locks::{AcquiredLocks, IfLocked, LockError, LockHolder, LockWaitOptions, TransactionLocks, WantedLock};

mod leader_link;

mod lock_state;
pub use lock_state::connection::LostLocks;
pub use lock_state::folds::FoldableLock;
pub use lock_state::values::{AdvisoryLock, ListedLock, LockOutcome, LockSession, LocksLost};

mod snapshots;
pub use snapshots::manifest::{Manifest, View};

mod group;
pub use group::node::{Dialer, Line};

mod error;
pub use error::ClientError;

mod peer_port;
pub use peer_port::{Answer, is_same_secret, serve_peers};

mod definitions;
pub use definitions::{decode_definitions, encode_definitions};

mod scan_share;
pub use scan_share::ScanShare;
