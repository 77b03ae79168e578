//! Turns the entries of a snapshot's manifests into a listing: the data files, each with its constants, bounds and delete files. No IO.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use quire_error::SqlError;
use quire_types::{ColumnDef, Datum, ForeignTable};

use super::deletes::{DeleteFile, DeletionVector, PATH_FIELD};
use super::manifests::{Content, Entry, Manifest};
use super::metadata::{Metadata, encrypted};
use super::schema::{Field, field_of};
use super::values::{Literal, Side, are_crossed, bound};
use super::{too_large, unchanging_file};
use crate::errors::damaged;
use crate::listing::{ColumnBounds, ColumnMatch, DataFile, Listing, constant};

/// The maximum number of manifests in a snapshot. Reading them takes about two minutes; writers merge them from a hundred on.
const MANIFESTS_MAX: usize = 100_000;
/// The maximum memory for a snapshot's files, which no query accounts for. It holds about half a million files.
const LISTING_BYTES_MAX: usize = 512 << 20;
/// The number of bounds that a listing should not exceed, at about 100 bytes each. A larger table has them only for its first columns.
const BOUNDS_MAX: u64 = 1_000_000;
/// The maximum number of pairs of a data file and a delete file that are compared, which takes about a second.
const PAIRS_MAX: usize = 50_000_000;
/// The estimated memory of a file in a listing, without its texts, constants and bounds.
const FILE_BYTES: usize = 384;

/// A partition spec's id, and a value for each of its fields.
type Partition = (i32, Vec<Literal>);

/// A snapshot whose manifests are being read.
pub(super) struct Snapshot {
    metadata: Arc<Metadata>,
    /// The foreign table's columns, each with the field that it reads.
    columns: Vec<(ColumnDef, Field)>,
    matches: Vec<ColumnMatch>,
    /// The number of leading columns that get bounds.
    bounded_columns: usize,
    files: Vec<SequencedFile>,
    /// The deletion vectors and position delete files that belong to one data file, by its path.
    deletes_by_path: HashMap<String, Vec<SequencedDelete>>,
    /// The other position delete files.
    deletes_by_partition: HashMap<Partition, Vec<SequencedDelete>>,
    /// The highest sequence number of an equality delete file, and that file's path.
    equality_delete: Option<(i64, String)>,
    /// The estimated size of all this in memory.
    bytes: usize,
}

struct SequencedFile {
    file: DataFile,
    sequence: i64,
    partition: Partition,
}

struct SequencedDelete {
    file: Arc<DeleteFile>,
    sequence: i64,
    /// The bounds of the paths in a position delete file.
    first_path: Option<Bytes>,
    last_path: Option<Bytes>,
}

impl SequencedDelete {
    fn applies_to(&self, data: &SequencedFile) -> bool {
        let path = data.file.file.path.as_bytes();
        data.sequence <= self.sequence
            && self.first_path.as_deref().is_none_or(|first| first <= path)
            && self.last_path.as_deref().is_none_or(|last| path <= last)
    }
}

impl Snapshot {
    /// Matches a foreign table's columns with the fields of the current schema.
    pub(super) fn new(metadata: Arc<Metadata>, foreign: &ForeignTable, columns: &[ColumnDef]) -> Result<Snapshot, SqlError> {
        let mut matched = vec![];
        let mut matches = vec![];
        for column in columns {
            let field = field_of(&metadata.fields, column, foreign.columns.get(&column.id))?;
            field.check_readable()?;
            let default = match field.default.as_text() {
                Some(text) => converted(text, column, &metadata.name)?,
                None => None,
            };
            matches.push(ColumnMatch { field_id: Some(field.id), names: field.file_names.clone(), default });
            matched.push((column.clone(), field.clone()));
        }
        Ok(Snapshot {
            metadata,
            columns: matched,
            matches,
            bounded_columns: columns.len(),
            files: vec![],
            deletes_by_path: HashMap::new(),
            deletes_by_partition: HashMap::new(),
            equality_delete: None,
            bytes: columns.len() * FILE_BYTES,
        })
    }

    /// Checks the manifests that will be added, before any is read.
    pub(super) fn expect_manifests(&mut self, manifests: &[Manifest]) -> Result<(), SqlError> {
        if manifests.len() > MANIFESTS_MAX {
            return Err(self.too_many(&format!("more than {MANIFESTS_MAX} manifests")));
        }
        if let Some(manifest) = manifests.iter().find(|manifest| manifest.is_encrypted) {
            return Err(encrypted(&manifest.path));
        }
        let files = manifests.iter().filter_map(|manifest| manifest.live_files).fold(1, u64::saturating_add);
        self.bounded_columns = (BOUNDS_MAX / files) as usize;
        Ok(())
    }

    pub(super) fn add_manifest(
        &mut self,
        manifest: &Manifest,
        entries: impl Iterator<Item = Result<Entry, SqlError>>,
    ) -> Result<(), SqlError> {
        let mut count = 0;
        for entry in entries {
            self.add_entry(manifest, entry?)?;
            self.check_size()?;
            count += 1;
        }
        // Avro does not mark a file's end, so a file that is cut between two blocks looks whole.
        match manifest.live_files {
            Some(expected) if count < expected => Err(damaged(&manifest.path, format!("it has {count} of its {expected} files"))),
            _ => Ok(()),
        }
    }

    fn add_entry(&mut self, manifest: &Manifest, entry: Entry) -> Result<(), SqlError> {
        if entry.is_encrypted {
            return Err(encrypted(&entry.path));
        }
        let sequence = entry.sequence.unwrap_or(manifest.sequence);
        let spec_id = manifest.spec_id.unwrap_or(entry.spec_id);
        self.bytes += FILE_BYTES + entry.path.len() + entry.partition.iter().map(literal_bytes).sum::<usize>();
        match (entry.content, entry.format.as_str()) {
            (Content::Data, "PARQUET") => {
                let constants = self.constants(&manifest.path, spec_id, &entry.partition)?;
                let bounds = self.bounds(&entry, &constants);
                self.bytes += constants.iter().map(|(_, value)| datum_bytes(value)).sum::<usize>();
                self.bytes += bounds.iter().map(|bounds| datum_bytes(&bounds.min) + datum_bytes(&bounds.max)).sum::<usize>();
                let file = unchanging_file(entry.path, entry.bytes);
                let file = DataFile { file, rows: Some(entry.rows), constants, bounds, deletes: vec![] };
                self.files.push(SequencedFile { file, sequence, partition: (spec_id, entry.partition) });
            }
            (Content::PositionDeletes, "PARQUET") => self.add_delete(entry, None, sequence, spec_id),
            (Content::PositionDeletes, "PUFFIN") => {
                let vector = deletion_vector(&entry).ok_or_else(|| damaged(&manifest.path, "a deletion vector has no valid place"))?;
                self.add_delete(entry, Some(vector), sequence, spec_id);
            }
            (Content::EqualityDeletes, _) => self.equality_delete = self.equality_delete.take().max(Some((sequence, entry.path))),
            (_, format) => return Err(SqlError::unsupported(format!("the format {format} of Iceberg file \"{}\"", entry.path))),
        }
        Ok(())
    }

    fn add_delete(&mut self, mut entry: Entry, vector: Option<DeletionVector>, sequence: i64, spec_id: i32) {
        let paths = entry.statistics.remove(&PATH_FIELD).unwrap_or_default();
        let only_path = match (&paths.lower, &paths.upper) {
            (Some(first), Some(last)) if first == last => String::from_utf8(first.to_vec()).ok(),
            _ => None,
        };
        let file = Arc::new(DeleteFile { file: unchanging_file(entry.path, entry.bytes), vector });
        match entry.referenced_file.or(only_path) {
            Some(path) => {
                self.bytes += path.len();
                self.deletes_by_path.entry(path).or_default().push(SequencedDelete { file, sequence, first_path: None, last_path: None });
            }
            None => {
                self.bytes += paths.lower.iter().chain(&paths.upper).map(Bytes::len).sum::<usize>();
                let delete = SequencedDelete { file, sequence, first_path: paths.lower, last_path: paths.upper };
                self.deletes_by_partition.entry((spec_id, entry.partition)).or_default().push(delete);
            }
        }
    }

    /// Returns the values of the columns by whose identity a file is partitioned. The file itself may lack these columns.
    fn constants(&self, manifest: &str, spec_id: i32, partition: &[Literal]) -> Result<Vec<(usize, Option<Datum>)>, SqlError> {
        let sources = self.metadata.specs.get(&spec_id).ok_or_else(|| damaged(manifest, format!("partition spec {spec_id} is unknown")))?;
        let mut constants = vec![];
        for (position, (column, field)) in self.columns.iter().enumerate() {
            let Some(at) = sources.iter().position(|source| *source == Some(field.id)) else { continue };
            if sources.len() != partition.len() {
                return Err(damaged(manifest, format!("a partition does not fit partition spec {spec_id}")));
            }
            let value = match partition[at].text(&field.ty, column.ty) {
                Some(text) => converted(&text, column, manifest)?,
                None if partition[at] == Literal::Null => None,
                None => return Err(damaged(manifest, format!("a partition value does not fit the type of field \"{}\"", field.name))),
            };
            constants.push((position, value));
        }
        Ok(constants)
    }

    fn bounds(&self, entry: &Entry, constants: &[(usize, Option<Datum>)]) -> Vec<ColumnBounds> {
        let mut all = vec![];
        for (position, (column, field)) in self.columns.iter().enumerate().take(self.bounded_columns) {
            let Some(statistics) = entry.statistics.get(&field.id) else { continue };
            if field.is_nested() || constants.iter().any(|constant| constant.0 == position) {
                continue;
            }
            let min = statistics.lower.as_deref().and_then(|bytes| bound(bytes, Side::Lower, statistics.nans, &field.ty, column));
            let max = statistics.upper.as_deref().and_then(|bytes| bound(bytes, Side::Upper, statistics.nans, &field.ty, column));
            let (min, max) = min.zip(max).filter(|(min, max)| !are_crossed(min, max)).unzip();
            all.push(ColumnBounds { column: position, min, max, nulls: statistics.nulls.filter(|nulls| *nulls <= entry.rows) });
        }
        all.shrink_to_fit();
        all
    }

    /// Gives each data file its delete files. Returns the listing and its size in memory.
    pub(super) fn into_listing(mut self) -> Result<(Listing, usize), SqlError> {
        let mut files = Vec::with_capacity(self.files.len());
        let mut pairs = 0;
        for data in std::mem::take(&mut self.files) {
            // After a compaction, a snapshot may keep equality deletes that are older than all its rows.
            if let Some((_, path)) = self.equality_delete.as_ref().filter(|(sequence, _)| data.sequence < *sequence) {
                return Err(SqlError::unsupported(format!("Iceberg's equality delete file \"{path}\""))
                    .with_hint("Compact the table, for example with Spark's procedure rewrite_data_files."));
            }
            let own = self.deletes_by_path.get(&data.file.file.path).map(Vec::as_slice).unwrap_or_default();
            let shared = self.deletes_by_partition.get(&data.partition).map(Vec::as_slice).unwrap_or_default();
            pairs += own.len() + shared.len();
            if pairs > PAIRS_MAX {
                return Err(self.too_many("too many delete files"));
            }
            let deletes = deletes_of(&data, own.iter().chain(shared))?;
            self.bytes += size_of_val(deletes.as_slice());
            self.check_size()?;
            files.push(DataFile { deletes, ..data.file });
        }
        Ok((Listing { files, columns: self.matches }, self.bytes))
    }

    fn check_size(&self) -> Result<(), SqlError> {
        if self.bytes > LISTING_BYTES_MAX { Err(self.too_many("too many files")) } else { Ok(()) }
    }

    fn too_many(&self, what: &str) -> SqlError {
        too_large(format!("the Iceberg snapshot of \"{}\" has {what}", self.metadata.name)).with_hint("Compact the table.")
    }
}

/// Chooses the delete files of a data file. A deletion vector includes all earlier position deletes, and so replaces them.
fn deletes_of<'a>(data: &SequencedFile, candidates: impl Iterator<Item = &'a SequencedDelete>) -> Result<Vec<Arc<DeleteFile>>, SqlError> {
    let applying = candidates.filter(|delete| delete.applies_to(data)).map(|delete| delete.file.clone());
    let (vectors, positions): (Vec<_>, Vec<_>) = applying.partition(|file| file.vector.is_some());
    match vectors.len() {
        0 => Ok(positions),
        1 => Ok(vectors),
        _ => Err(damaged(&data.file.file.path, "it has several deletion vectors")),
    }
}

fn deletion_vector(entry: &Entry) -> Option<DeletionVector> {
    let data_file = entry.referenced_file.clone()?;
    let offset = entry.vector_offset?;
    let end = offset.checked_add(entry.vector_bytes?).filter(|end| *end <= entry.bytes)?;
    Some(DeletionVector { data_file, range: offset..end, rows: entry.rows })
}

fn converted(text: &str, column: &ColumnDef, file: &str) -> Result<Option<Datum>, SqlError> {
    constant(text, column).map_err(|error| damaged(file, format!("column \"{}\": {}", column.name, error.message)))
}

fn literal_bytes(literal: &Literal) -> usize {
    match literal {
        Literal::Text(text) => size_of::<Literal>() + text.len(),
        Literal::Bytes(bytes) => size_of::<Literal>() + bytes.len(),
        _ => size_of::<Literal>(),
    }
}

/// Estimates the memory of a constant or of one bound, with its share of the structure around it.
fn datum_bytes(datum: &Option<Datum>) -> usize {
    let own = size_of::<ColumnBounds>() / 2;
    match datum {
        Some(Datum::Text(text)) => own + text.len(),
        Some(Datum::Bytes(bytes)) => own + bytes.len(),
        _ => own,
    }
}
