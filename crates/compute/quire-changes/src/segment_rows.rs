//! Finds rows in segments by their ids, and reads their values through the node's page cache.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::buffer::ScalarBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_cache::MemoryCache;
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_table::indexes::unique_key::arrow_error;
use quire_table::page_reader::PageColumns;
use quire_table::provider::QuireTable;
use quire_types::{ColumnDef, Datum, PageId, ROW_ID_COLUMN, RowId, RowIds, RowSet, SegmentMeta, SqlType, TableDef, TableView};

use crate::setup::unreadable;
use crate::stored_rows::{Found, Wanted, values_at};

/// The capacity of a decoder's cache of row orders, at four bytes a row.
const ORDERS_BYTES_MAX: usize = 64 << 20;
/// The most row groups that are read at once, each one page at a time.
const GROUPS_MAX: usize = 8;
/// Texts are copied out of their page if fewer than one in this many are wanted, so that the page can leave the memory.
const COPIED_BELOW_ONE_IN: usize = 4;

/// A reader of the rows of segments.
pub(crate) struct SegmentRows {
    source: Arc<PageColumns>,
    /// For each page of row ids, its positions in the order of the ids. Empty if the ids ascend.
    orders: MemoryCache<PageId, Vec<u32>>,
}

/// One row group of a segment, with the least and the greatest of its row ids.
struct Group<'a> {
    segment: &'a Arc<SegmentMeta>,
    number: usize,
    ids: (u64, u64),
}

/// Reads the columns at `positions` of those rows with the ascending `ids` that a table's segments have, deleted or not. Returns the number
/// of rows and the columns for each row group.
pub async fn rows_in_segments(table: &QuireTable, positions: &[usize], ids: &[u64]) -> Result<Vec<(usize, Vec<ArrayRef>)>, SqlError> {
    let wanted: Vec<Wanted> = ids.iter().copied().zip(0..).collect();
    let found = SegmentRows::new(table.source.clone()).read(&table.view, &table.def, positions, &wanted).await?;
    Ok(found.into_iter().map(|found| (found.places.len(), found.columns)).collect())
}

impl SegmentRows {
    pub(crate) fn new(source: Arc<PageColumns>) -> SegmentRows {
        SegmentRows { source, orders: MemoryCache::new(ORDERS_BYTES_MAX, |order| size_of_val(order.as_slice())) }
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.orders.used_bytes()
    }

    /// Reads those of the ascending `wanted` rows that the table's segments have.
    pub(crate) async fn read(
        &self,
        rows: &TableView,
        table: &TableDef,
        positions: &[usize],
        wanted: &[Wanted],
    ) -> Result<Vec<Found>, SqlError> {
        let within = |(least, most): (u64, u64)| {
            &wanted[wanted.partition_point(|(id, _)| *id < least)..wanted.partition_point(|(id, _)| *id <= most.max(least))]
        };
        let mut reads: Vec<BoxFuture<'_, Result<Found, SqlError>>> = vec![];
        for segment in rows.segments.iter().filter(|segment| !within((segment.row_id_min.0, segment.row_id_max.0)).is_empty()) {
            for group in groups(segment).filter(|group| !within(group.ids).is_empty()) {
                let wanted = within(group.ids);
                reads.push(self.read_group(group, table, positions, wanted).boxed());
            }
        }
        let mut found: Vec<Found> = stream::iter(reads).buffered(GROUPS_MAX).try_collect().await?;
        found.retain(|found| !found.places.is_empty());
        Ok(found)
    }

    /// Returns the ids of all rows in a table's segments.
    pub(crate) async fn all_ids(&self, rows: &TableView) -> Result<RowSet, SqlError> {
        let mut all = RowSet::default();
        let groups: Vec<Group<'_>> = rows.segments.iter().flat_map(groups).collect();
        for group in groups {
            match group.segment.row_ids {
                RowIds::Base(_) => all.extend((group.ids.0..=group.ids.1).map(RowId)),
                RowIds::Column => {
                    let mut ids = self.stored_ids(&group).await?.to_vec();
                    ids.sort_unstable();
                    all.extend(ids.into_iter().map(|id| RowId(id as u64)));
                }
            }
        }
        Ok(all)
    }

    async fn read_group(&self, group: Group<'_>, table: &TableDef, positions: &[usize], wanted: &[Wanted]) -> Result<Found, SqlError> {
        let (rows, places): (Vec<u32>, Vec<u32>) = match group.segment.row_ids {
            RowIds::Base(_) => wanted.iter().map(|(id, place)| ((id - group.ids.0) as u32, *place)).unzip(),
            RowIds::Column => self.find(&group, &self.stored_ids(&group).await?, wanted).into_iter().unzip(),
        };
        let (rows, mut columns) = (UInt32Array::from(rows), vec![]);
        for position in if rows.is_empty() { &[] } else { positions } {
            columns.push(self.values(&group, &table.columns[*position], &rows).await?);
        }
        Ok(Found { places, columns })
    }

    /// Returns the position and the place of each wanted row that a row group with these ids has.
    fn find(&self, group: &Group<'_>, ids: &[i64], wanted: &[Wanted]) -> Vec<(u32, u32)> {
        let page = PageId { segment: group.segment.id, row_group: group.number as u32, column: ROW_ID_COLUMN };
        let order = self.orders.get(&page).unwrap_or_else(|| {
            let mut order: Vec<u32> = if ids.is_sorted() { vec![] } else { (0..ids.len() as u32).collect() };
            order.sort_unstable_by_key(|row| ids[*row as usize]);
            self.orders.insert(page, order)
        });
        let rank_of = |id: u64| match order.is_empty() {
            true => ids.partition_point(|other| (*other as u64) < id),
            false => order.partition_point(|row| (ids[*row as usize] as u64) < id),
        };
        let row_at = |rank: usize| order.get(rank).copied().unwrap_or(rank as u32);
        let ranks = rank_of(wanted[0].0)..rank_of(wanted[wanted.len() - 1].0 + 1);
        // Each id of the shorter list is searched in the longer.
        if ranks.len() < wanted.len() {
            let place =
                |row: u32| wanted.binary_search_by_key(&(ids[row as usize] as u64), |(id, _)| *id).ok().map(|at| (row, wanted[at].1));
            return ranks.map(row_at).filter_map(place).collect();
        }
        let row = |(id, place): &Wanted| {
            Some(rank_of(*id))
                .filter(|rank| *rank < ids.len())
                .map(row_at)
                .filter(|row| ids[*row as usize] as u64 == *id)
                .map(|row| (row, *place))
        };
        wanted.iter().filter_map(row).collect()
    }

    async fn stored_ids(&self, group: &Group<'_>) -> Result<ScalarBuffer<i64>, SqlError> {
        let page = self.source.page(group.segment, group.number, ROW_ID_COLUMN, SqlType::Int8).await.map_err(scan_error)?;
        let ids = page.as_ref().and_then(|(ids, ..)| ids.as_primitive_opt::<Int64Type>());
        Ok(ids.ok_or_else(|| unreadable("a segment lacks its row ids"))?.values().clone())
    }

    async fn values(&self, group: &Group<'_>, column: &ColumnDef, rows: &UInt32Array) -> Result<ArrayRef, SqlError> {
        let Some((page, ..)) = self.source.page(group.segment, group.number, column.id, column.ty).await.map_err(scan_error)? else {
            return quire_segment::missing_values(column, rows.len()).map_err(unreadable);
        };
        let wanted = column.ty.arrow();
        let values = quire_segment::unpack(&values_at(&page, rows)?, &wanted).map_err(arrow_error)?;
        let values = if *values.data_type() == wanted { values } else { cast(&values, &wanted).map_err(arrow_error)? };
        Ok(match wanted {
            DataType::Utf8View if rows.len() * COPIED_BELOW_ONE_IN < page.len() => Arc::new(values.as_string_view().gc()),
            DataType::BinaryView if rows.len() * COPIED_BELOW_ONE_IN < page.len() => Arc::new(values.as_binary_view().gc()),
            _ => values,
        })
    }
}

fn groups(segment: &Arc<SegmentMeta>) -> impl Iterator<Item = Group<'_>> {
    let (ordinal, mut before) = (segment.column_ordinal(ROW_ID_COLUMN), 0);
    segment.row_groups.iter().enumerate().filter(|(_, group)| group.rows > 0).map(move |(number, group)| {
        let page = ordinal.and_then(|ordinal| group.pages.get(ordinal));
        let ids = match (segment.row_ids, page.map(|page| (&page.min, &page.max))) {
            (RowIds::Base(base), _) => (base.0 + before, base.0 + before + u64::from(group.rows) - 1),
            (RowIds::Column, Some((Some(Datum::Int(least)), Some(Datum::Int(most))))) => (*least as u64, *most as u64),
            (RowIds::Column, _) => (segment.row_id_min.0, segment.row_id_max.0),
        };
        before += u64::from(group.rows);
        Group { segment, number, ids }
    })
}
