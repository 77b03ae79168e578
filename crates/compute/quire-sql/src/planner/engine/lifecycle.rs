//! The engine's interface to the server outside of sessions: logins, readiness and shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::View;
use quire_distributed::TaskPort;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_node::statement_events::{Reporter, Sampling, StatementEvents};
use quire_settings::options::{Login, SessionOptions};
use quire_settings::settings::{GROUP, Settings};
use quire_types::{DatabaseDef, RequiredPrivilege, Rights, RightsTarget, RoleId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::engine::Engine;

/// How long a new connection waits for storage: longer than a failover takes, and shorter than the usual timeouts of drivers.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// Looks up the role that a client wants to log in as. Uses the last known catalog if storage does not answer.
    pub fn login<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Login, SqlError>> {
        async move { Ok(Login::new(name, &self.newest_view().await?.catalog.access)) }.boxed()
    }

    /// Looks up a role like [`Engine::login`], for a client that needs storage. Fails with 57P03 if storage has stopped answering.
    pub fn login_if_available<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Login, SqlError>> {
        async move {
            if self.client.known_view().is_none() {
                return self.login(name).await;
            }
            let unavailable = |reason: String| {
                SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the database system is not available")
                    .with_detail(reason)
                    .with_hint("A majority of the storage nodes must run and be reachable. See \"quire admin status\".")
            };
            let late = |_| unavailable(format!("No storage leader has answered within {} s.", LOGIN_WAIT_MAX.as_secs()));
            let view = clock::timeout(LOGIN_WAIT_MAX, self.client.snapshot()).await.map_err(late)?;
            Ok(Login::new(name, &view.map_err(|error| unavailable(error.to_string()))?.catalog.access))
        }
        .boxed()
    }

    pub(crate) async fn newest_view(&self) -> Result<Arc<View>, SqlError> {
        self.client.snapshot().await.or_else(|error| self.client.known_view().ok_or_else(|| client_error(error)))
    }

    /// Returns a database's definition if it exists and the role may connect to it, by the last known catalog.
    pub fn database_open_to(&self, name: &str, role: RoleId) -> Option<Arc<DatabaseDef>> {
        let catalog = self.known_catalog();
        let database = catalog.database_named(name)?.clone();
        catalog.allows(&RequiredPrivilege { role, on: RightsTarget::Database(database.id), any_of: Rights::CONNECT }).then_some(database)
    }

    /// Returns the group of compute nodes that a client asks for, in its startup options or through the settings of its role or database.
    pub fn chosen_group(&self, options: &SessionOptions) -> Result<Option<String>, SqlError> {
        let database = self.database(&options.database).ok();
        let settings = Settings::at_login(options, database.as_deref(), &self.known_catalog())?;
        Ok(Some(settings.get(GROUP)?).filter(|group| !group.is_empty()))
    }

    /// Sets the options that the server gives to all its sessions, for those without a client. Only the first call counts.
    pub fn set_background_options(&self, options: SessionOptions) {
        self.open_sessions.background.defaults.get_or_init(|| options);
    }

    /// Sets which statements the node logs and traces. Only the first call counts.
    pub fn set_sampling(&self, sampling: Sampling) {
        self.open_sessions.background.reporter.get_or_init(|| Arc::new(Reporter::new(sampling, self.client.clone())));
    }

    /// Creates the state with which a session logs and traces its statements.
    pub fn statement_events(&self) -> StatementEvents {
        let reporter = self.open_sessions.background.reporter.get().cloned();
        StatementEvents::new(reporter.unwrap_or_else(|| Arc::new(Reporter::new(Sampling::default(), self.client.clone()))))
    }

    /// Returns a future that completes when this node's session `pid` is next cancelled.
    pub fn cancellation(&self, pid: i32) -> BoxFuture<'static, ()> {
        match self.open_sessions.find(pid) {
            Some(session) => async move { session.cancels.notified().await }.boxed(),
            None => std::future::pending().boxed(),
        }
    }

    /// Checks readiness: storage answers a snapshot request, and this node has reported to the leader.
    pub fn ready(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        async move {
            self.client.snapshot().await.map_err(client_error)?;
            self.peers.has_reported().await;
            Ok(())
        }
        .boxed()
    }

    /// Keeps the page cache so many bytes below the memory that queries leave, for memory of the process that nothing counts.
    pub fn shrink_page_cache(&self, bytes: usize) {
        self.source.cache().make_up_for(bytes);
    }

    /// Returns the service through which other nodes send the tasks of their queries to this node.
    pub fn task_port(&self) -> TaskPort {
        TaskPort(self.tasks.clone())
    }

    /// Completes when no other node's query has a task here.
    pub fn tasks_ended(&self) -> BoxFuture<'_, ()> {
        self.tasks.has_no_guests().boxed()
    }

    /// Shuts the SQL engine down: stops building indexes, fails the remaining tasks of distributed queries, and flushes pending writes to
    /// the disk cache. Call it after the last session has ended.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            self.closing.trigger();
            self.tasks.stop();
            self.client.close_locks().await;
            self.source.cache().close().await;
        }
        .boxed()
    }
}
