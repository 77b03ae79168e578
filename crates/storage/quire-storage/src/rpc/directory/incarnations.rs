//! Fences compute nodes that hang or are cut off.
//!
//! The log lists an incarnation for each compute node, and refuses a commit that names another. The leader expels the incarnation of a node
//! that is silent, and so does a proxy that has lost the node. A node that goes on gets a new incarnation with its next report, which does
//! not help the transactions of the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::MutexGuard;
use quire_kit::{Shutdown, clock, random};
use quire_log::Level;
use quire_proto::v1;
use quire_types::{Commit, Incarnation, LogEntry, Lsn, StreamRequest, TxnId, XidRequest};

use super::{DirectoryService, NODES_MAX, WAIT};
use crate::raft::Leadership;
use crate::replica::ProposeError;

/// The interval between checks for silent nodes. Checks are counted instead of time, so that a stalled leader does not blame the nodes.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The number of checks without a report, about 5 s, after which a node is expelled.
const SILENT_LOOKS_MAX: u32 = 50;
/// The number of checks after which a node is expelled that has never reported to this leader, and may still be looking for it.
const UNHEARD_LOOKS_MAX: u32 = 100;
/// The number of checks without any report after which the leader assumes that it is cut off itself, and stops counting.
const GAP_LOOKS_MAX: u32 = 20;
/// The interval at which a report checks whether a new log has reached its level.
const LEVEL_INTERVAL: Duration = Duration::from_millis(10);

/// What one leadership has heard of the incarnations that the log lists.
#[derive(Default)]
pub(super) struct Liveness {
    leadership: Option<Leadership>,
    listed: BTreeMap<Incarnation, Heard>,
    looks_since_report: u32,
}

#[derive(Default)]
struct Heard {
    /// The node's id and name, once it has reported.
    node: Option<(u64, String)>,
    silent_looks: u32,
    /// Whether the incarnation is to be expelled, whatever its node reports.
    is_given_up: bool,
}

impl Liveness {
    fn of_node(&mut self, id: u64) -> impl Iterator<Item = (&Incarnation, &mut Heard)> {
        self.listed.iter_mut().filter(move |(_, heard)| heard.node.as_ref().is_some_and(|(node, _)| *node == id))
    }

    fn hear(&mut self, incarnation: Incarnation, node: &v1::Peer) {
        let heard = self.listed.entry(incarnation).or_default();
        heard.node = Some((node.id, node.name.clone()));
        heard.silent_looks = 0;
    }

    /// Counts one check, and returns the incarnations to expel.
    fn look(&mut self, listed: &BTreeSet<Incarnation>) -> Vec<Incarnation> {
        self.listed.retain(|incarnation, _| listed.contains(incarnation));
        self.looks_since_report = self.looks_since_report.saturating_add(1);
        let mut lost = vec![];
        for incarnation in listed {
            let heard = self.listed.entry(*incarnation).or_default();
            if self.looks_since_report <= GAP_LOOKS_MAX {
                heard.silent_looks += 1;
            }
            let looks_max = if heard.node.is_some() { SILENT_LOOKS_MAX } else { UNHEARD_LOOKS_MAX };
            if !heard.is_given_up && heard.silent_looks > looks_max {
                heard.is_given_up = true;
                tracing::info!(node = heard.node.as_ref().map(|(_, name)| name), "a compute node is silent and is expelled");
            }
            if heard.is_given_up {
                lost.push(*incarnation);
            }
        }
        lost
    }
}

impl DirectoryService {
    /// Records a report as a sign of life. If the node `wants` an incarnation that the log lists and has none, it gets one.
    pub(super) async fn hear_incarnation(&self, node: &mut v1::Peer, wants: bool) -> Result<(), ProposeError> {
        let reported = Incarnation(node.incarnation);
        // A new log reaches its level within moments, and its first nodes are to be fenced from the start.
        let began = clock::now();
        while wants && !self.can_admit() && self.replica.view().lsn == Lsn(0) && clock::since(began) < WAIT {
            clock::sleep(LEVEL_INTERVAL).await;
        }
        let may_admit = wants && self.can_admit();
        let listed = self.replica.published().incarnations();
        {
            let mut liveness = self.liveness();
            liveness.looks_since_report = 0;
            // The reply with a new incarnation may have been lost.
            let given = liveness.of_node(node.id).map(|(incarnation, _)| *incarnation);
            let current = std::iter::once(reported).chain(given).find(|incarnation| listed.contains(incarnation));
            if let Some(current) = current {
                liveness.hear(current, node);
                node.incarnation = current.0;
                return Ok(());
            }
        }
        if may_admit && listed.len() < NODES_MAX {
            let incarnation = Incarnation(random::u64().max(1));
            self.replica.propose_admit(incarnation).await?;
            self.liveness().hear(incarnation, node);
            node.incarnation = incarnation.0;
        }
        Ok(())
    }

    /// Has the node with this id expelled soon, because it has stopped or hangs. Returns its name, if it has reported.
    pub(crate) fn give_up(&self, id: u64) -> Option<String> {
        for (_, heard) in self.liveness().of_node(id) {
            heard.is_given_up = true;
        }
        self.directory.lock().nodes.get(&id).map(|(node, _)| node.name.clone())
    }

    /// Has the log expel incarnations, and then takes their nodes off the list, by which proxies learn of the loss.
    pub(super) async fn fence(&self, incarnations: Vec<Incarnation>) -> Result<(), ProposeError> {
        self.replica.propose_fence(incarnations.clone()).await?;
        let mut directory = self.directory.lock();
        directory.nodes.retain(|_, (node, _)| !incarnations.contains(&Incarnation(node.incarnation)));
        incarnations.iter().for_each(|incarnation| directory.expelled.push_front(incarnation.0));
        directory.expelled.truncate(NODES_MAX);
        self.changed.notify_waiters();
        Ok(())
    }

    /// Expels silent nodes while this node leads, until `shutdown`.
    pub(crate) async fn expel_silent_nodes(&self, shutdown: Shutdown) {
        while clock::timeout(LOOK_INTERVAL, shutdown.triggered()).await.is_err() {
            let lost = self.look();
            if !lost.is_empty()
                && let Err(error) = self.fence(lost).await
            {
                tracing::debug!(%error, "the log has not expelled silent compute nodes yet");
            }
            if let Err(error) = Box::pin(self.abort_lost_xids()).await {
                tracing::debug!(%error, "the transaction ids of a lost compute node have not ended yet");
            }
        }
    }

    /// Aborts the transaction ids whose nodes the log no longer lists, also after a restore or a promotion.
    async fn abort_lost_xids(&self) -> Result<(), ProposeError> {
        let view = self.replica.view();
        if view.xids.open.is_empty() || !self.replica.leads_primary() {
            return Ok(());
        }
        // The list is read after the view, so it has every node that has opened one of these ids and is not expelled.
        let listed = self.replica.published().incarnations();
        let lost: Vec<_> = view.xids.open.iter().filter(|(_, node)| !listed.contains(node)).map(|(xid, _)| *xid).collect();
        for xid in lost {
            let stream = StreamRequest { xid: XidRequest::Abort(xid), ..StreamRequest::default() };
            self.replica.propose(LogEntry::Commit(Commit::of_stream(TxnId(random::u128()), view.lsn, None, stream))).await?;
        }
        Ok(())
    }

    fn look(&self) -> Vec<Incarnation> {
        let mut liveness = self.liveness();
        if liveness.leadership.is_some() { liveness.look(&self.replica.published().incarnations()) } else { vec![] }
    }

    fn can_admit(&self) -> bool {
        self.replica.leadership().is_some() && self.replica.published().agreed().level() >= Level::ELEVENTH
    }

    /// Locks what this leadership has heard, after dropping what an earlier one has.
    fn liveness(&self) -> MutexGuard<'_, Liveness> {
        let leadership = self.replica.leadership();
        let mut liveness = self.liveness.lock();
        if liveness.leadership != leadership {
            *liveness = Liveness { leadership, ..Liveness::default() };
        }
        liveness
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_expelled_unless_all_are_silent() {
        let listed = BTreeSet::from([1, 2, 3].map(Incarnation));
        let mut liveness = Liveness::default();
        liveness.hear(Incarnation(2), &v1::Peer::default());
        assert!((0..1000).all(|_| liveness.look(&listed).is_empty()));

        let mut look_beside_a_report = || {
            liveness.looks_since_report = 0;
            liveness.hear(Incarnation(1), &v1::Peer::default());
            liveness.look(&listed)
        };
        let lost: Vec<_> = (GAP_LOOKS_MAX..=UNHEARD_LOOKS_MAX).map(|_| look_beside_a_report()).collect();
        let due = (SILENT_LOOKS_MAX - GAP_LOOKS_MAX) as usize;
        assert!(lost[due - 1].is_empty());
        assert_eq!(lost[due], [Incarnation(2)]);
        assert_eq!(lost.last(), Some(&vec![Incarnation(2), Incarnation(3)]));
    }
}
