//! Transaction ids as PostgreSQL's clients know them: in `txid_current()`, in snapshots, in the stream of changes and in `xmin`.
//!
//! A transaction's id follows from the LSN of its commit. A transaction that asks for its id earlier opens it by an empty commit, and has
//! the id of that LSN. So the state at an LSN tells which ids have committed.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::{Incarnation, Lsn, RowId, TableId};

/// A transaction id of 64 bits, like PostgreSQL's `xid8`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Xid(pub u64);

impl Xid {
    /// The first ordinary id. PostgreSQL reserves the lower ones.
    pub const FIRST: Xid = Xid(3);

    /// Returns the id's 32 bits, as PostgreSQL's `xid` and the stream have them.
    pub fn short(self) -> u32 {
        (self.0 as u32).max(Xid::FIRST.0 as u32)
    }
}

/// The distance from an LSN to its id in a log that began below feature level 11. There `txid_current()` has returned numbers from the
/// clock, which programs may have stored, and later ids must be greater.
const UPGRADED_BASE: u64 = 1 << 62;

/// What a commit does with a transaction id. Requires feature level 11, unless it is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum XidRequest {
    #[default]
    None,
    /// Opens the id of the commit's LSN, for a transaction of the commit's compute node.
    Open,
    /// The commit is that of the transaction which has opened the id.
    Commit(Xid),
    /// Ends the id without effect, if it is open.
    Abort(Xid),
}

/// One change of [`Xids`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XidChange {
    /// The log's first commit has feature level 11, so its ids begin at [`Xid::FIRST`].
    BegunAtFirst,
    Opened(Xid, Incarnation),
    Committed(Xid),
    Aborted(Xid),
    /// An aborted id is no longer listed, so the outcomes up to that id are unknown.
    Forgotten(Xid),
    /// From the row `first` on, a table's `xmin` is `offset` greater than the row id makes it.
    XminRaised {
        table: TableId,
        first: RowId,
        offset: u64,
    },
}

/// What is known about a transaction id that has been assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XidStatus {
    InProgress,
    Committed,
    Aborted,
    Forgotten,
}

/// The transaction ids at one LSN.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Xids {
    begins_at_first: bool,
    /// The ids of transactions in progress, each with its compute node.
    pub open: OrdMap<Xid, Incarnation>,
    /// The latest ids whose transactions have not committed.
    pub aborted: OrdSet<Xid>,
    /// The greatest aborted id that is no longer listed.
    pub forgotten: Xid,
    /// For each table, the rows at which the offset of `xmin` rises, in order.
    xmin_offsets: OrdMap<TableId, Arc<Vec<(RowId, u64)>>>,
}

impl Xids {
    /// Returns the id that the commit at `lsn` opens, or has if its transaction opened none.
    pub fn at(&self, lsn: Lsn) -> Xid {
        Xid(lsn.0 + if self.begins_at_first { Xid::FIRST.0 - 1 } else { UPGRADED_BASE })
    }

    /// Returns the first id that is not assigned, if this is the state at `lsn`.
    pub fn next(&self, lsn: Lsn) -> Xid {
        if lsn == Lsn(0) { Xid::FIRST } else { Xid(self.at(lsn).0 + 1) }
    }

    /// Returns the snapshot at `lsn` in the text of `pg_snapshot`: `xmin:xmax:ids in progress`.
    pub fn snapshot(&self, lsn: Lsn) -> String {
        let next = self.next(lsn);
        let open: Vec<String> = self.open.keys().map(|xid| xid.0.to_string()).collect();
        format!("{}:{}:{}", self.open.keys().next().unwrap_or(&next).0, next.0, open.join(","))
    }

    /// Returns the status of an id that has been assigned.
    pub fn status(&self, xid: Xid) -> XidStatus {
        if self.open.contains_key(&xid) {
            XidStatus::InProgress
        } else if self.aborted.contains(&xid) {
            XidStatus::Aborted
        } else if xid <= self.forgotten.max(self.at(Lsn(0))) {
            XidStatus::Forgotten
        } else {
            XidStatus::Committed
        }
    }

    /// Returns what `xmin` adds to the id of a committed row.
    pub fn xmin_offset(&self, table: TableId, row: RowId) -> u64 {
        let Some(offsets) = self.xmin_offsets.get(&table) else { return 0 };
        offsets.partition_point(|(first, _)| *first <= row).checked_sub(1).map_or(0, |at| offsets[at].1)
    }

    pub(crate) fn apply(&mut self, change: XidChange) {
        match change {
            XidChange::BegunAtFirst => self.begins_at_first = true,
            XidChange::Opened(xid, node) => {
                self.open.insert(xid, node);
            }
            XidChange::Committed(xid) => {
                self.open.remove(&xid);
            }
            XidChange::Aborted(xid) => {
                self.open.remove(&xid);
                self.aborted.insert(xid);
            }
            XidChange::Forgotten(xid) => {
                self.aborted.remove(&xid);
                self.forgotten = self.forgotten.max(xid);
            }
            XidChange::XminRaised { table, first, offset } => {
                Arc::make_mut(self.xmin_offsets.entry(table).or_default()).push((first, offset))
            }
        }
    }

    pub(crate) fn drop_table(&mut self, table: TableId) {
        self.xmin_offsets.remove(&table);
    }

    /// Returns the changes that rebuild this state from that of a new log.
    pub(crate) fn dump(&self) -> Vec<XidChange> {
        let mut changes = Vec::from_iter(self.begins_at_first.then_some(XidChange::BegunAtFirst));
        changes.extend((self.forgotten != Xid(0)).then_some(XidChange::Forgotten(self.forgotten)));
        changes.extend(self.open.iter().map(|(xid, node)| XidChange::Opened(*xid, *node)));
        changes.extend(self.aborted.iter().copied().map(XidChange::Aborted));
        for (&table, offsets) in &self.xmin_offsets {
            changes.extend(offsets.iter().map(|&(first, offset)| XidChange::XminRaised { table, first, offset }));
        }
        changes
    }
}
