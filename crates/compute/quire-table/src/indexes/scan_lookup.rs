//! Answers a scan's index lookups for one row group, with the same runs and walks that cursors use.

use std::ops::{Bound, Range};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::SortOptions;
use datafusion::common::DataFusionError;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::SqlError;
use quire_scan::{IndexSearch, ScanError, SeekTarget};
use quire_segment::unpack;
use quire_types::{ColumnDef, ROW_ID_COLUMN, SqlType, concatenated};
use quire_values::RowValue;
use quire_values::terms::RequiredTerms;

use crate::access::TableAccess;
use crate::indexes::key_range::KeyRange;
use crate::indexes::spans::{Index, Span, SpanOrder, first_row};
use crate::indexes::unique_key::arrow_error;
use crate::indexes::walk::{Lookup, Rows, Walk};
use crate::page_reader::PageColumns;
use crate::row_reader::RowReader;

/// An index search for a row group's first rows in sort order reads at most one entry for every this many rows of the group. Beyond that,
/// scanning the row group is faster.
const ROWS_PER_ENTRY: usize = 2;

pub(crate) fn external(error: SqlError) -> ScanError {
    ScanError::Expression(DataFusionError::External(Box::new(error)))
}

/// Finds the positions in a row group at which `column` has a sought value: see [`quire_scan::ColumnSource::find`].
pub(crate) async fn find(
    source: &PageColumns,
    search: IndexSearch<'_>,
    column: usize,
    sought: &SeekTarget,
) -> Result<Option<Vec<u32>>, SqlError> {
    let access = source.access(search.table);
    let Some(mut span) = SpanSearch::new(&access, access.index_by(column)?, search, true)? else { return Ok(None) };
    span.find(sought).await
}

/// Finds the positions of a row group's first rows in the order of `column`: see [`quire_scan::ColumnSource::leading`].
pub(crate) async fn leading(
    source: &PageColumns,
    search: IndexSearch<'_>,
    column: usize,
    order: SortOptions,
) -> Result<Option<Vec<u32>>, SqlError> {
    let access = source.access(search.table);
    let Some(mut span) = SpanSearch::new(&access, access.index_by(column)?, search, true)? else { return Ok(None) };
    let backward = order.descending != span.lookup.index.parts()[0].order.descending;
    let (mut found, mut budget) = (vec![], (span.row_group.len() / ROWS_PER_ENTRY).max(search.most));
    for are_null in [order.nulls_first, !order.nulls_first] {
        if found.len() < search.most {
            span.lookup.probe.set_null(&span.lookup.index.parts()[0], are_null);
            let mut walk = span.open().await?;
            while found.len() < search.most
                && budget > 0
                && let Some(position) = span.next(&mut walk, backward).await?
            {
                // Truncated keys do not determine the order.
                if walk.has_cut_key(backward) {
                    return Ok(None);
                }
                budget -= 1;
                found.extend(span.in_row_group(position));
            }
        }
    }
    Ok((found.len() == search.most).then_some(found))
}

/// Reads the values of `columns` for a few row positions of a row group, for [`quire_scan::ColumnSource::few_rows`].
pub(crate) async fn few_rows(
    source: &PageColumns,
    search: IndexSearch<'_>,
    columns: &[usize],
    positions: &[u32],
) -> Result<Vec<ArrayRef>, SqlError> {
    let access = source.access(search.table);
    let mut reader = RowReader::new(access.source(), search.table_rows);
    let hidden = ColumnDef::new(ROW_ID_COLUMN, "", SqlType::Int8);
    loop {
        let mut read = vec![];
        for column in columns {
            read.extend(values_at_hand(&mut reader, search, search.table.columns.get(*column).unwrap_or(&hidden), positions)?);
        }
        if read.len() == columns.len() {
            return Ok(read);
        }
        reader.fetch(&access.all_rows, &[], search.counters).boxed().await?;
    }
}

fn values_at_hand(
    reader: &mut RowReader,
    search: IndexSearch<'_>,
    column: &ColumnDef,
    positions: &[u32],
) -> Result<Option<ArrayRef>, SqlError> {
    let (first, data_type) = (first_row(search.segment, search.row_group), column.ty.arrow());
    let (mut window, mut values) = (None, vec![]);
    for position in positions {
        reader.reach(&mut window, search.segment, column, first + position)?;
        if let Some((page, row)) = window.as_ref().map(|window| window.cell(first + position)) {
            values.push(unpack(&page.slice(row, 1), &data_type).map_err(arrow_error)?);
        }
    }
    (values.len() == positions.len()).then(|| concatenated(&values).map_err(arrow_error)).transpose()
}

/// An index search in the part of a segment that contains one row group.
pub(crate) struct SpanSearch<'a> {
    search: IndexSearch<'a>,
    lookup: Lookup,
    pub(crate) span: Arc<Span>,
    /// The row group's positions in the segment.
    pub(crate) row_group: Range<u32>,
}

impl<'a> SpanSearch<'a> {
    /// Prepares an index search in a row group. Returns `None` if the segment has no entries for the index, and they are not worth building
    /// yet. `is_look_quick` says that the scan's filters are cheap for each row.
    pub(crate) fn new(
        access: &TableAccess,
        index: Arc<Index>,
        search: IndexSearch<'a>,
        is_look_quick: bool,
    ) -> Result<Option<SpanSearch<'a>>, SqlError> {
        let source = access.source();
        let span = Arc::new(index.span(&source, search.segment, search.row_group)?);
        if matches!(span.order, SpanOrder::InMemory) {
            let run = index.page_of(&source, &span)?;
            if source.cache().decoded_if_resident(&run).is_none() && !source.looks.is_run_due(run, span.rows.len(), is_look_quick) {
                index.note_missed(&source, &span);
                return Ok(None);
            }
        }
        let row_group = first_row(search.segment, search.row_group)..first_row(search.segment, search.row_group + 1);
        Ok(Some(SpanSearch { search, lookup: Lookup::new(index, RowReader::new(source, search.table_rows)), span, row_group }))
    }

    /// Returns the ascending positions in the row group of the rows whose first key is sought, or `None` if there are too many.
    pub(crate) async fn find(&mut self, sought: &SeekTarget) -> Result<Option<Vec<u32>>, SqlError> {
        let (mut found, mut budget) = (vec![], self.search.most * self.span.row_groups.len());
        for number in 0..if let SeekTarget::Values(values) = sought { values.len() } else { 1 } {
            self.set_probe(sought, number)?;
            let mut walk = self.open().await?;
            let Some(rest) = budget.checked_sub(walk.ranks.len()) else { return Ok(None) };
            budget = rest;
            while let Some(position) = self.next(&mut walk, false).await? {
                found.extend(self.in_row_group(position));
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok((found.len() <= self.search.most).then_some(found))
    }

    /// The positions in the row group of the rows for which an expression or the predicate of the index fails.
    pub(crate) async fn failed(&mut self) -> Result<Vec<u32>, SqlError> {
        self.lookup.probe.set_failed();
        let (mut walk, mut found) = (self.open().await?, vec![]);
        while let Some(position) = self.next(&mut walk, false).await? {
            found.extend(self.in_row_group(position));
        }
        Ok(found)
    }

    fn set_probe(&mut self, sought: &SeekTarget, number: usize) -> Result<(), SqlError> {
        let Lookup { index, probe, .. } = &mut self.lookup;
        match sought {
            SeekTarget::Values(values) => probe.set_row(index.parts(), std::slice::from_ref(values), number),
            SeekTarget::Between(lower, upper) => {
                let value = |bound: &Bound<ArrayRef>| match (bound, index.parts()[0].ty) {
                    // Filters compare the bytes of these, which may tell equal numbers apart.
                    (Bound::Included(bytes) | Bound::Excluded(bytes), SqlType::Exact(_)) => {
                        Bound::Included(RowValue::Other(bytes.clone(), 0))
                    }
                    (bound, ty) => bound.as_ref().map(|bound| RowValue::from_array(bound, 0, ty)),
                };
                let (lower, upper) = (value(lower), value(upper));
                let [lower, upper] = [&lower, &upper].map(|bound| bound.as_ref().map(std::slice::from_ref));
                probe.set(index.parts(), &KeyRange { equal: &[], lower, upper })
            }
        }
    }

    /// Returns the ascending positions in the segment of the rows that may contain the wanted terms, according to a GIN index.
    pub(crate) async fn with_terms(&mut self, wanted: RequiredTerms) -> Result<Vec<u32>, SqlError> {
        self.lookup.terms = Some(wanted);
        self.lookup.probe.set(&[], &KeyRange::ALL)?;
        let mut walk = self.open().await?;
        walk.ranks.clone().filter_map(|rank| walk.position(&mut self.lookup, rank).transpose()).collect()
    }

    async fn open(&mut self) -> Result<Walk, SqlError> {
        let mut walk = Walk::new(Rows::Span(self.span.clone()));
        while !self.lookup.probe.is_empty() && self.span.bounds.admit(&self.lookup.probe) && !walk.open(&mut self.lookup)? {
            self.fetch().await?;
        }
        Ok(walk)
    }

    async fn next(&mut self, walk: &mut Walk, backward: bool) -> Result<Option<u32>, SqlError> {
        while !walk.ranks.is_empty() {
            if let Some(position) = walk.position(&mut self.lookup, walk.rank(backward))? {
                walk.advance(backward);
                return Ok(Some(position));
            }
            self.fetch().await?;
        }
        Ok(None)
    }

    fn fetch(&mut self) -> BoxFuture<'_, Result<(), SqlError>> {
        self.lookup.reader.fetch(&self.lookup.index, &[], self.search.counters).boxed()
    }

    fn in_row_group(&self, position: u32) -> Option<u32> {
        self.row_group.contains(&position).then(|| position - self.row_group.start)
    }
}
