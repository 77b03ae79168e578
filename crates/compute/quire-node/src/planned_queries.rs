//! The queries for which a node has lately cached plans. A new node of the group plans them before it gets sessions.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_client::Peers;
use serde::{Deserialize, Serialize};

use crate::cluster::{ClusterReply, ClusterRequest};
use crate::open_sessions::OpenSession;

const QUERIES_MAX: usize = 256;
/// The settings that are part of a cached plan's key and that applications or their drivers commonly change.
const SETTINGS: [&str; 5] = ["search_path", "timezone", "datestyle", "intervalstyle", "extra_float_digits"];

/// What a session must have in common with another one to share its plans.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct PlanningSession {
    pub database: String,
    pub user: String,
    pub settings: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannedText {
    pub session: PlanningSession,
    pub text: String,
    /// Whether the plan is valid for any literals.
    pub is_generic: bool,
}

/// A node's latest planned queries, the newest first.
#[derive(Default)]
pub struct PlannedQueries(Mutex<VecDeque<PlannedText>>);

impl PlannedQueries {
    /// Records that a plan has been cached for the running statement of a session.
    pub fn note(&self, session: &OpenSession, is_generic: bool) {
        let Some(text) = session.doing().whole_text().map(str::to_string) else { return };
        let settings = session.settings.lock();
        let values = SETTINGS.iter().flat_map(|name| settings.get(name).map(|value| (name.to_string(), value))).collect();
        drop(settings);
        let session = PlanningSession { database: session.database.clone(), user: session.user.clone(), settings: values };
        let query = PlannedText { session, text, is_generic };
        let mut queries = self.0.lock();
        queries.retain(|known| *known != query);
        queries.push_front(query);
        queries.truncate(QUERIES_MAX);
    }

    pub(crate) fn all(&self) -> Vec<PlannedText> {
        self.0.lock().iter().cloned().collect()
    }
}

/// Returns the planned queries of the first warm node of this node's group that has any.
pub async fn of_group(peers: &Peers) -> Vec<PlannedText> {
    let (own, nodes) = (peers.own(), peers.all().await);
    let question = Bytes::from(serde_json::to_vec(&ClusterRequest::PlannedQueries).expect("a question is plain data"));
    for peer in nodes.iter().filter(|peer| peer.id != own.id && peer.group == own.group && !peer.is_warming) {
        let reply = peers.ask(peer, question.clone()).await;
        match reply.and_then(|reply| serde_json::from_slice::<ClusterReply>(&reply).map_err(|error| error.to_string())) {
            Ok(reply) if reply.planned_queries.is_empty() => {}
            Ok(reply) => return reply.planned_queries,
            Err(reason) => tracing::debug!(node = peer.name, reason, "a node has not sent its planned queries"),
        }
    }
    vec![]
}
