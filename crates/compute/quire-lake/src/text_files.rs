//! `read_csv` and `read_json`: files of text, which are streamed and parsed anew by each query.
//!
//! `csv` and `json` cut a file into records. `inference` chooses columns from a sample of them, by the types that `guess` sees in values.
//! `rows` converts records to batches, and `scan` gives those to DataFusion.

mod csv;
mod guess;
mod inference;
mod json;
mod records;
mod rows;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use futures::StreamExt;
use futures::future::try_join_all;
use quire_error::SqlError;
use quire_types::{ColumnDef, FileInfo, SqlType};
use quire_values::TimeContext;
pub use scan::is_text_scan;

use crate::columns::{folder_columns, position_by_name, sql_name};
use crate::errors::{no_match, too_many_files};
use crate::text_files::inference::{Sample, Sampler};
use crate::text_files::rows::Layout;
use crate::text_files::scan::TextFiles;
use crate::{Address, FILES_MAX, Lake};

/// How many files, from the first on, decide the columns. They are read at once, and the statement waits for the slowest.
const SAMPLED_FILES_MAX: usize = 4;
/// The longest name that PostgreSQL keeps.
const NAME_BYTES_MAX: usize = 63;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TextFormat {
    #[default]
    Csv,
    /// JSON objects, one after the other or in one array.
    Json,
}

/// The named arguments of a call. A field is `None` if the call omits the argument.
#[derive(Clone, Debug, Default)]
pub struct TextOptions {
    pub format: TextFormat,
    pub header: Option<bool>,
    pub delimiter: Option<u8>,
    pub quote: Option<u8>,
    pub escape: Option<u8>,
    pub null: Option<String>,
    pub encoding: Option<String>,
    /// Whether the columns claim to describe the files, as inferred ones do. A file may then lack a column, but another column is an
    /// error, and so is a value from which its column's type would not be inferred.
    pub has_all_columns: bool,
}

impl Lake {
    /// Infers the names and types of the files' columns, followed by the keys of their folders. Fails with 58P01 if there is no file.
    pub async fn text_columns(self: &Arc<Self>, address: &Address, options: &TextOptions) -> Result<Vec<(String, SqlType)>, SqlError> {
        let files = self.text_files(address).await?;
        let mut reads = vec![];
        for file in files.iter().filter(|file| file.bytes > 0).take(SAMPLED_FILES_MAX) {
            reads.push(self.sample_text(&address.location, file, options));
        }
        let mut columns = Sample::columns_of(try_join_all(reads).await?, &files[0].path)?;
        for key in folder_columns(&files) {
            if position_by_name(columns.iter().map(|(name, _)| name.as_str()), &key.name).is_none() {
                columns.push((key.sql_name(), key.ty));
            }
        }
        Ok(columns)
    }

    /// Lists the files, and returns a table of these columns of them. Dates and times are parsed in `time_context`.
    pub async fn text_provider(
        self: &Arc<Self>,
        address: &Address,
        options: TextOptions,
        columns: Vec<ColumnDef>,
        time_context: TimeContext<'static>,
    ) -> Result<Arc<dyn TableProvider>, SqlError> {
        let files = self.text_files(address).await?;
        let keys: Vec<String> = folder_columns(&files).into_iter().map(|key| key.name).collect();
        let layout = Layout::new(options, columns, &keys, time_context);
        Ok(Arc::new(TextFiles::new(self.clone(), &address.location, files, layout)))
    }

    async fn text_files(&self, address: &Address) -> Result<Vec<FileInfo>, SqlError> {
        let files = self.data_files(&address.location, &address.path).await?;
        match files.len() {
            0 => Err(no_match(&address.location, &address.path)),
            1..=FILES_MAX => Ok(files),
            _ => Err(too_many_files()),
        }
    }

    async fn sample_text(self: &Arc<Self>, location: &str, file: &FileInfo, options: &TextOptions) -> Result<Sample, SqlError> {
        let mut sampler = Box::new(Sampler::new(&file.path, options)?);
        let mut pieces = self.file_bytes(location, file);
        while !sampler.has_enough() {
            let piece = pieces.next().await.transpose()?;
            sampler.push(piece.as_deref())?;
        }
        sampler.finish()
    }
}

/// Returns distinct SQL names for the columns of a file. They are in lower case, unless only the case tells two apart. A repeated name gets
/// a number.
pub fn column_names(written: &[&str]) -> Vec<String> {
    let lower: Vec<String> = written.iter().map(|name| sql_name(name)).collect();
    let mut taken = HashSet::new();
    let mut names = vec![];
    for (own, own_lower) in written.iter().zip(&lower) {
        let has_namesake = written.iter().zip(&lower).any(|(other, other_lower)| other != own && other_lower == own_lower);
        let base = if has_namesake && !own.is_empty() && !own.contains('\0') { *own } else { own_lower.as_str() };
        let mut name = base[..base.floor_char_boundary(NAME_BYTES_MAX)].to_string();
        let mut number = 1;
        while !taken.insert(name.clone()) {
            number += 1;
            let suffix = format!("_{number}");
            name = format!("{}{suffix}", &base[..base.floor_char_boundary(NAME_BYTES_MAX - suffix.len())]);
        }
        names.push(name);
    }
    names
}
