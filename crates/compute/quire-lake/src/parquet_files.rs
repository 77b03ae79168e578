//! Reads users' Parquet files: their footers, and their column chunks as packed pages.
//!
//! The node fetches the bytes, and a child process of [`crate::readers`] interprets them. `describe` turns a footer into a [`FileFooter`],
//! with `bounds`. `decode` turns a chunk, which it reads through `blocks`, into converted and packed arrays, and `arrays` carries these to
//! the node. The node checks all that it receives.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use futures::FutureExt;
use quire_cache::MemoryCache;
use quire_error::{SqlError, sqlstate};
use quire_files::footers::{NO_FOOTER, TAIL_BYTES, footer_range};
use quire_kit::threads;
use quire_types::{ColumnDef, FileInfo, SqlType};

use crate::Lake;
use crate::errors::{damaged, file_error};
use crate::readers::{BLOCK_BYTES_MAX, Failure, Fetch, Job, JobError};
use decode::ChunkRequest;

mod arrays;
mod blocks;
mod bounds;
mod decode;
mod describe;
mod footer;
#[cfg(test)]
mod tests;

pub(crate) use decode::decode_chunk;
pub(crate) use describe::describe_footer;
pub(crate) use footer::{FileColumn, FileFooter, FileRowGroup};

/// The size of the cache of footers: about ten thousand files with ten columns and one row group.
const CACHED_BYTES_MAX: usize = 32 << 20;
/// The largest footer, which describes about half a million column chunks.
const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// The most that a chunk counts among the bytes that are being decoded. A larger one usually has many pages.
const PAGE_BYTES_COUNTED_MAX: u64 = 32 << 20;
/// The first read of a file's end takes one part in so many, within (below) a least and a greatest size. A footer rarely has more.
const TAIL_ONE_IN: u64 = 512;
const TAIL_BYTES_MIN: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 1 << 20;

/// The recently used footers, by location and file.
pub(crate) struct Footers(MemoryCache<(String, FileInfo), FileFooter>);

impl Default for Footers {
    fn default() -> Footers {
        Footers(MemoryCache::new(CACHED_BYTES_MAX, FileFooter::memory_bytes))
    }
}

/// Some rows of one column in one row group.
pub(crate) struct ChunkRead<'a> {
    pub(crate) location: &'a str,
    pub(crate) file: &'a FileInfo,
    pub(crate) footer: &'a FileFooter,
    pub(crate) row_group: usize,
    /// A position in the footer's columns.
    pub(crate) column: usize,
    /// Adjacent ranges of the row group's rows, each of which becomes one page.
    pub(crate) slices: &'a [Range<u64>],
    pub(crate) to: &'a ColumnDef,
}

impl Lake {
    /// Returns a file's footer, from the cache or else usually by one read of the file's end.
    pub(crate) async fn footer(&self, location: &str, file: &FileInfo) -> Result<Arc<FileFooter>, SqlError> {
        if let Some(footer) = self.cached_footer(location, file) {
            return Ok(footer);
        }
        let described = self.described_footer(location, file).boxed().await?;
        let file_bytes = file.bytes;
        let footer = threads::spawn_on_workers("check a footer", async move { FileFooter::received(&described, file_bytes) }).await;
        let footer = footer.map_err(|reason| damaged(&file.path, reason))?;
        Ok(self.footers.0.insert((location.to_string(), file.clone()), footer))
    }

    pub(crate) fn cached_footer(&self, location: &str, file: &FileInfo) -> Option<Arc<FileFooter>> {
        self.footers.0.get(&(location.to_string(), file.clone()))
    }

    /// Fetches a file's footer, and returns a child's description of it.
    async fn described_footer(&self, location: &str, file: &FileInfo) -> Result<Vec<u8>, SqlError> {
        if file.bytes < TAIL_BYTES as u64 {
            return Err(damaged(&file.path, NO_FOOTER));
        }
        let tail_start = file.bytes.saturating_sub((file.bytes / TAIL_ONE_IN).clamp(TAIL_BYTES_MIN, TAIL_BYTES_MAX));
        let mut admitted = self.readers.admit(file.bytes - tail_start).await;
        let tail = self.fetch_range(location, file, tail_start..file.bytes).await?;
        let range = footer_range(&tail, file.bytes).ok_or_else(|| damaged(&file.path, NO_FOOTER))?;
        if range.end - range.start > FOOTER_BYTES_MAX {
            return Err(beyond_limit(file, format!("its footer has more than {} MiB", FOOTER_BYTES_MAX >> 20)));
        }
        let footer = if range.start >= tail_start {
            tail.slice((range.start - tail_start) as usize..tail.len() - TAIL_BYTES)
        } else {
            drop((tail, admitted));
            admitted = self.readers.admit(range.end - range.start).await;
            self.fetch_range(location, file, range).await?
        };
        let parts = self.readers.run_with(Job::Footer, vec![footer], None).await;
        drop(admitted);
        Ok(parts.map_err(|failure| read_error(file, None, failure))?.pop().unwrap_or_default())
    }

    /// Returns a packed page of the type of `read.to` for each slice. The values are converted as by COPY in a session with UTC.
    pub(crate) async fn read_chunk(&self, read: ChunkRead<'_>) -> Result<Vec<ArrayRef>, SqlError> {
        let ChunkRead { file, to, .. } = read;
        if needs_catalog(to.ty) {
            let what = format!("column \"{}\" has a type that cannot be read from a foreign file", to.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, what).with_hint("Declare the column as text, and cast it."));
        }
        let column_error = |failure: Failure| read_error(file, Some(to), failure);
        let request = ChunkRequest::of(read.footer, read.row_group, read.column, read.slices, to);
        let request = request.map_err(|error| column_error(Failure::File(error)))?;
        let parts = self.decoded_chunk(&read, request).boxed().await.map_err(column_error)?;
        let lengths: Vec<usize> = read.slices.iter().map(|slice| (slice.end - slice.start) as usize).collect();
        let ty = to.ty;
        let pages = threads::spawn_on_workers("check pages", async move { arrays::from_parts(parts, &ty.arrow(), &lengths) }).await;
        let pages = pages.map_err(|error| column_error(Failure::File(error)))?;
        if !to.nullable && pages.iter().any(|page| page.null_count() > 0) {
            return Err(column_error(Failure::File(JobError::damaged("it is declared NOT NULL, but the file has a NULL"))));
        }
        Ok(pages)
    }

    /// Fetches a chunk's first block, which usually is all of it, and then has a child decode the chunk.
    async fn decoded_chunk(&self, read: &ChunkRead<'_>, request: Vec<u8>) -> Result<Vec<Vec<u8>>, Failure> {
        let stored = &read.footer.row_groups[read.row_group].chunks[read.column];
        let chunk = &stored.range;
        let first = chunk.start..chunk.end.min(chunk.start + BLOCK_BYTES_MAX);
        // Each later block takes the place of the one before it. But DuckDB may write a whole chunk as one page, which the child holds.
        let _admitted = self.readers.admit(stored.uncompressed_bytes.min(PAGE_BYTES_COUNTED_MAX).max(first.end - first.start)).await;
        let block = self.fetch_range(read.location, read.file, first).await.map_err(Failure::Other)?;
        let fetch: Fetch<'_> = &|range: Range<u64>| {
            async move {
                if range.start < chunk.start || range.end > chunk.end {
                    return Err(damaged(&read.file.path, "a page lies outside its column chunk"));
                }
                self.fetch_range(read.location, read.file, range).await
            }
            .boxed()
        };
        self.readers.run_with(Job::Chunk, vec![request.into(), block], Some(fetch)).await
    }

    async fn fetch_range(&self, location: &str, file: &FileInfo, range: Range<u64>) -> Result<Bytes, SqlError> {
        self.client.read_file(location, file, range).boxed().await.map_err(file_error)
    }
}

/// Whether the input of a type depends on the catalog, as pages that all sessions share must not.
fn needs_catalog(ty: SqlType) -> bool {
    matches!(ty.element().unwrap_or(ty), SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Reg(_))
}

fn read_error(file: &FileInfo, column: Option<&ColumnDef>, failure: Failure) -> SqlError {
    let place = column.map(|column| format!("column \"{}\": ", column.name)).unwrap_or_default();
    match failure {
        Failure::File(error @ JobError::Damaged(_)) => damaged(&file.path, format!("{place}{error}")),
        Failure::File(error @ JobError::TooLarge) => beyond_limit(file, format!("{place}{error}")),
        Failure::Other(error) => error,
    }
}

fn beyond_limit(file: &FileInfo, reason: String) -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("cannot read file \"{}\": {reason}", file.path))
}
