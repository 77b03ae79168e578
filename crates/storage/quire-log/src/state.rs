//! The replicated state machine, which applies entries and retains their outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quire_types::{
    CatalogChange, Change, Commit, DeltaMeta, EarlierVersions, Incarnation, LogEntry, LogTime, Lsn, Outcome, RowId, RowIds, SegmentMeta,
    TableId, TableRead, TableWrite, TxnId, View,
};

use crate::footprints::{Footprint, Footprints};
use crate::outcomes::Outcomes;
use crate::purged::PurgedRows;
use crate::record::{Record, TableLsns};
use crate::window::{Key, Lock, Window, claim, read_claim};
use crate::{Level, share};

/// The log's replicated state: everything that decides whether a commit conflicts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    /// The feature level whose rules decide entries. The owner of the log persists the level.
    pub(crate) level: Level,
    /// The oldest LSN that can be cloned: segments removed from their last manifest up to this LSN may be deleted. The owner of the log
    /// persists the horizon.
    pub(crate) horizon: Lsn,
    /// The time of the entry that is applied next, which slots record. The owner of the log persists the time.
    pub(crate) at: LogTime,
    /// The incarnations of compute nodes that may commit. The owner of the log persists them.
    pub(crate) incarnations: BTreeSet<Incarnation>,
    /// Whether the log is a standby or demoted. The owner of the log persists that.
    pub(crate) is_read_only: bool,
    pub(crate) view: View,
    pub(crate) lsns: BTreeMap<TableId, TableLsns>,
    pub(crate) window: Window<Key>,
    pub(crate) locks: Window<Lock>,
    pub(crate) purged: PurgedRows,
    pub(crate) footprints: Footprints,
    outcomes: Outcomes,
}

/// The result of applying a log entry, which must be persisted atomically.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplyResult {
    /// The outcome that is returned to the entry's proposer.
    pub outcome: Outcome,
    /// The changes to the view at the outcome's LSN. Empty unless the entry took effect.
    pub changes: Vec<Change>,
    /// The records for later conflict checks, to be persisted with the changes.
    pub records: Vec<Record>,
    /// Rows for the delta: table, first row id, encoded rows.
    pub delta: Vec<(TableId, RowId, Bytes)>,
}

impl State {
    /// Creates the log's state machine as it is before the first entry.
    pub fn new() -> State {
        State::default()
    }

    /// Rebuilds the log's state from the dump of a read view and the persisted records for conflict checks.
    pub fn load(changes: &[Change], records: impl IntoIterator<Item = Record>) -> State {
        let mut state = State::default();
        let (mut lsn, mut outcomes_end) = (Lsn(0), 0);
        let (mut keys, mut locks) = (Vec::new(), Vec::new());
        let mut purged = BTreeMap::new();
        let mut footprints = Vec::new();
        let mut outcomes = BTreeMap::new();
        let mut floors = (Lsn(0), Lsn(0));
        for record in records {
            match record {
                Record::Position { lsn: at, next_outcome, window_floor, locks_floor } => {
                    lsn = at;
                    outcomes_end = next_outcome;
                    floors = (window_floor, locks_floor);
                }
                Record::Outcome { number, txn_id, outcome } => {
                    outcomes.insert(number, (txn_id, outcome));
                }
                Record::Keys { lsn, keys: claimed } => keys.push((lsn, claimed)),
                Record::Locks { lsn, locks: locked } => locks.push((lsn, locked)),
                Record::Purged { lsn, table, rows } => {
                    purged.insert(lsn, (table, rows));
                }
                Record::Footprint(footprint) => footprints.push(footprint),
                Record::Table { table, lsns } => {
                    state.lsns.insert(table, lsns);
                }
                Record::OutcomesTrimmed { .. }
                | Record::KeysTrimmed { .. }
                | Record::LocksTrimmed { .. }
                | Record::PurgedTrimmed { .. }
                | Record::FootprintsTrimmed { .. }
                | Record::TableGone(_) => {}
            }
        }
        state.view.apply(lsn, changes);
        state.window = loaded(floors.0, keys);
        state.locks = loaded(floors.1, locks);
        footprints.sort_by_key(|footprint| footprint.lsn);
        footprints.into_iter().for_each(|footprint| state.footprints.add(footprint));
        for (lsn, (table, rows)) in purged {
            let forgotten = state.purged.remember(lsn, table, rows, Level::NEWEST);
            assert!(forgotten.is_empty(), "what was written down is remembered");
        }
        state.outcomes = Outcomes::starting_at(outcomes_end - outcomes.len() as u64);
        for (txn_id, outcome) in outcomes.into_values() {
            let forgotten = state.outcomes.remember(txn_id, outcome);
            assert!(forgotten.is_none(), "what was written down is remembered");
        }
        state
    }

    /// Raises the feature level, whose rules decide all later entries.
    pub fn raise(&mut self, to: Level) {
        assert!(self.level <= to && to <= Level::NEWEST, "level {to} after {}: this version decides up to {}", self.level, Level::NEWEST);
        self.level = to;
    }

    /// Returns the feature level whose rules decide entries.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Sets the horizon, before which no point in time can be cloned.
    pub fn move_horizon(&mut self, to: Lsn) {
        self.horizon = to;
    }

    /// Sets the incarnations of compute nodes whose commits are accepted from now on.
    pub fn list_incarnations(&mut self, listed: &BTreeSet<Incarnation>) {
        self.incarnations.clone_from(listed);
    }

    /// Sets the log's time for the next entries.
    pub fn set_time(&mut self, at: LogTime) {
        self.at = at;
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    /// Returns a transaction's outcome, if it is still retained.
    pub fn outcome(&self, txn_id: TxnId) -> Option<Outcome> {
        self.outcomes.get(txn_id)
    }

    /// Returns an LSN such that the outcomes of all commits after it are retained, and stay so while a retry goes into the log.
    pub fn outcomes_since(&self) -> Lsn {
        self.outcomes.complete_since().min(self.view.lsn)
    }

    pub(crate) fn table_lsns(&self, table: TableId) -> TableLsns {
        self.lsns.get(&table).copied().unwrap_or_default()
    }

    /// Records that the log no longer remembers which deleted rows of a table were physically removed up to `lsn`. Returns the record to
    /// persist, unless the table was dropped.
    pub(crate) fn forget_purged(&mut self, table: TableId, lsn: Lsn) -> Option<Record> {
        // A dropped table needs no record.
        self.view.tables.get(&table)?;
        let lsns = self.lsns.entry(table).or_default();
        lsns.purged = lsn;
        Some(Record::Table { table, lsns: *lsns })
    }

    /// Returns the log's state except for the read view, as records for [`State::load`].
    pub fn dump_records(&self) -> Vec<Record> {
        let outcomes = self.outcomes.iter().map(|(number, txn_id, outcome)| Record::Outcome { number, txn_id, outcome });
        let keys = self.window.claims().map(|(lsn, keys)| Record::Keys { lsn, keys: keys.to_vec() });
        let locks = self.locks.claims().map(|(lsn, locks)| Record::Locks { lsn, locks: locks.to_vec() });
        let tables = self.lsns.iter().map(|(table, lsns)| Record::Table { table: *table, lsns: *lsns });
        let purged = self.purged.iter().map(|(lsn, table, rows)| Record::Purged { lsn: *lsn, table: *table, rows: rows.clone() });
        let footprints = self.footprints.iter().cloned().map(Record::Footprint);
        std::iter::once(self.position()).chain(outcomes).chain(keys).chain(locks).chain(tables).chain(purged).chain(footprints).collect()
    }

    pub(crate) fn position(&self) -> Record {
        Record::Position {
            lsn: self.view.lsn,
            next_outcome: self.outcomes.next_number(),
            window_floor: self.window.floor(),
            locks_floor: self.locks.floor(),
        }
    }

    /// Checks the next log entry for conflicts and applies it.
    pub fn apply(&mut self, entry: LogEntry) -> ApplyResult {
        match entry {
            LogEntry::Commit(commit) if self.is_read_only => self.decide_once(commit.txn_id, |_| without_effect(Outcome::ReadOnly)),
            LogEntry::Seal(_) | LogEntry::Compact(_) if self.is_read_only => without_effect(Outcome::Stale),
            LogEntry::Commit(commit) => self.apply_commit(commit),
            LogEntry::Seal(seal) => self.apply_seal(seal),
            LogEntry::Compact(compact) => self.apply_compact(compact),
            LogEntry::Abandon(txn_id) => self.decide_once(txn_id, |_| without_effect(Outcome::Abandoned)),
        }
    }

    fn apply_commit(&mut self, commit: Commit) -> ApplyResult {
        self.decide_once(commit.txn_id, |state| match state.certify(&commit) {
            Some(outcome) => {
                assert!(outcome.committed().is_none(), "a commit that fails certification is not reported as committed");
                without_effect(outcome)
            }
            None => state.commit(commit),
        })
    }

    /// Decides a transaction that has no outcome yet, and remembers the outcome.
    fn decide_once(&mut self, txn_id: TxnId, decide: impl FnOnce(&mut State) -> ApplyResult) -> ApplyResult {
        if let Some(first) = self.outcomes.get(txn_id) {
            // A retry gets the first answer, never a second effect.
            return without_effect(first);
        }
        let mut applied = decide(self);
        self.remember(txn_id, &applied.outcome, &mut applied.records);
        applied.records.push(self.position());
        applied
    }

    fn commit(&mut self, mut commit: Commit) -> ApplyResult {
        let lsn = Lsn(self.view.lsn.0 + 1);
        // A write usually adds a batch, moves the row limit and deletes rows.
        let changes_of = |write: &TableWrite| 2 * usize::from(write.row_count > 0) + usize::from(write.deletes_rows());
        let changes = Vec::with_capacity(commit.catalog.len() + commit.writes.iter().map(changes_of).sum::<usize>());
        // Each write has its table's LSNs and a footprint. The commit has keys, an eviction of keys, an outcome and a position.
        let records = Vec::with_capacity(2 * commit.writes.len() + 4);
        let mut out = ApplyResult { outcome: Outcome::Committed(lsn), changes, records, delta: vec![] };
        let mut of_stream = self.stream_changes(lsn, &mut commit);
        of_stream.extend(self.xid_changes(lsn, &commit));
        for change in &commit.catalog {
            out.changes.push(Change::catalog(change.clone()));
            if let CatalogChange::DropTable { id, .. } = change
                && self.lsns.remove(id).is_some()
            {
                out.records.push(Record::TableGone(*id));
            }
        }
        // Row ids and versions below are those after the catalog changes.
        self.view.apply(lsn, &out.changes);
        let mut claimed = vec![];
        for write in commit.writes {
            claimed.extend(write.keys.iter().map(|key| claim(write.table, key)));
            claimed.extend(write.key_reads.iter().map(|key| read_claim(write.table, key)));
            let first_new = out.changes.len();
            self.write(lsn, write, &mut out);
            self.view.apply(lsn, &out.changes[first_new..]);
        }
        self.view.apply(lsn, &of_stream);
        out.changes.extend(of_stream);
        if !claimed.is_empty() {
            if let Some(through) = self.window.claim(lsn, claimed.clone()) {
                out.records.push(Record::KeysTrimmed { through });
            }
            out.records.push(Record::Keys { lsn, keys: claimed });
        }
        out.records.extend(self.footprints.trim().map(|through| Record::FootprintsTrimmed { through }));
        self.lock(lsn, &commit.reads, &mut out);
        out
    }

    /// Records the rows that a commit had locked.
    fn lock(&mut self, lsn: Lsn, reads: &[TableRead], out: &mut ApplyResult) {
        let mut locks = vec![];
        for read in reads.iter().filter(|read| !read.locked.is_empty() || !read.shared.is_empty()) {
            locks.extend(read.locked.iter().map(|row| (read.table, *row, false)));
            locks.extend(read.shared.iter().map(|row| (read.table, *row, true)));
            // The commit may have dropped the table.
            if self.view.tables.contains_key(&read.table) {
                let lsns = self.lsns.entry(read.table).or_default();
                lsns.locks = lsn;
                out.records.push(Record::Table { table: read.table, lsns: *lsns });
            }
        }
        if locks.is_empty() {
            return;
        }
        if let Some(through) = self.locks.claim(lsn, locks.clone()) {
            out.records.push(Record::LocksTrimmed { through });
        }
        out.records.push(Record::Locks { lsn, locks });
    }

    fn write(&mut self, lsn: Lsn, write: TableWrite, out: &mut ApplyResult) {
        let table = write.table;
        let mut next = self.view.tables.get(&table).map_or(RowId(0), |rows| rows.next_row_id);
        let first_gained = next;
        if let Some(share) = write.share {
            next = share.next_row_id;
            out.changes.extend(share::changes(table, *share));
        }
        let first = next;
        let dead_rows = write.dead_rows.into_iter().map(|position| RowId(first.0 + position));
        let inserts = write.row_count > 0 || !write.segments.is_empty();
        if write.truncate {
            out.changes.push(Change::Truncated(table));
            if let Some(def) = self.view.catalog.tables.get(&table) {
                // A write that was planned before the truncation must be planned again.
                let mut def = def.as_ref().clone();
                def.version += 1;
                def.earlier = EarlierVersions::default();
                out.changes.push(Change::catalog(CatalogChange::ReplaceTable(def)));
            }
        }
        if write.row_count > 0 {
            let delta = DeltaMeta { first: next, rows: write.row_count, bytes: write.rows.len() as u64, version: write.version, lsn };
            out.changes.push(Change::DeltaAdded { table, delta });
            out.delta.push((table, next, write.rows));
            next = RowId(next.0 + write.row_count);
        }
        let first_of_segments = next;
        for segment in write.segments {
            let segment = SegmentMeta {
                row_ids: RowIds::Base(next),
                row_id_min: next,
                row_id_max: RowId(next.0 + segment.rows.saturating_sub(1)),
                ..segment
            };
            next = RowId(next.0 + segment.rows);
            out.changes.push(Change::SegmentAdded(Arc::new(segment)));
        }
        if next != first {
            out.changes.push(Change::RowLimit { table, next });
        }
        let mut deleted = write.deleted_set;
        deleted.extend(write.deletes.into_iter().chain(dead_rows));
        let positions = write.segment_deletes.into_iter().chain(write.segment_deleted_set.iter().map(|position| position.0));
        deleted.extend(positions.map(|position| RowId(first_of_segments.0 + position)));
        let deletes = !deleted.is_empty();
        if deletes {
            out.changes.push(Change::RowsDeleted { table, rows: deleted });
        }
        if next > first_gained {
            out.changes.extend(self.raise_xmin(lsn, table, first_gained));
        }
        let changes_rows = write.truncate || inserts || deletes;
        let lsns = self.lsns.entry(table).or_default();
        if changes_rows && !write.truncate && !write.footprint.is_empty() {
            let footprint = Footprint { lsn, table, previous: lsns.write, regions: write.footprint };
            out.records.push(Record::Footprint(footprint.clone()));
            self.footprints.add(footprint);
        }
        if changes_rows {
            lsns.write = lsn;
        }
        if write.all_key_reads {
            lsns.all_key_reads = lsn;
        }
        if write.all_key_reads || !write.key_reads.is_empty() {
            lsns.key_read = lsn;
        }
        if inserts {
            lsns.insert = lsn;
        }
        if write.all_keys {
            lsns.all_keys = lsn;
        }
        out.records.push(Record::Table { table, lsns: *lsns });
    }

    fn remember(&mut self, txn_id: TxnId, outcome: &Outcome, records: &mut Vec<Record>) {
        records.push(Record::Outcome { number: self.outcomes.next_number(), txn_id, outcome: outcome.clone() });
        records.extend(self.outcomes.remember(txn_id, outcome.clone()).map(|below| Record::OutcomesTrimmed { below }));
    }
}

fn without_effect(outcome: Outcome) -> ApplyResult {
    ApplyResult { outcome, changes: vec![], records: vec![], delta: vec![] }
}

/// Rebuilds the window of recently written keys or locked rows from its persisted records.
fn loaded<K: Copy + Eq + std::hash::Hash>(floor: Lsn, mut claims: Vec<(Lsn, Vec<K>)>) -> Window<K> {
    let mut window = Window::with_floor(floor);
    claims.sort_by_key(|(lsn, _)| *lsn);
    for (lsn, claimed) in claims {
        let forgotten = window.claim(lsn, claimed);
        assert!(forgotten.is_none(), "what was written down fits the window");
    }
    window
}
