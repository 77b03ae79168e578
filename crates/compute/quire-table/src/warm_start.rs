//! A compute node's warm start. Each node leaves the ids of its cached pages with the leader, and a new node loads the pages that its group
//! has listed. A list is only a hint: ids that the current snapshot lacks are ignored, and the bytes come from the page service.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_client::{Peers, View};
use quire_kit::clock;
use quire_scan::ScanError;
use quire_segment::{RunId, is_run_block};
use quire_types::{PageId, SegmentId, SegmentMeta, TableDef, TableView};

pub use crate::page_loader::IsBusy;
use crate::page_loader::{Load, PageLoader, Room};
use crate::page_reader::PageColumns;
use crate::permits::Permit;

/// The interval at which a node leaves a new list while its cache changes.
const CHANGED_LIST_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which a node leaves its list again although its cache is unchanged, since a new leader has no lists.
const SAME_LIST_INTERVAL: Duration = Duration::from_secs(30);
/// The pause before a starting node asks storage again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The number of tables whose descriptions and delta rows are requested at a time.
const TABLES_AT_ONCE: usize = 8;

/// The listed pages of one segment, sorted.
struct HotSegment {
    table: Arc<TableDef>,
    segment: Arc<SegmentMeta>,
    pages: Vec<PageId>,
}

/// Loads the hot pages of this node's group into free memory, and then awaits `planning`, for at most `time_max` in all. Then tells the
/// other nodes that this node is warm, whatever the outcome.
pub async fn warm_up(source: Arc<PageColumns>, peers: Arc<Peers>, time_max: Duration, is_busy: IsBusy, planning: BoxFuture<'_, ()>) {
    let began = clock::now();
    let mut loader = PageLoader::new(source.clone(), Room::Free, is_busy);
    let work = load_hot_pages(&source, &peers, &mut loader).then(|loaded| planning.map(|()| loaded));
    let outcome = match clock::timeout(time_max, work.boxed()).await {
        Ok(Ok(true)) => "complete".to_string(),
        Ok(Ok(false)) => "the page cache is full".to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the time is over".to_string(),
    };
    let seconds = clock::since(began).as_secs_f64();
    metrics::counter!("quire_sql_warm_up_pages_total").increment(loader.pages);
    metrics::gauge!("quire_sql_warm_up_seconds").set(seconds);
    tracing::info!(pages = loader.pages, bytes = loader.stored_bytes, seconds, outcome, "the warm-up has ended");
    peers.end_warm_up();
}

/// Keeps the leader's list of this node's hot pages current until the future is dropped.
pub async fn keep_listing(source: &PageColumns, peers: &Peers) {
    let mut listed_misses = None;
    let mut listed_at = clock::now();
    loop {
        clock::sleep(CHANGED_LIST_INTERVAL).await;
        let stats = source.cache().stats();
        let misses = Some(stats.disk_hits + stats.remote_reads);
        let is_due = misses != listed_misses || clock::since(listed_at) >= SAME_LIST_INTERVAL;
        if is_due && leave_list(source, peers).await {
            listed_misses = misses;
            listed_at = clock::now();
        }
    }
}

/// Leaves the list of this node's hot pages with the leader, unless the node is still warming up or has none. Returns whether it did.
pub async fn leave_list(source: &PageColumns, peers: &Peers) -> bool {
    if peers.own().is_warming {
        return false;
    }
    let mut pages = source.cache().hot_pages();
    // Strips serve single rows, and would crowd the whole pages out of the list.
    pages.retain(|page| page.row_group < PageId::FIRST_PART || is_run_block(*page));
    if pages.is_empty() {
        return false;
    }
    match peers.leave_hot_pages(&pages).await {
        Ok(count) => {
            metrics::gauge!("quire_sql_hot_pages").set(count as f64);
            true
        }
        Err(error) => {
            tracing::debug!(%error, "the leader has not taken the list of hot pages");
            false
        }
    }
}

/// Loads the group's hot pages. Returns whether all have found room.
async fn load_hot_pages(source: &PageColumns, peers: &Peers, loader: &mut PageLoader) -> Result<bool, ScanError> {
    let pages = loop {
        match peers.hot_pages().await {
            Ok(pages) => break pages,
            Err(error) => tracing::debug!(%error, "the leader has not sent the hot pages"),
        }
        clock::sleep(RETRY_PAUSE).await;
    };
    if pages.is_empty() {
        return Ok(true);
    }
    let view = loop {
        match source.client.snapshot().boxed().await {
            Ok(view) => break view,
            Err(error) => tracing::debug!(%error, "the warm-up has no snapshot yet"),
        }
        clock::sleep(RETRY_PAUSE).await;
    };
    let segments = find_segments(source, &view, &pages).await?;
    let is_complete = load_roots(source, &segments, loader).await? && load_pages(source, &segments, loader).await?;
    loader.finish().await?;
    Ok(is_complete)
}

/// Prepares the tables that have listed pages, and returns their segments in the order of the list.
async fn find_segments(source: &PageColumns, view: &View, pages: &[PageId]) -> Result<Vec<HotSegment>, ScanError> {
    let tables = tables_with(view, pages);
    let prepared: Vec<_> = tables.iter().map(|table| prepare_table(source, view, table)).collect();
    let prepared: Vec<Arc<TableView>> = stream::iter(prepared).buffered(TABLES_AT_ONCE).try_collect().await?;
    let mut known = HashMap::new();
    for (table, rows) in tables.iter().zip(&prepared) {
        for segment in rows.segments.iter() {
            known.insert(segment.id, (table, segment));
        }
    }
    let mut segments = vec![];
    for listed in pages.chunk_by(|one, next| one.segment == next.segment) {
        let Some(&(table, segment)) = known.get(&listed[0].segment) else { continue };
        let mut pages = listed.to_vec();
        pages.sort_unstable();
        segments.push(HotSegment { table: table.clone(), segment: segment.clone(), pages });
    }
    Ok(segments)
}

/// Returns a table for each listed segment that the snapshot has. Clones share segments, and the first of them stands for all.
fn tables_with(view: &View, pages: &[PageId]) -> Vec<Arc<TableDef>> {
    let mut sought: HashSet<SegmentId> = pages.iter().map(|page| page.segment).collect();
    let mut tables = vec![];
    for (id, rows) in view.tables.iter() {
        let Some(table) = view.catalog.tables.get(id) else { continue };
        let before = sought.len();
        for segment in rows.segments.ids() {
            sought.remove(&segment);
        }
        if sought.len() < before {
            tables.push(table.clone());
        }
    }
    tables
}

/// Caches what a table's first query would wait for besides pages: the descriptions of its segments, its delta rows and its statistics.
async fn prepare_table(source: &PageColumns, view: &View, table: &Arc<TableDef>) -> Result<Arc<TableView>, ScanError> {
    // This needs no privilege, since no row reaches a client.
    let rows = source.rows(view, Permit::for_constraint(table)).boxed().await?;
    source.delta_runs(table, &rows, view.lsn).boxed().await?;
    // The statistics of all columns are computed together.
    source.statistics.distinct(table, &rows, 0);
    Ok(rows)
}

/// Loads the roots and Bloom filters of the runs that have listed blocks. The roots locate the leaves, so they come first.
async fn load_roots(source: &PageColumns, segments: &[HotSegment], loader: &mut PageLoader) -> Result<bool, ScanError> {
    for hot in segments {
        let footer = source.footer(&hot.segment)?;
        for (run, root) in hot.listed_runs(source)? {
            let loads: Vec<Load> = std::iter::once(root).chain(Load::of_filter(&hot.segment, &footer, run)).collect();
            if !load_absent(source, loads, loader).await? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Loads the listed leaves of runs and pages of columns.
async fn load_pages(source: &PageColumns, segments: &[HotSegment], loader: &mut PageLoader) -> Result<bool, ScanError> {
    for hot in segments {
        let mut loads = vec![];
        for (run, _) in hot.listed_runs(source)? {
            loads.extend(Load::of_leaves(source, &hot.segment, run).await?);
        }
        loads.retain(|leaf| hot.pages.binary_search(&leaf.page()).is_ok());
        let footer = source.footer(&hot.segment)?;
        for page in &hot.pages {
            loads.extend(Load::of_column(&hot.table, &hot.segment, &footer, page.row_group as usize, page.column));
        }
        if !load_absent(source, loads, loader).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Starts the loads of the pages that are not in memory. Returns false at the first page that finds no room.
async fn load_absent(source: &PageColumns, loads: Vec<Load>, loader: &mut PageLoader) -> Result<bool, ScanError> {
    for load in loads {
        if !source.cache().is_resident(&load.page()) && loader.load_into_memory(load).await?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

impl HotSegment {
    /// Returns the runs of which a block is listed, each with the load of its root.
    fn listed_runs(&self, source: &PageColumns) -> Result<Vec<(RunId, Load)>, ScanError> {
        let footer = source.footer(&self.segment)?;
        let mut runs = vec![];
        for id in footer.run_ids() {
            let Some(root) = footer.run(&self.segment, id).map(|run| run.root()) else { continue };
            // All blocks of a run have its number as their column.
            if self.pages.iter().any(|page| is_run_block(*page) && page.column == root.page.column) {
                runs.push((id, Load::of_block(&self.segment, root)));
            }
        }
        Ok(runs)
    }
}
