//! What is left on a disk when its process is killed, and what may have become of it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quire_kit::random;
use quire_storage::simulation::durable_position_file;

/// Damage to the disk of a stopped node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    /// The last write is incomplete, and is not a valid record.
    Torn,
    /// Simulated disk damage in which some bytes of the log are corrupted.
    Changed,
    /// The disk is replaced by an empty one.
    Lost,
}

/// Creates a directory for simulated disks, in memory if the machine has a place for that.
pub(super) fn place() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }.unwrap()
}

/// Copies a process's files as they are at this moment, without the writes that are only in its memory.
pub(super) fn copy(from: &Path, to: &Path) {
    loop {
        // RocksDB has threads of its own that change files, and what is in them does not depend on when.
        let before = files(from);
        fs::create_dir_all(to).unwrap();
        if before.is_some() && copy_all(from, to).is_ok() && files(from) == before {
            return;
        }
        fs::remove_dir_all(to).unwrap();
    }
}

fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&to)?;
            copy_all(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

/// Lists all files with their lengths; `None` if one disappears meanwhile.
fn files(dir: &Path) -> Option<BTreeMap<PathBuf, u64>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).ok()? {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?))).ok()?;
        if metadata.is_dir() {
            files.extend(self::files(&path)?);
        } else {
            files.insert(path, metadata.len());
        }
    }
    Some(files)
}

/// Deletes the file that records how far a node's log is durable.
pub(super) fn forget_note(data_dir: &Path) {
    let note = durable_position_file(data_dir);
    if note.exists() {
        fs::remove_file(note).unwrap();
    }
}

impl Damage {
    /// Applies the damage to a data directory.
    pub(super) fn to(self, data_dir: &Path) {
        match self {
            Damage::Lost => fs::remove_dir_all(data_dir).unwrap(),
            Damage::Torn => change(data_dir, |bytes| {
                let mut torn = vec![0; 1 + random::below(100) as usize];
                random::fill(&mut torn);
                bytes.extend(torn);
            }),
            Damage::Changed => change(data_dir, |bytes| {
                let at = random::below(bytes.len().max(1) as u64) as usize;
                bytes.iter_mut().skip(at).take(8).for_each(|byte| *byte ^= 0x11);
            }),
        }
    }
}

/// Modifies the last written log file, given its bytes up to the last nonzero one.
fn change(data_dir: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let Some(path) = write_ahead_log(data_dir) else { return };
    let mut bytes = fs::read(&path).unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn write_ahead_log(data_dir: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(data_dir.join("log")).ok()?.map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|e| e == "log")).max()
}
