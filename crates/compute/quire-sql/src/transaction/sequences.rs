//! Sequences: each compute node reserves values a block at a time, with a separate log entry, and hands them out from memory.
//!
//! A value is reserved before it is handed out, and outside the transaction that asks for it, so no value is used twice, whatever rolls
//! back, fails or restarts. Values that a node had left become a gap. Blocks carry the sequence's epoch: `setval` and ALTER SEQUENCE begin
//! the next epoch, and the first statement whose snapshot shows that discards the older block.
//!
//! Blocks put the values of different nodes out of order. With `quire.ordered_sequences` only the values of waiting calls are reserved.
//!
//! A sequence that the transaction itself has created or altered is not in the log yet: the session advances it, and the commit carries its
//! final position.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_client::{IfLocked, StorageClient, WantedLock};
use quire_error::sqlstate;
use quire_kit::task;
use quire_types::{
    CatalogChange, Commit, Incarnation, Isolation, LockMode, LockName, Outcome, Rights, RightsTarget, SequenceDef, SequencePosition,
    TableId,
};
use tokio::sync::oneshot;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::{client_error, outcome_error};
use crate::transaction::locks::transaction_locks::OwnedLocks;
use crate::transaction::scope::{Scope, ScopeCell};
use crate::transaction::sequence_blocks::{Blocks, Identity, identity};
use crate::transaction::state::Transaction;

/// The maximum number of attempts to reserve or set sequence values. Each failed attempt means that another node succeeded at the same
/// moment.
const ATTEMPTS_MAX: usize = 100;

/// A compute node's allocator of sequence values, shared by its sessions. It caches blocks of reserved values.
pub(crate) struct Sequences {
    client: StorageClient,
    blocks: Mutex<Blocks>,
    /// Serializes the reservation of new sequence values.
    refill: tokio::sync::Mutex<()>,
    calls: Mutex<Vec<OrderedCall>>,
}

/// A call of `nextval` that waits for the next reservation of ordered values.
struct OrderedCall {
    sequence: Identity,
    count: usize,
    sender: oneshot::Sender<Vec<i64>>,
}

impl Sequences {
    pub(crate) fn new(client: StorageClient) -> Sequences {
        Sequences { client, blocks: Mutex::default(), refill: tokio::sync::Mutex::default(), calls: Mutex::default() }
    }

    /// Returns the next `count` values of a committed sequence, reserving a new block if needed. `seen` is the definition in the
    /// statement's snapshot.
    async fn next(&self, seen: &SequenceDef, count: u64) -> Result<Vec<i64>, SqlError> {
        if let Some(values) = self.blocks.lock().next(seen, count) {
            return Ok(values);
        }
        let _one = self.refill.lock().await;
        loop {
            // Another session may have filled it while this one waited.
            if let Some(values) = self.blocks.lock().next(seen, count) {
                return Ok(values);
            }
            let block_values = |newest: &SequenceDef| {
                let (size, left) = self.blocks.lock().next_size(newest);
                size.max(newest.cache.unsigned_abs()).max(count.saturating_sub(left))
            };
            let (sequence, run) = self.take(seen, block_values).await?;
            let mut blocks = self.blocks.lock();
            let (size, _) = blocks.next_size(&sequence);
            blocks.keep(&sequence, run, size);
        }
    }

    /// Reserves the next `count` values of a sequence directly in the log, so that they follow all values that any node has handed out.
    /// Calls that wait at the same time share a reservation.
    async fn next_ordered(&self, seen: &SequenceDef, count: usize) -> Result<Vec<i64>, SqlError> {
        let mut values = Vec::with_capacity(count);
        while values.len() < count {
            let (sender, mut given) = oneshot::channel();
            self.calls.lock().push(OrderedCall { sequence: identity(seen), count: count - values.len(), sender });
            let _one = self.refill.lock().await;
            if given.is_empty() {
                self.serve_calls(seen).await?;
            }
            // A call gets too few values at the sequence's end, and none if the call that served it has failed.
            values.extend(given.try_recv().unwrap_or_default());
        }
        Ok(values)
    }

    /// Reserves values for all waiting calls of a sequence, and hands them out in the order of the calls.
    async fn serve_calls(&self, seen: &SequenceDef) -> Result<(), SqlError> {
        let calls: Vec<OrderedCall> = {
            let mut waiting = self.calls.lock();
            waiting.retain(|call| !call.sender.is_closed());
            waiting.extract_if(.., |call| call.sequence == identity(seen)).collect()
        };
        let wanted = calls.iter().map(|call| call.count as u64).sum();
        if wanted > 0 {
            let (sequence, (first, taken)) = self.take(seen, move |_| wanted).await?;
            let mut values = std::iter::successors(Some(first), |value| value.checked_add(sequence.increment)).take(taken as usize);
            for call in calls {
                // The values of a cancelled call become a gap.
                let _cancelled = call.sender.send(values.by_ref().take(call.count).collect());
            }
        }
        Ok(())
    }

    /// Reserves sequence values with a separate log entry, at most as many as `wanted` returns for the newest definition. Returns that
    /// definition, the first value and the number of values.
    async fn take(&self, seen: &SequenceDef, wanted: impl Fn(&SequenceDef) -> u64) -> Result<(Arc<SequenceDef>, (i64, u64)), SqlError> {
        for _ in 0..ATTEMPTS_MAX {
            let view = self.client.snapshot().await.map_err(client_error)?;
            let Some(sequence) = view.catalog.sequences.get(&seen.id).filter(|now| identity(now) == identity(seen)).cloned() else {
                return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", seen.name)));
            };
            self.blocks.lock().forget_dropped(&view.catalog);
            let Some((first, taken, to)) = sequence.take(wanted(&sequence)) else { return Err(exhausted(&sequence)) };
            let mut transaction = Transaction::begin(view, Isolation::ReadCommitted, false, 0);
            transaction.change("nextval()", CatalogChange::MoveSequence { id: sequence.id, from: sequence.position, to })?;
            match self.client.commit(transaction.to_commit()?).await.map_err(client_error)? {
                Outcome::Committed(_) => return Ok((sequence, (first, taken))),
                Outcome::CatalogConflict(_) => {}
                other => return Err(outcome_error(&other, |_| None)),
            }
        }
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, format!("sequence \"{}\" is in too much demand", seen.name))
            .with_hint("Give it a larger CACHE."))
    }

    /// Discards the values that this node has reserved of a sequence. Returns a position after which no node gives out a value without
    /// reserving it first.
    pub(crate) fn give_up_block(&self, sequence: &SequenceDef) -> SequencePosition {
        let mut blocks = self.blocks.lock();
        let Some(position) = blocks.last_issued(sequence) else { return sequence.position };
        blocks.forget(sequence);
        position
    }

    /// Implements `setval` with a separate log entry, which invalidates the blocks that nodes have reserved. The entry names the
    /// `incarnation` of the caller's transaction.
    async fn set(&self, seen: &SequenceDef, position: SequencePosition, incarnation: Option<Incarnation>) -> Result<(), SqlError> {
        for _ in 0..ATTEMPTS_MAX {
            let view = self.client.snapshot().await.map_err(client_error)?;
            let Some(old) = view.catalog.sequences.get(&seen.id).filter(|now| identity(now) == identity(seen)).cloned() else {
                return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", seen.name)));
            };
            check_settable(&old, position.last)?;
            let sequence = SequenceDef { position, epoch: old.epoch + 1, ..old.as_ref().clone() };
            let mut transaction = Transaction::begin(view, Isolation::ReadCommitted, false, 0);
            transaction.change("setval()", CatalogChange::ReplaceSequence { sequence, from: old.position })?;
            match self.client.commit(Commit { incarnation, ..transaction.to_commit()? }).await.map_err(client_error)? {
                Outcome::Committed(_) => {
                    // This statement's snapshot does not show it yet.
                    self.blocks.lock().forget(seen);
                    return Ok(());
                }
                Outcome::CatalogConflict(_) => {}
                other => return Err(outcome_error(&other, |_| None)),
            }
        }
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, format!("sequence \"{}\" is in too much demand", seen.name)))
    }
}

fn check_settable(sequence: &SequenceDef, value: i64) -> Result<(), SqlError> {
    if value < sequence.min || value > sequence.max {
        let bounds = format!("({}..{})", sequence.min, sequence.max);
        return Err(SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("setval: value {value} is out of bounds for sequence \"{}\" {bounds}", sequence.name),
        ));
    }
    Ok(())
}

/// Returns the error 2200H for a sequence that has reached its limit.
fn exhausted(sequence: &SequenceDef) -> SqlError {
    let (end, bound) = if sequence.increment > 0 { ("maximum", sequence.max) } else { ("minimum", sequence.min) };
    SqlError::new(
        sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
        format!("nextval: reached {end} value of sequence \"{}\" ({bound})", sequence.name),
    )
}

impl Scope {
    /// Returns a sequence's definition as the statement sees it, and whether that definition is committed.
    fn sequence(&self, id: TableId) -> Result<(Arc<SequenceDef>, bool), SqlError> {
        let missing = || SqlError::new(sqlstate::UNDEFINED_TABLE, format!("could not open relation with OID {id}"));
        let sequence = self.catalog.sequences.get(&id).cloned().ok_or_else(missing)?;
        let committed = self.view.catalog.sequences.get(&id).is_some_and(|c| c.epoch == sequence.epoch && c.name == sequence.name);
        Ok((sequence, committed))
    }

    /// Locks a sequence in order to advance it, waiting for an uncommitted ALTER SEQUENCE. Returns the resulting definition, and whether it
    /// is committed.
    async fn lock_sequence(&self, id: TableId) -> Result<(Arc<SequenceDef>, bool), SqlError> {
        let (seen, committed) = self.sequence(id)?;
        if !committed {
            return Ok((seen, false));
        }
        self.locks.take(&[WantedLock::new(LockName::Table(id), LockMode::RowExclusive)], IfLocked::Wait, self.view.lsn).await?;
        let newest = self.locks.newest(self.view.lsn).and_then(|view| view.catalog.sequences.get(&id).cloned());
        Ok((newest.filter(|newest| identity(newest) == identity(&seen)).unwrap_or(seen), true))
    }
}

impl ScopeCell {
    /// Returns the statement state through which to lock a sequence. If the transaction has ended, the lock lasts as long as the returned
    /// guard.
    fn locking_scope(&self) -> (Scope, Option<Arc<OwnedLocks>>) {
        let scope = self.get();
        match scope.locks.successor() {
            Some(owned) => (Scope { locks: owned.0.clone(), ..scope }, Some(owned)),
            None => (scope, None),
        }
    }

    /// Checks that a sequence may be advanced or set. Fails with 25006 in a read-only transaction, unless the sequence is temporary.
    pub(crate) fn check_movable(&self, id: TableId, function: &str) -> Result<(), SqlError> {
        let only_reads = self.with(|scope| scope.view.standby_at.is_some()) || self.settings().lock().only_reads();
        if only_reads && self.catalog().sequences.get(&id).is_none_or(|sequence| sequence.schema != TEMP_SCHEMA) {
            return Err(SqlError::new(
                sqlstate::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {function}() in a read-only transaction"),
            ));
        }
        Ok(())
    }

    /// Implements `nextval` for `count` values at once.
    pub(crate) async fn next_values(&self, id: TableId, count: usize) -> Result<Vec<i64>, SqlError> {
        if count == 0 {
            return Ok(vec![]);
        }
        let (scope, _locks) = self.locking_scope();
        let (sequence, committed) = scope.lock_sequence(id).await?;
        let is_ordered = sequence.cache == 1 && self.settings().lock().in_force().ordered_sequences;
        let noted_before = self.own_sequences().lock().values.get(&identity(&sequence)).copied();
        let redrawn = scope.locks.state().and_then(|mut state| state.postponed.draw_again(id, count));
        let values = if let Some(values) = redrawn {
            values
        } else if committed && is_ordered {
            scope.locks.take_postponed().await?;
            self.sequences()?.next_ordered(&sequence, count).await?
        } else if committed {
            self.sequences()?.next(&sequence, count as u64).await?
        } else {
            let mut own = self.own_sequences().lock();
            let mut here = sequence.as_ref().clone();
            here.position = own.uncommitted(id).unwrap_or(here.position);
            let mut values = Vec::with_capacity(count);
            for _ in 0..count {
                let (value, _, to) = here.take(1).ok_or_else(|| exhausted(&here))?;
                here.position = to;
                values.push(value);
            }
            own.uncommitted.insert(id, here.position);
            values
        };
        let mut own = self.own_sequences().lock();
        scope.locks.state().into_iter().for_each(|mut state| state.postponed.note_drawn(id, &values, &own));
        own.last = Some(identity(&sequence));
        // Another partition of the statement may have drawn later values, and noted them first.
        let noted_meanwhile = own.values.get(&identity(&sequence)).filter(|noted| Some(**noted) != noted_before);
        let candidates = values.last().into_iter().chain(noted_meanwhile).copied();
        let latest = if sequence.increment > 0 { candidates.max() } else { candidates.min() };
        own.values.extend(latest.map(|latest| (identity(&sequence), latest)));
        Ok(values)
    }

    /// Implements `nextval` for synchronous callers, blocking the thread.
    pub(crate) fn next_value(&self, id: TableId) -> Result<i64, SqlError> {
        let values = task::wait(self.next_values(id, 1))?;
        values.first().copied().ok_or_else(|| SqlError::internal("a sequence gave nothing"))
    }

    /// Implements `setval`.
    pub(crate) fn set_value(&self, id: TableId, value: i64, called: bool) -> Result<(), SqlError> {
        let (scope, _locks) = self.locking_scope();
        self.require_locks()?;
        let (sequence, committed) = task::wait(scope.lock_sequence(id))?;
        check_settable(&sequence, value)?;
        let position = SequencePosition { last: value, called };
        if committed {
            task::wait(self.sequences()?.set(&sequence, position, scope.locks.incarnation()))?;
        } else {
            self.own_sequences().lock().uncommitted.insert(id, position);
        }
        if called {
            self.own_sequences().lock().values.insert(identity(&sequence), value);
        }
        Ok(())
    }

    /// Implements `currval`.
    pub(crate) fn current_value(&self, id: TableId) -> Result<i64, SqlError> {
        let (sequence, _) = self.get().sequence(id)?;
        let value = self.own_sequences().lock().values.get(&identity(&sequence)).copied();
        value.ok_or_else(|| {
            SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("currval of sequence \"{}\" is not yet defined in this session", sequence.name),
            )
        })
    }

    /// Implements `lastval`.
    pub(crate) fn last_value(&self) -> Result<i64, SqlError> {
        let last = {
            let own = self.own_sequences().lock();
            own.last.and_then(|sequence| Some((sequence.0, *own.values.get(&sequence)?)))
        };
        let Some((id, value)) = last else {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "lastval is not yet defined in this session"));
        };
        if self.catalog().sequences.contains_key(&id) {
            self.check_right(RightsTarget::Relation(id), Rights::USAGE | Rights::SELECT)?;
        }
        Ok(value)
    }

    /// Returns the last value that a sequence has given to any session, if it has given one. Fails with 42501 unless the current role has
    /// SELECT or USAGE on the sequence.
    pub(crate) fn last_issued_value(&self, sequence: &SequenceDef) -> Result<Option<i64>, SqlError> {
        self.check_right(RightsTarget::Relation(sequence.id), Rights::USAGE | Rights::SELECT)?;
        let position = self.sequence_position(sequence);
        Ok(position.called.then_some(position.last))
    }

    /// Returns a sequence's position, as `SELECT last_value, is_called FROM s` shows it.
    pub(crate) fn sequence_position(&self, sequence: &SequenceDef) -> SequencePosition {
        if let Some(position) = self.own_sequences().lock().uncommitted(sequence.id) {
            return position;
        }
        self.sequences().ok().and_then(|s| s.blocks.lock().last_issued(sequence)).unwrap_or(sequence.position)
    }
}
