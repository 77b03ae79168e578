//! What becomes of a storage node's disk while the node does not run.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The write-ahead log that was written to last, in a data directory.
pub fn newest_log(data_dir: &Path) -> Result<PathBuf> {
    let files = fs::read_dir(data_dir.join("log"))?.collect::<std::io::Result<Vec<_>>>()?;
    let logs = files.into_iter().map(|file| file.path()).filter(|path| path.extension().is_some_and(|e| e == "log"));
    logs.max().context("no write-ahead log")
}

/// Changes eight bytes among its acknowledged entries. More than its last half may be state that a stopping node has written without an
/// fsync, and that the entries replay.
pub fn damage(data_dir: &Path) -> Result<()> {
    let log = newest_log(data_dir)?;
    let mut bytes = fs::read(&log)?;
    let end = bytes.iter().rposition(|byte| *byte != 0).context("an empty log")?;
    bytes[end / 5..end / 5 + 8].iter_mut().for_each(|byte| *byte ^= 0x5a);
    Ok(fs::write(&log, bytes)?)
}
