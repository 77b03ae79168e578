//! Reads the repository for the checks: its packages, its files and their lines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// One package of the workspace.
pub(crate) struct Package {
    pub(crate) directory: PathBuf,
    pub(crate) uses: BTreeSet<String>,
}

pub(crate) fn root() -> PathBuf {
    let tests = quire_tests::paths::package();
    tests.parent().unwrap_or(&tests).to_path_buf()
}

fn output(command: &mut Command) -> Result<String> {
    let shown = format!("{command:?}");
    let output = command.output().with_context(|| shown.clone())?;
    ensure!(output.status.success(), "{shown}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// The packages of the workspace; dev and build dependencies count like others.
pub(crate) fn packages() -> Result<BTreeMap<String, Package>> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let json = output(Command::new(cargo).args(["metadata", "--format-version", "1", "--offline", "--no-deps"]).current_dir(root()))?;
    let metadata: serde_json::Value = serde_json::from_str(&json)?;
    let mut packages = BTreeMap::new();
    for package in metadata["packages"].as_array().context("no packages")? {
        let name = package["name"].as_str().context("a package without a name")?;
        let manifest = Path::new(package["manifest_path"].as_str().context("a package without a manifest")?);
        let dependencies = package["dependencies"].as_array().context("a package without dependencies")?;
        // The simulation of storage runs the real client.
        let is_simulated = |d: &&serde_json::Value| package["name"] == "quire-storage" && d["name"] == "quire-client" && d["kind"] == "dev";
        let uses = dependencies.iter().filter(|d| !is_simulated(d)).filter_map(|d| d["name"].as_str()).map(str::to_string).collect();
        packages
            .insert(name.to_string(), Package { directory: manifest.parent().context("a manifest has a directory")?.to_path_buf(), uses });
    }
    Ok(packages)
}

/// Returns the path and text of every file that is tracked by git or not ignored. Binary files are left out.
pub(crate) fn files() -> Result<Vec<(String, String)>> {
    let list = output(Command::new("git").args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]).current_dir(root()))?;
    let mut files = Vec::new();
    for path in list.split('\0').filter(|p| !p.is_empty()) {
        // deleted in the work tree, or not text
        if let Ok(text) = std::fs::read_to_string(root().join(path)) {
            files.push((path.to_string(), text));
        }
    }
    ensure!(files.len() > 100, "only {} files: is this the repository?", files.len());
    Ok(files)
}

/// Returns the name of the directory of the package that contains a file.
pub(crate) fn package_of(path: &str) -> &str {
    path.split('/').nth(if path.starts_with("crates/") { 2 } else { 0 }).unwrap_or(path)
}

/// Lines with their numbers, line comments cut off.
pub(crate) fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(i, line)| (i + 1, line.split("//").next().unwrap_or(line)))
}

/// Whether `word` is in `line`, not as a part of a longer word.
pub(crate) fn has_word(line: &str, word: &str) -> bool {
    let inside = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| !inside(line[..at].chars().next_back()) && !inside(line[at + word.len()..].chars().next()))
}

pub(crate) fn none(breaches: &[String]) -> Result<()> {
    ensure!(breaches.is_empty(), "\n{}", breaches.join("\n"));
    Ok(())
}
