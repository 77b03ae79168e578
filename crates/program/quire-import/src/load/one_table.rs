//! Stops a load whose files look like several tables, and proposes a command for each.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, bail};

use super::args::LoadArgs;
use super::columns::Columns;
use super::names;
use super::plan::Input;

/// The most commands in the error, and the most files in a command, so that the error fits a screen.
const LISTED_MAX: usize = 20;

/// The files that have the same columns.
struct Group<'a> {
    columns: BTreeSet<usize>,
    files: Vec<&'a str>,
}

/// Fails if each of two files has a column that the other lacks. Files of one table that has gained columns pass.
pub(super) fn check(inputs: &[Input], columns: &Columns, args: &LoadArgs) -> Result<()> {
    let mut by_columns: BTreeMap<BTreeSet<usize>, Vec<&str>> = BTreeMap::new();
    for input in inputs {
        by_columns.entry(input.column_set()).or_default().push(input.source.name.as_str());
    }
    let mut groups: Vec<Group> = by_columns.into_iter().map(|(columns, files)| Group { columns, files }).collect();
    groups.sort_by_key(|group| group.columns.len());
    let own_column = |of: &Group, other: &Group| of.columns.difference(&other.columns).next().copied();
    for pair in groups.windows(2) {
        if let Some(first) = own_column(&pair[0], &pair[1])
            && let Some(second) = own_column(&pair[1], &pair[0])
        {
            bail!(
                "{} has the column {:?} and {} has {:?}, and each lacks the other's: give --one-table to load all files into one \
                 table, or {}",
                pair[0].files[0],
                columns.list[first].name,
                pair[1].files[0],
                columns.list[second].name,
                advice(&groups, args)
            );
        }
    }
    Ok(())
}

fn advice(groups: &[Group], args: &LoadArgs) -> String {
    if groups.iter().flat_map(|group| &group.files).any(|file| file.to_lowercase().contains(".zip/")) {
        return "unpack the archive and load each table's files apart".into();
    }
    let mut lines = vec!["make a table for each, adding your other options:".to_string()];
    let mut tables: Vec<String> = vec![];
    for group in groups.iter().take(LISTED_MAX) {
        let paths = own_folder(group, groups, args).map_or_else(|| group.files.clone(), |folder| vec![folder]);
        if paths.len() > LISTED_MAX {
            lines.push(format!("    # and the {} files that have the columns of {}", paths.len(), paths[0]));
            continue;
        }
        let stem = paths[0].trim_end_matches('/').rsplit('/').next().and_then(|name| name.split('.').next()).unwrap_or_default();
        let table = names::distinct(&names::plain(stem), |name| tables.iter().any(|taken| taken == name));
        let words: Vec<String> = paths.into_iter().map(shell_word).collect();
        lines.push(format!("    quire load {} --table {table}", words.join(" ")));
        tables.push(table);
    }
    if groups.len() > LISTED_MAX {
        lines.push(format!("    # and {} more", groups.len() - LISTED_MAX));
    }
    lines.join("\n")
}

/// Returns the outermost folder that has exactly the group's files. It lies in a folder that the user has named, so it has no others.
fn own_folder<'a>(group: &Group<'a>, groups: &[Group], args: &LoadArgs) -> Option<&'a str> {
    let mut own = None;
    for folder in Path::new(group.files[0]).ancestors().skip(1) {
        let is_inside = |file: &str| Path::new(file).starts_with(folder);
        let count = groups.iter().flat_map(|other| &other.files).filter(|file| is_inside(file)).count();
        let is_named = args.files.iter().any(|argument| folder.starts_with(argument));
        if is_named && count == group.files.len() && group.files.iter().all(|file| is_inside(file)) {
            own = folder.to_str();
        }
    }
    own
}

fn shell_word(path: &str) -> String {
    let is_plain = path.chars().all(|c| c.is_alphanumeric() || "_-./:=".contains(c));
    if is_plain { path.to_string() } else { format!("'{}'", path.replace('\'', r"'\''")) }
}
