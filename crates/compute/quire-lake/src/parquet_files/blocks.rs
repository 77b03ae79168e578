//! In a child process: the bytes of a chunk, as a file for the Parquet library.
//!
//! The first block arrives with the job. The others of a large chunk are pulled from the node when they are read.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, Length};

use crate::readers::{BLOCK_BYTES_MAX, Pull};

/// The least size of a pulled block. The leaves of a nested column are read side by side, and share the size of one block.
const BLOCK_BYTES_MIN: u64 = 1 << 20;

#[derive(Clone)]
pub(super) struct Blocks {
    first: Block,
    /// The place of each leaf in the file, and the block that was pulled last for it.
    leaves: Arc<[(Range<u64>, Mutex<Block>)]>,
    pull: Pull,
}

#[derive(Clone, Default)]
struct Block {
    start: u64,
    bytes: Bytes,
}

impl Block {
    /// Returns the block's bytes from a position of the file on, if it has that position.
    fn rest(&self, position: u64) -> Option<Bytes> {
        let skipped = position.checked_sub(self.start)?;
        (skipped < self.bytes.len() as u64).then(|| self.bytes.slice(skipped as usize..))
    }
}

impl Blocks {
    /// `first` has the bytes from the start of the first leaf on.
    pub(super) fn new(leaves: impl Iterator<Item = Range<u64>>, first: Bytes, pull: Pull) -> Blocks {
        let leaves: Arc<[(Range<u64>, Mutex<Block>)]> = leaves.map(|leaf| (leaf, Mutex::default())).collect();
        let start = leaves.iter().map(|(leaf, _)| leaf.start).min().unwrap_or(0);
        Blocks { first: Block { start, bytes: first }, leaves, pull }
    }

    /// Returns at least one byte from a position of the file on.
    fn rest(&self, position: u64) -> io::Result<Bytes> {
        if let Some(rest) = self.first.rest(position) {
            return Ok(rest);
        }
        let found = self.leaves.iter().find(|(leaf, _)| leaf.contains(&position));
        let (leaf, last) = found.ok_or_else(|| io::Error::other("a page lies outside its column chunk"))?;
        let mut last = last.lock();
        if let Some(rest) = last.rest(position) {
            return Ok(rest);
        }
        let block_bytes = (BLOCK_BYTES_MAX / self.leaves.len() as u64).max(BLOCK_BYTES_MIN);
        *last = Block { start: position, bytes: (self.pull)(position..leaf.end.min(position + block_bytes))? };
        Ok(last.bytes.clone())
    }

    fn reader(&self, position: u64) -> BlockReader {
        BlockReader { blocks: self.clone(), position, rest: Bytes::new() }
    }
}

impl Length for Blocks {
    fn len(&self) -> u64 {
        self.leaves.iter().map(|(leaf, _)| leaf.end).max().unwrap_or(0)
    }
}

impl ChunkReader for Blocks {
    type T = BlockReader;

    fn get_read(&self, start: u64) -> Result<BlockReader, ParquetError> {
        Ok(self.reader(start))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let rest = if length == 0 { Bytes::new() } else { self.rest(start)? };
        if rest.len() >= length {
            return Ok(rest.slice(..length));
        }
        let mut bytes = vec![0; length];
        self.reader(start).read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

/// Reads across blocks.
pub(super) struct BlockReader {
    blocks: Blocks,
    position: u64,
    /// The bytes of the current block from `position` on.
    rest: Bytes,
}

impl Read for BlockReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && !out.is_empty() {
            self.rest = self.blocks.rest(self.position)?;
        }
        let count = out.len().min(self.rest.len());
        out[..count].copy_from_slice(&self.rest.split_to(count));
        self.position += count as u64;
        Ok(count)
    }
}
