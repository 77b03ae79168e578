//! Long sequences of bytes in a log store, as several objects that are put and read side by side.

use std::io;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use quire_kit::task;
use quire_objects::Objects;
use quire_proto::v1;

use super::{LogStoreError, keys};
use crate::archive::encoding;

/// The size of a part before compression: some tenths of a second on one connection.
const PART_BYTES: usize = 4 << 20;
/// The number of parts in flight, which bounds the memory.
const PARTS_AT_ONCE: usize = 8;

type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// Puts a sequence of bytes into the new folder `prefix`.
pub(super) async fn put(objects: &Objects, prefix: String, pieces: Pieces) -> Result<v1::WalParts, LogStoreError> {
    let puts = cut(pieces).enumerate().map(|(number, part)| put_part(objects.clone(), keys::part(&prefix, number), part).boxed());
    let lengths = puts.buffered(PARTS_AT_ONCE).boxed().try_collect().await?;
    Ok(v1::WalParts { prefix, lengths })
}

async fn put_part(objects: Objects, key: String, part: io::Result<Bytes>) -> Result<u64, LogStoreError> {
    let part = v1::WalPart { bytes: part? };
    let bytes = task::blocking(move || encoding::encode(&part)).await;
    let length = bytes.len() as u64;
    if !objects.put(&key, bytes).await? {
        return Err(LogStoreError::damaged(&key, "another object has its name"));
    }
    metrics::counter!("quire_storage_log_put_bytes_total").increment(length);
    Ok(length)
}

/// Turns pieces of any size into parts.
fn cut(pieces: Pieces) -> Pieces {
    let next = |(mut pieces, mut buffer): (stream::Fuse<Pieces>, BytesMut)| async move {
        while buffer.len() < PART_BYTES
            && let Some(piece) = pieces.try_next().await?
        {
            buffer.extend_from_slice(&piece);
        }
        let part = buffer.split_to(buffer.len().min(PART_BYTES)).freeze();
        Ok((!part.is_empty()).then_some((part, (pieces, buffer))))
    };
    stream::try_unfold((pieces.fuse(), BytesMut::new()), next).boxed()
}

/// Reads a sequence of bytes. An error of the stream holds a [`LogStoreError`].
pub(super) fn get(objects: &Objects, parts: v1::WalParts) -> Pieces {
    let objects = objects.clone();
    let read = move |(number, length)| get_part(objects.clone(), keys::part(&parts.prefix, number), length).boxed();
    stream::iter(parts.lengths.into_iter().enumerate()).map(read).buffered(PARTS_AT_ONCE).boxed()
}

async fn get_part(objects: Objects, key: String, length: u64) -> io::Result<Bytes> {
    let part = encoding::read_listed::<v1::WalPart>(&objects, &key, length).await;
    part.map(|part| part.bytes).map_err(|error| io::Error::other(LogStoreError::from(error)))
}
