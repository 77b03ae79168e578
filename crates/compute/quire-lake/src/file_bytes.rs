//! The bytes of whole files, from first to last: read ahead, and decompressed in bounded memory.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use flate2::write::MultiGzDecoder;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use quire_copy::Compression;
use quire_error::SqlError;
use quire_kit::{cancel, threads};
use quire_types::FileInfo;
use zstd::stream::raw::Operation;

use crate::errors::{damaged, file_error};
use crate::lake::Lake;

/// The size of one request to storage, and of one decompressed piece.
const PIECE_BYTES: usize = 1 << 20;
/// The requests that run at once for a single file, whose reader may want only its beginning. At 20 ms each they bring 400 MB a second.
const READS_AHEAD: usize = 8;
/// What zstd may write in one step: one of its blocks.
const ZSTD_STEP_BYTES: usize = 128 << 10;
/// The length of the longest magic number of a compression.
const MAGIC_BYTES: usize = 4;

/// The stored bytes of some files, one file after the other. No piece has bytes of two files.
pub(crate) type StoredPieces = BoxStream<'static, Result<Bytes, SqlError>>;

impl Lake {
    /// Reads a file in pieces of 1 MiB, of which only the last is shorter. A file that begins as gzip or zstd does is decompressed.
    pub fn file_bytes(self: &Arc<Self>, location: &str, file: &FileInfo) -> BoxStream<'static, Result<Bytes, SqlError>> {
        let stored = self.stored_pieces(location, vec![file.clone()], READS_AHEAD);
        let pieces = stream::try_unfold((Content::of(file), stored), |(mut content, mut stored)| async move {
            let piece = content.next(&mut stored).await?;
            Ok::<_, SqlError>(piece.map(|piece| (piece, (content, stored))))
        });
        pieces.boxed()
    }

    /// Reads files with `reads_ahead` requests at once. Each request is a task, so that it proceeds while the reader is busy.
    pub(crate) fn stored_pieces(self: &Arc<Self>, location: &str, files: Vec<FileInfo>, reads_ahead: usize) -> StoredPieces {
        let lake = self.clone();
        let location: Arc<str> = location.into();
        let starts = files.into_iter().flat_map(|file| {
            let file = Arc::new(file);
            (0..file.bytes).step_by(PIECE_BYTES).map(move |start| (file.clone(), start))
        });
        let reads = stream::iter(starts).map(move |(file, start)| {
            let lake = lake.clone();
            let location = location.clone();
            let range = start..file.bytes.min(start + PIECE_BYTES as u64);
            threads::spawn_on_workers("read file", async move { lake.client.read_file(&location, &file, range).await.map_err(file_error) })
        });
        reads.buffered(reads_ahead).boxed()
    }
}

/// Turns the stored pieces of one file into the pieces of its content.
pub(crate) struct Content {
    path: String,
    /// The number of the file's stored bytes that have not been taken from the stream.
    pub(crate) unread_bytes: u64,
    has_begun: bool,
    /// Stored bytes that the decompressor has not consumed.
    input: Bytes,
    /// `None` for a file that is not compressed, and after the end of one that is.
    decompressor: Option<Decompressor>,
    output: Vec<u8>,
}

impl Content {
    pub(crate) fn of(file: &FileInfo) -> Content {
        let path = file.path.clone();
        Content { path, unread_bytes: file.bytes, has_begun: false, input: Bytes::new(), decompressor: None, output: vec![] }
    }

    /// Returns the next piece. Takes only this file's pieces from `stored`, and has taken all of them when it returns `None`.
    pub(crate) async fn next(&mut self, stored: &mut StoredPieces) -> Result<Option<Bytes>, SqlError> {
        while self.output.len() < PIECE_BYTES {
            cancel::check()?;
            if self.input.is_empty() && self.unread_bytes > 0 {
                self.input = stored.try_next().await?.ok_or_else(|| SqlError::internal("the pieces of a file have ended early"))?;
                self.unread_bytes -= self.input.len() as u64;
            }
            if !std::mem::replace(&mut self.has_begun, true) {
                self.decompressor = Decompressor::of(&self.path, &self.input).map_err(|error| damaged(&self.path, error))?;
            }
            let Some(decompressor) = &mut self.decompressor else {
                let piece = if self.output.is_empty() { std::mem::take(&mut self.input) } else { std::mem::take(&mut self.output).into() };
                return Ok(Some(piece).filter(|piece| !piece.is_empty()));
            };
            let invalid = |error: io::Error| damaged(&self.path, format!("its compressed data is damaged or cut off ({error})"));
            if self.input.is_empty() {
                decompressor.finish(&mut self.output).map_err(invalid)?;
                self.decompressor = None;
            } else {
                let consumed = decompressor.step(&self.input, &mut self.output).map_err(invalid)?;
                self.input.advance(consumed);
            }
        }
        let rest = self.output.split_off(PIECE_BYTES);
        Ok(Some(std::mem::replace(&mut self.output, rest).into()))
    }
}

enum Decompressor {
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    /// The library refuses a frame whose window is above 128 MiB, which bounds its memory.
    Zstd {
        decoder: zstd::stream::raw::Decoder<'static>,
        is_between_frames: bool,
    },
}

impl Decompressor {
    /// Chooses by a file's first bytes. Its name counts only if it is too short to have them, so that it is reported as cut off.
    fn of(path: &str, beginning: &[u8]) -> io::Result<Option<Decompressor>> {
        let compression = match beginning {
            [0x1f, 0x8b, 8, ..] => Compression::Gzip,
            // The second is a skippable frame, with which pzstd begins.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Compression::Zstd,
            _ if beginning.len() < MAGIC_BYTES => Compression::of_path(path).unwrap_or(Compression::None),
            _ => Compression::None,
        };
        Ok(match compression {
            Compression::Gzip => Some(Decompressor::Gzip(Box::new(MultiGzDecoder::new(vec![])))),
            Compression::Zstd => Some(Decompressor::Zstd { decoder: zstd::stream::raw::Decoder::new()?, is_between_frames: false }),
            Compression::None | Compression::Snappy => None,
        })
    }

    /// Decompresses a little of `input`, whatever the ratio, and returns the number of bytes consumed.
    fn step(&mut self, input: &[u8], output: &mut Vec<u8>) -> io::Result<usize> {
        match self {
            Decompressor::Gzip(decoder) => {
                // One write fills the library's own buffer of some kilobytes at most once.
                let consumed = decoder.write(input)?;
                output.append(decoder.get_mut());
                if consumed == 0 { Err(io::ErrorKind::InvalidData.into()) } else { Ok(consumed) }
            }
            Decompressor::Zstd { decoder, is_between_frames } => {
                let start = output.len();
                output.resize(start + ZSTD_STEP_BYTES, 0);
                let status = decoder.run_on_buffers(input, &mut output[start..])?;
                output.truncate(start + status.bytes_written);
                *is_between_frames = status.remaining == 0;
                Ok(status.bytes_read)
            }
        }
    }

    /// Handles the end of the input, and fails if that is not the end of a gzip member or zstd frame.
    fn finish(&mut self, output: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Decompressor::Gzip(decoder) => {
                decoder.try_finish()?;
                output.append(decoder.get_mut());
                Ok(())
            }
            // zstd consumes the last byte of a frame only when it has given all output.
            Decompressor::Zstd { is_between_frames: true, .. } => Ok(()),
            Decompressor::Zstd { .. } => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use flate2::write::GzEncoder;
    use futures::executor::block_on;

    use super::*;

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(vec![], flate2::Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    fn zstandard(data: &[u8]) -> Vec<u8> {
        zstd::encode_all(data, 1).unwrap()
    }

    /// Returns the pieces of a file's content, if storage gives it in pieces of `cut` bytes.
    fn pieces(path: &str, stored: &[u8], cut: usize) -> Result<Vec<Bytes>, SqlError> {
        let file = FileInfo { path: path.into(), bytes: stored.len() as u64, etag: "1".into(), modified_micros: 0 };
        let stored: Vec<_> = stored.chunks(cut).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        let mut stored: StoredPieces = stream::iter(stored).boxed();
        let mut content = Content::of(&file);
        let mut pieces = vec![];
        while let Some(piece) = block_on(content.next(&mut stored))? {
            pieces.push(piece);
        }
        Ok(pieces)
    }

    #[test]
    fn members_and_frames_follow_each_other() {
        for compress in [gzip, zstandard, <[u8]>::to_vec] {
            let stored = [compress(b"first\n"), compress(b""), compress(b"second\n")].concat();
            for cut in MAGIC_BYTES..=stored.len() {
                assert_eq!(pieces("a", &stored, cut).unwrap().concat(), b"first\nsecond\n", "in pieces of {cut}");
            }
        }
        assert_eq!(pieces("empty.csv", b"", 1).unwrap().len(), 0);
    }

    #[test]
    fn a_bomb_comes_in_pieces() {
        for compress in [gzip, zstandard] {
            let stored = compress(&vec![b'\n'; 5 * PIECE_BYTES + 7]);
            let lengths: Vec<usize> = pieces("a", &stored, PIECE_BYTES).unwrap().iter().map(Bytes::len).collect();
            assert_eq!(lengths, [PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, 7]);
        }
    }

    #[test]
    fn a_file_that_is_cut_off_or_goes_on_is_damaged() {
        for (path, stored) in [("a.csv.gz", gzip(b"1,2\n3,4\n")), ("a.csv.zst", zstandard(b"1,2\n3,4\n"))] {
            for length in 0..stored.len() {
                assert_eq!(pieces(path, &stored[..length], 100).unwrap_err().code, "22P04", "{length} bytes of {path}");
            }
            assert_eq!(pieces(path, &[&stored[..], b"5,6\n"].concat(), 100).unwrap_err().code, "22P04");
        }
    }
}
