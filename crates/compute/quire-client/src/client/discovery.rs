//! The client's calls that connect to the storage group ahead of need, and that follow its members and its leader.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quire_kit::clock;

use crate::client::StorageClient;
use crate::group::nodes::ask;
use crate::leader_link::leader_watch::LeaderWatches;

/// The interval between polls of the group's membership. A client loses the group if all nodes that it knows leave between two polls.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

impl StorageClient {
    /// Opens the connections over which pages are read from storage nodes, so that the first query need not. A node that does not answer
    /// now is connected when it is needed.
    pub fn connect_for_pages(&self) -> impl Future<Output = ()> + Send + 'static {
        let questions: Vec<_> = self.inner.nodes.configured().iter().filter_map(|node| node.members_bulk().ok()).map(ask).collect();
        async move {
            join_all(questions).await;
        }
    }

    /// Returns a future that polls the storage group's membership, and listens to each member for news of the leader, for as long as the
    /// client exists.
    pub fn follow_members(&self) -> impl Future<Output = ()> + Send + 'static {
        // A transaction's locks outlive the client's handles, and still need news of the leader.
        let link = Arc::downgrade(&self.inner.link);
        async move {
            let mut watches = LeaderWatches::default();
            while let Some(link) = link.upgrade() {
                watches.cover(&link);
                link.leader.nodes().look().await;
                watches.cover(&link);
                drop(link);
                clock::sleep(LOOK_INTERVAL).await;
            }
        }
    }
}
