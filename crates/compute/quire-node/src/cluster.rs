//! What compute nodes and proxies ask each other about sessions and statements, and what they answer.
//!
//! Questions and answers travel as JSON between versions of Quire: a new field needs a default, and a new question may get an error.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use quire_client::Peer;
use quire_settings::options::Encryption;
use quire_types::counters::Subject;
use quire_types::{Access, DatabaseId, RoleId, TxnId};
use serde::{Deserialize, Serialize};

use crate::freshness::Freshness;
use crate::open_sessions::{OpenSession, OpenSessions};
use crate::planned_queries::PlannedText;
use crate::profiles::Profile;
use crate::statement_totals::Total;

/// A request between nodes about sessions or statements. The sending node has checked the privileges of the requesting role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ClusterRequest {
    /// Lists all sessions, or the session with this pid.
    Sessions(Option<i32>),
    /// Cancels the statement of the session with this pid, for `pg_cancel_backend`.
    Cancel(i32),
    /// Terminates the session with this pid, for `pg_terminate_backend`.
    Terminate(i32),
    /// A client's cancel request: a pid and its secret.
    CancelRequest(i32, Vec<u8>),
    Totals,
    /// Resets the statement statistics of a database, role and normalized statement, for `pg_stat_statements_reset`.
    ResetTotals(Option<DatabaseId>, Option<RoleId>, Option<i64>),
    Profiles,
    /// Lists the materialized views that the node keeps fresh.
    Freshness,
    /// Lists the pids of the clients' sessions in a database. A proxy also lists those that it relays, which may be between two nodes.
    Users(String),
    /// Terminates all sessions in a database, for DROP DATABASE … WITH (FORCE).
    TerminateUsers(String),
    /// Asks whether a transaction whose client knows its id is open on the node.
    HasTransaction(TxnId),
    /// Lists the queries for which the node has lately cached plans.
    PlannedQueries,
    /// Drops what the node has counted for these subjects and not yet sent to the leader, before they are reset there.
    ForgetCounts(Vec<Subject>),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterReply {
    pub sessions: Vec<SessionSnapshot>,
    pub totals: Vec<Total>,
    pub profiles: Vec<Profile>,
    pub freshness: Vec<Freshness>,
    pub users: BTreeSet<i32>,
    pub has_transaction: bool,
    pub planned_queries: Vec<PlannedText>,
}

/// A snapshot of a session's activity. Times are microseconds since 1970.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionSnapshot {
    pub pid: i32,
    pub node: String,
    pub group: String,
    /// The id of the role that has logged in. Read it through [`SessionSnapshot::role`].
    role: Option<RoleId>,
    /// The name that the session's role had at login.
    pub user: String,
    pub database: String,
    pub application: String,
    pub client: Option<SocketAddr>,
    pub encryption: Option<Encryption>,
    pub proxy: Option<String>,
    pub pinned_by: Option<String>,
    pub is_replication: bool,
    /// The roles that the session's temporary objects depend on.
    pub temporary_roles: Vec<RoleId>,
    pub began: i64,
    pub transaction_began: Option<i64>,
    pub statement_began: Option<i64>,
    pub state: String,
    pub state_since: i64,
    /// The `wait_event_type` and `wait_event` of a waiting session.
    pub wait: Option<(String, String)>,
    pub text: String,
}

impl SessionSnapshot {
    /// Returns the role that has logged in. A node of an earlier version sends only its name, so this is `None` if no role has that name
    /// now.
    pub fn role(&self, access: &Access) -> Option<RoleId> {
        self.role.or_else(|| Some(access.role_named(&self.user)?.id))
    }

    fn of(session: &OpenSession, node: &str) -> SessionSnapshot {
        let doing = session.doing();
        SessionSnapshot {
            pid: session.pid,
            node: node.to_string(),
            group: session.group.clone(),
            role: session.role,
            user: session.user.clone(),
            database: session.database.clone(),
            application: session.application(),
            client: session.client,
            encryption: session.encryption.clone(),
            proxy: session.proxy.clone(),
            pinned_by: session.pinned_by().map(str::to_string),
            is_replication: session.is_replication,
            temporary_roles: session.temporary_roles.lock().clone(),
            began: session.began,
            transaction_began: doing.transaction_began,
            statement_began: doing.statement_began,
            state: doing.state.name().to_string(),
            state_since: doing.since,
            wait: session.wait().map(|wait| wait.names()).map(|(kind, event)| (kind.to_string(), event.to_string())),
            text: doing.text().to_string(),
        }
    }
}

impl OpenSessions {
    /// Executes a request about sessions or statements on this node.
    pub fn answer(&self, question: &ClusterRequest) -> ClusterReply {
        let mut answer = ClusterReply::default();
        match question {
            ClusterRequest::Sessions(pid) => {
                let sessions = pid.map_or_else(|| self.all(), |pid| self.find(pid).into_iter().collect());
                answer.sessions =
                    sessions.iter().filter(|session| !session.is_monitor).map(|session| SessionSnapshot::of(session, &self.node)).collect();
            }
            ClusterRequest::Cancel(pid) => self.find(*pid).iter().for_each(|session| session.cancel()),
            ClusterRequest::Terminate(pid) => {
                self.relayed.lock().get(pid).into_iter().for_each(|(_, terminate)| terminate.trigger());
                self.find(*pid).iter().for_each(|session| session.end());
            }
            ClusterRequest::CancelRequest(pid, secret) => {
                self.find(*pid).iter().filter(|session| session.has_secret(secret)).for_each(|session| session.cancel());
            }
            ClusterRequest::Totals => answer.totals = self.statements.all(),
            ClusterRequest::ResetTotals(database, role, shape) => self.statements.reset(*database, *role, *shape),
            ClusterRequest::Profiles => answer.profiles = self.profiles.all(),
            ClusterRequest::Freshness => answer.freshness = self.freshness.lock().values().cloned().collect(),
            ClusterRequest::Users(database) => {
                let is_user = |session: &&Arc<OpenSession>| {
                    session.database == *database && !session.is_background && !session.is_monitor && !session.is_spare()
                };
                answer.users.extend(self.all().iter().filter(is_user).map(|session| session.pid));
                answer.users.extend(self.relayed.lock().iter().filter(|(_, (of, _))| of == database).map(|(pid, _)| *pid));
            }
            ClusterRequest::TerminateUsers(database) => {
                self.relayed.lock().values().filter(|(of, _)| of == database).for_each(|(_, terminate)| terminate.trigger());
                self.all().iter().filter(|session| session.database == *database).for_each(|session| session.end());
            }
            ClusterRequest::HasTransaction(id) => answer.has_transaction = self.shown_transactions.lock().contains(id),
            ClusterRequest::PlannedQueries => answer.planned_queries = self.planned_queries.all(),
            ClusterRequest::ForgetCounts(subjects) => self.forget_counts(subjects),
        }
        answer
    }

    /// Sends a request to all nodes, including this one, and merges their answers. `warn` gets a message for each node that does not
    /// answer.
    pub async fn ask_all(&self, question: &ClusterRequest, warn: impl Fn(String)) -> ClusterReply {
        let mut all = self.answer(question);
        let Some(peers) = &self.peers else { return all };
        let (own, nodes) = (peers.own().id, peers.all().await);
        let asked = Bytes::from(serde_json::to_vec(question).expect("a question is plain data"));
        let others: Vec<Peer> = nodes.iter().filter(|peer| peer.id != own).cloned().collect();
        let mut asks = vec![];
        for peer in &others {
            asks.push(Box::pin(peers.ask(peer, asked.clone())));
        }
        for (peer, answer) in others.iter().zip(join_all(asks).await) {
            match answer.and_then(|answer| serde_json::from_slice::<ClusterReply>(&answer).map_err(|error| error.to_string())) {
                Ok(answer) => {
                    all.sessions.extend(answer.sessions);
                    all.totals.extend(answer.totals);
                    all.profiles.extend(answer.profiles);
                    all.freshness.extend(answer.freshness);
                    all.users.extend(answer.users);
                    all.has_transaction |= answer.has_transaction;
                }
                // It has stopped since its last report.
                Err(_) if peer.is_draining => {}
                Err(reason) => warn(format!("node \"{}\" does not answer: {reason}", peer.name)),
            }
        }
        // A session that is moving is on two nodes for a moment.
        all.sessions.sort_by_key(|session| session.state_since);
        all.sessions = all.sessions.into_iter().map(|session| (session.pid, session)).collect::<BTreeMap<_, _>>().into_values().collect();
        all
    }
}
