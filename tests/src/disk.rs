//! Finds and corrupts the write-ahead log of a stopped storage node.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the newest write-ahead log file in a storage node's data directory.
pub fn newest_log(data_dir: &Path) -> Result<PathBuf> {
    let files = fs::read_dir(data_dir.join("log"))?.collect::<std::io::Result<Vec<_>>>()?;
    let logs = files.into_iter().map(|file| file.path()).filter(|path| path.extension().is_some_and(|e| e == "log"));
    logs.max().context("no write-ahead log")
}

/// Corrupts eight bytes among the acknowledged entries of a storage node's newest write-ahead log. The bytes are near the start: more than
/// the last half of the file may be state that a stopping node has written without an fsync, and that the entries replay.
pub fn damage(data_dir: &Path) -> Result<()> {
    let log = newest_log(data_dir)?;
    let mut bytes = fs::read(&log)?;
    let end = bytes.iter().rposition(|byte| *byte != 0).context("an empty log")?;
    bytes[end / 5..end / 5 + 8].iter_mut().for_each(|byte| *byte ^= 0x5a);
    Ok(fs::write(&log, bytes)?)
}
