//! Grants the locks on keys within this node, while the leader has delegated them because no other node locks rows.
//!
//! The node settles the common cases: a key is free, or its holder ends soon. For anything else it returns the delegation: it reports what
//! it has granted, and its waiters go on to wait at the leader, which alone detects deadlocks and lists waits.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_proto::v1::lock_answer::Status;
use quire_proto::v1::lock_operation::{Operation, Surrender};
use quire_proto::v1::take_locks::Policy;
use quire_types::{LockMode, LockName};

use crate::lock_state::connection::{Connection, Grant, Owner};
use crate::lock_state::values::milliseconds;

/// The longest wait for a key within the node. A longer one goes on at the leader.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(100);
/// The most open transactions, and the most locks of one transaction, with which the node grants keys. A grant looks at every transaction.
const OWNERS_MAX: usize = 256;
const HELD_MAX: usize = 256;

type Lock = (LockName, LockMode);

/// The state of the delegation of keys to this node.
#[derive(Debug, Default)]
pub(crate) struct Delegation {
    is_held: bool,
    /// Whether the next message to the leader asks for the delegation.
    is_wanted: bool,
    /// Whether a key was requested since the last check for an idle delegation.
    is_used: bool,
    /// The sequence number of the unanswered message that returns the delegation.
    returned_in: Option<u64>,
    /// The requests that wait within the node, oldest first.
    waiters: Vec<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    owner: u64,
    lock: Lock,
    /// The owner at whose next change the lock is tried again.
    blocker: u64,
    since: Instant,
    /// The request for the one lock, as the leader would get it.
    take: v1::TakeLocks,
}

/// What the node knows of a key that a transaction wants.
enum Verdict {
    Free,
    /// This owner holds the key in a conflicting mode.
    Held(u64),
    /// This owner may hold the key, and the node will know soon.
    Unsettled(u64),
    /// Only the leader knows who holds the key.
    Unknown,
}

fn is_key((name, _): &Lock) -> bool {
    matches!(name, LockName::Key(..))
}

impl Owner {
    /// Tells whether this owner keeps another transaction from a key.
    fn verdict(&self, (name, mode): Lock) -> Verdict {
        let (number, table) = (self.wire.number, name.table().map(|table| table.0));
        if self.blocks(name, mode) {
            return Verdict::Held(number);
        }
        let is_asking_for_set = self.asking.iter().any(|(asked, _)| matches!(asked, LockName::RowSet(of, _) if Some(of.0) == table));
        if self.has_unknown_keys || !self.sets.is_empty() || is_asking_for_set || self.reserved.has_any(name) {
            return Verdict::Unknown;
        }
        if self.locks_keys_at_commit {
            return Verdict::Unsettled(number);
        }
        match self.asking.iter().any(|(asked, asked_mode)| *asked == name && mode.waits_for(*asked_mode)) {
            // The owner may wait for long, and a shared mode would pass it.
            true if !mode.waits_for(mode) => Verdict::Unknown,
            true => Verdict::Unsettled(number),
            false => Verdict::Free,
        }
    }
}

impl Connection {
    pub(crate) fn has_keys(&self) -> bool {
        self.delegation.is_held
    }

    /// Whether the leader certainly knows every lock on a key that this node's transactions hold.
    pub(crate) fn has_reported_keys(&self) -> bool {
        self.is_attached && !self.delegation.is_held && self.delegation.returned_in.is_none()
    }

    /// Returns whether the message that is being built asks for the delegation.
    pub(crate) fn asks_for_keys(&mut self) -> bool {
        std::mem::take(&mut self.delegation.is_wanted) && !self.delegation.is_held && self.owners.len() <= OWNERS_MAX
    }

    /// Takes note of the leader's answer to the message with this sequence number.
    pub(crate) fn note_delegation(&mut self, sequence: u64, delegates_keys: bool) {
        self.delegation.returned_in.take_if(|returned_in| *returned_in <= sequence);
        // A return that is already queued ends this delegation too.
        self.delegation.is_held |= delegates_keys && self.delegation.returned_in.is_none();
        self.delegation.is_used |= delegates_keys;
    }

    fn verdict(&self, number: u64, lock: Lock) -> Verdict {
        let mut verdict = Verdict::Free;
        for other in self.owners.values().filter(|other| other.wire.number != number) {
            match other.verdict(lock) {
                Verdict::Free => {}
                held @ Verdict::Held(_) => return held,
                unsure if matches!(verdict, Verdict::Free | Verdict::Unsettled(_)) => verdict = unsure,
                Verdict::Unsettled(_) | Verdict::Unknown => {}
            }
        }
        let is_upgrade = || self.owners.get(&number).is_some_and(|owner| owner.held.range(Owner::modes(lock.0)).next().is_some());
        // The other owner may be waiting for this one.
        if matches!(verdict, Verdict::Unsettled(_)) && is_upgrade() { Verdict::Unknown } else { verdict }
    }

    /// Returns the verdict for a waiter. It looks first at the owner that has just been granted a key, which is usually the same key.
    fn verdict_after(&self, holder: Option<u64>, waiter: &Waiter) -> Verdict {
        let (name, mode) = waiter.lock;
        let blocks = |holder: &u64| *holder != waiter.owner && self.owners.get(holder).is_some_and(|owner| owner.blocks(name, mode));
        holder.filter(blocks).map_or_else(|| self.verdict(waiter.owner, waiter.lock), Verdict::Held)
    }

    fn grant_key(&mut self, number: u64, (name, mode): Lock, mark: u64) {
        self.owners.get_mut(&number).into_iter().for_each(|owner| owner.add(name, mode, Grant { mark, is_local: true }));
    }

    /// Whether the node may grant an owner `wanted` of `locks` under the savepoint `mark`, if they are free.
    fn may_grant(&self, number: u64, mark: u64, locks: &[Lock], wanted: usize) -> bool {
        let Some(owner) = self.owners.get(&number) else { return false };
        let is_small = self.owners.len() <= OWNERS_MAX && owner.held.len() + wanted <= HELD_MAX;
        // A key that was reserved before a savepoint must keep its earlier number.
        let is_reserved = mark > 0 && locks.iter().any(|(name, _)| owner.reserved.has_any(*name));
        self.delegation.is_held && is_small && !is_reserved
    }

    /// Grants all of `locks` if they are free keys. Otherwise returns false and changes nothing.
    pub(crate) fn take_free_keys(&mut self, number: u64, mark: u64, locks: &[Lock]) -> bool {
        let is_free = |lock: &Lock| is_key(lock) && matches!(self.verdict(number, *lock), Verdict::Free);
        if !self.may_grant(number, mark, locks, locks.len()) || !locks.iter().all(is_free) {
            return false;
        }
        self.delegation.is_used = true;
        self.owners.get_mut(&number).into_iter().for_each(|owner| owner.is_unreported = true);
        locks.iter().for_each(|lock| self.grant_key(number, *lock, mark));
        true
    }

    /// Answers a request for `locks` as the leader would, for as many of them as the node can. Returns `None` if the leader must answer.
    pub(crate) fn take_keys(&mut self, take: &v1::TakeLocks, locks: &[Lock]) -> Option<v1::LockAnswer> {
        let (number, policy) = (take.owner?.number, take.policy());
        let wanted = if policy == Policy::Skip { locks.len().min(take.enough as usize) } else { locks.len() };
        if policy == Policy::Outwait || !self.may_grant(number, take.mark, locks, wanted) {
            return None;
        }
        self.delegation.is_used = true;
        self.owners.get_mut(&number)?.is_unreported = true;
        let mut answer = v1::LockAnswer { request: take.request, ..Default::default() };
        for (lock, wire) in locks.iter().zip(&take.locks).take_while(|(lock, _)| is_key(lock)) {
            if policy == Policy::Skip && answer.done - answer.skipped.len() as u32 == take.enough {
                break;
            }
            match (self.verdict(number, *lock), policy) {
                (Verdict::Free, _) => self.grant_key(number, *lock, take.mark),
                (Verdict::Held(_), Policy::Skip) => answer.skipped.push(answer.done),
                (Verdict::Held(_), Policy::NoWait) => return Some(v1::LockAnswer { status: Status::Busy.into(), ..answer }),
                (Verdict::Held(blocker) | Verdict::Unsettled(blocker), Policy::Wait | Policy::Ahead) => {
                    let take = v1::TakeLocks { locks: vec![*wire], ..take.clone() };
                    self.delegation.waiters.push(Waiter { owner: number, lock: *lock, blocker, since: clock::now(), take });
                    return Some(v1::LockAnswer { status: Status::Queued.into(), ..answer });
                }
                _ => break,
            }
            answer.done += 1;
        }
        (answer.done > 0).then_some(answer)
    }

    /// Prepares for a request that the leader answers. The leader must first know what this node has granted.
    pub(crate) fn before_asking(&mut self, numbers: &AtomicU64, locks: &[Lock]) {
        self.delegation.is_wanted |= self.delegation.is_held || locks.iter().any(is_key);
        if self.delegation.is_held {
            self.return_keys(numbers);
        }
    }

    /// Tries again the locks of those that wait for an owner, after the owner has released locks or its request has ended.
    pub(crate) fn wake_waiters_for(&mut self, blocker: u64) {
        let (mut place, mut holder) = (0, None);
        while let Some(waiter) = self.delegation.waiters.get(place) {
            match (waiter.blocker == blocker).then(|| self.verdict_after(holder, waiter)) {
                Some(Verdict::Free) => {
                    let Waiter { owner, lock, take, .. } = self.delegation.waiters.remove(place);
                    self.grant_key(owner, lock, take.mark);
                    holder = Some(owner);
                    let answer = v1::LockAnswer { request: take.request, ..Default::default() };
                    // A caller that gave up keeps the lock, as if the leader had granted it.
                    let _gone = self.events.remove(&take.request).map(|caller| caller.send((answer, None)));
                    continue;
                }
                Some(Verdict::Held(next) | Verdict::Unsettled(next)) => self.delegation.waiters[place].blocker = next,
                // The waiter goes to the leader when its time is up.
                Some(Verdict::Unknown) | None => {}
            }
            place += 1;
        }
    }

    /// Ends an owner's wait within the node, if it has one.
    pub(crate) fn stop_waiting(&mut self, owner: u64) {
        self.delegation.waiters.retain(|waiter| waiter.owner != owner);
    }

    /// Lets the leader take over the wait of an owner that has waited long enough within the node. Returns whether a message is due.
    pub(crate) fn wait_at_leader(&mut self, numbers: &AtomicU64, owner: u64) -> bool {
        let waits = self.delegation.waiters.iter().any(|waiter| waiter.owner == owner);
        if waits {
            self.return_keys(numbers);
            self.delegation.is_wanted = true;
        }
        waits
    }

    /// Returns a delegation that was not used since the last call, so that an idle node is in nobody's way. Returns whether a message is due.
    pub(crate) fn return_idle_keys(&mut self, numbers: &AtomicU64) -> bool {
        let is_idle = !std::mem::take(&mut self.delegation.is_used) && self.delegation.is_held;
        if is_idle {
            self.return_keys(numbers);
        }
        is_idle
    }

    /// Queues the operations that return the delegation: the granted locks, then the reserved ones, then the waits in their order.
    pub(crate) fn return_keys(&mut self, numbers: &AtomicU64) {
        let (mut granted, mut reserved) = (vec![], vec![]);
        for owner in self.owners.values_mut().filter(|owner| owner.is_unreported) {
            owner.is_unreported = false;
            let mut parts: BTreeMap<(bool, u64), Vec<v1::Lock>> = BTreeMap::new();
            for (lock, grant) in owner.held.iter_mut().filter(|(lock, grant)| grant.is_local && is_key(lock)) {
                grant.is_local = false;
                parts.entry((lock.1 != LockMode::Insert, grant.mark)).or_default().push((*lock).into());
            }
            if parts.is_empty() {
                // The transaction's commit may still require that the leader knows it.
                parts.insert((true, 0), vec![]);
            }
            granted.extend(parts.into_iter().map(|((is_later, mark), locks)| (is_later, (owner.wire, mark, locks))));
            if std::mem::take(&mut owner.has_unsent_reservations) {
                reserved.extend(owner.reservations());
            }
        }
        // An inserter waits for the holder of a row, but not the reverse. Only in this order does the leader grant both.
        granted.sort_by_key(|(is_later, _)| *is_later);
        for (owner, mark, locks) in granted.into_iter().map(|(_, part)| part).chain(reserved) {
            self.reserve(numbers, owner, mark, &locks);
        }
        for Waiter { owner, lock, since, mut take, .. } in std::mem::take(&mut self.delegation.waiters) {
            let waited = milliseconds(clock::since(since));
            for limit in [&mut take.timeout_ms, &mut take.deadlock_timeout_ms].into_iter().filter(|limit| **limit > 0) {
                *limit = limit.saturating_sub(waited).max(1);
            }
            if let Some(owner) = self.owners.get_mut(&owner) {
                (owner.is_remote, owner.asking) = (true, vec![lock]);
                self.push(Operation::Take(take));
            }
        }
        self.push(Operation::Surrender(Surrender { table: LockName::ALL_KEYS.0, held: vec![] }));
        (self.delegation.is_held, self.delegation.returned_in) = (false, Some(self.sequence + 1));
    }
}

#[cfg(test)]
mod tests;
