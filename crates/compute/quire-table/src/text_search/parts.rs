//! Lists the runs that a BM25 index has in a table's segments, its delta and own rows, and opens them. Missing runs are built in memory.

use std::ops::Range;
use std::sync::Arc;

use quire_error::SqlError;
use quire_kit::task;
use quire_scan::{MemoryRows, ScanCounters};
use quire_segment::Run;

use crate::access::OpenTable;
use crate::indexes::batch_index::BatchIndex;
use crate::indexes::spans::{Index, Span, SpanOrder};
use crate::page_reader::PageColumns;
use crate::row_reader::{kept_bytes, run_error};
use crate::text_search::lengths::Lengths;
use crate::text_search::runs::{OpenRun, StoredBlocks};

/// A table or a partition, with its BM25 index.
pub struct IndexedTable {
    pub table: Arc<OpenTable>,
    pub index: Arc<Index>,
}

/// A segment or a batch of a table, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TablePart {
    /// One of the committed segments, and then of the transaction's own. A position counts from the segment's first row.
    Segment(usize),
    /// One of the delta's runs, and then of the transaction's own batches. A position counts from the first visible row.
    Batch(usize),
}

/// The rows of a table that one run covers.
pub(super) struct RunRows {
    /// The table's number among those that are searched.
    pub(super) table: usize,
    pub(super) part: TablePart,
    source: Arc<PageColumns>,
    index: Arc<Index>,
    rows: Rows,
}

enum Rows {
    Span(Arc<Span>),
    /// A batch, and the positions of its visible rows.
    Batch(Arc<MemoryRows>, Range<u32>),
}

impl RunRows {
    /// Lists the runs of the tables, in the order of their rows.
    pub(super) fn of_tables(tables: &[IndexedTable]) -> Result<Vec<RunRows>, SqlError> {
        let mut all = vec![];
        for (table_number, IndexedTable { table, index }) in tables.iter().enumerate() {
            let mut add = |part: TablePart, rows: Rows| {
                all.push(RunRows { table: table_number, part, source: table.source.clone(), index: index.clone(), rows });
            };
            let committed = index.in_segments(&table.committed.view.segments);
            let own = table.own.iter().flat_map(|own| &own.segments).map(|segment| index.in_segment(segment));
            for (number, segment) in committed.iter().cloned().chain(own).enumerate() {
                for span in segment.spans(index, &table.source)? {
                    add(TablePart::Segment(number), Rows::Span(span.clone()));
                }
            }
            let delta = table.committed.delta.iter().map(|run| (&run.run, run.positions.clone()));
            let own = table.own.iter().flat_map(|own| own.batches.as_slice()).map(|batch| (batch, 0..batch.rows.num_rows() as u32));
            for (number, (batch, visible)) in delta.chain(own).enumerate() {
                if !visible.is_empty() {
                    add(TablePart::Batch(number), Rows::Batch(batch.clone(), visible));
                }
            }
        }
        Ok(all)
    }

    /// Returns the position that the first visible row has in its [`TablePart`].
    pub(super) fn first_position(&self) -> u32 {
        match &self.rows {
            Rows::Span(span) => span.rows.start,
            Rows::Batch(..) => 0,
        }
    }

    /// Whether the index's expression or predicate may have raised an error for a row.
    pub(super) fn may_fail(&self) -> bool {
        self.index.form.as_ref().is_some_and(|form| form.may_fail)
    }

    /// Returns the run, and the lengths of all its rows.
    pub(super) async fn open<'a>(&'a self, counters: &'a ScanCounters) -> Result<(OpenRun<'a>, Lengths), SqlError> {
        match &self.rows {
            Rows::Span(span) => {
                let run = Box::pin(self.open_span(span, counters)).await?;
                let lengths = self.span_lengths(span, &run).await?;
                Ok((run, lengths))
            }
            Rows::Batch(batch, visible) => self.open_batch(batch, visible.clone()).await,
        }
    }

    async fn open_span<'a>(&'a self, span: &'a Span, counters: &'a ScanCounters) -> Result<OpenRun<'a>, SqlError> {
        let blocks = StoredBlocks { source: &self.source, segment: &span.segment, counters };
        let run = if let SpanOrder::Stored(stored, _) = &span.order {
            stored.open(blocks.block(stored.root()).await?)
        } else {
            let page = self.index.page_of(&self.source, span)?;
            let bytes = match self.source.cache().decoded_if_resident(&page) {
                Some(bytes) => bytes,
                None => Box::pin(self.index.build(&self.source, span, counters)).await?.1,
            };
            Run::in_memory(kept_bytes(&bytes))
        };
        Ok(OpenRun { run: run.map_err(run_error)?, blocks: Some(blocks), rows: span.rows.clone(), visible: span.rows.clone() })
    }

    async fn span_lengths(&self, span: &Span, run: &OpenRun<'_>) -> Result<Lengths, SqlError> {
        let page = self.index.lengths_page(&self.source, span)?;
        let kept = self.source.cache().decoded_if_resident(&page);
        if let Some(lengths) = kept.and_then(|kept| Lengths::from_page(kept_bytes(&kept), span.rows.len())) {
            return Ok(lengths);
        }
        let lengths = run.read_lengths(span.rows.clone()).await?;
        self.source.cache().keep(page, lengths.to_page());
        Ok(lengths)
    }

    async fn open_batch<'a>(&'a self, batch: &'a Arc<MemoryRows>, visible: Range<u32>) -> Result<(OpenRun<'a>, Lengths), SqlError> {
        if BatchIndex::at_hand(batch, &self.index)?.is_none() {
            let batch = batch.clone();
            let index = self.index.clone();
            task::blocking(move || BatchIndex::make(&batch, &index)).await?;
        }
        let made = BatchIndex::at_hand(batch, &self.index)?.expect("a batch keeps its indexes");
        let terms = made.terms.clone().expect("a BM25 index has terms");
        let run = OpenRun { run: terms, blocks: None, rows: 0..batch.rows.num_rows() as u32, visible };
        if let Some(lengths) = made.lengths.get() {
            return Ok((run, lengths.clone()));
        }
        let lengths = run.read_lengths(run.rows.clone()).await?;
        Ok((run, made.lengths.get_or_init(|| lengths).clone()))
    }
}
