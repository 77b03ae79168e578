//! Finds a table's current metadata. For a table that has not changed, this takes one call to storage.

use std::sync::Arc;

use quire_error::{SqlError, sqlstate};
use quire_kit::task;
use quire_types::{CatalogQuestion, FileInfo, ForeignSource};

use super::metadata::{Checksum, METADATA_BYTES_MAX, Metadata};
use crate::Lake;
use crate::errors::{damaged, file_error};

/// The endings of metadata files. Compressed ones may also end in `.gz.metadata.json`.
const SUFFIXES: [&str; 2] = [".metadata.json", ".metadata.json.gz"];
const HINT: &str = "version-hint.text";
/// The maximum size of a version hint, which is a number or a file's name.
const HINT_BYTES_MAX: u64 = 1024;
/// The digits of the LSN with which the names of Quire's own metadata files begin. All files of one LSN have the same rows.
const LSN_DIGITS: usize = 20;

/// The identity of one state of a table's metadata.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Version {
    File(FileInfo),
    /// A catalog's answer.
    Answer(Checksum),
}

impl Lake {
    pub(super) async fn current_metadata(&self, location: &str, source: &ForeignSource) -> Result<Arc<Metadata>, SqlError> {
        match source {
            ForeignSource::Iceberg { path } if is_metadata(path) => {
                self.metadata_in_file(location, self.existing_file(location, path).await?).await
            }
            ForeignSource::Iceberg { path } => self.metadata_in_file(location, self.current_file(location, path).await?).await,
            ForeignSource::IcebergCatalog { namespace, table } => self.metadata_in_catalog(location, namespace, table).await,
            ForeignSource::Parquet { .. } => Err(SqlError::internal("a folder of Parquet files has no Iceberg metadata")),
        }
    }

    async fn metadata_in_file(&self, location: &str, file: FileInfo) -> Result<Arc<Metadata>, SqlError> {
        let key = (location.to_string(), Version::File(file.clone()));
        if let Some(cached) = self.iceberg.metadata.get(&key) {
            return Ok(cached);
        }
        let bytes = self.whole_file(location, &file, METADATA_BYTES_MAX).await?;
        let metadata = task::blocking(move || Metadata::parse(&file.path, &bytes)).await?;
        Ok(self.iceberg.metadata.insert(key, metadata))
    }

    async fn metadata_in_catalog(&self, location: &str, namespace: &str, table: &str) -> Result<Arc<Metadata>, SqlError> {
        let question = CatalogQuestion::Table { namespace: namespace.to_string(), table: table.to_string() };
        let answer = Box::pin(self.client.ask_catalog(location, &question)).await.map_err(file_error)?;
        let key = (location.to_string(), Version::Answer(Checksum::of(&answer)));
        if let Some(cached) = self.iceberg.metadata.get(&key) {
            return Ok(cached);
        }
        let name = format!("{namespace}.{table}");
        let metadata = task::blocking(move || Metadata::parse(&name, &answer)).await?;
        Ok(self.iceberg.metadata.insert(key, metadata))
    }

    /// Finds the current metadata file of the table in a folder.
    async fn current_file(&self, location: &str, table: &str) -> Result<FileInfo, SqlError> {
        let folder = match table.trim_end_matches('/') {
            "" | "." => "metadata/".to_string(),
            table => format!("{table}/metadata/"),
        };
        let files = Box::pin(self.client.list_files(location, &folder)).await.map_err(file_error)?;
        let hint = match files.iter().find(|file| file_name(file) == HINT) {
            Some(file) => Some(self.version_hint(location, file).await?),
            None => None,
        };
        choose_metadata(table, &files, hint.as_deref()).cloned()
    }

    async fn version_hint(&self, location: &str, file: &FileInfo) -> Result<String, SqlError> {
        let key = (location.to_string(), file.clone());
        if let Some(cached) = self.iceberg.hints.get(&key) {
            return Ok(String::clone(&cached));
        }
        let bytes = self.whole_file(location, file, HINT_BYTES_MAX).await?;
        let hint = str::from_utf8(&bytes).map_err(|error| damaged(&file.path, error))?.trim().to_string();
        self.iceberg.hints.insert(key, hint.clone());
        Ok(hint)
    }
}

fn is_metadata(path: &str) -> bool {
    SUFFIXES.iter().any(|suffix| path.ends_with(suffix))
}

fn file_name(file: &FileInfo) -> &str {
    file.path.rsplit_once('/').map_or(file.path.as_str(), |(_, name)| name)
}

/// Returns the digits of the version in a name such as `v3.metadata.json` or `00003-<uuid>.metadata.json`.
fn version_digits(name: &str) -> Option<&str> {
    let digits = match name.strip_prefix('v') {
        Some(rest) => rest.split_once('.')?.0,
        None => name.split_once('-')?.0,
    };
    (is_metadata(name) && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(digits)
}

/// Chooses among the files of a table's folder `metadata`. A hint that names a file decides. One that is a number does not, because it is
/// written after the commit and may lag behind.
pub(super) fn choose_metadata<'a>(table: &str, files: &'a [FileInfo], hint: Option<&str>) -> Result<&'a FileInfo, SqlError> {
    let missing = |what: &str| SqlError::new(sqlstate::UNDEFINED_FILE, format!("folder \"{table}\" has no {what}"));
    let candidates: Vec<&FileInfo> = files.iter().filter(|file| is_metadata(&file.path)).collect();
    let folder_of = |file: &'a FileInfo| &file.path[..file.path.len() - file_name(file).len()];
    if candidates.iter().any(|file| folder_of(file) != folder_of(candidates[0])) {
        return Err(damaged(table, "the path names several Iceberg tables"));
    }
    if let Some(hint) = hint.filter(|hint| !hint.bytes().all(|byte| byte.is_ascii_digit())) {
        let is_named = |file: &&FileInfo| file_name(file).strip_prefix(hint).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        return candidates.into_iter().find(is_named).ok_or_else(|| missing(&format!("metadata file \"{hint}\", which its {HINT} names")));
    }
    let version_of = |file: &FileInfo| version_digits(file_name(file))?.parse::<u64>().ok();
    let highest = candidates.iter().filter_map(|file| version_of(file)).max().ok_or_else(|| missing("Iceberg metadata"))?;
    let newest: Vec<&FileInfo> = candidates.into_iter().filter(|file| version_of(file) == Some(highest)).collect();
    let is_own = |file: &&FileInfo| version_digits(file_name(file)).is_some_and(|digits| digits.len() == LSN_DIGITS);
    if newest.len() > 1 && !newest.iter().all(is_own) {
        let message = format!("folder \"{table}\" has several Iceberg metadata files of version {highest}");
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("Only the table's catalog knows which of them was committed.")
            .with_hint("Read the table through its catalog, or name a metadata file in the option \"path\"."));
    }
    Ok(newest[newest.len() - 1])
}
