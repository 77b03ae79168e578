//! Folders of files as Spark, DuckDB and pandas write them: which files have data, and the values in their `key=value` folders.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use quire_error::{SqlError, sqlstate};
use quire_files::partition_keys;
use quire_types::{ColumnDef, Datum, FileInfo, ForeignTable};

use crate::Lake;
use crate::columns::position_by_name;
use crate::errors::{damaged, file_error};
use crate::listing::{ColumnMatch, DataFile, Listing, constant};

impl Lake {
    /// Lists the files that a path or glob matches, without hidden ones. Refuses the folder of a Delta, Hudi or Iceberg table, whose files
    /// include deleted rows.
    pub async fn data_files(&self, location: &str, pattern: &str) -> Result<Vec<FileInfo>, SqlError> {
        let mut files = self.client.list_files(location, pattern).await.map_err(file_error)?;
        files.iter().try_for_each(|file| check_plain_folder(found_part(&file.path, pattern), pattern))?;
        files.retain(|file| !is_hidden(found_part(&file.path, pattern), file.bytes));
        Ok(files)
    }
}

/// Returns the end of a file's path that the pattern does not spell out. A user who names a hidden folder means it.
fn found_part<'a>(path: &'a str, pattern: &str) -> &'a str {
    let mut rest = path;
    for named in pattern.split('/').filter(|name| !matches!(*name, "" | ".")) {
        match rest.split_once('/').unwrap_or((rest, "")) {
            (name, below) if name == named => rest = below,
            _ => break,
        }
    }
    rest
}

/// Whether a path is a writer's marker, checksum or unfinished work, or the empty object that stands for a folder.
fn is_hidden(path: &str, bytes: u64) -> bool {
    let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
    let is_hidden_folder = |folder: &str| folder.starts_with('.') || folder.starts_with('_') && !folder.contains('=');
    let is_marker = bytes == 0 && !path.is_empty() && !name.contains('.');
    folders.split('/').any(is_hidden_folder) || name.starts_with(['.', '_']) || is_marker
}

fn check_plain_folder(path: &str, pattern: &str) -> Result<(), SqlError> {
    let has_folder = |name: &str| path.split('/').rev().skip(1).any(|folder| folder == name);
    let (kind, hint) = if has_folder("_delta_log") {
        ("a Delta", "quire load reads a Delta table.")
    } else if has_folder(".hoodie") {
        ("a Hudi", "Write the table's rows as Parquet files or as an Iceberg table.")
    } else if has_folder("metadata") && path.ends_with(".metadata.json") {
        ("an Iceberg", "Create a foreign table with the option format 'iceberg'.")
    } else {
        return Ok(());
    };
    let message = format!("\"{pattern}\" contains {kind} table, whose files may have rows that were deleted");
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(hint))
}

/// Describes the files of a Parquet folder for a table. A folder's key gives the value of the table's column of that name.
pub(crate) fn folder_listing(files: Vec<FileInfo>, foreign: &ForeignTable, columns: &[ColumnDef]) -> Result<Listing, SqlError> {
    let name_in_files =
        |column: &ColumnDef| foreign.columns.get(&column.id).and_then(|own| own.name.clone()).unwrap_or(column.name.clone());
    let names: Vec<String> = columns.iter().map(name_in_files).collect();
    let mut converted: HashMap<(usize, String), Option<Datum>> = HashMap::new();
    let mut listed = Vec::with_capacity(files.len());
    for file in files {
        let keys = partition_keys(&file.path);
        let mut constants = vec![];
        for (column, name) in names.iter().enumerate().filter(|_| !keys.is_empty()) {
            let Some(at) = position_by_name(keys.iter().map(|(key, _)| key.as_str()), name) else { continue };
            let (key, value) = &keys[at];
            let datum = match value.clone().map(|value| converted.entry((column, value))) {
                None => None,
                Some(Entry::Occupied(known)) => known.get().clone(),
                Some(Entry::Vacant(new)) => {
                    let datum = constant(&new.key().1, &columns[column]);
                    new.insert(datum.map_err(|error| damaged(&file.path, format!("its folder of \"{key}\": {}", error.message)))?).clone()
                }
            };
            constants.push((column, datum));
        }
        listed.push(DataFile { file, rows: None, constants, bounds: vec![], deletes: vec![] });
    }
    let foreign_id = |column: &ColumnDef| foreign.columns.get(&column.id).and_then(|own| own.field_id);
    let matched = |(column, name): (&ColumnDef, String)| ColumnMatch { field_id: foreign_id(column), names: vec![name], default: None };
    Ok(Listing { files: listed, columns: columns.iter().zip(names).map(matched).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_pattern_does_not_name_can_be_hidden() {
        let check = |path: &str, pattern: &str, bytes: u64, expected: bool| {
            assert_eq!(is_hidden(found_part(path, pattern), bytes), expected, "{path} by {pattern}");
        };
        check("t/a.parquet", "t/", 9, false);
        check("t/_SUCCESS", "t", 0, true);
        check("t/.a.parquet.crc", "t/*", 9, true);
        check("t/_temporary/0/a.parquet", "t/", 9, true);
        check("t/_day=1/a.parquet", "t/", 9, false);
        check("_in/a.parquet", "_in/*.parquet", 9, false);
        check("t/_a", "t/_a", 0, false);
        check("t/day=1_$folder$", "t", 0, true);
        check("t/cut.parquet", "t", 0, false);
    }

    #[test]
    fn the_folder_of_a_table_format_is_refused() {
        for path in ["_delta_log/0.json", "x/metadata/00001-a.metadata.json", ".hoodie/hoodie.properties"] {
            assert_eq!(check_plain_folder(path, "t").map_err(|error| error.code), Err(sqlstate::FEATURE_NOT_SUPPORTED), "{path}");
        }
        assert!(check_plain_folder("metadata/a.parquet", "t").is_ok());
    }
}
