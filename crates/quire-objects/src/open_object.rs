//! Reads parts of a file, either waiting for the disk or only from the operating system's cache.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;

/// An object of a directory.
pub struct OpenObject {
    file: File,
    may_wait: bool,
    pub(crate) bytes_read: u64,
    /// Whether the file system has said that it cannot read without waiting.
    pub(crate) has_refused: bool,
}

impl OpenObject {
    /// For a thread that may block.
    pub(crate) fn open(path: &Path) -> io::Result<OpenObject> {
        Ok(OpenObject { file: File::open(path)?, may_wait: true, bytes_read: 0, has_refused: false })
    }

    /// Opening and reading fail where they would have to wait for the disk.
    pub(crate) fn open_cached(path: &Path) -> io::Result<OpenObject> {
        Ok(OpenObject { file: cached::open(path)?, may_wait: false, bytes_read: 0, has_refused: false })
    }

    pub(crate) fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Reads all of a range.
    pub fn read(&mut self, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        if self.may_wait {
            self.file.read_exact_at(&mut bytes, range.start)?;
        } else {
            let read = cached::read(&self.file, &mut bytes, range.start);
            if read.inspect_err(|error| self.has_refused |= error.kind() == io::ErrorKind::Unsupported)? < bytes.len() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
        }
        self.bytes_read += bytes.len() as u64;
        Ok(bytes.into())
    }
}

#[cfg(target_os = "linux")]
mod cached {
    use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
    use rustix::io::{ReadWriteFlags, preadv2};

    use super::{File, Path, io};

    pub(super) fn open(path: &Path) -> io::Result<File> {
        Ok(openat2(CWD, path, OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK, Mode::empty(), ResolveFlags::CACHED)?.into())
    }

    pub(super) fn read(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        Ok(preadv2(file, &mut [io::IoSliceMut::new(bytes)], offset, ReadWriteFlags::NOWAIT)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod cached {
    use super::{File, Path, io};

    pub(super) fn open(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn read(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
