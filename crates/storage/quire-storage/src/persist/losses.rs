//! Losses: the drops, truncations and large deletes since the horizon, by LSN and table. Users search a day of history for these, and the
//! archive has too many objects for such a search.

use prost::Message;
use quire_proto::v1::{self, state_record as r};
use quire_types::{CatalogChange, Change, DatabaseChange, Event, EventKind, LogTime, Lsn, NameAndOwner, RightsTarget, View};

use super::{LoadError, key, put};
use crate::store::{Family, OrderedStore, Write};

const PREFIX: u8 = b'L';
/// The number of deleted or updated rows from which a commit is recorded in the history of large deletes. Such a commit costs far more than
/// its record.
const DELETED_MIN: u64 = 1000;

/// Returns the writes that record an entry's drops, truncations and large deletes. `before` is the preceding view, if the entry drops or
/// truncates.
pub(crate) fn writes((lsn, at): (Lsn, LogTime), changes: &[Change], before: Option<&View>) -> Vec<Write> {
    let deletes_many = |change: &Change| matches!(change, Change::RowsDeleted { rows, .. } if rows.len() >= DELETED_MIN);
    if before.is_none() && !changes.iter().any(deletes_many) {
        return vec![];
    }
    let write = |event: Event| put(key(PREFIX, &[lsn.0, event.table.0.into()]), r::Record::Loss(event.into()));
    // The drop of a database is the last change of the catalog. Changes of slots and of transaction ids may follow it.
    if let (Some(CatalogChange::Database(DatabaseChange { was: Some(was), now: None })), Some(before)) =
        (changes.iter().rev().find_map(Change::as_catalog), before)
    {
        let owner = before.catalog.owner_of(RightsTarget::Database(was.id));
        let dropped = Some(NameAndOwner { database: was.id, schema: String::new(), name: was.name.clone(), owner });
        return vec![write(Event { lsn, at, kind: EventKind::DropDatabase, dropped, ..Event::default() })];
    }
    let loss = |event: Event| {
        let rows = || Some(before?.tables.get(&event.table)?.row_count());
        match event.kind {
            EventKind::Drop => Some(Event { deleted: rows()?, dropped: NameAndOwner::table(&before?.catalog, event.table), ..event }),
            EventKind::Truncate => Some(Event { deleted: rows().filter(|rows| *rows > 0)?, ..event }),
            _ => Some(event).filter(|event| event.deleted >= DELETED_MIN),
        }
    };
    Event::all(lsn, at, changes).into_iter().filter_map(loss).map(write).collect()
}

/// Returns the write that removes the records of drops, truncations and large deletes up to and including `through`.
pub(crate) fn clear(through: Lsn) -> Write {
    Write::DeleteRange(Family::State, key(PREFIX, &[]), key(PREFIX, &[through.0 + 1]))
}

/// Loads all recorded drops, truncations and large deletes, oldest first.
pub(crate) fn load(store: &dyn OrderedStore) -> Result<Vec<Event>, LoadError> {
    let found = store.scan(Family::State, &key(PREFIX, &[]), Some(key(PREFIX + 1, &[]).as_slice()), usize::MAX)?;
    let read = |value| match v1::StateRecord::decode(value).ok()?.record? {
        r::Record::Loss(event) => Event::try_from(event).ok(),
        _ => None,
    };
    found.into_iter().map(|(_, value)| read(value).ok_or(LoadError::Damaged("record of a loss"))).collect()
}
