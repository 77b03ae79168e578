//! Finds the distinct values of a page, and the code of each row.

use std::collections::HashMap;
use std::hash::Hash;

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use foldhash::fast::RandomState;

use crate::SegmentError;
use crate::plain::Values;

/// The maximum number of entries in a page's dictionary, since codes have 16 bits. A full segment stops using dictionaries long before
/// that.
const ENTRIES_MAX: usize = 1 << 16;
/// The maximum length of a text that an Arrow string view stores inline, padded with zeros.
const INLINE_BYTES_MAX: u32 = 12;

pub(crate) struct Dictionary {
    /// The distinct values of a page's dictionary, in the order of their first rows.
    pub(crate) entries: ArrayRef,
    /// The dictionary code of each non-null row.
    pub(crate) codes: Vec<u16>,
}

impl Dictionary {
    /// Builds a page's dictionary; `None` if the page has more than `entries_max` distinct values.
    pub(crate) fn of(page: &ArrayRef, entries_max: usize) -> Result<Option<Dictionary>, SegmentError> {
        let mut interner = Interner { first_rows: vec![], entries_max: entries_max.min(ENTRIES_MAX) };
        let codes = match Values::of(page)? {
            Values::Int16(values) => interner.numbers(values, page.nulls(), i64::from),
            Values::Int32(values) => interner.numbers(values, page.nulls(), i64::from),
            Values::Int64(values) => interner.numbers(values, page.nulls(), |value| value),
            Values::Decimal(values) => interner.numbers(values, page.nulls(), |value| value as i64),
            Values::Text(texts) => {
                let (mut short, mut long) = (HashMap::default(), HashMap::default());
                codes(&texts.views()[..], page.nulls(), |row, view: u128| match view as u32 {
                    0..=INLINE_BYTES_MAX => interner.code(&mut short, view, row),
                    _ => interner.code(&mut long, texts.value(row), row),
                })
            }
        };
        let Some(codes) = codes else { return Ok(None) };
        Ok(Some(Dictionary { entries: take(page, &UInt32Array::from(interner.first_rows), None)?, codes }))
    }

    /// Returns the number of bits in a dictionary code.
    pub(crate) fn width(&self) -> usize {
        self.entries.len().max(2).next_power_of_two().ilog2() as usize
    }
}

struct Interner {
    /// The first row with each dictionary code's value, indexed by code.
    first_rows: Vec<u32>,
    entries_max: usize,
}

impl Interner {
    fn numbers<T: Copy>(&mut self, values: &[T], nulls: Option<&NullBuffer>, key: impl Fn(T) -> i64) -> Option<Vec<u16>> {
        let mut known = HashMap::default();
        codes(values, nulls, |row, value| self.code(&mut known, key(value), row))
    }

    #[inline(always)]
    fn code<K: Hash + Eq>(&mut self, known: &mut HashMap<K, u16, RandomState>, key: K, row: usize) -> Option<u16> {
        match known.get(&key) {
            Some(code) => Some(*code),
            None => self.add(known, key, row),
        }
    }

    #[inline(never)]
    fn add<K: Hash + Eq>(&mut self, known: &mut HashMap<K, u16, RandomState>, key: K, row: usize) -> Option<u16> {
        if self.first_rows.len() == self.entries_max {
            return None;
        }
        let code = self.first_rows.len() as u16;
        self.first_rows.push(row as u32);
        known.insert(key, code);
        Some(code)
    }
}

fn codes<T: Copy>(values: &[T], nulls: Option<&NullBuffer>, mut code: impl FnMut(usize, T) -> Option<u16>) -> Option<Vec<u16>> {
    let mut codes = Vec::with_capacity(values.len());
    for (row, value) in values.iter().enumerate() {
        if nulls.is_none_or(|nulls| nulls.is_valid(row)) {
            codes.push(code(row, *value)?);
        }
    }
    Some(codes)
}
