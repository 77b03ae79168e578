//! Bounds the scores of all rows that are in no list: those of segments by their codes, and those in memory exactly.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, UInt8Array};
use arrow::buffer::Buffer;
use futures::future::{BoxFuture, try_join_all};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_error::SqlError;
use quire_kit::{cancel, task, threads};
use quire_nearest::{Estimator, RowNumbers, Stretch, Target};
use quire_operators::errors::scan_error;
use quire_scan::ColumnSource;
use quire_segment::{CODE_ROWS_MIN, Run, SegmentError, unpack};
use quire_types::{ColumnDef, PageId, SegmentMeta, VectorKind};

use super::blocks::SegmentBlocks;
use super::numbered_rows::{Numbered, NumberedRows, NumberedTable};
use crate::indexes::unique_key::arrow_error;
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

/// Returns a lower bound for each row of the tables at these places, unless its segment has lists. Deleted rows are among them.
pub(super) async fn of_unlisted_rows(
    rows: &NumberedRows,
    places: &[usize],
    target: &Arc<Target>,
) -> Result<(Vec<f32>, RowNumbers), SqlError> {
    let mut stretches = vec![];
    let mut count = 0;
    let mut reads: Vec<BoxFuture<'_, Result<Vec<Piece>, SqlError>>> = vec![];
    let mut dimensions = 0;
    for table in places.iter().map(|place| &rows.tables[*place]) {
        let index = table.codes().index;
        let position = table.vector.expect("an index has columns of its table");
        let column = &table.searched.table.def().columns[position];
        dimensions = index.dimensions as usize;
        for Numbered { first_row, rows: segment } in &table.segments {
            let reader = CodeReader { table, segment, column, target };
            if reader.blocks().stored_lists()?.is_none() {
                stretches.push(Stretch { first_bound: count, first_row: *first_row });
                count += segment.rows as u32;
                reads.push(reader.all_pieces().boxed());
            }
        }
        for batch in &table.batches {
            stretches.push(Stretch { first_bound: count, first_row: batch.first_row });
            count += batch.rows.num_rows() as u32;
            reads.push(std::future::ready(Ok(vec![Piece::Vectors(index.kind, batch.rows.column(position).clone())])).boxed());
        }
    }
    let read: BoxFuture<'_, Result<Vec<Vec<Piece>>, SqlError>> = stream::iter(reads).buffered(SEGMENTS_MAX).try_collect().boxed();
    let mut shares = shares(read.await?.into_iter().flatten().collect(), dimensions).into_iter();
    let own = shares.next().unwrap_or_default();
    let start = |share: Vec<Piece>| {
        let target = target.clone();
        threads::spawn_on_workers("score vectors", async move { scores(&share, &target) })
    };
    let others: Vec<_> = shares.map(start).collect();
    let mut all = scores(&own, target)?;
    for other in others {
        all.extend(other.await?);
    }
    Ok((all, RowNumbers::Stretches(stretches)))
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
            Piece::Codes(estimator, codes) => estimator.bound(codes, &mut scores),
            Piece::Vectors(kind, vectors) => scores.extend(vectors.as_binary_view().iter().map(|row| target.score(*kind, row))),
        }
    }
    Ok(scores)
}

#[derive(Clone, Copy)]
struct CodeReader<'a> {
    table: &'a NumberedTable,
    segment: &'a Arc<SegmentMeta>,
    column: &'a ColumnDef,
    target: &'a Target,
}

impl<'a> CodeReader<'a> {
    fn blocks(self) -> SegmentBlocks<'a> {
        SegmentBlocks { table: self.table, segment: self.segment }
    }

    /// Returns the segment's codes: the stored ones, or else those that are built in memory for each row group.
    async fn all_pieces(self) -> Result<Vec<Piece>, SqlError> {
        let CodeReader { table, segment, column, .. } = self;
        if let Some(stored) = self.blocks().stored(table.codes().id)? {
            return self.pieces(&self.blocks().open(stored).await?, segment.rows).await;
        }
        if segment.rows >= CODE_ROWS_MIN && segment.column_ordinal(column.id).is_some() {
            let table = &table.searched.table;
            table.source.runs.missed(table.def().id);
        }
        let mut pieces = vec![];
        for (number, group) in segment.row_groups.iter().enumerate() {
            let run = Run::in_memory(kept_bytes(&Box::pin(self.built(number)).await?)).map_err(run_error)?;
            pieces.extend(self.pieces(&run, group.rows.into()).await?);
        }
        Ok(pieces)
    }

    async fn pieces(self, run: &Run, rows: u64) -> Result<Vec<Piece>, SqlError> {
        let reads: Vec<_> = (0..run.leaf_count()).map(|number| self.blocks().leaf(run, number)).collect();
        let mut leaves = try_join_all(reads).await?;
        let codes = leaves.split_off(leaves.len().min(1));
        let header = leaves.first().map_or(&[][..], |header| header);
        let estimator = Arc::new(self.table.codes().codebook(header).map_err(run_error)?.estimator(self.target));
        if codes.iter().map(|codes| estimator.rows(codes) as u64).sum::<u64>() != rows {
            return Err(run_error(SegmentError::Inconsistent("a run of codes does not fit its rows".into())));
        }
        Ok(codes.into_iter().map(|codes| Piece::Codes(estimator.clone(), codes)).collect())
    }

    /// Returns the run of codes for a row group from the page cache, or builds it from the vectors and caches it.
    async fn built(self, row_group: usize) -> Result<ArrayRef, SqlError> {
        let source = &self.table.searched.table.source;
        let run = *self.table.codes();
        // Clones may give a column that a segment lacks different values.
        let column = source.parts.named(format!("run {} {:?}", run.id.0, self.column.missing));
        let column = column.ok_or_else(|| SqlError::internal("the page cache has no id left for an index"))?;
        let page = PageId { segment: self.segment.id, row_group: row_group as u32, column };
        if let Some(run) = source.cache().decoded_if_resident(&page) {
            return Ok(run);
        }
        let (vectors, tier, bytes) = source.column(self.segment, row_group, self.column).await.map_err(scan_error)?;
        self.table.fetched.page(tier, bytes, &vectors);
        let vectors = unpack(&vectors, &self.column.ty.arrow()).map_err(arrow_error)?;
        let run = task::blocking(move || run.encode(&vectors)).await.map_err(run_error)?;
        let run: ArrayRef = Arc::new(UInt8Array::new(run.bytes.into(), None));
        source.cache().keep(page, run.clone());
        Ok(run)
    }
}
