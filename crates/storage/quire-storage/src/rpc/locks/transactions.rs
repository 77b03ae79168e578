//! The lock operations of transactions, which come with a compute node's snapshot requests, and the locks of commits.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_kit::random;
use quire_proto::v1::lock_answer::Status as Stopped;
use quire_proto::v1::lock_operation::Operation;
use quire_proto::v1::take_locks::Policy as WirePolicy;
use quire_proto::{Malformed, decode_rows, v1};
use quire_types::{Commit, LockMode, LockName, Lsn, Outcome, RowId, TableId};
use tonic::Status;

use super::{LockService, Phase, State, changing};
use crate::locks::{ALL_KEYS, Answer, ClientId, LockTable, OwnerId, Policy, RequestKey, Session, is_weak_table_lock};
use crate::raft::Leadership;

/// A guard that keeps the locks of a commit in flight, even if its compute node disconnects.
pub(crate) struct CommitGuard {
    state: Arc<Mutex<State>>,
    /// The owner of the transaction's own locks, which end with the commit.
    owner: Option<OwnerId>,
    /// The holders of the advisory locks that the commit relies on, which outlast it.
    relies_on: Vec<OwnerId>,
    is_committed: bool,
}

impl CommitGuard {
    /// Ends the commit with its outcome, once this node has published the result to readers.
    pub(crate) fn end(mut self, outcome: &Outcome) {
        self.is_committed = outcome.committed().is_some();
    }
}

impl Drop for CommitGuard {
    fn drop(&mut self) {
        changing(&self.state, |table| {
            self.owner.into_iter().for_each(|owner| table.end_commit(owner, self.is_committed));
            self.relies_on.iter().for_each(|holder| table.end_commit(*holder, false));
        });
    }
}

impl LockService {
    /// Executes a compute node's lock operations, after a new leader's grace period. Returns `None` if the connection is not attached in
    /// this epoch, or is detached because the message is malformed. Only a node that `is_alone` gets the keys delegated.
    pub(crate) async fn operate(&self, message: v1::LockOperations, is_alone: bool) -> Result<Option<v1::LockAnswers>, Status> {
        loop {
            {
                let mut state = self.current()?;
                let is_attached = state.attached(ClientId(message.connection), message.epoch).is_some();
                if !is_attached || message.operations.is_empty() || state.phase == Phase::Open {
                    return Ok(self.operate_now(&mut state, message, is_alone));
                }
            }
            self.opened().await?;
        }
    }

    fn operate_now(&self, state: &mut State, message: v1::LockOperations, is_alone: bool) -> Option<v1::LockAnswers> {
        let client = ClientId(message.connection);
        let node = state.attached(client, message.epoch)?;
        node.silent_looks = 0;
        if message.operations.is_empty() {
            return Some(v1::LockAnswers::default());
        }
        node.sequence += 1;
        let answers: Result<Vec<_>, Malformed> = match node.sequence == message.sequence {
            true => message.operations.into_iter().filter_map(|operation| self.carry_out(state, client, operation).transpose()).collect(),
            false => Err(Malformed("locks.sequence")),
        };
        match answers {
            Ok(answers) => {
                let delegates_keys = message.wants_keys && is_alone && state.is_listed(client) && state.table.delegate_keys(client);
                if delegates_keys && let Some(node) = state.nodes.get_mut(&client) {
                    node.delegated_in = (message.epoch, message.sequence);
                }
                state.deliver();
                Some(v1::LockAnswers { answers, delegates_keys })
            }
            Err(malformed) => {
                state.detach(client, &Status::aborted(malformed.to_string()));
                None
            }
        }
    }

    fn carry_out(&self, state: &mut State, client: ClientId, operation: v1::LockOperation) -> Result<Option<v1::LockAnswer>, Malformed> {
        let is_leaving = self.closing.is_triggered() && !state.is_listed(client);
        let table = &mut state.table;
        match operation.operation.ok_or(Malformed("lock_operation"))? {
            Operation::Take(take) => {
                let asked = RequestKey { owner: register_owner(table, client, take.owner)?, request: take.request, mark: take.mark };
                if !take.rows.is_empty() || take.locks.iter().any(is_key) {
                    self.replica.writer_lease.note_write(client.0);
                }
                if is_leaving && !table.is_writer(asked.owner) && !take.locks.iter().all(is_weak) {
                    // The request waits until its connection ends, and then goes to the next leader.
                    return Ok(Some(v1::LockAnswer { request: asked.request, status: Stopped::Queued.into(), ..Default::default() }));
                }
                let answer = if take.rows.is_empty() { take_named(table, asked, &take)? } else { take_set(table, asked, &take)? };
                if matches!(answer.status(), Stopped::Queued | Stopped::QueuedForSet) {
                    self.watch(state, asked, take.timeout_ms, take.deadlock_timeout_ms);
                }
                if self.forget_percent > 0 && random::below(100) < u64::from(self.forget_percent) {
                    state.table.forget(asked.owner);
                }
                return Ok(Some(answer));
            }
            Operation::GiveUp(number) => table.give_up(OwnerId { client, number }),
            Operation::Release(held) => {
                let owner = owner_id(client, held.owner)?;
                for lock in &held.locks {
                    let (name, mode) = named(lock)?;
                    table.release(owner, name, mode);
                }
            }
            Operation::ReleaseSince(held) => table.release_since(owner_id(client, held.owner)?, held.mark),
            Operation::End(number) => table.end(OwnerId { client, number }),
            Operation::Surrender(surrender) => {
                let mut granted = vec![];
                for held in surrender.held {
                    let owner = register_owner(table, client, held.owner)?;
                    for lock in &held.locks {
                        granted.push((owner, held.mark, named(lock)?.1));
                    }
                }
                table.surrender(client, TableId(surrender.table), granted);
            }
            Operation::ReturnLease(lsn) => self.replica.writer_lease.confirm(client.0, Lsn(lsn)),
        }
        Ok(None)
    }

    /// Whether a commit must wait because another transaction holds the commit lock on one of its tables.
    pub(crate) fn holds_up(&self, commit: &Commit, locks: &v1::CommitLocks) -> bool {
        let owner = owner_id(ClientId(locks.connection), locks.owner).ok();
        let state = self.state.lock();
        commit.writes.iter().any(|write| state.table.holds_up_commits(write.table, owner))
    }

    /// Pins the locks of a commit that is about to be proposed. A commit that lacks a required lock is emptied and marked, but still goes
    /// into the log: an earlier attempt with its id may have committed, and only the log knows. Fails if
    /// `leadership`, whose grace period must be over, has ended.
    pub(crate) fn begin_commit(
        &self,
        leadership: Leadership,
        commit: &mut Commit,
        locks: &v1::CommitLocks,
    ) -> Result<Option<CommitGuard>, Status> {
        let client = ClientId(locks.connection);
        let Ok(owner) = owner_id(client, locks.owner) else { return Ok(None) };
        let mut state = self.state.lock();
        if state.leadership != Some(leadership) {
            return Err(Status::unavailable("this node's lead has ended"));
        }
        let is_connected = state.nodes.contains_key(&client);
        let is_in_time = state.nodes.get(&client).is_some_and(|node| node.delegated_in <= (locks.epoch, locks.sequence));
        let table = &mut state.table;
        if locks.has_unreported_keys
            && is_in_time
            && table.has_delegated_keys_to(client)
            && register_owner(table, client, locks.owner).is_ok()
        {
            table.pin_unreported_keys(owner);
        }
        let has_its_locks = is_connected && table.has_its_locks(owner);
        let has_its_keys =
            !locks.locks_keys || is_connected && register_owner(table, client, locks.owner).is_ok() && lock_keys(table, owner, commit);
        let holder_id = |holder: &v1::LockHolder| OwnerId { client: ClientId(holder.connection), number: holder.owner };
        let relies_on: Vec<OwnerId> = locks.relies_on.iter().map(holder_id).filter(|holder| table.keeps_its_locks(*holder)).collect();
        if locks.are_needed && !has_its_locks || !has_its_keys || relies_on.len() < locks.relies_on.len() {
            let (catalog, writes, reads, needs, notifications, stream) = Default::default();
            *commit = Commit { catalog, writes, reads, needs, notifications, stream, lacks_locks: true, ..*commit };
        }
        let owner = table.knows(owner).then_some(owner);
        if owner.is_none() && relies_on.is_empty() {
            return Ok(None);
        }
        owner.iter().chain(&relies_on).for_each(|pinned| table.begin_commit(*pinned));
        Ok(Some(CommitGuard { state: self.state.clone(), owner, relies_on, is_committed: false }))
    }
}

pub(super) fn owner_id(client: ClientId, owner: Option<v1::LockOwner>) -> Result<OwnerId, Malformed> {
    owner.filter(|owner| owner.number > 0).map(|owner| OwnerId { client, number: owner.number }).ok_or(Malformed("lock_owner"))
}

fn register_owner(table: &mut LockTable, client: ClientId, owner: Option<v1::LockOwner>) -> Result<OwnerId, Malformed> {
    let (id, v1::LockOwner { session, pid, .. }) = (owner_id(client, owner)?, owner.unwrap_or_default());
    table.register_owner(id, Session { id: session, pid });
    Ok(id)
}

/// Parses a lock's name and mode, rejecting those that a compute node may not request by name.
pub(super) fn named(lock: &v1::Lock) -> Result<(LockName, LockMode), Malformed> {
    match lock.try_into()? {
        (LockName::RowSet(..) | ALL_KEYS, _) | (_, LockMode::Cached) => Err(Malformed("lock")),
        named => Ok(named),
    }
}

fn is_key(lock: &v1::Lock) -> bool {
    matches!(named(lock), Ok((LockName::Key(..), _)))
}

fn is_weak(lock: &v1::Lock) -> bool {
    named(lock).is_ok_and(|(name, mode)| is_weak_table_lock(name, mode))
}

/// Locks the unique keys that a commit writes or that its foreign keys reference, without waiting. Returns false if a key is not free.
fn lock_keys(table: &mut LockTable, owner: OwnerId, commit: &Commit) -> bool {
    let asked = RequestKey { owner, request: 0, mark: 0 };
    commit.writes.iter().all(|write| {
        let keys =
            write.keys.iter().map(|key| (key, LockMode::Insert)).chain(write.key_reads.iter().map(|key| (key, LockMode::ForKeyShare)));
        keys.into_iter().all(|(key, mode)| {
            let name = LockName::of_key(write.table, *key);
            // The compute node has seen no row with a claimed key. A referenced key may be that of any row.
            !table.hides_keys_from(owner.client)
                && table.conflicting_set(owner, (name, mode), |_| mode == LockMode::ForKeyShare).is_none()
                && table.ask(asked, name, mode, Policy::NoWait) == Answer::Granted
        })
    })
}

/// Finds another owner's row set lock that contains the row of a key, or may contain it if the row's id is unknown.
fn conflicting_set(
    table: &LockTable,
    owner: OwnerId,
    (name, mode): (LockName, LockMode),
    row: Option<u64>,
    policy: WirePolicy,
) -> Option<LockName> {
    let LockName::Key(..) = name else { return None };
    table.conflicting_set(owner, (name, mode), |rows| row.map_or(policy == WirePolicy::Ahead, |row| rows.contains(RowId(row))))
}

fn take_named(table: &mut LockTable, asked: RequestKey, take: &v1::TakeLocks) -> Result<v1::LockAnswer, Malformed> {
    let wire = WirePolicy::try_from(take.policy).map_err(|_| Malformed("take_locks.policy"))?;
    let policy = match wire {
        WirePolicy::Wait | WirePolicy::Ahead => Policy::Wait,
        WirePolicy::NoWait | WirePolicy::Skip => Policy::NoWait,
        WirePolicy::Outwait => Policy::Outwait,
    };
    let mut answer = v1::LockAnswer { request: asked.request, ..Default::default() };
    for lock in &take.locks {
        if wire == WirePolicy::Skip && answer.done - answer.skipped.len() as u32 == take.enough {
            break;
        }
        let (name, mode) = named(lock)?;
        let stopped = match conflicting_set(table, asked.owner, (name, mode), lock.row, wire) {
            _ if matches!(name, LockName::Key(..)) && table.hides_keys_from(asked.owner.client) => outwait(table, asked, ALL_KEYS),
            Some(_) if wire == WirePolicy::Ahead => Stopped::Busy,
            Some(set) => wait_for_set(table, asked, set, policy),
            None if take.heir_of != 0 => stopped_by(table.inherit(asked, name, mode, take.heir_of)),
            None => stopped_by(table.ask(asked, name, mode, policy)),
        };
        match stopped {
            Stopped::Done => {
                if let LockName::Table(id) = name
                    && mode.is_weak()
                    && table.cache(asked.owner.client, id)
                {
                    answer.cached.push(id.0);
                }
            }
            Stopped::Busy if matches!(wire, WirePolicy::Skip | WirePolicy::Ahead) => answer.skipped.push(answer.done),
            stopped => {
                answer.set_status(stopped);
                break;
            }
        }
        answer.done += 1;
    }
    Ok(answer)
}

fn take_set(table: &mut LockTable, asked: RequestKey, take: &v1::TakeLocks) -> Result<v1::LockAnswer, Malformed> {
    let [lock] = take.locks.as_slice() else { return Err(Malformed("take_locks.locks")) };
    let (LockName::RowSet(of, _), mode) = lock.try_into()? else { return Err(Malformed("take_locks.locks")) };
    let rows = decode_rows(&take.rows, "take_locks.rows")?;
    let mut answer = v1::LockAnswer { request: asked.request, ..Default::default() };
    match table.conflicting_set(asked.owner, (LockName::RowSet(of, 0), mode), |held| held.first_common(&rows).is_some()) {
        _ if table.hides_keys_from(asked.owner.client) => answer.set_status(outwait(table, asked, ALL_KEYS)),
        Some(set) => answer.set_status(wait_for_set(
            table,
            asked,
            set,
            if take.policy() == WirePolicy::NoWait { Policy::NoWait } else { Policy::Wait },
        )),
        None => {
            table.add_set(asked, of, mode, &rows);
            answer.done = 1;
            answer.contended = table.contended_keys(asked.owner, of, mode, &take.keys);
        }
    }
    Ok(answer)
}

/// Waits for another owner's row set lock to be released, if the policy allows waiting.
fn wait_for_set(table: &mut LockTable, asked: RequestKey, set: LockName, policy: Policy) -> Stopped {
    if policy == Policy::NoWait { Stopped::Busy } else { outwait(table, asked, set) }
}

/// Waits for the holders of a lock on many rows. The compute node then repeats its request.
fn outwait(table: &mut LockTable, asked: RequestKey, rows: LockName) -> Stopped {
    match table.ask(asked, rows, LockMode::Exclusive, Policy::Outwait) {
        Answer::Waits => Stopped::QueuedForSet,
        answer => stopped_by(answer),
    }
}

fn stopped_by(answer: Answer) -> Stopped {
    match answer {
        Answer::Granted => Stopped::Done,
        Answer::Waits => Stopped::Queued,
        Answer::Busy => Stopped::Busy,
        Answer::Deadlock => Stopped::Deadlock,
        Answer::Full => Stopped::Full,
    }
}
