//! Lists the files on disk that a glob matches or a folder holds.

use std::collections::{BTreeSet, HashSet};
use std::fs::{DirEntry, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::args::LoadArgs;
use super::delta::Part;
use super::markers::Filter;
use super::spool::Extent;
use super::table_formats::{self, LOG_FOLDERS, Logs};

/// Returns the data files below a folder, sorted by name.
pub(super) fn below(root: &Path, filter: &mut Filter) -> Result<Vec<PathBuf>> {
    let (mut files, mut folders, mut entered) = (vec![], vec![root.to_path_buf()], HashSet::new());
    while let Some(folder) = folders.pop() {
        let unreadable = || format!("cannot read {}", folder.display());
        ensure!(entered.insert(folder.canonicalize().with_context(unreadable)?), "{} is reached twice, through a link", folder.display());
        for entry in folder.read_dir().and_then(|entries| entries.collect::<Result<Vec<DirEntry>, _>>()).with_context(unreadable)? {
            let (name, path) = (entry.file_name(), entry.path());
            let name = name.to_str().with_context(|| format!("the name of {} is not UTF-8: rename it", path.display()))?;
            if path.is_dir() {
                folders.extend(filter.keeps_folder(name).then_some(path));
            } else if filter.keeps_file(&path.strip_prefix(root)?.to_string_lossy(), size(&path)) {
                files.push(path);
            }
        }
    }
    ensure!(!files.is_empty(), "the folder {} has no file with data", root.display());
    files.sort();
    Ok(files)
}

/// Returns a file's size for the filter. A file that cannot be read does not count as empty, so that opening it reports the cause.
fn size(path: &Path) -> u64 {
    path.metadata().map_or(u64::MAX, |metadata| metadata.len())
}

/// Returns the data files that a glob matches, sorted by name.
pub(super) fn matching(argument: &str, filter: &mut Filter) -> Result<Vec<PathBuf>> {
    let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
    check_listed_names(Path::new(argument), options)?;
    let matches = glob::glob_with(argument, options).with_context(|| format!("{argument} is neither a file nor a glob"))?;
    let (folders, mut paths): (Vec<_>, Vec<_>) = matches.collect::<Result<Vec<_>, _>>()?.into_iter().partition(|path| path.is_dir());
    // Spark writes a table as a folder such as `sales.parquet` or `year=2024`.
    let entered: HashSet<&Path> = paths.iter().flat_map(|path| path.ancestors()).collect();
    for folder in folders.iter().filter(|folder| !entered.contains(folder.as_path())) {
        let is_named_as_data = folder.file_name().is_some_and(|name| name.to_string_lossy().contains(['.', '=']));
        ensure!(
            !is_named_as_data || folder.read_dir()?.next().is_none(),
            "{argument} matches the folder {}, but none of its files: use ** to match files in folders, or a glob without this folder",
            folder.display()
        );
    }
    ensure!(!paths.is_empty(), "no file matches {argument}");
    // A pipe has no size, but may have data.
    paths.retain(|path| filter.keeps_file(&path.to_string_lossy(), if path.is_file() { size(path) } else { u64::MAX }));
    ensure!(!paths.is_empty(), "{argument} matches no file with data");
    Ok(paths)
}

/// Fails if a folder that the glob lists contains a name that is not UTF-8. The `glob` crate panics on such a name, and cannot match it.
fn check_listed_names(pattern: &Path, options: glob::MatchOptions) -> Result<()> {
    let mut parent = PathBuf::from(".");
    for part in pattern {
        let text = part.to_string_lossy();
        // The glob itself reports a wrong pattern, and a folder that cannot be read.
        if text.contains(['*', '?', '[']) {
            let mut folders: Vec<PathBuf> = glob::glob_with(&parent.to_string_lossy(), options).into_iter().flatten().flatten().collect();
            while let Some(folder) = folders.pop() {
                for entry in folder.read_dir().into_iter().flatten().flatten() {
                    let (name, path) = (entry.file_name(), entry.path());
                    let name = name.to_str().with_context(|| format!("the name of {} is not UTF-8: rename it", path.display()))?;
                    if text == "**" && !name.starts_with('.') && entry.file_type()?.is_dir() {
                        folders.push(path);
                    }
                }
            }
        }
        parent.push(part);
    }
    Ok(())
}

/// Returns those of an argument's `files` that are to be loaded: all, unless the argument is the folder of a table with a log.
pub(super) fn current(
    argument: &Path,
    files: Vec<PathBuf>,
    args: &LoadArgs,
    notes: &mut Vec<String>,
) -> Result<Vec<(PathBuf, Option<Part>)>> {
    let logs = Logs { prefix: "", files: log_files(argument)?, open: &open };
    let root = argument.join("").display().to_string();
    let current = logs.select(&root, files, |file: &PathBuf| file.display().to_string(), args, notes)?;
    for (file, _) in current.iter().filter(|(_, part)| part.is_some()) {
        let real = file.canonicalize().with_context(|| format!("cannot read {}", file.display()))?;
        ensure!(
            real.starts_with(argument.canonicalize()?),
            "the log of {root} names {}, which a link leads out of that folder: copy the folder with cp -rL if you trust it",
            file.display()
        );
    }
    Ok(current)
}

/// Fails if one of these files, which no log has chosen, may have a table's deleted or replaced rows. A file that is named alone passes.
pub(super) fn check_tables(files: &[&Path], args: &LoadArgs) -> Result<()> {
    if args.ignore_log || matches!(&args.files[..], [only] if Path::new(only).is_file()) {
        return Ok(());
    }
    let mut paths = vec![];
    let mut folders = BTreeSet::new();
    for file in files.iter().filter(|file| table_formats::is_data_file(&file.to_string_lossy())) {
        let real = file.canonicalize()?;
        folders.extend(real.ancestors().skip(1).map(Path::to_path_buf));
        paths.push(real.display().to_string());
    }
    let mut logs = Logs { prefix: "", files: vec![], open: &open };
    for folder in &folders {
        logs.files.extend(log_files(folder)?);
    }
    logs.check(&paths)
}

/// Lists the folders in which a table at `root` would keep its log, each with a slash at its end, and their files.
fn log_files(root: &Path) -> Result<Vec<String>> {
    let mut paths = vec![];
    for folder in LOG_FOLDERS.iter().map(|name| root.join(name)).filter(|folder| folder.is_dir()) {
        // A log that cannot be listed is still found, and then refused.
        paths.push(format!("{}/", folder.display()));
        for entry in folder.read_dir().into_iter().flatten() {
            paths.push(entry.with_context(|| format!("cannot read {}", folder.display()))?.path().display().to_string());
        }
    }
    Ok(paths)
}

fn open(path: &str) -> Result<Extent> {
    // Opening a pipe would wait for its writer.
    ensure!(Path::new(path).is_file(), "it is no plain file");
    Extent::whole(File::open(path)?)
}
