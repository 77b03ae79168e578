//! What a commit does to the transaction ids that clients see: it opens or ends one, and keeps `xmin` of its rows ahead of its own id.

use quire_types::{Change, Commit, Lsn, Outcome, RowId, TableId, XidChange, XidRequest};

use crate::{Level, State};

/// The number of aborted ids whose status is remembered. Each compute node has them in its snapshot.
pub(crate) const ABORTED_XIDS_MAX: usize = 1024;
/// A raised `xmin` is ahead of the LSN by this part of it, so a table has fewer than 200 offsets after four billion commits.
const XMIN_LEAD_DIVISOR: u64 = 8;

impl State {
    /// Returns the failure outcome if a commit cannot do with its transaction id what it asks.
    pub(crate) fn certify_xid(&self, commit: &Commit) -> Option<Outcome> {
        match commit.stream.xid {
            XidRequest::Open if commit.incarnation.is_none() => Some(Outcome::Refused("only a listed node opens a transaction id".into())),
            // Snapshots have shown the transaction as ended.
            XidRequest::Commit(xid) if !self.view.xids.open.contains_key(&xid) => Some(Outcome::Expelled),
            _ => None,
        }
    }

    /// Returns the changes of the transaction ids for the commit at `lsn`, which is not applied yet.
    pub(crate) fn xid_changes(&self, lsn: Lsn, commit: &Commit) -> Vec<Change> {
        let xids = &self.view.xids;
        let mut changes = Vec::from_iter((lsn == Lsn(1) && self.level >= Level::ELEVENTH).then_some(XidChange::BegunAtFirst));
        match commit.stream.xid {
            XidRequest::Open => changes.extend(commit.incarnation.map(|node| XidChange::Opened(xids.next(self.view.lsn), node))),
            XidRequest::Commit(xid) => changes.push(XidChange::Committed(xid)),
            XidRequest::Abort(xid) if xids.open.contains_key(&xid) => {
                changes
                    .extend(xids.aborted.get_min().filter(|_| xids.aborted.len() >= ABORTED_XIDS_MAX).copied().map(XidChange::Forgotten));
                changes.push(XidChange::Aborted(xid));
            }
            XidRequest::Abort(_) | XidRequest::None => {}
        }
        changes.into_iter().map(Change::Xid).collect()
    }

    /// Returns the change that keeps `xmin` of the rows from `first` on at or above the id of their commit at `lsn`. Rows do not record
    /// their transactions, but a program that reads the rows from a snapshot's `xmin` on must miss none.
    pub(crate) fn raise_xmin(&self, lsn: Lsn, table: TableId, first: RowId) -> Option<Change> {
        let is_behind = self.level >= Level::ELEVENTH && first.0 + self.view.xids.xmin_offset(table, first) < lsn.0;
        is_behind.then(|| Change::Xid(XidChange::XminRaised { table, first, offset: lsn.0 + lsn.0 / XMIN_LEAD_DIVISOR - first.0 }))
    }
}
