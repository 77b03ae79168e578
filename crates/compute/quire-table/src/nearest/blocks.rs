//! Reads the blocks of a vector index through the page cache.

use arrow::buffer::Buffer;
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_segment::{Block, Leaf, Run, RunId, StoredRun};
use quire_types::{PageRead, SegmentMeta};

use super::numbered_rows::NumberedTable;
use crate::row_fetch::counted_block;
use crate::row_reader::run_error;

/// A segment of a searched table.
#[derive(Clone, Copy)]
pub(super) struct SegmentBlocks<'a> {
    pub(super) table: &'a NumberedTable,
    pub(super) segment: &'a SegmentMeta,
}

impl SegmentBlocks<'_> {
    pub(super) fn stored(self, id: RunId) -> Result<Option<StoredRun>, SqlError> {
        Ok(self.table.searched.table.source.footer(self.segment).map_err(scan_error)?.run(self.segment, id))
    }

    /// Returns the segment's run of lists, if it has one with any list.
    pub(super) fn stored_lists(self) -> Result<Option<StoredRun>, SqlError> {
        Ok(self.stored(self.table.codes().lists_id)?.filter(|run| run.leaf_bytes() > 0))
    }

    pub(super) async fn open(self, stored: StoredRun) -> Result<Run, SqlError> {
        stored.open(self.block(stored.root()).await?).map_err(run_error)
    }

    /// Returns the contents of a leaf.
    pub(super) async fn leaf(self, run: &Run, number: usize) -> Result<Buffer, SqlError> {
        let leaf = match run.leaf(number).map_err(run_error)? {
            Leaf::InMemory(leaf) => leaf,
            Leaf::Stored(read) => Block::new(self.block(read).await?).map_err(run_error)?,
        };
        leaf.codes().map_err(run_error)
    }

    async fn block(self, read: PageRead) -> Result<Buffer, SqlError> {
        counted_block(&self.table.searched.table.source, self.segment, read, &self.table.fetched).await
    }
}
