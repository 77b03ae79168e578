//! Adds the codes and the lists of vector indexes to a segment that lacks nothing else, without clock or IO. The pages are copied as they
//! are, since encoding the vectors again would take several times as long as the codes.

use std::sync::Arc;

use arrow::array::ArrayRef;
use bytes::Bytes;
use quire_segment::{CodeRun, EncodedRun, Footer, SegmentError, decode, with_runs};
use quire_types::{RowSet, SegmentId, SegmentMeta, TableDef, Term};

use super::choose::{deleted_at_most, needs_rewrite};
use super::merge::{MergeError, check_pages, columns_of, page_in};
use super::runs::lacks_keys;

/// A segment that is to get codes or lists.
pub(crate) struct Coding {
    def: Arc<TableDef>,
    pub(crate) segment: Arc<SegmentMeta>,
    footer: Footer,
    object: Bytes,
    /// The indexes whose codes the segment lacks.
    pub(crate) codes: Vec<CodeRun>,
    /// The indexes whose lists the segment lacks.
    pub(crate) lists: Vec<CodeRun>,
}

impl Coding {
    /// Plans the work on a segment. Returns `None` if the segment has all codes and lists, or needs a merge anyway.
    pub(crate) fn plan(def: &Arc<TableDef>, segment: &Arc<SegmentMeta>, object: &Bytes, deleted: &RowSet) -> Option<Arc<Coding>> {
        // The merge reports a damaged footer.
        let footer = Footer::parse(segment).ok()?;
        let codes = CodeRun::lacking_codes(def, segment, &footer);
        let lists = CodeRun::lacking_lists(def, segment, &footer);
        let needs_merge = || lacks_keys(def, segment, &footer) || needs_rewrite(deleted_at_most(segment, deleted), segment.rows);
        (codes.len() + lists.len() > 0 && segment.table == def.id && !needs_merge())
            .then(|| Arc::new(Coding { def: def.clone(), segment: segment.clone(), footer, object: object.clone(), codes, lists }))
    }

    /// Verifies the segment's pages.
    pub(crate) fn check(&self) -> Result<(), MergeError> {
        check_pages(&self.segment, &columns_of(&self.def, &self.segment), &self.object)
    }

    /// Computes a run's codebook.
    pub(crate) fn header(&self, run: &CodeRun) -> Result<Vec<u8>, MergeError> {
        Ok(run.header((0..self.segment.row_groups.len()).map(|row_group| self.vectors(run, row_group)))?)
    }

    /// Builds an index's run of lists.
    pub(crate) fn build_lists(&self, run: &CodeRun) -> Result<EncodedRun, MergeError> {
        Ok(run.lists(&self.segment, &|row_group| self.vectors(run, row_group))?)
    }

    /// Returns a run's codes for one row group.
    pub(crate) fn codes(&self, run: &CodeRun, header: &[u8], row_group: usize) -> Result<Vec<u8>, MergeError> {
        Ok(run.codes(header, &self.vectors(run, row_group)?)?)
    }

    /// Returns the segment's copy with the new runs.
    pub(crate) fn finish(&self, runs: &[EncodedRun], id: SegmentId, term: Term) -> Result<(SegmentMeta, Bytes), MergeError> {
        let copy = with_runs(&self.segment, &self.object, runs)?;
        Ok((SegmentMeta { id, term, ..copy.meta }, copy.bytes))
    }

    fn vectors(&self, run: &CodeRun, row_group: usize) -> Result<ArrayRef, SegmentError> {
        let Coding { def, segment, footer, object, .. } = self;
        let page = segment.page_read(row_group, run.index.column).and_then(|read| page_in(object, &read));
        let missing = || SegmentError::Inconsistent(format!("segment {} has no column {}", segment.id, run.index.column));
        let (column, page) = def.column(run.index.column).zip(page).ok_or_else(missing)?;
        decode(footer, segment, row_group, column.id, column.ty, page)
    }
}
