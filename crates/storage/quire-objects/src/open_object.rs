//! Reads parts of a file, either waiting for the disk or only from the operating system's cache.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;

/// An open file of a local directory store, for reading byte ranges.
pub struct OpenObject {
    file: File,
    may_wait: bool,
    /// The ranges that will be read and have not been prefetched yet.
    announced: Vec<Range<u64>>,
    pub(crate) bytes_read: u64,
    /// Whether the file system has rejected a non-blocking read as unsupported.
    pub(crate) has_refused: bool,
}

impl OpenObject {
    /// Opens an object's file for reads that may block.
    pub(crate) fn open(path: &Path) -> io::Result<OpenObject> {
        Ok(OpenObject { file: File::open(path)?, may_wait: true, announced: vec![], bytes_read: 0, has_refused: false })
    }

    /// Opens an object's file so that opening and reading fail instead of waiting for the disk.
    pub(crate) fn open_cached(path: &Path) -> io::Result<OpenObject> {
        Ok(OpenObject { file: cached::open(path)?, may_wait: false, announced: vec![], bytes_read: 0, has_refused: false })
    }

    pub(crate) fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Announces the ranges that will be read. If one of them is not cached, all are prefetched from disk at once.
    pub fn announce(&mut self, ranges: &[Range<u64>]) {
        self.announced = ranges.to_vec();
    }

    /// Reads a whole byte range of the object.
    pub fn read(&mut self, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let tries_cache = !self.may_wait || self.announced.len() > 1;
        if !(tries_cache && self.read_cached(&mut bytes, range.start)) {
            if !self.may_wait {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            for other in self.announced.drain(..).filter(|other| *other != range) {
                cached::prefetch(&self.file, other)?;
            }
            self.file.read_exact_at(&mut bytes, range.start)?;
        }
        self.bytes_read += bytes.len() as u64;
        Ok(bytes.into())
    }

    fn read_cached(&mut self, bytes: &mut [u8], offset: u64) -> bool {
        let read = cached::read(&self.file, bytes, offset);
        self.has_refused |= read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported);
        read.is_ok_and(|length| length == bytes.len())
    }
}

#[cfg(target_os = "linux")]
mod cached {
    use rustix::fs::{Advice, CWD, Mode, OFlags, ResolveFlags, fadvise, openat2};
    use rustix::io::{ReadWriteFlags, preadv2};

    use super::{File, Path, Range, io};

    pub(super) fn open(path: &Path) -> io::Result<File> {
        Ok(openat2(CWD, path, OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK, Mode::empty(), ResolveFlags::CACHED)?.into())
    }

    pub(super) fn read(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        Ok(preadv2(file, &mut [io::IoSliceMut::new(bytes)], offset, ReadWriteFlags::NOWAIT)?)
    }

    pub(super) fn prefetch(file: &File, range: Range<u64>) -> io::Result<()> {
        // A length of zero would mean the rest of the file.
        Ok(fadvise(file, range.start, std::num::NonZero::new((range.end - range.start).max(1)), Advice::WillNeed)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod cached {
    use super::{File, Path, Range, io};

    pub(super) fn open(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn read(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn prefetch(_: &File, _: Range<u64>) -> io::Result<()> {
        Ok(())
    }
}
