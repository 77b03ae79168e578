//! Runs of codes: what an `hnsw` or `ivfflat` index stores in a segment. The first leaf is the codebook, and the others have a code for
//! each row, in the order of the rows.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray};
use quire_nearest::{Codebook, Extent};
use quire_types::{IndexForm, TableDef, VectorIndex};

use super::writer::RunWriter;
use super::{EncodedRun, RunId, block, malformed};
use crate::SegmentError;

/// The minimum number of rows for a segment to store codes. A reader of a smaller one fetches its vectors, two megabytes at most.
pub const CODE_ROWS_MIN: u64 = 256;
/// The size of a leaf. A search reads all leaves, so they are larger than those of keys.
const LEAF_BYTES: usize = 256 << 10;
/// A version number in the fingerprint. Raise it when the bytes of codes change: the runs are then rebuilt.
const VERSION: u32 = 1;

/// The definition of a run of codes, which needs no SQL evaluation.
#[derive(Clone, Copy, Debug)]
pub struct CodeRun {
    pub id: RunId,
    pub index: VectorIndex,
}

impl CodeRun {
    /// Returns the definition of an index's codes, or `None` if the index has none.
    pub fn of(table: &TableDef, index: &IndexForm) -> Option<CodeRun> {
        let index = index.vector_index(table)?;
        let meaning = format!("codes {VERSION} {} {} {} {:?}", index.column.0, index.kind.name(), index.dimensions, index.metric);
        Some(CodeRun { id: RunId::plain(&meaning), index })
    }

    /// Returns the runs of codes that a segment of the table should store, given its size.
    pub fn wanted(table: &TableDef, rows: u64) -> Vec<CodeRun> {
        let forms = table.constraints.iter().filter(|_| rows >= CODE_ROWS_MIN).filter_map(|constraint| constraint.kind.index_form());
        let mut runs: Vec<CodeRun> = forms.filter_map(|form| CodeRun::of(table, form)).collect();
        runs.sort_by_key(|run| run.id);
        runs.dedup_by_key(|run| run.id);
        runs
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
