//! Applies the entries of a standby, and those that promote or demote a log.
//!
//! A deposed leader may propose what its successor has proposed too, so an entry that no longer fits the state has no effect.

use std::io;

use bytes::Bytes;
use openraft::type_config::alias::LogIdOf;
use prost::Message;
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, RowId, TableId, View};

use super::{APPLIED, ApplyBatch, StateMachine, UnreadableEntry};
use crate::archive::queue;
use crate::persist::{self, StoreIndex};
use crate::raft::codec::{RaftEncoding, encode};
use crate::raft::{Duty, Group, Horizon, Rebase};
use crate::replica::RECENT_ENTRY_BYTES_MAX;
use crate::slots;
use crate::store::{Family, Write};

/// A record of the primary's archive.
struct Record {
    lsn: Lsn,
    at: LogTime,
    changes: Vec<Change>,
    rows: Vec<(TableId, RowId, Bytes)>,
}

impl Record {
    fn decode(bytes: Bytes) -> Result<Record, String> {
        let v1::Decided { lsn, at_us, changes, rows, .. } = v1::Decided::decode(bytes).map_err(|error| error.to_string())?;
        let changes = changes.into_iter().map(Change::try_from).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        let rows = rows.into_iter().map(|rows| (TableId(rows.table), RowId(rows.first), rows.rows)).collect();
        Ok(Record { lsn: Lsn(lsn), at: LogTime(at_us), changes, rows })
    }
}

impl StateMachine {
    fn set_duty(&mut self, duty: Duty) {
        self.applied.duty = duty;
        self.state.set_read_only(duty != Duty::Primary);
    }

    /// Makes a log that nobody has used yet the standby of another.
    pub(super) fn follow(&mut self, primary_log: String) {
        if self.applied.log_name.is_none() && self.applied.duty == Duty::Primary && self.state.view().lsn == Lsn(0) {
            self.published.set_primary_log(&primary_log);
            self.applied.primary_log = primary_log;
            self.set_duty(Duty::Standby);
        }
    }

    /// Applies those of the primary's commits that continue the standby's.
    pub(super) fn replay(&mut self, records: Vec<Bytes>, batch: &mut ApplyBatch) -> Result<(), UnreadableEntry> {
        let decode = |bytes: Bytes| Ok((bytes.len(), Record::decode(bytes).map_err(UnreadableEntry)?));
        for (bytes, Record { lsn, at, changes, rows }) in records.into_iter().map(decode).collect::<Result<Vec<_>, _>>()? {
            if self.applied.duty != Duty::Standby || lsn.0 != self.state.view().lsn.0 + 1 {
                continue;
            }
            self.applied.at = self.applied.at.max(at);
            let may_retire = |change: &Change| matches!(change, Change::Catalog(_) | Change::Truncated(_) | Change::SegmentRemoved { .. });
            let before = changes.iter().any(may_retire).then(|| self.state.view().clone());
            let applied = self.state.replay(changes, rows);
            self.take_effect(applied, before, bytes <= RECENT_ENTRY_BYTES_MAX, batch);
        }
        Ok(())
    }

    pub(super) fn stage(&mut self, first: u64, records: Vec<Bytes>, batch: &mut ApplyBatch) {
        if self.applied.duty == Duty::Standby {
            batch.writes.extend(persist::staged::writes(first, records));
        }
    }

    /// Replaces the database by the staged checkpoint, which ends its history. The earlier entries must have been recorded.
    pub(super) async fn rebase(&mut self, Rebase { lsn, at, records }: Rebase, log_id: LogIdOf<Group>) -> io::Result<()> {
        let staged = persist::staged::load(self.store.as_ref()).map_err(io::Error::other)?;
        self.applied.last = Some(log_id);
        if self.applied.duty != Duty::Standby || lsn <= self.state.view().lsn || staged.len() as u64 != records {
            return Ok(());
        }
        let mut view = View { lsn, ..View::default() };
        let mut index = StoreIndex::default();
        index.raise(self.applied.level);
        let mut writes = vec![persist::clear_state(), queue::clear(lsn)];
        let mut written = 0;
        for bytes in staged {
            let Record { changes, rows, .. } = Record::decode(bytes).map_err(io::Error::other)?;
            view.apply(lsn, &changes);
            persist::change_writes(&mut index, &view, written, &changes, &mut writes);
            written += changes.len() as u64;
            writes.extend(
                rows.into_iter().map(|(table, first, rows)| Write::Put(Family::Delta, persist::delta_key(table, first), rows.into())),
            );
        }
        writes.extend(persist::settled(&view));
        let applied = &mut self.applied;
        applied.at = applied.at.max(at);
        applied.archived = lsn;
        applied.gap = lsn;
        applied.horizon = Horizon { lsn, at: applied.at };
        writes.push(Write::Put(Family::Meta, APPLIED.into(), encode(RaftEncoding::at(applied.level), applied)?.into()));
        self.store.write(writes)?;
        self.reload().await
    }

    pub(super) fn demote(&mut self) {
        if self.applied.duty == Duty::Primary {
            self.set_duty(Duty::Demoted);
        }
    }

    pub(super) fn promote(&mut self, batch: &mut ApplyBatch) {
        let applied = match self.applied.duty {
            Duty::Primary => return,
            Duty::Standby => self.state.promote(slots::after_promotion(self.state.view())),
            // An empty commit outdates the snapshots of compute nodes, and the mark of the demotion.
            Duty::Demoted => self.state.replay(vec![], vec![]),
        };
        batch.writes.push(persist::staged::clear());
        self.take_effect(applied, None, true, batch);
        self.set_duty(Duty::Primary);
    }
}
