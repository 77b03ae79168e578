//! What the server asks of the engine outside of sessions: logins, readiness and shutdown.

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
    /// The role of that name, for who wants to log in: as it is now, or, while storage does not answer, as it was last known.
    pub fn login<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Login, SqlError>> {
        async move { Ok(Login::new(name, &self.newest_view().await?.catalog.access)) }.boxed()
    }

    pub(crate) async fn newest_view(&self) -> Result<Arc<View>, SqlError> {
        self.client.snapshot().await.or_else(|error| self.client.known_view().ok_or_else(|| client_error(error)))
    }

    /// The group of compute nodes that a client chooses, by itself or by the settings of its role or database.
    pub fn chosen_group(&self, options: &SessionOptions) -> Result<Option<String>, SqlError> {
        let database = self.database(&options.database).ok();
        let settings = Settings::at_login(options, database.as_deref(), &self.known_catalog())?;
        Ok(Some(settings.get(GROUP)?).filter(|group| !group.is_empty()))
    }

    /// Completes at the next cancel of a session of this node.
    pub fn cancellation(&self, pid: i32) -> BoxFuture<'static, ()> {
        match self.open_sessions.find(pid) {
            Some(session) => async move { session.cancels.notified().await }.boxed(),
            None => std::future::pending().boxed(),
        }
    }

    /// Readiness: storage answers a snapshot request now, and the other nodes can know this one.
    pub fn ready(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        async move {
            self.client.snapshot().await.map_err(client_error)?;
            self.peers.has_reported().await;
            Ok(())
        }
        .boxed()
    }

    /// The service by which other nodes give this one tasks of their queries.
    pub fn task_port(&self) -> TaskPort {
        TaskPort(self.tasks.clone())
    }

    /// Completes when no other node's query has a task here.
    pub fn tasks_ended(&self) -> BoxFuture<'_, ()> {
        self.tasks.has_no_guests().boxed()
    }

    /// Fails the tasks that are left, and writes what is on its way to the disk cache. For after the last session has ended.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            self.tasks.stop();
            self.source.cache().close().await;
        }
        .boxed()
    }
}
