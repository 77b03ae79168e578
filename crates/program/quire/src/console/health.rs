//! What the console says about storage. It needs no SQL and no quorum, so that it is true in an outage too.
//!
//! Every role that can log in reads it, so it has no addresses and no error texts, which may name hosts and buckets.

use std::time::Duration;

use quire_client::{MemberStatus, NodeStatus, PageServerStatus};
use serde_json::{Value, json};

/// How long storage may take to answer. Pages ask a second after each answer, so they show an outage within five seconds.
pub(super) const DEADLINE: Duration = Duration::from_millis(1500);

pub(super) const AVAILABLE: &str = "available";
pub(super) const NO_QUORUM: &str = "no quorum";

/// Describes storage, given whether it has confirmed a snapshot, and the status of each storage node that has answered.
pub(super) fn describe(is_available: bool, answers: &[NodeStatus]) -> Value {
    let newest = newest(answers);
    let nodes: Vec<Value> = members(answers).iter().map(|member| node(member, answers)).collect();
    let leader = leader(answers);
    let down_page_servers: Vec<Value> = leader.iter().flat_map(|leader| &leader.down_page_servers).map(page_server).collect();
    json!({
        "state": state_of(is_available, answers),
        "nodes": nodes,
        "tables_failing_to_seal": leader.map_or(0, |leader| leader.tables_failing_to_seal),
        "down_page_servers": down_page_servers,
        "is_standby": leader.or(newest).is_some_and(|status| status.standby.is_some()),
        "is_demoted": leader.or(newest).is_some_and(|status| status.is_demoted),
        "is_replay_stopped": leader.and_then(|leader| leader.standby.as_ref()).is_some_and(|standby| !standby.problem.is_empty()),
    })
}

fn newest(answers: &[NodeStatus]) -> Option<&NodeStatus> {
    answers.iter().max_by_key(|answer| (answer.term.0, answer.last_log_index))
}

/// Lists the members of the storage group, as the node with the newest log knows them.
pub(super) fn members(answers: &[NodeStatus]) -> &[MemberStatus] {
    newest(answers).map(|answer| answer.members.as_slice()).unwrap_or_default()
}

/// Returns the status of the node that claims to lead in the highest term.
pub(super) fn leader(answers: &[NodeStatus]) -> Option<&NodeStatus> {
    answers.iter().filter(|answer| answer.leader == Some(answer.node_id)).max_by_key(|answer| answer.term.0)
}

/// Names the state of storage, given the status of each storage node that has answered.
pub(super) fn state_of(is_available: bool, answers: &[NodeStatus]) -> &'static str {
    let is_up = |member: &MemberStatus| answers.iter().any(|answer| answer.node_id == member.node_id);
    let voters: Vec<bool> = members(answers).iter().filter(|member| member.role != "learner").map(is_up).collect();
    state(is_available, &voters)
}

/// Describes a storage node. The use of its disk is in whole percent, because a page is redrawn whenever the description changes.
fn node(member: &MemberStatus, answers: &[NodeStatus]) -> Value {
    let Some(status) = answers.iter().find(|answer| answer.node_id == member.node_id) else {
        return json!({ "node_id": member.node_id.0, "is_up": false });
    };
    let used_bytes = status.disk_total_bytes.saturating_sub(status.disk_free_bytes);
    json!({
        "node_id": member.node_id.0,
        "is_up": true,
        "is_store_down": status.store_outage.is_some(),
        "is_disk_full": status.is_disk_full,
        "disk_total_bytes": status.disk_total_bytes,
        "disk_used_percent": used_bytes.saturating_mul(100).checked_div(status.disk_total_bytes),
    })
}

fn page_server(server: &PageServerStatus) -> Value {
    json!({ "name": server.name, "version": server.version })
}

/// Names the state of storage. `voters` says for each voting member whether it answers.
fn state(is_available: bool, voters: &[bool]) -> &'static str {
    let up = voters.iter().filter(|is_up| **is_up).count();
    if is_available {
        AVAILABLE
    } else if 2 * up > voters.len() {
        "no answer"
    } else {
        NO_QUORUM
    }
}

#[cfg(test)]
mod tests {
    use super::state;

    #[test]
    fn a_quorum_is_lost_when_storage_is_unavailable_and_no_majority_answers() {
        assert_eq!(state(true, &[true, false, false]), "available", "only this node is cut off from the followers");
        assert_eq!(state(false, &[true, true, false]), "no answer");
        assert_eq!(state(false, &[true, false, false]), "no quorum");
        assert_eq!(state(false, &[true, false]), "no quorum");
        assert_eq!(state(false, &[]), "no quorum");
    }
}
