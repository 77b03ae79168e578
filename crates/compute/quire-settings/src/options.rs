//! Startup options of the engine and of a session.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quire_client::Peer;
use quire_link::Trust;
use quire_types::{Access, FIRST_ROLE, RoleDef, StoredPassword};

use crate::keepalive::Keepalive;
use crate::postgres_version::PostgresVersion;

/// The name of the default group of compute nodes, for the nodes and clients that do not name a group.
pub const DEFAULT_GROUP: &str = "default";

/// The startup options of a compute node's engine.
#[derive(Clone)]
pub struct EngineOptions {
    /// This node's identity and address, as its peers know them.
    pub node: Peer,
    /// The most large queries that run at once.
    pub large_queries_max: usize,
    /// Addresses of storage nodes, `host:port`.
    pub storage: Vec<String>,
    /// The certificates by which this node and the storage nodes authenticate each other; `None` for unencrypted connections without
    /// authentication.
    pub trust: Option<Arc<Trust>>,
    /// The directory of the disk cache of encoded pages; `None` for no disk tier.
    pub cache_dir: Option<PathBuf>,
    /// The most bytes of decoded pages that are cached in memory. They are part of the memory limit, and are evicted for queries.
    pub cache_memory_bytes: u64,
    /// The most bytes of encoded pages that are cached on disk.
    pub cache_disk_bytes: u64,
    /// The memory for decoded pages and all queries together, in bytes. A query that needs more spills or fails with 53200.
    pub memory_limit_bytes: u64,
    /// The limit on sessions, which the node reports to proxies.
    pub sessions_max: usize,
    /// The most bytes in the spill files of all queries together. A query that needs more fails with 53400.
    pub spill_limit_bytes: u64,
    /// Worker threads that one query spreads over; normally the number of cores.
    pub target_partitions: usize,
    /// How long `quire_usage` keeps the use of each database; zero counts nothing.
    pub usage_history: Duration,
}

/// The role that a client wants to log in as, with what authentication needs to know about it.
#[derive(Clone, Debug)]
pub struct Login {
    /// The role's definition, or `None` if no role has the requested name.
    pub role: Option<Arc<RoleDef>>,
    /// The names of the roles that the login role is a member of, and its own.
    pub groups: Vec<String>,
    /// The password of the bootstrap role. If it has one, all other roles need one too.
    pub(crate) first_password: Option<StoredPassword>,
}

impl Login {
    /// Looks up the role `name` and its memberships for a login.
    pub fn new(name: &str, access: &Access) -> Login {
        let role = access.role_named(name).cloned();
        let groups = role.as_ref().map(|role| access.groups_of(role.id)).unwrap_or_default();
        Login {
            groups: groups.into_iter().map(|group| access.name_of(group)).collect(),
            first_password: access.roles.get(&FIRST_ROLE.0).and_then(|first| first.password.clone()),
            role,
        }
    }

    /// Whether the role that the client wants to log in as exists.
    pub fn is_known(&self) -> bool {
        self.role.is_some()
    }

    /// Returns the login role's id, if the role exists.
    pub fn role_id(&self) -> Option<u32> {
        self.role.as_ref().map(|role| role.id.0)
    }

    /// Whether the login role is the bootstrap role, which exists from the start.
    pub fn is_first(&self) -> bool {
        self.role.as_ref().is_some_and(|role| role.id == FIRST_ROLE.0)
    }

    /// Returns the names of the roles that the login role is a member of, and its own.
    pub fn groups(&self) -> &[String] {
        &self.groups
    }

    /// Returns the role's password verifier, if it has one that is still valid at `now`, in microseconds since 1970.
    pub fn password(&self, now: i64) -> Option<&str> {
        let role = self.role.as_ref().filter(|role| role.valid_until.is_none_or(|until| until >= now))?;
        role.password.as_ref().map(|password| password.0.as_str())
    }

    /// Whether a password is required where no access rule decides: if the role has one, or if the bootstrap role has one.
    pub fn is_guarded(&self) -> bool {
        self.first_password.is_some() || self.role.as_ref().is_some_and(|role| role.password.is_some())
    }

    /// Returns the bootstrap role's password verifier, from which mock verifiers for unknown roles are derived.
    pub fn first_password(&self) -> Option<&str> {
        self.first_password.as_ref().map(|password| password.0.as_str())
    }
}

/// How a client's connection is encrypted.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Encryption {
    /// The TLS version, such as `TLSv1.3`.
    pub version: String,
    /// The cipher suite, by its name in the standards.
    pub cipher: String,
    /// The length of the cipher's key in bits.
    pub bits: i32,
    /// The common name in the client's certificate, if it showed one.
    pub client: Option<String>,
}

/// The options with which a client opens a session.
#[derive(Clone, Debug, Default)]
pub struct SessionOptions {
    /// The role that logs in. An unknown role is rejected, and `None` stands for the bootstrap role.
    pub login: Option<Login>,
    /// The user name that the client has sent.
    pub user: String,
    /// The name of the database that the client connects to.
    pub database: String,
    /// Run-time parameters from the startup message (application_name, client_encoding, options, …).
    pub parameters: Vec<(String, String)>,
    /// The client's address, for logs.
    pub peer: String,
    /// The local address that the client has connected to.
    pub local: Option<SocketAddr>,
    /// The connection's TLS parameters, or `None` if it is unencrypted.
    pub encryption: Option<Encryption>,
    /// Whether the node offers TLS.
    pub offers_tls: bool,
    /// How many connections the node serves at once.
    pub connections_max: usize,
    /// The version of the session if neither its database, its role nor its client chooses one.
    pub postgres_version: PostgresVersion,
    /// The operating system's default keep-alive settings for the client's socket.
    pub keepalive: Keepalive,
    /// The connection's process id as told to the client in BackendKeyData (`pg_backend_pid()`).
    pub backend_pid: i32,
    /// The secret key that a cancel request for this session must present.
    pub cancel_secret: Vec<u8>,
    /// The group of compute nodes that serves the session.
    pub group: String,
    /// The name of the proxy that relays the session, if any.
    pub proxy: Option<String>,
    /// The incarnation of this node that the proxy expels if it loses the session. All the session's commits name it.
    pub incarnation: Option<quire_types::Incarnation>,
    /// When the session began, if it has moved here from another node, in microseconds since 1970.
    pub began: Option<i64>,
    /// Whether the session reads statistics for the web console, and so is not counted in them.
    pub is_monitor: bool,
    /// Whether the session has no client: the node runs a job or refreshes a view in it.
    pub is_background: bool,
}

impl SessionOptions {
    /// Whether the role that logs in is a superuser. A session without a login belongs to the bootstrap role.
    pub fn is_superuser(&self) -> bool {
        self.login.as_ref().is_none_or(|login| login.role.as_ref().is_some_and(|role| role.superuser))
    }

    /// Whether the node does its own bookkeeping in the session. No client's or owner's SQL runs there.
    pub fn is_bookkeeping(&self) -> bool {
        self.is_background && self.is_monitor
    }
}
