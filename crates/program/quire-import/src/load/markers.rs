//! Decides which files of a folder, an archive or a glob are not data, such as the `_SUCCESS` that Spark writes beside its output.

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::args::LoadArgs;
use super::numbers::are_digits;
use super::table_formats::{self, TableFormat};

/// The most names that the note lists.
const LISTED_MAX: usize = 5;
const MARKERS: &[&str] =
    &["_SUCCESS", "_metadata", "_common_metadata", "_temporary", "_spark_metadata", "_delta_log", "_change_data", "__MACOSX", ".DS_Store"];

/// Whether a well-known program writes files or folders of this name beside its data.
pub(super) fn is_marker(name: &str) -> bool {
    MARKERS.contains(&name)
        || name.starts_with("._")
        || ["_started_", "_committed_", "_committed_vacuum"].iter().any(|start| name.strip_prefix(*start).is_some_and(are_digits))
        || [".crc", "_$folder$"].iter().any(|end| name.ends_with(end))
}

/// Filters the files of one argument, and remembers what the user must be told of.
#[derive(Default)]
pub(super) struct Filter<'a> {
    /// The glob that matched the files, or nothing for a folder.
    glob: &'a str,
    left_out: BTreeSet<String>,
    /// The format of a table whose log is among the files.
    table: Option<TableFormat>,
}

impl<'a> Filter<'a> {
    pub(super) fn for_glob(glob: &'a str) -> Filter<'a> {
        Filter { glob, ..Filter::default() }
    }

    /// Whether a file is data. `path` is relative to the folder, or is the whole path that the glob matched.
    pub(super) fn keeps_file(&mut self, path: &str, bytes: u64) -> bool {
        self.table = self.table.or(table_formats::of_log_file(path).map(|(_, format)| format));
        let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
        if !folders.split('/').all(|folder| self.keeps_folder(folder)) || is_marker(name) {
            return false;
        }
        let is_data = self.is_selective() || bytes > 0 && (!name.starts_with(['_', '.']) || self.spells_prefix_of(name));
        if !is_data {
            self.left_out.insert(path.into());
        }
        is_data
    }

    /// Whether a folder of this name may hold data.
    pub(super) fn keeps_folder(&mut self, name: &str) -> bool {
        if name == "." || name == ".." || self.glob.split('/').any(|part| part == name) {
            return true;
        }
        let is_hidden = name.starts_with('.') || name.starts_with('_') && !name.contains('=');
        let is_data = !is_hidden || self.is_selective() || self.spells_prefix_of(name);
        if !is_data && !is_marker(name) {
            self.left_out.insert(format!("{name}/"));
        }
        is_data && !is_marker(name)
    }

    /// Whether the glob says how the names end, as `*.csv` does. Such a glob asks for `_2024.csv` too.
    fn is_selective(&self) -> bool {
        !self.glob.is_empty() && !self.glob.ends_with('*')
    }

    /// Whether the glob asks for names like this one by their first character, as `_part*` does.
    fn spells_prefix_of(&self, name: &str) -> bool {
        let start = |part: &'a str| part.split_once(['*', '?', '[']).map(|(start, _)| start);
        self.glob.split('/').filter_map(start).any(|start| !start.is_empty() && name.starts_with(start))
    }

    /// Fails if the files, which are the members of an archive, have a table's log among them.
    pub(super) fn check_archive(&self, args: &LoadArgs) -> Result<()> {
        match self.table {
            Some(format) if !args.ignore_log => {
                bail!("the archive has the log of a table in the format {}: unpack it, and name the table's folder", format.name())
            }
            _ => Ok(()),
        }
    }

    /// Adds the note on what was left out of `argument`.
    pub(super) fn report(self, argument: &str, notes: &mut Vec<String>) {
        if self.left_out.is_empty() {
            return;
        }
        let mut names: Vec<String> = self.left_out.iter().take(LISTED_MAX).map(|name| format!("{name:?}")).collect();
        if self.left_out.len() > LISTED_MAX {
            names.push(format!("and {} more", self.left_out.len() - LISTED_MAX));
        }
        notes.push(format!("{argument}: left out, because they are empty or their names begin with _ or a dot: {}", names.join(", ")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(glob: &str, paths: &str) -> (String, usize) {
        let mut filter = Filter::for_glob(glob);
        let kept: Vec<&str> = paths.split(' ').filter(|path| filter.keeps_file(path, 1)).collect();
        (kept.join(" "), filter.left_out.len())
    }

    #[test]
    fn only_unknown_names_are_reported() {
        assert_eq!(kept("", "_SUCCESS .a.crc a _k=1/b k=1_$folder$ _temporary/0/c __MACOSX/._a"), ("a _k=1/b".into(), 0));
        assert_eq!(kept("", "a _b .git/c .git/d"), ("a".into(), 2));
        assert_eq!(kept("", "a _started_12 _committed_12 _started_jobs.csv"), ("a".into(), 1));
    }

    #[test]
    fn a_glob_gets_the_names_that_it_spells() {
        assert_eq!(kept("../_in/*", "../_in/a ../_in/_b ../_in/_SUCCESS"), ("../_in/a".into(), 1));
        assert_eq!(kept("**/*.csv", "_a.csv _old/b.csv _temporary/c.csv"), ("_a.csv _old/b.csv".into(), 0));
        assert_eq!(kept("_*", "_a _SUCCESS"), ("_a".into(), 0));
    }
}
