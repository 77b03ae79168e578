//! Applies committed entries: `quire-log` decides, one batch persists the result, and the new view is published to readers.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{EntryPayloadOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{Membership, OptionalSend, RaftSnapshotBuilder};
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use quire_log::{ApplyResult, Level, State};
use quire_proto::{Malformed, decode_entry, v1};
use quire_types::{Incarnation, LogEntry, LogTime, Lsn, NodeId, Outcome, RowId, TableId, TableRead, Term, TxnId, View};
use serde::{Deserialize, Serialize};

use super::agreed::LogStatus;
use super::codec::{ProtobufCodec, RaftEncoding, decode, encode};
use super::envelope::{stored_members, to_stored_members};
use super::node_address::NodeAddress;
use super::snapshot::{Builder, Reader, SnapshotBytes};
use super::{Duty, Group, Horizon, Proposal, Reply};
use crate::archive::queue;
use crate::known_members::KnownGroup;
use crate::persist;
use crate::recent_notifications::CommitNotifications;
use crate::replica::{AppliedEntry, Members, PublishedState, RECENT_ENTRY_BYTES_MAX};
use crate::retired::{RetiredSegment, RetiredSegments};
use crate::store::{self, Family, OrderedStore, Write};

mod standby;

pub(crate) const APPLIED: &[u8] = b"applied";
/// The maximum number of Raft entries applied and persisted in one batch.
const APPLIED_TOGETHER_MAX: usize = 64;
/// The size of one write batch of delta rows and archive queue records while a snapshot is installed.
const INSTALLED_TOGETHER_BYTES: usize = 8 << 20;

/// The state machine's applied position and replicated settings, written in the same batch as the entries' effects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Applied {
    pub(super) last: Option<LogIdOf<Group>>,
    pub(super) membership: StoredMembershipOf<Group>,
    pub(super) log_name: Option<String>,
    /// The feature level in force. At level 1 it is not stored, and neither are the struct's later fields.
    #[serde(skip)]
    pub(super) level: Level,
    /// A Quire version that supports the current feature level, for error messages.
    #[serde(skip)]
    pub(super) level_version: String,
    /// The time of the last applied entry that had a time.
    #[serde(skip)]
    pub(super) at: LogTime,
    /// The LSN up to which changes have been removed from the archive queue.
    #[serde(skip)]
    pub(super) archived: Lsn,
    /// The LSN up to which the archive may have gaps.
    #[serde(skip)]
    pub(super) gap: Lsn,
    /// The nodes that were removed from the group. Their numbers are not reused.
    #[serde(skip)]
    pub(super) removed: BTreeSet<u64>,
    /// The oldest point in time as of which the database can be read. Unknown below feature level 5.
    #[serde(skip)]
    pub(super) horizon: Horizon,
    /// The compute nodes' connections that may reclaim their locks from a new leader.
    #[serde(skip)]
    pub(super) lock_connections: BTreeSet<u64>,
    /// The incarnations of compute nodes whose commits the log accepts.
    #[serde(skip)]
    pub(super) incarnations: BTreeSet<Incarnation>,
    #[serde(skip)]
    pub(super) duty: Duty,
    /// The name of the log whose standby this log is or was; empty if it began as a primary.
    #[serde(skip)]
    pub(super) primary_log: String,
}

impl ProtobufCodec for Applied {
    type Message = v1::RaftApplied;

    fn to_message(&self) -> v1::RaftApplied {
        let (membership_at, membership) = stored_members(&self.membership);
        v1::RaftApplied {
            last: self.last.as_ref().map(ProtobufCodec::to_message),
            membership_at,
            membership,
            log_name: self.log_name.clone().unwrap_or_default(),
            level: self.level.0,
            level_version: self.level_version.clone(),
            at_us: self.at.0,
            archived_lsn: self.archived.0,
            gap_lsn: self.gap.0,
            removed: self.removed.iter().copied().collect(),
            horizon: (self.horizon != Horizon::default()).then(|| self.horizon.into()),
            lock_connections: self.lock_connections.iter().copied().collect(),
            incarnations: self.incarnations.iter().map(|incarnation| incarnation.0).collect(),
            duty: self.duty.into(),
            primary_log: self.primary_log.clone(),
        }
    }

    fn from_message(applied: v1::RaftApplied) -> Result<Applied, Malformed> {
        Ok(Applied {
            last: applied.last.map(ProtobufCodec::from_message).transpose()?,
            membership: to_stored_members(applied.membership_at, applied.membership)?,
            log_name: Some(applied.log_name).filter(|name| !name.is_empty()),
            level: Level(applied.level),
            level_version: applied.level_version,
            at: LogTime(applied.at_us),
            archived: Lsn(applied.archived_lsn),
            gap: Lsn(applied.gap_lsn),
            removed: applied.removed.into_iter().collect(),
            horizon: applied.horizon.map(Into::into).unwrap_or_default(),
            lock_connections: applied.lock_connections.into_iter().collect(),
            incarnations: applied.incarnations.into_iter().map(Incarnation).collect(),
            duty: Duty::try_from(applied.duty).map_err(|_| Malformed("duty"))?,
            primary_log: applied.primary_log,
        })
    }
}

impl Applied {
    fn take_members(&mut self, at: LogIdOf<Group>, members: Membership<u64, NodeAddress>) {
        let gone = self.membership.nodes().map(|(id, _)| *id).filter(|id| members.get_node(id).is_none());
        self.removed.extend(gone.collect::<Vec<_>>());
        // Only the owners of a log in a bucket take turns.
        self.removed.retain(|id| members.get_node(id).is_none());
        self.membership = StoredMembershipOf::<Group>::new(Some(at), members);
    }

    /// Returns the applied membership in its public form.
    pub(crate) fn group(&self) -> KnownGroup {
        let Members { as_of, addresses, voters, removed } = self.members();
        KnownGroup {
            as_of,
            members: addresses.into_iter().map(|(id, address)| (NodeId(id), address)).collect(),
            voters: voters.iter().copied().map(NodeId).collect(),
            removed: removed.into_iter().map(NodeId).collect(),
        }
    }

    fn members(&self) -> Members {
        Members {
            as_of: self.membership.log_id().as_ref().map_or(0, |at| at.index),
            addresses: self.membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
            voters: self.membership.voter_ids().collect(),
            removed: self.removed.clone(),
        }
    }

    /// Checks that this version supports the stored state's feature level. The error names the version needed.
    pub(super) fn check_level(&self) -> Result<(), String> {
        if self.level <= Level::NEWEST {
            return Ok(());
        }
        Err(format!(
            "its state is at level {}, and this version of Quire knows levels up to {}: start version {} or a later one (see {PAGE})",
            self.level,
            Level::NEWEST,
            self.level_version
        ))
    }
}

/// The path of the manual page that explains what to do when a node's version is too old to apply a log entry.
const PAGE: &str = "docs/operating/newer-entry.md";

/// The Raft state machine of one replica.
pub(crate) struct StateMachine {
    store: Arc<dyn OrderedStore>,
    state: State,
    index: persist::StoreIndex,
    applied: Applied,
    published: Arc<PublishedState>,
    /// Delta rows that were moved into segments or dropped, and are retained for older snapshots, oldest first.
    retired: VecDeque<RetiredRows>,
    /// How long delta rows that were moved into segments or dropped stay readable for statements and transactions on older snapshots.
    retention: Duration,
    /// The replaced or dropped segments that are retained for older snapshots.
    retired_segments: Arc<RetiredSegments>,
    /// The last LSN whose effects are in a batch or recorded.
    effective: Lsn,
    /// The total bytes ever added to the archive queue.
    queued_bytes: u64,
}

/// A range of a table's delta rows that were moved into segments, truncated or dropped.
struct RetiredRows {
    since: Instant,
    /// The LSN of the log entry that removed the rows from the table's delta.
    lsn: Lsn,
    table: TableId,
    /// The exclusive upper bound of the row ids that were removed from the table's delta.
    below: RowId,
}

impl StateMachine {
    /// Loads the state machine from the store.
    pub(crate) fn load(
        store: Arc<dyn OrderedStore>,
        published: Arc<PublishedState>,
        retention: Duration,
        retired_segments: Arc<RetiredSegments>,
    ) -> Result<StateMachine, persist::LoadError> {
        let applied = match store.get(Family::Meta, APPLIED)? {
            Some(bytes) => {
                decode::<Applied>(&bytes).map_err(|error| persist::LoadError::Unreadable("applied position", error.to_string()))?
            }
            None => Applied::default(),
        };
        // Check this first: a later version's records may be unreadable for this version.
        applied.check_level().map_err(persist::LoadError::Newer)?;
        let (mut state, mut index) = persist::load(store.as_ref())?;
        state.raise(applied.level);
        state.move_horizon(applied.horizon.lsn);
        state.list_incarnations(&applied.incarnations);
        state.set_read_only(applied.duty != Duty::Primary);
        index.raise(applied.level);
        published.set_primary_log(&applied.primary_log);
        published.reset(state.view().clone(), applied.log_name.clone());
        // A node that ended while it installed a snapshot has a part of that snapshot's queue.
        queue::truncate(store.as_ref(), state.view().lsn)?;
        let (queued, queued_bytes) = (queue::rows(store.as_ref())?, queue::queued_bytes(store.as_ref())?);
        let kept = persist::remove_orphans(store.as_ref(), state.view(), &queued)?;
        let (since, lsn) = (clock::now(), state.view().lsn);
        retired_segments.begin_again(lsn, persist::removed_segments::load(store.as_ref())?);
        let retired = kept.into_iter().map(|(table, row)| RetiredRows { since, lsn, table, below: RowId(row.0 + 1) }).collect();
        let machine =
            StateMachine { store, state, index, applied, published, retired, retention, retired_segments, effective: lsn, queued_bytes };
        machine.agree();
        machine.published.set_members(machine.applied.members());
        Ok(machine)
    }

    /// Publishes the applied feature level, time, oldest readable point and archive position to the rest of the node.
    fn agree(&self) {
        let Applied { level, at, archived, gap, horizon, duty, .. } = self.applied;
        let (term, leader) = self.applied.last.map_or((Term(0), 0), |last| (Term(last.leader_id.term), last.leader_id.node_id));
        // The connections come first: a leader reads them as soon as its own first entry is published.
        self.published.set_lock_connections(&self.applied.lock_connections);
        self.published.set_incarnations(&self.applied.incarnations);
        let outcomes_since = self.state.outcomes_since();
        self.published.agreed().set(LogStatus {
            level,
            term,
            leader,
            outcomes_since,
            at,
            archived,
            gap,
            horizon,
            queued_bytes: self.queued_bytes,
            duty,
        });
    }

    /// Returns a transaction's outcome, if it is still retained.
    pub(crate) fn outcome(&self, txn_id: TxnId) -> Option<Outcome> {
        self.state.outcome(txn_id)
    }

    /// Returns a table for which a commit with these reads would fail now.
    pub(crate) fn first_outdated(&self, snapshot: Lsn, reads: &[TableRead]) -> Option<TableId> {
        self.state.first_outdated(snapshot, reads)
    }

    /// Applies one Raft entry in memory, and adds its writes and published changes to `batch`.
    fn decide(&mut self, payload: EntryPayloadOf<Group>, log_id: LogIdOf<Group>, batch: &mut ApplyBatch) -> Result<Reply, UnreadableEntry> {
        batch.is_urgent |= !matches!(payload, EntryPayload::Normal(Proposal::Timed { .. }));
        let reply = match payload {
            EntryPayload::Blank => vec![],
            EntryPayload::Membership(membership) => {
                self.applied.take_members(log_id, membership);
                batch.changes_members = true;
                vec![]
            }
            EntryPayload::Normal(Proposal::Name(name)) => {
                self.applied.log_name.get_or_insert(name);
                vec![]
            }
            EntryPayload::Normal(Proposal::Raise { to, version }) => {
                self.raise(Level(to), version)?;
                vec![]
            }
            EntryPayload::Normal(Proposal::Archived { through, gap }) => {
                self.forget_archived(through, gap, batch);
                vec![]
            }
            EntryPayload::Normal(Proposal::Horizon(horizon)) => {
                self.advance_horizon(horizon, batch);
                vec![]
            }
            EntryPayload::Normal(Proposal::SetTime(at)) => {
                self.applied.at = at;
                vec![]
            }
            EntryPayload::Normal(Proposal::Attach(connection)) => {
                self.applied.lock_connections.insert(connection);
                vec![]
            }
            EntryPayload::Normal(Proposal::Expel(connections)) => {
                self.applied.lock_connections.retain(|connection| !connections.contains(connection));
                vec![]
            }
            EntryPayload::Normal(Proposal::Admit(incarnation)) => {
                self.applied.incarnations.insert(incarnation);
                self.state.list_incarnations(&self.applied.incarnations);
                vec![]
            }
            EntryPayload::Normal(Proposal::Fence(fenced)) => {
                self.applied.incarnations.retain(|incarnation| !fenced.contains(incarnation));
                self.state.list_incarnations(&self.applied.incarnations);
                vec![]
            }
            EntryPayload::Normal(Proposal::Follow(primary_log)) => {
                self.follow(primary_log);
                vec![]
            }
            EntryPayload::Normal(Proposal::Replayed(records)) => {
                self.replay(records, batch)?;
                vec![]
            }
            EntryPayload::Normal(Proposal::Staged { first, records }) => {
                self.stage(first, records, batch);
                vec![]
            }
            // `apply` has done that, since it needs the store.
            EntryPayload::Normal(Proposal::Rebase(_)) => vec![],
            EntryPayload::Normal(Proposal::Demote) => {
                self.demote();
                vec![]
            }
            EntryPayload::Normal(Proposal::Promote) => {
                self.promote(batch);
                vec![]
            }
            EntryPayload::Normal(Proposal::Entry(bytes)) => self.decide_all(vec![bytes], LogTime(0), batch)?,
            EntryPayload::Normal(Proposal::Entries(entries)) => self.decide_all(entries, LogTime(0), batch)?,
            EntryPayload::Normal(Proposal::Timed { at, entries }) => self.decide_all(entries, at, batch)?,
        };
        self.applied.last = Some(log_id);
        self.check_positions();
        Ok(Reply(reply))
    }

    /// Asserts what holds between two entries. An entry cannot break it, because the positions that entries name are clamped.
    fn check_positions(&self) {
        let Applied { level, archived, gap, horizon, .. } = self.applied;
        let lsn = self.state.view().lsn;
        assert!(gap <= archived && archived <= lsn, "the archive's gap ({gap}) and end ({archived}) are in order and not after LSN {lsn}");
        assert!(horizon.lsn <= lsn, "the horizon ({}) is not after LSN {lsn}", horizon.lsn);
        assert!(self.state.level() == level && self.index.level() == level, "entries are decided and stored at level {level}");
    }

    fn raise(&mut self, to: Level, version: String) -> Result<(), UnreadableEntry> {
        if to > Level::NEWEST {
            return Err(UnreadableEntry(format!("it raises the level to {to}, which version {version} knows")));
        }
        if to > self.applied.level {
            if self.applied.level < Level::THIRD && to >= Level::THIRD {
                // The archive queue starts here. Only a checkpoint can archive the earlier state.
                self.applied.archived = self.state.view().lsn;
                self.applied.gap = self.state.view().lsn;
            }
            if self.applied.level < Level::FIFTH && to >= Level::FIFTH {
                // The state has no record of segments retired earlier.
                self.applied.horizon = Horizon { lsn: self.state.view().lsn, at: self.applied.at };
            }
            (self.applied.level, self.applied.level_version) = (to, version);
            self.state.raise(to);
            self.state.move_horizon(self.applied.horizon.lsn);
            self.index.raise(to);
            tracing::info!(level = to.0, "every storage node knows a later level: it is in force");
        }
        Ok(())
    }

    fn forget_archived(&mut self, through: Lsn, gap: bool, batch: &mut ApplyBatch) {
        let through = through.min(self.state.view().lsn);
        batch.writes.push(queue::clear(through));
        self.applied.archived = self.applied.archived.max(through);
        if gap {
            self.applied.gap = self.applied.gap.max(through);
        }
    }

    /// Advances the oldest readable point, so that the leader may delete what only earlier LSNs need.
    fn advance_horizon(&mut self, horizon: Horizon, batch: &mut ApplyBatch) {
        let horizon = Horizon { lsn: horizon.lsn.min(self.state.view().lsn), ..horizon };
        // A slot may have fallen behind since the proposal. The leader then proposes an earlier point, whose time it knows.
        if self.state.view().stream.oldest_needed().is_some_and(|needed| needed < horizon.lsn) {
            return;
        }
        self.index.manifests.give_up(horizon.lsn, &mut batch.writes);
        if horizon.lsn > self.applied.horizon.lsn {
            self.applied.horizon = horizon;
            self.state.move_horizon(horizon.lsn);
            batch.writes.push(persist::losses::clear(horizon.lsn));
        }
        self.retired_segments.give_up(horizon.lsn);
    }

    /// Applies all of the encoded entries, or none if this version cannot decode one of them.
    fn decide_all(&mut self, entries: Vec<Bytes>, at: LogTime, batch: &mut ApplyBatch) -> Result<Vec<Outcome>, UnreadableEntry> {
        let decode = |bytes: Bytes| {
            let length = bytes.len();
            decode_entry(bytes).map(|entry| (length, entry)).map_err(|malformed| UnreadableEntry(malformed.to_string()))
        };
        let entries = entries.into_iter().map(decode).collect::<Result<Vec<_>, UnreadableEntry>>()?;
        // A standby's time is its primary's.
        if self.applied.duty != Duty::Standby {
            self.applied.at = self.applied.at.max(at);
        }
        self.state.set_time(self.applied.at);
        Ok(entries.into_iter().map(|(bytes, entry)| self.decide_entry(bytes, entry, batch)).collect())
    }

    fn decide_entry(&mut self, bytes: usize, mut entry: LogEntry, batch: &mut ApplyBatch) -> Outcome {
        let notifications = match &mut entry {
            LogEntry::Commit(commit) => std::mem::take(&mut commit.notifications),
            LogEntry::Seal(_) | LogEntry::Compact(_) | LogEntry::Abandon(_) => vec![],
        };
        // A retained view forces copies of whatever it shares with the state, so retain it only when needed.
        let before = persist::may_retire_segments(&entry).then(|| self.state.view().clone());
        let applied = self.state.apply(entry);
        let outcome = applied.outcome.clone();
        if let Some(lsn) = self.take_effect(applied, before, bytes <= RECENT_ENTRY_BYTES_MAX, batch)
            && !notifications.is_empty()
        {
            batch.notified.push(CommitNotifications { lsn, notifications });
        }
        outcome
    }

    /// Adds the writes and published changes of what the state has just applied to `batch`, and returns the LSN that it took, if any.
    /// `before` is the preceding view, if segments may have been retired.
    fn take_effect(&mut self, applied: ApplyResult, before: Option<View>, is_small: bool, batch: &mut ApplyBatch) -> Option<Lsn> {
        batch.is_urgent |= before.is_some();
        let committed = applied.outcome.committed();
        let rows = if is_small { applied.delta.clone() } else { vec![] };
        let view = self.state.view();
        let changes = persist::writes(&mut self.index, view, applied, &mut batch.latest, &mut batch.writes);
        // Publish also if nothing changed: a commit at an LSN is certified against snapshots of that LSN.
        let lsn_before = std::mem::replace(&mut self.effective, view.lsn);
        if view.lsn == lsn_before {
            return None;
        }
        let (now, lsn) = (clock::now(), view.lsn);
        assert_eq!(lsn.0, lsn_before.0 + 1, "an entry takes the next LSN");
        assert_eq!(committed, Some(lsn), "only an entry that commits takes an LSN");
        assert!(self.retired.back().is_none_or(|last| last.lsn < lsn), "delta rows are retired in log order");
        let retired = persist::retired(&changes, view);
        self.retired.extend(retired.into_iter().map(|(table, below)| RetiredRows { since: now, lsn, table, below }));
        // Table ids are random, so a new table can have the id of a dropped one, whose removal would take the new rows with it. The
        // dropped table's rows then stay until a seal or a restart removes them.
        let created = persist::list_created_tables(&changes, view);
        if !created.is_empty() {
            self.retired.retain(|rows| !created.contains(&rows.table));
        }
        if self.applied.level >= Level::EIGHTH {
            batch.writes.extend(persist::losses::writes((lsn, self.applied.at), &changes, before.as_ref()));
        }
        if let Some(before) = before {
            let left = persist::retired_segments(&changes, &before, &self.index);
            // Entries of the first level have no time.
            let at = if self.applied.at == LogTime(0) { LogTime(clock::wall().as_micros() as u64) } else { self.applied.at };
            if self.applied.level >= Level::FIFTH {
                self.index.manifests.note_left((lsn, at), &left, &mut batch.writes);
            }
            self.retired_segments.add(left.iter().map(|segment| RetiredSegment::new(lsn, at, segment)));
        }
        if self.applied.level >= Level::THIRD {
            let (write, bytes) = queue::put(lsn, self.applied.at, &changes, self.queued_bytes);
            self.queued_bytes += bytes;
            batch.writes.push(write);
        }
        let told_through = batch.told.last().map_or_else(|| self.published.view().lsn, |told| told.lsn);
        assert_eq!(told_through, lsn_before, "readers are told of every LSN once");
        batch.told.push(AppliedEntry::new(lsn, changes, rows));
        Some(lsn)
    }

    /// Whether the archive no longer needs data from before this LSN. Always true below feature level 3, which has no archive.
    fn is_archived(&self, lsn: Lsn) -> bool {
        self.applied.level < Level::THIRD || lsn <= self.applied.archived
    }

    /// Persists a batch of applied entries atomically, and publishes the new view.
    fn record(&mut self, batch: ApplyBatch) -> Result<(), io::Error> {
        let ApplyBatch { mut writes, latest, told, notified, changes_members, is_urgent } = batch;
        latest.finish(&mut writes);
        while let Some(retired) = self.retired.front()
            && clock::since(retired.since) > self.retention
            && self.is_archived(retired.lsn)
            && !self.retired_segments.readers.need(retired.lsn, clock::since(retired.since))
        {
            writes.push(persist::clear_delta(retired.table, retired.below));
            self.retired.pop_front();
        }
        writes.push(Write::Put(Family::Meta, APPLIED.into(), encode(RaftEncoding::at(self.applied.level), &self.applied)?.into()));
        if is_urgent {
            self.store.write(store::in_order(writes))?;
            self.published.name(self.applied.log_name.clone());
        } else {
            self.store.write_behind(writes)?;
        }
        self.agree();
        if changes_members {
            self.published.set_members(self.applied.members());
        }
        if !told.is_empty() {
            self.published.advance(self.state.view().clone(), told, notified);
        }
        Ok(())
    }

    /// Loads and publishes a stored state that has replaced the one in memory.
    async fn reload(&mut self) -> Result<(), io::Error> {
        (self.state, self.index) = persist::load(self.store.as_ref()).map_err(io::Error::other)?;
        self.state.raise(self.applied.level);
        self.state.move_horizon(self.applied.horizon.lsn);
        self.state.list_incarnations(&self.applied.incarnations);
        self.state.set_read_only(self.applied.duty != Duty::Primary);
        self.effective = self.state.view().lsn;
        self.published.set_primary_log(&self.applied.primary_log);
        self.index.raise(self.applied.level);
        self.queued_bytes = queue::queued_bytes(self.store.as_ref())?;
        let (store, view) = (self.store.clone(), self.state.view().clone());
        let (since, lsn) = (clock::now(), view.lsn);
        let retired = task::blocking(move || persist::unnamed_rows(store.as_ref(), &view)).await?;
        self.retired = retired.into_iter().map(|(table, below)| RetiredRows { since, lsn, table, below }).collect();
        self.agree();
        // This node did not see which segments were retired between the two states.
        let left = persist::removed_segments::load(self.store.as_ref()).map_err(io::Error::other)?;
        self.retired_segments.begin_again(self.state.view().lsn, left);
        self.published.reset(self.state.view().clone(), self.applied.log_name.clone());
        self.published.set_members(self.applied.members());
        Ok(())
    }

    /// Replaces the stored state by a snapshot's, durably.
    ///
    /// Delta rows and the archive's queue can be far larger than memory, so they are written ahead in small batches. That is safe: a key of
    /// theirs means the same on every replica, and [`StateMachine::load`] removes those that the state does not reach.
    pub(super) async fn write_snapshot(store: Arc<dyn OrderedStore>, mut snapshot: Reader, applied: &Applied) -> Result<(), io::Error> {
        let mut last = vec![persist::clear_state()];
        let (mut ahead, mut ahead_bytes) = (vec![], 0);
        while let Some((family, (key, value))) = snapshot.next_pair().await? {
            let write = Write::Put(family, key.into(), value.into());
            if family == Family::State {
                last.push(write);
                continue;
            }
            ahead_bytes += write.bytes();
            ahead.push(write);
            if ahead_bytes >= INSTALLED_TOGETHER_BYTES {
                let (store, writes) = (store.clone(), std::mem::take(&mut ahead));
                task::blocking(move || store.write(writes)).await?;
                ahead_bytes = 0;
            }
        }
        last.append(&mut ahead);
        last.push(queue::clear(applied.archived));
        last.push(Write::Put(Family::Meta, APPLIED.into(), encode(RaftEncoding::at(applied.level), applied)?.into()));
        Ok(task::blocking(move || store.write(last).and_then(|()| store.sync())).await?)
    }
}

/// The error for a log entry that this version cannot read. The node must stop, since skipping the entry would make it diverge.
struct UnreadableEntry(String);

/// The effects of applied entries that are not yet persisted and published.
#[derive(Default)]
struct ApplyBatch {
    writes: Vec<Write>,
    latest: persist::LatestRecords,
    told: Vec<AppliedEntry>,
    notified: Vec<CommitNotifications>,
    changes_members: bool,
    /// Whether an entry did more than change rows, so that the batch must not be [written behind](OrderedStore::write_behind).
    is_urgent: bool,
}

impl RaftStateMachine<Group> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogIdOf<Group>>, StoredMembershipOf<Group>), io::Error> {
        Ok((self.applied.last, self.applied.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Group>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.ready_chunks(APPLIED_TOGETHER_MAX);
        while let Some(together) = entries.next().await {
            let mut batch = ApplyBatch::default();
            let mut replies = vec![];
            let mut failed = None;
            for next in together {
                let (entry, responder) = match next {
                    Ok(next) => next,
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                };
                let log_id = entry.log_id();
                if log_id.index != self.applied.last.map_or(0, |last| last.index + 1) {
                    failed = Some(io::Error::other(format!("the log has no entry between {:?} and {log_id}", self.applied.last)));
                    break;
                }
                if let EntryPayload::Normal(Proposal::Rebase(rebase)) = entry.payload {
                    self.record(std::mem::take(&mut batch))?;
                    Box::pin(self.rebase(rebase, log_id)).await?;
                }
                // A panic here would recur at every replay and on every replica, so stop at once and report it.
                let (this, decided) = (&mut *self, &mut batch);
                let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| this.decide(entry.payload, log_id, decided)));
                let reply = result.unwrap_or_else(|_| {
                    tracing::error!(%log_id, page = "docs/operating/apply-panic.md", "applying a log entry panicked; this node stops");
                    std::process::abort()
                });
                match reply {
                    Ok(reply) => replies.push((responder, reply)),
                    Err(UnreadableEntry(reason)) => {
                        tracing::error!(
                            %log_id,
                            reason,
                            page = "docs/operating/newer-entry.md",
                            "this node stops: a later version of Quire wrote a log entry that it cannot read"
                        );
                        let reason = format!("log entry {log_id} is of a later version of Quire (see {PAGE}): {reason}");
                        self.published.end(reason.clone());
                        failed = Some(io::Error::new(io::ErrorKind::Unsupported, reason));
                        break;
                    }
                }
            }
            self.record(batch)?;
            for (responder, reply) in replies {
                if let Some(responder) = responder {
                    responder.send(reply);
                }
            }
            if let Some(error) = failed {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(self.store.clone())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Group>, snapshot: SnapshotBytes) -> Result<(), io::Error> {
        let (head, snapshot) = Reader::begin(snapshot).await?;
        let applied = Applied { last: meta.last_log_id, membership: meta.last_membership.clone(), ..head };
        if let Err(reason) = applied.check_level() {
            tracing::error!(reason, page = "docs/operating/newer-entry.md", "this node stops: it cannot take the group's state");
            self.published.end(format!("cannot take the group's state: {reason}"));
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }
        StateMachine::write_snapshot(self.store.clone(), snapshot, &applied).await?;
        self.applied = applied;
        self.reload().await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Group, SnapshotBytes>>, io::Error> {
        if self.applied.last.is_none() {
            return Ok(None);
        }
        self.get_snapshot_builder().await.build_snapshot().await.map(Some)
    }
}
