//! The oracle: what clients did, what they were told, and so what must be there.
//!
//! The log gives each commit a position and rows their ids in that order. So the commits and their positions determine the
//! database: to the row, whatever was sealed and compacted meanwhile.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Int64Array, RecordBatch, StringViewArray};
use bytes::Bytes;
use parking_lot::Mutex;
use quire_client::{LockSession, StorageClient, WantedLock};
use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_objects::Objects;
use quire_objects::simulation::Bucket;
use quire_segment::EncodeOptions;
use quire_storage::simulation;
use quire_types::{
    CatalogChange, ColumnId, ColumnMask, Commit, Interval, Isolation, KeyAssert, LockMode, LockName, Lsn, Outcome, Region, RowId,
    SegmentId, SegmentMeta, TableId, TableRead, TableWrite, Term, TxnId,
};

use super::compute;
use crate::two_columns::{self, Rows, T, table};

/// A simulated client's transaction, as the test oracle records it.
#[derive(Clone, Debug)]
pub(super) struct Transaction {
    id: TxnId,
    inserted: Vec<(i64, String)>,
    deleted: Vec<u64>,
    /// The key that the transaction has locked, and the LSN at which it read the key's value.
    locked: Option<(Guard, Lsn)>,
    /// The keys that the transaction has read, and its snapshot.
    range: Option<(RangeInclusive<i64>, Lsn)>,
    /// Whether the commit names the keys of its rows.
    has_footprint: bool,
}

/// What keeps two simulated transactions from changing a key at the same time: the log's conflict check, a lock, or both. Each variant is
/// tested on a key of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Guard {
    /// The log checks the key for write conflicts, and a transaction that has lost its lock may commit.
    Log,
    /// Only a lock protects the key from concurrent changes: the log does not check it for conflicts, and a commit must hold its lock.
    Lock,
    /// Both a lock and the log's conflict check protect the key. A commit must hold the lock, so the check never finds a conflict.
    Both,
}

/// The usual maximum time for which a transaction holds its lock.
const HOLDS: Duration = Duration::from_millis(200);
/// How long one in fifty simulated transactions hangs: long enough for a leader to change meanwhile.
const HANGS: Duration = Duration::from_secs(5);

/// The keys among which serializable transactions read and insert. They are few, so that the transactions meet.
const CONTESTED_KEYS: u64 = 12;

impl Guard {
    fn key(self) -> KeyAssert {
        KeyAssert { constraint: 0, hash: self as u64 }
    }
}

/// The record of all clients' transactions. Clones share it.
#[derive(Clone)]
pub(super) struct Ledger(Arc<Mutex<State>>);

struct State {
    log: String,
    done: Vec<(Transaction, Option<Outcome>)>,
    /// The last LSN that any simulated client has received.
    known: Lsn,
    /// The number of inserted rows, as far as clients know.
    rows: u64,
    /// The rows that were deleted before the ledger began. The log may not remember them, and no real client would delete one again.
    gone: HashSet<u64>,
    /// The time of the last acknowledged commit, and the longest gap between commits since that was last read.
    last: Instant,
    silence: Duration,
}

impl Ledger {
    /// Creates the table and an empty ledger.
    pub(super) async fn begin(client: &StorageClient) -> Ledger {
        // On slow links the first election may take longer than one call waits.
        if client.snapshot().await.is_err() {
            client.snapshot().await.expect("the group begins");
        }
        let log = client.log_id().unwrap();
        let create = Commit { catalog: vec![CatalogChange::CreateTable(table())], ..commit(TxnId(1), Lsn(0), TableWrite::default()) };
        let create = Commit { writes: vec![], ..create };
        assert_eq!(compute::commit(client, create, None).await, Some(Outcome::Committed(Lsn(1))));
        let state = State { log, done: vec![], known: Lsn(1), rows: 0, gone: HashSet::new(), last: clock::now(), silence: Duration::ZERO };
        Ledger(Arc::new(Mutex::new(state)))
    }

    /// Creates an empty ledger for the further commits to a database that has the table with the rows `live`.
    pub(super) async fn resume(client: &StorageClient, live: &Rows) -> Ledger {
        let view = client.snapshot().await.unwrap();
        let log = client.log_id().unwrap();
        let rows = view.tables[&T].next_row_id.0;
        let gone = (0..rows).filter(|row| !live.contains_key(row)).collect();
        let state = State { log, done: vec![], known: view.lsn, rows, gone, last: clock::now(), silence: Duration::ZERO };
        Ledger(Arc::new(Mutex::new(state)))
    }

    pub(super) fn log(&self) -> String {
        self.0.lock().log.clone()
    }

    /// Returns the last LSN that a client was told.
    pub(super) fn known(&self) -> Lsn {
        self.0.lock().known
    }

    /// Returns the longest time without an acknowledged commit since the last call.
    pub(super) fn silence(&self) -> Duration {
        let mut state = self.0.lock();
        let longest = state.silence.max(clock::since(state.last));
        (state.silence, state.last) = (Duration::ZERO, clock::now());
        longest
    }

    /// Returns the number of transactions that are known to have committed.
    pub(super) fn committed(&self) -> usize {
        let state = self.0.lock();
        state.done.iter().filter(|(_, outcome)| outcome.as_ref().is_some_and(|outcome| outcome.committed().is_some())).count()
    }

    /// Commits one small row.
    pub(super) async fn insert_row(&self, client: &StorageClient) {
        let transaction = Transaction::inserting(1);
        let lsn = client.commit(transaction.commit(self.known())).await.unwrap().committed().unwrap();
        self.0.lock().known = lsn;
    }

    /// Tries to commit one small row.
    pub(super) async fn transact_small(&self, client: &StorageClient) {
        let transaction = Transaction::inserting(1);
        let outcome = compute::commit(client, transaction.commit(self.known()), None).await;
        self.note(transaction, outcome);
    }

    /// Tries to upload a segment and to commit it, as a bulk load does.
    pub(super) async fn load(&self, client: &StorageClient, objects: &Objects) {
        let inserted = (0..=random::below(300) as i64).map(|key| (key, random::below(1000).to_string())).collect();
        let transaction = Transaction { inserted, ..Transaction::inserting(0) };
        let encoded = quire_segment::encode(&table(), &transaction.batch(), SegmentId(random::u64()), EncodeOptions::default()).unwrap();
        let segment = SegmentMeta { term: Term(1), ..encoded.meta };
        if objects.put(&SegmentMeta::object_key(segment.table, segment.id, segment.term), encoded.bytes).await.is_err() {
            return;
        }
        let write = TableWrite { segments: vec![segment], ..TableWrite::default() };
        let outcome = client.commit(commit(transaction.id, self.known(), write)).await.ok();
        self.note(transaction, outcome);
    }

    /// Runs one random transaction, with any outcome.
    pub(super) async fn transact(&self, client: &StorageClient) {
        let (transaction, snapshot) = {
            let state = self.0.lock();
            let mut transaction = Transaction::any(state.rows);
            transaction.deleted.retain(|row| !state.gone.contains(row));
            (transaction, state.known)
        };
        let outcome = compute::commit(client, transaction.commit(snapshot), None).await;
        let known = self.note(transaction, outcome);
        if random::below(8) == 0
            && let Ok(lsn) = client.snapshot().await.map(|view| view.lsn)
        {
            assert!(lsn >= known, "a snapshot of {lsn} lacks what was acknowledged before, at {known}");
        }
    }

    /// Runs one transaction that waits for a key's lock, and checks the key at a later LSN than its snapshot.
    pub(super) async fn transact_with_lock(&self, client: &StorageClient) {
        let (snapshot, locks) = (self.known(), client.transaction_locks(LockSession::new(0)));
        let guard = [Guard::Log, Guard::Lock, Guard::Both][random::below(3) as usize];
        let wanted = WantedLock::new(LockName::of_key(T, guard.key()), LockMode::Update);
        let Ok(taken) = locks.take(&[wanted], compute::waiting()).await else { return };
        if guard != Guard::Log {
            locks.need_at_commit();
        }
        let checked_at = match taken.has_waited {
            true => client.ask_leader().await.map(|view| view.lsn),
            false => Ok(taken.since),
        };
        // Below feature level 7 a request succeeds without locking.
        let Some(checked_at) = checked_at.ok().filter(|_| taken.has_asked) else { return };
        let holds = if random::below(50) == 0 { HANGS } else { Duration::from_micros(random::below(HOLDS.as_micros() as u64)) };
        clock::sleep(holds).await;
        let transaction = Transaction { locked: Some((guard, checked_at)), has_footprint: true, ..Transaction::inserting(guard as i64) };
        let outcome = compute::commit(client, transaction.commit(snapshot), Some(&locks)).await;
        let is_conflict = matches!(outcome, Some(Outcome::KeyConflict { .. }));
        assert!(!is_conflict || guard == Guard::Log, "{transaction:?} has held its lock, and meets a conflict");
        self.note(transaction, outcome);
    }

    /// Runs one serializable transaction that reads a range of keys, and inserts a key into that range or beside it.
    pub(super) async fn transact_in_range(&self, client: &StorageClient) {
        let (snapshot, first) = (self.known(), random::below(CONTESTED_KEYS) as i64);
        let holds = if random::below(50) == 0 { HANGS } else { Duration::from_micros(random::below(HOLDS.as_micros() as u64)) };
        clock::sleep(holds).await;
        let inserting = Transaction::inserting(first + random::below(3) as i64);
        let transaction = Transaction { range: Some((first..=first + 1, snapshot)), has_footprint: true, ..inserting };
        let outcome = compute::commit(client, transaction.commit(snapshot), None).await;
        self.note(transaction, outcome);
    }

    fn note(&self, transaction: Transaction, outcome: Option<Outcome>) -> Lsn {
        let mut state = self.0.lock();
        if let Some(lsn) = outcome.as_ref().and_then(Outcome::committed) {
            state.known = state.known.max(lsn);
            state.rows += transaction.inserted.len() as u64;
            state.silence = state.silence.max(clock::since(state.last));
            state.last = clock::now();
        }
        state.done.push((transaction, outcome));
        state.known
    }

    /// Returns all committed transactions, asking the log for the outcome of commits that got no answer.
    pub(super) async fn history(&self, client: &StorageClient) -> History {
        let done = self.0.lock().done.clone();
        let mut committed = BTreeMap::new();
        for (transaction, told) in done {
            let outcome = compute::outcome(client, transaction.id).await;
            // A read-only database need not remember what it has refused.
            let is_forgotten = told == Some(Outcome::ReadOnly) && outcome.is_none();
            assert!(told.is_none() || told == outcome || is_forgotten, "{transaction:?} was told {told:?}, and now {outcome:?}");
            if let Some(lsn) = outcome.as_ref().and_then(Outcome::committed) {
                let other = committed.insert(lsn, transaction);
                assert!(other.is_none(), "two commits at {lsn}: {other:?}");
            }
        }
        History(committed)
    }
}

/// All committed transactions, by LSN.
pub(super) struct History(BTreeMap<Lsn, Transaction>);

impl History {
    /// Returns the history of a standby that was promoted after `last`, and then committed `later`.
    pub(super) fn branch(mut self, last: Lsn, later: History) -> History {
        self.0.retain(|lsn, _| *lsn <= last);
        self.0.extend(later.0);
        self
    }

    /// Checks that each transaction with a lock has seen the previous commit to the same key. Returns their number.
    pub(super) fn check_locked_keys(&self) -> usize {
        let (mut changed_at, mut count) = (BTreeMap::new(), 0);
        for (lsn, transaction) in &self.0 {
            let Some((guard, checked_at)) = transaction.locked else { continue };
            let before = changed_at.insert(guard, *lsn);
            assert!(before.is_none_or(|before| before <= checked_at), "{transaction:?} at {lsn} has not seen the commit at {before:?}");
            count += 1;
        }
        count
    }

    /// Checks that no row within a range that a transaction has read came or went before the transaction's commit. Returns the number of
    /// such transactions that have passed another commit.
    pub(super) fn check_ranges(&self) -> usize {
        let (mut keys_by_row, mut changed_at, mut last, mut count) = (vec![], BTreeMap::new(), Lsn(0), 0);
        for (lsn, transaction) in &self.0 {
            if let Some((keys, snapshot)) = &transaction.range {
                let changed = changed_at.range(keys.clone()).find(|(_, at)| *at > snapshot);
                assert!(changed.is_none(), "{transaction:?} at {lsn} has not seen the change of the key and LSN {changed:?}");
                count += usize::from(last > *snapshot);
            }
            let (deleted, inserted) = (transaction.deleted.iter(), transaction.inserted.iter().map(|(key, _)| *key));
            changed_at.extend(deleted.map(|row| keys_by_row[*row as usize]).chain(inserted.clone()).map(|key| (key, *lsn)));
            keys_by_row.extend(inserted);
            last = *lsn;
        }
        count
    }

    /// Returns the rows that the entry at an LSN inserts, and the ids of those that it deletes.
    pub(super) fn changes(&self, at: Lsn) -> (Vec<(i64, String)>, Vec<u64>) {
        self.0.get(&at).map(|transaction| (transaction.inserted.clone(), transaction.deleted.clone())).unwrap_or_default()
    }

    /// Returns the expected rows at an LSN.
    pub(super) fn rows(&self, at: Lsn) -> Rows {
        let (mut rows, mut next) = (Rows::new(), 0);
        for (lsn, transaction) in self.0.range(..=at) {
            for row in &transaction.deleted {
                assert!(rows.remove(row).is_some(), "row {row} was deleted at {lsn}, and was not there");
            }
            for row in &transaction.inserted {
                rows.insert(next, row.clone());
                next += 1;
            }
        }
        rows
    }
}

impl Transaction {
    fn inserting(key: i64) -> Transaction {
        let (id, inserted) = (TxnId(random::u128()), vec![(key, String::new())]);
        Transaction { id, inserted, deleted: vec![], locked: None, range: None, has_footprint: false }
    }

    /// Generates a random transaction for a table that has had `rows` rows in all.
    fn any(rows: u64) -> Transaction {
        let (inserted, deleted, length) = match random::below(200) {
            0..120 => (1 + random::below(10), 0, 8),
            120..150 if rows > 0 => (0, 1 + random::below(4), 0),
            150..198 if rows > 0 => (1, 1, 8),
            _ => (1, 0, 1 + random::below(4 << 20) as usize),
        };
        let id = TxnId(random::u128());
        let text = || -> String {
            let mut bytes = vec![0; length];
            random::fill(&mut bytes);
            bytes.resize(length.next_multiple_of(16), 0);
            // Each byte becomes one of the 64 characters from the space on, 16 at a time because tests are not optimized.
            for word in bytes.as_chunks_mut().0 {
                *word = ((u128::from_ne_bytes(*word) & u128::from_ne_bytes([63; 16])) + u128::from_ne_bytes([b' '; 16])).to_ne_bytes();
            }
            bytes.truncate(length);
            String::from_utf8(bytes).unwrap()
        };
        let mut deleted: Vec<u64> = (0..deleted).map(|_| random::below(rows)).collect();
        deleted.sort_unstable();
        deleted.dedup();
        let inserted = (0..inserted).map(|_| (random::below(1000) as i64, text())).collect();
        // The client does not know the keys of the rows that it deletes.
        Transaction { id, inserted, has_footprint: deleted.is_empty(), deleted, locked: None, range: None }
    }

    fn batch(&self) -> RecordBatch {
        let keys = Int64Array::from_iter_values(self.inserted.iter().map(|(key, _)| *key));
        let values: StringViewArray = self.inserted.iter().map(|(_, value)| Some(value.as_str())).collect();
        RecordBatch::try_new(table().arrow_schema(), vec![Arc::new(keys), Arc::new(values)]).unwrap()
    }

    fn commit(&self, snapshot: Lsn) -> Commit {
        let rows = if self.inserted.is_empty() { Bytes::new() } else { quire_segment::encode_rows(&self.batch()).unwrap() };
        let deletes = self.deleted.iter().copied().map(RowId).collect();
        let mut write = TableWrite { rows, row_count: self.inserted.len() as u64, deletes, ..TableWrite::default() };
        if let Some((guard @ (Guard::Log | Guard::Both), checked_at)) = self.locked {
            (write.keys, write.checked_at.keys) = (vec![guard.key()], vec![checked_at]);
        }
        if self.has_footprint {
            write.footprint = self.inserted.iter().map(|(key, _)| region(&(*key..=*key))).collect();
        }
        let read = |keys| TableRead { table: T, version: 1, whole: true, regions: vec![region(keys)], ..TableRead::default() };
        Commit { reads: self.range.iter().map(|(keys, _)| read(keys)).collect(), ..commit(self.id, snapshot, write) }
    }
}

fn region(keys: &RangeInclusive<i64>) -> Region {
    Region {
        intervals: vec![Interval { column: ColumnId(1), low: *keys.start() as u64, high: *keys.end() as u64 }],
        columns: ColumnMask::ALL,
    }
}

/// Returns a commit that inserts one small row.
pub(super) fn one_row() -> Commit {
    Transaction::inserting(1).commit(Lsn(1))
}

pub(super) fn commit(txn_id: TxnId, snapshot: Lsn, write: TableWrite) -> Commit {
    let writes = vec![TableWrite { table: T, version: 1, ..write }];
    Commit {
        txn_id,
        snapshot,
        isolation: Isolation::ReadCommitted,
        catalog: vec![],
        writes,
        reads: vec![],
        needs: vec![],
        notifications: vec![],
        lacks_locks: false,
        over_limit: None,
        incarnation: None,
        stream: Default::default(),
    }
}

/// Reads a table's visible rows like [`read`], but in no time and whatever faults the bucket has.
pub(super) fn peek_rows(state: &simulation::State, table: TableId, bucket: &Bucket) -> Rows {
    let rows = &state.view.tables[&table];
    let deltas = rows.delta.iter().map(|batch| (batch.first, state.delta_rows(table, batch.first).unwrap())).collect();
    let mut segments = HashMap::new();
    for segment in rows.segments.iter() {
        let key = SegmentMeta::object_key(segment.table, segment.id, segment.term);
        segments.insert(segment.id, bucket.peek(&key).unwrap_or_else(|| panic!("{key} of {} is not in the bucket", state.view.lsn)));
    }
    two_columns::read(&state.view, table, &segments, &deltas)
}

/// Reads a table's visible rows from a state machine.
pub(super) async fn read(state: &simulation::State, table: TableId, objects: &Objects) -> Rows {
    let rows = &state.view.tables[&table];
    // First: they may go while the others are read.
    let deltas = rows.delta.iter().map(|batch| (batch.first, state.delta_rows(table, batch.first).unwrap())).collect();
    let mut segments = HashMap::new();
    for segment in rows.segments.iter() {
        let key = SegmentMeta::object_key(segment.table, segment.id, segment.term);
        segments.insert(segment.id, objects.get_range(&key, 0..segment.bytes).await.unwrap());
    }
    two_columns::read(&state.view, table, &segments, &deltas)
}
