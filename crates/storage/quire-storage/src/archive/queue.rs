//! The queue of committed changes that are not archived yet. Every storage node writes it in the batch that applies the entry.
//!
//! The queue maps each LSN to a `Decided` without rows. The rows stay in the family `delta` until they are archived.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use quire_proto::v1;
use quire_proto::v1::change::Change as Kind;
use quire_types::{Change, LogTime, Lsn, RowId, TableId};

use super::ArchiveError;
use crate::persist::delta_key;
use crate::store::{Family, OrderedStore, SmallBytes, StoreFailure, Write};

/// The number of archive queue records read in one scan. A record has about 40 kB for each segment that it adds.
const SCANNED_MAX: usize = 128;

fn key(lsn: Lsn) -> SmallBytes {
    lsn.0.to_be_bytes().as_slice().into()
}

/// Returns the write that queues an entry's changes for the archive, and their size. `queued_bytes` is the total queued so far.
pub(crate) fn put(lsn: Lsn, at: LogTime, changes: &[Change], queued_bytes: u64) -> (Write, u64) {
    let mut decided = v1::Decided { lsn: lsn.0, at_us: at.0, changes: changes.iter().map(Into::into).collect(), ..Default::default() };
    let rows = changes.iter().map(|change| if let Change::DeltaAdded { delta, .. } = change { delta.bytes } else { 0 });
    let bytes = decided.encoded_len() as u64 + rows.sum::<u64>();
    decided.queued_bytes = queued_bytes + bytes;
    (Write::Put(Family::Archive, key(lsn), decided.encode_to_vec().into()), bytes)
}

/// Returns the write that removes the archive queue's records up to and including `through`.
pub(crate) fn clear(through: Lsn) -> Write {
    Write::DeleteRange(Family::Archive, key(Lsn(0)), key(Lsn(through.0 + 1)))
}

/// Removes the archive queue's records after an LSN.
pub(crate) fn truncate(store: &dyn OrderedStore, last: Lsn) -> Result<(), StoreFailure> {
    if store.last(Family::Archive)?.is_none_or(|(queued, _)| *queued <= *key(last)) {
        return Ok(());
    }
    store.write(vec![Write::DeleteRange(Family::Archive, key(Lsn(last.0 + 1)), key(Lsn(u64::MAX)))])
}

/// Reads about `bytes_max` of archive queue records after an LSN, with their delta rows.
pub(crate) fn after(store: &dyn OrderedStore, after: Lsn, bytes_max: usize) -> Result<Vec<v1::Decided>, ArchiveError> {
    up_to(store, after, Lsn(u64::MAX), bytes_max)
}

/// Reads about `bytes_max` of archive queue records after one LSN and up to another, with their delta rows.
pub(crate) fn up_to(store: &dyn OrderedStore, after: Lsn, through: Lsn, bytes_max: usize) -> Result<Vec<v1::Decided>, ArchiveError> {
    let end = key(Lsn(through.0.saturating_add(1)));
    let mut found: Vec<v1::Decided> = vec![];
    let (mut last, mut bytes) = (after, 0);
    loop {
        let scanned = store.scan(Family::Archive, &key(Lsn(last.0 + 1)), Some(end.as_slice()), SCANNED_MAX)?;
        let is_end = scanned.len() < SCANNED_MAX;
        for (_, value) in scanned {
            let mut next = read(value)?;
            let rows = if next.lsn == last.0 + 1 { rows_of(store, &next.changes)? } else { None };
            next.rows = match rows {
                Some(rows) => rows,
                None if found.is_empty() => return Err(ArchiveError::Gap(last)),
                // Return the records before the gap first.
                None => return Ok(found),
            };
            next.queued_bytes = 0;
            last = Lsn(next.lsn);
            bytes += next.encoded_len();
            found.push(next);
            if bytes >= bytes_max {
                return Ok(found);
            }
        }
        if is_end {
            return Ok(found);
        }
    }
}

/// Reads the archive queue's records from `first` to `last`, without their delta rows.
pub(crate) fn between(store: &dyn OrderedStore, first: Lsn, last: Lsn) -> Result<Vec<v1::Decided>, ArchiveError> {
    let found = store.scan(Family::Archive, &key(first), Some(&key(Lsn(last.0 + 1))), usize::MAX)?;
    found.into_iter().map(|(_, value)| read(value)).collect()
}

/// Returns the LSN of the oldest record in the archive queue.
pub(crate) fn first(store: &dyn OrderedStore) -> Result<Option<Lsn>, ArchiveError> {
    let first = store.scan(Family::Archive, &key(Lsn(0)), None, 1)?.pop();
    first.map(|(_, first)| Ok(Lsn(read(first)?.lsn))).transpose()
}

/// Returns the time of the first queued record after an LSN, and the queued bytes from there on; `None` if there is no such record.
pub(crate) fn waiting(store: &dyn OrderedStore, after: Lsn) -> Result<Option<(LogTime, u64)>, ArchiveError> {
    let first = store.scan(Family::Archive, &key(Lsn(after.0 + 1)), None, 1)?.pop();
    let (Some((_, first)), Some((_, last))) = (first, store.last(Family::Archive)?) else { return Ok(None) };
    let (first, last) = (read(first)?, read(last)?);
    Ok(Some((LogTime(first.at_us), last.queued_bytes.saturating_sub(first.queued_bytes) + first.encoded_len() as u64)))
}

/// Returns the delta batches that the archive queue references.
pub(crate) fn rows(store: &dyn OrderedStore) -> Result<BTreeSet<(TableId, RowId)>, StoreFailure> {
    let mut rows = BTreeSet::new();
    store.dump(&[Family::Archive], &mut |_, _, value| {
        // An unreadable record is reported as a gap when it is due for upload.
        let Ok(decided) = read(Bytes::copy_from_slice(value)) else { return };
        rows.extend(decided.changes.iter().filter_map(added));
    })?;
    Ok(rows)
}

/// Returns the total bytes ever queued for the archive, from the queue's last record.
pub(crate) fn queued_bytes(store: &dyn OrderedStore) -> Result<u64, StoreFailure> {
    Ok(store.last(Family::Archive)?.and_then(|(_, last)| read(last).ok()).map_or(0, |last| last.queued_bytes))
}

fn read(value: Bytes) -> Result<v1::Decided, ArchiveError> {
    v1::Decided::decode(value).map_err(|error| damaged(&error))
}

/// Returns the error for a queued record that does not decode.
pub(crate) fn damaged(reason: &impl ToString) -> ArchiveError {
    ArchiveError::Damaged { key: "the queue of the archive".to_string(), reason: reason.to_string() }
}

/// Returns the table and first row id of the delta batch that a change adds, if it adds one.
pub(crate) fn added(change: &v1::Change) -> Option<(TableId, RowId)> {
    match &change.change {
        Some(Kind::DeltaAdded(added)) => Some((TableId(added.table), RowId(added.delta.as_ref()?.first))),
        _ => None,
    }
}

/// Returns the table and first row id of an archived delta batch.
pub(crate) fn batch(rows: &v1::DecidedRows) -> (TableId, RowId) {
    (TableId(rows.table), RowId(rows.first))
}

/// Reads the rows of the delta batches that these changes add; `None` if a batch is missing.
pub(crate) fn rows_of(store: &dyn OrderedStore, changes: &[v1::Change]) -> Result<Option<Vec<v1::DecidedRows>>, StoreFailure> {
    let batch = |(table, first): (TableId, RowId)| {
        let rows = store.get(Family::Delta, &delta_key(table, first))?;
        Ok(rows.map(|rows| v1::DecidedRows { table: table.0, first: first.0, rows }))
    };
    changes.iter().filter_map(added).map(batch).collect()
}
