//! This node's replica as the rest of the service uses it: reading the view and proposing to the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ServerState};
use parking_lot::{Mutex, MutexGuard};
use quire_kit::clock;
use quire_log::Level;
use quire_proto::encode_entry;
use quire_types::counters::{Latest, Sum};
use quire_types::{Change, DeltaMeta, Incarnation, LogEntry, LogTime, Lsn, NodeId, Outcome, RowId, TableId, TableRead, Term, TxnId, View};

use crate::counters::Counters;
use crate::leader_lease::LeaderLease;
use crate::persist::delta_key;
use crate::raft::agreed::SharedLogStatus;
use crate::raft::bucket_log::lease::Lease;
use crate::raft::elections::LEASED_ANSWER_AGE_MAX;
use crate::raft::large_entries::LargeEntrySender;
use crate::raft::{Duty, Group, Horizon, Leadership, Proposal, Raft};
use crate::read_leases::{LEASE, ReadLeases};
use crate::recent_notifications::{CommitNotifications, NotificationBuffer};
use crate::sizes::{SizeTally, Sizes};
use crate::store::{Family, OrderedStore, StoreFailure};
use crate::store_clock::StoreClock;
use crate::writer_lease::WriterLease;

/// The number of recent log entries whose changes are cached for callers that lag slightly, or one for each table if that is more.
/// Other callers get the whole view.
const RECENT_MAX: usize = 4096;
/// The maximum total number of changes cached for recent log entries, or one for each table if that is more.
const RECENT_CHANGES_MAX: usize = 65_536;
/// The maximum size of a log entry whose rows are cached along with the recent changes, since readers will want them next. The rows of
/// larger entries are fetched by a separate request.
pub(crate) const RECENT_ENTRY_BYTES_MAX: usize = 8 << 10;
/// The maximum total size of the cached rows: 32 MiB.
const RECENT_ROW_BYTES_MAX: usize = RECENT_MAX * RECENT_ENTRY_BYTES_MAX;

/// The timeout for a majority to confirm that this node leads, enough for a slow link. The caller looks for another leader meanwhile.
const CONFIRM_MAX: Duration = Duration::from_secs(5);

/// The state that the state machine publishes to the rest of the node: the view, recent changes and membership.
#[derive(Default)]
pub(crate) struct PublishedState {
    inner: Mutex<PublishedView>,
    advanced: tokio::sync::Notify,
    redefined: tokio::sync::Notify,
    agreed: SharedLogStatus,
    members: Mutex<Members>,
    lock_connections: Mutex<BTreeSet<u64>>,
    incarnations: Mutex<BTreeSet<Incarnation>>,
    /// The name of the log whose standby this log is or was.
    primary_log: Mutex<String>,
    /// Whether this node has been removed from the group.
    left: AtomicBool,
    /// The reason that the node has stopped for good, if a restart would not help.
    ended: OnceLock<String>,
}

#[derive(Default)]
struct PublishedView {
    view: Arc<View>,
    log_name: Option<String>,
    /// The effects of recent log entries, oldest first and without gaps.
    recent: VecDeque<Arc<AppliedEntry>>,
    recent_changes: usize,
    recent_row_bytes: usize,
    notified: NotificationBuffer,
}

/// The storage group's membership as of one log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    pub(crate) as_of: u64,
    pub(crate) addresses: BTreeMap<u64, String>,
    pub(crate) voters: Arc<[u64]>,
    /// The nodes that have been removed from the group.
    pub(crate) removed: BTreeSet<u64>,
}

/// The changes of one applied log entry, as sent to compute nodes.
pub(crate) struct AppliedEntry {
    pub(crate) lsn: Lsn,
    pub(crate) changes: Vec<Change>,
    /// The delta rows of a small entry, as (table, first row id, encoded rows).
    pub(crate) rows: Vec<(TableId, RowId, Bytes)>,
    /// The changes as they are sent, encoded when the first compute node asks.
    pub(crate) encoded: OnceLock<Vec<Bytes>>,
}

impl AppliedEntry {
    pub(crate) fn new(lsn: Lsn, changes: Vec<Change>, rows: Vec<(TableId, RowId, Bytes)>) -> AppliedEntry {
        AppliedEntry { lsn, changes, rows, encoded: OnceLock::new() }
    }

    fn row_bytes(&self) -> usize {
        self.rows.iter().map(|(_, _, rows)| rows.len()).sum()
    }
}

/// The changes that bring a caller's view from its known LSN up to date.
pub(crate) struct ViewUpdate {
    /// The random name that identifies the Raft log.
    pub(crate) log_name: String,
    /// The LSN of the caller's read view once it has applied the update.
    pub(crate) lsn: Lsn,
    /// Whether the update rebuilds the whole read view from an empty one.
    pub(crate) full: bool,
    /// The changes of each log entry, in order.
    pub(crate) told: Vec<Arc<AppliedEntry>>,
    /// If the update omits the segments' metadata, the snapshot from which only the segments' ids are sent.
    pub(crate) ids_only: Option<Arc<View>>,
}

impl PublishedState {
    /// Publishes a view that was loaded at startup or from a Raft snapshot, and clears the recent changes.
    pub(crate) fn reset(&self, view: View, log_name: Option<String>) {
        let notified = NotificationBuffer::beginning_at(view.lsn);
        *self.inner.lock() = PublishedView { view: Arc::new(view), log_name, notified, ..PublishedView::default() };
        self.advanced.notify_waiters();
    }

    /// Publishes the view, changes and notifications of newly applied entries, and wakes waiters.
    pub(crate) fn advance(&self, view: View, told: Vec<AppliedEntry>, notified: Vec<CommitNotifications>) {
        let mut shown = self.inner.lock();
        notified.into_iter().for_each(|told| shown.notified.add(told));
        for told in told {
            shown.recent_changes += told.changes.len();
            shown.recent_row_bytes += told.row_bytes();
            shown.recent.push_back(Arc::new(told));
        }
        // The whole view costs a caller at least one change for each table, so as many are worth keeping.
        let tables = view.tables.len();
        while shown.recent.len() > RECENT_MAX.max(tables)
            || shown.recent_changes > RECENT_CHANGES_MAX.max(tables)
            || shown.recent_row_bytes > RECENT_ROW_BYTES_MAX
        {
            let Some(forgotten) = shown.recent.pop_front() else { break };
            shown.recent_changes -= forgotten.changes.len();
            shown.recent_row_bytes -= forgotten.row_bytes();
        }
        if !Arc::ptr_eq(&shown.view.catalog, &view.catalog) {
            self.redefined.notify_one();
        }
        shown.view = Arc::new(view);
        drop(shown);
        self.advanced.notify_waiters();
    }

    /// Waits until the catalog has changed since this function last returned. Only one task may call it.
    pub(crate) async fn catalog_changed(&self) {
        self.redefined.notified().await;
    }

    pub(crate) fn name(&self, log_name: Option<String>) {
        self.inner.lock().log_name = log_name;
    }

    /// Returns the log's feature level, time, oldest readable point and archive position.
    pub(crate) fn agreed(&self) -> &SharedLogStatus {
        &self.agreed
    }

    /// Publishes a new group membership.
    pub(crate) fn set_members(&self, members: Members) {
        *self.members.lock() = members;
    }

    /// The members, as far as this node has applied the log.
    pub(crate) fn members(&self) -> Members {
        self.members.lock().clone()
    }

    /// Publishes the connections for locks that the log lists.
    pub(crate) fn set_lock_connections(&self, listed: &BTreeSet<u64>) {
        let mut shown = self.lock_connections.lock();
        if *shown != *listed {
            shown.clone_from(listed);
        }
    }

    /// Returns the connections for locks that the log lists, as far as this node has applied the log.
    pub(crate) fn lock_connections(&self) -> BTreeSet<u64> {
        self.lock_connections.lock().clone()
    }

    /// Publishes the incarnations of compute nodes that the log lists.
    pub(crate) fn set_incarnations(&self, listed: &BTreeSet<Incarnation>) {
        let mut shown = self.incarnations.lock();
        if *shown != *listed {
            shown.clone_from(listed);
        }
    }

    /// Returns the incarnations of compute nodes that the log lists, as far as this node has applied the log.
    pub(crate) fn incarnations(&self) -> BTreeSet<Incarnation> {
        self.incarnations.lock().clone()
    }

    pub(crate) fn set_primary_log(&self, log: &str) {
        log.clone_into(&mut self.primary_log.lock());
    }

    /// Returns the name of the log whose standby this log is or was; empty if it began as a primary.
    pub(crate) fn primary_log(&self) -> String {
        self.primary_log.lock().clone()
    }

    /// Returns the ids of the voting members.
    pub(crate) fn voters(&self) -> Arc<[u64]> {
        self.members.lock().voters.clone()
    }

    /// Records that this node cannot continue, even after a restart. Only the first reason is kept.
    pub(crate) fn end(&self, reason: String) {
        self.ended.get_or_init(|| reason);
    }

    /// Records that this node was removed from the group.
    pub(crate) fn leave(&self) {
        self.left.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.left.load(Ordering::Relaxed)
    }

    pub(crate) fn ended(&self) -> Option<&String> {
        self.ended.get()
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.inner.lock().view.clone()
    }

    pub(crate) fn log_name(&self) -> Option<String> {
        self.inner.lock().log_name.clone()
    }

    /// Whether the log has this name.
    pub(crate) fn is_named(&self, log_name: &str) -> bool {
        self.inner.lock().log_name.as_deref() == Some(log_name)
    }

    /// Returns the changes for a caller that knows the log up to `known`; `None` while the log has no name. With `names_only`, a full read
    /// view lists segments by id only: from feature level 5 on every node retains their metadata for as long as it may be requested.
    pub(crate) fn since(&self, log_name: &str, known: Lsn, names_only: bool) -> Option<ViewUpdate> {
        let shown = self.inner.lock();
        let name = shown.log_name.clone()?;
        let lsn = shown.view.lsn;
        let continues =
            name == log_name && known <= lsn && (known == lsn || shown.recent.front().is_some_and(|first| first.lsn.0 <= known.0 + 1));
        if continues && known > Lsn(0) {
            // Most callers are only a few entries behind, so use a binary search instead of a walk under the lock.
            let from = shown.recent.partition_point(|told| told.lsn <= known);
            let told = shown.recent.range(from..).cloned().collect();
            return Some(ViewUpdate { log_name: name, lsn, full: false, told, ids_only: None });
        }
        let view = shown.view.clone();
        drop(shown);
        let ids_only = (names_only && self.agreed.level() >= Level::FIFTH).then(|| view.clone());
        let changes = if ids_only.is_some() { view.outline() } else { view.dump() };
        Some(ViewUpdate { log_name: name, lsn, full: true, told: vec![Arc::new(AppliedEntry::new(lsn, changes, vec![]))], ids_only })
    }

    /// Returns the view if a caller knows this log up to `known`, and the recent changes do not reach back that far.
    pub(crate) fn view_beyond_recent(&self, log_name: &str, known: Lsn) -> Option<Arc<View>> {
        let shown = self.inner.lock();
        let is_behind = Lsn(0) < known && known < shown.view.lsn;
        let is_beyond = is_behind && shown.recent.front().is_none_or(|first| first.lsn.0 > known.0 + 1);
        (is_beyond && shown.log_name.as_deref() == Some(log_name)).then(|| shown.view.clone())
    }

    /// Returns the current LSN and the notifications committed after `lsn`, which are `None` if some may have been evicted.
    pub(crate) fn notified(&self, lsn: Lsn) -> (Lsn, Option<Vec<Arc<CommitNotifications>>>) {
        let shown = self.inner.lock();
        (shown.view.lsn, shown.notified.since(lsn))
    }

    /// Completes when entries are applied after this call.
    pub(crate) fn advanced(&self) -> impl Future<Output = ()> {
        self.advanced.notified()
    }

    /// Completes when this node has applied the log up to `lsn` or later.
    pub(crate) async fn reached(&self, lsn: Lsn) {
        loop {
            let advanced = self.advanced.notified();
            if self.view().lsn >= lsn {
                return;
            }
            advanced.await;
        }
    }
}

/// The reason that a proposal to the log has no outcome.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ProposeError {
    /// Another node leads, or none does. Nothing was written.
    #[error("this node does not lead the log")]
    NotLeader(Option<(NodeId, String)>),
    /// The entry may or may not be applied. The caller should retry with the same transaction id.
    #[error("the outcome is not known: {0}")]
    Unknown(String),
    /// This node's storage has failed.
    #[error("this node has stopped: {0}")]
    Stopped(String),
    /// The entry needs a higher feature level than the log has. Nothing was written.
    #[error("it needs level {needed} of the log, which is at level {in_force}")]
    NotYet { needed: Level, in_force: Level },
}

/// This node's replica of the database, for reading the view and proposing log entries.
pub(crate) struct Replica {
    raft: Raft,
    pub(crate) store: Arc<dyn OrderedStore>,
    published: Arc<PublishedState>,
    ahead: Arc<LargeEntrySender>,
    pub(crate) leases: ReadLeases,
    pub(crate) writer_lease: WriterLease,
    pub(crate) leader_lease: Arc<LeaderLease>,
    /// The lease on the log, if the log is in a bucket.
    pub(crate) log_lease: Option<Arc<Lease>>,
    pub(crate) store_clock: StoreClock,
    counters: Mutex<Counters>,
    sizes: Mutex<SizeTally>,
}

impl Replica {
    pub(crate) fn new(
        raft: Raft,
        store: Arc<dyn OrderedStore>,
        published: Arc<PublishedState>,
        ahead: Arc<LargeEntrySender>,
        log_lease: Option<Arc<Lease>>,
    ) -> Replica {
        Replica {
            raft,
            store,
            published,
            ahead,
            leases: ReadLeases::new(),
            writer_lease: WriterLease::new(),
            leader_lease: Arc::default(),
            log_lease,
            store_clock: StoreClock::default(),
            counters: Mutex::default(),
            sizes: Mutex::default(),
        }
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn published(&self) -> &PublishedState {
        &self.published
    }

    /// Returns the read view of the database as of the last log entry that this node has applied.
    pub(crate) fn view(&self) -> Arc<View> {
        self.published.view()
    }

    /// Returns the sizes of all tables together.
    pub(crate) fn sizes(&self) -> Sizes {
        let mut tally = self.sizes.lock();
        tally.sizes_of(self.view())
    }

    /// Locks the cluster's cumulative statistics of the current term. Only the leader has any.
    pub(crate) fn counters(&self) -> MutexGuard<'_, Counters> {
        let mut counters = self.counters.lock();
        counters.enter_term(self.term(), clock::wall());
        counters
    }

    /// Counts a seal or a compaction of a table in the cumulative statistics.
    pub(crate) fn count_upkeep(&self, table: TableId, sum: Sum, latest: Latest) {
        let view = self.view();
        self.counters().count_upkeep(&view.catalog, table, sum, latest, clock::wall());
    }

    /// Reads a delta batch's encoded rows; `None` if this node does not have the batch.
    pub(crate) fn delta(&self, table: TableId, first: RowId) -> Result<Option<Bytes>, StoreFailure> {
        self.store.get(Family::Delta, &delta_key(table, first))
    }

    /// Reads the encoded rows of consecutive delta batches; `None` if this node lacks any of them.
    pub(crate) fn deltas(&self, table: TableId, deltas: &[DeltaMeta]) -> Result<Option<Vec<Bytes>>, StoreFailure> {
        let (Some(first), Some(last)) = (deltas.first(), deltas.last()) else { return Ok(Some(vec![])) };
        // The keys are adjacent, so one scan reads them all.
        let (start, end) = (delta_key(table, first.first), delta_key(table, RowId(last.first.0 + 1)));
        let mut pairs = self.store.scan(Family::Delta, &start, Some(end.as_slice()), usize::MAX)?.into_iter();
        let rows_of = |delta: &DeltaMeta| {
            let wanted = delta_key(table, delta.first);
            pairs.find(|(key, _)| **key == *wanted).map(|(_, rows)| rows)
        };
        Ok(deltas.iter().map(rows_of).collect())
    }

    /// Whether this node leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    pub(crate) fn duty(&self) -> Duty {
        self.published.agreed().terms().duty
    }

    /// Whether this node leads a log that takes commits, as far as it knows.
    pub(crate) fn leads_primary(&self) -> bool {
        self.is_leader() && self.duty() == Duty::Primary
    }

    /// Returns this node's leadership, if the node believes that it leads and has applied all entries of earlier leaders.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        let applied = self.published.agreed().terms();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let own = Leadership { term: metrics.current_term, node: metrics.id };
        (metrics.state == ServerState::Leader && own == Leadership { term: applied.term.0, node: applied.leader }).then_some(own)
    }

    /// Checks that this node believes it is the leader. The error names the leader, if known.
    pub(crate) fn check_leads(&self) -> Result<(), ProposeError> {
        if self.is_leader() {
            return Ok(());
        }
        let metrics = self.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.filter(|id| *id != metrics.id).and_then(|id| {
            let (_, node) = metrics.membership_config.nodes().find(|(member, _)| **member == id)?;
            Some((NodeId(id), node.addr.clone()))
        });
        Err(ProposeError::NotLeader(leader))
    }

    /// Returns the latest Raft term that this node knows. The term is part of object names and identifies the log that wrote them.
    pub(crate) fn term(&self) -> Term {
        // Raft's metrics lag briefly after a start, and after an empty node has received a snapshot.
        Term(self.raft.metrics().borrow_watched().current_term).max(self.published.agreed().terms().term)
    }

    /// Proposes a log entry, and returns its outcome once the entry is fsynced on a majority and applied here.
    pub(crate) async fn propose(&self, entry: LogEntry) -> Result<Outcome, ProposeError> {
        let outcomes = self.propose_all(std::slice::from_ref(&entry)).await?;
        outcomes.into_iter().next().ok_or_else(no_outcome)
    }

    /// Proposes several log entries as one Raft entry, and returns the outcome of each.
    pub(crate) async fn propose_all(&self, entries: &[LogEntry]) -> Result<Vec<Outcome>, ProposeError> {
        let agreed = self.published.agreed();
        check_level(entries, agreed.level())?;
        let encoded = entries.iter().map(encode_entry).collect();
        let proposal = match agreed.level() >= Level::SECOND {
            // An entry whose time is before the log's gets the log's when it is applied.
            true => Proposal::Timed { at: LogTime(clock::wall().as_micros() as u64), entries: encoded },
            false => Proposal::Entries(encoded),
        };
        let outcomes = self.write(proposal).await?;
        if outcomes.len() == entries.len() { Ok(outcomes) } else { Err(no_outcome()) }
    }

    /// Looks up a transaction's outcome in this node's applied state; `None` if the transaction is unknown or no longer retained.
    pub(crate) async fn outcome(&self, txn_id: TxnId) -> Result<Option<Outcome>, ProposeError> {
        let look = self.raft.with_state_machine(move |machine| {
            let outcome = machine.outcome(txn_id);
            Box::pin(async move { outcome })
        });
        look.await.map_err(|fatal| ProposeError::Stopped(fatal.to_string()))
    }

    /// Tests the reads of open transactions, each with its snapshot. Returns for each transaction a table whose reads are outdated.
    pub(crate) async fn outdated_reads(&self, checks: Vec<(Lsn, Vec<TableRead>)>) -> Result<Vec<Option<TableId>>, ProposeError> {
        let lsn = self.view().lsn;
        if checks.iter().all(|(snapshot, _)| *snapshot >= lsn) {
            return Ok(vec![None; checks.len()]);
        }
        let look = self.raft.with_state_machine(move |machine| {
            let tables = checks.iter().map(|(snapshot, reads)| machine.first_outdated(*snapshot, reads)).collect();
            Box::pin(async move { tables })
        });
        look.await.map_err(|fatal| ProposeError::Stopped(fatal.to_string()))
    }

    /// Stops sending large log entries ahead of their Raft appends to nodes that are no longer members.
    pub(crate) fn send_ahead_only_to(&self, is_member: impl Fn(u64) -> bool) {
        self.ahead.keep_only(is_member);
    }

    /// Names the log, unless it has a name.
    pub(crate) async fn propose_name(&self, name: String) -> Result<(), ProposeError> {
        self.write(Proposal::Name(name)).await.map(|_| ())
    }

    /// Raises the log's feature level, which every node of the group must support.
    pub(crate) async fn propose_level(&self, to: Level) -> Result<(), ProposeError> {
        self.write(Proposal::Raise { to: to.0, version: env!("CARGO_PKG_VERSION").to_string() }).await.map(|_| ())
    }

    /// Proposes that all nodes trim the archive queue up to `through`. With `gap`, those changes are not in the archive.
    pub(crate) async fn propose_archived(&self, through: Lsn, gap: bool) -> Result<(), ProposeError> {
        self.write(Proposal::Archived { through, gap }).await.map(|_| ())
    }

    /// Proposes a new oldest readable point, which releases the data that only earlier points need.
    pub(crate) async fn propose_horizon(&self, horizon: Horizon) -> Result<(), ProposeError> {
        self.write(Proposal::Horizon(horizon)).await.map(|_| ())
    }

    /// Proposes a log entry that sets the replicated log's clock, which timestamps commits, back to `at`. Needs feature level 7.
    pub(crate) async fn propose_time(&self, at: LogTime) -> Result<(), ProposeError> {
        self.write(Proposal::SetTime(at)).await.map(|_| ())
    }

    /// Lists a connection for locks in the log. Needs feature level 10.
    pub(crate) async fn propose_attach(&self, connection: u64) -> Result<(), ProposeError> {
        self.write(Proposal::Attach(connection)).await.map(|_| ())
    }

    /// Removes connections for locks from the log's list. Needs feature level 10.
    pub(crate) async fn propose_expel(&self, connections: Vec<u64>) -> Result<(), ProposeError> {
        self.write(Proposal::Expel(connections)).await.map(|_| ())
    }

    /// Lists an incarnation of a compute node in the log. Needs feature level 11.
    pub(crate) async fn propose_admit(&self, incarnation: Incarnation) -> Result<(), ProposeError> {
        self.write(Proposal::Admit(incarnation)).await.map(|_| ())
    }

    /// Removes incarnations of compute nodes from the log's list. Needs feature level 11.
    pub(crate) async fn propose_fence(&self, incarnations: Vec<Incarnation>) -> Result<(), ProposeError> {
        self.write(Proposal::Fence(incarnations)).await.map(|_| ())
    }

    /// Proposes an entry of a standby, a demotion or a promotion.
    pub(crate) async fn propose_for_standby(&self, proposal: Proposal) -> Result<(), ProposeError> {
        let in_force = self.published.agreed().level();
        if in_force < Level::ELEVENTH {
            return Err(ProposeError::NotYet { needed: Level::ELEVENTH, in_force });
        }
        // A compute node must not go on with a snapshot that says otherwise about writes.
        let is_switch = matches!(proposal, Proposal::Demote | Proposal::Promote);
        let _no_lease = if is_switch { Some(self.writer_lease.end().await) } else { None };
        self.write(proposal).await.map(|_| ())
    }

    async fn write(&self, proposal: Proposal) -> Result<Vec<Outcome>, ProposeError> {
        self.check_leads()?;
        let _changing = self.leases.end().await;
        for bytes in proposal.parts() {
            self.ahead.send(bytes).await;
        }
        let began = clock::now();
        loop {
            match self.raft.client_write(proposal.clone()).await {
                Ok(response) => return Ok(response.data.0),
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                    let still_leads = to.reason == ForwardReason::LeaseExpired && clock::since(began) < CONFIRM_MAX;
                    if !still_leads {
                        return Err(ProposeError::NotLeader(leader_of(&to)));
                    }
                    // Nothing was written: the majority's last acknowledgement is too old. With slow replies that often happens briefly.
                    self.confirm(None).await.map_err(|error| match error {
                        ProposeError::Unknown(_) => ProposeError::NotLeader(None),
                        other => other,
                    })?;
                }
                Err(RaftError::APIError(other)) => return Err(ProposeError::Unknown(other.to_string())),
                Err(RaftError::Fatal(fatal)) => return Err(ProposeError::Stopped(fatal.to_string())),
            }
        }
    }

    /// Waits until this node's view holds every commit acknowledged before the call. By the leader's lease when it is fresh, else by
    /// asking a majority (Raft dissertation, section 6.4).
    pub(crate) async fn linearize(&self) -> Result<(), ProposeError> {
        if self.holds_log() && self.raft.ensure_linearizable(by_lease()).await.is_ok() {
            return Ok(());
        }
        self.confirm(Some(Duration::ZERO)).await
    }

    /// Waits until the view has every acknowledged commit, and returns the duration of a [read lease](crate::read_leases) during which
    /// nothing more commits. The duration is zero if no lease is granted.
    pub(crate) async fn linearize_leased(&self) -> Result<Duration, ProposeError> {
        // Raft itself transfers leadership from a node that is no longer a voter, 150 ms after that change commits.
        if self.leases.grant() && self.votes() {
            return self.confirm(Some(LEASED_ANSWER_AGE_MAX)).await.map(|()| LEASE);
        }
        self.linearize_by_leader_lease().await.map(|()| Duration::ZERO)
    }

    /// Waits until the view has every acknowledged commit, and tries to grant a caller the [writer lease](crate::writer_lease).
    pub(crate) async fn linearize_for_writer(&self, caller: u64) -> Result<bool, ProposeError> {
        self.linearize_by_leader_lease().await?;
        Ok(self.leader_lease.holds(clock::now()) && self.writer_lease.grant(caller))
    }

    async fn linearize_by_leader_lease(&self) -> Result<(), ProposeError> {
        if self.leader_lease.holds(clock::now()) { Ok(()) } else { Box::pin(self.renew_lease()).await }
    }

    /// Waits until the view has every acknowledged commit, and renews the [leader lease](crate::leader_lease) if a majority has answered
    /// recently enough.
    async fn renew_lease(&self) -> Result<(), ProposeError> {
        let (asked, votes) = (clock::now(), self.votes());
        if votes && self.holds_log() && self.raft.ensure_linearizable(by_lease()).await.is_ok() {
            self.leader_lease.renew(asked);
            return Ok(());
        }
        self.linearize().await
    }

    /// Whether no other node can have taken the log from its bucket, if it is in one.
    pub(crate) fn holds_log(&self) -> bool {
        self.log_lease.as_ref().is_none_or(|lease| lease.holds())
    }

    fn votes(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.voter_ids().any(|id| id == metrics.id)
    }

    /// Waits until a majority confirms this node's leadership. Acknowledgements up to `age_max` old count; the default is Raft's lease
    /// duration.
    async fn confirm(&self, age_max: Option<Duration>) -> Result<(), ProposeError> {
        if let Some(lease) = self.log_lease.as_ref().filter(|lease| !lease.holds()) {
            match Box::pin(clock::timeout(CONFIRM_MAX, lease.until_held())).await {
                Ok(true) => {}
                Ok(false) => return Err(ProposeError::NotLeader(None)),
                Err(_) => return Err(ProposeError::Unknown("the log store does not answer".into())),
            }
        }
        match self.raft.ensure_linearizable(LinearizerOption::new(age_max, true).with_wait_timeout(CONFIRM_MAX)).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(ProposeError::NotLeader(leader_of(&to))),
            Err(RaftError::APIError(other)) => Err(ProposeError::Unknown(other.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(fatal.to_string())),
        }
    }
}

/// Returns the options of a read that succeeds only if a majority has answered recently enough, and sends no message.
fn by_lease() -> LinearizerOption {
    LinearizerOption::new(Some(LEASED_ANSWER_AGE_MAX), false).with_wait_timeout(Duration::ZERO)
}

/// Checks that no entry needs a higher feature level than the one in force.
fn check_level(entries: &[LogEntry], in_force: Level) -> Result<(), ProposeError> {
    match entries.iter().map(Level::needed_by).max() {
        Some(needed) if needed > in_force => Err(ProposeError::NotYet { needed, in_force }),
        _ => Ok(()),
    }
}

fn no_outcome() -> ProposeError {
    ProposeError::Unknown("the log gave no outcome".into())
}

pub(crate) fn leader_of(to: &ForwardToLeader<Group>) -> Option<(NodeId, String)> {
    Some((NodeId(to.leader_id?), to.leader_node.as_ref()?.addr.clone()))
}

#[cfg(test)]
mod tests {
    use quire_types::{Compact, RowSet};

    use super::*;

    #[test]
    fn an_entry_waits_for_its_level() {
        let entry = LogEntry::Compact(Compact { table: TableId(1), inputs: vec![], outputs: vec![], dropped: RowSet::default() });
        assert!(check_level(&[], Level(0)).is_ok());
        assert!(check_level(std::slice::from_ref(&entry), Level::FIRST).is_ok());
        let refused = check_level(&[entry], Level(0));
        assert!(matches!(refused, Err(ProposeError::NotYet { needed: Level::FIRST, in_force: Level(0) })), "{refused:?}");
    }

    #[test]
    fn a_view_of_many_tables_keeps_more_entries_but_not_more_rows() {
        let sends_whole_view = |tables: u32, row_bytes: usize| {
            let mut view: View = View { lsn: Lsn(5000), ..View::default() };
            for id in 0..tables {
                view.tables.insert(TableId(id), Arc::default());
            }
            let rows = Bytes::from(vec![0u8; row_bytes]);
            let told = (1..=5000).map(|lsn| AppliedEntry::new(Lsn(lsn), vec![], vec![(TableId(0), RowId(lsn), rows.clone())]));
            let published = PublishedState::default();
            published.name(Some("log".into()));
            published.advance(view, told.collect(), vec![]);
            published.since("log", Lsn(1), false).expect("the log has a name").full
        };
        assert!(sends_whole_view(10, 1));
        assert!(!sends_whole_view(6000, 1));
        assert!(sends_whole_view(6000, RECENT_ENTRY_BYTES_MAX));
    }
}
