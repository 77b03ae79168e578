//! Splits a snapshot update into messages by size, since one change may be a single row id or the metadata of a segment with a thousand
//! columns.

use std::sync::Arc;

use prost::Message;
use quire_proto::{encode_brief, v1};
use quire_types::{Change, Lsn, RowSet, View};

use crate::replica::{AppliedEntry, PublishedState, ViewUpdate};

/// The size at which a snapshot message is closed. A single change may be larger, but it arrived in one message itself.
const PART_BYTES: usize = 4 << 20;
/// The maximum size, in `RowSet::words`, of the deleted row ids in one change message; a larger set is split. A word takes at most 20
/// bytes, if no two rows are near each other.
const ROWS_MAX: u64 = 128 << 10;
/// The maximum number of segment ids in one list of a snapshot reply; more are split into several lists. Each takes at most 28 bytes, and
/// usually 15.
const NAMES_MAX: usize = 128 << 10;
/// The maximum size of the delta rows sent along with a snapshot. More rows are worth their own request.
const SNAPSHOT_ROWS_BYTES_MAX: usize = 128 << 10;
/// The maximum number of log entries and of bytes in a snapshot update that is sent with a lock grant or with the outcomes of commits.
const SMALL_ENTRIES_MAX: u64 = 1024;
const SMALL_BYTES_MAX: usize = 256 << 10;

/// Builds the changes since the LSN `from` as one message, if they are few enough to travel with another reply.
pub(crate) fn small(published: &PublishedState, log_name: &str, from: Lsn, interest: Option<&v1::Interest>) -> Option<v1::SnapshotReply> {
    if from == Lsn(0) || published.view().lsn.0 > from.0.saturating_add(SMALL_ENTRIES_MAX) {
        return None;
    }
    let since = published.since(log_name, from, true).filter(|since| !since.full)?;
    let part = of(since, interest).next().filter(|part| !part.continues && part.encoded_len() <= SMALL_BYTES_MAX)?;
    Some(v1::SnapshotReply { standby_at_us: published.agreed().terms().standby_at_us(), ..part })
}

/// Builds one or more messages for a snapshot update. `interest` is absent for callers of earlier versions, which get the long form of
/// changes and the rows of all tables.
pub(crate) fn of(since: ViewUpdate, interest: Option<&v1::Interest>) -> impl Iterator<Item = v1::SnapshotReply> + Send + use<> {
    let ViewUpdate { log_name, lsn, full, told, ids_only } = since;
    let mut parts = Parts { done: vec![], last: v1::SnapshotReply { log_id: log_name, lsn: lsn.0, full, ..Default::default() }, bytes: 0 };
    if interest.is_some() {
        for change in told.iter().flat_map(|told| told.encoded.get_or_init(|| encode_brief(&told.changes, messages))) {
            parts.with_room(change.len()).brief_changes.push(change.clone());
        }
    } else {
        for change in told.iter().flat_map(|told| &told.changes).flat_map(messages) {
            parts.with_room(change.encoded_len()).changes.push(change);
        }
    }
    for segments in ids_only.iter().flat_map(|view| names(view)) {
        parts.with_room(segments.encoded_len()).segments.push(segments);
    }
    parts.last.rows = inline_rows(&told, interest);
    parts.done.into_iter().chain([parts.last])
}

/// The messages of a snapshot update that is being built.
struct Parts {
    done: Vec<v1::SnapshotReply>,
    last: v1::SnapshotReply,
    /// The size of the last message so far.
    bytes: usize,
}

impl Parts {
    /// Returns the message that takes so many further bytes.
    fn with_room(&mut self, bytes: usize) -> &mut v1::SnapshotReply {
        if self.bytes > 0 && self.bytes + bytes > PART_BYTES {
            let next =
                v1::SnapshotReply { log_id: self.last.log_id.clone(), lsn: self.last.lsn, full: self.last.full, ..Default::default() };
            self.done.push(v1::SnapshotReply { continues: true, ..std::mem::replace(&mut self.last, next) });
            self.bytes = 0;
        }
        self.bytes += bytes;
        &mut self.last
    }
}

/// Converts a change to protobuf, splitting a large delete into several changes.
fn messages(change: &Change) -> Vec<v1::Change> {
    match change {
        Change::RowsDeleted { table, rows } if rows.words() > ROWS_MAX => {
            let (mut parts, mut words) = (vec![RowSet::default()], 0);
            for chunk in rows.chunks().map(|number| rows.chunk(number)) {
                words += chunk.words();
                match parts.last_mut().filter(|_| words <= ROWS_MAX) {
                    Some(part) => part.add(&chunk),
                    None => {
                        words = chunk.words();
                        parts.push(chunk);
                    }
                }
            }
            parts.into_iter().map(|rows| (&Change::RowsDeleted { table: *table, rows }).into()).collect()
        }
        change => vec![change.into()],
    }
}

/// Lists the ids, row counts and sizes of all segments of a view, by table.
fn names(view: &View) -> impl Iterator<Item = v1::NamedSegments> {
    let tables = view.tables.iter().flat_map(|(table, rows)| rows.segments.chunks(NAMES_MAX).map(|segments| (table.0, segments)));
    tables.map(|(table, segments)| v1::NamedSegments {
        table,
        ids: segments.iter().map(|s| s.id.0).collect(),
        rows: segments.iter().map(|s| s.rows).collect(),
        bytes: segments.iter().map(|s| s.bytes).collect(),
    })
}

/// Selects the delta rows to send along with a snapshot: those of small commits to the tables that the caller reads, up to a size limit.
fn inline_rows(told: &[Arc<AppliedEntry>], interest: Option<&v1::Interest>) -> Vec<v1::SnapshotRows> {
    let is_read = |table: u32| interest.is_none_or(|interest| interest.reads_all || interest.tables.binary_search(&table).is_ok());
    let mut left = SNAPSHOT_ROWS_BYTES_MAX;
    let mut along = vec![];
    for (table, first, rows) in told.iter().flat_map(|told| &told.rows) {
        if rows.len() <= left && is_read(table.0) {
            left -= rows.len();
            along.push(v1::SnapshotRows { table: table.0, first: first.0, rows: rows.clone() });
        }
    }
    along
}

#[cfg(test)]
mod tests {
    use quire_types::{CatalogChange, CommentTarget, FIRST_DATABASE, RowId, TableId};

    use super::*;

    fn cut(changes: Vec<Change>) -> Vec<v1::SnapshotReply> {
        for_caller(changes, None)
    }

    fn for_caller(changes: Vec<Change>, interest: Option<&v1::Interest>) -> Vec<v1::SnapshotReply> {
        let told = vec![Arc::new(AppliedEntry::new(Lsn(7), changes, vec![(TableId(5), RowId(1), "rows".into())]))];
        of(ViewUpdate { log_name: "log".into(), lsn: Lsn(7), full: true, told, ids_only: None }, interest).collect()
    }

    #[test]
    fn rows_go_only_to_callers_that_read_their_table() {
        let rows = |tables: &[u32], reads_all| for_caller(vec![], Some(&v1::Interest { tables: tables.to_vec(), reads_all }))[0].rows.len();
        assert_eq!([rows(&[], false), rows(&[4, 6], false), rows(&[4, 5], false), rows(&[], true)], [0, 0, 1, 1]);
    }

    fn comment(bytes: usize) -> Change {
        Change::catalog(CatalogChange::SetComment {
            target: CommentTarget::Database(FIRST_DATABASE.0),
            text: Some("x".repeat(bytes).into()),
        })
    }

    #[test]
    fn messages_are_bounded_by_their_bytes() {
        for (changes, messages) in
            [(vec![], 1), (vec![comment(9); 10_000], 1), (vec![comment(3 << 20); 20], 20), (vec![comment(1 << 20); 20], 7)]
        {
            let count = changes.len();
            let parts = cut(changes);
            assert_eq!(parts.len(), messages);
            assert_eq!(parts.iter().map(|part| part.changes.len()).sum::<usize>(), count, "all are there");
            assert!(parts.iter().all(|part| part.encoded_len() <= PART_BYTES + 1024));
            assert_eq!(parts.iter().position(|part| !part.continues), Some(messages - 1));
            assert_eq!(parts.iter().map(|part| part.rows.len()).collect::<Vec<_>>(), [vec![0; messages - 1], vec![1]].concat());
        }
    }

    #[test]
    fn many_deleted_rows_are_several_changes() {
        // one in each container of the bitmap
        let rows: Vec<RowId> = (0..1_000_000).map(|i| RowId(i << 16)).collect();
        let parts = cut(vec![Change::RowsDeleted { table: TableId(1), rows: rows.iter().copied().collect() }]);
        assert!(parts.len() > 1 && parts.iter().all(|part| part.encoded_len() <= PART_BYTES + 1024));
        let told = parts.into_iter().flat_map(|part| part.changes).map(|change| Change::try_from(change).expect("a change"));
        let told = told.flat_map(|change| match change {
            Change::RowsDeleted { rows, .. } => rows.iter().collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        });
        assert!(told.eq(rows));
    }
}
