//! Loads pages into the page cache before a query needs them: many at a time, and within the cache's memory.

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::datatypes::UInt8Type;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quire_kit::threads::{self, WorkerTask};
use quire_scan::ScanError;
use quire_segment::{Footer, Leaf, RunId, SegmentError};
use quire_types::{ColumnId, PageId, PageRead, ROW_ID_COLUMN, SegmentMeta, SqlType, TableDef};

use crate::page_reader::{PageColumns, cache_error, decode_error};
use crate::row_fetch::cached_block;

/// The most pages that are loaded at a time: 6,400 a second from a store that answers in 20 ms.
const PAGES_AT_ONCE: usize = 128;
/// The most pages that are loaded at a time while the loader yields to statements.
const YIELDING_PAGES_AT_ONCE: usize = 4;
/// The limit on the estimated decoded size of the pages that are being loaded. One larger page is loaded alone.
const BYTES_AT_ONCE: u64 = 128 << 20;
/// The loader leaves the memory tier's capacity divided by this number unused, because the tier's shards fill unevenly.
const MEMORY_PER_SLACK: u64 = 8;

/// Tells whether statements are running, to whose reads a loader yields.
pub type IsBusy = Box<dyn Fn() -> bool + Send + Sync>;

/// A page of a segment, with what is needed to decode it.
pub(crate) struct Load {
    segment: Arc<SegmentMeta>,
    read: PageRead,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Column(SqlType),
    /// The root or a leaf of an index's run.
    Block,
    Filter,
}

/// The part of the memory tier that a loader may fill.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    /// The memory that no other page uses.
    Free,
    /// All of the tier, so that other pages are evicted.
    All,
}

/// A window of page loads that run on the worker threads. Dropping the loader ends them.
pub(crate) struct PageLoader {
    source: Arc<PageColumns>,
    room: Room,
    is_busy: IsBusy,
    running: FuturesUnordered<WorkerTask<Result<Finished, ScanError>>>,
    /// The estimated decoded size of the running loads.
    running_bytes: u64,
    /// The size of the pages that the finished loads have put into memory.
    decoded_bytes: u64,
    /// The number of the finished loads.
    pub(crate) pages: u64,
    /// The stored size of the finished loads' pages.
    pub(crate) stored_bytes: u64,
}

struct Finished {
    estimated_bytes: u64,
    decoded_bytes: u64,
    stored_bytes: u64,
}

impl Load {
    /// Returns the load of a column's page; `None` if the segment lacks the page, or the table no longer has the column.
    pub(crate) fn of_column(table: &TableDef, segment: &Arc<SegmentMeta>, footer: &Footer, row_group: usize, id: ColumnId) -> Option<Load> {
        let read = segment.page_read(row_group, id)?;
        let ty = match footer.members().iter().find(|member| member.column == id) {
            Some(member) => member.ty,
            None if id == ROW_ID_COLUMN => SqlType::Int8,
            None => table.column(id)?.ty,
        };
        Some(Load { segment: segment.clone(), read, kind: Kind::Column(ty) })
    }

    pub(crate) fn of_block(segment: &Arc<SegmentMeta>, read: PageRead) -> Load {
        Load { segment: segment.clone(), read, kind: Kind::Block }
    }

    /// Returns the load of a run's Bloom filter, if the segment has one.
    pub(crate) fn of_filter(segment: &Arc<SegmentMeta>, footer: &Footer, run: RunId) -> Option<Load> {
        Some(Load { segment: segment.clone(), read: footer.filter(segment, run)?.read, kind: Kind::Filter })
    }

    /// Reads the root of a run into memory, and returns the loads of its leaves; none if the segment lacks the run.
    pub(crate) async fn of_leaves(source: &PageColumns, segment: &Arc<SegmentMeta>, run: RunId) -> Result<Vec<Load>, ScanError> {
        let Some(stored) = source.footer(segment)?.run(segment, run) else { return Ok(vec![]) };
        let page = stored.root().page;
        let (root, _) = cached_block(source, segment, stored.root()).boxed().await.map_err(|error| cache_error(page, error))?;
        let malformed = |error: SegmentError| decode_error(format!("page {page}"), error);
        let run = stored.open(root.as_primitive::<UInt8Type>().values().inner().clone()).map_err(malformed)?;
        let mut leaves = vec![];
        for number in 0..run.leaf_count() {
            if let Leaf::Stored(read) = run.leaf(number).map_err(malformed)? {
                leaves.push(Load::of_block(segment, read));
            }
        }
        Ok(leaves)
    }

    pub(crate) fn page(&self) -> PageId {
        self.read.page
    }

    /// Estimates the memory that the page needs. Few columns decode to more than four times their stored size plus a word for each row.
    fn estimated_bytes(&self) -> u64 {
        let stored = u64::from(self.read.length);
        match self.kind {
            Kind::Column(_) => 4 * stored + 8 * u64::from(self.segment.row_groups[self.read.page.row_group as usize].rows),
            Kind::Block | Kind::Filter => stored,
        }
    }

    /// Puts the page into memory by the path that queries take, and returns its size there.
    async fn decode(&self, source: &PageColumns) -> Result<u64, ScanError> {
        let page = self.page();
        let bytes = match self.kind {
            Kind::Column(ty) => {
                let decoded = source.page(&self.segment, page.row_group as usize, page.column, ty).boxed().await?;
                decoded.map_or(0, |(array, _, _)| array.get_array_memory_size())
            }
            Kind::Block => {
                let block = cached_block(source, &self.segment, self.read).boxed().await;
                block.map_err(|error| cache_error(page, error))?.0.get_array_memory_size()
            }
            Kind::Filter => {
                let slot = source.cache().filter_slot(self.read);
                source.cache().filter(&slot).boxed().await.map_err(|error| cache_error(page, error))?;
                self.read.length as usize
            }
        };
        Ok(bytes as u64)
    }
}

impl PageLoader {
    pub(crate) fn new(source: Arc<PageColumns>, room: Room, is_busy: IsBusy) -> PageLoader {
        let running = FuturesUnordered::new();
        PageLoader { source, room, is_busy, running, running_bytes: 0, decoded_bytes: 0, pages: 0, stored_bytes: 0 }
    }

    /// Starts to load a page into memory, once the window has a place. Returns the load if the page does not fit.
    pub(crate) async fn load_into_memory(&mut self, load: Load) -> Result<Option<Load>, ScanError> {
        let estimated_bytes = load.estimated_bytes();
        // Finished loads count with their real size, which may leave room.
        while !self.running.is_empty() && (self.is_window_full(estimated_bytes) || !self.has_room_for(estimated_bytes)) {
            self.finish_one().await?;
        }
        if !self.has_room_for(estimated_bytes) {
            return Ok(Some(load));
        }
        let source = self.source.clone();
        let room = self.room;
        self.running_bytes += estimated_bytes;
        self.running.push(threads::spawn_on_workers("load a page", async move {
            let decoded_bytes = load.decode(&source).await?;
            if room == Room::All {
                // A full memory tier first evicts the pages that were used only once.
                source.cache().decoded_if_resident(&load.page());
            }
            Ok(Finished { estimated_bytes, decoded_bytes, stored_bytes: load.read.length.into() })
        }));
        Ok(None)
    }

    /// Starts to load a page into the disk cache, once the window has a place, unless the node has the page.
    pub(crate) async fn load_onto_disk(&mut self, load: Load) -> Result<(), ScanError> {
        let read = load.read;
        if self.source.cache().has(&read.page) {
            return Ok(());
        }
        let estimated_bytes = load.estimated_bytes();
        while !self.running.is_empty() && self.is_window_full(estimated_bytes) {
            self.finish_one().await?;
        }
        let source = self.source.clone();
        self.running_bytes += estimated_bytes;
        self.running.push(threads::spawn_on_workers("load a page", async move {
            source.cache().encoded(read).await.map_err(ScanError::Page)?;
            Ok(Finished { estimated_bytes, decoded_bytes: 0, stored_bytes: read.length.into() })
        }));
        Ok(())
    }

    /// Waits for all running loads.
    pub(crate) async fn finish(&mut self) -> Result<(), ScanError> {
        while !self.running.is_empty() {
            self.finish_one().await?;
        }
        Ok(())
    }

    async fn finish_one(&mut self) -> Result<(), ScanError> {
        let finished = self.running.next().await.expect("a load is running")?;
        self.running_bytes -= finished.estimated_bytes;
        self.decoded_bytes += finished.decoded_bytes;
        self.stored_bytes += finished.stored_bytes;
        self.pages += 1;
        Ok(())
    }

    fn is_window_full(&self, added_bytes: u64) -> bool {
        let running = self.running.len();
        running >= PAGES_AT_ONCE
            || self.running_bytes + added_bytes > BYTES_AT_ONCE
            || running >= YIELDING_PAGES_AT_ONCE && (self.is_busy)()
    }

    fn has_room_for(&self, added_bytes: u64) -> bool {
        let cache = self.source.cache();
        // The loader's own count ends the loading even if the tier evicts pages before it looks full.
        let used = match self.room {
            Room::Free => self.decoded_bytes.max(cache.memory_bytes()),
            Room::All => self.decoded_bytes,
        };
        let capacity = cache.capacity_bytes();
        used + self.running_bytes + added_bytes <= capacity - capacity / MEMORY_PER_SLACK
    }
}
