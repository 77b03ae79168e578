//! The folders of Delta Lake, Iceberg and Hudi tables. They keep the files of deleted and replaced rows, and only their logs tell which
//! files are current. A Delta Lake table's log is read, and the others are refused.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, bail, ensure};

use super::args::LoadArgs;
use super::delta::{Part, Snapshot};
use super::panics::contained;
use super::spool::Extent;

const DELTA_LOG: &str = "_delta_log";
const ICEBERG_LOG: &str = "metadata";
const HUDI_LOG: &str = ".hoodie";
/// The folders in which tables keep their logs.
pub(super) const LOG_FOLDERS: [&str; 3] = [DELTA_LOG, ICEBERG_LOG, HUDI_LOG];
const IGNORE_LOG: &str = "--ignore-log loads the files as they are, with the rows that were deleted or replaced";

/// A table that has the logs of several formats counts as the first of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TableFormat {
    Delta,
    Iceberg,
    Hudi,
}

impl TableFormat {
    pub(super) fn name(self) -> &'static str {
        match self {
            TableFormat::Delta => "Delta Lake",
            TableFormat::Iceberg => "Iceberg",
            TableFormat::Hudi => "Hudi",
        }
    }

    fn refusal(self, table: &str, cause: &str) -> anyhow::Error {
        let reader = match self {
            TableFormat::Delta => "Spark or DuckDB's delta_scan",
            TableFormat::Iceberg => "Spark or DuckDB's iceberg_scan",
            TableFormat::Hudi => "Spark",
        };
        anyhow!(
            "cannot load the {} table {table}: {cause}\nwrite its rows to Parquet with {reader}, and load that; {IGNORE_LOG}",
            self.name()
        )
    }
}

/// If the path is that of a file in a table's log, returns the table's folder, which is empty or ends with a slash, and its format.
pub(super) fn of_log_file(path: &str) -> Option<(&str, TableFormat)> {
    let (folder, name) = path.rsplit_once('/')?;
    let log = folder.rsplit('/').next()?;
    let is_numbered = name.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit());
    let format = match log {
        DELTA_LOG => TableFormat::Delta,
        ICEBERG_LOG if is_numbered && name.contains(".metadata.json") => TableFormat::Iceberg,
        HUDI_LOG => TableFormat::Hudi,
        _ => return None,
    };
    Some((folder.strip_suffix(log)?, format))
}

/// Whether a table format could keep rows in a file of this name.
pub(super) fn is_data_file(path: &str) -> bool {
    [".parquet", ".orc", ".avro"].iter().any(|end| path.ends_with(end))
}

/// The logs that were found around some files, on disk or in a bucket.
pub(super) struct Logs<'a> {
    /// What stands before a path in messages: a bucket's URL, or nothing.
    pub(super) prefix: &'a str,
    /// The paths of the logs' files.
    pub(super) files: Vec<String>,
    pub(super) open: &'a dyn Fn(&str) -> Result<Extent>,
}

impl Logs<'_> {
    /// Returns those of the `files` below the folder `root` that are to be loaded. If the folder is a Delta Lake table, these are its
    /// current files. The log only chooses among `files`, so no path in it can lead elsewhere.
    pub(super) fn select<T>(
        &self,
        root: &str,
        mut files: Vec<T>,
        path_of: impl Fn(&T) -> String,
        args: &LoadArgs,
        notes: &mut Vec<String>,
    ) -> Result<Vec<(T, Option<Part>)>> {
        if args.ignore_log && self.files.iter().any(|file| of_log_file(file) == Some((root, TableFormat::Iceberg))) {
            let log = format!("{root}{ICEBERG_LOG}/");
            files.retain(|file| !path_of(file).starts_with(&log));
        }
        if args.ignore_log || self.tables().get(root) != Some(&TableFormat::Delta) {
            return Ok(files.into_iter().map(|file| (file, None)).collect());
        }
        let table = format!("{}{root}", self.prefix);
        let snapshot = self.snapshot(root)?;
        let mut parts = snapshot.parts(args);
        let count = files.len();
        let mut current = vec![];
        for file in files {
            if let Some(part) = path_of(&file).strip_prefix(root).and_then(|path| parts.remove(path)) {
                current.push((file, Some(part)));
            }
        }
        if let Some(missing) = parts.keys().next() {
            bail!("the Delta Lake table {table} is incomplete: its log names {missing:?}, but the folder has no such file with data");
        }
        ensure!(!current.is_empty(), "the Delta Lake table {table} has no rows; {IGNORE_LOG}");
        notes.push(format!("{table}: version {} of this Delta Lake table has {} of its {count} files", snapshot.version, current.len()));
        Ok(current)
    }

    /// Fails if one of these files lies in a table's folder, unless the table's log shows that the file is current.
    pub(super) fn check(&self, paths: &[String]) -> Result<()> {
        for (root, format) in self.tables() {
            let inside: Vec<&str> = paths.iter().filter_map(|path| path.strip_prefix(root)).filter(|path| is_data_file(path)).collect();
            if inside.is_empty() {
                continue;
            }
            let table = format!("{}{root}", self.prefix);
            if format != TableFormat::Delta {
                return Err(format.refusal(&table, "only its log tells which files are current, and that is not read"));
            }
            let snapshot = self.snapshot(root)?;
            if let Some(old) = inside.iter().find(|path| !snapshot.has_file(path)) {
                bail!("{old:?} is no current file of the Delta Lake table {table}: name that folder instead; {IGNORE_LOG}");
            }
        }
        Ok(())
    }

    /// Returns the format of each table, by its folder.
    fn tables(&self) -> BTreeMap<&str, TableFormat> {
        let mut tables: BTreeMap<&str, TableFormat> = BTreeMap::new();
        for (root, format) in self.files.iter().filter_map(|file| of_log_file(file)) {
            let first = tables.entry(root).or_insert(format);
            *first = format.min(*first);
        }
        tables
    }

    fn snapshot(&self, root: &str) -> Result<Snapshot> {
        let log = format!("{root}{DELTA_LOG}/");
        let names: Vec<&str> = self.files.iter().filter_map(|file| file.strip_prefix(log.as_str())).collect();
        let open = |name: &str| (self.open)(&format!("{log}{name}"));
        let read = contained(|| Snapshot::read(&names, &open));
        read.map_err(|cause| TableFormat::Delta.refusal(&format!("{}{root}", self.prefix), &format!("{cause:#}")))
    }
}
