//! One file on its way to storage: compressed, and sent in parts while it grows.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use flate2::write::GzEncoder;
use futures::stream::{self, BoxStream, StreamExt};
use quire_copy::{Compression, CopyPart};
use quire_error::SqlError;
use quire_kit::threads::{self, WorkerTask};
use quire_types::FileError;
use tokio::sync::mpsc::{self, Receiver, Sender};

use crate::errors::file_error;
use crate::lake::Lake;

/// The size of the parts that go to storage.
const PART_BYTES: usize = 1 << 20;
/// The parts that may wait for storage while the next ones are encoded.
const WAITING_PARTS_MAX: usize = 8;

/// The task that sends a file. It ends when the file is complete, and dropping it abandons the file.
pub(super) type Completion = WorkerTask<Result<(), SqlError>>;

/// A file that is being written. It appears only after [`Upload::finish`].
pub(super) struct Upload {
    lake: Arc<Lake>,
    location: String,
    path: String,
    compressor: Compressor,
    /// `None` until there is something to send, so that storage does not wait for a query's first rows.
    sending: Option<Sending>,
    sent_bytes: u64,
}

struct Sending {
    /// Takes the parts, and `None` after the last.
    parts: Sender<Option<Bytes>>,
    completion: Completion,
}

enum Compressor {
    Plain(Vec<u8>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Zstd(Box<zstd::Encoder<'static, Vec<u8>>>),
}

fn compression_error(error: io::Error) -> SqlError {
    SqlError::internal(format!("cannot compress the file of COPY: {error}"))
}

impl Compressor {
    fn new(compression: Compression) -> io::Result<Compressor> {
        Ok(match compression {
            Compression::None => Compressor::Plain(vec![]),
            Compression::Gzip => Compressor::Gzip(Box::new(GzEncoder::new(vec![], flate2::Compression::default()))),
            Compression::Zstd => {
                let mut encoder = zstd::Encoder::new(vec![], zstd::DEFAULT_COMPRESSION_LEVEL)?;
                encoder.include_checksum(true)?;
                Compressor::Zstd(Box::new(encoder))
            }
            Compression::Snappy => return Err(io::Error::other("snappy is only for the pages of Parquet")),
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Compressor::Plain(output) => output.write_all(bytes),
            Compressor::Gzip(encoder) => encoder.write_all(bytes),
            Compressor::Zstd(encoder) => encoder.write_all(bytes),
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        match self {
            Compressor::Plain(_) => Ok(()),
            Compressor::Gzip(encoder) => encoder.try_finish(),
            Compressor::Zstd(encoder) => encoder.do_finish(),
        }
    }

    /// Returns the bytes of the file that are ready, and that the caller has not removed.
    fn output(&mut self) -> &mut Vec<u8> {
        match self {
            Compressor::Plain(output) => output,
            Compressor::Gzip(encoder) => encoder.get_mut(),
            Compressor::Zstd(encoder) => encoder.get_mut(),
        }
    }
}

impl Upload {
    pub(super) fn new(lake: &Arc<Lake>, location: &str, path: String, compression: Compression) -> Result<Upload, SqlError> {
        let compressor = Compressor::new(compression).map_err(compression_error)?;
        Ok(Upload { lake: lake.clone(), location: location.into(), path, compressor, sending: None, sent_bytes: 0 })
    }

    /// Returns the size of the file so far, but for its last part.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.sent_bytes
    }

    /// Appends to the file. Waits while storage cannot keep up.
    pub(super) async fn write(&mut self, part: &CopyPart) -> Result<(), SqlError> {
        part.bodies().try_for_each(|body| self.compressor.write(body)).map_err(compression_error)?;
        if self.compressor.output().len() >= PART_BYTES {
            self.sending = Some(self.send_output().await?);
        }
        Ok(())
    }

    /// Sends the end of the file.
    pub(super) async fn finish(mut self) -> Result<Completion, SqlError> {
        self.compressor.finish().map_err(compression_error)?;
        let sending = self.send_output().await?;
        Ok(sending.send(None).await?.completion)
    }

    async fn send_output(&mut self) -> Result<Sending, SqlError> {
        let mut output = Bytes::from(std::mem::take(self.compressor.output()));
        self.sent_bytes += output.len() as u64;
        let mut sending = self.sending.take().unwrap_or_else(|| self.begin_sending());
        while !output.is_empty() {
            let length = output.len().min(PART_BYTES);
            sending = sending.send(Some(output.split_to(length))).await?;
        }
        Ok(sending)
    }

    fn begin_sending(&self) -> Sending {
        let (parts, received) = mpsc::channel(WAITING_PARTS_MAX);
        let lake = self.lake.clone();
        let location = self.location.clone();
        let path = self.path.clone();
        let put = async move { lake.client.put_file(&location, &path, until_end(received)).await.map_err(file_error) };
        Sending { parts, completion: threads::spawn_on_workers("write file", put) }
    }
}

impl Sending {
    async fn send(self, part: Option<Bytes>) -> Result<Sending, SqlError> {
        if self.parts.send(part).await.is_ok() {
            return Ok(self);
        }
        self.completion.await?;
        Err(SqlError::internal("storage has completed a file before its end"))
    }
}

/// Returns the parts of a file. A sender that goes away before the end makes an error, or else the file would be completed as it is.
fn until_end(received: Receiver<Option<Bytes>>) -> BoxStream<'static, Result<Bytes, FileError>> {
    let parts = stream::try_unfold(received, |mut received| async move {
        match received.recv().await {
            Some(part) => Ok(part.map(|part| (part, received))),
            None => Err(FileError::Unavailable("the statement has ended before its file".into())),
        }
    });
    parts.fuse().boxed()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io::Read;

    use futures::executor::block_on;

    use super::*;

    #[test]
    fn a_file_without_its_end_is_an_error() {
        for has_end in [true, false] {
            let (parts, received) = mpsc::channel(2);
            parts.try_send(Some(Bytes::from_static(b"a"))).unwrap();
            if has_end {
                parts.try_send(None).unwrap();
            }
            drop(parts);
            let are_ok: Vec<bool> = block_on(until_end(received).map(|part| part.is_ok()).collect());
            assert_eq!(are_ok, if has_end { vec![true] } else { vec![true, false] });
        }
    }

    #[test]
    fn output_that_is_taken_early_is_one_stream() {
        let compressed = |compression| {
            let mut compressor = Compressor::new(compression).unwrap();
            compressor.write(b"first\n").unwrap();
            let mut stored = std::mem::take(compressor.output());
            compressor.write(b"second\n").unwrap();
            compressor.finish().unwrap();
            stored.append(compressor.output());
            stored
        };
        let mut text = String::new();
        flate2::read::GzDecoder::new(compressed(Compression::Gzip).as_slice()).read_to_string(&mut text).unwrap();
        assert_eq!(text, "first\nsecond\n");
        assert_eq!(zstd::decode_all(compressed(Compression::Zstd).as_slice()).unwrap(), b"first\nsecond\n");
    }
}
