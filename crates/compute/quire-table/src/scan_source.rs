//! What a scan asks of a compute node: pages, rows that storage filters, indexes, and parts of documents.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::ArrayRef;
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use async_trait::async_trait;
use datafusion::common::DataFusionError;
use datafusion::physical_expr::PhysicalExpr;
use quire_cache::{Decode, Loading};
use quire_client::ScanReply;
use quire_functions::functions::{MemberOfDocument, member_of_document, part_of_document, path_by_members};
use quire_scan::{
    ColumnSource, FilterResponse, IndexSearch, PendingColumn, PrefetchWindow, ScanCounters, ScanError, SeekTarget, TakenMember, Tier,
    WantedPage,
};
use quire_segment::Member;
use quire_types::{ColumnDef, ColumnId, PageId, PageRead, ROW_ID_COLUMN, RowFilter, ScanExtent, SegmentMeta, SqlType, TableDef};

use crate::indexes::scan_lookup::{self, external};
use crate::page_reader::{PageColumns, cache_error, decode_error, missing, moved};

/// The page latency from which scans prefetch speculatively. A page takes 1 or 2 ms from a storage node's cache, and 10 to 50 from an
/// object store.
const FAR: Duration = Duration::from_millis(5);

impl PageColumns {
    async fn column_for(
        &self,
        scan: Option<ScanExtent>,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: &ColumnDef,
    ) -> Result<(ArrayRef, Tier, u64), ScanError> {
        match self.page_for(scan, segment, row_group, column.id, column.ty).await? {
            Some(page) => Ok(page),
            None => Ok((missing(column, segment.row_groups[row_group].rows as usize)?, Tier::Memory, 0)),
        }
    }

    async fn row_ids_for(&self, scan: Option<ScanExtent>, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError> {
        let page = self.page_for(scan, segment, row_group, ROW_ID_COLUMN, SqlType::Int8).await?;
        page.map(|(array, _, _)| array).ok_or_else(|| decode_error(format!("segment {:016x}", segment.id.0), "it has no row id column"))
    }
}

#[async_trait]
impl ColumnSource for PageColumns {
    fn resident(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef> {
        self.cache().decoded_if_resident(&PageId { segment: segment.id, row_group: row_group as u32, column: column.id })
    }

    fn is_far(&self, segment: &SegmentMeta, row_group: usize, column: &ColumnDef) -> bool {
        // a column that came later than the segment is nowhere
        self.cache().remote_latency() >= FAR
            && segment.page_read(row_group, column.id).is_some_and(|read| !self.cache().has_for_scans(&read.page))
    }

    async fn column(&self, segment: &Arc<SegmentMeta>, row_group: usize, column: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.column_for(None, segment, row_group, column).await
    }

    async fn scanned_column(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        column: &ColumnDef,
        scan: ScanExtent,
    ) -> Result<(ArrayRef, Tier, u64), ScanError> {
        self.column_for(Some(scan), segment, row_group, column).await
    }

    fn prefetch<'a>(&'a self, pages: &'a [WantedPage], scan: ScanExtent) -> Result<Vec<PendingColumn<'a>>, ScanError> {
        let mut reads = vec![];
        let mut decoded: Vec<(PageRead, Decode)> = vec![];
        for WantedPage { segment, row_group, column } in pages {
            let lacks = || decode_error(format!("segment {}", segment.id), format!("it has no column {}", column.name));
            let read = segment.page_read(*row_group, column.id).ok_or_else(lacks)?;
            reads.push(read);
            decoded.push((read, Box::new(self.decoder(segment, *row_group, column.id, column.ty)?)));
        }
        let pending = |(loading, read): (Loading, PageRead)| -> PendingColumn<'a> {
            Box::pin(async move { loading.await.map(|page| moved(page, read)).map_err(|error| cache_error(read.page, error)) })
        };
        Ok(self.cache().prefetch(decoded, scan).into_iter().zip(reads).map(pending).collect())
    }

    fn prefetch_window(&self) -> PrefetchWindow {
        let cache = self.cache();
        PrefetchWindow {
            latency: cache.remote_latency(),
            memory_bytes: cache.prefetch_bytes_max(),
            used_bytes: self.prefetched_bytes.clone(),
        }
    }

    async fn scanned_row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize, scan: ScanExtent) -> Result<ArrayRef, ScanError> {
        self.row_ids_for(Some(scan), segment, row_group).await
    }

    fn read_ahead(&self, page: PageId) -> bool {
        self.cache().read_ahead(&page)
    }

    fn is_cached(&self, page: PageId) -> bool {
        self.cache().has_for_scans(&page)
    }

    fn can_keep(&self, scan_bytes: u64) -> bool {
        self.cache().can_keep(scan_bytes)
    }

    async fn filtered(&self, segment: &SegmentMeta, filter: &RowFilter) -> FilterResponse {
        let (positions, rows, moved_bytes) = match self.client.scan(segment, filter).await {
            ScanReply::Found { positions, rows, moved_bytes } => (positions, rows, moved_bytes),
            ScanReply::TooMany => return FilterResponse::TooMany,
            ScanReply::Declined => return FilterResponse::Declined,
        };
        if positions.is_empty() {
            return FilterResponse::Rows { positions: positions.into(), columns: vec![], moved_bytes };
        }
        match self.row_decoder().decode(&rows) {
            Ok(rows) if rows.num_rows() == positions.len() && rows.num_columns() == filter.columns.len() => {
                FilterResponse::Rows { positions: positions.into(), columns: rows.columns().to_vec(), moved_bytes }
            }
            other => {
                tracing::warn!(error = other.err().map(|error| error.to_string()), "storage has sent other rows than it was asked for");
                FilterResponse::Declined
            }
        }
    }

    async fn warm_up(&self, segment: &SegmentMeta, filter: &RowFilter) {
        // The request for the rows follows whatever the reply is.
        let _reply = self.client.scan(segment, filter).await;
    }

    async fn row_ids(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, ScanError> {
        self.row_ids_for(None, segment, row_group).await
    }

    async fn find(&self, search: IndexSearch<'_>, column: usize, sought: &SeekTarget) -> Result<Option<Vec<u32>>, ScanError> {
        scan_lookup::find(self, search, column, sought).await.map_err(external)
    }

    async fn leading(&self, search: IndexSearch<'_>, column: usize, order: SortOptions) -> Result<Option<Vec<u32>>, ScanError> {
        scan_lookup::leading(self, search, column, order).await.map_err(external)
    }

    fn part(&self, column: &ColumnDef, expr: &Arc<dyn PhysicalExpr>) -> Option<(ColumnId, Option<TakenMember>)> {
        let id = self.parts.id(column, part_of_document(expr)?)?;
        let member = member_of_document(expr).filter(|_| column.ty == SqlType::Jsonb);
        let taken = |MemberOfDocument { path, needs, given_by, is_cast, ascends }| TakenMember { path, needs, given_by, is_cast, ascends };
        Some((id, member.map(taken)))
    }

    fn by_members(&self, condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>, DataFusionError> {
        path_by_members(condition, schema)
    }

    fn member(&self, segment: &SegmentMeta, of: ColumnId, path: &[String]) -> Result<Option<Member>, ScanError> {
        Ok(self.footer(segment)?.members().iter().find(|member| member.of == of && member.path == path).cloned())
    }

    fn kept(&self, segment: &SegmentMeta, row_group: usize, part: ColumnId) -> Option<ArrayRef> {
        self.cache().decoded_if_resident(&PageId { segment: segment.id, row_group: row_group as u32, column: part })
    }

    fn keep(&self, segment: &SegmentMeta, row_group: usize, part: ColumnId, page: ArrayRef) {
        self.cache().keep(PageId { segment: segment.id, row_group: row_group as u32, column: part }, page);
    }

    fn has_strips(&self) -> bool {
        true
    }

    async fn few_rows(&self, search: IndexSearch<'_>, columns: &[usize], positions: &[u32]) -> Result<Option<Vec<ArrayRef>>, ScanError> {
        scan_lookup::few_rows(self, search, columns, positions).await.map(Some).map_err(external)
    }

    fn scanned(&self, table: &TableDef, index: Option<&str>, counters: &ScanCounters) {
        self.usage.scanned(table.id, index, counters);
    }

    fn sorted_by(&self, segment: &SegmentMeta) -> Result<Option<ColumnId>, ScanError> {
        Ok(self.footer(segment)?.sorted_by().first().copied())
    }
}
