//! Starts a Raft log from a restored database, as if one entry had produced it. Raft's records are completed when the node knows its group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf, VoteOf};
use openraft::{LogId, Membership, Vote};
use quire_log::Level;
use quire_objects::Objects;
use quire_types::{LogTime, Lsn, NodeId, Term};

use super::codec::{RaftEncoding, decode, encode};
use super::log_store::{PURGED, VOTE};
use super::node_address::NodeAddress;
use super::rejoin_guard::MEMBER;
use super::state_machine::{APPLIED, Applied};
use super::{Group, Horizon};
use crate::StorageError;
use crate::archive::timelines::{self, Timeline};
use crate::store::{Family, OrderedStore, Write};

/// The `meta` key that marks a restored directory whose Raft records are not completed yet.
const RESTORED: &[u8] = b"restored";

/// Returns the Raft records with which a restored database starts its log, as if one entry had produced it. `before` is lower than any term
/// in which the log has a leader.
pub(crate) fn mark(log: &str, before: Term, lsn: Lsn, at: LogTime) -> Result<[Write; 2], std::io::Error> {
    // Use index 0 and no leader, so that an empty node is as valid a member as this one and no entry is missing.
    let last: LogIdOf<Group> = LogId { leader_id: LeaderId { term: before.0, node_id: 0 }, index: 0 };
    let applied = Applied {
        last: Some(last),
        log_name: Some(log.to_string()),
        level: Level::NEWEST,
        level_version: env!("CARGO_PKG_VERSION").to_string(),
        at,
        archived: lsn,
        gap: lsn,
        horizon: Horizon { lsn, at },
        ..Applied::default()
    };
    Ok([put(APPLIED, encode(RaftEncoding::Envelope, &applied)?), put(RESTORED, Bytes::from_static(b"1"))])
}

fn put(key: &[u8], value: Bytes) -> Write {
    Write::Put(Family::Meta, key.into(), value.into())
}

/// Completes Raft's records at the first start on a restored directory, as if the group's first entry had produced the database. No node
/// can send that entry, so an empty node receives a snapshot.
pub(crate) async fn begin(store: &dyn OrderedStore, objects: &Objects, peers: &BTreeMap<NodeId, String>) -> Result<(), StorageError> {
    let unusable = |error: std::io::Error| StorageError::Raft(format!("the restored database cannot be used: {error}"));
    let is_restored = store.get(Family::Meta, RESTORED).map_err(|error| unusable(error.into()))?.is_some();
    let Some(applied) = store.get(Family::Meta, APPLIED).map_err(|error| unusable(error.into()))?.filter(|_| is_restored) else {
        return Ok(());
    };
    let applied: Applied = decode(&applied).map_err(unusable)?;
    check_objects(objects, &applied).await?;
    complete(store, applied, peers).map_err(unusable)
}

/// Checks that the object store is the one that the directory was restored from, since no other has the segments.
async fn check_objects(objects: &Objects, applied: &Applied) -> Result<(), StorageError> {
    let log = applied.log_name.as_deref().unwrap_or_default();
    let timeline = Timeline::of(Term(applied.last.map_or(0, |last| last.leader_id.term)));
    match timelines::has(objects, log, timeline).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(StorageError::ObjectStore(format!(
            "the data directory was restored from another one than {}: give the same URL as to `quire restore`",
            objects.url()
        ))),
        Err(error) => Err(StorageError::ObjectStore(error.to_string())),
    }
}

fn complete(store: &dyn OrderedStore, applied: Applied, peers: &BTreeMap<NodeId, String>) -> Result<(), std::io::Error> {
    let Some(last) = applied.last else { return Err(std::io::Error::other("it says not how far it goes")) };
    let vote: VoteOf<Group> = Vote { leader_id: last.leader_id, committed: true };
    let nodes: BTreeMap<u64, NodeAddress> = peers.iter().map(|(id, address)| (id.0, NodeAddress::new(address))).collect();
    let members = Membership::new(vec![nodes.keys().copied().collect::<BTreeSet<_>>()], nodes);
    let members = members.map_err(|error| std::io::Error::other(error.to_string()))?;
    let applied = Applied { membership: StoredMembershipOf::<Group>::new(Some(last), members), ..applied };
    let form = RaftEncoding::Envelope;
    store.write(vec![
        put(APPLIED, encode(form, &applied)?),
        put(PURGED, encode(form, &last)?),
        put(VOTE, encode(form, &vote)?),
        put(MEMBER, Bytes::from_static(b"1")),
        Write::Delete(Family::Meta, RESTORED.into()),
    ])?;
    Ok(store.sync()?)
}
