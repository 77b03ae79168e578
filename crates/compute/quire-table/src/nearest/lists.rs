//! Reads the centers of the segments that have lists, and later those lists that a search needs.

use arrow::buffer::Buffer;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_error::SqlError;
use quire_kit::cancel;
use quire_nearest::{ListTarget, Ranked, RowNumbers, Target};
use quire_segment::{Run, SegmentError, StoredRun};

use super::blocks::SegmentBlocks;
use super::numbered_rows::NumberedRows;
use crate::row_reader::run_error;

/// The most blocks that are fetched at once: 16 MiB of the largest lists.
const BLOCKS_MAX: usize = 64;

/// A segment by the place of its table among the added tables, and its own among the table's segments.
#[derive(Clone, Copy)]
struct SegmentPlace {
    table: usize,
    segment: usize,
}

impl SegmentPlace {
    fn blocks(self, rows: &NumberedRows) -> SegmentBlocks<'_> {
        let table = &rows.tables[self.table];
        SegmentBlocks { table, segment: &table.segments[self.segment].rows }
    }
}

struct ListedSegment {
    place: SegmentPlace,
    run: Run,
    centers: Buffer,
    /// The number of the segment's first list among those of all segments.
    first_list: u32,
}

/// The segments of a search that have lists.
pub(super) struct ListedSegments {
    /// `None` if there is no such segment.
    target: Option<ListTarget>,
    segments: Vec<ListedSegment>,
}

impl ListedSegments {
    /// Reads the centers of the tables at these places. Also returns a lower bound for each list.
    pub(super) async fn open(rows: &NumberedRows, places: &[usize], target: &Target) -> Result<(ListedSegments, Vec<f32>), SqlError> {
        let mut reads: Vec<BoxFuture<'_, Result<ListedSegment, SqlError>>> = vec![];
        for table in places.iter().copied() {
            for place in (0..rows.tables[table].segments.len()).map(|segment| SegmentPlace { table, segment }) {
                reads.extend(place.blocks(rows).stored_lists()?.map(|stored| read_centers(rows, place, stored).boxed()));
            }
        }
        let read: BoxFuture<'_, Result<Vec<ListedSegment>, SqlError>> = stream::iter(reads).buffered(BLOCKS_MAX).try_collect().boxed();
        let mut segments = read.await?;
        let mut bounds = vec![];
        let Some(first) = segments.first() else { return Ok((ListedSegments { target: None, segments }, bounds)) };
        let target = ListTarget::new(&rows.tables[first.place.table].codes().index, target);
        for segment in &mut segments {
            segment.first_list = bounds.len() as u32;
            let own = target.bound_lists(&segment.centers).filter(|own| own.len() + 1 == segment.run.leaf_count());
            bounds.extend(own.ok_or_else(malformed)?);
        }
        Ok((ListedSegments { target: Some(target), segments }, bounds))
    }

    pub(super) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Reads some lists, and returns their rows with lower bounds.
    pub(super) async fn bound_rows(&self, rows: &NumberedRows, lists: &[Ranked]) -> Result<(Vec<f32>, RowNumbers), SqlError> {
        let target = self.target.as_ref().expect("the lists are of some segments");
        let mut reads: Vec<BoxFuture<'_, Result<Buffer, SqlError>>> = vec![];
        for list in lists {
            let (segment, number) = self.find(list.number);
            reads.push(segment.place.blocks(rows).leaf(&segment.run, 1 + number).boxed());
        }
        let mut leaves = stream::iter(reads).buffered(BLOCKS_MAX).boxed();
        let mut bounds = vec![];
        let mut numbers = vec![];
        for list in lists {
            let codes = leaves.next().await.expect("each list is read")?;
            cancel::check()?;
            let (ListedSegment { place, centers, .. }, number) = self.find(list.number);
            let start = numbers.len();
            target.bound_rows(centers, number, &codes, &mut numbers, &mut bounds).ok_or_else(malformed)?;
            let segment = &rows.tables[place.table].segments[place.segment];
            if numbers[start..].iter().max().is_some_and(|position| u64::from(*position) >= segment.rows.rows) {
                return Err(malformed());
            }
            numbers[start..].iter_mut().for_each(|position| *position += segment.first_row);
            let least = list.key.score();
            bounds[start..].iter_mut().for_each(|bound| *bound = bound.max(least));
        }
        Ok((bounds, RowNumbers::Listed(numbers)))
    }

    /// Returns the segment that has a list, and the list's number in it.
    fn find(&self, list: u32) -> (&ListedSegment, usize) {
        let segment = &self.segments[self.segments.partition_point(|segment| segment.first_list <= list) - 1];
        (segment, (list - segment.first_list) as usize)
    }
}

async fn read_centers(rows: &NumberedRows, place: SegmentPlace, stored: StoredRun) -> Result<ListedSegment, SqlError> {
    let blocks = place.blocks(rows);
    let run = blocks.open(stored).await?;
    if run.entries(0..run.leaf_count()) as u64 != blocks.segment.rows {
        return Err(malformed());
    }
    let centers = blocks.leaf(&run, 0).await?;
    Ok(ListedSegment { place, run, centers, first_list: 0 })
}

fn malformed() -> SqlError {
    run_error(SegmentError::Inconsistent("a run of lists does not fit its rows".into()))
}
