//! Reads a log store: its newest state, and the chain of batches after it.
//!
//! Each batch names the one before it. A paused node may put a batch under a number that was deleted meanwhile, and a reader must not take
//! that batch for the log's.

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use openraft::entry::RaftEntry;
use openraft::type_config::alias::{EntryOf, LogIdOf};
use prost::Message;
use quire_kit::task;
use quire_objects::{ObjectInfo, Objects};
use quire_proto::v1;
use quire_proto::v1::wal_batch::Kind;

use super::keys::{self, BATCHES, STATES};
use super::{LogStoreError, parts};
use crate::archive::encoding;
use crate::raft::Group;
use crate::raft::codec::{RaftEncoding, decode, encode};
use crate::raft::log_store::{PURGED, index_key};
use crate::raft::snapshot::Reader;
use crate::raft::state_machine::StateMachine;
use crate::store::{Family, OrderedStore, Write};

/// The number of batches that are read side by side.
const BATCHES_AT_ONCE: usize = 128;

/// A batch or a state, as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) number: u64,
    key: String,
    bytes: u64,
}

/// The newest state of a log store, and the batches that it does not cover. The last batch is always among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) state: Option<Listed>,
    pub(super) batches: Vec<Listed>,
}

/// The end of a chain of batches.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The state at which the chain begins.
    pub(super) state: Option<v1::WalState>,
    /// The number of the next batch.
    pub(super) next: u64,
    /// The id of the last batch.
    pub(super) last_id: u64,
    pub(super) fences: Vec<u64>,
    /// The bytes of the entries after the state.
    pub(super) bytes: u64,
    /// The last Raft entry, if the chain was read into a store.
    pub(super) last_entry: Option<LogIdOf<Group>>,
}

fn listed(folder: &str, found: Vec<ObjectInfo>) -> Vec<Listed> {
    let listed = |ObjectInfo { key, bytes, .. }| {
        let number = keys::number_of(folder, &key).filter(|number| key == keys::numbered(folder, *number))?;
        Some(Listed { number, key, bytes })
    };
    found.into_iter().filter_map(listed).collect()
}

pub(super) async fn newest_state(objects: &Objects) -> Result<Option<Listed>, LogStoreError> {
    Ok(listed(STATES, objects.list(STATES).await?).pop())
}

/// Reads a batch, without the entries that are in parts.
pub(super) async fn read_batch(objects: &Objects, listed: &Listed) -> Result<v1::WalBatch, LogStoreError> {
    let batch: v1::WalBatch = encoding::read_listed(objects, &listed.key, listed.bytes).await?;
    match Kind::try_from(batch.kind) {
        Ok(_) => Ok(batch),
        Err(_) => Err(LogStoreError::Refused(format!("a later version of Quire has written {}", listed.key))),
    }
}

impl Outline {
    pub(super) async fn list(objects: &Objects) -> Result<Outline, LogStoreError> {
        let state = newest_state(objects).await?;
        let before = state.as_ref().and_then(|state| state.number.checked_sub(1)).map(|number| keys::numbered(BATCHES, number));
        let batches = listed(BATCHES, objects.list_after(BATCHES, before.as_deref()).await?);
        Ok(Outline { state, batches })
    }

    /// Reads the last batch; `None` if the log store is empty.
    pub(super) async fn last_batch(&self, objects: &Objects) -> Result<Option<v1::WalBatch>, LogStoreError> {
        match (self.batches.last(), &self.state) {
            (Some(last), _) => Ok(Some(read_batch(objects, last).await?)),
            (None, Some(state)) => Err(LogStoreError::damaged(&keys::numbered(BATCHES, state.number), "it does not exist")),
            (None, None) => Ok(None),
        }
    }

    /// Checks the chain, and writes the state and the entries into an empty store, if one is given. After an error the store has the part
    /// of the log before the damage.
    pub(super) async fn read(&self, objects: &Objects, into: Option<&Arc<dyn OrderedStore>>) -> Result<Chain, LogStoreError> {
        let mut chain = Chain::default();
        if let Some(listed) = &self.state {
            let state: v1::WalState = encoding::read_listed(objects, &listed.key, listed.bytes).await?;
            if let Some(store) = into {
                chain.last_entry = install(objects, state.parts.clone().unwrap_or_default(), store).await?;
            }
            chain = Chain { next: state.first, last_id: state.previous, fences: state.fences.clone(), state: Some(state), ..chain };
        }
        let reads: Vec<_> = self.batches.iter().map(|listed| read_batch(objects, listed).boxed()).collect();
        let mut reads = stream::iter(reads).buffered(BATCHES_AT_ONCE);
        for listed in &self.batches {
            if listed.number != chain.next {
                return Err(LogStoreError::damaged(&keys::numbered(BATCHES, chain.next), "it does not exist"));
            }
            let batch = reads.try_next().await?.expect("each listed batch is read");
            if batch.previous != chain.last_id {
                return Err(LogStoreError::damaged(&listed.key, "it does not follow the batch before it"));
            }
            if matches!(batch.kind(), Kind::Fence | Kind::Import) && chain.fences.last() < Some(&listed.number) {
                chain.fences.push(listed.number);
            }
            if batch.kind() == Kind::Import && into.is_some() && self.state.as_ref().is_none_or(|state| state.number != listed.number) {
                return Err(LogStoreError::damaged(&keys::numbered(STATES, listed.number), "it does not exist"));
            }
            chain.next += 1;
            chain.last_id = batch.id;
            if let Some(store) = into {
                chain.append(objects, &listed.key, batch, store).await?;
            }
        }
        Ok(chain)
    }
}

/// Writes a state into an empty store, and returns the state's last entry.
async fn install(objects: &Objects, state: v1::WalParts, store: &Arc<dyn OrderedStore>) -> Result<Option<LogIdOf<Group>>, LogStoreError> {
    let (applied, pairs) = Reader::begin(parts::get(objects, state)).await?;
    applied.check_level().map_err(LogStoreError::Refused)?;
    StateMachine::write_snapshot(store.clone(), pairs, &applied).await?;
    if let Some(last) = &applied.last {
        store.write(vec![Write::Put(Family::Meta, PURGED.into(), encode(RaftEncoding::Envelope, last)?.into())])?;
    }
    Ok(applied.last)
}

impl Chain {
    /// Appends those entries of a batch to the store's log that the state does not have.
    async fn append(
        &mut self,
        objects: &Objects,
        key: &str,
        batch: v1::WalBatch,
        store: &Arc<dyn OrderedStore>,
    ) -> Result<(), LogStoreError> {
        let entries = match batch.large {
            None => batch.entries,
            Some(large) => {
                let pieces: Vec<Bytes> = parts::get(objects, large).try_collect().await?;
                v1::WalBatch::decode(Bytes::from(pieces.concat())).map_err(|error| LogStoreError::damaged(key, error))?.entries
            }
        };
        let mut writes = vec![];
        for bytes in entries {
            let entry: EntryOf<Group> = decode(&bytes).map_err(|error| LogStoreError::Refused(format!("cannot read {key}: {error}")))?;
            let expected = self.last_entry.map_or(0, |last| last.index + 1);
            if entry.index() > expected {
                return Err(LogStoreError::damaged(key, format!("it has entry {}, and entry {expected} is missing", entry.index())));
            }
            if entry.index() == expected {
                self.last_entry = Some(entry.log_id());
                self.bytes += bytes.len() as u64;
                writes.push(Write::Put(Family::Log, index_key(expected), bytes.into()));
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        let store = store.clone();
        Ok(task::blocking(move || store.write(writes)).await?)
    }
}
