//! The ordered key-value store: sorted keys, atomic batches, and a sync that makes them durable.
//!
//! The store is a trait, implemented with RocksDB.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, SinkExt, StreamExt, future};
use parking_lot::Mutex;
use rocksdb::{ColumnFamilyDescriptor, DB, Direction, IteratorMode, Options, ReadOptions, WriteBatch};
use tokio::sync::oneshot;

use crate::durable_position::{self, PositionWriter};

mod small_bytes;

pub(crate) use small_bytes::SmallBytes;

/// A column family: a separately ordered key space of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Family {
    /// Raft log entries by index.
    Log,
    /// The column family for Raft's vote, the applied position and other node metadata.
    Meta,
    /// The column family for the state machine: catalog, manifests and the records that commits are checked against for conflicts.
    State,
    /// The column family for encoded delta rows.
    Delta,
    /// The column family for the archive queue. It is RocksDB's default family, so that older versions can open a directory in which it is
    /// empty.
    Archive,
}

/// All column families, in the order of the enum.
const FAMILIES: [Family; 5] = [Family::Log, Family::Meta, Family::State, Family::Delta, Family::Archive];

impl Family {
    fn name(self) -> &'static str {
        match self {
            Family::Log => "log",
            Family::Meta => "meta",
            Family::State => "state",
            Family::Delta => "delta",
            Family::Archive => "default",
        }
    }
}

/// One write of a batch.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    /// Sets a key.
    Put(Family, SmallBytes, SmallBytes),
    /// Removes a key.
    Delete(Family, SmallBytes),
    /// Removes the keys of a half-open range.
    DeleteRange(Family, SmallBytes, SmallBytes),
}

/// The size of a RocksDB write batch's header, which also bounds the overhead of each write.
const BATCH_HEAD_BYTES: usize = 12;

impl Write {
    /// Returns an upper bound of the bytes that this write adds to a batch.
    pub(crate) fn bytes(&self) -> usize {
        let own = match self {
            Write::Put(_, key, value) => key.len() + value.len(),
            Write::Delete(_, key) => key.len(),
            Write::DeleteRange(_, start, end) => start.len() + end.len(),
        };
        own + BATCH_HEAD_BYTES
    }

    fn is_append(&self) -> bool {
        matches!(self, Write::Put(Family::Log, ..))
    }

    /// Returns the family and key of a single-key write; `None` for a range deletion.
    fn key(&self) -> Option<(Family, &[u8])> {
        match self {
            Write::Put(family, key, _) | Write::Delete(family, key) => Some((*family, key.as_slice())),
            Write::DeleteRange(..) => None,
        }
    }
}

/// Returns equivalent but cheaper writes. Between range deletions the writes are sorted by [`rank`], so that RocksDB inserts each beside
/// the last. Of adjacent writes of one key only the last is kept, since every entry rewrites the log's position and a table's LSNs.
pub(crate) fn in_order(mut writes: Vec<Write>) -> Vec<Write> {
    for between in writes.split_mut(|write| write.key().is_none()) {
        // The sort is stable, so the writes of one key keep their order.
        between.sort_by_cached_key(|write| write.key().map_or(0, |(family, key)| rank(family, key)));
    }
    writes.dedup_by(|later, kept| {
        let overwrites = later.key().is_some() && later.key() == kept.key();
        if overwrites {
            std::mem::swap(later, kept);
        }
        overwrites
    });
    writes
}

/// Returns a number that sorts like the family and the first 15 bytes of the key, and is much cheaper to compare and to move than a write.
/// The rest of a commit's longer keys is an LSN or a row id, so those with the same rank already come in ascending order.
fn rank(family: Family, key: &[u8]) -> u128 {
    let (mut bytes, len) = ([0_u8; 16], key.len().min(15));
    bytes[0] = family as u8;
    bytes[1..][..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(bytes)
}

/// Drops from a write batch each range deletion that a later one covers. These are common: once the log's window of recently written unique
/// keys is full, every commit extends the same deleted range.
fn drop_covered_ranges(writes: &mut Vec<Write>) {
    let mut later: BTreeMap<(Family, Vec<u8>), Vec<u8>> = BTreeMap::new();
    writes.reverse();
    writes.retain(|write| match write {
        Write::DeleteRange(family, start, end) => later.insert((*family, start.to_vec()), end.to_vec()).is_none_or(|next| *next < **end),
        Write::Put(..) | Write::Delete(..) => true,
    });
    writes.reverse();
}

/// An error from the key-value store. A node that gets one stops serving.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct StoreFailure(String);

impl From<rocksdb::Error> for StoreFailure {
    fn from(error: rocksdb::Error) -> Self {
        StoreFailure(error.to_string())
    }
}

impl From<StoreFailure> for std::io::Error {
    fn from(error: StoreFailure) -> Self {
        std::io::Error::other(error.0)
    }
}

/// The reason that the key-value store failed to open.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// Data that had been made durable is missing or unreadable.
    #[error("{0}")]
    Damaged(String),
    /// Opening failed for a reason other than corruption, which may be temporary.
    #[error("{0}")]
    Failed(String),
}

impl From<rocksdb::Error> for OpenError {
    fn from(error: rocksdb::Error) -> Self {
        match error.kind() {
            rocksdb::ErrorKind::Corruption => OpenError::Damaged(error.to_string()),
            _ => OpenError::Failed(error.to_string()),
        }
    }
}

impl From<std::io::Error> for OpenError {
    fn from(error: std::io::Error) -> Self {
        OpenError::Failed(error.to_string())
    }
}

pub(crate) type Pair = (Vec<u8>, Bytes);

/// A batch of consecutive key-value pairs from one column family.
pub(crate) type PairBatch = Result<(Family, Vec<Pair>), StoreFailure>;

/// The size at which a streamed batch of pairs is closed: about a millisecond of reading.
const STREAM_BATCH_BYTES: usize = 1 << 20;
/// The size of the write-ahead log at which the families with writes in its oldest file are flushed. This also bounds the memtables, so a
/// node's memory levels off within minutes even if a family is written slowly.
const WRITE_AHEAD_BYTES_MAX: u64 = 64 << 20;
/// The size at which RocksDB's diagnostic log and manifest start a new file. By default they grow without limit and up to 1 GiB.
const OWN_FILE_BYTES_MAX: usize = 4 << 20;
/// The bytes that a flush or a compaction hands to the disk at once.
const BACKGROUND_PIECE_BYTES: u64 = 1 << 20;
/// The size from which a value goes into a blob file, which compactions do not rewrite.
const BLOB_BYTES_MIN: u64 = 256 << 10;
/// The size of the block cache that all families share. Most blocks are read once, by a seal, a checkpoint or a follower that catches up.
const BLOCK_CACHE_BYTES: usize = 16 << 20;

/// The size at which buffered writes are passed to RocksDB: some hundred small commits, which take a millisecond or two.
const BEHIND_BYTES_MAX: usize = 128 << 10;

/// An ordered key-value store.
pub(crate) trait OrderedStore: Send + Sync + 'static {
    /// Reads the value stored under a key in a column family; `None` if the key is absent.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreFailure>;

    /// Returns up to `limit` pairs in key order, from `start` inclusive to `end` exclusive.
    fn scan(&self, family: Family, start: &[u8], end: Option<&[u8]>, limit: usize) -> Result<Vec<Pair>, StoreFailure>;

    /// Returns the last key of a family with its value.
    fn last(&self, family: Family) -> Result<Option<Pair>, StoreFailure>;

    /// Applies the writes atomically and in order. They are visible on return and durable after the next [`OrderedStore::sync`]; until then
    /// even a process crash loses them.
    fn write(&self, writes: Vec<Write>) -> Result<(), StoreFailure>;

    /// Buffers writes that Raft's log can replay, to batch them with later ones. They are visible at once, but durable only with the next
    /// write that is more than an append to the log.
    fn write_behind(&self, writes: Vec<Write>) -> Result<(), StoreFailure>;

    /// Makes everything written before the call durable.
    fn sync(&self) -> Result<(), StoreFailure>;

    /// Calls `visit` with every pair of some families, in order and from one consistent snapshot.
    fn dump(&self, families: &[Family], visit: &mut dyn FnMut(Family, &[u8], &[u8])) -> Result<(), StoreFailure>;

    /// Streams every pair of some families lazily, from a snapshot taken at the first poll. Each family yields at least one batch.
    fn stream(self: Arc<Self>, families: Vec<Family>) -> BoxStream<'static, PairBatch>;
}

/// The ordered store implemented with RocksDB.
pub(crate) struct RocksStore {
    db: DB,
    note: PositionWriter,
    behind: Mutex<WriteBuffer>,
    /// A sender that is dropped after `db`, to signal that the database has finished closing.
    _closed: oneshot::Sender<()>,
}

/// The buffer of writes from [`OrderedStore::write_behind`] that RocksDB does not have yet.
#[derive(Default)]
struct WriteBuffer {
    writes: Vec<Write>,
    bytes: usize,
    /// The error with which buffered writes were lost, possibly during a read. No later write may follow them.
    failure: Option<StoreFailure>,
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        if let Err(error) = self.catch_up() {
            tracing::info!(%error, "the last entries will be applied again at the next start");
        }
    }
}

impl RocksStore {
    /// Opens or creates the store, which only one process may have open. The returned receiver completes when the store has been closed.
    ///
    /// A torn tail that was never durable counts as never written. Opening fails if durable writes are missing.
    pub(crate) fn open(dir: &Path) -> Result<(Arc<RocksStore>, oneshot::Receiver<()>), OpenError> {
        let noted = durable_position::read(dir)?;
        let db = DB::open_cf_descriptors(&options(), dir, families())?;
        let recovered = whole(&db, noted)?;
        let note = PositionWriter::begin(dir, recovered)?;
        let (closed, when_closed) = oneshot::channel();
        Ok((Arc::new(RocksStore { db, note, behind: Mutex::default(), _closed: closed }), when_closed))
    }

    /// Checks read-only that the store has all its durable writes, since opening a damaged store would discard everything after the damage.
    /// Passes if there is no durable position file.
    pub(crate) fn check(dir: &Path) -> Result<(), OpenError> {
        let noted = durable_position::read(dir)?;
        if noted.is_some() {
            whole(&DB::open_cf_descriptors_read_only(&options(), dir, families(), false)?, noted)?;
        }
        Ok(())
    }

    /// Reads one key from a store opened read-only; `None` also if there is no store.
    pub(crate) fn peek(dir: &Path, family: Family, key: &[u8]) -> Result<Option<Bytes>, OpenError> {
        if !dir.join("CURRENT").exists() {
            return Ok(None);
        }
        let db = DB::open_cf_descriptors_read_only(&options(), dir, families(), false)?;
        let handle = db.cf_handle(family.name()).expect("every family was opened with the database");
        Ok(db.get_cf(&handle, key)?.map(Bytes::from))
    }

    /// Passes the buffered writes to RocksDB. Holds the lock meanwhile, so that no read or write overtakes them.
    fn catch_up(&self) -> Result<(), StoreFailure> {
        let mut behind = self.behind.lock();
        if behind.failure.is_none() && !behind.writes.is_empty() {
            let mut writes = std::mem::take(&mut *behind).writes;
            drop_covered_ranges(&mut writes);
            behind.failure = self.write_now(in_order(writes)).err();
        }
        behind.failure.clone().map_or(Ok(()), Err)
    }

    /// Passes the buffered writes to RocksDB before a read, unless the family is the log, which is never buffered.
    fn catch_up_for(&self, family: Family) -> Result<(), StoreFailure> {
        if family == Family::Log { Ok(()) } else { self.catch_up() }
    }

    fn write_now(&self, writes: Vec<Write>) -> Result<(), StoreFailure> {
        // Looking up a family by name takes a lock, so do it once per batch.
        let families = FAMILIES.map(|family| LazyCell::new(move || self.family(family)));
        let mut batch = WriteBatch::with_capacity_bytes(writes.iter().map(Write::bytes).sum::<usize>() + BATCH_HEAD_BYTES);
        for write in writes {
            match write {
                Write::Put(family, key, value) => batch.put_cf(&*families[family as usize], key, value),
                Write::Delete(family, key) => batch.delete_cf(&*families[family as usize], key),
                // RocksDB numbers an empty range when it is written, but not when it is recovered. After a crash the log would seem too short.
                Write::DeleteRange(_, start, end) if *start == *end => {}
                Write::DeleteRange(family, start, end) => batch.delete_range_cf(&*families[family as usize], start, end),
            }
        }
        Ok(self.db.write(batch)?)
    }

    fn family(&self, family: Family) -> Arc<rocksdb::BoundColumnFamily<'_>> {
        self.db.cf_handle(family.name()).expect("every family was opened with the database")
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_total_wal_size(WRITE_AHEAD_BYTES_MAX);
    options.set_max_log_file_size(OWN_FILE_BYTES_MAX);
    options.set_max_manifest_file_size(OWN_FILE_BYTES_MAX);
    options.set_keep_log_file_num(4);
    // Appends go to a preallocated, recycled file: an fdatasync then writes no metadata, which on ext4 is nearly half of its time.
    options.set_recycle_log_file_num(2);
    // The log ends before the first incomplete record. The durable position file says whether that is acceptable.
    options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::PointInTime);
    // Appends gather in this process until a flush makes them durable: a write is no system call. A killed node comes back with
    // what was flushed, log and state as of one moment; Raft needs no more.
    options.set_manual_wal_flush(true);
    // Flushes and compactions wait for the disk after each piece, so that the log's fsync never queues behind a whole file.
    options.set_bytes_per_sync(BACKGROUND_PIECE_BYTES);
    options.get_options_from_string("strict_bytes_per_sync=true").expect("RocksDB has this option")
}

fn families() -> [ColumnFamilyDescriptor; 5] {
    let mut tables = rocksdb::BlockBasedOptions::default();
    tables.set_block_cache(&rocksdb::Cache::new_lru_cache(BLOCK_CACHE_BYTES));
    FAMILIES.map(|family| {
        let mut options = Options::default();
        options.set_block_based_table_factory(&tables);
        options.set_write_buffer_size(64 << 20);
        options.set_compression_type(rocksdb::DBCompressionType::Lz4);
        // Entries and delta rows are all deleted soon, so their blob files need no garbage collection.
        options.set_enable_blob_files(matches!(family, Family::Log | Family::Delta));
        options.set_min_blob_size(BLOB_BYTES_MIN);
        options.set_blob_compression_type(rocksdb::DBCompressionType::Lz4);
        ColumnFamilyDescriptor::new(family.name(), options)
    })
}

/// Returns RocksDB's last sequence number after recovery. Fails if it is below `noted`, the number recorded as durable, since writes have
/// then been lost.
fn whole(db: &DB, noted: Option<u64>) -> Result<u64, OpenError> {
    let recovered = db.latest_sequence_number();
    match noted.filter(|noted| recovered < *noted) {
        Some(noted) => Err(OpenError::Damaged(format!("it had {noted} writes, and those after write {recovered} cannot be read"))),
        None => Ok(recovered),
    }
}

impl OrderedStore for RocksStore {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreFailure> {
        self.catch_up_for(family)?;
        Ok(self.db.get_cf(&self.family(family), key)?.map(Bytes::from))
    }

    fn scan(&self, family: Family, start: &[u8], end: Option<&[u8]>, limit: usize) -> Result<Vec<Pair>, StoreFailure> {
        self.catch_up_for(family)?;
        let mut options = ReadOptions::default();
        if let Some(end) = end {
            options.set_iterate_upper_bound(end.to_vec());
        }
        let iterator = self.db.iterator_cf_opt(&self.family(family), options, IteratorMode::From(start, Direction::Forward));
        let pairs = iterator.take(limit).map(|pair| pair.map(|(k, v)| (k.to_vec(), Bytes::from(v.into_vec()))));
        Ok(pairs.collect::<Result<_, _>>()?)
    }

    fn last(&self, family: Family) -> Result<Option<Pair>, StoreFailure> {
        self.catch_up_for(family)?;
        let mut iterator = self.db.iterator_cf(&self.family(family), IteratorMode::End);
        Ok(iterator.next().transpose()?.map(|(k, v)| (k.to_vec(), Bytes::from(v.into_vec()))))
    }

    fn write(&self, writes: Vec<Write>) -> Result<(), StoreFailure> {
        if !writes.iter().all(Write::is_append) {
            self.catch_up()?;
        }
        self.write_now(writes)
    }

    fn write_behind(&self, writes: Vec<Write>) -> Result<(), StoreFailure> {
        let mut behind = self.behind.lock();
        behind.bytes += writes.iter().map(Write::bytes).sum::<usize>();
        behind.writes.extend(writes);
        let is_due = behind.bytes >= BEHIND_BYTES_MAX || behind.failure.is_some();
        drop(behind);
        if is_due { self.catch_up() } else { Ok(()) }
    }

    fn sync(&self) -> Result<(), StoreFailure> {
        let upto = self.db.latest_sequence_number();
        self.db.flush_wal(true)?;
        self.note.advance(upto).map_err(|error| StoreFailure(format!("cannot note how far the log has come: {error}")))
    }

    fn dump(&self, families: &[Family], visit: &mut dyn FnMut(Family, &[u8], &[u8])) -> Result<(), StoreFailure> {
        self.catch_up()?;
        let snapshot = self.db.snapshot();
        for &family in families {
            for pair in snapshot.iterator_cf(&self.family(family), IteratorMode::Start) {
                let (key, value) = pair?;
                visit(family, &key, &value);
            }
        }
        Ok(())
    }

    fn stream(self: Arc<Self>, families: Vec<Family>) -> BoxStream<'static, PairBatch> {
        let (mut batches, read) = mpsc::channel(0);
        // RocksDB's snapshot borrows the database, so a future owns both, and the stream polls that future.
        let reading = async move {
            if let Err(failure) = self.catch_up() {
                // A reader that has gone needs no answer.
                let _gone = batches.send(Err(failure)).await;
                return;
            }
            let snapshot = self.db.snapshot();
            for family in families {
                let mut pairs = snapshot.iterator_cf(&self.family(family), IteratorMode::Start);
                let mut is_last = false;
                while !is_last {
                    let batch = next_batch(&mut pairs);
                    is_last = !matches!(batch, Ok((_, bytes)) if bytes >= STREAM_BATCH_BYTES);
                    if batches.send(batch.map(|(pairs, _)| (family, pairs))).await.is_err() {
                        return;
                    }
                }
            }
        };
        stream::select(read, reading.into_stream().filter_map(|()| future::ready(None))).boxed()
    }
}

/// Reads the next batch of pairs for a stream, and returns it with its size.
fn next_batch(pairs: &mut rocksdb::DBIteratorWithThreadMode<'_, DB>) -> Result<(Vec<Pair>, usize), StoreFailure> {
    let (mut batch, mut bytes) = (vec![], 0);
    while bytes < STREAM_BATCH_BYTES
        && let Some((key, value)) = pairs.next().transpose()?
    {
        bytes += key.len() + value.len();
        batch.push((key.into_vec(), Bytes::from(value)));
    }
    Ok((batch, bytes))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn after(writes: Vec<Write>) -> BTreeMap<(Family, Vec<u8>), Vec<u8>> {
        let mut pairs = BTreeMap::new();
        for write in writes {
            match write {
                Write::Put(family, key, value) => drop(pairs.insert((family, key.to_vec()), value.to_vec())),
                Write::Delete(family, key) => drop(pairs.remove(&(family, key.to_vec()))),
                Write::DeleteRange(family, start, end) => {
                    pairs.retain(|(of, key), _| *of != family || !(start.to_vec()..end.to_vec()).contains(key))
                }
            }
        }
        pairs
    }

    #[test]
    fn writes_behind_are_read_and_come_before_all_but_appends() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let (store, _closed) = RocksStore::open(dir.path())?;
        let put = |family, value: &'static str| vec![Write::Put(family, b"key".to_vec().into(), Bytes::from(value).into())];
        let durable = || RocksStore::peek(dir.path(), Family::State, b"key");
        store.write_behind(put(Family::State, "first"))?;
        store.write(put(Family::Log, "entry"))?;
        store.sync()?;
        assert_eq!(durable()?, None);
        assert_eq!(store.get(Family::State, b"key")?, Some(Bytes::from("first")));
        store.write_behind(put(Family::State, "second"))?;
        store.write(vec![Write::DeleteRange(Family::Log, Bytes::new().into(), b"z".to_vec().into())])?;
        store.sync()?;
        assert_eq!(durable()?, Some(Bytes::from("second")), "a purged entry cannot be replayed");
        Ok(())
    }

    #[test]
    fn a_log_that_ends_with_an_empty_range_is_whole() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let (store, _closed) = RocksStore::open(dir.path())?;
        let empty = Write::DeleteRange(Family::Delta, b"key".to_vec().into(), b"key".to_vec().into());
        store.write(vec![empty, Write::Put(Family::State, b"key".to_vec().into(), Bytes::from("value").into())])?;
        store.sync()?;
        Ok(RocksStore::check(dir.path())?)
    }

    #[test]
    fn short_keys_are_sorted_and_written_once() {
        let put = |key: u8, value: u8| Write::Put(Family::State, vec![key].into(), vec![value].into());
        let writes = in_order(vec![put(2, 1), put(1, 2), put(2, 3), put(2, 4), put(1, 5)]);
        assert_eq!(format!("{writes:?}"), format!("{:?}", [put(1, 5), put(2, 4)]));
    }

    proptest! {
        #[test]
        fn writes_in_order_come_to_the_same(steps in prop::collection::vec((0..10, 0..2usize, 0..6u8, any::<u8>()), 0..40)) {
            // The long keys all have the same rank.
            let bytes = |key: u8| SmallBytes::from(if key < 3 { vec![key] } else { [vec![3; 15], vec![key]].concat() });
            let write = |(kind, family, key, value): (i32, usize, u8, u8)| match kind {
                0 => Write::DeleteRange(FAMILIES[family], bytes(key), bytes(key + 2)),
                1 | 2 => Write::Delete(FAMILIES[family], bytes(key)),
                _ => Write::Put(FAMILIES[family], bytes(key), vec![value].into()),
            };
            let writes: Vec<Write> = steps.into_iter().map(write).collect();
            let mut fewer = writes.clone();
            drop_covered_ranges(&mut fewer);
            prop_assert_eq!(after(fewer), after(writes.clone()));
            prop_assert_eq!(after(in_order(writes.clone())), after(writes));
        }
    }
}
