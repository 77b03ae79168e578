//! Reads the positions of a data file's deleted rows: from position delete files, or from a deletion vector.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::Int64Type;
use bytes::Buf;
use flate2::Crc;
use futures::{StreamExt, future, stream};
use parking_lot::Mutex;
use quire_cache::MemoryCache;
use quire_error::SqlError;
use quire_kit::{clock, task};
use quire_segment::unpack;
use quire_types::{ColumnDef, ColumnId, FileInfo, SqlType};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::too_large;
use crate::Lake;
use crate::errors::{damaged, file_error};
use crate::listing::DataFile;
use crate::parquet_files::ChunkRead;

/// The field ids that Iceberg reserves for the two columns of a position delete file.
pub(super) const PATH_FIELD: i32 = 2_147_483_546;
const POSITION_FIELD: i32 = 2_147_483_545;
const VECTOR_MAGIC: [u8; 4] = [0xd1, 0xd3, 0x39, 0x64];

/// The maximum size of the positions in one delete file, which is a bit for each of a billion rows.
const POSITIONS_BYTES_MAX: usize = 128 << 20;
/// The maximum number of rows in a position delete file, which are decoded in about ten seconds. Writers aim at files of 64 MiB.
const DELETE_ROWS_MAX: u64 = 200_000_000;
/// The number of rows that are unpacked at once, which is the most that a slice of a column chunk may have.
const SLICE_ROWS: u64 = 131_072;
/// The number of one data file's delete files that are read at once. A scan also asks for many data files at once.
const FILES_AT_ONCE: usize = 4;
/// The memory for decoded delete files.
const CACHE_BYTES: usize = POSITIONS_BYTES_MAX;
/// The estimated memory of a data file's positions, without its path and its bits.
const BITMAP_BYTES: usize = 256;
/// How long a scan waits for another one that decodes the same file. The other may be a cursor from which nobody fetches.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

/// A position delete file, or one deletion vector in a Puffin file.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct DeleteFile {
    pub(super) file: FileInfo,
    pub(super) vector: Option<DeletionVector>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct DeletionVector {
    pub(super) data_file: String,
    /// The vector's bytes in the Puffin file.
    pub(super) range: Range<u64>,
    /// The number of positions that the manifest promises.
    pub(super) rows: u64,
}

/// The deleted positions in one delete file, by the path of their data file.
pub(super) type Positions = HashMap<String, RoaringTreemap>;
/// A location's name and a delete file there.
type Key = (String, Arc<DeleteFile>);

/// The delete files that have been decoded, and those that are being decoded.
pub(super) struct Decoded {
    positions: MemoryCache<Key, Positions>,
    /// A lock for each file in progress, so that a file which serves many data files is decoded once.
    turns: Mutex<HashMap<Key, Weak<tokio::sync::Mutex<()>>>>,
}

impl Default for Decoded {
    fn default() -> Decoded {
        Decoded { positions: MemoryCache::new(CACHE_BYTES, positions_bytes), turns: Mutex::default() }
    }
}

impl Decoded {
    fn turn(&self, key: &Key) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(key.clone(), Arc::downgrade(&turn));
        turn
    }
}

impl Lake {
    /// Returns the positions of a data file's deleted rows. All lie below the file's number of rows.
    pub(crate) async fn deleted_positions(&self, location: &str, file: &DataFile) -> Result<RoaringTreemap, SqlError> {
        let read = |delete: Arc<DeleteFile>| self.positions_in(location, delete);
        let mut decoded = stream::iter(file.deletes.clone()).map(read).buffered(FILES_AT_ONCE).boxed();
        let mut deleted = RoaringTreemap::new();
        while let Some(positions) = decoded.next().await {
            if let Some(own) = positions?.get(&file.file.path) {
                deleted |= own;
            }
        }
        if let Some(rows) = file.rows {
            deleted.remove_range(rows..);
        }
        Ok(deleted)
    }

    async fn positions_in(&self, location: &str, delete: Arc<DeleteFile>) -> Result<Arc<Positions>, SqlError> {
        let cache = &self.iceberg.deletes;
        let key = (location.to_string(), delete.clone());
        if let Some(cached) = cache.positions.get(&key) {
            return Ok(cached);
        }
        let turn = cache.turn(&key);
        let _guard_unless_late = clock::timeout(TURN_WAIT_MAX, turn.lock()).await;
        if let Some(cached) = cache.positions.get(&key) {
            return Ok(cached);
        }
        let positions = match &delete.vector {
            Some(vector) => Box::pin(self.read_vector(location, &delete.file, vector)).await?,
            None => Box::pin(self.read_position_deletes(location, &delete.file)).await?,
        };
        Ok(cache.positions.insert(key, positions))
    }

    async fn read_vector(&self, location: &str, file: &FileInfo, vector: &DeletionVector) -> Result<Positions, SqlError> {
        if vector.range.end - vector.range.start > POSITIONS_BYTES_MAX as u64 {
            return Err(too_many_deletes(file));
        }
        let blob = Box::pin(self.client.read_file(location, file, vector.range.clone())).await.map_err(file_error)?;
        let rows = vector.rows;
        let positions = task::blocking(move || decode_vector(&blob, rows)).await.map_err(|reason| damaged(&file.path, reason))?;
        Ok(HashMap::from([(vector.data_file.clone(), positions)]))
    }

    async fn read_position_deletes(&self, location: &str, file: &FileInfo) -> Result<Positions, SqlError> {
        let footer = Box::pin(self.footer(location, file)).await?;
        let column_of = |id: i32, name: &str| {
            let found = footer.columns.iter().position(|column| column.field_id.map_or(column.name == name, |own| own == id));
            found.ok_or_else(|| damaged(&file.path, format!("the position delete file has no column {name}")))
        };
        let path_column = column_of(PATH_FIELD, "file_path")?;
        let position_column = column_of(POSITION_FIELD, "pos")?;
        if footer.row_groups.iter().map(|group| group.rows).fold(0, u64::saturating_add) > DELETE_ROWS_MAX {
            return Err(too_many_deletes(file));
        }
        let path_type = ColumnDef::new(ColumnId(1), "file_path", SqlType::Text);
        let position_type = ColumnDef::new(ColumnId(2), "pos", SqlType::Int8);
        let mut positions = Positions::new();
        for row_group in 0..footer.row_groups.len() {
            let slices = slices_of(footer.row_groups[row_group].rows);
            if slices.is_empty() {
                continue;
            }
            let of_paths = ChunkRead { location, file, footer: &footer, row_group, column: path_column, slices: &slices, to: &path_type };
            let of_rows = ChunkRead { column: position_column, to: &position_type, ..of_paths };
            let (paths, rows) = future::try_join(Box::pin(self.read_chunk(of_paths)), Box::pin(self.read_chunk(of_rows))).await?;
            let file = file.clone();
            positions = task::blocking(move || with_row_group(positions, &paths, &rows, &file)).await?;
        }
        Ok(positions)
    }
}

fn slices_of(rows: u64) -> Vec<Range<u64>> {
    (0..rows).step_by(SLICE_ROWS as usize).map(|start| start..rows.min(start + SLICE_ROWS)).collect()
}

/// Adds a row group of a position delete file, which comes as packed slices of its two columns.
pub(super) fn with_row_group(
    mut positions: Positions,
    paths: &[ArrayRef],
    rows: &[ArrayRef],
    file: &FileInfo,
) -> Result<Positions, SqlError> {
    for (paths, rows) in paths.iter().zip(rows) {
        let paths = unpack(paths, &SqlType::Text.arrow()).map_err(|error| damaged(&file.path, error))?;
        let rows = unpack(rows, &SqlType::Int8.arrow()).map_err(|error| damaged(&file.path, error))?;
        if paths.null_count() + rows.null_count() > 0 {
            return Err(damaged(&file.path, "a position delete has a NULL"));
        }
        let paths = paths.as_string_view();
        let rows = rows.as_primitive::<Int64Type>();
        // The file is sorted by path, so a slice has few runs.
        let mut start = 0;
        while start < paths.len() {
            let path = paths.value(start);
            let end = (start + 1..paths.len()).find(|row| paths.value(*row) != path).unwrap_or(paths.len());
            let deleted = positions.entry(path.to_string()).or_default();
            for row in start..end {
                // No data file has four billion rows, and each further range of them would cost a bitmap.
                let position = u32::try_from(rows.value(row)).map_err(|_| damaged(&file.path, "a position is out of range"))?;
                deleted.insert(u64::from(position));
            }
            start = end;
        }
        if positions_bytes(&positions) > POSITIONS_BYTES_MAX {
            return Err(too_many_deletes(file));
        }
    }
    Ok(positions)
}

/// Decodes Puffin's blob `deletion-vector-v1`: a length, the magic bytes, a Roaring bitmap of 64 bits, and a checksum of the latter two.
pub(super) fn decode_vector(mut blob: &[u8], rows: u64) -> Result<RoaringTreemap, String> {
    let length = blob.try_get_u32().map_err(|_| "a deletion vector is cut off")?;
    let (checked, checksum) = blob.split_last_chunk::<4>().ok_or("a deletion vector is cut off")?;
    if checked.len() != length as usize {
        return Err("a deletion vector has another length than its manifest says".to_string());
    }
    let mut crc = Crc::new();
    crc.update(checked);
    if crc.sum() != u32::from_be_bytes(*checksum) {
        return Err("a deletion vector has a wrong checksum".to_string());
    }
    let bitmap = checked.strip_prefix(VECTOR_MAGIC.as_slice()).ok_or("a deletion vector has wrong magic bytes")?;
    let positions = RoaringTreemap::deserialize_from(bitmap).map_err(|error| format!("a deletion vector is invalid: {error}"))?;
    if positions.len() != rows {
        return Err(format!("a deletion vector has {} positions, and its manifest says {rows}", positions.len()));
    }
    Ok(positions)
}

fn positions_bytes(positions: &Positions) -> usize {
    positions.iter().map(|(path, deleted)| BITMAP_BYTES + path.len() + deleted.serialized_size()).sum()
}

fn too_many_deletes(file: &FileInfo) -> SqlError {
    too_large(format!("Iceberg's delete file \"{}\" has too many positions", file.path)).with_hint("Compact the table.")
}
