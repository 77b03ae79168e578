//! Joint transactions: autocommit statements on one node that wait for the same row locks share one commit.
//!
//! A lock is held for a snapshot and a commit, which take several times as long as the statement. So the first statement to wait becomes
//! the *host*, and statements that arrive meanwhile are its *guests*. Once the host has the locks, it takes one snapshot, after all guests
//! have begun, and runs. Each guest then runs in the transaction as the previous one left it. No client gets a reply before the log has
//! decided. A statement is retried alone if it fails, times out, or the shared commit conflicts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quire_kit::clock;
use quire_types::{LockName, Outcome};
use tokio::sync::{mpsc, oneshot};

use crate::SqlError;
use crate::transaction::state::Transaction;

/// How long an autocommit statement waits for its turn in a transaction shared with other sessions. After that it waits for the locks
/// itself, where the wait is visible to other sessions.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(1);
/// The maximum number of autocommit statements that wait to share one transaction. The next statement starts another.
const GUESTS_MAX: usize = 32;

/// The future for the commit outcome of a transaction that several autocommit statements share. Any waiting statement can drive it, because
/// the client of the statement that commits may have disconnected.
pub(crate) type SharedOutcome = Shared<BoxFuture<'static, Result<Outcome, SqlError>>>;

/// A compute node's registry of autocommit statements that change rows by key, so that those which wait for the same rows can share one
/// transaction.
#[derive(Default)]
pub(crate) struct JointTransactions {
    /// For each shared autocommit transaction that still waits for its locks, the queue of statements that want to join it. Keyed by the
    /// rows to lock.
    waiting: Mutex<HashMap<Vec<LockName>, mpsc::Sender<oneshot::Sender<Offer>>>>,
    /// The number of running statements that change each row.
    announced: Mutex<HashMap<LockName, usize>>,
}

/// A guard that registers the rows which a running statement changes, so that other statements can detect contention.
pub(crate) struct RowRegistration {
    rows: Vec<LockName>,
    hosts: Arc<JointTransactions>,
    /// Whether another running statement was already changing one of the rows.
    pub(crate) is_contended: bool,
}

impl Drop for RowRegistration {
    fn drop(&mut self) {
        let mut announced = self.hosts.announced.lock();
        for row in &self.rows {
            if let Some(count) = announced.remove(row).filter(|count| *count > 1) {
                announced.insert(*row, count - 1);
            }
        }
    }
}

/// An autocommit statement's role in a transaction that several sessions share: it takes the locks and commits (host), or waits for its
/// turn to run (guest).
pub(crate) enum Part {
    Host(Host),
    Guest(WaitingStatement),
}

impl JointTransactions {
    pub(crate) fn announce(self: &Arc<Self>, rows: &[LockName]) -> RowRegistration {
        let mut announced = self.announced.lock();
        let is_contended = rows.iter().any(|row| announced.contains_key(row));
        rows.iter().for_each(|row| *announced.entry(*row).or_default() += 1);
        RowRegistration { rows: rows.to_vec(), hosts: self.clone(), is_contended }
    }

    /// Queues an autocommit statement that changes `rows` for a shared transaction that waits for these rows, or else makes the statement
    /// the owner of a new shared transaction.
    pub(crate) fn join(self: &Arc<Self>, rows: &[LockName]) -> Part {
        let mut hosts = self.waiting.lock();
        let (guest, offer) = oneshot::channel();
        if hosts.get(rows).is_some_and(|host| host.try_send(guest).is_ok()) {
            return Part::Guest(WaitingStatement(offer));
        }
        let (door, guests) = mpsc::channel(GUESTS_MAX);
        hosts.insert(rows.to_vec(), door);
        Part::Host(Host { rows: rows.to_vec(), guests, hosts: self.clone() })
    }
}

/// The autocommit statement that takes the locks and the snapshot for a transaction that it shares with other sessions' statements.
pub(crate) struct Host {
    rows: Vec<LockName>,
    guests: mpsc::Receiver<oneshot::Sender<Offer>>,
    hosts: Arc<JointTransactions>,
}

impl Host {
    /// Stops other sessions' statements from joining a shared autocommit transaction. Call this before taking the snapshot, which must
    /// include every commit acknowledged before any of those statements began.
    pub(crate) fn close(&mut self) {
        let mut hosts = self.hosts.waiting.lock();
        self.guests.close();
        if hosts.get(&self.rows).is_some_and(mpsc::Sender::is_closed) {
            hosts.remove(&self.rows);
        }
    }

    /// Lets each waiting statement of another session run in a shared autocommit transaction in turn, until `too_late` completes. Returns
    /// the transaction, and a channel for the commit outcome to each statement that ran.
    pub(crate) async fn run_guests(
        mut self,
        mut transaction: Transaction,
        too_late: impl Future<Output = ()>,
    ) -> (Transaction, Vec<oneshot::Sender<SharedOutcome>>) {
        let mut waiting = vec![];
        let round = async {
            while let Ok(guest) = self.guests.try_recv() {
                let (back, returned) = oneshot::channel();
                let offer = Offer { transaction: transaction.clone(), back };
                if guest.send(offer).is_ok()
                    && let Ok((changed, guest)) = returned.await
                {
                    transaction = changed;
                    waiting.push(guest);
                }
            }
        };
        tokio::select! {
            biased;
            () = round => {}
            () = too_late => {}
        }
        (transaction, waiting)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.close();
    }
}

/// An autocommit statement that waits for its turn in a transaction shared with other sessions.
pub(crate) struct WaitingStatement(oneshot::Receiver<Offer>);

impl WaitingStatement {
    /// Waits for this statement's turn in a transaction shared with other sessions. Returns `None` if the statement that owns the
    /// transaction has given up or takes too long.
    pub(crate) async fn offer(self) -> Option<Offer> {
        clock::timeout(WAIT_MAX, self.0).await.ok()?.ok()
    }
}

/// A copy of a shared autocommit transaction, lent to a session to run its statement. Unless the session gives it back, the statement's
/// changes are discarded.
pub(crate) struct Offer {
    pub(crate) transaction: Transaction,
    back: oneshot::Sender<(Transaction, oneshot::Sender<SharedOutcome>)>,
}

impl Offer {
    /// Returns a shared autocommit transaction, with this statement's changes, to the session that will commit it, and gets the future of
    /// the commit outcome. Returns `None` if the changes will not be committed.
    pub(crate) async fn give_back(self) -> Option<SharedOutcome> {
        let (guest, verdict) = oneshot::channel();
        self.back.send((self.transaction, guest)).ok()?;
        verdict.await.ok()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt;
    use quire_types::{Isolation, Lsn, TableId};

    use super::*;

    const ROWS: [LockName; 1] = [LockName::Key(TableId(1), 7)];

    fn host(hosts: &Arc<JointTransactions>) -> Host {
        let Part::Host(host) = hosts.join(&ROWS) else { panic!("a guest") };
        host
    }

    fn guest(hosts: &Arc<JointTransactions>) -> WaitingStatement {
        let Part::Guest(guest) = hosts.join(&ROWS) else { panic!("a host") };
        guest
    }

    fn transaction() -> Transaction {
        Transaction::begin(Arc::default(), Isolation::ReadCommitted, false, 0)
    }

    /// Runs a test statement in a transaction that several statements share. The statement leaves its mark by appending `digit` to the
    /// transaction's start time. Returns whether it receives a commit outcome.
    async fn adds(guest: WaitingStatement, digit: i64) -> bool {
        let Some(mut offer) = guest.offer().await else { return false };
        offer.transaction.begin_at(10 * offer.transaction.began() + digit);
        offer.give_back().await.is_some()
    }

    #[tokio::test]
    async fn those_are_told_whose_changes_are_in_it() {
        let hosts = Arc::new(JointTransactions::default());
        let mut host = host(&hosts);
        let [first, gone, failed, second, late, left] = std::array::from_fn(|_| guest(&hosts));
        drop(gone);
        host.close();
        let (late_one_runs, too_late) = oneshot::channel();
        let hosting = async {
            let (transaction, waiting) = host.run_guests(transaction(), too_late.map(drop)).await;
            let verdict = std::future::ready(Ok(Outcome::Committed(Lsn(1)))).boxed().shared();
            assert!(waiting.into_iter().all(|guest| guest.send(verdict.clone()).is_ok()));
            transaction.began()
        };
        let slow = async {
            let mut offer = late.offer().await.unwrap();
            late_one_runs.send(()).unwrap();
            offer.back.closed().await;
            offer.give_back().await.is_some()
        };
        let failing = async { failed.offer().await.is_some() };
        let found = tokio::join!(hosting, adds(first, 1), failing, adds(second, 2), slow, adds(left, 3));
        assert_eq!(found, (12, true, true, true, false, false));
        assert!(hosts.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn nobody_is_told_by_a_host_that_gives_up() {
        let hosts = Arc::new(JointTransactions::default());
        let (host, guest) = (host(&hosts), guest(&hosts));
        let ((), is_told) = tokio::join!(host.run_guests(transaction(), std::future::pending()).map(drop), adds(guest, 1));
        assert!(!is_told);
    }

    #[test]
    fn who_comes_after_the_snapshot_or_finds_no_room_is_a_host() {
        let hosts = Arc::new(JointTransactions::default());
        let mut first = host(&hosts);
        first.close();
        let full = host(&hosts);
        let _guests: Vec<WaitingStatement> = (0..GUESTS_MAX).map(|_| guest(&hosts)).collect();
        let last = host(&hosts);
        drop((first, full));
        guest(&hosts);
        drop(last);
        assert!(hosts.waiting.lock().is_empty());
    }
}
