//! The records of the transaction ids that clients see.

use quire_proto::v1::state_record as r;
use quire_types::{Change, View, XidChange};

use super::{key, put};
use crate::store::{Family, Write};

/// Appends the store writes for one change. `view` is the view after the entry.
pub(super) fn writes(change: XidChange, view: &View, out: &mut Vec<Write>) {
    let value = |change| r::Record::Change((&Change::Xid(change)).into());
    match change {
        XidChange::BegunAtFirst => out.push(put(key(b'J', &[0]), value(change))),
        XidChange::Opened(xid, _) | XidChange::Aborted(xid) => out.push(put(key(b'I', &[xid.0]), value(change))),
        XidChange::Committed(xid) => out.push(Write::Delete(Family::State, key(b'I', &[xid.0]))),
        XidChange::Forgotten(xid) => {
            out.push(Write::Delete(Family::State, key(b'I', &[xid.0])));
            out.push(put(key(b'J', &[1]), value(XidChange::Forgotten(view.xids.forgotten))));
        }
        XidChange::XminRaised { table, first, .. } => out.push(put(key(b'd', &[table.0.into(), first.0]), value(change))),
    }
}
