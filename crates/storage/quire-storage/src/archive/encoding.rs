//! An archive object's bytes: the format (1), XXH3-64 of the rest, and a message compressed with LZ4 behind its length.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::page_checksum;

use super::ArchiveError;

const FORMAT: u8 = 1;
/// The format number of a checkpoint that references segment metadata in other checkpoints. An older reader must reject it, or it would
/// restore a database without those segments.
const FORMAT_OF_NAMES: u8 = 2;
/// The format number of a checkpoint whose tables share segments.
const FORMAT_OF_SHARES: u8 = 3;
const HEAD_BYTES: usize = 9;
/// The maximum uncompressed size of an archive part: the largest entry, plus the size at which a part is closed.
const RAW_BYTES_MAX: usize = 1 << 30;

pub(crate) fn encode(message: &impl Message) -> Bytes {
    encode_as(FORMAT, message)
}

/// Encodes the object that marks an archive checkpoint as complete, in the oldest format that can represent it.
pub(crate) fn encode_done(done: &v1::ArchiveCheckpoint) -> Bytes {
    let of_names = if done.tables.is_empty() { FORMAT_OF_NAMES } else { FORMAT_OF_SHARES };
    encode_as(if done.segments.is_empty() { FORMAT } else { of_names }, done)
}

fn encode_as(format: u8, message: &impl Message) -> Bytes {
    let compressed = lz4_flex::block::compress_prepend_size(&message.encode_to_vec());
    let mut bytes = BytesMut::with_capacity(HEAD_BYTES + compressed.len());
    bytes.put_u8(format);
    bytes.put_u64(page_checksum(&compressed));
    bytes.extend_from_slice(&compressed);
    bytes.freeze()
}

fn decode<M: Message + Default>(mut bytes: Bytes) -> Result<M, String> {
    if bytes.len() < HEAD_BYTES + size_of::<u32>() {
        return Err("it is too short".into());
    }
    let format = bytes.get_u8();
    if !(FORMAT..=FORMAT_OF_SHARES).contains(&format) {
        return Err(format!("it has format {format}, which only a later version of Quire reads"));
    }
    if bytes.get_u64() != page_checksum(&bytes) {
        return Err("its checksum is wrong".into());
    }
    if bytes.slice(..size_of::<u32>()).get_u32_le() as usize > RAW_BYTES_MAX {
        return Err("it is too large".into());
    }
    let raw = lz4_flex::block::decompress_size_prepended(&bytes).map_err(|error| error.to_string())?;
    M::decode(Bytes::from(raw)).map_err(|error| error.to_string())
}

/// Reads, verifies and decodes an archive object.
pub(crate) async fn read<M: Message + Default + 'static>(objects: &Objects, key: &str) -> Result<M, ArchiveError> {
    read_listed(objects, key, objects.head(key).await?.bytes).await
}

/// Reads, verifies and decodes an archive object in a single request, given its length from a listing.
pub(crate) async fn read_listed<M: Message + Default + 'static>(objects: &Objects, key: &str, length: u64) -> Result<M, ArchiveError> {
    open(key, objects.get_range(key, 0..length).await?).await
}

/// Checks and decodes the bytes of the object `key`.
pub(crate) async fn open<M: Message + Default + 'static>(key: &str, bytes: Bytes) -> Result<M, ArchiveError> {
    let decoded = quire_kit::task::blocking(move || decode(bytes)).await;
    decoded.map_err(|reason| ArchiveError::Damaged { key: key.to_string(), reason })
}

/// Writes an archive object under a new key. Fails if the key exists with different content.
pub(crate) async fn put(objects: &Objects, key: &str, bytes: Bytes) -> Result<(), ArchiveError> {
    let length = bytes.len() as u64;
    match objects.put(key, bytes).await? {
        true => {
            metrics::counter!("quire_archive_written_bytes_total").increment(length);
            Ok(())
        }
        false => Err(ArchiveError::Damaged { key: key.to_string(), reason: io::ErrorKind::AlreadyExists.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_damaged_part_is_noticed() {
        let rows = v1::DecidedRows { table: 1, first: 2, rows: Bytes::from(vec![7; 1000]) };
        let part =
            v1::ArchivePart { log: "log".into(), decided: vec![v1::Decided { lsn: 9, rows: vec![rows], ..Default::default() }], level: 11 };
        let bytes = encode(&part);
        assert!(bytes.len() < 200);
        assert_eq!(decode::<v1::ArchivePart>(bytes.clone()).unwrap(), part);
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 4;
            assert!(decode::<v1::ArchivePart>(damaged.into()).is_err(), "byte {at}");
            assert!(decode::<v1::ArchivePart>(bytes.slice(..at)).is_err(), "cut at {at}");
        }
    }
}
