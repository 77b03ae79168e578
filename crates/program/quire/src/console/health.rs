//! What the console says about storage. It needs no SQL and no quorum, so that it is true in an outage too.

use std::time::Duration;

use quire_client::{MemberStatus, NodeStatus};
use serde_json::{Value, json};

/// How long storage may take to answer. Pages ask a second after each answer, so they show an outage within five seconds.
pub(super) const DEADLINE: Duration = Duration::from_millis(1500);

/// Describes storage, given whether it has confirmed a snapshot, and the status of each storage node that has answered.
pub(super) fn describe(is_available: bool, answers: &[NodeStatus]) -> Value {
    let newest = answers.iter().max_by_key(|answer| (answer.term.0, answer.last_log_index));
    let members = newest.map(|answer| answer.members.as_slice()).unwrap_or_default();
    let is_up = |member: &MemberStatus| answers.iter().any(|answer| answer.node_id == member.node_id);
    let voters: Vec<bool> = members.iter().filter(|member| member.role != "learner").map(is_up).collect();
    let nodes: Vec<Value> = members.iter().map(|member| json!({ "node_id": member.node_id.0, "is_up": is_up(member) })).collect();
    json!({ "state": state(is_available, &voters), "nodes": nodes })
}

/// Names the state of storage. `voters` says for each voting member whether it answers.
fn state(is_available: bool, voters: &[bool]) -> &'static str {
    let up = voters.iter().filter(|is_up| **is_up).count();
    if is_available {
        "available"
    } else if 2 * up > voters.len() {
        "no answer"
    } else {
        "no quorum"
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
