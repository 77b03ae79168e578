//! The records of certification that a replica persists.

use quire_types::{Lsn, Outcome, RowId, RowSet, TableId, TxnId};

use crate::footprints::Footprint;

/// A piece of the state that commits are checked against for conflicts. A replica persists it beside the changes, so that a restart does
/// not affect its decisions. A later record replaces an earlier record with the same key.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The state machine's position. There is only one such record.
    Position {
        /// The LSN of the last applied entry that took effect.
        lsn: Lsn,
        /// The sequence number that the next transaction outcome gets.
        next_outcome: u64,
        /// The LSN up to which the unique keys written by commits have been evicted from conflict detection.
        window_floor: Lsn,
        /// The LSN up to which the row locks recorded by commits have been evicted from conflict detection.
        locks_floor: Lsn,
    },
    /// The outcome of a transaction, keyed by its number.
    Outcome {
        /// The transaction outcome's sequence number in log order.
        number: u64,
        txn_id: TxnId,
        outcome: Outcome,
    },
    /// Deletes the stored transaction outcomes with sequence numbers under `below`.
    OutcomesTrimmed {
        /// The sequence number of the oldest transaction outcome that the log still retains.
        below: u64,
    },
    /// The unique keys that the commit at `lsn` wrote or referenced, kept for conflict detection and stored under the LSN.
    Keys {
        lsn: Lsn,
        /// The unique keys that a commit wrote or referenced, as (table, constraint ordinal, key hash).
        keys: Vec<(TableId, u32, u64)>,
    },
    /// Deletes the records of the unique keys that commits up to an LSN wrote or referenced.
    KeysTrimmed {
        /// The last LSN whose unique keys are evicted from conflict detection.
        through: Lsn,
    },
    /// Deleted rows that the entry at `lsn` physically removed. Key: the LSN.
    Purged {
        /// The LSN of the log entry that physically removed deleted rows while writing or merging segments.
        lsn: Lsn,
        table: TableId,
        rows: RowSet,
    },
    /// Deletes the records of deleted rows that were physically removed up to an LSN.
    PurgedTrimmed {
        /// The LSN up to which the records of physically removed rows are deleted.
        through: Lsn,
    },
    /// Rows that the commit at `lsn` had locked. Key: the LSN.
    Locks {
        lsn: Lsn,
        /// The locked rows, as (table, row, whether the lock is only FOR SHARE).
        locks: Vec<(TableId, RowId, bool)>,
    },
    /// Deletes the records of row locks up to an LSN.
    LocksTrimmed {
        /// The last LSN whose row locks are evicted.
        through: Lsn,
    },
    /// The footprint of a write. Key: the LSN and the table.
    Footprint(Footprint),
    /// Deletes the records of footprints up to an LSN.
    FootprintsTrimmed {
        /// The last LSN whose footprints are evicted.
        through: Lsn,
    },
    /// The LSNs of a table's latest writes, keyed by the table.
    Table { table: TableId, lsns: TableLsns },
    /// Deletes the stored LSNs of a dropped table's latest writes, locks and references, which conflict detection no longer needs.
    TableGone(TableId),
}

/// The LSNs of a table's latest writes, locks and references, which conflict detection compares with a commit's snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableLsns {
    /// The LSN of the last commit that inserted rows into the table.
    pub insert: Lsn,
    /// The LSN of the last commit that inserted, deleted or truncated rows of the table.
    pub write: Lsn,
    /// The LSN of the last bulk load that wrote unique keys without listing them.
    pub all_keys: Lsn,
    /// The LSN up to which the ids of the table's physically removed rows have been evicted. A delete from an older snapshot cannot be
    /// checked for conflicts.
    pub purged: Lsn,
    /// The LSN of the last commit that locked rows of the table.
    pub locks: Lsn,
    /// The LSN of the last commit whose foreign keys referenced keys of the table.
    pub key_read: Lsn,
    /// The LSN of the last commit whose foreign keys referenced keys of the table without listing them.
    pub all_key_reads: Lsn,
}

impl TableLsns {
    /// Returns the LSNs of a table of which nothing before `lsn` is known, so that every earlier snapshot conflicts.
    pub fn all_at(lsn: Lsn) -> TableLsns {
        TableLsns { insert: lsn, write: lsn, all_keys: lsn, purged: lsn, locks: lsn, key_read: lsn, all_key_reads: lsn }
    }

    /// Returns the highest of the LSNs.
    pub(crate) fn newest(&self) -> Lsn {
        let TableLsns { insert, write, all_keys, purged, locks, key_read, all_key_reads } = *self;
        [write, all_keys, purged, locks, key_read, all_key_reads].into_iter().fold(insert, Lsn::max)
    }
}
