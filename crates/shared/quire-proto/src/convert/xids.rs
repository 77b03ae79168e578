//! Conversions of transaction ids.

use quire_types as t;

use super::{Malformed, Result};
use crate::v1 as p;
use crate::v1::commit::Xid;
use crate::v1::xid_change::{Change, Opened, XminRaised};

pub(super) fn request_to_wire(request: t::XidRequest) -> Option<Xid> {
    match request {
        t::XidRequest::None => None,
        t::XidRequest::Open => Some(Xid::OpensXid(true)),
        t::XidRequest::Commit(xid) => Some(Xid::CommitsXid(xid.0)),
        t::XidRequest::Abort(xid) => Some(Xid::AbortsXid(xid.0)),
    }
}

pub(super) fn request_from_wire(request: Option<Xid>) -> t::XidRequest {
    match request {
        None | Some(Xid::OpensXid(false)) => t::XidRequest::None,
        Some(Xid::OpensXid(true)) => t::XidRequest::Open,
        Some(Xid::CommitsXid(xid)) => t::XidRequest::Commit(t::Xid(xid)),
        Some(Xid::AbortsXid(xid)) => t::XidRequest::Abort(t::Xid(xid)),
    }
}

impl From<t::XidChange> for p::XidChange {
    fn from(change: t::XidChange) -> Self {
        let change = match change {
            t::XidChange::BegunAtFirst => Change::BegunAtFirst(true),
            t::XidChange::Opened(xid, node) => Change::Opened(Opened { xid: xid.0, incarnation: node.0 }),
            t::XidChange::Committed(xid) => Change::Committed(xid.0),
            t::XidChange::Aborted(xid) => Change::Aborted(xid.0),
            t::XidChange::Forgotten(xid) => Change::Forgotten(xid.0),
            t::XidChange::XminRaised { table, first, offset } => Change::XminRaised(XminRaised { table: table.0, first: first.0, offset }),
        };
        p::XidChange { change: Some(change) }
    }
}

impl TryFrom<p::XidChange> for t::XidChange {
    type Error = Malformed;

    fn try_from(change: p::XidChange) -> Result<Self> {
        Ok(match change.change.ok_or(Malformed("xid.change"))? {
            Change::BegunAtFirst(_) => t::XidChange::BegunAtFirst,
            Change::Opened(opened) => t::XidChange::Opened(t::Xid(opened.xid), t::Incarnation(opened.incarnation)),
            Change::Committed(xid) => t::XidChange::Committed(t::Xid(xid)),
            Change::Aborted(xid) => t::XidChange::Aborted(t::Xid(xid)),
            Change::Forgotten(xid) => t::XidChange::Forgotten(t::Xid(xid)),
            Change::XminRaised(XminRaised { table, first, offset }) => {
                t::XidChange::XminRaised { table: t::TableId(table), first: t::RowId(first), offset }
            }
        })
    }
}
