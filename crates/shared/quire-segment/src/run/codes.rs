//! Runs of codes: what an `hnsw` or `ivfflat` index stores in a segment. The first leaf is the codebook, and the others have a code for
//! each row, in the order of the rows.
//!
//! A large segment also has a run of lists. Its first leaf has the centers, and each other leaf one list. The run has no leaf if the
//! vectors form no clusters.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray};
use quire_nearest::{Codebook, Extent, Lists};
use quire_types::{IndexForm, SegmentMeta, TableDef, VectorIndex};

use super::writer::RunWriter;
use super::{EncodedRun, RunId, block, malformed};
use crate::{Footer, SegmentError};

/// The minimum number of rows for a segment to store codes. A reader of a smaller one fetches its vectors, two megabytes at most.
pub const CODE_ROWS_MIN: u64 = 256;
/// The minimum number of rows for a segment to store lists. A search reads the codes of fewer in a tenth of a millisecond.
const LIST_ROWS_MIN: u64 = 16_384;
/// The size of a leaf. A search reads all leaves, so they are larger than those of keys.
const LEAF_BYTES: usize = 256 << 10;
/// A version number in the fingerprint. Raise it when the bytes of codes change: the runs are then rebuilt.
const VERSION: u32 = 1;

/// The definition of a run of codes, which needs no SQL evaluation.
#[derive(Clone, Copy, Debug)]
pub struct CodeRun {
    pub id: RunId,
    /// The id of the index's run of lists.
    pub lists_id: RunId,
    pub index: VectorIndex,
}

impl CodeRun {
    /// Returns the definition of an index's codes, or `None` if the index has none.
    pub fn of(table: &TableDef, index: &IndexForm) -> Option<CodeRun> {
        let index = index.vector_index(table)?;
        let meaning = format!("codes {VERSION} {} {} {} {:?}", index.column.0, index.kind.name(), index.dimensions, index.metric);
        Some(CodeRun { id: RunId::plain(&meaning), lists_id: RunId::plain(&format!("lists of {meaning}")), index })
    }

    /// Returns the runs of codes that a segment of the table should store, given its size.
    pub fn wanted(table: &TableDef, rows: u64) -> Vec<CodeRun> {
        let forms = table.constraints.iter().filter(|_| rows >= CODE_ROWS_MIN).filter_map(|constraint| constraint.kind.index_form());
        let mut runs: Vec<CodeRun> = forms.filter_map(|form| CodeRun::of(table, form)).collect();
        runs.sort_by_key(|run| run.id);
        runs.dedup_by_key(|run| run.id);
        runs
    }

    /// Returns the indexes whose codes a segment lacks. A segment from before the index's column was added needs none.
    pub fn lacking_codes(table: &TableDef, segment: &SegmentMeta, footer: &Footer) -> Vec<CodeRun> {
        CodeRun::lacking(table, segment, &|run| footer.run(segment, run.id).is_none())
    }

    /// Returns the indexes whose lists a segment lacks. Only a worker builds them, because that takes longer than a load.
    pub fn lacking_lists(table: &TableDef, segment: &SegmentMeta, footer: &Footer) -> Vec<CodeRun> {
        CodeRun::lacking(table, segment, &|run| segment.rows >= LIST_ROWS_MIN && footer.run(segment, run.lists_id).is_none())
    }

    fn lacking(table: &TableDef, segment: &SegmentMeta, is_lacking: &dyn Fn(&CodeRun) -> bool) -> Vec<CodeRun> {
        let wanted = CodeRun::wanted(table, segment.rows).into_iter();
        wanted.filter(|run| segment.column_ordinal(run.index.column).is_some() && is_lacking(run)).collect()
    }

    /// Builds the run of lists for a segment. `values_of` decodes the indexed column of a row group, several times for each.
    pub fn lists(
        &self,
        segment: &SegmentMeta,
        values_of: &dyn Fn(usize) -> Result<ArrayRef, SegmentError>,
    ) -> Result<EncodedRun, SegmentError> {
        let each_row = |take: &mut dyn FnMut(Option<&[u8]>)| -> Result<(), SegmentError> {
            for row_group in 0..segment.row_groups.len() {
                vectors(&values_of(row_group)?)?.iter().for_each(&mut *take);
            }
            Ok(())
        };
        let mut writer = RunWriter::new(block::CODES, 0);
        if let Some(Lists { centers, rows, row_bytes }) = Lists::build(&self.index, segment.rows as usize, &each_row)? {
            writer.leaf(&[&[]], &[centers], 0);
            rows.into_iter().for_each(|list| writer.leaf(&[&[]], &[&list], list.len() / row_bytes));
        }
        Ok(EncodedRun { id: self.lists_id, bytes: writer.finish() })
    }

    /// Builds the run from the values of the indexed column.
    pub fn encode(&self, values: &ArrayRef) -> Result<EncodedRun, SegmentError> {
        let header = self.header([Ok(values.clone())])?;
        self.assemble(&header, &self.codes(&header, values)?)
    }

    /// Computes the stored form of the codebook from all values of the indexed column, which may come in parts.
    pub fn header(&self, parts: impl IntoIterator<Item = Result<ArrayRef, SegmentError>>) -> Result<Vec<u8>, SegmentError> {
        let mut extent = Extent::new(&self.index);
        for values in parts {
            extent.add(vectors(&values?)?.iter().flatten());
        }
        Ok(extent.header())
    }

    /// Returns the codes of some rows.
    pub fn codes(&self, header: &[u8], values: &ArrayRef) -> Result<Vec<u8>, SegmentError> {
        let book = self.codebook(header)?;
        let mut codes = Vec::with_capacity(values.len() * book.row_bytes());
        vectors(values)?.iter().for_each(|row| book.encode(row, &mut codes));
        Ok(codes)
    }

    /// Builds the run from the codes of all rows.
    pub fn assemble(&self, header: &[u8], codes: &[u8]) -> Result<EncodedRun, SegmentError> {
        let row_bytes = self.codebook(header)?.row_bytes();
        let mut writer = RunWriter::new(block::CODES, codes.len() + 2 * header.len());
        writer.leaf(&[&[]], &[header], 0);
        codes.chunks(LEAF_BYTES / row_bytes * row_bytes).for_each(|leaf| writer.leaf(&[&[]], &[leaf], leaf.len() / row_bytes));
        Ok(EncodedRun { id: self.id, bytes: writer.finish() })
    }

    /// Opens the codebook from the contents of the run's first leaf.
    pub fn codebook(&self, header: &[u8]) -> Result<Codebook, SegmentError> {
        Codebook::open(&self.index, header).ok_or_else(|| malformed("codebook"))
    }
}

fn vectors(values: &ArrayRef) -> Result<&BinaryViewArray, SegmentError> {
    values.as_binary_view_opt().ok_or_else(|| malformed("column"))
}
