//! Records what a search reads at SERIALIZABLE: its primary key if it has one, and its region.

use std::ops::Bound;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_client::View;
use quire_table::cursor::{Cursor, Direction, KeyRange};
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::marks::MarkedColumn;
use quire_table::permits::Permit;
use quire_table::read_set::TableReadSet;
use quire_types::{ColumnMask, ConstraintKind, Interval, Region};

use super::Result;
use crate::base::row_value::RowValue;
use crate::program::code::ScanCode;

/// Records the regions of one scan's searches. A search in the order of an index may stop early, as under a LIMIT, and then has read
/// nothing beyond its last row. So its region is recorded when the search is over, at the latest when the recorder is dropped.
pub(super) struct RegionRecorder {
    reads: TableReadSet,
    columns: ColumnMask,
    /// The marked column of each index key, if it has one.
    keys: Vec<Option<MarkedColumn>>,
    order: Option<SearchOrder>,
    /// The region of the running search, and the value of the ordering column in its last row.
    running: Option<(Region, Option<RowValue>)>,
}

/// The marked column by which a scan's searches return their rows: the first index key that they do not compare for equality.
#[derive(Clone, Copy)]
struct SearchOrder {
    column: MarkedColumn,
    is_ascending: bool,
    /// Whether a search without bounds may pass NULL before the first value.
    has_nulls_first: bool,
}

impl RegionRecorder {
    pub(super) fn new(reads: TableReadSet, scan: &ScanCode) -> RegionRecorder {
        let (access, path) = (&scan.source.access, scan.source.path.as_deref());
        // A definition that the transaction has changed may have other types.
        if access.def.version != reads.version() {
            return RegionRecorder { reads, columns: ColumnMask::ALL, keys: vec![], order: None, running: None };
        }
        let read = scan.positions.iter().map(|position| access.def.columns[*position].id);
        let columns = read.chain(path.iter().flat_map(|path| path.form.reads.iter().copied())).fold(ColumnMask::PRESENCE, ColumnMask::with);
        let path_keys = path.filter(|_| scan.terms.is_empty()).map_or(&[][..], |path| &path.keys);
        let keys: Vec<_> =
            path_keys.iter().map(|key| access.marked.iter().copied().find(|marked| Some(marked.position) == key.column)).collect();
        let order = path_keys.iter().zip(&keys).nth(scan.equal.len()).and_then(|(key, column)| {
            let column = column.filter(|column| column.is_ordered() && scan.source.direction != Direction::Unordered)?;
            let is_forward = scan.source.direction == Direction::Forward;
            let has_nulls_first = key.options.nulls_first == is_forward && access.def.columns[column.position].nullable;
            Some(SearchOrder { column, is_ascending: key.options.descending != is_forward, has_nulls_first })
        });
        RegionRecorder { reads, columns: if scan.row_id.is_some() { ColumnMask::ALL } else { columns }, keys, order, running: None }
    }

    /// The position of the column whose value [`RegionRecorder::reach`] needs for each row.
    pub(super) fn ordering_column(&self) -> Option<usize> {
        self.order.map(|order| order.column.position)
    }

    /// Ends the last search, and begins one of this range.
    pub(super) fn begin(&mut self, range: &KeyRange<'_>) -> Result<()> {
        self.stop();
        let mut region = Region::all_rows(self.columns);
        let mut add = |interval: Interval| {
            if region.intervals.iter().all(|other| other.column != interval.column) {
                region.intervals.push(interval);
            }
        };
        for (column, value) in self.keys.iter().zip(range.equal).filter_map(|(column, value)| column.zip(Some(value))) {
            add(column.equal(value)?);
        }
        let has_bounds = !matches!((range.lower, range.upper), (Bound::Unbounded, Bound::Unbounded));
        if let Some(column) = self.keys.get(range.equal.len()).copied().flatten().filter(|_| has_bounds) {
            add(column.between(first_value(range.lower), first_value(range.upper)));
        }
        self.running = Some((region, None));
        Ok(())
    }

    /// Notes the ordering column's value in the row that the search has returned.
    pub(super) fn reach(&mut self, value: RowValue) {
        if let Some((_, last)) = &mut self.running {
            *last = Some(value).filter(|value| !value.is_null());
        }
    }

    /// Records that the search has read its whole range.
    pub(super) fn exhaust(&mut self) {
        self.running.take().into_iter().for_each(|(region, _)| self.reads.note_region(region));
    }

    /// Records the region of the running search up to its last row.
    fn stop(&mut self) {
        let Some((mut region, last)) = self.running.take() else { return };
        if let Some((SearchOrder { column, is_ascending, has_nulls_first }, last)) = self.order.zip(last) {
            let (last, open) = (Bound::Included(&last), Bound::Unbounded);
            let passed = if is_ascending { column.between(open, last) } else { column.between(last, open) };
            match region.intervals.iter_mut().find(|bounds| bounds.column == column.id) {
                Some(bounds) if is_ascending => bounds.high = passed.high.clamp(bounds.low, bounds.high),
                Some(bounds) => bounds.low = passed.low.clamp(bounds.low, bounds.high),
                None => {
                    if has_nulls_first {
                        self.reads.note_region(Region { intervals: [&region.intervals[..], &[column.null()]].concat(), ..region });
                    }
                    region.intervals.push(passed);
                }
            }
        }
        self.reads.note_region(region);
    }
}

impl Drop for RegionRecorder {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the bound that a row comparison puts on its first column.
fn first_value(bound: Bound<&[RowValue]>) -> Bound<&RowValue> {
    match bound {
        Bound::Excluded([only]) => Bound::Excluded(only),
        Bound::Included([first, ..]) | Bound::Excluded([first, ..]) => Bound::Included(first),
        _ => Bound::Unbounded,
    }
}

/// Records the committed row that a search finds by its primary key, or the absence of that key, or else that the search is not by key.
pub(super) async fn note_key(
    reads: &TableReadSet,
    scan: &ScanCode,
    equal: &[RowValue],
    view: &Arc<View>,
    permit: Permit<'_>,
) -> Result<()> {
    // A definition that the transaction has changed may have another key.
    let Some((key, values)) = primary_key(scan, equal).filter(|_| permit.table().version == reads.version()) else {
        reads.note_unkeyed();
        return Ok(());
    };
    // What the transaction wrote itself is certified with its writes.
    let committed = scan.source.access.open(view, permit, None).await?;
    let mut cursor = Cursor::new(committed, scan.source.path.clone(), Arc::default());
    cursor.seek(&KeyRange::equal(equal), Direction::Unordered, 1)?;
    if cursor.next().await? {
        reads.note_keys([cursor.id()], []);
    } else {
        reads.note_keys([], key.asserts(&values)?);
    }
    Ok(())
}

/// Returns the primary key and the searched value, if the scan looks up one primary key value that the key's columns can hold.
fn primary_key(scan: &ScanCode, equal: &[RowValue]) -> Option<(UniqueKey, RecordBatch)> {
    let (table, path) = (&scan.source.access.def, scan.source.path.as_ref()?);
    let constraint = table.constraints.get(path.ordinal as usize)?;
    if !matches!(constraint.kind, ConstraintKind::PrimaryKey(_)) || equal.len() < path.keys.len() {
        return None;
    }
    let columns = path.keys.iter().zip(equal).map(|(key, value)| {
        let array = value.to_array(key.ty).ok().filter(|array| !value.is_null() && RowValue::from_array(array, 0, key.ty) == *value)?;
        Some((&table.columns[key.column?].name, array))
    });
    let values = RecordBatch::try_from_iter(columns.collect::<Option<Vec<_>>>()?).ok()?;
    Some((UniqueKey::over(table, path.ordinal, &constraint.name, table.primary_key()?).ok()?, values))
}
