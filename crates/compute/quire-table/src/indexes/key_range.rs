//! The range of keys that a cursor seeks: as values, and as the bytes by which runs are sorted.

use std::ops::Bound;

use arrow::array::{Array, ArrayRef, RecordBatch};
use quire_error::SqlError;
use quire_segment::{KEY_BYTES_MAX, KeyHash, key_successor};
use quire_types::SqlType;
use quire_values::RowValue;
use smallvec::SmallVec;

use crate::indexes::run_form::{FAILED_KEY, RunPart};
use crate::indexes::unique_key::UniqueKey;

/// A byte string that sorts after every encoded index key.
pub(crate) const BEYOND_ALL: &[u8] = &[u8::MAX];
/// The initial capacity of the buffer for an encoded bound of an index search: four numbers, or a short text.
pub(crate) const KEY_BYTES: usize = 48;

/// A range of an index: the rows whose first keys equal some values, and whose next keys lie between bounds.
///
/// Bounds are in the order of values, whatever the index's direction, and exclude nulls. A bound of several values may admit more rows than
/// the row comparison does; everything else is exact.
#[derive(Clone, Copy)]
pub struct KeyRange<'a> {
    /// The values that the first keys must equal. A null value finds null keys.
    pub equal: &'a [RowValue],
    pub lower: Bound<&'a [RowValue]>,
    pub upper: Bound<&'a [RowValue]>,
}

impl<'a> KeyRange<'a> {
    pub(crate) const ALL: KeyRange<'static> = KeyRange::equal(&[]);

    #[inline]
    pub const fn equal(equal: &'a [RowValue]) -> KeyRange<'a> {
        KeyRange { equal, lower: Bound::Unbounded, upper: Bound::Unbounded }
    }
}

/// A range of encoded index keys, from `low` inclusive to `high` exclusive. The default is empty.
#[derive(Default)]
pub struct Probe {
    pub(crate) low: Vec<u8>,
    pub(crate) high: Vec<u8>,
    /// The offset, in the encoded lower bound of an index search, at which each key part with an equality ends.
    pub(crate) equal_ends: SmallVec<usize, 4>,
    /// Whether the search has equalities only, so that it finds all keys that begin with `low`.
    has_no_bounds: bool,
    /// The original bounds of an index search, if they were longer than the keys that indexes store and have been truncated and widened.
    pub uncut: Option<Box<[Vec<u8>; 2]>>,
    /// Whether the index search seeks the rows whose key expressions have failed. Page bounds say nothing about such rows.
    pub(crate) seeks_failed: bool,
}

/// Where a value lies relative to the nearest key that its column's type can represent. No key is between the two.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyFit {
    Exact,
    Above,
    Below,
}

impl Probe {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.low >= self.high
    }

    /// Returns the bytes with which all wanted keys begin, if the search has equalities and nothing else.
    #[inline]
    pub(crate) fn prefix(&self) -> Option<&[u8]> {
        (self.has_no_bounds && !self.equal_ends.is_empty()).then_some(&self.low)
    }

    /// Hashes so many leading parts of the wanted keys for a Bloom filter; `None` if the search has fewer equalities.
    #[inline]
    pub(crate) fn hash_of(&self, parts: usize) -> Option<KeyHash> {
        self.equal_ends.get(parts.checked_sub(1)?).map(|end| KeyHash::of(&self.low[..*end]))
    }

    pub fn clear(&mut self) {
        self.has_no_bounds = false;
        self.low.clear();
        self.low.reserve(KEY_BYTES);
        self.high.clear();
        self.equal_ends.clear();
        self.uncut = None;
        self.seeks_failed = false;
    }

    /// Sets an index search's range to find the rows for which an expression or the predicate of the index fails.
    pub(crate) fn set_failed(&mut self) {
        self.clear();
        self.low.extend_from_slice(FAILED_KEY);
        self.seeks_failed = true;
        self.end_prefix();
    }

    pub fn set(&mut self, parts: &[RunPart], range: &KeyRange<'_>) -> Result<(), SqlError> {
        self.clear();
        for (part, value) in parts.iter().zip(range.equal) {
            if write_value(part, value, &mut self.low)? != KeyFit::Exact {
                return Ok(());
            }
            self.equal_ends.push(self.low.len());
        }
        self.high.extend_from_slice(&self.low);
        if matches!((range.lower, range.upper), (Bound::Unbounded, Bound::Unbounded)) {
            key_successor(&mut self.high);
            self.has_no_bounds = true;
        } else {
            let rest = &parts[range.equal.len()..];
            let (lower, upper) = if rest[0].order.descending { (&mut self.high, &mut self.low) } else { (&mut self.low, &mut self.high) };
            if !write_bound(rest, range.lower, KeyFit::Below, lower)? || !write_bound(rest, range.upper, KeyFit::Above, upper)? {
                self.clear();
            }
        }
        self.widen();
        Ok(())
    }

    /// Sets an index search's range to the keys that begin with the values of `columns` at `row`.
    pub fn set_row(&mut self, parts: &[RunPart], columns: &[ArrayRef], row: usize) -> Result<(), SqlError> {
        self.clear();
        for (part, column) in parts.iter().zip(columns) {
            part.push(column, row, &mut self.low)?;
            self.equal_ends.push(self.low.len());
        }
        self.end_prefix();
        Ok(())
    }

    /// Sets an index search's range to the unique key at `row` of `keys`. A key with a null finds nothing.
    pub(crate) fn set_key(&mut self, parts: &[RunPart], key: &UniqueKey, keys: &RecordBatch, row: usize) -> Result<(), SqlError> {
        if keys.columns().iter().any(|column| column.is_null(row)) {
            self.clear();
            return Ok(());
        }
        match key.run_parts(keys, row)? {
            Some(values) => self.set_row(parts, &values, 0),
            None => self.set_row(parts, keys.columns(), row),
        }
    }

    /// Sets an index search's range to the keys whose first part is null, or to those whose first part is not null.
    pub(crate) fn set_null(&mut self, first: &RunPart, is_null: bool) {
        self.clear();
        if is_null {
            first.order.null(&mut self.low)
        } else {
            first.order.not_null(&mut self.low)
        }
        self.end_prefix();
    }

    /// Sets the upper bound of an index search's range so that it covers the keys that begin with the lower bound.
    fn end_prefix(&mut self) {
        self.high.extend_from_slice(&self.low);
        key_successor(&mut self.high);
        self.has_no_bounds = true;
        self.widen();
    }

    fn widen(&mut self) {
        if self.low.len().max(self.high.len()) <= KEY_BYTES_MAX {
            return;
        }
        self.uncut = Some(Box::new([self.low.clone(), self.high.clone()]));
        self.equal_ends.clear();
        self.low.truncate(KEY_BYTES_MAX);
        if self.high.len() > KEY_BYTES_MAX {
            self.high.truncate(KEY_BYTES_MAX);
            key_successor(&mut self.high);
        }
    }
}

/// Appends a bound to one end of an encoded index key range. `outside` is the side on which the excluded values lie. Returns false if the
/// bound is null.
fn write_bound(parts: &[RunPart], bound: Bound<&[RowValue]>, outside: KeyFit, out: &mut Vec<u8>) -> Result<bool, SqlError> {
    let descending = parts[0].order.descending;
    let mut is_inclusive = !matches!(bound, Bound::Excluded(_));
    match bound {
        Bound::Unbounded => parts[0].order.not_null(out),
        Bound::Included(values) | Bound::Excluded(values) => {
            if values.first().is_none_or(RowValue::is_null) {
                return Ok(false);
            }
            for (at, value) in values.iter().enumerate() {
                let part = parts.get(at).filter(|part| part.is_ordered() && part.order.descending == descending && !value.is_null());
                // Where the index goes on in another order, all rows that tie so far are admitted.
                let fit = part.map_or(Ok(outside), |part| write_value(part, value, out))?;
                if fit != KeyFit::Exact {
                    is_inclusive = fit == outside;
                    break;
                }
            }
        }
    }
    let is_high_end = (outside == KeyFit::Above) != descending;
    if is_inclusive == is_high_end {
        key_successor(out);
    }
    Ok(true)
}

/// Appends one column's value to an encoded index search key, or the nearest value that the key column's type can represent.
#[inline]
pub(crate) fn write_value(part: &RunPart, value: &RowValue, out: &mut Vec<u8>) -> Result<KeyFit, SqlError> {
    match (value, part.ty) {
        (RowValue::Null, _) => part.order.null(out),
        (_, SqlType::Numeric { .. } | SqlType::Exact(_)) => return write_other(part, value, out),
        (RowValue::Int(number), _) => part.order.int(*number, out),
        (RowValue::Bool(value), _) => part.order.int(i64::from(*value), out),
        (RowValue::Float(number), _) => part.order.float(*number, out),
        (RowValue::Text(text), _) if part.is_direct() => part.order.bytes(text.as_bytes(), out),
        _ => return write_other(part, value, out),
    }
    Ok(KeyFit::Exact)
}

fn write_other(part: &RunPart, value: &RowValue, out: &mut Vec<u8>) -> Result<KeyFit, SqlError> {
    let number = || value.as_int().map_or_else(|| value.clone(), |number| RowValue::Decimal(number.into(), 0));
    match part.ty {
        SqlType::Numeric { scale, .. } => {
            let largest = 10_i128.pow(38) - 1;
            let (unscaled, fit) = nearest(&number(), scale, -largest, largest);
            part.order.decimal(unscaled, out);
            return Ok(fit);
        }
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => {
            let (whole, fit) = nearest(value, 0, i64::MIN.into(), i64::MAX.into());
            part.order.int(whole as i64, out);
            return Ok(fit);
        }
        SqlType::Exact(_) if let RowValue::Other(bytes, row) = value => part.push(bytes, *row, out)?,
        SqlType::Exact(_) => part.push(&number().to_array(SqlType::NUMERIC)?, 0, out)?,
        ty => part.push(&value.to_array(ty)?, 0, out)?,
    }
    Ok(KeyFit::Exact)
}

/// Rounds a numeric down to a decimal key of this scale, as an unscaled integer clamped to `least..=greatest`. Also returns whether the
/// numeric is equal to that key, above it or below it.
fn nearest(value: &RowValue, scale: i8, mut least: i128, mut greatest: i128) -> (i128, KeyFit) {
    if let Some(unscaled) = value.unscaled(scale).filter(|unscaled| (least..=greatest).contains(unscaled)) {
        return (unscaled, KeyFit::Exact);
    }
    // Comparisons also place NaN, the infinities and numbers of any length.
    while least < greatest {
        let middle = greatest - (greatest.abs_diff(least) / 2).cast_signed();
        if RowValue::Decimal(middle, scale) <= *value {
            least = middle;
        } else {
            greatest = middle - 1;
        }
    }
    match value.cmp(&RowValue::Decimal(least, scale)) {
        std::cmp::Ordering::Less => (least, KeyFit::Below),
        std::cmp::Ordering::Equal => (least, KeyFit::Exact),
        std::cmp::Ordering::Greater => (least, KeyFit::Above),
    }
}
