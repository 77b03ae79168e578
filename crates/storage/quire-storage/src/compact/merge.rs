//! Merges segments into new sorted segments, without clock or IO.
//!
//! A merge first finds the order of the live rows from the row ids and the clustering key. It then writes one output at a time, and
//! decodes one column at a time, so that its memory is that of the stored objects and a single column.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::Int64Type;
use arrow::error::ArrowError;
use bytes::Bytes;
use quire_segment::{EncodeOptions, EncodedRun, Encoder, Footer, LazyRows, PlainRun, SegmentError, decode, logical_bytes, sorted_order};
use quire_types::{
    ColumnId, PageRead, ROW_ID_COLUMN, RowId, RowIds, RowSet, SEGMENT_ROWS, SegmentId, SegmentMeta, SqlType, TableDef, Term, concatenated,
    page_checksum,
};

use super::runs::{self, NewRuns};

/// The reason that segments could not be merged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MergeError {
    /// A page's checksum differs from the manifest's.
    #[error("page {page} of {object} has a wrong checksum")]
    Damaged {
        page: quire_types::PageId,
        /// The key of the object with the damaged page.
        object: String,
    },
    /// The rows could not be decoded or encoded.
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// An Arrow kernel failed.
    #[error(transparent)]
    Arrow(#[from] ArrowError),
}

/// Returns the table's columns that a segment stores. Columns added later are not written by a merge; readers supply their values.
pub(crate) fn columns_of(def: &TableDef, segment: &SegmentMeta) -> Vec<ColumnId> {
    def.columns.iter().map(|c| c.id).filter(|id| segment.column_ordinal(*id).is_some()).collect()
}

/// A planned merge of segments with the same columns. Rows keep their ids.
pub(crate) struct Merge {
    def: Arc<TableDef>,
    /// The table with only the columns that the inputs store.
    narrow: TableDef,
    inputs: Vec<Input>,
    groups: Vec<InputGroup>,
    /// The live rows in the order of the outputs. The rows of all inputs are numbered consecutively.
    order: Vec<u32>,
    /// The number of rows of each output but the last.
    output_rows: usize,
    options: EncodeOptions,
    /// The deleted rows that the merge leaves out.
    pub(crate) dropped: RowSet,
}

struct Input {
    segment: Arc<SegmentMeta>,
    footer: Footer,
    object: Bytes,
    /// The number of the input's first row among the rows of all inputs.
    first: u32,
    /// The input's index runs that need SQL evaluation.
    runs: Vec<EncodedRun>,
}

/// A row group of an input.
#[derive(Clone, Copy)]
struct InputGroup {
    input: usize,
    ordinal: usize,
    /// The number of the group's first row among the rows of all inputs.
    first: u32,
    rows: u32,
}

/// Some rows of the inputs, in an order.
struct Selection {
    /// The row groups that have any of the rows.
    groups: Vec<InputGroup>,
    /// The rows' positions in the concatenation of these row groups; `None` for all of them in order.
    positions: Option<UInt32Array>,
}

impl Merge {
    /// Plans a merge of whole segment objects. Newly computed index runs (`new`) require a single input. With `is_recluster` the merge
    /// writes as many segments as it reads.
    pub(crate) fn plan(
        def: Arc<TableDef>,
        objects: Vec<(Arc<SegmentMeta>, Bytes)>,
        deleted: &RowSet,
        (new, is_recluster): (Option<&NewRuns>, bool),
    ) -> Result<Arc<Merge>, MergeError> {
        let stored = objects.first().map(|(segment, _)| columns_of(&def, segment)).unwrap_or_default();
        let mut narrow = TableDef::clone(&def);
        narrow.columns.retain(|column| stored.contains(&column.id));
        let (mut inputs, mut groups, mut first) = (vec![], vec![], 0);
        for (segment, object) in objects {
            check_pages(&segment, &stored, &object)?;
            let footer = Footer::parse(&segment)?;
            let runs = runs::computed_runs(&def, &segment, &footer, &object, new);
            let input = Input { segment, footer, object, first, runs };
            for (ordinal, group) in input.segment.row_groups.iter().enumerate() {
                groups.push(InputGroup { input: inputs.len(), ordinal, first, rows: group.rows });
                first += group.rows;
            }
            inputs.push(input);
        }
        let options = EncodeOptions { row_ids: true, ..EncodeOptions::default() };
        let mut merge = Merge { def, narrow, inputs, groups, order: vec![], output_rows: 1, options, dropped: RowSet::default() };
        merge.drop_deleted(deleted)?;
        merge.options.is_scattered = merge.sort()? || merge.inputs.iter().any(|input| merge.has_order_filter(input));
        merge.options.generation = merge.generation(is_recluster);
        let outputs = merge.order.len().div_ceil(SEGMENT_ROWS).max(if is_recluster { merge.inputs.len() } else { 1 });
        merge.output_rows = merge.order.len().div_ceil(outputs).max(1);
        Ok(Arc::new(merge))
    }

    /// Lists the live rows in the order of the inputs, and notes the others as dropped.
    fn drop_deleted(&mut self, deleted: &RowSet) -> Result<(), SegmentError> {
        for at in 0..self.groups.len() {
            let group = self.groups[at];
            let ids = self.page(group, (ROW_ID_COLUMN, SqlType::Int8))?;
            let ids = ids.as_primitive::<Int64Type>().values();
            let mut dropped = vec![];
            for ((row, id), is_live) in (group.first..).zip(ids).zip(deleted.absent_of(ids)) {
                if is_live { self.order.push(row) } else { dropped.push(RowId(*id as u64)) }
            }
            self.dropped.extend(dropped);
        }
        Ok(())
    }

    /// Sorts the live rows by the clustering key. Returns whether they were in another order.
    fn sort(&mut self) -> Result<bool, SegmentError> {
        if self.order.is_empty() {
            return Ok(false);
        }
        let live = self.select(&self.order);
        let keys = self.narrow.clustering.iter().filter_map(|id| self.narrow.column(*id));
        let keys = keys.map(|column| self.gather(&live, (column.id, column.ty))).collect::<Result<_, _>>()?;
        let Some(sorted) = sorted_order(keys)? else { return Ok(false) };
        self.order = sorted.values().iter().map(|at| self.order[*at as usize]).collect();
        Ok(true)
    }

    fn has_order_filter(&self, Input { segment, footer, .. }: &Input) -> bool {
        PlainRun::of_order(&self.narrow, footer.sorted_by()).is_some_and(|order| footer.filter(segment, order.id).is_some())
    }

    /// Returns how often the outputs' rows have been merged with overlapping full segments. A merge of small segments starts anew.
    fn generation(&self, is_recluster: bool) -> u32 {
        let span = self.inputs.first().and_then(|input| input.footer.key_span()).filter(|span| span.columns == self.narrow.clustering);
        match span.map_or(0, |span| span.generation) {
            generation if is_recluster => generation.saturating_add(1),
            generation if self.inputs.len() == 1 => generation,
            _ => 0,
        }
    }

    /// Returns the number of segments that the merge writes.
    pub(crate) fn outputs(&self) -> usize {
        self.order.len().div_ceil(self.output_rows)
    }

    /// Encodes one of the merge's outputs.
    pub(crate) fn encode(self: &Arc<Merge>, output: usize, id: SegmentId, term: Term) -> Result<(SegmentMeta, Bytes), MergeError> {
        let rows = self.order.chunks(self.output_rows).nth(output).expect("the caller counts the outputs");
        let selection = self.select(rows);
        let columns: Vec<_> = self.narrow.columns.iter().map(|c| (c.id, c.ty)).chain([(ROW_ID_COLUMN, SqlType::Int8)]).collect();
        let bytes = columns.iter().map(|column| self.bytes_at_most(&selection, *column, rows.len())).collect::<Result<_, _>>()?;
        let mut runs =
            runs::carried_over(&self.inputs.iter().map(|input| input.runs.as_slice()).collect::<Vec<_>>(), &|| self.moved(rows))?;
        runs.extend(runs::of_added_columns(&self.def, &self.narrow, rows.len(), &|column| self.gather(&selection, column))?);
        let merge = self.clone();
        let load = Box::new(move |at: usize| merge.gather(&selection, columns[at]));
        let encoder = Encoder::lazy(&self.narrow, LazyRows { count: rows.len(), bytes, load }, self.options)?.with_runs(runs);
        encoder.encode_columns()?;
        let encoded = encoder.finish(id)?;
        Ok((SegmentMeta { term, ..encoded.meta }, encoded.bytes))
    }

    /// Returns, for each row of each input, the row's position among `rows`.
    fn moved(&self, rows: &[u32]) -> Vec<Vec<Option<u32>>> {
        let mut moved: Vec<_> = self.inputs.iter().map(|input| vec![None; input.segment.rows as usize]).collect();
        for (position, row) in (0..).zip(rows) {
            let input = self.inputs.partition_point(|input| input.first <= *row) - 1;
            moved[input][(row - self.inputs[input].first) as usize] = Some(position);
        }
        moved
    }

    fn select(&self, rows: &[u32]) -> Selection {
        let group_of = |row: &u32| self.groups.partition_point(|group| group.first <= *row) - 1;
        let mut is_used = vec![false; self.groups.len()];
        rows.iter().for_each(|row| is_used[group_of(row)] = true);
        // The number of rows in the unused groups before each group.
        let (mut skipped, mut groups, mut unused) = (vec![], vec![], 0);
        for (group, is_used) in self.groups.iter().zip(is_used) {
            skipped.push(unused);
            if is_used { groups.push(*group) } else { unused += group.rows }
        }
        let positions: Vec<u32> = rows.iter().map(|row| row - skipped[group_of(row)]).collect();
        let is_all = positions.iter().copied().eq(0..groups.iter().map(|group| group.rows).sum());
        Selection { groups, positions: (!is_all).then(|| positions.into()) }
    }

    fn gather(&self, selection: &Selection, column: (ColumnId, SqlType)) -> Result<ArrayRef, SegmentError> {
        let all = concatenated(&selection.groups.iter().map(|group| self.page(*group, column)).collect::<Result<Vec<_>, _>>()?)?;
        Ok(match &selection.positions {
            Some(positions) => take(&all, positions, None)?,
            None => all,
        })
    }

    /// Returns an upper bound of the size of a column's selected values.
    fn bytes_at_most(&self, selection: &Selection, column: (ColumnId, SqlType), rows: usize) -> Result<usize, SegmentError> {
        match column.1.arrow().primitive_width() {
            Some(width) => Ok(width * rows),
            None => selection.groups.iter().map(|group| Ok(logical_bytes(&self.page(*group, column)?))).sum(),
        }
    }

    fn page(&self, group: InputGroup, (column, ty): (ColumnId, SqlType)) -> Result<ArrayRef, SegmentError> {
        let Input { segment, footer, object, first, .. } = &self.inputs[group.input];
        if let (ROW_ID_COLUMN, RowIds::Base(base)) = (column, segment.row_ids) {
            let ids = (base.0 + u64::from(group.first - first)..).take(group.rows as usize);
            return Ok(Arc::new(Int64Array::from(ids.map(|id| id as i64).collect::<Vec<_>>())));
        }
        let missing = || SegmentError::Inconsistent(format!("segment {} has no column {column}", segment.id));
        let bytes = segment.page_read(group.ordinal, column).and_then(|read| page_in(object, &read)).ok_or_else(missing)?;
        decode(footer, segment, group.ordinal, column, ty, bytes)
    }
}

pub(super) fn page_in(object: &Bytes, read: &PageRead) -> Option<Bytes> {
    object.get(usize::try_from(read.offset).ok()?..)?.get(..read.length as usize).map(|page| object.slice_ref(page))
}

/// Verifies the checksums of the pages that a merge reads.
pub(super) fn check_pages(segment: &SegmentMeta, columns: &[ColumnId], object: &Bytes) -> Result<(), MergeError> {
    let of_group = |row_group| columns.iter().chain([&ROW_ID_COLUMN]).filter_map(move |column| segment.page_read(row_group, *column));
    let is_damaged = |read: &PageRead| page_in(object, read).is_none_or(|page| page_checksum(&page) != read.checksum);
    (0..segment.row_groups.len()).flat_map(of_group).find(is_damaged).map_or(Ok(()), |read| Err(damaged(segment, &read)))
}

fn damaged(segment: &SegmentMeta, read: &PageRead) -> MergeError {
    MergeError::Damaged { page: read.page, object: SegmentMeta::object_key(segment.table, segment.id, segment.term) }
}

/// The reads of a segment's row id pages, one a row group; none when ids are implicit.
pub(crate) fn row_id_reads(segment: &SegmentMeta) -> Vec<PageRead> {
    (0..segment.row_groups.len()).filter_map(|row_group| segment.page_read(row_group, ROW_ID_COLUMN)).collect()
}

/// Returns the deleted rows of a segment, given its row id pages in the order of [`row_id_reads`].
pub(crate) fn deleted_of(segment: &SegmentMeta, pages: Vec<Bytes>, deleted: &RowSet) -> Result<RowSet, MergeError> {
    if let RowIds::Base(_) = segment.row_ids {
        return Ok(deleted.iter_from(segment.row_id_min).take_while(|row| *row <= segment.row_id_max).collect());
    }
    let footer = Footer::parse(segment)?;
    let mut found = RowSet::default();
    for (read, bytes) in row_id_reads(segment).iter().zip(pages) {
        if page_checksum(&bytes) != read.checksum {
            return Err(damaged(segment, read));
        }
        let ids = decode(&footer, segment, read.page.row_group as usize, ROW_ID_COLUMN, SqlType::Int8, bytes)?;
        let ids = ids.as_primitive::<Int64Type>().values().iter().map(|id| RowId(*id as u64));
        found.extend(ids.filter(|row| deleted.contains(*row)));
    }
    Ok(found)
}
