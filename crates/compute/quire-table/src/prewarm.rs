//! Loads a table or an index into this node's page cache on request, for `pg_prewarm`.

use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use quire_client::View;
use quire_operators::phases::{self, Phase};
use quire_scan::ScanError;
use quire_segment::RunId;
use quire_types::{ColumnId, SegmentMeta, TableDef};

use crate::page_loader::{Load, PageLoader, Room};
use crate::page_reader::PageColumns;
use crate::permits::Permit;

/// A request to load a relation. The caller has checked the role's privilege.
pub struct Prewarm {
    pub table: Arc<TableDef>,
    /// The index to load; `None` for the table's columns.
    pub index: Option<IndexData>,
    /// Whether pages are decoded into memory as far as they fit. All others go to the disk cache.
    pub fills_memory: bool,
    /// The blocks to load. Segments have no blocks, so the range stands for the same share of the stored rows.
    pub blocks: Range<u64>,
    /// The number of the relation's blocks.
    pub block_count: u64,
}

/// The data through which an index finds rows.
pub struct IndexData {
    /// The runs that segments store for the index.
    pub runs: Vec<RunId>,
    /// The columns that the index reads, which are searched in a segment that has none of the runs.
    pub columns: Vec<ColumnId>,
}

impl Prewarm {
    /// Loads the pages. Dropping the future ends the loading.
    pub async fn load(&self, source: &Arc<PageColumns>, view: &View) -> Result<(), ScanError> {
        let _reading = phases::enter(Phase::PageReads);
        let rows = source.rows(view, Permit::for_constraint(&self.table)).boxed().await?;
        source.delta_runs(&self.table, &rows, view.lsn).boxed().await?;
        let wanted = share_of_rows(&self.blocks, self.block_count, rows.segments.iter().map(|segment| segment.rows).sum());
        let mut loader = PageLoader::new(source.clone(), Room::All, Box::new(|| false));
        let mut has_room = self.fills_memory;
        let mut first_row = 0;
        for segment in rows.segments.iter() {
            let row_groups = row_groups_within(segment, first_row, &wanted);
            first_row += segment.rows;
            for load in self.loads_in(source, segment, &row_groups).await? {
                let left = if has_room { loader.load_into_memory(load).await? } else { Some(load) };
                if let Some(load) = left {
                    has_room = false;
                    loader.load_onto_disk(load).await?;
                }
            }
        }
        loader.finish().await
    }

    /// Returns the relation's pages in some row groups of a segment. A run covers all row groups, and is loaded whole.
    async fn loads_in(&self, source: &PageColumns, segment: &Arc<SegmentMeta>, row_groups: &[usize]) -> Result<Vec<Load>, ScanError> {
        let mut loads = vec![];
        if row_groups.is_empty() {
            return Ok(loads);
        }
        let footer = source.footer(segment)?;
        let columns: Vec<ColumnId> = match &self.index {
            None => segment.columns.iter().map(|stats| stats.column).collect(),
            Some(index) => {
                for run in &index.runs {
                    loads.extend(Load::of_filter(segment, &footer, *run));
                    loads.extend(Load::of_leaves(source, segment, *run).await?);
                }
                if footer.run_ids().any(|run| index.runs.contains(&run)) { vec![] } else { index.columns.clone() }
            }
        };
        for &row_group in row_groups {
            loads.extend(columns.iter().filter_map(|column| Load::of_column(&self.table, segment, &footer, row_group, *column)));
        }
        Ok(loads)
    }
}

/// Returns the rows that have the same place among `row_count` rows as the blocks have in their relation. A relation without blocks is
/// loaded whole.
fn share_of_rows(blocks: &Range<u64>, block_count: u64, row_count: u64) -> Range<u64> {
    if block_count == 0 {
        return 0..row_count;
    }
    let row_at = |block: u64| (u128::from(block) * u128::from(row_count) / u128::from(block_count)) as u64;
    row_at(blocks.start)..row_at(blocks.end)
}

/// Returns the row groups of a segment that have some of the wanted rows. The segment begins at `first_row`.
fn row_groups_within(segment: &SegmentMeta, mut first_row: u64, wanted: &Range<u64>) -> Vec<usize> {
    let mut within = vec![];
    for (number, row_group) in segment.row_groups.iter().enumerate() {
        let end = first_row + u64::from(row_group.rows);
        if first_row.max(wanted.start) < end.min(wanted.end) {
            within.push(number);
        }
        first_row = end;
    }
    within
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_ranges_of_blocks_cover_all_rows() {
        let shares = [0..1, 1..2, 2..3].map(|blocks| share_of_rows(&blocks, 3, 1000));
        assert_eq!(shares, [0..333, 333..666, 666..1000]);
        assert_eq!(share_of_rows(&(0..u64::MAX), u64::MAX, u64::MAX), 0..u64::MAX);
        assert_eq!(share_of_rows(&(0..0), 0, 1000), 0..1000);
    }
}
