//! A location in a local folder. All calls block.
//!
//! A path is opened one component at a time, each relative to the folder before it and without following a link. So a link that appears
//! at any moment ends the request, and there is no check that a later open could outrun.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use quire_types::{FileError, FileInfo};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;

use super::pattern::{Pattern, Progress, check_size};
use super::place::as_prefix;

/// The most levels of folders that a listing descends. Each keeps two files open.
const DEPTH_MAX: usize = 64;
/// How a folder is opened on the way to another. On Linux that needs no permission to list it.
#[cfg(target_os = "linux")]
const PASSING: OFlags = OFlags::PATH;
#[cfg(not(target_os = "linux"))]
const PASSING: OFlags = OFlags::RDONLY;

/// A location's folder. It is opened anew for each request, so that it may be replaced or mounted while the node runs.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    /// The canonical path, without the first slash.
    pub(super) root: String,
}

impl Folder {
    pub(super) fn list(&self, pattern: &Pattern) -> Result<Vec<FileInfo>, FileError> {
        match self.find(pattern) {
            Err(FileError::Missing(_)) => Ok(vec![]),
            found => found,
        }
    }

    fn find(&self, pattern: &Pattern) -> Result<Vec<FileInfo>, FileError> {
        let base = pattern.base.as_str();
        if pattern.may_be_file() {
            let (parent, name) = split(base);
            let stat = status(&self.open(parent)?, name).map_err(|error| failure(base, error))?;
            if kind(&stat) != FileType::Directory {
                check_regular(base, &stat)?;
                return Ok(vec![info(base.to_string(), &stat)]);
            }
        }
        let mut walk = Walk { pattern, files: vec![], seen: 0 };
        walk.visit(&self.open(base)?, &as_prefix(base), &pattern.start(), 0)?;
        Ok(walk.files)
    }

    /// Reads a range of the version `etag` of a file, or of any version if that is empty. Returns `None` if that version is gone.
    pub(super) fn read(&self, path: &str, etag: &str, range: Range<u64>) -> Result<Option<Bytes>, FileError> {
        let file = match self.open_file(path) {
            Err(FileError::Missing(_)) => return Ok(None),
            opened => opened?,
        };
        let mut bytes = vec![0; (range.end - range.start) as usize];
        match file.read_exact_at(&mut bytes, range.start) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read.map_err(|error| failure(path, error))?,
        }
        // The version is compared after the read, because a file may be written in place.
        let stat = rustix::fs::fstat(&file).map_err(|error| failure(path, error))?;
        Ok((etag.is_empty() || etag == etag_of(&stat)).then(|| Bytes::from(bytes)))
    }

    fn open_file(&self, path: &str) -> Result<File, FileError> {
        let failed = |error: Errno| failure(path, error);
        let (parent, name) = split(path);
        let folder = self.open(parent)?;
        // Opening a device may have effects. If one takes the file's place after this check, the open at least does not wait.
        check_regular(path, &status(&folder, name).map_err(failed)?)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match rustix::fs::openat(&folder, name, flags, Mode::empty()) {
            Err(Errno::LOOP) => return Err(link(path)),
            opened => opened.map_err(failed)?,
        };
        check_regular(path, &rustix::fs::fstat(&file).map_err(failed)?)?;
        Ok(File::from(file))
    }

    /// Begins a new file under a hidden name, and makes the folders that it lacks.
    pub(super) fn begin(&self, path: &str) -> Result<Draft, FileError> {
        let failed = |error: Errno| failure(path, error);
        let (parent, name) = split(path);
        let mut folder = self.open("")?;
        for component in parent.split_terminator('/') {
            match rustix::fs::mkdirat(&folder, component, Mode::from_raw_mode(0o777)) {
                Ok(()) => sync(&folder).map_err(failed)?,
                Err(Errno::EXIST) => {}
                Err(error) => return Err(failed(error)),
            }
            folder = match enter(&folder, component, path) {
                Err(FileError::Missing(_)) => return Err(FileError::Exists(format!("{component:?} in path {path:?} is no folder"))),
                entered => entered?,
            };
        }
        match status(&folder, name) {
            Ok(stat) if kind(&stat) == FileType::Symlink => return Err(link(path)),
            Ok(_) => return Err(failed(Errno::EXIST)),
            Err(Errno::NOENT) => {}
            Err(error) => return Err(failed(error)),
        }
        let hidden_name = format!(".quire-{:032x}", quire_kit::random::u128());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&folder, hidden_name.as_str(), flags, Mode::from_raw_mode(0o666)).map_err(failed)?;
        Ok(Draft { folder, hidden_name, path: path.to_string(), file: File::from(file) })
    }

    /// Opens a folder of the location. The way to the location has had no link since the start, and must have none now.
    fn open(&self, path: &str) -> Result<OwnedFd, FileError> {
        let top = rustix::fs::open("/", PASSING | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        let mut folder = top.map_err(|error| failure("/", error))?;
        for component in self.root.split_terminator('/') {
            folder = match enter(&folder, component, &self.root) {
                // An empty listing would pass for a table without rows.
                Err(FileError::Missing(_)) => return Err(FileError::Unavailable(format!("the location's folder /{} is gone", self.root))),
                entered => entered?,
            };
        }
        for component in path.split_terminator('/') {
            folder = enter(&folder, component, path)?;
        }
        Ok(folder)
    }
}

/// A file that is being written. Its hidden name is removed when this is dropped.
pub(super) struct Draft {
    folder: OwnedFd,
    hidden_name: String,
    path: String,
    file: File,
}

impl Draft {
    pub(super) fn write(&self, bytes: &[u8]) -> Result<(), FileError> {
        (&self.file).write_all(bytes).map_err(|error| failure(&self.path, error))
    }

    /// Gives the file its name, durably, unless something else has that name.
    pub(super) fn publish(&self) -> Result<(), FileError> {
        let failed = |error: Errno| failure(&self.path, error);
        rustix::fs::fsync(&self.file).map_err(failed)?;
        rustix::fs::linkat(&self.folder, self.hidden_name.as_str(), &self.folder, split(&self.path).1, AtFlags::empty()).map_err(failed)?;
        sync(&self.folder).map_err(failed)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if let Err(error) = rustix::fs::unlinkat(&self.folder, self.hidden_name.as_str(), AtFlags::empty()) {
            tracing::warn!(%error, name = self.hidden_name, beside = self.path, "cannot remove a temporary file of the lake");
        }
    }
}

/// A listing under way.
struct Walk<'a> {
    pattern: &'a Pattern,
    files: Vec<FileInfo>,
    seen: usize,
}

impl Walk<'_> {
    /// Adds the matches in and below a folder, whose path is `prefix`.
    fn visit(&mut self, folder: &OwnedFd, prefix: &str, progress: &Progress, depth: usize) -> Result<(), FileError> {
        if depth > DEPTH_MAX {
            return Err(FileError::TooMany(format!("folder {prefix:?} is more than {DEPTH_MAX} levels deep")));
        }
        let failed = |error: Errno| failure(prefix, error);
        for entry in Dir::new(readable(folder).map_err(failed)?).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy();
            if name == "." || name == ".." {
                continue;
            }
            self.seen += 1;
            check_size(self.seen, self.files.len())?;
            let Some(inner) = self.pattern.enter(progress, &name) else { continue };
            let path = format!("{prefix}{name}");
            let is_match = self.pattern.takes(progress, &name);
            let stat = match rustix::fs::statat(folder, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => continue,
                found => found.map_err(|error| failure(&path, error))?,
            };
            if !is_match && kind(&stat) != FileType::Directory {
                continue;
            }
            if entry.file_name().to_str().is_err() {
                return Err(FileError::Invalid(format!("the name of {path:?} is not UTF-8")));
            }
            match kind(&stat) {
                FileType::RegularFile => self.files.push(info(path, &stat)),
                FileType::Directory => {
                    match enter(folder, &name, &path).and_then(|below| self.visit(&below, &format!("{path}/"), &inner, depth + 1)) {
                        // The folder was removed meanwhile.
                        Err(FileError::Missing(_)) => {}
                        visited => visited?,
                    }
                }
                // Nobody takes a hidden name for data. Any other match that is left out would be missing rows.
                _ if name.starts_with(['.', '_']) => {}
                _ => check_regular(&path, &stat)?,
            }
        }
        check_size(self.seen, self.files.len())
    }
}

/// Splits a path into its folder and its name.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Opens the folder `name` in another, on the way to `path`.
fn enter(folder: &OwnedFd, name: &str, path: &str) -> Result<OwnedFd, FileError> {
    match rustix::fs::openat(folder, name, PASSING | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Err(_) if status(folder, name).is_ok_and(|stat| kind(&stat) == FileType::Symlink) => Err(link(path)),
        opened => opened.map_err(|error| failure(path, error)),
    }
}

fn readable(folder: &OwnedFd) -> Result<OwnedFd, Errno> {
    rustix::fs::openat(folder, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
}

fn sync(folder: &OwnedFd) -> Result<(), Errno> {
    rustix::fs::fsync(readable(folder)?)
}

fn status(folder: &OwnedFd, name: &str) -> Result<Stat, Errno> {
    rustix::fs::statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)
}

fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

fn check_regular(path: &str, stat: &Stat) -> Result<(), FileError> {
    match kind(stat) {
        FileType::RegularFile => Ok(()),
        FileType::Symlink => Err(link(path)),
        _ => Err(FileError::Forbidden(format!("{path:?} is not a regular file"))),
    }
}

fn etag_of(stat: &Stat) -> String {
    format!("{:x}-{:x}-{:x}.{:x}", stat.st_ino, stat.st_size, stat.st_mtime, stat.st_mtime_nsec)
}

fn info(path: String, stat: &Stat) -> FileInfo {
    let micros = i128::from(stat.st_mtime) * 1_000_000 + i128::from(stat.st_mtime_nsec) / 1000;
    FileInfo { path, bytes: stat.st_size.unsigned_abs(), etag: etag_of(stat), modified_micros: i64::try_from(micros).unwrap_or_default() }
}

fn link(path: &str) -> FileError {
    FileError::Forbidden(format!("path {path:?} has a symbolic link, which may lead outside the location"))
}

fn failure(path: &str, error: impl Into<io::Error>) -> FileError {
    let error: io::Error = error.into();
    let message = format!("cannot access {path:?}: {error}");
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => FileError::Missing(message),
        io::ErrorKind::AlreadyExists => FileError::Exists(format!("file {path:?} already exists")),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => FileError::Forbidden(message),
        io::ErrorKind::InvalidFilename | io::ErrorKind::InvalidInput => FileError::Invalid(message),
        _ => FileError::Unavailable(message),
    }
}
