//! Byte ranges of open files, and the temporary file for inputs that are downloaded, piped, unpacked or converted.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use anyhow::{Context, Result};

/// A byte range of an open file.
#[derive(Clone)]
pub(super) struct Extent {
    file: Arc<File>,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Extent {
    pub(super) fn whole(file: File) -> Result<Extent> {
        Ok(Extent { start: 0, end: file.metadata()?.len(), file: Arc::new(file) })
    }

    /// Returns a reader for which the range is a whole file.
    pub(super) fn seekable(&self) -> BufReader<Seekable> {
        BufReader::new(Seekable { origin: self.start, rest: self.clone() })
    }
}

impl Read for Extent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.end.saturating_sub(self.start).min(buffer.len() as u64) as usize;
        self.file.read_exact_at(&mut buffer[..wanted], self.start)?;
        self.start += wanted as u64;
        Ok(wanted)
    }
}

pub(super) struct Seekable {
    origin: u64,
    rest: Extent,
}

impl Read for Seekable {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.rest.read(buffer)
    }
}

impl Seek for Seekable {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => self.origin.checked_add(offset),
            SeekFrom::End(offset) => self.rest.end.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.rest.start.checked_add_signed(offset),
        };
        self.rest.start = position.filter(|position| *position >= self.origin).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.rest.start - self.origin)
    }
}

/// Temporary storage. It is one unnamed file, so it disappears however the process ends.
#[derive(Default)]
pub(super) struct Spool(Option<Arc<File>>);

impl Spool {
    /// Appends what `write` writes, and returns its range.
    pub(super) fn add(&mut self, write: impl FnOnce(&mut BufWriter<Appender>) -> Result<()>) -> Result<Extent> {
        let file = match &mut self.0 {
            Some(file) => file,
            none => none.insert(Arc::new(tempfile::tempfile().context("cannot create a temporary file: check TMPDIR")?)),
        };
        let (start, mut writer) = (file.stream_position()?, BufWriter::new(Appender(file.clone())));
        write(&mut writer)?;
        writer.flush()?;
        Ok(Extent { file: file.clone(), start, end: file.stream_position()? })
    }

    pub(super) fn add_all(&mut self, mut reader: impl Read) -> Result<Extent> {
        self.add(|writer| {
            io::copy(&mut reader, writer)?;
            Ok(())
        })
    }
}

/// The spool's writer. Its errors name the temporary folder, so that a full disk is not taken for a damaged input.
pub(super) struct Appender(Arc<File>);

impl Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let explained = |error: io::Error| format!("cannot write to {} (TMPDIR): {error}", std::env::temp_dir().display());
        self.0.write(bytes).map_err(|error| io::Error::new(error.kind(), explained(error)))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
