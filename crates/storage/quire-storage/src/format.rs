//! The format version of a data directory: a number in the plain text file `format`.
//!
//! The format describes the directory's layout, which each node upgrades by itself. The log's content depends on the level, which the group
//! raises together. A version reads every earlier format and rejects later ones. Without the file, the format is 1.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

const FILE: &str = "format";
const NEWEST: u32 = 1;

/// Rejects a data directory of a later format, and writes the format file if there is none.
pub(crate) fn check(data_dir: &Path) -> Result<(), String> {
    let path = data_dir.join(FILE);
    match fs::read_to_string(&path) {
        Ok(text) => match text.trim().parse::<u32>() {
            Ok(format) if format <= NEWEST => Ok(()),
            Ok(format) => Err(format!(
                "its format is {format}, and this version of Quire reads formats up to {NEWEST}: start the version that wrote it, or a later one"
            )),
            Err(_) => Err(format!("{} holds no number", path.display())),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            mark(data_dir, &path).map_err(|error| format!("cannot write {}: {error}", path.display()))
        }
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Writes the file with the data directory's format version, atomically and durably.
fn mark(data_dir: &Path, path: &Path) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    writeln!(file, "{NEWEST}")?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(data_dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_directory_of_a_later_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        check(dir.path()).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), "1\n");
        check(dir.path()).unwrap();
        fs::write(dir.path().join(FILE), "2\n").unwrap();
        let reason = check(dir.path()).unwrap_err();
        assert!(reason.contains("format is 2") && reason.contains("later one"), "{reason}");
        fs::write(dir.path().join(FILE), "what").unwrap();
        assert!(check(dir.path()).is_err());
    }
}
