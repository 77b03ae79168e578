//! Scores all rows of a table for a search: those of segments by their codes, and those in memory exactly.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, UInt8Array};
use arrow::buffer::Buffer;
use arrow::record_batch::RecordBatch;
use futures::future::{BoxFuture, try_join_all};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_error::SqlError;
use quire_kit::{cancel, task, threads};
use quire_nearest::{Estimator, Target};
use quire_operators::errors::scan_error;
use quire_scan::{ColumnSource, ScanCounters};
use quire_segment::{Block, CODE_ROWS_MIN, CodeRun, Leaf, Run, SegmentError, unpack};
use quire_types::{ColumnDef, PageId, PageRead, SegmentMeta, TableId, VectorKind};

use crate::access::OpenTable;
use crate::indexes::unique_key::arrow_error;
use crate::page_reader::{PageColumns, decode_error, moved};
use crate::row_fetch::cached_block;
use crate::row_reader::{kept_bytes, run_error};

/// The most segments whose codes are fetched at once. One without stored codes holds a page of vectors meanwhile.
const SEGMENTS_MAX: usize = 8;
/// The least bytes that are worth a thread of their own: a few hundred microseconds.
const SHARE_BYTES_MIN: usize = 1 << 20;

static PROCESSORS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// Consecutive rows to score.
enum Piece {
    Codes(Arc<Estimator>, Buffer),
    Vectors(VectorKind, ArrayRef),
}

impl Piece {
    /// Returns the work of scoring the rows, in bytes of codes. An exact score counts as one byte for each dimension.
    fn work(&self, dimensions: usize) -> usize {
        match self {
            Piece::Codes(_, codes) => codes.len(),
            Piece::Vectors(_, vectors) => vectors.len() * dimensions,
        }
    }
}

/// Returns the committed segments of a table, and then the transaction's own.
pub(super) fn segments(table: &OpenTable) -> impl Iterator<Item = &Arc<SegmentMeta>> {
    table.committed.view.segments.iter().chain(table.own.iter().flat_map(|own| &own.segments))
}

/// Returns the score of each row of the table's [`segments`], and then of each row of `batches`. Deleted rows are among them.
pub(super) async fn of_all_rows(
    table: &OpenTable,
    run: &CodeRun,
    batches: &[&RecordBatch],
    target: Arc<Target>,
    counters: &ScanCounters,
) -> Result<Vec<f32>, SqlError> {
    let position = table.def().columns.iter().position(|column| column.id == run.index.column).expect("an index has columns of its table");
    let reader =
        CodeReader { source: &table.source, table: table.def().id, run, column: &table.def().columns[position], target: &target, counters };
    let reads: Vec<BoxFuture<'_, _>> = segments(table).map(|segment| reader.of_segment(segment).boxed()).collect();
    let stored: BoxFuture<'_, Result<Vec<Vec<Piece>>, SqlError>> = stream::iter(reads).buffered(SEGMENTS_MAX).try_collect().boxed();
    let mut pieces: Vec<Piece> = stored.await?.into_iter().flatten().collect();
    pieces.extend(batches.iter().map(|rows| Piece::Vectors(run.index.kind, rows.column(position).clone())));
    let mut shares = shares(pieces, run.index.dimensions as usize).into_iter();
    let own = shares.next().unwrap_or_default();
    let start = |share: Vec<Piece>| {
        let target = target.clone();
        threads::spawn_on_workers("score vectors", async move { scores(&share, &target) })
    };
    let others: Vec<_> = shares.map(start).collect();
    let mut all = scores(&own, &target)?;
    for other in others {
        all.extend(other.await?);
    }
    Ok(all)
}

/// Divides the pieces among the processors, in their order.
fn shares(pieces: Vec<Piece>, dimensions: usize) -> Vec<Vec<Piece>> {
    let total: usize = pieces.iter().map(|piece| piece.work(dimensions)).sum();
    let size = total.div_ceil((total / SHARE_BYTES_MIN).clamp(1, *PROCESSORS)).max(1);
    let (mut shares, mut before) = (Vec::<Vec<Piece>>::new(), 0);
    for piece in pieces {
        let number = before / size;
        before += piece.work(dimensions);
        shares.resize_with(number + 1, Vec::new);
        shares[number].push(piece);
    }
    shares
}

fn scores(pieces: &[Piece], target: &Target) -> Result<Vec<f32>, SqlError> {
    let mut scores = vec![];
    for piece in pieces {
        cancel::check()?;
        match piece {
            Piece::Codes(estimator, codes) => estimator.estimate(codes, &mut scores),
            Piece::Vectors(kind, vectors) => scores.extend(vectors.as_binary_view().iter().map(|row| target.score(*kind, row))),
        }
    }
    Ok(scores)
}

struct CodeReader<'a> {
    source: &'a PageColumns,
    table: TableId,
    run: &'a CodeRun,
    column: &'a ColumnDef,
    target: &'a Target,
    counters: &'a ScanCounters,
}

impl CodeReader<'_> {
    /// Returns a segment's codes: the stored ones, or else those that are built in memory for each row group.
    async fn of_segment(&self, segment: &Arc<SegmentMeta>) -> Result<Vec<Piece>, SqlError> {
        if let Some(stored) = self.source.footer(segment).map_err(scan_error)?.run(segment, self.run.id) {
            let run = stored.open(self.block(segment, stored.root()).await?).map_err(run_error)?;
            return self.pieces(segment, &run, segment.rows).await;
        }
        if segment.rows >= CODE_ROWS_MIN && segment.column_ordinal(self.column.id).is_some() {
            self.source.runs.missed(self.table);
        }
        let mut pieces = vec![];
        for (number, group) in segment.row_groups.iter().enumerate() {
            let run = Run::in_memory(kept_bytes(&Box::pin(self.built(segment, number)).await?)).map_err(run_error)?;
            pieces.extend(self.pieces(segment, &run, group.rows.into()).await?);
        }
        Ok(pieces)
    }

    async fn pieces(&self, segment: &SegmentMeta, run: &Run, rows: u64) -> Result<Vec<Piece>, SqlError> {
        let reads: Vec<_> = (0..run.leaf_count()).map(|number| self.leaf(segment, run, number)).collect();
        let mut leaves = try_join_all(reads).await?;
        let codes = leaves.split_off(leaves.len().min(1));
        let estimator =
            Arc::new(self.run.codebook(leaves.first().map_or(&[][..], |header| header)).map_err(run_error)?.estimator(self.target));
        if codes.iter().map(|codes| estimator.rows(codes) as u64).sum::<u64>() != rows {
            return Err(run_error(SegmentError::Inconsistent("a run of codes does not fit its rows".into())));
        }
        Ok(codes.into_iter().map(|codes| Piece::Codes(estimator.clone(), codes)).collect())
    }

    async fn leaf(&self, segment: &SegmentMeta, run: &Run, number: usize) -> Result<Buffer, SqlError> {
        let leaf = match run.leaf(number).map_err(run_error)? {
            Leaf::InMemory(leaf) => leaf,
            Leaf::Stored(read) => Block::new(self.block(segment, read).await?).map_err(run_error)?,
        };
        leaf.codes().map_err(run_error)
    }

    async fn block(&self, segment: &SegmentMeta, read: PageRead) -> Result<Buffer, SqlError> {
        let block = cached_block(self.source, segment, read).await;
        let (block, tier, bytes) = moved(block.map_err(|error| scan_error(decode_error(format!("page {}", read.page), error)))?, read);
        self.counters.page(tier, bytes, &block);
        Ok(kept_bytes(&block))
    }

    /// Returns the run of codes for a row group from the page cache, or builds it from the vectors and caches it.
    async fn built(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<ArrayRef, SqlError> {
        // Clones may give a column that a segment lacks different values.
        let column = self.source.parts.named(format!("run {} {:?}", self.run.id.0, self.column.missing));
        let column = column.ok_or_else(|| SqlError::internal("the page cache has no id left for an index"))?;
        let page = PageId { segment: segment.id, row_group: row_group as u32, column };
        if let Some(run) = self.source.cache().decoded_if_resident(&page) {
            return Ok(run);
        }
        let (vectors, tier, bytes) = self.source.column(segment, row_group, self.column).await.map_err(scan_error)?;
        self.counters.page(tier, bytes, &vectors);
        let (run, vectors) = (*self.run, unpack(&vectors, &self.column.ty.arrow()).map_err(arrow_error)?);
        let run = task::blocking(move || run.encode(&vectors)).await.map_err(run_error)?;
        let run: ArrayRef = Arc::new(UInt8Array::new(run.bytes.into(), None));
        self.source.cache().keep(page, run.clone());
        Ok(run)
    }
}
