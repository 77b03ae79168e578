//! A file beside the log that records how far the log was durable.
//!
//! After a crash the store takes the first incomplete record as the log's end. That is right for a tail that was never flushed, but wrong
//! for earlier damage: everything after the damage would count as never written, and this node would vote as if it had not acknowledged it.
//! The position file distinguishes the two cases.
//!
//! The file is written at each flush of the log, and is itself flushed at most once a second by its own thread, so a log flush never waits
//! for it. A killed process leaves the position of the last flush; a power failure may leave one that is a second older.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use quire_types::page_checksum;

/// The name of the file that records how far the node's log is durable. It is in the log's directory, so that it moves with the log.
pub(crate) const FILE: &str = "acknowledged";
/// The minimum interval between flushes of the file that records how far the node's log is durable.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// The size of the position file: the sequence number of the store's last durable write, and a checksum. Less than a sector, so a crash
/// leaves the old or the new content.
const BYTES: usize = 16;

fn encode(upto: u64) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..8].copy_from_slice(&upto.to_be_bytes());
    bytes[8..].copy_from_slice(&page_checksum(&upto.to_be_bytes()).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<u64> {
    let upto = u64::from_be_bytes(bytes.get(..8)?.try_into().ok()?);
    (bytes == encode(upto)).then_some(upto)
}

/// Reads the durable position from the log's directory. `None` if the file is damaged or absent, as in a new directory or one of an earlier
/// version.
pub(crate) fn read(dir: &Path) -> io::Result<Option<u64>> {
    let path = dir.join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let upto = decode(&bytes);
    if upto.is_none() {
        tracing::warn!(path = %path.display(), "the note of how far the log had come is damaged; the log is taken as it is");
    }
    Ok(upto)
}

/// The writer of the file that records the sequence number of the key-value store's last durable write.
pub(crate) struct PositionWriter {
    file: File,
    kept: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The key-value store's sequence number that was last written to the durable position file.
    upto: u64,
    /// The key-value store's sequence number that was last flushed to the durable position file, and so survives a power failure.
    durable: u64,
    closed: bool,
}

impl PositionWriter {
    /// Durably creates the file that records how far the log is durable, starting at `upto`, and starts the thread that flushes the file.
    pub(crate) fn begin(dir: &Path, upto: u64) -> io::Result<PositionWriter> {
        let (path, new) = (dir.join(FILE), dir.join(format!("{FILE}.new")));
        let file = OpenOptions::new().create(true).write(true).truncate(true).open(&new)?;
        file.write_all_at(&encode(upto), 0)?;
        file.sync_all()?;
        fs::rename(&new, &path)?;
        File::open(dir)?.sync_all()?;
        let kept = Arc::new(Shared { state: Mutex::new(State { upto, durable: upto, closed: false }), changed: Condvar::new() });
        let (flushed, shared) = (file.try_clone()?, kept.clone());
        std::thread::Builder::new().name("log note".into()).spawn(move || flush(&flushed, &shared))?;
        Ok(PositionWriter { file, kept })
    }

    /// Records that all writes up to `upto` are durable.
    pub(crate) fn advance(&self, upto: u64) -> io::Result<()> {
        let mut state = self.kept.state.lock();
        // Of two flushes at once the later may come first.
        if upto > state.upto {
            self.file.write_all_at(&encode(upto), 0)?;
            if state.upto == state.durable {
                self.kept.changed.notify_one();
            }
            state.upto = upto;
        }
        Ok(())
    }
}

impl Drop for PositionWriter {
    fn drop(&mut self) {
        self.kept.state.lock().closed = true;
        self.kept.changed.notify_one();
    }
}

fn flush(file: &File, kept: &Shared) {
    let mut state = kept.state.lock();
    loop {
        if state.upto == state.durable {
            if state.closed {
                return;
            }
            kept.changed.wait(&mut state);
            continue;
        }
        if !state.closed {
            // Wait for more updates to gather; only closing cuts this short.
            kept.changed.wait_for(&mut state, FLUSH_INTERVAL);
        }
        let upto = state.upto;
        if let Err(error) = MutexGuard::unlocked(&mut state, || file.sync_data()) {
            tracing::warn!(%error, "cannot flush the note of how far the log has come");
        }
        state.durable = upto;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_note_says_what_was_noted_last() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()).unwrap(), None, "a directory of an earlier version");
        let note = PositionWriter::begin(dir.path(), 7).unwrap();
        assert_eq!(read(dir.path()).unwrap(), Some(7));
        note.advance(300).unwrap();
        note.advance(299).unwrap();
        assert_eq!(read(dir.path()).unwrap(), Some(300));
        drop(note);
        let again = PositionWriter::begin(dir.path(), 400).unwrap();
        assert_eq!(read(dir.path()).unwrap(), Some(400));
        drop(again);
    }

    #[test]
    fn a_damaged_note_says_nothing() {
        let dir = tempfile::tempdir().unwrap();
        drop(PositionWriter::begin(dir.path(), 7).unwrap());
        for damaged in [&b""[..], b"1234567", &[1; BYTES]] {
            fs::write(dir.path().join(FILE), damaged).unwrap();
            assert_eq!(read(dir.path()).unwrap(), None);
        }
    }
}
