//! `Engine`: the state that all sessions of a compute node share.

mod lifecycle;
pub(crate) mod peers;

use std::sync::Arc;

use datafusion::execution::SessionState;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::runtime_env::RuntimeEnv;
use quire_client::{Peers, StorageClient};
use quire_error::sqlstate;
use quire_functions::functions::Functions;
use quire_kit::Shutdown;
use quire_lake::Lake;
use quire_node::admission::Admission;
use quire_node::notifications::Listeners;
use quire_node::open_sessions::OpenSessions;
use quire_operators::database_memory::DatabaseMemories;
use quire_operators::held_rows::HeldRows;
use quire_table::page_reader::PageColumns;
use quire_types::{Catalog, DatabaseDef, DatabaseId, DatabaseLimits};

use crate::SqlError;
use crate::planner::function_service::NestedSessions;
use crate::planner::plan_cache::PlanCache;
use crate::transaction::databases::DatabaseViews;
use crate::transaction::joint::JointTransactions;
use crate::transaction::references::References;
use crate::transaction::sequences::Sequences;

/// A compute node's SQL engine: shared by all its sessions.
pub struct Engine {
    pub(crate) client: StorageClient,
    pub(crate) source: Arc<PageColumns>,
    pub(crate) lake: Arc<Lake>,
    pub(crate) sequences: Arc<Sequences>,
    /// Groups concurrent autocommit statements that change the same rows by key, so that one of them runs the others in its transaction.
    pub(crate) hosts: Arc<JointTransactions>,
    pub(crate) plans: Arc<PlanCache>,
    pub(crate) references: References,
    pub(crate) open_sessions: Arc<OpenSessions>,
    pub(crate) peers: Arc<Peers>,
    /// This node's endpoint for the tasks of distributed queries.
    pub(crate) tasks: Arc<quire_distributed::Node>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) memory_limit_bytes: u64,
    /// The limit on sessions, which the node reports to proxies.
    pub(crate) sessions_max: usize,
    pub(crate) databases: DatabaseViews,
    pub(crate) listeners: Arc<Listeners>,
    /// The default number of partitions that a query runs in.
    pub(crate) target_partitions: usize,
    pub(crate) runtime: Arc<RuntimeEnv>,
    /// Each database's part of the runtime's memory pool.
    pub(crate) memories: Arc<DatabaseMemories>,
    pub(crate) held_rows: Arc<HeldRows>,
    /// The initial state of every session: configuration, functions and optimizer rules.
    pub(crate) template: SessionState,
    pub(crate) functions: Functions,
    pub(crate) nested_sessions: Box<dyn NestedSessions>,
    /// Triggered when the engine closes, which ends the background work that writes to storage.
    pub(crate) closing: Shutdown,
}

impl Engine {
    /// Looks up a database by name in this node's newest snapshot. Fails with 3D000 if it does not exist.
    pub(crate) fn database(&self, name: &str) -> Result<Arc<DatabaseDef>, SqlError> {
        let found = self.known_catalog().database_named(name).cloned();
        found.ok_or_else(|| SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist")))
    }

    /// The newest catalog that the node knows.
    pub(crate) fn known_catalog(&self) -> Arc<Catalog> {
        self.client.known_view().map_or_else(|| Arc::new(Catalog::initial()), |view| view.catalog.clone())
    }

    /// Returns a database's limits in the newest catalog that the node knows.
    pub(crate) fn limits(&self, database: DatabaseId) -> DatabaseLimits {
        self.client.known_view().and_then(|view| Some(view.catalog.databases.get(&database)?.limits())).unwrap_or_default()
    }

    /// Returns the memory pool of the whole node. A statement reserves from its database's part of it.
    pub(crate) fn memory(&self) -> Arc<dyn MemoryPool> {
        self.runtime.memory_pool.clone()
    }
}
