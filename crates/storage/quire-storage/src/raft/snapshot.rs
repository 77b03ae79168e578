//! State machine snapshots as streams of bytes, so that no node holds one in memory.
//!
//! The state machine is durable in the ordered store, so nothing is saved for a snapshot: the sender reads a consistent view of the store
//! while it sends. The receiver spools the bytes to a file, and installs them only when all have arrived.
//!
//! Each field has its length in front. First comes the applied position (at level 1 only the log's name), then family, key and value of
//! every pair.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{Snapshot, SnapshotMeta};
use openraft::type_config::alias::SnapshotOf;
use quire_kit::{random, task};

use super::Group;
use super::codec::{RaftEncoding, decode, encode, from_message_pack, to_message_pack};
use super::state_machine::{APPLIED, Applied};
use crate::store::{Family, OrderedStore, Pair};

/// The bytes of a snapshot, in pieces of any size.
pub(crate) type SnapshotBytes = BoxStream<'static, io::Result<Bytes>>;

/// The column families in a snapshot, indexed by their numbers in the stream. The Raft log is not included.
const FAMILIES: [Family; 3] = [Family::State, Family::Delta, Family::Archive];
/// The bytes read at a time from the temporary file of an incoming Raft snapshot.
const SPOOL_READ_BYTES: u64 = 1 << 20;

/// Builds state machine snapshots while entries continue to be applied.
pub(crate) struct Builder(pub(super) Arc<dyn OrderedStore>);

impl RaftSnapshotBuilder<Group> for Builder {
    type SnapshotData = SnapshotBytes;

    /// Builds a snapshot by reading only the applied position. The key-value pairs are read lazily, as of the same moment.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Group, SnapshotBytes>> {
        let mut batches = self.0.clone().stream([&[Family::Meta], FAMILIES.as_slice()].concat());
        // The few small records of that family are one batch.
        let (_, records) = batches.try_next().await?.ok_or_else(|| io::Error::other("the store gave no records"))?;
        let applied = records.iter().find(|(key, _)| key == APPLIED).map(|(_, value)| decode::<Applied>(value));
        let applied = applied.transpose()?.unwrap_or_default();
        let mut head = BytesMut::new();
        match RaftEncoding::at(applied.level) {
            RaftEncoding::MessagePack => put_field(&mut head, &to_message_pack(&applied.log_name)?),
            form @ RaftEncoding::Envelope => put_field(&mut head, &encode(form, &applied)?),
        }
        let pairs = batches.map(|batch| batch.map_err(io::Error::from).and_then(|(family, pairs)| pack(family, &pairs)));
        let meta = SnapshotMeta { last_log_id: applied.last, last_membership: applied.membership };
        Ok(Snapshot { meta, snapshot: stream::iter([Ok(head.freeze())]).chain(pairs).boxed() })
    }
}

fn pack(family: Family, pairs: &[Pair]) -> io::Result<Bytes> {
    let number = FAMILIES.iter().position(|known| *known == family).ok_or_else(|| damaged("has records of Raft"))?;
    let mut bytes = BytesMut::new();
    for (key, value) in pairs {
        bytes.put_u8(number as u8);
        put_field(&mut bytes, key);
        put_field(&mut bytes, value);
    }
    Ok(bytes.freeze())
}

fn put_field(out: &mut BytesMut, field: &[u8]) {
    out.put_u64(field.len() as u64);
    out.extend_from_slice(field);
}

/// Parses a snapshot stream into key-value pairs.
pub(super) struct Reader {
    bytes: SnapshotBytes,
    buffer: BytesMut,
}

impl Reader {
    /// Reads the applied position, with which a snapshot begins.
    pub(super) async fn begin(bytes: SnapshotBytes) -> io::Result<(Applied, Reader)> {
        let mut reader = Reader { bytes, buffer: BytesMut::new() };
        let head = reader.field().await?;
        let applied = match RaftEncoding::of(&head)? {
            RaftEncoding::MessagePack => Applied { log_name: from_message_pack(&head)?, ..Applied::default() },
            RaftEncoding::Envelope => decode(&head)?,
        };
        Ok((applied, reader))
    }

    /// Returns the snapshot's next key-value pair with its family; `None` at the end.
    pub(super) async fn next_pair(&mut self) -> io::Result<Option<(Family, Pair)>> {
        if !self.fill(1).await? {
            return Ok(None);
        }
        let family = *FAMILIES.get(usize::from(self.buffer.get_u8())).ok_or_else(|| damaged("has unknown keys"))?;
        let key = self.field().await?.to_vec();
        Ok(Some((family, (key, self.field().await?))))
    }

    async fn field(&mut self) -> io::Result<Bytes> {
        let length = self.take(size_of::<u64>()).await?.get_u64();
        self.take(length as usize).await
    }

    async fn take(&mut self, length: usize) -> io::Result<Bytes> {
        if self.fill(length).await? { Ok(self.buffer.split_to(length).freeze()) } else { Err(damaged("ends too early")) }
    }

    /// Buffers at least `length` bytes. Returns false if the snapshot has fewer left.
    async fn fill(&mut self, length: usize) -> io::Result<bool> {
        while self.buffer.len() < length {
            let Some(piece) = self.bytes.try_next().await? else { return Ok(false) };
            self.buffer.extend_from_slice(&piece);
        }
        Ok(true)
    }
}

fn damaged(how: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a state machine snapshot {how}"))
}

/// A temporary file for an incoming snapshot. The file is unlinked, so its space is freed however the process ends.
pub(crate) struct Spool {
    file: Arc<File>,
    length: u64,
}

impl Spool {
    /// Creates an empty temporary file for an incoming Raft snapshot on the disk of `dir`.
    pub(crate) fn create(dir: &Path) -> io::Result<Spool> {
        let path = dir.join(format!("snapshot-{:016x}", random::u64()));
        let file = File::options().read(true).write(true).create_new(true).open(&path)?;
        std::fs::remove_file(&path)?;
        Ok(Spool { file: Arc::new(file), length: 0 })
    }

    /// Returns the bytes written to the snapshot's temporary file so far.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    pub(crate) async fn append(&mut self, bytes: Bytes) -> io::Result<()> {
        self.length += bytes.len() as u64;
        let file = self.file.clone();
        task::blocking(move || file.as_ref().write_all(&bytes)).await
    }

    /// Converts a snapshot's temporary file into a stream of all bytes written to it.
    pub(crate) fn into_bytes(self) -> SnapshotBytes {
        let Spool { file, length } = self;
        let read = move |offset: u64| {
            let file = file.clone();
            task::blocking(move || {
                let mut piece = vec![0; SPOOL_READ_BYTES.min(length - offset) as usize];
                file.read_exact_at(&mut piece, offset).map(|()| Bytes::from(piece))
            })
        };
        stream::iter((0..length).step_by(SPOOL_READ_BYTES as usize)).then(read).boxed()
    }
}
