//! Large entries are sent to the followers before they are appended, so that they hold up no other commit.
//!
//! An entry holds up every later one until a majority has it. So the bytes of a large one are brought to the other nodes first, over
//! connections of their own, while others' entries go on. Then the entry is proposed, and the message that appends it only names its bytes.
//!
//! Nothing rests on this: a node that does not have the bytes is sent the entry whole.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft::async_runtime::watch::{Watch as _, WatchReceiver, WatchSender};
use openraft::entry::EntryPayload;
use openraft::type_config::alias::EntryOf;
use parking_lot::Mutex;
use quire_kit::{clock, random, task};
use quire_proto::v1;
use quire_proto::v1::raft_client::RaftClient;
use tonic::Status;

use super::Group;
use super::cluster::{Cluster, GroupIdentity};
use super::peer_connections::PeerChannel;
use super::watch::{Sender, Watch};

/// The minimum size of a log entry that is sent to followers separately, before its Raft append. Smaller entries travel in the append
/// itself, which takes 17 ms on a link of 60 MB/s.
const BYTES_MIN: usize = 1 << 20;
/// The limit on the bytes that a leader or follower buffers for large log entries sent before their Raft appends: four of the largest
/// commits. Further entries travel in their appends.
const KEPT_BYTES_MAX: usize = 192 << 20;
/// How long a large log entry that was sent before its Raft append is buffered. A commit's client waits half as long.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// The size of one part of a large log entry that is sent before its Raft append. Parts go one at a time, so heartbeats wait behind at most
/// one: 9 ms at 60 MB/s.
const PART_BYTES: usize = 512 << 10;

/// Sends large entries to the followers ahead of their appends, and tracks which follower has which.
pub(crate) struct LargeEntrySender {
    cluster: Cluster,
    others: Mutex<BTreeMap<u64, RaftClient<PeerChannel>>>,
    sent: Mutex<Vec<Arc<LargeEntry>>>,
}

struct LargeEntry {
    name: u128,
    bytes: Bytes,
    /// The state of a large log entry's transfer to each node that can still use the entry.
    nodes: Sender<BTreeMap<u64, Arrival>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arrival {
    UnderWay,
    There,
}

impl LargeEntry {
    fn is_no_use_to(&self, node: u64) {
        self.nodes.send_if_modified(|nodes| nodes.remove(&node).is_some());
    }
}

impl LargeEntrySender {
    pub(crate) fn new(cluster: Cluster) -> Arc<LargeEntrySender> {
        Arc::new(LargeEntrySender { cluster, others: Mutex::default(), sent: Mutex::default() })
    }

    /// Registers another node with a dedicated connection for sending large entries ahead.
    pub(crate) fn register_node(&self, node: u64, connect: impl FnOnce() -> Option<RaftClient<PeerChannel>>) {
        let mut others = self.others.lock();
        if !others.contains_key(&node)
            && let Some(client) = connect()
        {
            others.insert(node, client);
        }
    }

    /// Drops the connections to nodes that are no longer members.
    pub(crate) fn keep_only(&self, is_member: impl Fn(u64) -> bool) {
        self.others.lock().retain(|node, _| is_member(*node));
    }

    /// Sends a large Raft entry's bytes to the followers before the entry is appended, so that it holds up no other commit. Returns when a
    /// majority has the bytes or cannot get them in advance.
    pub(crate) async fn send(self: &Arc<Self>, bytes: &Bytes) {
        if bytes.len() < BYTES_MIN {
            return;
        }
        let others = self.others.lock().clone();
        let Some(sent) = self.keep(bytes, &others) else { return };
        let mut arrivals = sent.nodes.subscribe();
        let needed = others.len().div_ceil(2);
        for (node, client) in others {
            task::spawn("send ahead", self.clone().transfer_to(sent.clone(), node, client));
        }
        let (ahead, name) = (Arc::downgrade(self), sent.name);
        task::spawn("forget what went ahead", async move {
            clock::sleep(KEPT_FOR).await;
            if let Some(ahead) = ahead.upgrade() {
                ahead.sent.lock().retain(|sent| sent.name != name);
            }
        });
        let settled = |nodes: &BTreeMap<u64, Arrival>| {
            nodes.values().filter(|arrival| **arrival == Arrival::There).count() >= needed || nodes.len() < needed
        };
        // `sent` has the sender: it cannot close
        let _settled = arrivals.wait_until(settled).await;
    }

    fn keep(&self, bytes: &Bytes, others: &BTreeMap<u64, RaftClient<PeerChannel>>) -> Option<Arc<LargeEntry>> {
        let mut all = self.sent.lock();
        if others.is_empty() || all.iter().map(|sent| sent.bytes.len()).sum::<usize>() + bytes.len() > KEPT_BYTES_MAX {
            return None;
        }
        let nodes = others.keys().map(|node| (*node, Arrival::UnderWay)).collect();
        let sent = Arc::new(LargeEntry { name: random::u128(), bytes: bytes.clone(), nodes: Watch::channel(nodes).0 });
        all.push(sent.clone());
        Some(sent)
    }

    async fn transfer_to(self: Arc<Self>, sent: Arc<LargeEntry>, node: u64, mut client: RaftClient<PeerChannel>) {
        let name = Bytes::copy_from_slice(&sent.name.to_be_bytes());
        let length = sent.bytes.len();
        let parts = async {
            for offset in (0..length).step_by(PART_BYTES) {
                let data = sent.bytes.slice(offset..(offset + PART_BYTES).min(length));
                let (GroupIdentity { cluster, log }, name) = (self.cluster.group_identity(), name.clone());
                client.send_ahead(v1::AheadPart { cluster, log, name, length: length as u64, offset: offset as u64, data }).await?;
            }
            Ok::<(), Status>(())
        };
        match clock::timeout(KEPT_FOR, parts).await {
            Ok(Ok(())) => {
                sent.nodes.send_if_modified(|nodes| nodes.insert(node, Arrival::There) != Some(Arrival::There));
                return;
            }
            Ok(Err(status)) => tracing::debug!(node, %status, length, "a large entry did not go ahead"),
            Err(late) => tracing::debug!(node, %late, length, "a large entry did not go ahead"),
        }
        // Also if the entry has expired, since a task may still be waiting for it.
        sent.is_no_use_to(node);
        self.forget_useless();
    }

    /// Returns the id under which a node holds a large log entry that was sent before its Raft append, waiting while the entry is in
    /// transit.
    pub(crate) async fn name_at(&self, node: u64, bytes: &Bytes) -> Option<u128> {
        if bytes.len() < BYTES_MIN {
            return None;
        }
        let all = self.sent.lock().clone();
        let sent = all.into_iter().find(|sent| sent.bytes == *bytes)?;
        let mut arrivals = sent.nodes.subscribe();
        let settled = arrivals.wait_until(|nodes| nodes.get(&node) != Some(&Arrival::UnderWay)).await;
        settled.is_ok_and(|nodes| nodes.contains_key(&node)).then_some(sent.name)
    }

    /// Records that a node no longer needs a large log entry that was sent before its Raft append.
    pub(crate) fn done(&self, node: u64, name: u128) {
        if let Some(sent) = self.sent.lock().iter().find(|sent| sent.name == name) {
            sent.is_no_use_to(node);
        }
        self.forget_useless();
    }

    fn forget_useless(&self) {
        self.sent.lock().retain(|sent| !sent.nodes.borrow_watched().is_empty());
    }
}

/// A follower's in-memory buffer of the large log entries that leaders have sent ahead of their Raft appends.
#[derive(Default)]
pub(crate) struct LargeEntryBuffer {
    kept: Mutex<HashMap<u128, Parts>>,
}

#[derive(Default)]
struct Parts {
    length: usize,
    gathered: BytesMut,
    /// The complete large log entry, once all its parts have arrived.
    whole: Option<Bytes>,
}

impl LargeEntryBuffer {
    /// Buffers the part at `offset` of a large log entry that arrives before its Raft append and has the total size `length`.
    pub(crate) fn take(self: &Arc<Self>, name: u128, length: usize, offset: usize, data: &[u8]) -> Result<(), Status> {
        let mut kept = self.kept.lock();
        if offset == 0 {
            if kept.values().map(|parts| parts.length).sum::<usize>() + length > KEPT_BYTES_MAX {
                return Err(Status::resource_exhausted("too much has been sent ahead"));
            }
            kept.insert(name, Parts { length, gathered: BytesMut::with_capacity(length), whole: None });
            task::spawn("forget what was sent ahead", forget_later(Arc::downgrade(self), name));
        }
        let parts = kept.get_mut(&name).ok_or_else(|| Status::not_found("what was sent ahead is not here"))?;
        if parts.gathered.len() != offset || offset + data.len() > parts.length {
            return Err(Status::invalid_argument("a part that is sent ahead does not continue the last one"));
        }
        parts.gathered.extend_from_slice(data);
        if parts.gathered.len() == parts.length {
            parts.whole = Some(std::mem::take(&mut parts.gathered).freeze());
        }
        Ok(())
    }

    pub(crate) fn get(&self, name: u128) -> Option<Bytes> {
        self.kept.lock().get(&name)?.whole.clone()
    }

    pub(crate) fn forget(&self, name: u128) {
        self.kept.lock().remove(&name);
    }
}

async fn forget_later(arrived: Weak<LargeEntryBuffer>, name: u128) {
    clock::sleep(KEPT_FOR).await;
    if let Some(arrived) = arrived.upgrade() {
        arrived.forget(name);
    }
}

/// Returns the encoded Quire entries within a Raft log entry.
pub(crate) fn carried(entry: &EntryOf<Group>) -> &[Bytes] {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.parts(),
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    }
}

/// Returns mutable access to the encoded Quire entries within a Raft log entry.
pub(crate) fn carried_mut(entry: &mut EntryOf<Group>) -> &mut [Bytes] {
    match &mut entry.payload {
        EntryPayload::Normal(proposal) => proposal.parts_mut(),
        EntryPayload::Blank | EntryPayload::Membership(_) => &mut [],
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn what_arrives_in_parts_is_there_when_it_is_whole() {
        let arrived = Arc::new(LargeEntryBuffer::default());
        assert!(arrived.take(1, 5, 3, b"de").is_err(), "the beginning is missing");
        arrived.take(1, 5, 0, b"abc").unwrap();
        assert_eq!(arrived.get(1), None);
        assert!(arrived.take(1, 5, 2, b"cde").is_err());
        assert!(arrived.take(1, 5, 3, b"def").is_err());
        arrived.take(1, 5, 3, b"de").unwrap();
        assert_eq!(arrived.get(1).unwrap(), "abcde");
        assert!(arrived.take(2, KEPT_BYTES_MAX, 0, b"").is_err(), "there is no room");
        arrived.forget(1);
        assert_eq!(arrived.get(1), None);
    }
}
