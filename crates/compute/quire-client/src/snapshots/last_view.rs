//! The last read view and its lease, and how a reply from the leader advances them.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, RowSet, TableId};
use tonic::Status;

use crate::snapshots::manifest::View;
use crate::snapshots::read_tables::ReadTables;
use crate::snapshots::recent_rows::RecentRows;
use crate::snapshots::watched_tables::WatchedTables;

/// The size limit, in 8-byte words, of each of a table's two generations of ids of deleted and physically removed rows: at most 4 MiB
/// together.
const PURGED_WORDS_MAX: u64 = 1 << 18;

/// The client's last read view with its lease, and what arrives with snapshots. This type sends no request.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    state: Mutex<State>,
    /// A lock held while the next read view is built, from a snapshot reply or a lock grant.
    advancing: Mutex<()>,
    /// The counter of snapshots served under a read lease. The handle is cached, because nearly every statement updates a snapshot metric.
    leased: OnceLock<metrics::Counter>,
    /// Whether a snapshot was wanted since the last commit request, so that the next one is worth a snapshot in its reply.
    is_read: AtomicBool,
    /// Whether the last read view is of a standby or a demoted database.
    pub(crate) is_standby: Arc<AtomicBool>,
    /// The cache of delta rows that arrived with snapshots.
    pub(crate) recent_rows: RecentRows,
    pub(crate) read_tables: ReadTables,
    pub(crate) watched_tables: WatchedTables,
}

#[derive(Debug, Default)]
struct State {
    known: Option<KnownView>,
    /// The end of the lease, until which the last read view has every commit that any client knows of.
    leased_until: Option<Instant>,
    /// The number of times that a lease was ended early. A reply renews the lease only if that has not happened since its request.
    ended_leases: u64,
    /// The error of the running snapshot request's last attempt, for callers that time out before the request does.
    trouble: Option<String>,
    /// The number of catalog changes committed through this client.
    definitions: u64,
    /// For each table, the deleted rows recently purged from its segments and thus from its delete set, in a newer and an older generation.
    purged: HashMap<TableId, [RowSet; 2]>,
    /// The LSN of the last full snapshot. The client does not know which deleted rows were physically removed before it.
    followed_since: Lsn,
    /// The log's number among the restored logs of its object store, or 0.
    timeline: u32,
}

#[derive(Clone, Debug)]
struct KnownView {
    log_id: String,
    view: Arc<View>,
    /// The client's count of catalog changes at the time when this read view was requested.
    definitions: u64,
}

/// What the client knew when it sent a request whose reply brings a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Basis {
    known: Option<KnownView>,
    definitions: u64,
    ended_leases: u64,
    /// When the request was sent, from which the lease counts.
    asked: Instant,
}

impl Basis {
    /// Returns the LSN that the reply continues, or 0 for a full snapshot.
    pub(crate) fn lsn(&self) -> Lsn {
        self.known.as_ref().map_or(Lsn(0), |known| known.view.lsn)
    }

    /// Returns the id of the log that the reply continues, or an empty string for a full snapshot.
    pub(crate) fn log_id(&self) -> String {
        self.known.as_ref().map(|known| known.log_id.clone()).unwrap_or_default()
    }
}

/// The read view after the reply to a snapshot request, and the leader's answers to what the request carried.
pub(crate) struct Refreshed {
    pub(crate) view: Arc<View>,
    pub(crate) locks: Option<v1::LockAnswers>,
    /// For each read check of the request, a table whose reads are outdated, or 0.
    pub(crate) outdated_tables: Vec<u32>,
}

impl Snapshots {
    /// Returns the LSN of the last read view, or 0 before the first.
    pub(crate) fn known_lsn(&self) -> Lsn {
        self.state.lock().known.as_ref().map_or(Lsn(0), |known| known.view.lsn)
    }

    /// Stops using the lease, and those that replies to earlier requests bring.
    pub(crate) fn end_lease(&self) {
        self.state.lock().end_lease();
    }

    /// Returns the basis for a snapshot in the reply to a commit request, unless this client has only been writing.
    pub(crate) fn basis_for_commits(&self) -> Option<Basis> {
        let state = self.state.lock();
        (self.is_read.swap(false, Ordering::Relaxed) && state.known.is_some()).then(|| state.basis())
    }

    /// Returns the basis for a snapshot request that is sent now.
    pub(crate) fn basis(&self) -> Basis {
        self.state.lock().basis()
    }

    /// Records that a caller wants a snapshot.
    pub(crate) fn note_read(&self) {
        self.is_read.store(true, Ordering::Relaxed);
    }

    /// Returns the last read view if its lease is still valid.
    pub(crate) fn leased_view(&self) -> Option<Arc<View>> {
        let view = {
            let state = self.state.lock();
            self.note_read();
            state.latest().filter(|_| state.leased_until.is_some_and(|until| clock::now() < until))?.view.clone()
        };
        self.leased.get_or_init(|| metrics::counter!("quire_client_leased_snapshots_total")).increment(1);
        Some(view)
    }

    /// Returns the last read view, if it includes every catalog change committed through this client.
    pub(crate) fn latest_view(&self) -> Option<Arc<View>> {
        self.state.lock().latest().map(|known| known.view.clone())
    }

    /// Marks the last read view as outdated after a catalog change or a rejected commit. [`Snapshots::latest_view`] returns `None` until
    /// the next snapshot.
    pub(crate) fn outdate_view(&self) {
        self.state.lock().definitions += 1;
    }

    /// Returns the last read view, which may be stale.
    pub(crate) fn known_view(&self) -> Option<Arc<View>> {
        self.state.lock().known.as_ref().map(|known| known.view.clone())
    }

    /// Returns both generations of a table's purged rows, or `None` if the client has not seen all changes since `lsn`.
    pub(crate) fn purged_since(&self, table: TableId, lsn: Lsn) -> Option<[RowSet; 2]> {
        let state = self.state.lock();
        (state.followed_since <= lsn).then(|| state.purged.get(&table).cloned().unwrap_or_default())
    }

    /// Returns the log's id, if a snapshot has been taken.
    pub(crate) fn log_id(&self) -> Option<String> {
        self.state.lock().known.as_ref().map(|known| known.log_id.clone())
    }

    /// Returns the log's number among the restored logs of its object store, or 0.
    pub(crate) fn timeline(&self) -> u32 {
        self.state.lock().timeline
    }

    /// Returns the error of the last attempt to get a snapshot, unless a snapshot has arrived since.
    pub(crate) fn last_trouble(&self) -> Option<String> {
        self.state.lock().trouble.clone()
    }

    pub(crate) fn note_trouble(&self, reason: String) {
        self.state.lock().trouble = Some(reason);
    }
}

impl State {
    fn basis(&self) -> Basis {
        Basis { known: self.known.clone(), definitions: self.definitions, ended_leases: self.ended_leases, asked: clock::now() }
    }

    fn end_lease(&mut self) {
        self.leased_until = None;
        self.ended_leases += 1;
    }

    /// Returns the last known view, if it includes every catalog change committed through this client.
    fn latest(&self) -> Option<&KnownView> {
        self.known.as_ref().filter(|known| known.definitions == self.definitions)
    }
}

/// A complete, validated reply to a snapshot request.
struct Answer {
    log_id: String,
    lsn: Lsn,
    full: bool,
    changes: Vec<Change>,
    rows: Vec<v1::SnapshotRows>,
    /// The ids and sizes of segments, without their descriptions.
    segments: Vec<v1::NamedSegments>,
    lease: Duration,
    locks: Option<v1::LockAnswers>,
    outdated_tables: Vec<u32>,
    watched_tables: Vec<u32>,
    timeline: u32,
    standby_at: Option<LogTime>,
}

/// Assembles the parts of a snapshot reply.
fn joined(parts: Vec<v1::SnapshotReply>) -> Result<Answer, Status> {
    let mut answer: Option<Answer> = None;
    for part in parts {
        let answer = answer.get_or_insert_with(|| Answer {
            log_id: part.log_id.clone(),
            lsn: Lsn(part.lsn),
            full: part.full,
            changes: vec![],
            rows: vec![],
            segments: vec![],
            // A little less: the leader's clock may run faster.
            lease: Duration::from_micros(part.lease_us.into()) * 15 / 16,
            locks: None,
            outdated_tables: vec![],
            watched_tables: vec![],
            timeline: part.timeline,
            standby_at: part.standby_at_us.map(LogTime),
        });
        if answer.log_id != part.log_id || answer.lsn.0 != part.lsn || answer.full != part.full {
            return Err(Status::data_loss("the parts of a snapshot disagree"));
        }
        (answer.locks, answer.outdated_tables, answer.watched_tables) = (part.locks, part.outdated_tables, part.watched_tables);
        answer.rows.extend(part.rows);
        answer.segments.extend(part.segments);
        let malformed = |error: quire_proto::Malformed| Status::data_loss(format!("malformed snapshot: {error}"));
        for change in part.changes {
            answer.changes.push(Change::try_from(change).map_err(malformed)?);
        }
        part.brief_changes.into_iter().try_for_each(|change| quire_proto::decode_brief(change, &mut answer.changes)).map_err(malformed)?;
    }
    answer.ok_or_else(|| Status::data_loss("a snapshot without parts"))
}

impl Snapshots {
    /// Applies the parts of the reply to a snapshot request.
    pub(crate) fn take_reply(&self, basis: Basis, parts: Vec<v1::SnapshotReply>) -> Result<Refreshed, Status> {
        let mut answer = joined(parts)?;
        let locks = answer.locks.take();
        let outdated_tables = std::mem::take(&mut answer.outdated_tables);
        self.watched_tables.set(std::mem::take(&mut answer.watched_tables));
        Ok(Refreshed { view: self.take_answer(basis, answer)?, locks, outdated_tables })
    }

    /// Updates the client's cached snapshot and its lease from a reply. If a snapshot at least as new has arrived meanwhile, with a granted lock
    /// or with commits, returns that one instead.
    fn take_answer(&self, basis: Basis, answer: Answer) -> Result<Arc<View>, Status> {
        let (Basis { known, definitions, ended_leases, asked }, lease) = (basis, answer.lease);
        let _advancing = self.advancing.lock();
        let newer = match (&known, &mut self.state.lock().known) {
            (Some(then), Some(now)) if then.view.lsn < now.view.lsn && answer.lsn <= now.view.lsn && answer.log_id == now.log_id => {
                now.definitions = now.definitions.max(definitions);
                Some(now.view.clone())
            }
            _ => None,
        };
        let view = newer.map_or_else(|| self.advance(known, answer, definitions), Ok)?;
        let mut state = self.state.lock();
        if state.ended_leases == ended_leases && !lease.is_zero() {
            state.leased_until = state.leased_until.max(Some(asked + lease));
        }
        Ok(view)
    }

    /// Applies the snapshot that came with the outcomes of commits. Without one, the last read view lacks those commits, and its lease ends.
    pub(crate) fn take_committed(&self, reply: Option<(Basis, v1::SnapshotReply)>) {
        let Some((basis, part)) = reply else { return self.end_lease() };
        if let Err(status) = joined(vec![part]).and_then(|answer| self.take_answer(basis, answer)) {
            tracing::debug!(%status, "the snapshot in the reply to commits is not used, and the next statement asks for one");
            self.end_lease();
        }
    }

    /// Applies the snapshot that came with a lock grant. Returns its LSN if the client now has that view or a later one.
    pub(crate) fn take_granted(&self, grant: &v1::LockAnswer) -> Result<Option<Lsn>, Status> {
        if grant.snapshot.is_empty() {
            return Ok(None);
        }
        let part = v1::SnapshotReply::decode(grant.snapshot.clone()).map_err(|e| Status::data_loss(format!("malformed snapshot: {e}")))?;
        let (_advancing, lsn) = (self.advancing.lock(), Lsn(part.lsn));
        let known = self.state.lock().known.clone().filter(|known| known.log_id == part.log_id);
        match known {
            Some(known) if known.view.lsn >= lsn => Ok(Some(lsn)),
            Some(known) if known.view.lsn.0 == grant.snapshot_from => {
                let definitions = known.definitions;
                self.advance(Some(known), joined(vec![part])?, definitions).map(|_| Some(lsn))
            }
            _ => Ok(None),
        }
    }

    /// Builds and stores the read view that `answer` describes. `definitions` is the count of catalog changes when it was requested. Readers of
    /// the previous view keep theirs.
    fn advance(&self, known: Option<KnownView>, answer: Answer, definitions: u64) -> Result<Arc<View>, Status> {
        let dropped = answer.changes.iter().filter_map(Change::dropped_table).collect::<BTreeSet<TableId>>();
        if answer.full || !dropped.is_empty() {
            self.recent_rows.forget(|table| answer.full || dropped.contains(&table));
        }
        self.recent_rows.keep(&answer.log_id, answer.rows);
        // The caller holds `advancing`, so sessions need not wait while the view is made.
        let view = match known {
            _ if answer.full => {
                let mut view = View { standby_at: answer.standby_at, ..View::default() };
                view.apply(answer.lsn, &answer.changes);
                for segments in &answer.segments {
                    let table = TableId(segments.table);
                    let rows = Arc::make_mut(view.tables.entry(table).or_default());
                    let earlier = known.as_ref().and_then(|known| known.view.tables.get(&table));
                    Arc::make_mut(&mut rows.segments).extend(segments, earlier.map(|rows| rows.segments.as_ref()))?;
                }
                Arc::new(view)
            }
            Some(known) if known.log_id == answer.log_id && known.view.lsn <= answer.lsn => {
                if known.view.lsn == answer.lsn && answer.changes.is_empty() && known.view.standby_at == answer.standby_at {
                    known.view
                } else {
                    let mut view = View::clone(&known.view);
                    view.standby_at = answer.standby_at;
                    view.apply(answer.lsn, &answer.changes);
                    Arc::new(view)
                }
            }
            _ => {
                // The leader's answer does not continue our view: start again with a full snapshot.
                let mut state = self.state.lock();
                state.known = None;
                state.end_lease();
                return Err(Status::aborted("a snapshot does not continue the last one"));
            }
        };
        let mut state = self.state.lock();
        state.trouble = None;
        self.is_standby.store(view.standby_at.is_some(), Ordering::Relaxed);
        if answer.full {
            (state.purged, state.followed_since, state.timeline) = (HashMap::new(), answer.lsn, answer.timeline);
        }
        for change in &answer.changes {
            if let Change::RowsPurged { table, rows } = change {
                let [newer, older] = state.purged.entry(*table).or_default();
                if newer.words() > PURGED_WORDS_MAX {
                    *older = std::mem::take(newer);
                }
                newer.add(rows);
            }
        }
        dropped.iter().for_each(|table| drop(state.purged.remove(table)));
        let earlier = state.known.replace(KnownView { log_id: answer.log_id, view: view.clone(), definitions });
        // The earlier view is freed outside the lock.
        drop((state, earlier));
        Ok(view)
    }
}
