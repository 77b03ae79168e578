//! The locks that make replication slots active, the end of temporary slots, and the calls that must not run twice.
//!
//! A slot is active while a session holds an exclusive advisory lock on the slot's id, in a database of locks that no SQL function reaches.
//! The creator of a slot takes the lock before the slot exists. So a temporary slot whose lock is free has lost its session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::memory_pool::MemoryReservation;
use parking_lot::Mutex;
use quire_client::{AdvisoryLock, ClientError, LockOutcome, LockSession, LocksLost, SessionLocks, StorageClient};
use quire_kit::{Shutdown, clock, task};
use quire_types::{Commit, DatabaseId, Incarnation, Lsn, Outcome, Slot, SlotChange, StreamRequest, TxnId};

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::base::row_value::RowValue;

/// The database id of the locks on slots. No database has this id.
pub(crate) const SLOT_LOCKS: DatabaseId = DatabaseId(u32::MAX - 1);
/// How often a node looks for temporary slots that have lost their session. The look costs a request only while such slots exist.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the id of each active slot, with the pid of the session that holds the slot.
pub(crate) async fn active_slots(client: &StorageClient) -> Result<Vec<(u64, i32)>, SqlError> {
    let locks = Box::pin(client.listed_locks(false)).await.map_err(client_error)?;
    let held = locks.iter().filter(|listed| listed.is_granted).filter_map(|listed| Some((listed.advisory()?, listed.pid)));
    Ok(held.filter(|(lock, _)| lock.database == SLOT_LOCKS).map(|(lock, pid)| (lock.key as u64, pid)).collect())
}

/// Commits one change of a slot. The change takes effect at once, whatever becomes of the caller's transaction. A change that a
/// client has asked for names an `incarnation` of the node.
pub(crate) async fn commit_slot_change(
    client: &StorageClient,
    incarnation: Option<Incarnation>,
    change: SlotChange,
) -> Result<Outcome, SqlError> {
    let snapshot = client.known_view().map_or(Lsn(0), |view| view.lsn);
    let stream = StreamRequest { slots: vec![change], ..StreamRequest::default() };
    let commit = Commit::of_stream(TxnId(quire_kit::random::u128()), snapshot, incarnation, stream);
    Box::pin(client.commit(commit)).await.map_err(client_error)
}

/// Commits one change of a slot, and fails unless the log accepts the change.
pub(crate) async fn change_slot(client: &StorageClient, incarnation: Option<Incarnation>, change: SlotChange) -> Result<(), SqlError> {
    match commit_slot_change(client, incarnation, change).await? {
        Outcome::Committed(_) => Ok(()),
        other => Err(outcome_error(&other, |_| None)),
    }
}

/// The lock on one slot, which is released when the last clone is dropped. If the node loses the lock, it terminates the session.
#[derive(Clone)]
pub(crate) struct SlotLock {
    lock: AdvisoryLock,
    locks: Arc<Mutex<SessionLocks>>,
}

impl SlotLock {
    /// Locks a slot for the session `pid`. With `deadlock_timeout` the call waits. Returns `None` if another holder has the slot.
    pub(crate) async fn take(
        client: &StorageClient,
        id: u64,
        pid: i32,
        deadlock_timeout: Option<Duration>,
    ) -> Result<Option<SlotLock>, SqlError> {
        let lock = AdvisoryLock { key: id as i64, is_pair: false, is_shared: false, database: SLOT_LOCKS };
        let mut locks = Box::pin(client.session_locks(LockSession::new(pid))).await.map_err(client_error)?;
        let outcome = match deadlock_timeout {
            Some(timeout) => Box::pin(locks.take(lock, timeout)).await,
            None => Box::pin(locks.try_take(lock)).await,
        };
        let is_taken = outcome.map_err(unavailable)? == LockOutcome::Taken;
        Ok(is_taken.then(|| SlotLock { lock, locks: Arc::new(Mutex::new(locks)) }))
    }

    /// Releases the lock, unless it has other clones, and waits until sessions of all nodes can take it.
    pub(crate) async fn release(self) {
        let Some(mut locks) = Arc::into_inner(self.locks).map(Mutex::into_inner) else { return };
        locks.give_back(vec![self.lock]);
        // A lock that was lost is free too.
        let _lost = Box::pin(locks.flush()).await;
    }
}

fn unavailable(lost: LocksLost) -> SqlError {
    client_error(ClientError::Unavailable { reason: lost.to_string() })
}

/// The temporary slots of a session by id, each with its name and its lock.
#[derive(Default)]
pub(crate) struct TemporarySlots(Mutex<BTreeMap<u64, (String, SlotLock)>>);

impl TemporarySlots {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn insert(&self, slot: &Slot, lock: SlotLock) {
        self.0.lock().insert(slot.id, (slot.name.clone(), lock));
    }

    pub(crate) fn lock_of(&self, id: u64) -> Option<SlotLock> {
        self.0.lock().get(&id).map(|(_, lock)| lock.clone())
    }

    pub(crate) fn remove(&self, id: u64) {
        self.0.lock().remove(&id);
    }

    /// Drops the slots in the background, because their session ends.
    pub(crate) fn close(&self, client: &StorageClient) {
        let slots = std::mem::take(&mut *self.0.lock());
        for (id, (name, lock)) in slots {
            let client = client.clone();
            task::spawn("drop a temporary slot", async move {
                if let Err(error) = change_slot(&client, None, SlotChange::Drop { name, id }).await {
                    tracing::info!(%error, "a temporary replication slot is not dropped yet, trying again later");
                }
                drop(lock);
            });
        }
    }
}

/// A finished call of an SQL function that has changed a slot.
pub(crate) struct SlotCall {
    pub(crate) function: String,
    pub(crate) arguments: Vec<RowValue>,
    pub(crate) result: RowValue,
    /// Counts the result against the node's memory limit.
    pub(crate) _memory: MemoryReservation,
}

/// The calls by which the current statement has changed slots. Nothing undoes them, so a statement that is restarted gets their results
/// again. Otherwise the changes that its first attempt has consumed would be lost.
#[derive(Default)]
pub(crate) struct SlotCalls {
    calls: Vec<SlotCall>,
    /// How many of the calls the current attempt has made. The others are left from earlier attempts.
    pub(crate) made: usize,
}

impl SlotCalls {
    pub(crate) fn note(&mut self, call: SlotCall) {
        self.made = self.made.min(self.calls.len());
        self.calls.insert(self.made, call);
        self.made += 1;
    }

    /// Returns the result of the first such call that is left from an earlier attempt, and counts the call as made again.
    pub(crate) fn repeat(&mut self, function: &str, arguments: &[RowValue]) -> Option<RowValue> {
        // The position up to which a call reads or advances may be later in the next attempt, so only the names are compared.
        let names = if function.starts_with("pg_copy_") { 2 } else { 1 };
        let is_alike = |(a, b): (&RowValue, &RowValue)| a.is_identical(b);
        let is_same = |call: &SlotCall| call.function == function && call.arguments.iter().zip(arguments).take(names).all(is_alike);
        let place = self.made + self.calls.get(self.made..)?.iter().position(is_same)?;
        let call = self.calls.remove(place);
        let result = call.result.clone();
        self.note(call);
        Some(result)
    }
}

/// Drops the temporary slots that have lost their session, until `closing` is triggered.
pub(crate) async fn sweep_temporary_slots(client: StorageClient, closing: Shutdown) {
    while clock::timeout(SWEEP_INTERVAL, closing.triggered()).await.is_err() {
        if client.known_view().is_some_and(|view| view.standby_at.is_none() && view.stream.slots.values().any(|slot| slot.is_temporary))
            && let Err(error) = Box::pin(drop_abandoned(&client)).await
        {
            tracing::info!(%error, "temporary replication slots are not checked yet, trying again later");
        }
    }
}

async fn drop_abandoned(client: &StorageClient) -> Result<(), SqlError> {
    let view = client.snapshot().await.map_err(client_error)?;
    if view.standby_at.is_some() {
        return Ok(());
    }
    let temporary: Vec<Arc<Slot>> = view.stream.slots.values().filter(|slot| slot.is_temporary).cloned().collect();
    let active = active_slots(client).await?;
    for slot in temporary {
        // The list of a new leader may lack locks that are about to be reclaimed, so only taking the lock proves that it is free.
        if active.iter().all(|(id, _)| *id != slot.id)
            && let Some(_lock) = SlotLock::take(client, slot.id, 0, None).await?
        {
            change_slot(client, None, SlotChange::Drop { name: slot.name.clone(), id: slot.id }).await?;
        }
    }
    Ok(())
}
