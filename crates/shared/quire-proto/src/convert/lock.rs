//! Conversions of locks, and of the LSNs at which a commit's rows were locked.

use quire_types as t;

use super::{Malformed, Result};
use crate::v1 as p;
use crate::v1::lock::Kind;

impl From<(t::LockName, t::LockMode)> for p::Lock {
    fn from((name, mode): (t::LockName, t::LockMode)) -> Self {
        let (kind, within, id) = match name {
            t::LockName::Advisory { database, key, is_pair } => {
                (if is_pair { Kind::AdvisoryPair } else { Kind::Advisory }, database.0, key as u64)
            }
            t::LockName::Table(table) => (Kind::Table, table.0, 0),
            t::LockName::Key(table, hash) => (Kind::Key, table.0, hash),
            t::LockName::RowSet(table, number) => (Kind::RowSet, table.0, number),
            t::LockName::Commits(table) => (Kind::Commits, table.0, 0),
        };
        p::Lock { kind: kind.into(), within, id, mode: mode as u32, row: None }
    }
}

impl TryFrom<&p::Lock> for (t::LockName, t::LockMode) {
    type Error = Malformed;

    fn try_from(lock: &p::Lock) -> Result<Self> {
        let table = t::TableId(lock.within);
        let advisory = |is_pair| t::LockName::Advisory { database: t::DatabaseId(lock.within), key: lock.id as i64, is_pair };
        let name = match Kind::try_from(lock.kind).map_err(|_| Malformed("lock.kind"))? {
            Kind::Key => t::LockName::Key(table, lock.id),
            Kind::Table => t::LockName::Table(table),
            Kind::RowSet => t::LockName::RowSet(table, lock.id),
            Kind::Commits => t::LockName::Commits(table),
            Kind::Advisory => advisory(false),
            Kind::AdvisoryPair => advisory(true),
        };
        Ok((name, *t::LockMode::ALL.get(lock.mode as usize).ok_or(Malformed("lock.mode"))?))
    }
}

pub(super) fn checked_to_wire(checked: &t::RowsCheckedAt) -> Option<p::RowsCheckedAt> {
    checked.lsns().next()?;
    let (rows, lsns) = checked.listed.iter().map(|(row, lsn)| (row.0, lsn.0)).unzip();
    Some(p::RowsCheckedAt { rows, lsns, others: checked.others.map(|lsn| lsn.0) })
}

pub(super) fn checked_from_wire(checked: Option<p::RowsCheckedAt>) -> Result<t::RowsCheckedAt> {
    let p::RowsCheckedAt { rows, lsns, others } = checked.unwrap_or_default();
    if rows.len() != lsns.len() {
        return Err(Malformed("checked_at.lsns"));
    }
    let listed = rows.into_iter().map(t::RowId).zip(lsns.into_iter().map(t::Lsn)).collect();
    Ok(t::RowsCheckedAt { listed, others: others.map(t::Lsn) })
}
