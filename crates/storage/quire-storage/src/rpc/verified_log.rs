//! A page server's note, beside its cache, of the log whose name it has last found in its object store.
//!
//! The note lets a server that restarts during an outage of the store serve its cached pages. It never permits a write: the same URL may
//! lead to another bucket by now.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quire_kit::task;

/// The file in the cache directory that has the log's name, a space, and the object store's URL.
const FILE: &str = "verified-log";

/// The note of a page server with one object store. A server without a cache directory keeps none.
pub(super) struct VerifiedLog {
    path: Option<PathBuf>,
    url: String,
}

impl VerifiedLog {
    pub(super) fn new(cache_dir: Option<&Path>, url: &str) -> VerifiedLog {
        VerifiedLog { path: cache_dir.map(|dir| dir.join(FILE)), url: url.to_string() }
    }

    /// Returns the log that an earlier run has found at this URL.
    pub(super) fn read(&self) -> Option<String> {
        match std::fs::read_to_string(self.path.as_ref()?) {
            Ok(note) => note.split_once(' ').filter(|(_, url)| *url == self.url).map(|(log, _)| log.to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(%error, file = FILE, "cannot read a file in the cache directory");
                None
            }
        }
    }

    /// Notes that the object store names this log. A note that a crash has cut short names no URL, and counts as none.
    pub(super) async fn write(&self, log: &str) {
        let Some(path) = self.path.clone() else { return };
        let note = format!("{log} {}", self.url);
        let write = move || path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(&path, note));
        if let Err(error) = task::blocking(write).await {
            tracing::warn!(%error, file = FILE, "cannot write a file in the cache directory: the next start needs the object store");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_note_counts_only_for_its_url() {
        let dir = tempfile::tempdir().unwrap();
        let note = |url| VerifiedLog::new(Some(dir.path()), url);
        assert_eq!(note("s3://bucket/a").read(), None);
        note("s3://bucket/a").write("f1").await;
        assert_eq!(note("s3://bucket/a").read().as_deref(), Some("f1"));
        assert_eq!(note("s3://bucket/b").read(), None);
    }
}
