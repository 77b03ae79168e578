//! Losses: the drops, truncations and large deletes since the horizon, by LSN and table. They are what people look for in a day of history,
//! which the archive has too many objects to be searched for.

use prost::Message;
use quire_proto::v1::{self, state_record as r};
use quire_types::{CatalogChange, Change, DatabaseChange, Event, EventKind, LogTime, Lsn, Named, RightsTarget, View};

use super::{LoadError, key, put};
use crate::store::{Family, OrderedStore, Write};

const PREFIX: u8 = b'L';
/// A commit that deletes or updates so many rows of a table costs far more than its record.
const DELETED_MIN: u64 = 1000;

/// The records of what an entry lost. `before` is the view before an entry that drops or truncates.
pub(crate) fn writes((lsn, at): (Lsn, LogTime), changes: &[Change], before: Option<&View>) -> Vec<Write> {
    let deletes_many = |change: &Change| matches!(change, Change::RowsDeleted { rows, .. } if rows.len() >= DELETED_MIN);
    if before.is_none() && !changes.iter().any(deletes_many) {
        return vec![];
    }
    let write = |event: Event| put(key(PREFIX, &[lsn.0, event.table.0.into()]), r::Record::Loss(event.into()));
    if let (Some(Change::Catalog(CatalogChange::Database(DatabaseChange { was: Some(was), now: None }))), Some(before)) =
        (changes.last(), before)
    {
        let owner = before.catalog.owner_of(RightsTarget::Database(was.id));
        let dropped = Some(Named { database: was.id, schema: String::new(), name: was.name.clone(), owner });
        return vec![write(Event { lsn, at, kind: EventKind::DropDatabase, dropped, ..Event::default() })];
    }
    let loss = |event: Event| {
        let rows = || Some(before?.tables.get(&event.table)?.row_count());
        match event.kind {
            EventKind::Drop => Some(Event { deleted: rows()?, dropped: Named::table(&before?.catalog, event.table), ..event }),
            EventKind::Truncate => Some(Event { deleted: rows().filter(|rows| *rows > 0)?, ..event }),
            _ => Some(event).filter(|event| event.deleted >= DELETED_MIN),
        }
    };
    Event::all(lsn, at, changes).into_iter().filter_map(loss).map(write).collect()
}

/// Forgets the losses up to here.
pub(crate) fn clear(through: Lsn) -> Write {
    Write::DeleteRange(Family::State, key(PREFIX, &[]), key(PREFIX, &[through.0 + 1]))
}

/// All losses, oldest first.
pub(crate) fn load(store: &dyn OrderedStore) -> Result<Vec<Event>, LoadError> {
    let found = store.scan(Family::State, &key(PREFIX, &[]), Some(key(PREFIX + 1, &[]).as_slice()), usize::MAX)?;
    let read = |value| match v1::StateRecord::decode(value).ok()?.record? {
        r::Record::Loss(event) => Event::try_from(event).ok(),
        _ => None,
    };
    found.into_iter().map(|(_, value)| read(value).ok_or(LoadError::Damaged("record of a loss"))).collect()
}
