//! How a node comes to own a log in a bucket: it begins a new log, succeeds a silent owner, or brings the log of its own disk.
//!
//! A fence carries a Raft entry that makes this node the only member, in a later term. So a successor may have any number and address, and
//! compute nodes see a change of members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{Entry, LogId, Membership, RaftSnapshotBuilder, Vote};
use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, random, task};
use quire_log::Level;
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_proto::v1::wal_batch::Kind;

use super::chain::{self, Chain, Outline};
use super::directory::{Directory, Mark};
use super::keys::{self, BATCHES};
use super::lease::{self, SILENCE};
use super::writer::{Fence, Ownership, Place, put_batch};
use super::{LogStoreError, LogStoreOptions, PAGE, states};
use crate::archive::{identity, timelines};
use crate::environment::Safeguard;
use crate::raft::codec::{RaftEncoding, decode, encode};
use crate::raft::log_store::{VOTE, index_key};
use crate::raft::node_address::NodeAddress;
use crate::raft::rejoin_guard::MEMBER;
use crate::raft::snapshot::Builder;
use crate::raft::state_machine::{APPLIED, Applied};
use crate::raft::{Group, restored};
use crate::store::{Family, OrderedStore, Write};
use crate::{StorageError, StorageOptions};

/// The interval at which a spare looks for the owner's next batch.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The silence after which a spare reads the log, so that it is ready when the lease ends. An idle owner is silent for a second.
const READ_AFTER: Duration = Duration::from_secs(2);

/// A node that wants to own a log in a bucket.
pub(crate) struct Candidate<'a> {
    pub(crate) options: &'a StorageOptions,
    pub(crate) log_options: &'a LogStoreOptions,
    pub(crate) log_store: Objects,
    /// The object store of the segments.
    pub(crate) objects: Objects,
    pub(crate) without: Option<Safeguard>,
}

/// The end of one attempt to take a log.
enum Attempt {
    Owns(Fence),
    /// The log is in the data directory.
    OnDisk,
    /// Another node is at work.
    Waits,
}

/// What the data directory has.
enum Local {
    /// Nothing that the log store lacks.
    Cache,
    /// The log of this name, which is not in the log store, unless the directory is marked.
    Log { name: String, is_marked: bool },
}

fn refused<T>(reason: String) -> Result<T, LogStoreError> {
    Err(LogStoreError::Refused(reason))
}

impl Candidate<'_> {
    /// Waits until this node owns the log, and fills the data directory from the log store. Returns `None` if the log has left the log
    /// store for this directory.
    pub(crate) async fn take(&self, shutdown: &Shutdown) -> Result<Option<Ownership>, StorageError> {
        tokio::select! {
            biased;
            () = shutdown.triggered() => Err(StorageError::StoppedWaiting),
            taken = Box::pin(self.keep_trying()) => taken.map_err(|error| StorageError::LogStore(error.to_string())),
        }
    }

    async fn keep_trying(&self) -> Result<Option<Ownership>, LogStoreError> {
        if self.options.peers.len() > 1 && !self.log_options.leaves {
            return refused("a log in a bucket has one node at a time, so --peers names only this node".into());
        }
        let directory = Directory::open(&self.options.data_dir)?;
        let mut is_probed = false;
        let mut has_waited = false;
        let mut has_warned = false;
        loop {
            match Box::pin(self.attempt(&directory, &mut is_probed)).await {
                Ok(Attempt::OnDisk) => return Ok(None),
                Ok(Attempt::Owns(fence)) => {
                    tracing::info!(log = fence.log, fence = fence.chain.next, log_store = self.log_store.url(), "this node owns the log");
                    let interval = self.log_options.commit_interval;
                    return Ok(Some(Ownership::begin(self.log_store.clone(), fence, interval, directory, self.without)));
                }
                Ok(Attempt::Waits) => {
                    has_warned = false;
                    if !std::mem::replace(&mut has_waited, true) {
                        tracing::info!(log_store = self.log_store.url(), "another node owns the log: this node waits as a spare");
                    }
                }
                Err(LogStoreError::Objects(error @ ObjectError::Unavailable { .. })) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, page = PAGE, "cannot reach the log store yet");
                    }
                    clock::sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn attempt(&self, directory: &Directory, is_probed: &mut bool) -> Result<Attempt, LogStoreError> {
        if !*is_probed && !self.log_store.puts_only_if_absent().await? {
            return refused(format!("{} has no conditional puts: it ignores If-None-Match", self.log_store.url()));
        }
        *is_probed = true;
        let outline = Outline::list(&self.log_store).await?;
        match Box::pin(self.act_on(&outline, directory)).await {
            // The owner has deleted what its new state covers.
            Err(LogStoreError::Damaged { .. }) if Outline::list(&self.log_store).await? != outline => Ok(Attempt::Waits),
            result => result,
        }
    }

    async fn act_on(&self, outline: &Outline, directory: &Directory) -> Result<Attempt, LogStoreError> {
        let listed = clock::now();
        let url = self.log_store.url();
        let last = outline.last_batch(&self.log_store).await?;
        if last.as_ref().is_some_and(|last| last.kind() == Kind::Left)
            && directory.mark()? == last.as_ref().map(|last| Mark::Leaving(last.id))
        {
            directory.set_mark(None)?;
        }
        let local = self.local(directory).await?;
        let last_number = outline.batches.last().map(|last| last.number);
        let has_its_state = outline.state.as_ref().map(|state| state.number) == last_number;
        let is_unfinished = last.as_ref().is_some_and(|last| last.kind() == Kind::Import) && !has_its_state;
        let is_vacant = last.as_ref().is_none_or(|last| last.kind() == Kind::Left);
        match (local, last) {
            (Local::Log { is_marked: false, .. }, _) if is_vacant && self.log_options.leaves => Ok(Attempt::OnDisk),
            (Local::Log { name, is_marked }, Some(last)) if last.log != name || !(is_marked || is_vacant) => {
                if is_marked {
                    directory.set_mark(None)?;
                }
                refused(format!(
                    "{} holds a database with the log {name}, and {url} has the log {}. To serve the log store's, empty the directory; to \
                     move the directory's, give --log-store a new prefix",
                    directory.path().display(),
                    last.log
                ))
            }
            _ if self.options.peers.len() > 1 => {
                refused("the log leaves the log store with one node, and the group grows afterwards".into())
            }
            (Local::Log { name, .. }, _) if is_vacant || is_unfinished => self.import(outline, directory, name).await,
            (_, None) => self.create(outline, directory).await,
            (_, Some(_)) if is_vacant => {
                refused(format!("the log has left {url} for a node's disk, and this data directory does not have it"))
            }
            (_, Some(_)) if is_unfinished => {
                clock::sleep(POLL_INTERVAL).await;
                Ok(Attempt::Waits)
            }
            (_, Some(last)) => {
                let silent_from = (last.kind() != Kind::Released).then_some(listed);
                self.succeed(outline, directory, last.log, silent_from).await
            }
        }
    }

    async fn local(&self, directory: &Directory) -> Result<Local, LogStoreError> {
        let mark = directory.mark()?;
        if matches!(mark, Some(Mark::Cache | Mark::Leaving(_))) || !directory.has_log()? {
            return Ok(Local::Cache);
        }
        let log = directory.own_log()?;
        let applied = applied(log.store.as_ref());
        log.close().await;
        // A log without a name has no commits.
        Ok(applied?.log_name.map_or(Local::Cache, |name| Local::Log { name, is_marked: mark.is_some() }))
    }

    /// Begins a new log in an empty log store.
    async fn create(&self, outline: &Outline, directory: &Directory) -> Result<Attempt, LogStoreError> {
        let url = self.log_store.url();
        if self.log_options.leaves {
            return refused(format!("{url} has no log that could leave it"));
        }
        if let Some(owner) = timelines::first(&self.objects).await? {
            // Another node may have begun both a moment ago.
            if Outline::list(&self.log_store).await? != *outline {
                return Ok(Attempt::Waits);
            }
            return refused(format!(
                "{url} has no log, and {} belongs to the database with the log {owner}. Correct --log-store, start on that database's data \
                 directory, or bring it back with `quire restore`",
                self.objects.url()
            ));
        }
        self.succeed(outline, directory, format!("{:032x}", random::u128()), None).await
    }

    /// Reads the log and puts a fence after it. An owner that has not released the log must stay silent from `silent_from` on.
    async fn succeed(
        &self,
        outline: &Outline,
        directory: &Directory,
        name: String,
        silent_from: Option<Instant>,
    ) -> Result<Attempt, LogStoreError> {
        let next = outline.batches.last().map_or(0, |last| last.number + 1);
        if let Some(from) = silent_from
            && !self.is_silent_until(next, from + READ_AFTER).await?
        {
            return Ok(Attempt::Waits);
        }
        let log = directory.new_log()?;
        let fenced = async {
            let chain = outline.read(&self.log_store, Some(&log.store)).await?;
            if let Some(from) = silent_from
                && !self.is_silent_until(next, from + SILENCE).await?
            {
                return Ok(None);
            }
            let entry = self.membership_after(chain.last_entry, 0)?;
            let Some(fence) = self.put_fence(chain, name, Kind::Fence, vec![], &entry).await? else { return Ok(None) };
            self.settle(&log.store, &entry, vec![identity::note_name(&fence.log)]).await?;
            let earlier_until = silent_from.map_or(fence.began, |from| from + lease::DURATION);
            Ok::<_, LogStoreError>(Some(Fence { earlier_until, ..fence }))
        };
        let fenced = Box::pin(fenced).await;
        log.close().await;
        match fenced? {
            None => Ok(Attempt::Waits),
            Some(fence) if self.log_options.leaves => self.leave(fence, directory).await,
            Some(fence) => Ok(Attempt::Owns(fence)),
        }
    }

    /// Waits until `until`. Returns false as soon as the batch `next` exists.
    async fn is_silent_until(&self, next: u64, until: Instant) -> Result<bool, LogStoreError> {
        while clock::now() < until {
            clock::sleep(until.saturating_duration_since(clock::now()).min(POLL_INTERVAL)).await;
            match self.log_store.head(&keys::numbered(BATCHES, next)).await {
                Ok(_) => return Ok(false),
                Err(ObjectError::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// Puts a fence with some earlier entries and `entry` at the end of a chain. Returns `None` if another node has gone on.
    async fn put_fence(
        &self,
        mut chain: Chain,
        log: String,
        kind: Kind,
        mut entries: Vec<Bytes>,
        entry: &EntryOf<Group>,
    ) -> Result<Option<Fence>, LogStoreError> {
        entries.push(encode(RaftEncoding::Envelope, entry)?);
        let batch = v1::WalBatch { log, id: random::u64(), previous: chain.last_id, kind: kind.into(), entries, large: None };
        let began = clock::now();
        if !put_batch(&self.log_store, chain.next, &batch).await {
            return Ok(None);
        }
        // If this node was paused, the number may be free because a later owner has deleted its batch.
        if self.without != Some(Safeguard::CheckAfterFence) {
            let newest = chain::newest_state(&self.log_store).await?;
            if newest.map_or(chain.state.is_some(), |state| state.number > chain.next) {
                return Ok(None);
            }
        }
        chain.fences.push(chain.next);
        Ok(Some(Fence { log: batch.log, id: batch.id, chain, index: entry.index(), began, earlier_until: began }))
    }

    /// Returns the entry after `last` that makes this node the only member, in a term after `voted_term` too.
    fn membership_after(&self, last: Option<LogIdOf<Group>>, voted_term: u64) -> Result<EntryOf<Group>, LogStoreError> {
        let nodes: BTreeMap<u64, NodeAddress> = self.options.peers.iter().map(|(id, address)| (id.0, NodeAddress::new(address))).collect();
        let members = Membership::new(vec![nodes.keys().copied().collect::<BTreeSet<_>>()], nodes);
        let members = members.map_err(|error| LogStoreError::Refused(error.to_string()))?;
        let term = last.map_or(0, |last| last.leader_id.term).max(voted_term) + 1;
        let log_id = LogId { leader_id: LeaderId { term, node_id: 0 }, index: last.map_or(0, |last| last.index + 1) };
        Ok(Entry { log_id, payload: EntryPayload::Membership(members) })
    }

    /// Appends a fence's entry to the log on disk, with the records of a node that may elect itself.
    async fn settle(&self, store: &Arc<dyn OrderedStore>, entry: &EntryOf<Group>, mut writes: Vec<Write>) -> Result<(), LogStoreError> {
        let leader_id = LeaderId { term: entry.log_id.leader_id.term, node_id: self.options.node_id.0 };
        let vote: VoteOf<Group> = Vote { leader_id, committed: false };
        writes.push(Write::Put(Family::Log, index_key(entry.index()), encode(RaftEncoding::Envelope, entry)?.into()));
        writes.push(Write::Put(Family::Meta, VOTE.into(), encode(RaftEncoding::Envelope, &vote)?.into()));
        writes.push(Write::Put(Family::Meta, MEMBER.into(), Bytes::from_static(b"1").into()));
        let store = store.clone();
        Ok(task::blocking(move || store.write(writes).and_then(|()| store.sync())).await?)
    }

    /// Ends the log in the log store, after which the data directory has it.
    async fn leave(&self, fence: Fence, directory: &Directory) -> Result<Attempt, LogStoreError> {
        let batch =
            v1::WalBatch { log: fence.log, id: random::u64(), previous: fence.id, kind: Kind::Left.into(), ..v1::WalBatch::default() };
        directory.set_mark(Some(Mark::Leaving(batch.id)))?;
        if !put_batch(&self.log_store, fence.chain.next + 1, &batch).await {
            return Ok(Attempt::Waits);
        }
        directory.set_mark(None)?;
        tracing::info!(log = batch.log, "the log has left the log store: the data directory has it");
        Ok(Attempt::OnDisk)
    }

    /// Moves the data directory's log into a log store that has none in use.
    async fn import(&self, outline: &Outline, directory: &Directory, name: String) -> Result<Attempt, LogStoreError> {
        let log = directory.own_log()?;
        let imported = Box::pin(self.put_own_log(outline, directory, name, &log.store)).await;
        log.close().await;
        match imported? {
            None => Ok(Attempt::Waits),
            Some(fence) if self.log_options.leaves => self.leave(fence, directory).await,
            Some(fence) => Ok(Attempt::Owns(fence)),
        }
    }

    async fn put_own_log(
        &self,
        outline: &Outline,
        directory: &Directory,
        name: String,
        store: &Arc<dyn OrderedStore>,
    ) -> Result<Option<Fence>, LogStoreError> {
        restored::begin(store.as_ref(), &self.objects, &self.options.peers)
            .await
            .map_err(|error| LogStoreError::Local(error.to_string()))?;
        let applied = applied(store.as_ref())?;
        let Some(applied_index) = applied.last.map(|last| last.index).filter(|_| applied.level >= Level::SECOND) else {
            return refused("the log is of the first release: start the node once without --log-store".into());
        };
        let entries: Vec<Bytes> =
            store.scan(Family::Log, &index_key(applied_index + 1), None, usize::MAX)?.into_iter().map(|pair| pair.1).collect();
        let mut last = applied.last;
        let mut members: Vec<u64> = applied.membership.nodes().map(|(id, _)| *id).collect();
        for bytes in &entries {
            let entry: EntryOf<Group> = decode(bytes)?;
            last = Some(entry.log_id());
            if let EntryPayload::Membership(membership) = entry.payload {
                members = membership.nodes().map(|(id, _)| *id).collect();
            }
        }
        if members != [self.options.node_id.0] {
            return refused(format!(
                "a log in a bucket has one node, and this group has {members:?}: `quire admin members remove` the others"
            ));
        }
        let vote = store.get(Family::Meta, VOTE)?.map(|vote| decode::<VoteOf<Group>>(&vote)).transpose()?;
        let entry = self.membership_after(last, vote.map_or(0, |vote| vote.leader_id.term))?;
        let chain = outline.read(&self.log_store, None).await?;
        directory.set_mark(Some(Mark::Importing))?;
        let Some(mut fence) = self.put_fence(chain, name, Kind::Import, entries, &entry).await? else { return Ok(None) };
        let first = Place { number: fence.chain.next, previous: fence.chain.last_id };
        let bytes = Builder(store.clone()).build_snapshot().await?.snapshot;
        fence.chain.state = states::put_state(&self.log_store, first, applied_index, fence.chain.fences.clone(), bytes).await?;
        if fence.chain.state.is_none() {
            return Ok(None);
        }
        directory.set_mark(Some(Mark::Cache))?;
        self.settle(store, &entry, vec![]).await?;
        Ok(Some(fence))
    }
}

fn applied(store: &dyn OrderedStore) -> Result<Applied, LogStoreError> {
    Ok(store.get(Family::Meta, APPLIED)?.map(|bytes| decode(&bytes)).transpose()?.unwrap_or_default())
}
