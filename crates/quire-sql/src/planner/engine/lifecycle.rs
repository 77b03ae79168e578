//! The engine's interface to the server outside of sessions: logins, readiness and shutdown.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::View;
use quire_distributed::TaskPort;
use quire_settings::options::{Login, SessionOptions};
use quire_settings::settings::{GROUP, Settings};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::engine::Engine;

impl Engine {
    /// Looks up the role that a client wants to log in as. Uses the last known catalog if storage does not answer.
    pub fn login<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Login, SqlError>> {
        async move { Ok(Login::new(name, &self.newest_view().await?.catalog.access)) }.boxed()
    }

    pub(crate) async fn newest_view(&self) -> Result<Arc<View>, SqlError> {
        self.client.snapshot().await.or_else(|error| self.client.known_view().ok_or_else(|| client_error(error)))
    }

    /// Returns the group of compute nodes that a client asks for, in its startup options or through the settings of its role or database.
    pub fn chosen_group(&self, options: &SessionOptions) -> Result<Option<String>, SqlError> {
        let database = self.database(&options.database).ok();
        let settings = Settings::at_login(options, database.as_deref(), &self.known_catalog())?;
        Ok(Some(settings.get(GROUP)?).filter(|group| !group.is_empty()))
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
