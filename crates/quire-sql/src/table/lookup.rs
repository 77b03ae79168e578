//! Rows by a key, without a scan: the transaction's own rows, then the delta's runs by their index, then a binary search in the
//! row groups whose bounds admit the key.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, LargeBinaryArray, Scalar, make_comparator};
use arrow::compute::kernels::cmp;
use arrow::compute::{SortOptions, take};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type, Schema};
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_functions::functions::{canonical_array, exact_key, range_key};
use quire_scan::{ColumnSource, OWN_BATCH_ROWS, Order, OwnRows};
use quire_segment::unpack;
use quire_types::{Datum, Lsn, PageMeta, RowId, SegmentMeta, SqlType, TableDef, TableView, range_bytes};

use crate::SqlError;
use crate::base::errors::scan_error;
use crate::table::page_reader::PageColumns;
use crate::table::strip_reader::{RowGroup, at};
use crate::table::unique_key::{UniqueKey, arrow_error};

/// Where to look: a table's rows as a statement of a transaction sees them.
pub(crate) struct Lookup<'a> {
    pub(crate) source: &'a PageColumns,
    pub(crate) table: &'a Arc<TableDef>,
    pub(crate) view: &'a TableView,
    pub(crate) lsn: Lsn,
    pub(crate) own: &'a OwnRows,
    /// Positions of the columns that are wanted.
    pub(crate) columns: &'a [usize],
}

/// Rows that were found.
pub(crate) struct Found {
    pub(crate) ids: Vec<u64>,
    /// The wanted columns.
    pub(crate) rows: RecordBatch,
}

impl Lookup<'_> {
    /// The rows with this key (one row of the key's columns, no NULL among them), in batches. Of a unique key the search ends at the first.
    pub(crate) async fn find(&self, key: &UniqueKey, unique: bool, wanted: &RecordBatch) -> Result<Vec<Found>, SqlError> {
        let mut found = vec![];
        let mut first = OWN_BATCH_ROWS + self.own.used_up;
        for batch in &self.own.batches {
            let positions = key.equal_rows(&key.project(batch)?, wanted)?;
            let ids = positions.iter().map(|&position| first + position as u64).collect();
            self.add(&mut found, ids, self.columns.iter().map(|&column| batch.column(column)), &positions)?;
            first += batch.num_rows() as u64;
            if unique && !found.is_empty() {
                return Ok(found);
            }
        }
        for segment in &self.own.segments {
            self.in_segment(key, unique, wanted, segment, &mut found).await?;
        }
        if self.own.truncated || unique && !found.is_empty() {
            return Ok(found);
        }
        let runs = self.source.delta_runs(self.table, self.view, self.lsn).await.map_err(scan_error)?;
        let hash = if runs.is_empty() { 0 } else { key.hashes(wanted)?.first().copied().unwrap_or_default() };
        for run in runs.iter().rev() {
            let most = if unique { 1 } else { usize::MAX };
            let positions = run.find(key, wanted, hash, most, |row| !self.is_deleted(row.0))?;
            let ids = positions.iter().map(|&position| run.first.0 + position as u64).collect();
            self.add(&mut found, ids, self.columns.iter().map(|&column| run.rows.column(column)), &positions)?;
            if unique && !found.is_empty() {
                return Ok(found);
            }
        }
        for segment in self.view.segments.iter().rev() {
            self.in_segment(key, unique, wanted, segment, &mut found).await?;
            if unique && !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(found)
    }

    fn is_deleted(&self, id: u64) -> bool {
        self.view.deleted.contains(RowId(id)) || self.own.deleted.contains(RowId(id))
    }

    /// Takes rows out of columns.
    fn add<'a>(
        &self,
        found: &mut Vec<Found>,
        ids: Vec<u64>,
        columns: impl Iterator<Item = &'a ArrayRef>,
        positions: &[usize],
    ) -> Result<(), SqlError> {
        if positions.is_empty() {
            return Ok(());
        }
        let taken = columns.map(|column| at(column, positions, 0)).collect::<Result<_, _>>().map_err(scan_error)?;
        self.add_taken(found, ids, taken)
    }

    fn add_taken(&self, found: &mut Vec<Found>, ids: Vec<u64>, taken: Vec<ArrayRef>) -> Result<(), SqlError> {
        let mut schema = self.table.arrow_schema();
        if !self.columns.iter().copied().eq(0..schema.fields().len()) {
            schema = Arc::new(schema.project(self.columns).map_err(arrow_error)?);
        }
        let taken = unpacked(taken, schema.fields().iter().map(|field| field.data_type()))?;
        let options = RecordBatchOptions::new().with_row_count(Some(ids.len()));
        found.push(Found { rows: RecordBatch::try_new_with_options(schema, taken, &options).map_err(arrow_error)?, ids });
        Ok(())
    }

    async fn in_segment(
        &self,
        key: &UniqueKey,
        unique: bool,
        wanted: &RecordBatch,
        segment: &Arc<SegmentMeta>,
        found: &mut Vec<Found>,
    ) -> Result<(), SqlError> {
        let number = whole_number(wanted.column(0));
        let first = key.positions.first().map(|first| self.table.columns[*first].id);
        let ordinal = first.and_then(|first| segment.column_ordinal(first));
        let mut next_row = 0;
        for (row_group, meta) in segment.row_groups.iter().enumerate() {
            let first_row = next_row;
            next_row += u64::from(meta.rows);
            // Most row groups are left out here: with two comparisons where keys are numbers.
            let may_have_it = match number.zip(ordinal).and_then(|(number, ordinal)| admits(&meta.pages[ordinal], number)) {
                Some(admitted) => admitted,
                None => key.within_bounds(self.table, wanted, segment, row_group)?.is_some(),
            };
            if !may_have_it {
                continue;
            }
            let group = RowGroup { source: self.source, segment, number: row_group, counters: None };
            let mut positions = matching(self.table, key, wanted, group, self.columns).await?;
            if positions.is_empty() {
                continue;
            }
            let ids = group.row_ids(first_row, &positions).await.map_err(scan_error)?;
            let mut live = ids.iter().map(|id| !self.is_deleted(*id));
            positions.retain(|_| live.next().unwrap_or(false));
            let ids: Vec<u64> = ids.into_iter().filter(|id| !self.is_deleted(*id)).collect();
            if !positions.is_empty() {
                let columns: Vec<_> = self.columns.iter().map(|&position| &self.table.columns[position]).collect();
                self.add_taken(found, ids, group.rows(&columns, &positions).await.map_err(scan_error)?)?;
                if unique {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Whether the bounds of a page admit a whole number; `None` when they are no such bounds.
pub(crate) fn admits(page: &PageMeta, number: i64) -> Option<bool> {
    match (&page.min, &page.max) {
        (Some(Datum::Int(min)), Some(Datum::Int(max))) => Some((*min..=*max).contains(&number)),
        _ => None,
    }
}

/// The one value of a column of whole numbers.
pub(crate) fn whole_number(column: &ArrayRef) -> Option<i64> {
    match column.data_type() {
        _ if column.len() != 1 || column.is_null(0) => None,
        DataType::Int16 => Some(column.as_primitive::<Int16Type>().value(0).into()),
        DataType::Int32 => Some(column.as_primitive::<Int32Type>().value(0).into()),
        DataType::Int64 => Some(column.as_primitive::<Int64Type>().value(0)),
        _ => None,
    }
}

fn unpacked<'a>(columns: Vec<ArrayRef>, types: impl Iterator<Item = &'a DataType>) -> Result<Vec<ArrayRef>, SqlError> {
    columns.iter().zip(types).map(|(column, data_type)| unpack(column, data_type)).collect::<Result<_, _>>().map_err(arrow_error)
}

/// The positions of a row group's rows with a key (one row of the key's columns), deleted rows among them. `next`: positions of
/// the columns that will be read of them.
pub(super) async fn matching(
    table: &TableDef,
    key: &UniqueKey,
    wanted: &RecordBatch,
    group: RowGroup<'_>,
    next: &[usize],
) -> Result<Vec<usize>, SqlError> {
    if key.is_hashed() {
        return Box::pin(key.hashed_matches(table, wanted, group.segment, group.number, group.source)).await;
    }
    match key.positions.iter().map(|&position| group.resident(table.columns[position].id)).collect() {
        Some(pages) => matching_in_pages(table, key, wanted, group, pages),
        None => Box::pin(matching_outside_memory(table, key, wanted, group, next)).await,
    }
}

async fn matching_outside_memory(
    table: &TableDef,
    key: &UniqueKey,
    wanted: &RecordBatch,
    group: RowGroup<'_>,
    next: &[usize],
) -> Result<Vec<usize>, SqlError> {
    enum Read {
        /// From this position on.
        Some(usize, Vec<ArrayRef>),
        All(Vec<ArrayRef>),
    }
    let columns: Vec<_> = key.positions.iter().map(|&position| &table.columns[position]).collect();
    let next: Vec<_> = next.iter().map(|&position| &table.columns[position]).collect();
    let some = async { Ok(group.around(&columns, wanted.columns(), &next).await?.map(|(first, rows)| Read::Some(first, rows))) };
    let all = async {
        let pages: Vec<_> = columns.iter().map(|column| group.source.column(group.segment, group.number, column)).collect();
        Ok(Read::All(futures::future::try_join_all(pages).await?.into_iter().map(|page| group.counted(page)).collect()))
    };
    match group.sooner(Box::pin(some), all).await.map_err(scan_error)? {
        Read::Some(first, rows) => Ok(equal_among(rows, wanted)?.into_iter().map(|position| first + position).collect()),
        Read::All(pages) => matching_in_pages(table, key, wanted, group, pages),
    }
}

/// The positions at which columns, packed or not, have the values of `wanted`.
fn equal_among(columns: Vec<ArrayRef>, wanted: &RecordBatch) -> Result<Vec<usize>, SqlError> {
    let fields = wanted.schema_ref().fields();
    let columns = unpacked(columns, fields.iter().map(|field| field.data_type()))?;
    let schema = Schema::new(fields.iter().map(|field| field.as_ref().clone().with_nullable(true)).collect::<Vec<_>>());
    equal_rows(&RecordBatch::try_new(Arc::new(schema), columns).map_err(arrow_error)?, wanted)
}

/// By binary search in the order of the key's first column, where that is known.
fn matching_in_pages(
    table: &TableDef,
    key: &UniqueKey,
    wanted: &RecordBatch,
    group: RowGroup,
    pages: Vec<ArrayRef>,
) -> Result<Vec<usize>, SqlError> {
    let columns = unpacked(pages, wanted.schema_ref().fields().iter().map(|field| field.data_type()))?;
    let column = table.columns[key.positions[0]].id;
    let Some(order) = group.source.page_order(group.segment, group.number, column, &columns[0]).map_err(scan_error)? else {
        return equal_among(columns, wanted);
    };
    let ranks = equal_ranks(&order, &columns[0], wanted.column(0))?;
    if ranks.is_empty() || key.positions.len() == 1 {
        return Ok(ranks.map(|rank| order.position(rank)).collect());
    }
    let (from, count) = (ranks.start, ranks.len());
    let candidates: Vec<ArrayRef> = match &order {
        Order::Stored => columns.iter().map(|column| column.slice(from, count)).collect(),
        Order::By(positions) => {
            let positions = positions.slice(from, count);
            columns.iter().map(|column| take(column, &positions, None)).collect::<Result<_, _>>().map_err(arrow_error)?
        }
    };
    Ok(equal_among(candidates, wanted)?.into_iter().map(|rank| order.position(from + rank)).collect())
}

/// The ranks of a column's values that equal the one of `wanted`.
fn equal_ranks(order: &Order, column: &ArrayRef, wanted: &ArrayRef) -> Result<Range<usize>, SqlError> {
    let of_numbers = match column.data_type() {
        DataType::LargeBinary => Some(equal_keys(order, column.as_binary(), wanted.as_binary::<i64>().value(0), exact_key)),
        DataType::Struct(_) => {
            let over = SqlType::of_arrow(column.data_type()).and_then(SqlType::range_over);
            over.zip(range_bytes(column))
                .zip(range_bytes(wanted))
                .map(|((over, column), wanted)| equal_keys(order, &column, wanted.value(0), |bytes| range_key(over, bytes)))
        }
        _ if column.null_count() > 0 => None,
        DataType::Int16 => equal_numbers::<Int16Type>(order, column, wanted),
        DataType::Int32 => equal_numbers::<Int32Type>(order, column, wanted),
        DataType::Int64 => equal_numbers::<Int64Type>(order, column, wanted),
        _ => None,
    };
    if let Some(ranks) = of_numbers {
        return Ok(ranks);
    }
    let options = SortOptions { descending: false, nulls_first: false };
    let compare = make_comparator(column, wanted, options).map_err(arrow_error)?;
    let from = order.partition_point(column.len(), |position| compare(position, 0).is_lt());
    let to = order.partition_point(column.len(), |position| compare(position, 0).is_le());
    Ok(from..to)
}

/// Likewise, of values that may be equal and be kept in different bytes: `key` is what such have in common. NULLs are last in the order.
fn equal_keys(order: &Order, column: &LargeBinaryArray, wanted: &[u8], key: impl Fn(&[u8]) -> &[u8]) -> Range<usize> {
    let wanted = key(wanted);
    let point = |is_before: fn(&[u8], &[u8]) -> bool| {
        order.partition_point(column.len(), |position| column.is_valid(position) && is_before(key(column.value(position)), wanted))
    };
    point(|value, wanted| value < wanted)..point(|value, wanted| value <= wanted)
}

/// Likewise, of numbers without NULLs: no comparator is made for each row group, most of which have no such value.
fn equal_numbers<T: ArrowPrimitiveType>(order: &Order, column: &ArrayRef, wanted: &ArrayRef) -> Option<Range<usize>> {
    let (values, wanted) = (column.as_primitive_opt::<T>()?.values(), wanted.as_primitive_opt::<T>()?.value(0));
    let from = order.partition_point(values.len(), |position| values[position] < wanted);
    if from == values.len() || values[order.position(from)] != wanted {
        return Some(from..from);
    }
    Some(from..order.partition_point(values.len(), |position| values[position] <= wanted))
}

/// Which of the values equal the first of others.
fn equal_to(column: &ArrayRef, wanted: &ArrayRef) -> Result<BooleanArray, ArrowError> {
    if column.data_type().is_nested() {
        let compare = make_comparator(column, wanted, SortOptions::default())?;
        return Ok((0..column.len()).map(|i| (column.is_valid(i) && wanted.is_valid(0)).then(|| compare(i, 0).is_eq())).collect());
    }
    cmp::eq(column, &Scalar::new(wanted.slice(0, 1)))
}

/// The positions of rows that equal the one of `wanted` in every column.
pub(crate) fn equal_rows(rows: &RecordBatch, wanted: &RecordBatch) -> Result<Vec<usize>, SqlError> {
    let mut equal: Option<BooleanArray> = None;
    for (column, value) in rows.columns().iter().zip(wanted.columns()) {
        let same = equal_to(&canonical_array(column), &canonical_array(&value.slice(0, 1))).map_err(arrow_error)?;
        equal = Some(match equal {
            Some(equal) => arrow::compute::and(&equal, &same).map_err(arrow_error)?,
            None => same,
        });
    }
    Ok(equal.map(|equal| equal.values().set_indices().filter(|&row| equal.is_valid(row)).collect()).unwrap_or_default())
}
