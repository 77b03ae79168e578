//! Replication slots, and the positions of the stream of changes.
//!
//! Only a commit that changes rows or has messages moves the position, and only while a slot exists. A confirmation does not, or each
//! would cause another. The position depends on the commit alone, so every sender gives a message the same one. The end of the last slot
//! moves it by one step.
//!
//! A commit takes one step for each message, and then leaves room for the messages' bytes, because some consumers confirm a message's
//! position plus its length.

use std::sync::Arc;

use quire_types::{
    Catalog, CatalogChange, Change, Commit, DatabaseChange, Lsn, Outcome, ReplicaIdentity, SLOTS_MAX, SharedSegment, Slot, SlotChange,
    Stream, StreamPosition, StreamedCommit, TableWrite, WriteHints,
};

use crate::{Level, State};

/// The longest name of a slot, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;
/// The room for each byte of stored rows. Hexadecimal text doubles a value, and an UPDATE may also have the old value.
const ROOM_PER_BYTE: u64 = 4;
/// The room for a loaded segment beyond its bytes, which are compressed. Writers begin to make segments at this size.
const SEGMENT_ROOM_BYTES: u64 = 4 << 20;
/// The room for the key of a deleted row, whose values the log does not see. Every UPDATE adds it to the lag that monitors show.
const OLD_KEY_ROOM_BYTES: u64 = 1 << 10;
/// The room for a deleted row that is sent whole.
const OLD_ROW_ROOM_BYTES: u64 = 64 << 10;
/// The bytes of a column in the message Relation, without those of its name.
const COLUMN_ROOM_BYTES: u64 = 10;

impl State {
    /// Returns the failure outcome if a commit cannot create its slots. The other changes of slots never fail.
    pub(crate) fn certify_slots(&self, changes: &[SlotChange], catalog: &Catalog) -> Option<Outcome> {
        let slots = &self.view.stream.slots;
        changes.iter().find_map(|change| {
            let SlotChange::Create { name, database, copy_of, .. } = change else { return None };
            if changes.len() > 1 || name.is_empty() || name.len() > NAME_BYTES_MAX {
                return Some(Outcome::Refused("a commit creates one slot with a valid name, and changes no other".into()));
            }
            let is_usable = |source: &String| slots.get(source).is_some_and(|source| source.loss.is_none() && source.database == *database);
            let why = if slots.contains_key(name) {
                format!("replication slot \"{name}\" already exists")
            } else if slots.len() >= SLOTS_MAX {
                "all replication slots are in use".to_string()
            } else if !catalog.databases.contains_key(database) || !copy_of.iter().all(is_usable) {
                format!("the database or the source of replication slot \"{name}\" is gone")
            } else {
                return None;
            };
            Some(Outcome::CatalogConflict(why))
        })
    }

    /// Returns the changes of the stream and of the slots for the commit at `lsn`, which is not applied yet. Takes the commit's messages.
    pub(crate) fn stream_changes(&self, lsn: Lsn, commit: &mut Commit) -> Vec<Change> {
        let before = &self.view.stream;
        if before.slots.is_empty() && commit.stream.slots.is_empty() {
            return vec![];
        }
        let (mut after, mut changes) = (before.clone(), vec![]);
        let steps =
            commit.writes.iter().map(|write| self.messages_max(write)).fold(commit.stream.messages.len() as u64, u64::saturating_add);
        if steps > 0 && !before.slots.is_empty() {
            let has_room = self.level >= Level::ELEVENTH;
            let room = if has_room { self.room_bytes(commit).div_ceil(StreamPosition::STEP) } else { 0 };
            // Two more steps are for the messages Begin and Commit.
            after.position.0 = before.position.0.saturating_add(steps.saturating_add(2 + room).saturating_mul(StreamPosition::STEP));
            let hints = commit.writes.iter().map(|write| (write.table, write.hints)).filter(|(_, hints)| *hints != WriteHints::default());
            let messages = std::mem::take(&mut commit.stream.messages);
            changes.push(Change::Streamed(Box::new(StreamedCommit {
                position: after.position,
                hints: hints.collect(),
                messages,
                has_room,
            })));
            // A slot that had confirmed everything has kept nothing readable, and begins to do so now.
            for slot in before.slots.values().filter(|slot| slot.loss.is_none() && !before.is_behind(slot)) {
                set(&mut after, Slot { restart: self.view.lsn, restart_at: self.at, ..Slot::clone(slot) }, &mut changes);
            }
        }
        for change in &commit.stream.slots {
            self.change_slot(lsn, change, &mut after, &mut changes);
        }
        for change in &commit.catalog {
            if let CatalogChange::Database(DatabaseChange { was: Some(dropped), now: None }) = change {
                let slots = after.slots.values().filter(|slot| slot.database == dropped.id);
                changes.extend(slots.map(|slot| Change::SlotDropped(slot.name.clone())));
            }
        }
        // Without slots, commits do not move the position. A consumer that compares its own position with that of a slot which was created
        // again must still see that it may have missed some.
        let dropped = changes.iter().filter(|change| matches!(change, Change::SlotDropped(_))).count();
        if dropped > 0 && dropped == before.slots.len() {
            changes.push(Change::position(StreamPosition(after.position.0.saturating_add(StreamPosition::STEP))));
        }
        changes
    }

    /// Returns the most messages that a write can give: one for each inserted and each deleted row. A truncation may be sent as deletes.
    fn messages_max(&self, write: &TableWrite) -> u64 {
        let shared = write.share.iter().flat_map(|share| {
            let source =
                self.view.tables.get(&share.from).filter(|_| share.segments.iter().any(|one| matches!(one, SharedSegment::Named(_))));
            let described = share.segments.iter().filter_map(|one| if let SharedSegment::Described(one) = one { Some(one) } else { None });
            source.into_iter().flat_map(|source| source.segments.iter()).chain(described).map(|segment| segment.rows)
        });
        let listed = [&write.dead_rows, &write.segment_deletes].map(|rows| rows.len() as u64);
        let others = [write.row_count, write.deletes.len() as u64, write.deleted_set.len(), write.segment_deleted_set.len()];
        let loaded = write.segments.iter().map(|segment| segment.rows);
        let truncated = write.truncate.then(|| 1 + self.view.tables.get(&write.table).map_or(0, |rows| rows.row_count()));
        shared.chain(loaded).chain(listed).chain(others).chain(truncated).fold(0, u64::saturating_add)
    }

    /// Estimates the bytes of a commit's messages. The decoder gives an earlier position to a message that is longer than the room.
    fn room_bytes(&self, commit: &Commit) -> u64 {
        let of_messages =
            commit.stream.messages.iter().map(|message| ROOM_PER_BYTE * message.prefix.len() as u64 + message.content.len() as u64);
        commit.writes.iter().map(|write| self.write_room_bytes(write)).chain(of_messages).fold(0, u64::saturating_add)
    }

    fn write_room_bytes(&self, write: &TableWrite) -> u64 {
        let table = self.view.catalog.tables.get(&write.table);
        let described = table.iter().flat_map(|table| &table.columns).map(|column| column.name.len() as u64 + COLUMN_ROOM_BYTES);
        let logged = ROOM_PER_BYTE * write.rows.len() as u64;
        let loaded = write.segments.iter().map(|segment| segment.bytes.saturating_mul(ROOM_PER_BYTE).saturating_add(SEGMENT_ROOM_BYTES));
        let shared = write.share.iter().map(|_| SEGMENT_ROOM_BYTES);
        let old = if !write.truncate && write.deletes.is_empty() && write.deleted_set.is_empty() {
            0
        } else if table.is_some_and(|table| table.replica_identity == ReplicaIdentity::Full) {
            OLD_ROW_ROOM_BYTES
        } else {
            OLD_KEY_ROOM_BYTES
        };
        described.chain(loaded).chain(shared).fold(logged + old, u64::saturating_add)
    }

    fn change_slot(&self, lsn: Lsn, change: &SlotChange, stream: &mut Stream, changes: &mut Vec<Change>) {
        let find = |name: &String, id: &u64| stream.slots.get(name).filter(|slot| slot.id == *id).map(|slot| Slot::clone(slot));
        let changed = match change {
            SlotChange::Create { name, id, database, plugin, is_temporary, has_failover, copy_of } => {
                let source = copy_of.as_ref().and_then(|source| stream.slots.get(source));
                let (confirmed, restart, restart_at) =
                    source.map_or((stream.position, lsn, self.at), |source| (source.confirmed, source.restart, source.restart_at));
                let (name, id, database, is_temporary, has_failover) = (name.clone(), *id, *database, *is_temporary, *has_failover);
                Some(Slot { name, id, database, plugin: *plugin, is_temporary, has_failover, confirmed, restart, restart_at, loss: None })
            }
            SlotChange::Confirm { name, id, confirmed, restart, restart_at } => {
                find(name, id).filter(|slot| slot.loss.is_none()).map(|slot| {
                    let confirmed = slot.confirmed.max(stream.position.min(*confirmed));
                    match slot.restart < *restart && *restart <= self.view.lsn {
                        true => Slot { confirmed, restart: *restart, restart_at: *restart_at, ..slot },
                        false => Slot { confirmed, ..slot },
                    }
                })
            }
            SlotChange::Lose { name, id, if_needs, loss } => find(name, id)
                .filter(|slot| slot.loss.is_none() && if_needs.is_none_or(|needed| stream.is_behind(slot) && slot.restart < needed))
                .map(|slot| Slot { loss: Some(loss.clone()), ..slot }),
            SlotChange::Drop { name, id } => {
                if find(name, id).is_some() {
                    stream.slots.remove(name);
                    changes.push(Change::SlotDropped(name.clone()));
                }
                None
            }
        };
        if let Some(slot) = changed {
            set(stream, slot, changes);
        }
    }
}

fn set(stream: &mut Stream, slot: Slot, changes: &mut Vec<Change>) {
    let slot = Arc::new(slot);
    stream.slots.insert(slot.name.clone(), slot.clone());
    changes.push(Change::SlotSet(slot));
}
