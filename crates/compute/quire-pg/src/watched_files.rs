//! Certificates, passwords and rules that are read again when their files change.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use ring::digest::{Context, SHA256};

/// The size at which a certificate, password or HBA file is rejected as too large. It exceeds the whole CA bundle of an operating system.
const FILE_BYTES_MAX: u64 = 4 << 20;

type Contents = Vec<Vec<u8>>;

/// A value built from files and rebuilt when they change. A reader keeps the version that it obtained.
pub(crate) struct WatchedFiles<T> {
    files: Vec<PathBuf>,
    make: Box<dyn Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync>,
    current: RwLock<Arc<T>>,
    /// The hash of the files at the last check, or the error from reading them. Only a hash is kept, because the files hold secrets.
    seen: Mutex<Result<Vec<u8>, String>>,
}

impl<T> WatchedFiles<T> {
    pub(crate) fn open(
        files: Vec<PathBuf>,
        make: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<WatchedFiles<T>, String> {
        let contents = read(&files)?;
        let current = make(&contents).map_err(|error| format!("{}: {error}", names(&files)))?;
        Ok(WatchedFiles { files, make: Box::new(make), current: RwLock::new(Arc::new(current)), seen: Mutex::new(Ok(hash(&contents))) })
    }

    pub(crate) fn current(&self) -> Arc<T> {
        self.current.read().clone()
    }

    /// Rereads the files and rebuilds the value if they changed. If the new contents are invalid, the previous value stays.
    pub(crate) fn look(&self) {
        let contents = read(&self.files);
        let found = contents.as_ref().map(|contents| hash(contents)).map_err(Clone::clone);
        let mut seen = self.seen.lock();
        if *seen == found {
            return;
        }
        *seen = found;
        match contents.and_then(|contents| (self.make)(&contents)) {
            Ok(made) => {
                *self.current.write() = Arc::new(made);
                tracing::info!(files = names(&self.files), "changed files are in force");
            }
            Err(error) => {
                tracing::warn!(files = names(&self.files), error, "changed files are no good: what they said before stays in force")
            }
        }
    }
}

fn read(files: &[PathBuf]) -> Result<Contents, String> {
    let read = |file: &PathBuf| {
        let mut contents = vec![];
        let read = File::open(file).and_then(|opened| opened.take(FILE_BYTES_MAX).read_to_end(&mut contents));
        match read {
            Ok(length) if length as u64 == FILE_BYTES_MAX => Err(format!("{} is too large", file.display())),
            Ok(_) => Ok(contents),
            Err(error) => Err(format!("cannot read {}: {error}", file.display())),
        }
    };
    files.iter().map(read).collect()
}

fn hash(contents: &[Vec<u8>]) -> Vec<u8> {
    let mut hash = Context::new(&SHA256);
    for file in contents {
        hash.update(&file.len().to_le_bytes());
        hash.update(file);
    }
    hash.finish().as_ref().to_vec()
}

fn names(files: &[PathBuf]) -> String {
    files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::WatchedFiles;

    #[test]
    fn a_change_that_is_no_good_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("number");
        let number = |contents: &[Vec<u8>]| String::from_utf8_lossy(&contents[0]).parse::<u32>().map_err(|e| e.to_string());
        assert!(WatchedFiles::open(vec![file.clone()], number).is_err(), "there is no file");
        std::fs::write(&file, "no number").unwrap();
        assert!(WatchedFiles::open(vec![file.clone()], number).is_err());
        std::fs::write(&file, "1").unwrap();
        let watched = WatchedFiles::open(vec![file.clone()], number).unwrap();
        let taken = watched.current();
        for (text, expected) in [(Some("1"), 1), (Some("2"), 2), (Some("two"), 2), (None, 2), (Some("3"), 3)] {
            match text {
                Some(text) => std::fs::write(&file, text).unwrap(),
                None => std::fs::remove_file(&file).unwrap(),
            }
            watched.look();
            assert_eq!(*watched.current(), expected, "{text:?}");
        }
        assert_eq!(*taken, 1);
    }
}
