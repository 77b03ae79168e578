//! Log entries (commits, seals and compactions) and their outcomes.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    CatalogChange, Lsn, Notification, Region, RequiredPrivilege, RowId, RowSet, RowsCheckedAt, SegmentId, SegmentMeta, StreamRequest,
    TableId, TxnId, WriteCheckedAt, WriteHints,
};

/// A transaction isolation level, with PostgreSQL's semantics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// A fresh snapshot for each statement.
    #[default]
    ReadCommitted,
    /// One snapshot for the transaction.
    RepeatableRead,
    /// SERIALIZABLE: one snapshot for the transaction, and the commit fails if data that it read has changed since.
    Serializable,
}

/// One entry of the log, as the Raft group orders it.
#[derive(Clone, Debug, PartialEq)]
pub enum LogEntry {
    /// A transaction's commit, which is checked for conflicts with earlier commits when the entry is applied.
    Commit(Commit),
    /// Records that committed rows were moved from a table's delta (its write buffer in the log) to segments.
    Seal(Seal),
    /// Records that segments were merged into new segments.
    Compact(Compact),
    /// Makes sure that a transaction without an outcome never commits.
    Abandon(TxnId),
}

/// A whole transaction as a log entry: its catalog changes, writes and reads.
#[derive(Clone, Debug, PartialEq)]
pub struct Commit {
    /// The transaction's id. A second commit with the same id gets the first commit's outcome.
    pub txn_id: TxnId,
    /// The LSN of the transaction's snapshot. Conflict checks start from it, except for keys and rows that record a later LSN.
    pub snapshot: Lsn,
    pub isolation: Isolation,
    /// Catalog changes, in order; applied before the writes.
    pub catalog: Vec<CatalogChange>,
    /// The transaction's writes, one entry per table.
    pub writes: Vec<TableWrite>,
    /// Reads that must be unchanged at commit, one entry per table: SERIALIZABLE read sets and locked rows.
    pub reads: Vec<TableRead>,
    /// The privileges that the transaction's statements relied on, checked again at commit in case of a concurrent REVOKE. The bootstrap
    /// superuser needs none.
    pub needs: Vec<RequiredPrivilege>,
    /// The transaction's NOTIFY messages, in order. They do not affect the commit's conflict checks.
    pub notifications: Vec<Notification>,
    /// Set by the leader if the transaction lacks a required lock. Such a commit only records that outcome under its id.
    pub lacks_locks: bool,
    /// Set by the leader to the size limit, in bytes, that the commit would make its database exceed. Such a commit only records that
    /// outcome under its id. Requires feature level 11.
    pub over_limit: Option<u64>,
    /// The incarnation of the compute node in which the transaction ran. The log refuses the commit unless it lists that incarnation.
    pub incarnation: Option<crate::Incarnation>,
    /// The commit's changes of replication slots, and its logical messages.
    pub stream: StreamRequest,
}

/// The upper limit of [`Commit::bytes`]. A larger load must be written as segments.
pub const COMMIT_BYTES_MAX: usize = 48 << 20;

impl Commit {
    /// Returns a commit that changes neither rows nor definitions.
    pub fn of_stream(txn_id: TxnId, snapshot: Lsn, incarnation: Option<crate::Incarnation>, stream: StreamRequest) -> Commit {
        Commit {
            txn_id,
            snapshot,
            isolation: Isolation::ReadCommitted,
            catalog: vec![],
            writes: vec![],
            reads: vec![],
            needs: vec![],
            notifications: vec![],
            lacks_locks: false,
            over_limit: None,
            incarnation,
            stream,
        }
    }

    /// Returns the bytes that the commit adds to the log and to memory: rows, row ids, key hashes, regions and notifications. Segments are not
    /// counted.
    pub fn bytes(&self) -> usize {
        let shared = |w: &TableWrite| w.share.as_ref().map_or(0, |share| share.deleted.words());
        let deleted = |w: &TableWrite| {
            w.deletes.len() + w.dead_rows.len() + (shared(w) + w.deleted_set.words() + w.segment_deleted_set.words()) as usize
        };
        let written: usize = self.writes.iter().map(|w| w.rows.len() + deleted(w) * 8 + w.keys.len() * 12).sum();
        let rows_read = |r: &TableRead| r.rows.len() + r.locked.len() + r.shared.len();
        let told: usize = self.notifications.iter().map(Notification::bytes).sum();
        let told = told + self.stream.messages.iter().map(|message| 16 + message.prefix.len() + message.content.len()).sum::<usize>();
        let regions = self.writes.iter().flat_map(|w| &w.footprint).chain(self.reads.iter().flat_map(|r| &r.regions));
        let regions: usize = regions.map(|region| 8 + region.intervals.len() * 20).sum();
        written + told + regions + self.reads.iter().map(|r| rows_read(r) * 8 + r.absent.len() * 12).sum::<usize>()
    }

    /// Returns the bytes of the rows and segments that the commit adds. Shared segments do not count.
    pub fn written_bytes(&self) -> u64 {
        let rows = self.writes.iter().map(|write| write.rows.len() as u64);
        let segments = self.writes.iter().flat_map(|write| &write.segments).map(|segment| segment.bytes);
        rows.chain(segments).fold(0, u64::saturating_add)
    }

    /// Removes the regions, hints and logical messages, for a log below feature level 10. That log certifies the reads without regions,
    /// and has no slot that could read the rest.
    pub fn remove_hints(&mut self) {
        for write in &mut self.writes {
            (write.footprint, write.hints) = Default::default();
        }
        self.stream.messages.clear();
        self.reads.iter_mut().for_each(|read| read.regions.clear());
    }
}

/// A transaction's read set for one table. Nothing in the set may have changed between the snapshot and the commit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableRead {
    pub table: TableId,
    /// The table version at the snapshot.
    pub version: u64,
    /// Whether the whole table was read, so that any change of its rows is a conflict.
    pub whole: bool,
    /// Ids of rows that were read and must still exist at commit, ascending.
    pub rows: Vec<RowId>,
    /// Unique keys that were found absent and must not have been inserted since.
    pub absent: Vec<KeyAssert>,
    /// The regions of the reads that `whole`, `rows` and `absent` name. If the list is not empty and no write since the snapshot overlaps a
    /// region, those three fields are not checked. Requires feature level 10.
    pub regions: Vec<Region>,
    /// Rows locked FOR UPDATE, ascending. Each must still exist and not have been locked by another commit since.
    pub locked: Vec<RowId>,
    /// Rows locked FOR SHARE, ascending. Each must still exist and not have been locked FOR UPDATE since.
    pub shared: Vec<RowId>,
    /// The LSNs at which the rows in `locked` and `shared` were locked.
    pub checked_at: RowsCheckedAt,
}

/// A transaction's writes to one table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableWrite {
    pub table: TableId,
    /// The table version that the rows were written for.
    pub version: u64,
    /// Whether the table is truncated before the other writes, which removes every row visible at the snapshot. Conflicts with any write
    /// since the snapshot.
    pub truncate: bool,
    /// The inserted rows, encoded by `quire_segment::encode_rows` in the schema of table version `version`; empty if there are none.
    pub rows: Bytes,
    /// The number of inserted rows in `rows`.
    pub row_count: u64,
    /// Bulk-loaded segments, already in the object store. Their `row_ids` is `Base`; applying the commit assigns the ids, in order, after
    /// those of `rows`.
    pub segments: Vec<SegmentMeta>,
    /// Ids of deleted rows, ascending. The first committer wins.
    pub deletes: Vec<RowId>,
    /// Bulk-loaded rows that the same transaction deleted again, as ascending positions across all of `segments`.
    pub segment_deletes: Vec<u64>,
    /// Additional deleted rows as a bitmap, used when there are too many for a list. Requires feature level 7.
    pub deleted_set: RowSet,
    /// Additional positions of bulk-loaded rows that the same transaction deleted, as a bitmap, used when there are too many for a list.
    /// Requires feature level 7.
    pub segment_deleted_set: RowSet,
    /// Unique keys that this transaction writes, and that no other transaction may have written since the snapshot.
    pub keys: Vec<KeyAssert>,
    /// Set if there are too many unique keys to list, as in a bulk load. Nothing may have been inserted into the table since the snapshot,
    /// and concurrent transactions that insert keys conflict with this commit.
    pub all_keys: bool,
    /// Keys of this table that foreign keys reference. No other transaction may have written these keys since the snapshot.
    pub key_reads: Vec<KeyAssert>,
    /// Set if there are too many referenced keys to list. No row of the table may have been written since the snapshot.
    pub all_key_reads: bool,
    /// Set if all rows were validated for a new constraint. No row may have been written since the snapshot.
    pub unwritten: bool,
    /// The LSNs that replace the snapshot in conflict checks, for the parts of the write that were checked later.
    pub checked_at: WriteCheckedAt,
    /// The segments of another table that this new table clone starts with. Requires feature level 8.
    pub share: Option<Box<Share>>,
    /// Regions that contain every old and new row, with the changed columns. A write with an empty footprint overlaps every region.
    /// Requires feature level 10.
    pub footprint: Vec<Region>,
    /// The ascending positions of those of `rows` that the same transaction deleted again. Only a write to a published table carries such
    /// rows. This field and the next require feature level 10.
    pub dead_rows: Vec<u64>,
    pub hints: WriteHints,
}

/// The segments of a table at one LSN, which a clone of the table starts with. The rows keep their ids.
#[derive(Clone, Debug, PartialEq)]
pub struct Share {
    /// The clone's source table, which may have been dropped.
    pub from: TableId,
    /// The LSN at which the clone's source table had the shared segments. They stay in the object store until the garbage collection
    /// horizon has passed this LSN.
    pub as_of: Lsn,
    /// The segments that a table clone shares with its source table.
    pub segments: Vec<SharedSegment>,
    /// The deleted rows within the shared segments.
    pub deleted: RowSet,
    /// The first row id for the clone's own rows.
    pub next_row_id: RowId,
}

/// A segment that a clone shares with its source table.
#[derive(Clone, Debug, PartialEq)]
pub enum SharedSegment {
    /// A segment that a cloned table shares with its source table, given by id only. The source table must still have the segment.
    Named(SegmentId),
    /// A shared segment given with its full metadata. The source table need not have the segment any more.
    Described(Arc<SegmentMeta>),
}

impl SharedSegment {
    pub fn id(&self) -> SegmentId {
        match self {
            SharedSegment::Named(id) => *id,
            SharedSegment::Described(segment) => segment.id,
        }
    }
}

/// One value of a unique key, by constraint and hash, which a commit lists so that concurrent writes of the value are detected as
/// conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyAssert {
    /// Ordinal of the unique constraint among the table's constraints.
    pub constraint: u32,
    /// XXH3-64 of the key's row encoding. A false match costs a retry, never a wrong answer.
    pub hash: u64,
}

/// A log entry that records that the rows `[first, end)` of a table's delta (its committed rows not yet in segments) were written as
/// segments.
#[derive(Clone, Debug, PartialEq)]
pub struct Seal {
    pub table: TableId,
    /// The table's version when its delta rows were written as segments. The segments' column ids and types are from this version or an
    /// older one.
    pub version: u64,
    /// The id of the first delta row that was written to segments.
    pub first: RowId,
    /// The row id after the last delta row that was written to segments.
    pub end: RowId,
    /// The new segments, which hold all rows flushed from the delta except the deleted rows in `dropped`.
    pub segments: Vec<SegmentMeta>,
    /// Already deleted rows that were left out when the delta was written as segments.
    pub dropped: RowSet,
}

/// A log entry that records that segments of a table were rewritten. The rows keep their ids.
#[derive(Clone, Debug, PartialEq)]
pub struct Compact {
    pub table: TableId,
    /// The segments that the compaction replaces.
    pub inputs: Vec<SegmentId>,
    /// The new segments, which hold all rows of the inputs except those in `dropped`.
    pub outputs: Vec<SegmentMeta>,
    /// Rows that were already deleted when the compaction read its inputs, and that it left out. Rows deleted later are in an output and
    /// stay deleted.
    pub dropped: RowSet,
}

/// The result of applying a log entry. The result is the same on every replica and never changes.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Outcome {
    /// The entry took effect at this LSN.
    Committed(Lsn),
    /// An earlier commit already deleted a row that the transaction deletes. SQLSTATE 40001.
    RowConflict { table: TableId, row: RowId },
    /// A unique key that the transaction writes or references was written by another transaction since its snapshot. SQLSTATE 40001; a
    /// retry of an insert finds the key and reports 23505.
    KeyConflict {
        table: TableId,
        /// Ordinal of the constraint; `None` when a bulk load wrote too many keys to name.
        constraint: Option<u32>,
    },
    /// Data in the transaction's read set was written since its snapshot. SQLSTATE 40001.
    ReadConflict { table: TableId },
    /// The table was altered or dropped concurrently. SQLSTATE 40001.
    SchemaConflict { table: TableId },
    /// A catalog change lost to an earlier one (name taken, object gone). SQLSTATE 40001; retrying reports the plain error.
    CatalogConflict(String),
    /// The snapshot is older than the log's retained history of keys or locks. SQLSTATE 40001.
    SnapshotTooOld,
    /// The snapshot's LSN is ahead of this log, which indicates a bug or a client of another log.
    FutureSnapshot,
    /// The log entry is inconsistent with itself or with the database's state, and had no effect.
    Refused(String),
    /// A seal (a flush of delta rows to segments) or a compaction came too late: the table was dropped or truncated, or the input was
    /// already sealed or compacted. The entry's objects are orphans.
    Stale,
    /// A role has lost a privilege that the transaction needs. Contains the error message. SQLSTATE 42501.
    Denied(String),
    /// The transaction lost a lock that only the leader can verify, or another transaction holds a lock on one of its keys. SQLSTATE 40001.
    LacksLocks,
    /// The log has expelled the transaction's compute node. SQLSTATE 40001, but only the client may retry: it may have given up already.
    Expelled,
    /// A client was told that the transaction has not committed. SQLSTATE 40001, but only the client may retry.
    Abandoned,
    /// The database is a standby, or has been demoted. SQLSTATE 25006.
    ReadOnly,
    /// The commit would make its database larger than `quire.size_limit`. SQLSTATE 53100.
    OverLimit { bytes_max: u64 },
}

impl Outcome {
    /// Returns the commit LSN, or `None` if the entry did not commit.
    pub fn committed(&self) -> Option<Lsn> {
        match self {
            Outcome::Committed(lsn) => Some(*lsn),
            _ => None,
        }
    }

    /// Whether retrying the transaction on a fresh snapshot may succeed.
    pub fn retryable(&self) -> bool {
        matches!(
            self,
            Outcome::RowConflict { .. }
                | Outcome::KeyConflict { .. }
                | Outcome::ReadConflict { .. }
                | Outcome::SchemaConflict { .. }
                | Outcome::CatalogConflict(_)
                | Outcome::SnapshotTooOld
                | Outcome::LacksLocks
        )
    }
}

impl TableRead {
    /// Whether the read set is empty.
    pub fn is_empty(&self) -> bool {
        !self.whole && self.rows.is_empty() && self.absent.is_empty() && self.locked.is_empty() && self.shared.is_empty()
    }
}

impl TableWrite {
    /// Whether the write deletes committed rows.
    pub fn deletes_rows(&self) -> bool {
        !self.deletes.is_empty() || !self.deleted_set.is_empty()
    }

    /// Whether the write changes nothing and only records foreign key references to the table.
    pub fn only_references(&self) -> bool {
        let changes_rows = self.truncate || self.row_count > 0 || !self.segments.is_empty() || self.deletes_rows();
        !changes_rows && self.keys.is_empty() && !self.all_keys && !self.unwritten && self.share.is_none()
    }
}
