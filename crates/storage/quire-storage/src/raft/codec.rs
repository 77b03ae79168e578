//! The byte encoding of Raft's stored records and messages.
//!
//! From level 2 on it is the byte 1 followed by a message of `proto/envelope.proto`. At level 1 it is openraft's own types and those of
//! [`messages`](super::messages) as MessagePack with named fields, which earlier versions understand and every version reads. The first
//! byte distinguishes the two: MessagePack's is 128 or more.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quire_log::Level;
use quire_proto::Malformed;
use serde::Serialize;
use serde::de::DeserializeOwned;

const ENVELOPE: u8 = 1;
const MESSAGE_PACK_FIRST: u8 = 128;

/// The encoding of a Raft record or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RaftEncoding {
    /// openraft's own types as MessagePack, used at feature level 1.
    MessagePack,
    /// Quire's protobuf messages, used for Raft from feature level 2 on.
    Envelope,
}

impl RaftEncoding {
    /// Returns the Raft encoding that all nodes of a group at this feature level can read.
    pub(crate) fn at(level: Level) -> RaftEncoding {
        if level >= Level::SECOND { RaftEncoding::Envelope } else { RaftEncoding::MessagePack }
    }

    pub(crate) fn of(bytes: &[u8]) -> Result<RaftEncoding, io::Error> {
        match bytes.first().copied() {
            Some(ENVELOPE) => Ok(RaftEncoding::Envelope),
            Some(MESSAGE_PACK_FIRST..) => Ok(RaftEncoding::MessagePack),
            Some(other) => Err(invalid(format!("it is in form {other}, which only a later version of Quire reads"))),
            None => Err(invalid("it is empty")),
        }
    }
}

/// A Raft type that converts to and from one of Quire's protobuf messages.
pub(crate) trait ProtobufCodec: Serialize + DeserializeOwned {
    type Message: Message + Default;

    fn to_message(&self) -> Self::Message;

    fn from_message(message: Self::Message) -> Result<Self, Malformed>;
}

pub(crate) fn encode<T: ProtobufCodec>(form: RaftEncoding, value: &T) -> Result<Bytes, io::Error> {
    match form {
        RaftEncoding::MessagePack => to_message_pack(value),
        RaftEncoding::Envelope => {
            let message = value.to_message();
            let mut bytes = BytesMut::with_capacity(1 + message.encoded_len());
            bytes.put_u8(ENVELOPE);
            message.encode(&mut bytes).map_err(io::Error::other)?;
            Ok(bytes.freeze())
        }
    }
}

/// Decodes a Raft record or message in either encoding. Large fields share the input buffer.
pub(crate) fn decode<T: ProtobufCodec>(bytes: &Bytes) -> Result<T, io::Error> {
    match RaftEncoding::of(bytes)? {
        RaftEncoding::MessagePack => from_message_pack(bytes),
        RaftEncoding::Envelope => T::from_message(T::Message::decode(bytes.slice(1..)).map_err(invalid)?).map_err(invalid),
    }
}

pub(crate) fn to_message_pack<T: Serialize>(value: &T) -> Result<Bytes, io::Error> {
    rmp_serde::to_vec_named(value).map(Bytes::from).map_err(io::Error::other)
}

pub(crate) fn from_message_pack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, io::Error> {
    rmp_serde::from_slice(bytes).map_err(invalid)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::{BTreeMap, BTreeSet};
    use std::fmt::Debug;

    use openraft::entry::EntryPayload;
    use openraft::impls::leader_id_adv::LeaderId;
    use openraft::raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
    };
    use openraft::storage::SnapshotMeta;
    use openraft::type_config::alias::{EntryOf, LogIdOf, StoredMembershipOf, VoteOf};
    use openraft::{Entry, LogId, Membership, Vote};
    use quire_types::{LogTime, Lsn};

    use super::*;
    use crate::raft::messages::{AppendAnswer, Candidacy};
    use crate::raft::node_address::NodeAddress;
    use crate::raft::{Group, Horizon, Proposal};

    fn check<T: ProtobufCodec + Debug>(value: T) {
        for form in [RaftEncoding::MessagePack, RaftEncoding::Envelope] {
            let bytes = encode(form, &value).unwrap();
            assert_eq!(RaftEncoding::of(&bytes).unwrap(), form);
            assert_eq!(format!("{:?}", decode::<T>(&bytes).unwrap()), format!("{value:?}"));
        }
    }

    fn id(index: u64) -> LogIdOf<Group> {
        LogId { leader_id: LeaderId { term: 7, node_id: 2 }, index }
    }

    fn members() -> Membership<u64, NodeAddress> {
        let nodes: BTreeMap<u64, NodeAddress> = (1..=4).map(|id| (id, NodeAddress::new(format!("host:{id}")))).collect();
        Membership::new(vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2])], nodes).unwrap()
    }

    #[test]
    fn what_raft_keeps_and_sends_comes_back_in_either_form() {
        let vote: VoteOf<Group> = Vote { leader_id: LeaderId { term: 7, node_id: 0 }, committed: true };
        let entry = |index, payload| -> EntryOf<Group> { Entry { log_id: id(index), payload } };
        let normal = |index, proposal| entry(index, EntryPayload::Normal(proposal));
        let parts = || vec![Bytes::from_static(b"some"), Bytes::new()];
        let entries = vec![
            entry(0, EntryPayload::Blank),
            entry(1, EntryPayload::Membership(members())),
            normal(2, Proposal::Entries(parts())),
            normal(3, Proposal::Name("name".into())),
            normal(4, Proposal::Timed { at: LogTime(0), entries: parts() }),
            normal(5, Proposal::Raise { to: 2, version: "1.2.3".into() }),
            normal(6, Proposal::Archived { through: Lsn(77), gap: true }),
            normal(7, Proposal::Horizon(Horizon { lsn: Lsn(70), at: LogTime(5) })),
            normal(8, Proposal::SetTime(LogTime(4))),
            normal(9, Proposal::Follow("name".into())),
            normal(10, Proposal::Replayed(parts())),
            normal(11, Proposal::Staged { first: 3, records: parts() }),
            normal(12, Proposal::Rebase(crate::raft::Rebase { lsn: Lsn(9), at: LogTime(5), records: 4 })),
            normal(13, Proposal::Demote),
            normal(14, Proposal::Promote),
        ];
        entries.iter().cloned().for_each(check::<EntryOf<Group>>);
        check(vote);
        check(id(0));
        check(AppendEntriesRequest::<Group> { vote, prev_log_id: None, entries, leader_commit: Some(id(3)) });
        for answer in [
            AppendAnswer::Success,
            AppendAnswer::PartialSuccess(None),
            AppendAnswer::PartialSuccess(Some(id(9))),
            AppendAnswer::Conflict,
            AppendAnswer::HigherVote(vote),
        ] {
            check(answer);
        }
        check(Candidacy { vote, last_log_id: Some(id(1)), leadership_transfer: true });
        check(VoteResponse::<Group>::new(vote, None, true));
        check(TransferLeaderRequest::<Group>::new(vote, 3, Some(id(4))));
        check::<TransferLeaderResponse<Group>>(Ok(()));
        check::<TransferLeaderResponse<Group>>(Err(TransferLeaderError::VoteChanged { expected: vote, actual: vote }));
        check::<TransferLeaderResponse<Group>>(Err(TransferLeaderError::LogNotFlushed { expected: Some(id(1)), actual: None }));
        check(SnapshotResponse::<Group>::new(vote));
        for last_membership in [StoredMembershipOf::<Group>::default(), StoredMembershipOf::<Group>::new(Some(id(1)), members())] {
            check((vote, SnapshotMeta { last_log_id: Some(id(8)), last_membership }));
        }
    }

    /// Checks that a Raft entry decodes from, and encodes to, the exact bytes that versions before feature levels wrote.
    #[test]
    fn a_record_of_the_first_version_is_read() {
        let old = b"\x82\xa6log_id\x82\xa9leader_id\x82\xa4term\x07\xa7node_id\x02\xa5index\x05\xa7payload\x81\xa6Normal\x81\xa7Entries\x91\xc4\x02hi";
        let expected: EntryOf<Group> =
            Entry { log_id: id(5), payload: EntryPayload::Normal(Proposal::Entries(vec![Bytes::from_static(b"hi")])) };
        assert_eq!(decode::<EntryOf<Group>>(&Bytes::from_static(old)).unwrap(), expected);
        assert_eq!(encode(RaftEncoding::MessagePack, &expected).unwrap(), old.as_slice());
    }

    #[test]
    fn an_address_has_the_form_of_the_first_version() {
        assert_eq!(to_message_pack(&NodeAddress::new("a:1")).unwrap(), b"\x81\xa4addr\xa3a:1".as_slice());
    }

    #[test]
    fn a_form_of_a_later_version_says_so() {
        let error = decode::<LogIdOf<Group>>(&Bytes::from_static(&[2, 1, 1])).unwrap_err().to_string();
        assert!(error.contains("later version"), "{error}");
        assert!(decode::<LogIdOf<Group>>(&Bytes::new()).is_err());
        assert!(decode::<EntryOf<Group>>(&Bytes::from_static(&[1])).is_err(), "an entry says what it is");
    }
}
