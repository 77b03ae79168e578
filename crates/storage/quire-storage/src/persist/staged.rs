//! Persists the records of a primary's checkpoint, by their numbers, until a standby has all of them.

use bytes::Bytes;
use prost::Message;
use quire_proto::v1::{self, state_record as r};

use super::{LoadError, key, put};
use crate::store::{Family, OrderedStore, Write};

const PREFIX: u8 = b'Z';

/// Returns the writes that stage records from the number `first` on. The first record of a checkpoint replaces all earlier ones.
pub(crate) fn writes(first: u64, records: Vec<Bytes>) -> impl Iterator<Item = Write> {
    let puts = (first..).zip(records).map(|(number, record)| put(key(PREFIX, &[number]), r::Record::Staged(record)));
    (first == 0).then(clear).into_iter().chain(puts)
}

pub(crate) fn clear() -> Write {
    super::clear(PREFIX, &[])
}

/// Loads the staged records, in order.
pub(crate) fn load(store: &dyn OrderedStore) -> Result<Vec<Bytes>, LoadError> {
    let found = store.scan(Family::State, &key(PREFIX, &[]), Some(key(PREFIX + 1, &[]).as_slice()), usize::MAX)?;
    let read = |value| match v1::StateRecord::decode(value).map(|record| record.record) {
        Ok(Some(r::Record::Staged(record))) => Ok(record),
        _ => Err(LoadError::Damaged("record of a checkpoint")),
    };
    found.into_iter().map(|(_, value)| read(value)).collect()
}
