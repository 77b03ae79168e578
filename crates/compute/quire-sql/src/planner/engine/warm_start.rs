//! The engine's part in warm starts, which quire-table's `warm_start` carries out.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::threads;
use quire_node::open_sessions::State;
use quire_table::warm_start::{self, IsBusy};

use crate::planner::engine::Engine;

impl Engine {
    /// Loads the hot pages of this node's group for at most `time_max`, and then lists the node's own until the future is dropped.
    pub fn keep_warm(&self, time_max: Duration) -> BoxFuture<'_, ()> {
        let sessions = self.open_sessions.clone();
        let is_busy: IsBusy = Box::new(move || {
            let all = sessions.all();
            all.iter().any(|session| !session.is_background && !session.is_replication && matches!(session.doing().state, State::Active))
        });
        let source = self.source.clone();
        let peers = self.peers.clone();
        let work = async move {
            warm_start::warm_up(source.clone(), peers.clone(), time_max, is_busy).boxed().await;
            warm_start::keep_listing(&source, &peers).boxed().await;
        };
        threads::spawn_on_workers("keep the node warm", work).boxed()
    }

    /// Leaves the list of this node's hot pages with the leader, for the group's next node.
    pub fn leave_hot_pages(&self) -> BoxFuture<'_, ()> {
        warm_start::leave_list(&self.source, &self.peers).map(drop).boxed()
    }
}
