//! Persists the retired segments that earlier snapshots can still read, keyed by LSN, table and segment.

use prost::Message;
use quire_proto::v1::{self, state_record as r};
use quire_types::{LogTime, Lsn, SegmentId, SegmentMeta, TableId, Term};

use super::{LoadError, key, put};
use crate::retired::RetiredSegment;
use crate::store::{Family, OrderedStore, Write};

const PREFIX: u8 = b'R';

/// Returns the write that records that the log entry at `lsn` removed a segment from its last manifest.
pub(crate) fn write(lsn: Lsn, at: LogTime, segment: &SegmentMeta) -> Write {
    let SegmentMeta { id, table, term, bytes, .. } = segment;
    let retired = r::Retired { lsn: lsn.0, at_us: at.0, table: table.0, segment: id.0, term: term.0, bytes: *bytes };
    put(key(PREFIX, &[lsn.0, table.0.into(), id.0]), r::Record::Retired(retired))
}

/// Returns the write that deletes the records of segments that left their last manifest up to and including the LSN `through`.
pub(crate) fn clear(through: Lsn) -> Write {
    Write::DeleteRange(Family::State, key(PREFIX, &[]), key(PREFIX, &[through.0 + 1]))
}

/// Loads the records of segments that have left their last manifest, oldest first.
pub(crate) fn load(store: &dyn OrderedStore) -> Result<Vec<RetiredSegment>, LoadError> {
    let found = store.scan(Family::State, &key(PREFIX, &[]), Some(key(PREFIX + 1, &[]).as_slice()), usize::MAX)?;
    let read = |value| match v1::StateRecord::decode(value).map(|record| record.record) {
        Ok(Some(r::Record::Retired(retired))) => Ok(of(&retired)),
        _ => Err(LoadError::Damaged("record of a segment that left")),
    };
    found.into_iter().map(|(_, value)| read(value)).collect()
}

/// Converts the stored record of a replaced or dropped segment to its in-memory form.
fn of(retired: &r::Retired) -> RetiredSegment {
    RetiredSegment {
        at: LogTime(retired.at_us),
        lsn: Lsn(retired.lsn),
        key: SegmentMeta::object_key(TableId(retired.table), SegmentId(retired.segment), Term(retired.term)),
        bytes: retired.bytes,
    }
}
