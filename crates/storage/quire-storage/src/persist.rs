//! The state machine as keys and values: what [`quire_log::ApplyResult`] writes, and what a restart reads.
//!
//! Keys in the family `state` have a one-letter prefix and big-endian numbers. Values are `StateRecord`s.
//!
//! - Definitions by id: `A` database, `a` schema, `b` table (followed by the triggers of a table or view), `c` view, `i` sequence, `j` a
//!   sequence's position since its definition was written, `x` and `X` extension, `y` type, `B` function, `T` database and oid → text
//!   object, `V` database and id → foreign server (followed by its owner, grants and comment), `E` database and oid → event trigger.
//! - Rows: `d` table → row limit, `e` table, LSN and ordinal → segment (from level 5 on its id), `S` segment → its metadata, `f` table and
//!   first row id → delta batch, `g` table and LSN → deleted rows, `h` table and chunk → deleted rows.
//! - Comments: `k` relation and part, `l` schema or database (0: the first database).
//! - Access: `m` role, `n` group and member → membership, `o` relation and part → owner or grants, `v` schema or database → owner or
//!   grants, `w` schema (0: all), role and kind → default privileges, `z` type and `C` function → owner, grants or comment.
//! - Certification: `p` position, `q` number → outcome, `r` LSN → keys, `s` table → LSNs of its last writes, `t` LSN → purged rows, `u` LSN
//!   → locked rows, `F` LSN and first table → footprints.
//! - Replication: `U` database and oid → publication, `P` the stream's position, `Q` name → slot.
//! - Transaction ids: `I` id → open or aborted, `J` where the ids begin, and the last forgotten one; `d` table and row → offset of `xmin`.
//! - History: `R` LSN, table and segment → a retired segment, `L` LSN and table → a drop or a large delete.
//! - A standby: `Z` number → a record of the primary's checkpoint.
//!
//! In the family `delta`: table and first row id → encoded rows.
//!
//! A commit writes only the ids that it deletes (`g`). When rows are purged, the changed chunks of the delete set are written whole (`h`)
//! and the commits' own records are removed. So neither the number of records nor the work of one entry grows with the set.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quire_log::{ApplyResult, Level, Record, State, TableLsns};
use quire_proto::v1::{self, state_record as r};
use quire_proto::{decode_rows, encode_rows};
use quire_types::{
    AccessChange, Catalog, CatalogChange, Change, CommentTarget, DatabaseChange, DatabaseId, FIRST_DATABASE, FunctionChange, LogEntry, Lsn,
    PublicationChange, RightsTarget, RowId, RowSet, SegmentId, SegmentMeta, ServerChange, StreamPosition, TableId, TriggerChange, TxnId,
    TypeChange, View,
};

use crate::store::{Family, OrderedStore, SmallBytes, StoreFailure, Write};

mod access;
mod footprints;
mod latest;
mod xids;

pub(crate) mod losses;
pub(crate) mod manifest;
pub(crate) mod removed_segments;
pub(crate) mod staged;
pub(crate) use latest::LatestRecords;
use manifest::{ManifestLoader, Manifests};

/// The reason why a replica's state machine cannot be loaded from its store.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreFailure),
    #[error("the stored state is damaged: {0}")]
    Damaged(&'static str),
    #[error("the stored {0} cannot be read: {1}")]
    Unreadable(&'static str, String),
    /// The stored state was written by a later version.
    #[error("{0}")]
    Newer(String),
}

fn key(prefix: u8, parts: &[u64]) -> SmallBytes {
    parts.iter().fold(SmallBytes::from([prefix].as_slice()), |key, part| key.joined(&part.to_be_bytes()))
}

fn extension_key(database: DatabaseId, name: &str) -> SmallBytes {
    let of_database = if database == FIRST_DATABASE.0 { key(b'x', &[]) } else { key(b'X', &[database.0.into()]) };
    of_database.joined(name.as_bytes())
}

fn put(key: SmallBytes, record: r::Record) -> Write {
    Write::Put(Family::State, key, encoded(&v1::StateRecord { record: Some(record) }))
}

fn encoded(record: &v1::StateRecord) -> SmallBytes {
    // A message's encoder is compiled again for each type of buffer, so short records pass through a vector too.
    thread_local!(static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(vec![]) });
    if record.encoded_len() > SmallBytes::INLINE_BYTES_MAX {
        return record.encode_to_vec().into();
    }
    BUFFER.with_borrow_mut(|buffer| {
        buffer.clear();
        record.encode(buffer).expect("a vector grows as needed");
        SmallBytes::from(buffer.as_slice())
    })
}

/// Returns the write that deletes all state keys with this prefix and these leading parts.
fn clear(prefix: u8, parts: &[u64]) -> Write {
    let start = key(prefix, parts);
    let mut end = start.to_vec();
    // The next prefix of the same length; an id of all ones does not occur.
    for byte in end.iter_mut().rev() {
        *byte = byte.wrapping_add(1);
        if *byte != 0 {
            break;
        }
    }
    Write::DeleteRange(Family::State, start, end.into())
}

/// Returns the write that deletes the whole state.
pub(crate) fn clear_state() -> Write {
    Write::DeleteRange(Family::State, Bytes::new().into(), vec![0xff_u8; 64].into())
}

/// Returns the key under which a batch of delta rows is stored in the `delta` column family.
pub(crate) fn delta_key(table: TableId, first: RowId) -> SmallBytes {
    SmallBytes::from(table.0.to_be_bytes().as_slice()).joined(&first.0.to_be_bytes())
}

/// Removes a table's delta rows below `end`.
pub(crate) fn clear_delta(table: TableId, end: RowId) -> Write {
    Write::DeleteRange(Family::Delta, delta_key(table, RowId(0)), delta_key(table, end))
}

/// Returns the delta rows that these changes made obsolete, as (table, exclusive upper row id). `view` is the view after the changes.
pub(crate) fn retired(changes: &[Change], view: &View) -> Vec<(TableId, RowId)> {
    // Rows that the same commit adds after a truncation stay.
    let kept_from = |table: TableId| {
        let added = changes.iter().find_map(|change| match change {
            Change::DeltaAdded { table: to, delta } if *to == table => Some(delta.first),
            _ => None,
        });
        added.or_else(|| Some(view.tables.get(&table)?.next_row_id))
    };
    let of = |change: &Change| match change {
        Change::DeltaSealed { table, end, .. } => Some((*table, *end)),
        Change::Catalog(_) => Some((change.dropped_table()?, RowId(u64::MAX))),
        Change::Truncated(table) => Some((*table, kept_from(*table)?)),
        _ => None,
    };
    changes.iter().filter_map(of).collect()
}

/// Returns the tables that these changes created and did not drop again. `view` is the view after the changes.
pub(crate) fn list_created_tables(changes: &[Change], view: &View) -> BTreeSet<TableId> {
    let created = changes.iter().filter_map(|change| match change.as_catalog()? {
        CatalogChange::CreateTable(table) => Some(table.id),
        _ => None,
    });
    created.filter(|table| view.tables.contains_key(table)).collect()
}

/// Removes stored delta batches that neither the view nor the archive queue (`queued`) references, as a stopped node may leave behind.
/// Returns the batches that only the queue references.
pub(crate) fn remove_orphans(
    store: &dyn OrderedStore,
    view: &View,
    queued: &BTreeSet<(TableId, RowId)>,
) -> Result<Vec<(TableId, RowId)>, StoreFailure> {
    let batches = view.tables.iter().flat_map(|(table, rows)| rows.delta.iter().map(|d| (*table, d.first)));
    let named: HashSet<Vec<u8>> = batches.map(|(table, first)| delta_key(table, first).to_vec()).collect();
    let kept: Vec<_> = queued.iter().copied().filter(|(table, first)| !named.contains(delta_key(*table, *first).as_slice())).collect();
    let queued: HashSet<Vec<u8>> = kept.iter().map(|(table, first)| delta_key(*table, *first).to_vec()).collect();
    let mut writes = vec![];
    store.dump(&[Family::Delta], &mut |family, key, _| {
        if !named.contains(key) && !queued.contains(key) {
            writes.push(Write::Delete(family, key.into()));
        }
    })?;
    if !writes.is_empty() {
        store.write(writes)?;
    }
    Ok(kept)
}

/// Finds the stored delta rows that the view does not reference, as (table, exclusive upper row id). A delta loses its oldest rows first.
pub(crate) fn unnamed_rows(store: &dyn OrderedStore, view: &View) -> Result<BTreeMap<TableId, RowId>, StoreFailure> {
    let mut unnamed = BTreeMap::new();
    store.dump(&[Family::Delta], &mut |_, key, _| {
        let (Some(table), Some(first)) = (key.first_chunk(), key.last_chunk()) else { return };
        let (table, first) = (TableId(u32::from_be_bytes(*table)), RowId(u64::from_be_bytes(*first)));
        if view.tables.get(&table).is_none_or(|rows| first < rows.delta.first().map_or(rows.next_row_id, |oldest| oldest.first)) {
            unnamed.insert(table, RowId(first.0 + 1));
        }
    })?;
    Ok(unnamed)
}

/// Whether a log entry may remove segments from a manifest. Only such entries need the preceding read view to be kept.
pub(crate) fn may_retire_segments(entry: &LogEntry) -> bool {
    match entry {
        LogEntry::Commit(commit) => !commit.catalog.is_empty() || commit.writes.iter().any(|write| write.truncate),
        LogEntry::Seal(_) | LogEntry::Compact(_) => true,
        LogEntry::Abandon(_) => false,
    }
}

/// Returns the segments that these changes to the view `before` removed from their last manifest.
pub(crate) fn retired_segments(changes: &[Change], before: &View, after: &StoreIndex) -> Vec<Arc<SegmentMeta>> {
    let all = |table: &TableId| before.tables.get(table).map(|rows| rows.segments.to_vec()).unwrap_or_default();
    let of = |change: &Change| match change {
        Change::SegmentRemoved { table, segment } => all(table).into_iter().filter(|s| s.id == *segment).collect(),
        Change::Catalog(_) => change.dropped_table().map_or_else(Vec::new, |table| all(&table)),
        Change::Truncated(table) => all(table),
        _ => vec![],
    };
    let mut seen = HashSet::new();
    changes.iter().flat_map(of).filter(|segment| !after.manifests.has(segment.id) && seen.insert(segment.id)).collect()
}

/// In-memory bookkeeping about the persisted state, so that updates need not read the store.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct StoreIndex {
    pub(crate) manifests: Manifests,
    /// The chunks of each table's delete set that changed since they were last written whole.
    dirty: HashMap<TableId, BTreeSet<u64>>,
}

impl StoreIndex {
    /// Sets the feature level whose format later writes use.
    pub(crate) fn raise(&mut self, level: Level) {
        self.manifests.level = level;
    }

    /// Returns the feature level whose format writes use.
    pub(crate) fn level(&self) -> Level {
        self.manifests.level
    }

    /// Appends the store writes for one change at `lsn`. `view` is the view after the entry.
    fn change(&mut self, lsn: Lsn, ordinal: u64, change: &Change, view: &View, out: &mut Vec<Write>) {
        let value = |change: &Change| r::Record::Change(change.into());
        match change {
            Change::Catalog(catalog) => {
                if let Some(table) = change.dropped_table() {
                    self.forget(table);
                }
                catalog_writes(catalog, out);
                comment_writes(catalog, view, out);
                access::writes(catalog, view, out);
            }
            Change::Truncated(table) => {
                self.forget(*table);
                out.extend(b"efgh".map(|prefix| clear(prefix, &[table.0.into()])));
            }
            Change::DeltaAdded { table, delta } => out.push(put(key(b'f', &[table.0.into(), delta.first.0]), value(change))),
            Change::DeltaSealed { table, first, end } => {
                out.push(Write::DeleteRange(Family::State, key(b'f', &[table.0.into(), first.0]), key(b'f', &[table.0.into(), end.0])));
            }
            Change::SegmentAdded(segment) => self.manifests.add(segment.table, segment, (lsn, ordinal), out),
            Change::SegmentAdopted { table, segment } => self.manifests.add(*table, segment, (lsn, ordinal), out),
            Change::SegmentShared { table, segment, .. } => {
                let next = view.tables.get(table).and_then(|rows| rows.segments.get(self.manifests.count(*table)));
                let shared = next.filter(|next| next.id == *segment).expect("the view has got the table's segments in the same order");
                self.manifests.add(*table, shared, (lsn, ordinal), out);
            }
            Change::SegmentRemoved { table, segment } => self.manifests.remove(*table, *segment, out),
            Change::RowsDeleted { table, rows } => {
                self.dirty.entry(*table).or_default().extend(rows.chunks());
                out.push(put(key(b'g', &[table.0.into(), lsn.0, ordinal]), value(change)));
            }
            Change::RowsPurged { table, rows } => {
                let mut chunks = self.dirty.remove(table).unwrap_or_default();
                chunks.extend(rows.chunks());
                let left = view.tables.get(table).map(|rows| rows.deleted.clone()).unwrap_or_default();
                out.extend(chunks.into_iter().map(|chunk| chunk_write(*table, chunk, &left)));
                out.push(clear(b'g', &[table.0.into()]));
            }
            Change::RowLimit { table, next } => out.push(row_limit_write(*table, *next)),
            Change::Streamed(commit) => out.push(stream_position_write(commit.position)),
            Change::Xid(change) => xids::writes(*change, view, out),
            Change::SlotSet(slot) => out.push(put(key(b'Q', &[]).joined(slot.name.as_bytes()), value(change))),
            Change::SlotDropped(name) => out.push(Write::Delete(Family::State, key(b'Q', &[]).joined(name.as_bytes()))),
        }
    }

    fn forget(&mut self, table: TableId) {
        self.manifests.forget(table);
        self.dirty.remove(&table);
    }
}

fn row_limit_write(table: TableId, next: RowId) -> Write {
    put(key(b'd', &[table.0.into()]), r::Record::Change((&Change::RowLimit { table, next }).into()))
}

fn stream_position_write(position: StreamPosition) -> Write {
    put(key(b'P', &[]), r::Record::Change((&Change::position(position)).into()))
}

/// Returns the write that stores the current content of one chunk of a table's delete set.
fn chunk_write(table: TableId, chunk: u64, deleted: &RowSet) -> Write {
    let (key, rows) = (key(b'h', &[table.0.into(), chunk]), deleted.chunk(chunk));
    match rows.is_empty() {
        true => Write::Delete(Family::State, key),
        false => put(key, r::Record::Deleted(r::Deleted { table: table.0, rows: encode_rows(&rows) })),
    }
}

/// Appends the store writes for an applied entry, except those that `latest` holds back, and returns the entry's changes. `view` is the
/// view after the entry.
pub(crate) fn writes(
    index: &mut StoreIndex,
    view: &View,
    applied: ApplyResult,
    latest: &mut LatestRecords,
    out: &mut Vec<Write>,
) -> Vec<Change> {
    check_complete(&applied, view.lsn);
    let ApplyResult { changes, records, delta, .. } = applied;
    out.reserve(changes.len() + records.len() + delta.len());
    for (ordinal, change) in (0..).zip(&changes) {
        if let Some(change) = latest.pass_change(change) {
            index.change(view.lsn, ordinal, change, view, out);
        }
    }
    let (mut own_footprints, first_record) = (vec![], out.len());
    for record in records {
        match latest.pass_record(record) {
            Some(Record::Footprint(footprint)) => own_footprints.push(footprint),
            Some(record) => out.push(record_write(record)),
            None => {}
        }
    }
    if let Some((first, others)) = own_footprints.split_first() {
        // The entry's eviction of footprints comes later, since it may include the entry's own.
        out.insert(first_record, footprints::write(first, others));
    }
    out.extend(delta.into_iter().map(|(table, first, rows)| Write::Put(Family::Delta, delta_key(table, first), rows.into())));
    changes
}

/// Asserts that an entry's result has all that a restart needs to arrive at the same state, whose LSN is `lsn`.
fn check_complete(applied: &ApplyResult, lsn: Lsn) {
    let ApplyResult { outcome, changes, records, delta } = applied;
    assert!(changes.is_empty() || outcome.committed() == Some(lsn), "changes are stored under the LSN at which they committed");
    let has_position = matches!(records.last(), Some(Record::Position { lsn: stored, .. }) if *stored == lsn);
    assert!(has_position || changes.is_empty() && records.is_empty(), "the position is stored with whatever an entry writes");
    let batches = changes.iter().filter(|change| matches!(change, Change::DeltaAdded { .. })).count();
    assert_eq!(batches, delta.len(), "each new delta batch is stored with its rows");
}

/// Appends the store writes for changes that led to `view`. `before` is the number of the same entry's changes already written.
pub(crate) fn change_writes(index: &mut StoreIndex, view: &View, before: u64, changes: &[Change], out: &mut Vec<Write>) {
    for (ordinal, change) in (before..).zip(changes) {
        index.change(view.lsn, ordinal, change, view, out);
    }
}

/// Returns the records for commit conflict checks in a restored database, which treat every snapshot older than `view` as too old.
pub(crate) fn settled(view: &View) -> Vec<Write> {
    let lsn = view.lsn;
    let lsns = TableLsns::all_at(lsn);
    let tables = view.tables.keys().map(|table| Record::Table { table: *table, lsns });
    let position = Record::Position { lsn, next_outcome: 0, window_floor: lsn, locks_floor: lsn };
    tables.chain([position]).map(record_write).collect()
}

fn catalog_writes(catalog: &CatalogChange, out: &mut Vec<Write>) {
    let value = |change: CatalogChange| r::Record::Change((&Change::catalog(change)).into());
    match catalog {
        CatalogChange::CreateSchema(schema) => out.push(put(key(b'a', &[schema.id.0.into()]), value(catalog.clone()))),
        CatalogChange::RenameSchema { schema, .. } => {
            out.push(put(key(b'a', &[schema.id.0.into()]), value(CatalogChange::CreateSchema(schema.clone()))));
        }
        // Dropping an initial schema must leave a tombstone.
        CatalogChange::DropSchema(id) if id.is_initial() => out.push(put(key(b'a', &[id.0.into()]), value(catalog.clone()))),
        CatalogChange::DropSchema(id) => out.push(clear(b'a', &[id.0.into()])),
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => {
            out.push(put(key(b'b', &[table.id.0.into()]), value(CatalogChange::CreateTable(table.clone()))));
        }
        CatalogChange::DropTable { id, .. } => {
            out.extend(b"bdefgh".map(|prefix| clear(prefix, &[id.0.into()])));
        }
        CatalogChange::CreateView { view, .. } => {
            out.push(put(key(b'c', &[view.id.0.into()]), value(CatalogChange::CreateView { view: view.clone(), replace: false })));
        }
        CatalogChange::DropView(id) => out.extend(b"bc".map(|prefix| clear(prefix, &[id.0.into()]))),
        CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } => {
            out.push(put(key(b'i', &[sequence.id.0.into()]), value(CatalogChange::CreateSequence(sequence.clone()))));
            out.push(clear(b'j', &[sequence.id.0.into()]));
        }
        // The definition is not in the change: the position has a key of its own, read after the definition's.
        CatalogChange::MoveSequence { id, .. } => out.push(put(key(b'j', &[id.0.into()]), value(catalog.clone()))),
        CatalogChange::DropSequence(id) => out.extend(b"ij".map(|prefix| clear(prefix, &[id.0.into()]))),
        CatalogChange::Extension { database, name, now: Some(extension), .. } => {
            let written = CatalogChange::Extension { database: *database, name: name.clone(), was: None, now: Some(*extension) };
            out.push(put(extension_key(*database, name), value(written)));
        }
        CatalogChange::Extension { database, name, now: None, .. } => {
            out.push(Write::Delete(Family::State, extension_key(*database, name)))
        }
        CatalogChange::TextObject(change) => out.extend(change.key().map(|(database, oid)| {
            let (key, written) =
                (key(b'T', &[database.0.into(), oid.into()]), quire_types::TextObjectChange { was: None, now: change.now.clone() });
            if written.now.is_some() { put(key, value(CatalogChange::TextObject(written))) } else { Write::Delete(Family::State, key) }
        })),
        CatalogChange::Publication(change) => out.extend(change.key().map(|(database, oid)| {
            let (key, written) = (key(b'U', &[database.0.into(), oid.into()]), PublicationChange { was: None, now: change.now.clone() });
            if written.now.is_some() { put(key, value(CatalogChange::Publication(written))) } else { Write::Delete(Family::State, key) }
        })),
        CatalogChange::Server(ServerChange::Create(server) | ServerChange::Replace { after: server, .. }) => {
            let written = CatalogChange::Server(ServerChange::Create(server.clone()));
            out.push(put(key(b'V', &[server.database.0.into(), server.id.0.into()]), value(written)));
        }
        CatalogChange::Server(ServerChange::Drop { database, id }) => out.push(clear(b'V', &[database.0.into(), id.0.into()])),
        CatalogChange::EventTrigger(change) => out.extend(change.now.as_ref().or(change.was.as_ref()).map(|trigger| {
            let key = key(b'E', &[trigger.database.0.into(), trigger.id.into()]);
            if change.now.is_some() { put(key, value(trigger.creation())) } else { Write::Delete(Family::State, key) }
        })),
        CatalogChange::Database(change) => out.extend(change.id().map(|id| {
            let key = key(b'A', &[id.0.into()]);
            match change.now.is_some() || Catalog::initial().databases.contains_key(&id) {
                true => put(key, value(catalog.clone())),
                false => Write::Delete(Family::State, key),
            }
        })),
        CatalogChange::Type(TypeChange { now: Some(ty), .. }) => {
            let written = TypeChange { was: None, now: Some(ty.clone()) };
            out.push(put(key(b'y', &[ty.id.0.into()]), value(CatalogChange::Type(written))));
        }
        CatalogChange::Type(change) => {
            out.extend(change.id().into_iter().flat_map(|id| b"yz".map(|prefix| clear(prefix, &[id.0.into()]))));
        }
        CatalogChange::Function(FunctionChange { now: Some(function), .. }) => {
            let written = FunctionChange { was: None, now: Some(function.clone()) };
            out.push(put(key(b'B', &[function.id.0.into()]), value(CatalogChange::Function(written))));
        }
        CatalogChange::Function(change) => {
            out.extend(change.id().into_iter().flat_map(|id| b"BC".map(|prefix| clear(prefix, &[id.0.into()]))));
        }
        CatalogChange::Trigger(TriggerChange { now: Some(trigger), .. }) => {
            let written = TriggerChange { was: None, now: Some(trigger.clone()) };
            out.push(put(key(b'b', &[trigger.table.0.into(), trigger.id.into()]), value(CatalogChange::Trigger(written))));
        }
        CatalogChange::Trigger(change) => {
            out.extend(change.trigger().map(|trigger| clear(b'b', &[trigger.table.0.into(), trigger.id.into()])));
        }
        // See `comment_writes` and `access::writes`.
        CatalogChange::SetComment { .. } | CatalogChange::Access(_) => {}
    }
}

/// Appends the store writes for the comments that a catalog change sets, removes or drops with their object. `view` is the view after the
/// whole entry.
fn comment_writes(change: &CatalogChange, view: &View, out: &mut Vec<Write>) {
    match change {
        CatalogChange::SetComment { target, text } => out.push(comment_write(target, text.as_ref())),
        CatalogChange::ReplaceTable(table) => {
            // The change does not say which columns and constraints are gone: what is left is written anew.
            out.push(clear(b'k', &[table.id.0.into()]));
            out.extend(view.catalog.comments_on(table.id).map(|(target, text)| comment_write(target, Some(text))));
        }
        CatalogChange::DropTable { id, .. } | CatalogChange::DropView(id) | CatalogChange::DropSequence(id) => {
            out.push(clear(b'k', &[id.0.into()]));
        }
        CatalogChange::Trigger(TriggerChange { was: Some(trigger), now: None }) => {
            out.push(comment_write(&CommentTarget::Trigger(trigger.table, trigger.id), None));
        }
        CatalogChange::Type(TypeChange { was: Some(_), now: Some(ty) }) => {
            // The change does not say which attributes and checks are gone, so rewrite the remaining comments.
            out.extend([3, 4].map(|kind| clear(b'z', &[ty.id.0.into(), kind])));
            let left = view.catalog.comments.of(Some(RightsTarget::Type(ty.id))).filter(|(target, _)| target.part_of() == Some(ty.id));
            out.extend(left.map(|(target, text)| comment_write(target, Some(text))));
        }
        CatalogChange::DropSchema(id) => out.push(clear(b'l', &[id.0.into()])),
        CatalogChange::Access(AccessChange::Role { was: Some(role), now: None }) => {
            out.push(comment_write(&CommentTarget::Role(role.id), None));
        }
        CatalogChange::Database(DatabaseChange { was: Some(database), now: None }) => {
            out.push(comment_write(&CommentTarget::Database(database.id), None))
        }
        CatalogChange::CreateSchema(_)
        | CatalogChange::RenameSchema { .. }
        | CatalogChange::CreateTable(_)
        | CatalogChange::CreateView { .. }
        | CatalogChange::CreateSequence(_)
        | CatalogChange::ReplaceSequence { .. }
        | CatalogChange::MoveSequence { .. }
        | CatalogChange::Access(_)
        | CatalogChange::Extension { .. }
        | CatalogChange::TextObject(_)
        | CatalogChange::Publication(_)
        | CatalogChange::Server(_)
        | CatalogChange::EventTrigger(_)
        | CatalogChange::Database(_)
        | CatalogChange::Function(_)
        | CatalogChange::Trigger(_)
        | CatalogChange::Type(_) => {}
    }
}

fn comment_write(target: &CommentTarget, text: Option<&Arc<str>>) -> Write {
    let key = comment_key(target);
    let Some(text) = text else { return Write::Delete(Family::State, key) };
    let change = Change::catalog(CatalogChange::SetComment { target: target.clone(), text: Some(text.clone()) });
    put(key, r::Record::Change((&change).into()))
}

/// Returns the store key of a comment. A relation's comments are adjacent and sort after its definition.
fn comment_key(target: &CommentTarget) -> SmallBytes {
    let named = |id: &TableId, kind: u64, name: &str| key(b'k', &[id.0.into(), kind]).joined(name.as_bytes());
    match target {
        CommentTarget::Database(id) => key(b'l', &[id.0.into()]),
        CommentTarget::Schema(id) => key(b'l', &[id.0.into()]),
        CommentTarget::Relation(id) => key(b'k', &[id.0.into(), 0]),
        CommentTarget::Column(id, column) => key(b'k', &[id.0.into(), 1, column.0.into()]),
        CommentTarget::Constraint(id, name) => named(id, 2, name),
        CommentTarget::Index(id, name) => named(id, 3, name),
        CommentTarget::Type(id) => key(b'z', &[id.0.into(), 2]),
        CommentTarget::Attribute(id, number) => key(b'z', &[id.0.into(), 3, (*number).into()]),
        CommentTarget::DomainCheck(id, name) => key(b'z', &[id.0.into(), 4]).joined(name.as_bytes()),
        CommentTarget::Policy(id, policy) => key(b'k', &[id.0.into(), 4, (*policy).into()]),
        CommentTarget::Role(id) => key(b'l', &[0, id.0.into()]),
        CommentTarget::Function(id) => key(b'C', &[id.0.into(), 2]),
        CommentTarget::Server(database, id) => key(b'V', &[database.0.into(), id.0.into(), 2]),
        CommentTarget::Trigger(id, trigger) => key(b'k', &[id.0.into(), 5, (*trigger).into()]),
    }
}

fn record_write(record: Record) -> Write {
    match record {
        Record::Position { lsn, next_outcome, window_floor, locks_floor } => {
            let position = r::Position { lsn: lsn.0, next_outcome, window_floor: window_floor.0, locks_floor: locks_floor.0 };
            put(key(b'p', &[]), r::Record::Position(position))
        }
        Record::Outcome { number, txn_id, outcome } => {
            let txn_id = Bytes::from_owner(txn_id.0.to_be_bytes());
            put(key(b'q', &[number]), r::Record::Outcome(r::TransactionOutcome { number, txn_id, outcome: Some((&outcome).into()) }))
        }
        Record::OutcomesTrimmed { below } => Write::DeleteRange(Family::State, key(b'q', &[]), key(b'q', &[below])),
        Record::Keys { lsn, keys } => {
            let keys = keys.into_iter().map(|(table, constraint, hash)| r::Key { table: table.0, constraint, hash });
            put(key(b'r', &[lsn.0]), r::Record::Keys(r::Keys { lsn: lsn.0, keys: keys.collect() }))
        }
        Record::KeysTrimmed { through } => Write::DeleteRange(Family::State, key(b'r', &[]), key(b'r', &[through.0 + 1])),
        Record::Locks { lsn, locks } => {
            let locks = locks.into_iter().map(|(table, row, shared)| r::Lock { table: table.0, row: row.0, shared });
            put(key(b'u', &[lsn.0]), r::Record::Locks(r::Locks { lsn: lsn.0, locks: locks.collect() }))
        }
        Record::LocksTrimmed { through } => Write::DeleteRange(Family::State, key(b'u', &[]), key(b'u', &[through.0 + 1])),
        Record::Table { table, lsns: TableLsns { insert, write, all_keys, purged, locks, key_read, all_key_reads } } => {
            let lsns = r::TableLsns {
                table: table.0,
                insert: insert.0,
                write: write.0,
                all_keys: all_keys.0,
                purged: purged.0,
                locks: locks.0,
                key_read: key_read.0,
                all_key_reads: all_key_reads.0,
            };
            put(key(b's', &[table.0.into()]), r::Record::Table(lsns))
        }
        Record::Purged { lsn, table, rows } => {
            put(key(b't', &[lsn.0]), r::Record::Purged(r::Purged { lsn: lsn.0, table: table.0, rows: encode_rows(&rows) }))
        }
        Record::PurgedTrimmed { through } => Write::DeleteRange(Family::State, key(b't', &[]), key(b't', &[through.0 + 1])),
        Record::Footprint(footprint) => footprints::write(&footprint, &[]),
        Record::FootprintsTrimmed { through } => Write::DeleteRange(Family::State, key(b'F', &[]), key(b'F', &[through.0 + 1])),
        Record::TableGone(table) => clear(b's', &[table.0.into()]),
    }
}

/// Loads the state machine's state from the key-value store, or returns a new state if the store has none.
pub(crate) fn load(store: &dyn OrderedStore) -> Result<(State, StoreIndex), LoadError> {
    let mut changes: Vec<Change> = vec![];
    let mut records = vec![];
    let (mut index, mut loading) = (StoreIndex::default(), ManifestLoader::default());
    let damaged = |_| LoadError::Damaged("state");
    for (key, value) in store.scan(Family::State, &[], None, usize::MAX)? {
        let record = v1::StateRecord::decode(value).map_err(|_| LoadError::Damaged("state record"))?;
        match record.record.ok_or(LoadError::Damaged("empty state record"))? {
            r::Record::Change(change) => {
                let change = change.try_into().map_err(damaged)?;
                match &change {
                    Change::SegmentAdded(segment) => {
                        loading.place(&key, segment)?;
                    }
                    Change::RowsDeleted { table, rows } => {
                        index.dirty.entry(*table).or_default().extend(rows.chunks());
                    }
                    _ => {}
                }
                changes.push(change);
            }
            r::Record::Deleted(deleted) => {
                let rows = decode_rows(&deleted.rows, "deleted.rows").map_err(damaged)?;
                changes.push(Change::RowsDeleted { table: TableId(deleted.table), rows });
            }
            r::Record::Segment(segment) => loading.description(segment.try_into().map_err(damaged)?),
            r::Record::Named(segment) => changes.push(loading.named(&key, SegmentId(segment))?),
            r::Record::Retired(retired) => loading.left(&retired),
            r::Record::Footprint(stored) => footprints::load(stored, &mut records).map_err(damaged)?,
            r::Record::Loss(_) | r::Record::Staged(_) => {}
            other => records.push(load_record(other)?),
        }
    }
    index.manifests = loading.finish();
    Ok((State::load(&changes, records), index))
}

fn load_record(record: r::Record) -> Result<Record, LoadError> {
    let damaged = |_| LoadError::Damaged("state");
    Ok(match record {
        r::Record::Position(p) => {
            let (window_floor, locks_floor) = (Lsn(p.window_floor), Lsn(p.locks_floor));
            Record::Position { lsn: Lsn(p.lsn), next_outcome: p.next_outcome, window_floor, locks_floor }
        }
        r::Record::Outcome(o) => {
            let txn_id = <[u8; 16]>::try_from(o.txn_id.as_ref()).map_err(|_| LoadError::Damaged("transaction id"))?;
            let outcome = o.outcome.ok_or(LoadError::Damaged("outcome"))?.try_into().map_err(damaged)?;
            Record::Outcome { number: o.number, txn_id: TxnId(u128::from_be_bytes(txn_id)), outcome }
        }
        r::Record::Keys(k) => {
            let keys = k.keys.into_iter().map(|k| (TableId(k.table), k.constraint, k.hash)).collect();
            Record::Keys { lsn: Lsn(k.lsn), keys }
        }
        r::Record::Locks(l) => {
            let locks = l.locks.into_iter().map(|l| (TableId(l.table), RowId(l.row), l.shared)).collect();
            Record::Locks { lsn: Lsn(l.lsn), locks }
        }
        r::Record::Table(t) => {
            let (insert, write, all_keys) = (Lsn(t.insert), Lsn(t.write), Lsn(t.all_keys));
            let (key_read, all_key_reads) = (Lsn(t.key_read), Lsn(t.all_key_reads));
            let lsns = TableLsns { insert, write, all_keys, purged: Lsn(t.purged), locks: Lsn(t.locks), key_read, all_key_reads };
            Record::Table { table: TableId(t.table), lsns }
        }
        r::Record::Purged(p) => {
            let rows = decode_rows(&p.rows, "purged.rows").map_err(damaged)?;
            Record::Purged { lsn: Lsn(p.lsn), table: TableId(p.table), rows }
        }
        r::Record::Change(_)
        | r::Record::Deleted(_)
        | r::Record::Retired(_)
        | r::Record::Segment(_)
        | r::Record::Named(_)
        | r::Record::Footprint(_)
        | r::Record::Loss(_)
        | r::Record::Staged(_) => {
            return Err(LoadError::Damaged("a change among records"));
        }
    })
}
