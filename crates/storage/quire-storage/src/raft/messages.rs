//! The two messages whose form between nodes differs from openraft's types.
//!
//! The names of their variants and fields are the MessagePack of feature level 1, and must not change.

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use quire_proto::Malformed;
use serde::{Deserialize, Serialize};

use super::Group;

/// A follower's answer to a Raft append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    /// All entries are flushed.
    Success,
    /// The entries up to this one are flushed.
    PartialSuccess(Option<LogIdOf<Group>>),
    /// The follower's log lacks the entry before the request's first.
    Conflict,
    /// The follower has seen a higher vote.
    HigherVote(VoteOf<Group>),
}

impl From<AppendResult<Group>> for AppendAnswer {
    /// Converts the result of `Raft::append_entries`, which takes all entries or none.
    fn from(result: AppendResult<Group>) -> AppendAnswer {
        match result {
            Ok(_) => AppendAnswer::Success,
            Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(vote),
        }
    }
}

impl AppendAnswer {
    /// Returns what this answer to `request` means to the leader. A conflict has no hint, so the leader searches for the last common entry.
    pub(super) fn into_result(self, request: &AppendEntriesRequest<Group>) -> Result<AppendResult<Group>, Malformed> {
        Ok(match self {
            AppendAnswer::Success => Ok(request.last_log_id()),
            AppendAnswer::PartialSuccess(through) => Ok(through),
            AppendAnswer::Conflict => {
                let log_id = request.prev_log_id.ok_or(Malformed("raft_appended.conflict"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A candidate's request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: VoteOf<Group>,
    pub(crate) last_log_id: Option<LogIdOf<Group>>,
    /// Whether a leader has named the candidate as its successor.
    #[serde(default)]
    pub(crate) leadership_transfer: bool,
}

impl From<VoteRequest<Group>> for Candidacy {
    fn from(request: VoteRequest<Group>) -> Candidacy {
        Candidacy { vote: request.vote, last_log_id: request.last_log_id, leadership_transfer: request.leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// Returns the request for a voter whose present vote is `own`. openraft sets its lease aside only for a transfer that names that vote.
    pub(crate) fn into_request(self, own: VoteOf<Group>) -> VoteRequest<Group> {
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from: self.leadership_transfer.then_some(own) }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use openraft::entry::RaftEntry;
    use openraft::testing::log_id;
    use openraft::type_config::alias::EntryOf;

    use super::*;
    use crate::raft::codec::{from_message_pack, to_message_pack};

    #[test]
    fn messages_have_the_form_of_the_first_level() {
        assert_eq!(to_message_pack(&AppendAnswer::Success).unwrap(), b"\xa7Success".as_slice());
        assert_eq!(to_message_pack(&AppendAnswer::Conflict).unwrap(), b"\xa8Conflict".as_slice());
        assert_eq!(to_message_pack(&AppendAnswer::PartialSuccess(None)).unwrap(), b"\x81\xaePartialSuccess\xc0".as_slice());
        let vote = VoteOf::<Group>::new(7, 2);
        let vote_bytes = b"\x82\xa9leader_id\x82\xa4term\x07\xa7node_id\x02\xa9committed\xc2".as_slice();
        assert_eq!(to_message_pack(&AppendAnswer::HigherVote(vote)).unwrap(), [b"\x81\xaaHigherVote".as_slice(), vote_bytes].concat());
        let bytes = [b"\x83\xa4vote".as_slice(), vote_bytes, b"\xablast_log_id\xc0\xb3leadership_transfer\xc3".as_slice()].concat();
        let candidacy = Candidacy { vote, last_log_id: None, leadership_transfer: true };
        assert_eq!(to_message_pack(&candidacy).unwrap(), bytes);
        assert_eq!(from_message_pack::<Candidacy>(&bytes).unwrap(), candidacy);
    }

    #[test]
    fn an_answer_refers_to_the_entries_of_its_request() {
        let at = |index| log_id::<Group>(1, 1, index);
        let vote = VoteOf::<Group>::new_committed(1, 1);
        let mut request = AppendEntriesRequest::<Group> { vote, prev_log_id: Some(at(4)), entries: vec![], leader_commit: None };
        assert_eq!(AppendAnswer::Success.into_result(&request).unwrap(), Ok(Some(at(4))));
        request.entries.push(EntryOf::<Group>::new_blank(at(5)));
        assert_eq!(AppendAnswer::Success.into_result(&request).unwrap(), Ok(Some(at(5))));
        assert_eq!(AppendAnswer::Conflict.into_result(&request).unwrap(), Err(AppendError::Conflict { log_id: at(4), hint: None }));
        request.prev_log_id = None;
        assert!(AppendAnswer::Conflict.into_result(&request).is_err(), "nothing conflicts with the start of the log");
    }

    #[test]
    fn only_a_transfer_sets_the_lease_aside() {
        let own = VoteOf::<Group>::new_committed(6, 1);
        for leadership_transfer in [false, true] {
            let candidacy = Candidacy { vote: VoteOf::<Group>::new(7, 2), last_log_id: None, leadership_transfer };
            let request = candidacy.into_request(own);
            assert_eq!(request.leadership_transfer_from, leadership_transfer.then_some(own));
            assert_eq!(Candidacy::from(request), candidacy);
        }
    }
}
