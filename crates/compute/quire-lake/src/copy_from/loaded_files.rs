//! The option SKIP_LOADED: an ordinary table has a row for each file that has been loaded.
//!
//! The session runs this module's statements in the transaction of the COPY, with the user's privileges. It first reads the table, so that
//! a COPY without a new file writes nothing. It then inserts the new files' rows before it reads any file, and loads only those that it
//! could insert. The primary key lets only one transaction commit the row of a file, whatever happens to its locks or its node.

use std::collections::{HashMap, HashSet};

use arrow::array::RecordBatch;
use quire_error::{SqlError, quoted, sqlstate};
use quire_types::{Catalog, FileInfo, RightsTarget, RoleId, SqlType, TableDef};
use quire_values::{RowValue, cut_name};

use super::CopySource;

/// The most changed files that get a warning of their own.
const WARNINGS_MAX: usize = 10;
/// The columns that COPY reads and writes. The first is the primary key.
const COLUMNS: [(&str, SqlType); 3] = [("url", SqlType::Text), ("etag", SqlType::Text), ("bytes", SqlType::Int8)];

/// A statement that COPY runs for itself, with the type and value of each parameter.
pub struct OwnStatement {
    pub sql: String,
    pub parameters: Vec<(SqlType, RowValue)>,
}

/// Compares the files of a COPY with the table of loaded files.
pub struct LoadedFiles {
    /// The table's qualified name, as it stands in a statement.
    table: String,
    /// The URL of the files' location.
    url: String,
    /// The ETag of each file that is not known to be loaded, by its path.
    new: HashMap<String, String>,
    /// The URLs of the loaded files that have another ETag now.
    changed: Vec<String>,
}

impl LoadedFiles {
    /// Returns the name that the table of loaded files has unless the option gives one. Fails with 42622 if it is too long, since two
    /// tables could share a shortened name.
    pub fn default_name(target: &TableDef) -> Result<String, SqlError> {
        let name = format!("{}_loaded_files", target.name);
        if cut_name(&name) == name {
            return Ok(name);
        }
        Err(SqlError::new(sqlstate::NAME_TOO_LONG, format!("the name \"{name}\" is too long for the table of loaded files"))
            .with_hint("Give a name, as in SKIP_LOADED loaded_files."))
    }

    /// Checks that an existing table can record the files that `role` loads into `target`.
    ///
    /// Its owner decides which files are skipped, and what the table's defaults, checks and indexes run. So it must be a role that has the
    /// privileges of `role` or of the owner of `target`, who has such power over the COPY anyway.
    pub fn check_table(table: &TableDef, target: &TableDef, role: RoleId, catalog: &Catalog) -> Result<(), SqlError> {
        let owner = catalog.owner_of(RightsTarget::Relation(table.id));
        let target_owner = catalog.owner_of(RightsTarget::Relation(target.id));
        let message = format!("table \"{}\" cannot record the loaded files of \"{}\"", table.name, target.name);
        if !catalog.access.has_rights_of(owner, role) && !catalog.access.has_rights_of(owner, target_owner) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
                .with_detail(format!("It belongs to role \"{}\".", catalog.access.name_of(owner)))
                .with_hint(format!("Give it to the owner of \"{}\", or name another table after SKIP_LOADED.", target.name)));
        }
        let Some(flaw) = flaw(table, target, catalog) else { return Ok(()) };
        Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).with_detail(flaw).with_hint("Name another table after SKIP_LOADED."))
    }

    /// Begins with all files of `source` as new.
    pub fn new(schema: &str, table: &str, source: &CopySource) -> LoadedFiles {
        LoadedFiles::of_files(schema, table, &source.address.url, &source.files)
    }

    fn of_files(schema: &str, table: &str, url: &str, files: &[FileInfo]) -> LoadedFiles {
        let new = files.iter().map(|file| (file.path.clone(), file.etag.clone())).collect();
        LoadedFiles { table: format!("{}.{}", quoted(schema), quoted(table)), url: url.into(), new, changed: vec![] }
    }

    pub fn create_statement(&self) -> OwnStatement {
        let columns = "url pg_catalog.text PRIMARY KEY, etag pg_catalog.text, bytes bigint, \
            loaded_at timestamp with time zone DEFAULT CURRENT_TIMESTAMP";
        OwnStatement { sql: format!("CREATE TABLE {} ({columns})", self.table), parameters: vec![] }
    }

    /// Returns the query for the rows that may be of these files, which are sorted by path. Its result is for [`Self::skip_loaded`].
    pub fn select_statement(&self, files: &[FileInfo]) -> OwnStatement {
        let first = files.first().map_or("", |file| file.path.as_str());
        let last = files.last().map_or("", |file| file.path.as_str());
        let common: String = first.chars().zip(last.chars()).take_while(|(one, other)| one == other).map(|(one, _)| one).collect();
        OwnStatement {
            sql: format!("SELECT url, etag FROM {} WHERE pg_catalog.starts_with(url, $1)", self.table),
            parameters: vec![(SqlType::Text, RowValue::text(&format!("{}{common}", self.url)))],
        }
    }

    /// Marks the files of some rows as loaded. A row without an ETag stands for any version of its file.
    pub fn skip_loaded(&mut self, rows: &RecordBatch) {
        for row in 0..rows.num_rows() {
            let url = RowValue::from_array(rows.column(0), row, SqlType::Text);
            let Some(url) = url.as_str() else { continue };
            let Some(etag) = url.strip_prefix(self.url.as_str()).and_then(|path| self.new.remove(path)) else { continue };
            if RowValue::from_array(rows.column(1), row, SqlType::Text).as_str().is_some_and(|loaded| loaded != etag) {
                self.changed.push(url.to_string());
            }
        }
    }

    /// Removes the loaded files from a list, and returns the warnings about those that have changed.
    pub fn keep_new(&mut self, files: &mut Vec<FileInfo>) -> Vec<String> {
        files.retain(|file| self.new.contains_key(&file.path));
        self.changed.sort_unstable();
        let warning = |url: &String| format!("file \"{url}\" has changed since it was loaded, and is skipped");
        let mut warnings: Vec<String> = self.changed.iter().take(WARNINGS_MAX).map(warning).collect();
        if self.changed.len() > WARNINGS_MAX {
            warnings.push(format!("{} files in all have changed since they were loaded, and are skipped", self.changed.len()));
        }
        warnings
    }

    /// Returns the statement that claims files. It waits for a transaction that has claimed one of them. Its result is for
    /// [`Self::keep_claimed`].
    pub fn claim_statement(&self, files: &[FileInfo]) -> OwnStatement {
        let list = |ty: SqlType, value: &dyn Fn(&FileInfo) -> RowValue| (ty.array(), RowValue::list(files.iter().map(value).collect()));
        OwnStatement {
            sql: format!(
                "INSERT INTO {} (url, etag, bytes) SELECT pg_catalog.unnest($1), pg_catalog.unnest($2), pg_catalog.unnest($3) \
                ON CONFLICT (url) DO NOTHING RETURNING url",
                self.table
            ),
            parameters: vec![
                list(SqlType::Text, &|file| RowValue::text(&format!("{}{}", self.url, file.path))),
                list(SqlType::Text, &|file| RowValue::text(&file.etag)),
                list(SqlType::Int8, &|file| RowValue::Int(file.bytes as i64)),
            ],
        }
    }

    /// Removes the files from a list that another transaction has claimed first.
    pub fn keep_claimed(&self, claimed: &[RecordBatch], files: &mut Vec<FileInfo>) {
        let mut paths = HashSet::new();
        for rows in claimed {
            for row in 0..rows.num_rows() {
                let url = RowValue::from_array(rows.column(0), row, SqlType::Text);
                paths.extend(url.as_str().and_then(|url| url.strip_prefix(self.url.as_str())).map(str::to_string));
            }
        }
        files.retain(|file| paths.contains(&file.path));
    }
}

/// Describes why a table might skip a file that is not loaded, or forget one that is.
fn flaw(table: &TableDef, target: &TableDef, catalog: &Catalog) -> Option<&'static str> {
    let column = |name: &str, ty: SqlType| {
        let column = table.columns.iter().find(|column| column.name == name)?;
        (column.ty == ty && column.collation.is_none() && super::is_plain(column)).then_some(column.id)
    };
    let ids: Option<Vec<_>> = COLUMNS.iter().map(|(name, ty)| column(name, *ty)).collect();
    let inherits = !table.inheritance.parents.is_empty() || !table.inheritance.children.is_empty();
    if table.id == target.id {
        Some("It is the table that the statement fills.")
    } else if ids.is_none_or(|ids| table.primary_key() != Some(&ids[..1])) {
        Some("It needs the columns (url text PRIMARY KEY, etag text, bytes bigint).")
    } else if inherits || table.is_partitioned() || table.row_security.enabled || catalog.triggers_on(table.id).next().is_some() {
        Some("It must not have triggers, row security, partitions or inheritance.")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};

    use super::*;

    fn rows(urls: Vec<&str>, etags: Vec<Option<&str>>) -> RecordBatch {
        let urls: ArrayRef = Arc::new(StringViewArray::from(urls));
        let etags: ArrayRef = Arc::new(StringViewArray::from(etags));
        RecordBatch::try_from_iter([("url", urls), ("etag", etags)]).expect("the columns are equally long")
    }

    fn paths(files: &[FileInfo]) -> Vec<&str> {
        files.iter().map(|file| file.path.as_str()).collect()
    }

    #[test]
    fn only_new_files_that_are_claimed_are_kept() {
        let file = |path: &str| FileInfo { path: path.into(), bytes: 1, etag: "now".into(), modified_micros: 0 };
        let mut files = ["in/a", "in/b", "in/c", "in/d", "in/e"].map(file).to_vec();
        let mut loaded = LoadedFiles::of_files("public", "Seen", "s3://b/", &files);
        let select = loaded.select_statement(&files);
        assert_eq!(select.sql, "SELECT url, etag FROM public.\"Seen\" WHERE pg_catalog.starts_with(url, $1)");
        assert_eq!(select.parameters[0].1.as_str(), Some("s3://b/in/"));

        let urls = vec!["s3://b/in/a", "s3://b/in/b", "s3://b/in/c", "s3://b/in/gone", "s3://c/in/d"];
        loaded.skip_loaded(&rows(urls, vec![Some("now"), Some("old"), None, Some("old"), Some("now")]));
        assert_eq!(loaded.keep_new(&mut files), ["file \"s3://b/in/b\" has changed since it was loaded, and is skipped"]);
        assert_eq!(paths(&files), ["in/d", "in/e"]);

        loaded.keep_claimed(&[rows(vec!["s3://b/in/e"], vec![None])], &mut files);
        assert_eq!(paths(&files), ["in/e"]);
    }
}
