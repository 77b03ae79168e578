//! Where the program under test is.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// Returns the path of the binary under test: `QUIRE_BIN`, or else the binary from the same build as this test, such as
/// `target/release/quire` for a test in a folder below `target/release`.
pub(crate) fn quire() -> Result<PathBuf> {
    let path = match std::env::var_os("QUIRE_BIN") {
        Some(path) => PathBuf::from(path),
        None => {
            let test = std::env::current_exe().context("cannot tell where this test is")?;
            let profile = test.ancestors().find(|folder| folder.ends_with("build")).and_then(Path::parent);
            profile.context("this test is not in a target directory")?.join("quire")
        }
    };
    ensure!(path.is_file(), "there is no {}: build it (cargo build --release -p quire) or name another in QUIRE_BIN", path.display());
    Ok(path)
}
