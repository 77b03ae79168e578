//! Stores the state machine in the log store, and deletes what the new state covers.
//!
//! A fence is never deleted: its paused victim would find its next number free, and acknowledge commits that nobody reads. A deposed owner
//! may go on here without harm, since its state is a part of the same log.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use openraft::RaftSnapshotBuilder;
use quire_kit::{clock, simulation};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;

use super::keys::{self, BATCHES, LARGE, STATES};
use super::writer::{Ownership, Place};
use super::{LogStoreError, PAGE, parts};
use crate::archive::encoding;
use crate::environment::Safeguard;
use crate::raft::agreed::SharedLogStatus;
use crate::raft::snapshot::{Builder, SnapshotBytes};
use crate::store::OrderedStore;

/// The number of batches after which a state is stored. A start reads so many in about a second.
const BATCHES_MAX: u64 = 2_000;
/// The number of batches after which a simulation stores a state, so that its stories have many deletions.
const SIMULATED_BATCHES_MAX: u64 = 40;
/// The fewest bytes of entries after which a state is stored. Above that, states take no more bytes than the log.
const BYTES_MIN: u64 = 16 << 20;
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a state that could not be stored.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node that stops waits for its last state.
const LAST_STATE_MAX: Duration = Duration::from_secs(5);
const DELETES_AT_ONCE: usize = 8;

/// Stores the states of the log that this node owns.
pub(crate) struct States {
    pub(crate) ownership: Arc<Ownership>,
    pub(crate) store: Arc<dyn OrderedStore>,
    pub(crate) agreed: SharedLogStatus,
}

impl States {
    /// Stores a state whenever one is due, and deletes what the newest state covers. Runs until its task is aborted.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut swept = None;
        loop {
            clock::sleep(LOOK_INTERVAL).await;
            if let Err(error) = Box::pin(self.run_round(&mut swept)).await {
                tracing::warn!(%error, page = PAGE, "cannot shorten the log in the log store yet");
                clock::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Releases the log of a node that has stopped serving, and stores a last state, so that the next start is quick.
    pub(crate) async fn release(&self) {
        self.ownership.release().await;
        match clock::timeout(LAST_STATE_MAX, self.put()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot store the log's state: the next start reads more batches"),
            Err(_) => tracing::warn!("the log's state is not stored in time: the next start reads more batches"),
        }
    }

    async fn run_round(&self, swept: &mut Option<u64>) -> Result<(), LogStoreError> {
        if self.is_due() {
            self.put().await?;
        }
        let state = self.ownership.progress.lock().state.clone();
        if let Some(state) = state.filter(|state| *swept != Some(state.first)) {
            self.sweep(&state).await?;
            *swept = Some(state.first);
        }
        Ok(())
    }

    fn is_due(&self) -> bool {
        let progress = self.ownership.progress.lock();
        let batches = progress.last.number - progress.state.as_ref().map_or(0, |state| state.first);
        let state_bytes: u64 = progress.state.iter().flat_map(|state| &state.parts).flat_map(|parts| &parts.lengths).sum();
        batches >= if simulation::is_on() { SIMULATED_BATCHES_MAX } else { BATCHES_MAX } || progress.bytes >= state_bytes.max(BYTES_MIN)
    }

    /// Stores the applied state, unless this node has not applied its own fence yet or has been deposed.
    async fn put(&self) -> Result<(), LogStoreError> {
        let Ownership { objects, progress, fences, fence_index, lease, .. } = self.ownership.as_ref();
        // At the first level, the stream of a state lacks its position.
        if self.agreed.level() < Level::SECOND || lease.is_lost() {
            return Ok(());
        }
        let snapshot = Builder(self.store.clone()).build_snapshot().await?;
        let Some(applied_index) = snapshot.meta.last_log_id.map(|last| last.index).filter(|index| index >= fence_index) else {
            return Ok(());
        };
        let (first, bytes) = {
            let mut progress = progress.lock();
            progress.unapplied.retain(|(_, last_index)| *last_index > applied_index);
            // The last batch stays in any case, so that a listing shows the log's end.
            let first = progress.unapplied.front().map_or(progress.last, |(place, _)| *place);
            if progress.state.as_ref().is_some_and(|state| state.first >= first.number) {
                return Ok(());
            }
            (first, progress.bytes)
        };
        let state = put_state(objects, first, applied_index, fences.clone(), snapshot.snapshot).await?;
        let mut progress = progress.lock();
        progress.bytes -= bytes;
        progress.state = state.or(progress.state.take());
        Ok(())
    }

    async fn sweep(&self, state: &v1::WalState) -> Result<(), LogStoreError> {
        let Ownership { objects, fences, without, .. } = self.ownership.as_ref();
        let is_kept = |number: u64| fences.binary_search(&number).is_ok() && *without != Some(Safeguard::KeptFences);
        // The states go first. A node whose fence has taken a deleted number then finds none but a later state.
        delete(objects, STATES, &|number| number < state.first).await?;
        delete(objects, BATCHES, &|number| number < state.first && !is_kept(number)).await?;
        // The state's first batch may end with the last entry that the state has.
        delete(objects, LARGE, &|last_index| last_index < state.applied_index).await
    }
}

/// Stores a state that needs the batches from `first` on. Returns `None` if another node has stored a state for that batch.
pub(super) async fn put_state(
    objects: &Objects,
    first: Place,
    applied_index: u64,
    fences: Vec<u64>,
    bytes: SnapshotBytes,
) -> Result<Option<v1::WalState>, LogStoreError> {
    let parts = Some(parts::put(objects, keys::new_prefix(STATES, first.number), bytes).await?);
    let state = v1::WalState { first: first.number, previous: first.previous, applied_index, fences, parts };
    let is_ours = objects.put(&keys::numbered(STATES, first.number), encoding::encode(&state)).await?;
    metrics::counter!("quire_storage_log_states_total").increment(1);
    Ok(is_ours.then_some(state))
}

async fn delete(objects: &Objects, folder: &str, is_covered: &(dyn Fn(u64) -> bool + Sync)) -> Result<(), LogStoreError> {
    let mut found = objects.list(folder).await?;
    found.retain(|object| keys::number_of(folder, &object.key).is_some_and(is_covered));
    let deletes: Vec<_> = found.iter().map(|object| objects.delete(&object.key).boxed()).collect();
    Ok(stream::iter(deletes).buffer_unordered(DELETES_AT_ONCE).try_collect::<()>().await?)
}
