//! Startup options of the engine and of a session.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use quire_client::Peer;
use quire_link::Trust;
use quire_types::{Access, FIRST_ROLE, RoleDef, StoredPassword};

use crate::keepalive::Keepalive;

/// The group of compute nodes that name none, and of clients that choose none.
pub const DEFAULT_GROUP: &str = "default";

/// What a compute node is started with.
#[derive(Clone)]
pub struct EngineOptions {
    /// The node as others know it.
    pub node: Peer,
    /// Large queries that run at once.
    pub large_queries_max: usize,
    /// Addresses of storage nodes, `host:port`.
    pub storage: Vec<String>,
    /// By what they and this node know each other; `None` for everybody, in clear.
    pub trust: Option<Arc<Trust>>,
    /// Where encoded pages are kept; `None` for no disk tier.
    pub cache_dir: Option<PathBuf>,
    /// Decoded pages kept in memory at most, bytes; they are part of the memory limit, and give way to queries.
    pub cache_memory_bytes: u64,
    /// Encoded pages kept on disk, bytes.
    pub cache_disk_bytes: u64,
    /// Memory for decoded pages and all queries together, bytes; what needs more spills or fails with 53200.
    pub memory_limit_bytes: u64,
    /// The spill files of all queries together, bytes; a query that needs more fails with 53400.
    pub spill_limit_bytes: u64,
    /// Worker threads that one query spreads over; normally the number of cores.
    pub target_partitions: usize,
}

/// The role that somebody wants to log in as.
#[derive(Clone, Debug)]
pub struct Login {
    /// `None` when there is none of that name.
    pub role: Option<Arc<RoleDef>>,
    /// What it is a member of, itself included.
    pub groups: Vec<String>,
    /// The first role's password, if it has one: then others need one, too.
    pub(crate) first_password: Option<StoredPassword>,
}

impl Login {
    /// Of a name, in a catalog.
    pub fn new(name: &str, access: &Access) -> Login {
        let role = access.role_named(name).cloned();
        let is_member = |of: &&Arc<RoleDef>| role.as_ref().is_some_and(|role| access.leads_to(role.id, of.id, |_| true));
        Login {
            groups: access.roles.values().filter(is_member).map(|group| group.name.clone()).collect(),
            first_password: access.roles.get(&FIRST_ROLE.0).and_then(|first| first.password.clone()),
            role,
        }
    }

    /// Whether there is such a role.
    pub fn is_known(&self) -> bool {
        self.role.is_some()
    }

    /// The role's id, if there is such a role.
    pub fn role_id(&self) -> Option<u32> {
        self.role.as_ref().map(|role| role.id.0)
    }

    /// Whether it is the one that is there from the start.
    pub fn is_first(&self) -> bool {
        self.role.as_ref().is_some_and(|role| role.id == FIRST_ROLE.0)
    }

    /// Names of the roles that it is a member of, and its own.
    pub fn groups(&self) -> &[String] {
        &self.groups
    }

    /// The verifier of its password, if it has one that is good at a moment, in microseconds since 1970.
    pub fn password(&self, now: i64) -> Option<&str> {
        let role = self.role.as_ref().filter(|role| role.valid_until.is_none_or(|until| until >= now))?;
        role.password.as_ref().map(|password| password.0.as_str())
    }

    /// Whether a password is asked for where no rule says so: of who has one, and of everybody once the first role has one.
    pub fn is_guarded(&self) -> bool {
        self.first_password.is_some() || self.role.as_ref().is_some_and(|role| role.password.is_some())
    }

    /// The first role's verifier, from which roles that do not exist get theirs.
    pub fn first_password(&self) -> Option<&str> {
        self.first_password.as_ref().map(|password| password.0.as_str())
    }
}

/// How a client's connection is encrypted.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Encryption {
    /// As `TLSv1.3`.
    pub version: String,
    /// The cipher suite, by its name in the standards.
    pub cipher: String,
    /// The length of its key.
    pub bits: i32,
    /// The common name in the client's certificate, if it showed one.
    pub client: Option<String>,
}

/// Who opens a session.
#[derive(Clone, Debug, Default)]
pub struct SessionOptions {
    /// The role; one that is not there is refused.
    pub login: Option<Login>,
    /// Its name, as the client has it.
    pub user: String,
    /// The database.
    pub database: String,
    /// Run-time parameters from the startup message (application_name, client_encoding, options, …).
    pub parameters: Vec<(String, String)>,
    /// The client's address, for logs.
    pub peer: String,
    /// The address that it has connected to.
    pub local: Option<SocketAddr>,
    /// `None` in clear.
    pub encryption: Option<Encryption>,
    /// Whether the node offers TLS.
    pub offers_tls: bool,
    /// How many connections the node serves at once.
    pub connections_max: usize,
    /// What the system has chosen for the client's socket.
    pub keepalive: Keepalive,
    /// The connection's process id as told to the client in BackendKeyData (`pg_backend_pid()`).
    pub backend_pid: i32,
    /// What a cancel request for it has to know.
    pub cancel_secret: Vec<u8>,
    /// The group of compute nodes that serves it.
    pub group: String,
    /// The name of the proxy that relays it.
    pub proxy: Option<String>,
    /// When it began on another node, in microseconds since 1970.
    pub began: Option<i64>,
    /// It reads the console's figures, and is not counted in them.
    pub is_monitor: bool,
}

impl SessionOptions {
    /// Whether the role that logs in is a superuser. A session without a login is the first role's.
    pub fn is_superuser(&self) -> bool {
        self.login.as_ref().is_none_or(|login| login.role.as_ref().is_some_and(|role| role.superuser))
    }
}
