//! The columns of a foreign table that lists none, and how a table's column is found in a file.

use futures::future::try_join_all;
use quire_error::SqlError;
use quire_files::{partition_keys, partition_type};
use quire_types::{FileInfo, ForeignSource, SqlType};

use crate::Lake;
use crate::errors::no_match;
use crate::listing::ColumnMatch;
use crate::parquet_files::FileColumn;

/// The most files of a folder whose footers decide the columns. They are evenly spread, and include the first and the last.
const SAMPLED_FILES_MAX: usize = 16;
/// The longest name that PostgreSQL keeps.
const NAME_BYTES_MAX: usize = 63;

/// A column that the lake's files have.
#[derive(Clone, Debug, PartialEq)]
pub struct InferredColumn {
    /// The column's name in the files.
    pub name: String,
    pub ty: SqlType,
    /// The column's id in an Iceberg table.
    pub field_id: Option<i32>,
}

impl InferredColumn {
    /// Returns the column's name in SQL, which needs no quotes for its case.
    pub fn sql_name(&self) -> String {
        sql_name(&self.name)
    }
}

pub(crate) fn sql_name(name: &str) -> String {
    let mut lower = name.to_ascii_lowercase().replace('\0', "");
    lower.truncate(lower.floor_char_boundary(NAME_BYTES_MAX));
    if lower.is_empty() { "?column?".into() } else { lower }
}

/// Returns the position of a name among others: of the same name, or else of one that differs in case or is longer than SQL allows.
pub(crate) fn position_by_name<'a>(mut names: impl Iterator<Item = &'a str> + Clone, wanted: &str) -> Option<usize> {
    let is_alike =
        |name: &str| name.eq_ignore_ascii_case(wanted) || (name.is_empty() || name.len() > wanted.len()) && sql_name(name) == wanted;
    names.clone().position(|name| name == wanted).or_else(|| names.position(is_alike))
}

impl ColumnMatch {
    /// Returns the position of the table's column among a file's columns, if the file has it.
    pub(crate) fn position_in(&self, columns: &[FileColumn]) -> Option<usize> {
        if self.field_id.is_some() && columns.iter().any(|column| column.field_id.is_some()) {
            return columns.iter().position(|column| column.field_id == self.field_id);
        }
        self.names.iter().find_map(|name| position_by_name(columns.iter().map(|column| column.name.as_str()), name))
    }
}

impl Lake {
    /// Returns the columns of an Iceberg table, or those of a folder's files followed by the keys of its folders. Fails with 58P01 if
    /// there is no file.
    pub async fn inferred_columns(&self, location: &str, source: &ForeignSource) -> Result<Vec<InferredColumn>, SqlError> {
        let ForeignSource::Parquet { path } = source else { return Box::pin(self.iceberg_columns(location, source)).await };
        let files = self.data_files(location, path).await?;
        if files.is_empty() {
            return Err(no_match(location, path));
        }
        let count = files.len().min(SAMPLED_FILES_MAX);
        let sample = (0..count).map(|number| &files[number * (files.len() - 1) / (count - 1).max(1)]);
        let reads: Vec<_> = sample.map(|file| self.footer(location, file)).collect();
        let mut columns = vec![];
        for footer in try_join_all(reads).await? {
            add_columns(&mut columns, &footer.columns);
        }
        let keys = folder_columns(&files);
        let is_key = |column: &InferredColumn| position_by_name(keys.iter().map(|key| key.name.as_str()), &column.name).is_some();
        // Polars writes a key into the files too, and the type there is the writer's own.
        let (in_both, mut columns): (Vec<_>, Vec<_>) = columns.into_iter().partition(is_key);
        for key in &keys {
            let written = in_both.iter().find(|column| column.name.eq_ignore_ascii_case(&key.name));
            columns.push(written.unwrap_or(key).clone());
        }
        Ok(columns)
    }
}

/// Adds a file's columns to those of the files before it.
fn add_columns(known: &mut Vec<InferredColumn>, of_file: &[FileColumn]) {
    let before = known.len();
    for column in of_file {
        match position_by_name(known[..before].iter().map(|known| known.name.as_str()), &column.name) {
            Some(at) => known[at].ty = wider(known[at].ty, column.inferred),
            None => known.push(InferredColumn { name: column.name.clone(), ty: column.inferred, field_id: None }),
        }
    }
}

/// Returns a type for the values of a column that two files store differently.
fn wider(one: SqlType, other: SqlType) -> SqlType {
    let is_integer = |ty: SqlType| matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
    let is_exact = |ty: SqlType| is_integer(ty) || ty == SqlType::NUMERIC || matches!(ty, SqlType::Numeric { .. });
    let is_number = |ty: SqlType| is_exact(ty) || matches!(ty, SqlType::Float4 | SqlType::Float8);
    let is_time = |ty: SqlType| matches!(ty, SqlType::Date | SqlType::Timestamp | SqlType::Timestamptz);
    let both = |is: &dyn Fn(SqlType) -> bool| is(one) && is(other);
    match one == other {
        true => one,
        false if both(&is_integer) => SqlType::Int8,
        false if both(&is_exact) => SqlType::NUMERIC,
        false if both(&is_number) => SqlType::Float8,
        false if both(&is_time) && [one, other].contains(&SqlType::Timestamptz) => SqlType::Timestamptz,
        false if both(&is_time) => SqlType::Timestamp,
        false => SqlType::Text,
    }
}

/// Returns a column for each key of the files' `key=value` folders.
pub(crate) fn folder_columns(files: &[FileInfo]) -> Vec<InferredColumn> {
    let mut keys: Vec<(String, Vec<String>)> = vec![];
    for (key, value) in files.iter().flat_map(|file| partition_keys(&file.path)) {
        let at = keys.iter().position(|(known, _)| known.eq_ignore_ascii_case(&key)).unwrap_or_else(|| {
            keys.push((key, vec![]));
            keys.len() - 1
        });
        let values = &mut keys[at].1;
        if value.as_ref() != values.last() {
            values.extend(value);
        }
    }
    let column = |(name, values): (String, Vec<String>)| InferredColumn {
        name,
        ty: partition_type(values.iter().map(String::as_str)),
        field_id: None,
    };
    keys.into_iter().map(column).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_name_wins_over_another_case() {
        let long = "N".repeat(70);
        let names = ["ID", "id", "Total", long.as_str()];
        let found = |wanted: &str| position_by_name(names.iter().copied(), wanted);
        assert_eq!([found("id"), found("total"), found(&"n".repeat(63)), found("n")], [Some(1), Some(2), Some(3), None]);
    }

    #[test]
    fn a_column_of_two_types_gets_one_that_holds_both() {
        assert_eq!(wider(SqlType::Int4, SqlType::Int8), SqlType::Int8);
        assert_eq!(wider(SqlType::Int8, SqlType::Float4), SqlType::Float8);
        assert_eq!(wider(SqlType::Numeric { precision: 5, scale: 2 }, SqlType::Int8), SqlType::NUMERIC);
        assert_eq!(wider(SqlType::Date, SqlType::Timestamp), SqlType::Timestamp);
        assert_eq!(wider(SqlType::Int4, SqlType::Bool), SqlType::Text);
    }
}
