//! ORDER BY … LIMIT by an index: of each row group only the rows are looked at that come first in the order of its page.
//!
//! The scan still gives rows in no order, and more than were asked for; the sort above it chooses. What it leaves out are rows that come
//! strictly after so many others, so ties are the sort's to break.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::SortOptions;
use datafusion_common::ScalarValue;
use quire_segment::unpack;
use quire_types::{SegmentMeta, TableDef};

use super::Reader;
use super::by_index::ROWS_PER_FOUND;
use crate::morsel::Morsel;
use crate::seek::is_searched;
use crate::{Order, ScanCounters, ScanError, ScanSpec, datum_scalar};

/// Where predicates leave too few of the first rows, so many times as many are tried.
const GROWTH: usize = 4;

/// That only the first rows in the order of a column are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstRows {
    /// The index that begins with the column.
    pub index: String,
    /// The column's position in the table.
    pub column: usize,
    /// Its direction, and where NULLs are.
    pub options: SortOptions,
    /// How many, those of an OFFSET included.
    pub rows: usize,
}

impl FirstRows {
    /// `None` when no index begins with the column.
    pub fn of(table: &TableDef, column: usize, options: SortOptions, rows: usize) -> Option<FirstRows> {
        let def = table.columns.get(column).filter(|def| is_searched(def.ty) && rows > 0)?;
        let (_, index, _) = table.indexes().find(|(_, _, columns)| columns.first() == Some(&def.id))?;
        Some(FirstRows { index: index.to_string(), column, options, rows })
    }

    /// Puts the row groups first whose bounds promise most: the sooner enough rows are known, the more are not read.
    pub(super) fn arrange(&self, morsels: &mut [Morsel], spec: &ScanSpec) {
        let lead = |morsel: &Morsel| match morsel {
            Morsel::RowGroup { segment, row_group, .. } => self.lead(segment, *row_group, spec),
            Morsel::Rows { .. } => None,
        };
        // Rows in memory stay behind them.
        let row_groups = morsels.partition_point(|morsel| matches!(morsel, Morsel::RowGroup { .. }));
        let morsels = &mut morsels[..row_groups];
        let mut led: Vec<_> = morsels.iter().map(|morsel| (lead(morsel), morsel.clone())).collect();
        led.sort_by(|(one, _), (other, _)| match (one, other) {
            (Some(one), Some(other)) => self.compare(one, other),
            _ => one.is_some().cmp(&other.is_some()),
        });
        morsels.iter_mut().zip(led).for_each(|(place, (_, morsel))| *place = morsel);
    }

    /// What no value of a row group comes before; `None` when its bounds do not tell.
    fn lead(&self, segment: &SegmentMeta, row_group: usize, spec: &ScanSpec) -> Option<ScalarValue> {
        let column = &spec.table.columns[self.column];
        let page = &segment.row_groups[row_group].pages[segment.column_ordinal(column.id)?];
        let bound = if self.options.descending { &page.max } else { &page.min };
        let bound = if self.options.nulls_first && page.nulls > 0 { None } else { Some(bound.as_ref()?) };
        datum_scalar(bound, &column.ty.arrow())
    }

    fn compare(&self, one: &ScalarValue, other: &ScalarValue) -> std::cmp::Ordering {
        match (one.is_null(), other.is_null()) {
            (false, false) => {
                let ascending = one.partial_cmp(other).expect("they are of the column's type");
                if self.options.descending { ascending.reverse() } else { ascending }
            }
            (one, other) if self.options.nulls_first => other.cmp(&one),
            (one, other) => one.cmp(&other),
        }
    }
}

/// A page's rows in the order that is asked for.
struct Ranked {
    values: ArrayRef,
    order: Order,
    options: SortOptions,
}

impl Ranked {
    /// The position of the row at a place. `order` ascends, and has NULLs last.
    fn position(&self, place: usize) -> usize {
        let (nulls, filled) = (self.values.null_count(), self.values.len() - self.values.null_count());
        let rank = match place.checked_sub(if self.options.nulls_first { nulls } else { 0 }) {
            None => filled + place,
            Some(place) if place < filled && self.options.descending => filled - 1 - place,
            Some(place) => place,
        };
        self.order.position(rank)
    }

    fn value(&self, place: usize) -> Result<ScalarValue, ScanError> {
        Ok(ScalarValue::try_from_array(&self.values, self.position(place))?)
    }

    /// How many rows do not come after a value.
    fn up_to(&self, value: &ScalarValue) -> Result<usize, ScanError> {
        let compare = make_comparator(&self.values, &value.to_array()?, self.options)?;
        Ok(Order::Stored.partition_point(self.values.len(), |place| compare(self.position(place), 0).is_le()))
    }
}

impl Reader {
    /// Gives those rows of a row group that may be among the first. False, and none was given, where that takes a look at all of them.
    pub(super) async fn first_rows(
        &mut self,
        first: &FirstRows,
        segment: &Arc<SegmentMeta>,
        (row_group, first_row): (usize, u64),
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<bool, ScanError> {
        let scan = self.scan.clone();
        let column = scan.column(first.column);
        let Some(ordinal) = segment.column_ordinal(column.id) else { return Ok(false) };
        let group = &segment.row_groups[row_group];
        let last = scan.last_wanted.lock().clone();
        if first.lead(segment, row_group, &scan.spec).zip(last.as_ref()).is_some_and(|(lead, last)| first.compare(&lead, last).is_gt()) {
            ScanCounters::add(&scan.counters.row_groups_pruned, 1);
            return Ok(true);
        }
        let most = group.rows as usize / ROWS_PER_FOUND;
        if first.rows > most {
            return Ok(false);
        }
        scan.read_columns(segment, row_group, &[first.column], columns).await?;
        let values = unpack(&columns[&first.column], &column.ty.arrow())?;
        let order = match group.pages[ordinal].nulls == 0 && scan.source.sorted_by(segment)? == Some(column.id) {
            true => Some(Order::Stored),
            false => scan.source.order(segment, row_group, column, &values)?,
        };
        let Some(order) = order.filter(|_| *values.data_type() == column.ty.arrow()) else { return Ok(false) };
        let ranked = Ranked { values, order, options: first.options };
        let mut tried = first.rows;
        while tried <= most {
            // Anew each time: once another partition has found enough rows, the sort's own filter leaves none of the later ones.
            let last = scan.last_wanted.lock().clone();
            let wanted = last.map_or(Ok(ranked.values.len()), |last| ranked.up_to(&last))?;
            let bound = ranked.value(tried - 1)?;
            let rows = ranked.up_to(&bound)?.min(wanted);
            if rows > most {
                break;
            }
            let mut positions: Vec<u32> = (0..rows).map(|place| ranked.position(place) as u32).collect();
            positions.sort_unstable();
            let chosen = self.choose(segment, (row_group, first_row), positions, columns).await?;
            if rows < wanted && chosen.left() < first.rows {
                tried = rows * GROWTH;
                continue;
            }
            if rows < wanted {
                let mut last = scan.last_wanted.lock();
                if last.as_ref().is_none_or(|last| first.compare(&bound, last).is_lt()) {
                    *last = Some(bound);
                }
            }
            scan.index_used.get_or_init(|| first.index.clone());
            self.give_chosen(segment, row_group, chosen, true, columns).await?;
            return Ok(true);
        }
        Ok(false)
    }
}
