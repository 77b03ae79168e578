//! Searches a row group whose rows are stored in key order: in the key columns, or first in the marks (sampled keys) if the columns are not
//! in memory.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use quire_error::SqlError;
use quire_segment::MARK_ROWS;
use quire_types::{ColumnId, PageId, SqlType};
use quire_values::RowValue;
use smallvec::SmallVec;

use crate::indexes::key_range::{KEY_BYTES, Probe, write_value};
use crate::indexes::run_form::RunPart;
use crate::indexes::spans::{Span, SpanOrder};
use crate::row_reader::{RowReader, WantedOrder, Window};

type Windows = SmallVec<Window, 4>;

fn column_of(part: &RunPart) -> (ColumnId, SqlType) {
    (part.column.expect("rows are sorted by columns"), part.ty)
}

/// Returns the positions of the rows in the key range `probe`, within a part of a segment that is stored in key order; `None` if data must
/// be fetched first. `scratch` is any buffer.
pub(crate) fn ranks(
    reader: &mut RowReader,
    parts: &[RunPart],
    span: &Arc<Span>,
    probe: &Probe,
    scratch: &mut Vec<u8>,
) -> Result<Option<Range<u32>>, SqlError> {
    scratch.reserve(KEY_BYTES);
    let page = |part: &RunPart| PageId { segment: span.segment.id, row_group: span.row_groups.start as u32, column: column_of(part).0 };
    let whole = |values| Window { segment: span.segment.id, rows: span.rows.clone(), values, only: None };
    let found = match parts.iter().map(|part| reader.page(&page(part)).map(whole)).collect::<Option<Windows>>() {
        Some(pages) => {
            let mut search = Search { parts, columns: &pages, scratch };
            let start = match guess(&parts[0], span, probe) {
                Some(guess) => search.near(guess, span.rows.clone(), &probe.low)?,
                None => search.within(span.rows.clone(), &probe.low)?,
            };
            Some((start, search.near(start, start..span.rows.end, &probe.high)?))
        }
        None => {
            let SpanOrder::Clustered(marks) = &span.order else { unreachable!("the span is clustered") };
            match marks.get() {
                Some(Some(marks)) => {
                    let start = by_marks(reader, parts, (span, marks), &probe.low, scratch)?;
                    start.zip(by_marks(reader, parts, (span, marks), &probe.high, scratch)?)
                }
                None if !parts.iter().all(|part| reader.is_small(&span.segment, page(part))) => {
                    reader.want(WantedOrder::Marks(span.clone()));
                    None
                }
                _ => {
                    parts.iter().for_each(|part| reader.wanted(page(part), &span.segment, part.ty).is_whole = true);
                    None
                }
            }
        }
    };
    Ok(found.map(|(start, end)| start - span.rows.start..end - span.rows.start))
}

/// Guesses the row at which a key range begins in a sorted part of a segment, as if its integer keys were spread evenly. A wrong guess
/// costs up to half as many steps again as a binary search.
fn guess(first: &RunPart, span: &Span, probe: &Probe) -> Option<u32> {
    if !matches!(first.ty, SqlType::Int4 | SqlType::Int8) {
        return None;
    }
    let number = |mut key: &[u8]| (key.len() > size_of::<i64>()).then(|| first.order.read_int(&mut key).ok())??;
    let page = &span.segment.row_groups[span.row_groups.start].pages[span.segment.column_ordinal(first.column?)?];
    let (Some(quire_types::Datum::Int(min)), Some(quire_types::Datum::Int(max))) = (&page.min, &page.max) else { return None };
    let (width, last) = (max.abs_diff(*min), span.rows.len() as u64 - 1);
    let offset = number(&probe.low)?.clamp(*min, *max).abs_diff(*min);
    (u128::from(offset) * u128::from(last)).checked_div(width.into()).map(|rank| span.rows.start + rank as u32)
}

/// Returns the position of the first row that is not below `key` in a sorted part of a segment, using its sampled keys; `None` if data must
/// be fetched first.
fn by_marks(
    reader: &mut RowReader,
    parts: &[RunPart],
    (span, marks): (&Span, &[ArrayRef]),
    key: &[u8],
    scratch: &mut Vec<u8>,
) -> Result<Option<u32>, SqlError> {
    if key >= span.bounds.beyond.as_slice() {
        return Ok(Some(span.rows.end));
    }
    let all = 0..span.rows.len().div_ceil(MARK_ROWS) as u32;
    let marks: Windows =
        marks.iter().map(|marks| Window { segment: span.segment.id, rows: all.clone(), values: marks.clone(), only: None }).collect();
    let below = Search { parts, columns: &marks, scratch }.within(all, key)?;
    let Some(mark) = below.checked_sub(1) else { return Ok(Some(span.rows.start)) };
    let first = span.rows.start + mark * MARK_ROWS as u32;
    let Some(columns) = keys_around(reader, parts, span, first) else { return Ok(None) };
    Search { parts, columns: &columns, scratch }.within(first..span.rows.end.min(first + MARK_ROWS as u32), key).map(Some)
}

fn keys_around(reader: &mut RowReader, parts: &[RunPart], span: &Span, position: u32) -> Option<Vec<Window>> {
    let columns: Vec<Window> = parts.iter().filter_map(|part| reader.keys_around(&span.segment, column_of(part), position)).collect();
    (columns.len() == parts.len()).then_some(columns)
}

/// Appends the key of the row at a position to `out`. `columns` caches the key columns between rows. Returns false if they must be fetched
/// first.
pub(crate) fn write_key(
    reader: &mut RowReader,
    parts: &[RunPart],
    (span, position): (&Span, u32),
    columns: &mut Vec<Window>,
    out: &mut Vec<u8>,
) -> Result<bool, SqlError> {
    if columns.is_empty() || !columns.iter().all(|column| column.rows.contains(&position)) {
        let Some(around) = keys_around(reader, parts, span, position) else { return Ok(false) };
        *columns = around;
    }
    parts.iter().zip(columns).try_for_each(|(part, column)| write_cell(part, column, position, out))?;
    Ok(true)
}

#[inline]
fn write_cell(part: &RunPart, column: &Window, position: u32, out: &mut Vec<u8>) -> Result<(), SqlError> {
    let (values, row) = column.cell(position);
    // A `RowValue` of a long text would clone the page's `Arc`, which all sessions share, at each step of a search.
    if matches!(part.ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Uuid)
        && let Some(texts) = values.as_string_view_opt()
        && texts.is_valid(row)
    {
        part.order.bytes(texts.value(row).as_bytes(), out);
        return Ok(());
    }
    write_value(part, &RowValue::from_array(values, row, part.ty), out).map(drop)
}

/// A search in sorted key columns for the first row that is not below a key.
struct Search<'a> {
    parts: &'a [RunPart],
    columns: &'a [Window],
    scratch: &'a mut Vec<u8>,
}

impl Search<'_> {
    fn is_below(&mut self, position: u32, mut key: &[u8]) -> Result<bool, SqlError> {
        for (part, column) in self.parts.iter().zip(self.columns) {
            self.scratch.clear();
            write_cell(part, column, position, self.scratch)?;
            let (head, rest) = key.split_at(key.len().min(self.scratch.len()));
            let order = self.scratch.as_slice().cmp(head);
            if order.is_ne() || rest.is_empty() {
                return Ok(order.is_lt());
            }
            key = rest;
        }
        Ok(true)
    }

    fn within(&mut self, mut rows: Range<u32>, key: &[u8]) -> Result<u32, SqlError> {
        while rows.start < rows.end {
            let middle = rows.start.midpoint(rows.end);
            if self.is_below(middle, key)? {
                rows.start = middle + 1;
            } else {
                rows.end = middle;
            }
        }
        Ok(rows.start)
    }

    /// Finds the first row that is not below `key`, searching outward from the guess `at` in growing steps.
    fn near(&mut self, mut at: u32, mut rows: Range<u32>, key: &[u8]) -> Result<u32, SqlError> {
        let mut step = 1;
        while rows.contains(&at) {
            if self.is_below(at, key)? {
                (rows.start, at) = (at + 1, at + step);
            } else {
                (rows.end, at) = (at, at.wrapping_sub(step));
            }
            step *= 4;
        }
        self.within(rows, key)
    }
}
