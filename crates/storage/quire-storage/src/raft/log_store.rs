//! Raft's log in the ordered store. Appends that arrive together share one fsync, or one put if the log is in a bucket.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use quire_kit::{BatchQueue, clock};
use tokio::sync::mpsc;

use super::Group;
use super::agreed::SharedLogStatus;
use super::bucket_log::writer::{Append, Ownership};
use super::codec::{ProtobufCodec, decode, encode};
use super::log_purge::EntrySizes;
use super::log_tail::LogTail;
use crate::store::{Family, OrderedStore, SmallBytes, Write};

pub(super) const VOTE: &[u8] = b"vote";
pub(super) const PURGED: &[u8] = b"purged";
/// The maximum bytes of Raft entries in one read, so that a follower far behind gets many messages instead of one that is too large.
const READ_BYTES_MAX: usize = 8 << 20;

/// One node's Raft log. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    store: Arc<dyn OrderedStore>,
    tail: Arc<Mutex<LogTail>>,
    sizes: Arc<Mutex<EntrySizes>>,
    /// The source of the current feature level, which decides the encoding of Raft's records.
    agreed: SharedLogStatus,
    flusher: Flusher,
}

/// The queue of the appends that are not durable yet.
#[derive(Clone)]
enum Flusher {
    /// To the thread that fsyncs the log.
    Disk(BatchQueue<IOFlushed<Group>>),
    /// To the task that puts the log into its bucket.
    Bucket(mpsc::UnboundedSender<Append>),
}

impl LogStore {
    pub(crate) fn new(store: Arc<dyn OrderedStore>, agreed: SharedLogStatus, ownership: Option<&Ownership>) -> Result<LogStore, io::Error> {
        let flusher = match ownership {
            Some(ownership) => Flusher::Bucket(ownership.appends.clone()),
            None => Flusher::Disk(Syncer::start(store.clone())?),
        };
        let mut sizes = EntrySizes::default();
        store.dump(&[Family::Log], &mut |_, key, entry| {
            if let Ok(index) = key.try_into() {
                sizes.push(u64::from_be_bytes(index), entry.len());
            }
        })?;
        Ok(LogStore { store, tail: Arc::default(), sizes: Arc::new(Mutex::new(sizes)), agreed, flusher })
    }

    /// Returns the shared, continuously updated sizes of the log's entries.
    pub(crate) fn sizes(&self) -> Arc<Mutex<EntrySizes>> {
        self.sizes.clone()
    }

    fn put<T: ProtobufCodec>(&self, key: &[u8], value: &T) -> Result<(), io::Error> {
        self.store.write(vec![Write::Put(Family::Meta, key.into(), encode(self.agreed.form(), value)?.into())])?;
        Ok(())
    }

    fn read<T: ProtobufCodec>(&self, key: &[u8]) -> Result<Option<T>, io::Error> {
        self.store.get(Family::Meta, key)?.map(|bytes| decode(&bytes)).transpose()
    }
}

/// The state of the thread that fsyncs the log.
struct Syncer {
    store: Arc<dyn OrderedStore>,
    seconds: metrics::Histogram,
    appends_per_fsync: metrics::Histogram,
}

impl Syncer {
    fn start(store: Arc<dyn OrderedStore>) -> Result<BatchQueue<IOFlushed<Group>>, io::Error> {
        let syncer = Syncer {
            store,
            seconds: metrics::histogram!("quire_storage_fsync_seconds"),
            appends_per_fsync: metrics::histogram!("quire_storage_appends_per_fsync"),
        };
        BatchQueue::start("log fsync", move |appends| syncer.flush(appends))
    }

    /// Fsyncs the log once for a batch of appends, and completes them.
    fn flush(&self, appends: Vec<IOFlushed<Group>>) {
        let began = clock::now();
        let result = self.store.sync();
        self.seconds.record(clock::since(began).as_secs_f64());
        self.appends_per_fsync.record(appends.len() as f64);
        if let Err(error) = &result {
            tracing::error!(%error, page = "docs/operating/disk-full.md", "cannot write the log; this node stops serving");
        }
        for append in appends {
            append.io_completed(result.clone().map_err(Into::into));
        }
    }
}

pub(super) fn index_key(index: u64) -> SmallBytes {
    index.to_be_bytes().as_slice().into()
}

impl RaftLogReader<Group> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<EntryOf<Group>>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(i) => *i,
            Bound::Excluded(i) => i + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(i) => Some(i + 1),
            Bound::Excluded(i) => Some(*i),
            Bound::Unbounded => None,
        };
        if let Some(entries) = end.and_then(|end| self.tail.lock().get(start..end)) {
            return Ok(entries);
        }
        let pairs = self.store.scan(Family::Log, &index_key(start), end.map(index_key).as_deref(), usize::MAX)?;
        pairs.iter().map(|(_, value)| decode(value)).collect()
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<EntryOf<Group>>, io::Error> {
        if let Some(entries) = self.tail.lock().get(start..end) {
            return Ok(entries);
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in start..end {
            let Some(value) = self.store.get(Family::Log, &index_key(index))? else { break };
            bytes += value.len();
            if bytes > READ_BYTES_MAX && !entries.is_empty() {
                break;
            }
            entries.push(decode(&value)?);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Group>>, io::Error> {
        self.read(VOTE)
    }
}

impl RaftLogStorage<Group> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<Group>, io::Error> {
        let last_purged_log_id: Option<LogIdOf<Group>> = self.read(PURGED)?;
        let last = self.store.last(Family::Log)?.map(|(_, value)| decode::<EntryOf<Group>>(&value)).transpose()?;
        let last_log_id = last.map(|entry| entry.log_id()).or(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Group>) -> Result<(), io::Error> {
        self.put(VOTE, vote)?;
        let store = self.store.clone();
        // A vote must be durable before it is given.
        quire_kit::task::blocking(move || store.sync()).await?;
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Group>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EntryOf<Group>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (mut writes, mut appended) = (vec![], vec![]);
        let form = self.agreed.form();
        for entry in entries {
            let bytes = encode(form, &entry)?;
            writes.push(Write::Put(Family::Log, index_key(entry.index()), bytes.clone().into()));
            appended.push((entry, bytes));
        }
        self.store.write(writes)?;
        let mut encoded = Vec::with_capacity(appended.len());
        let mut last_index = 0;
        for (entry, bytes) in appended {
            last_index = entry.index();
            self.sizes.lock().push(last_index, bytes.len());
            self.tail.lock().push(entry, bytes.len());
            encoded.push(bytes);
        }
        match &self.flusher {
            Flusher::Disk(queue) => queue.give(callback).then_some(()).ok_or_else(|| io::Error::other("the fsync thread has ended")),
            Flusher::Bucket(queue) => {
                // A writer that has met a fence completes no append, and the node stops Raft.
                let _fenced = queue.send(Append { entries: encoded, last_index, flushed: callback });
                Ok(())
            }
        }
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<Group>>) -> Result<(), io::Error> {
        if matches!(self.flusher, Flusher::Bucket(_)) {
            return Err(io::Error::other("a log in a bucket has no other leader that could take entries back"));
        }
        let start = last_log_id.map_or(0, |id| id.index + 1);
        self.tail.lock().clear();
        self.sizes.lock().truncate(start);
        self.store.write(vec![Write::DeleteRange(Family::Log, index_key(start), index_key(u64::MAX))])?;
        let store = self.store.clone();
        quire_kit::task::blocking(move || store.sync()).await?;
        Ok(())
    }

    async fn purge(&mut self, log_id: LogIdOf<Group>) -> Result<(), io::Error> {
        let writes = vec![
            Write::Put(Family::Meta, PURGED.into(), encode(self.agreed.form(), &log_id)?.into()),
            Write::DeleteRange(Family::Log, index_key(0), index_key(log_id.index + 1)),
        ];
        self.tail.lock().clear();
        self.sizes.lock().purge(log_id.index);
        self.store.write(writes)?;
        Ok(())
    }
}
