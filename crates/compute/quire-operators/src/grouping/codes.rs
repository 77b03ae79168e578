//! Grouping by dictionary codes and dense integers: a row's keys are the digits of one code, and an array maps each code to its group.
//!
//! The array is a cache in front of the hash table, which is consulted once for each code. So the array can be dropped at any time, for
//! instance when a page has another dictionary or a number is out of range.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use datafusion::common::Result;
use quire_segment::unpack;
use quire_simd::Numbers;

use super::table::{Table, hashes};
use crate::expressions::{NodeId, Values};

/// The most entries of the array that maps group keys, combined into small integer codes, to groups: 8 MiB.
const CODES_MAX: u128 = 1 << 21;
/// The most entries of the array that maps key codes to groups, if a group key has a dictionary. The array then serves only the 131,072
/// rows of one row group.
const DICTIONARY_CODES_MAX: u128 = 1 << 16;
/// The most entries per input row in the array that maps key codes to groups. Clearing this many entries costs about as much as one hash
/// table lookup.
const CODES_PER_ROW: u128 = 32;
/// The marker, in the array that maps key codes to groups, for a code whose group is about to be looked up in the hash table.
const ASKED: u32 = u32::MAX;

#[derive(Default)]
pub(super) struct Codes {
    digits: Vec<Digit>,
    /// For each combination of group keys, indexed by its integer code: its group number plus one, or 0 if the group is unknown.
    groups: Vec<u32>,
    rows: usize,
    /// Whether finding groups by array index instead of by hashing is abandoned, because the integer keys alone have too many combinations
    /// or memory is short.
    is_hopeless: bool,
}

/// The value range of one group key, not counting NULL. The key is one digit of the mixed-radix code that identifies a group.
struct Digit {
    min: i64,
    max: i64,
    dictionary: Option<ArrayRef>,
}

impl Digit {
    fn radix(&self) -> u128 {
        u128::from(self.max.abs_diff(self.min)) + 2
    }

    /// Extends the value range of a group key to cover a batch's integers or dictionary codes. Returns whether the range or the dictionary
    /// has changed.
    fn cover(&mut self, numbers: &Numbers, dictionary: Option<&ArrayRef>) -> bool {
        if let Some(entries) = dictionary {
            let is_known = self.dictionary.as_ref().is_some_and(|known| Arc::ptr_eq(known, entries));
            *self = Digit { min: 0, max: entries.len() as i64 - 1, dictionary: Some(entries.clone()) };
            return !is_known;
        }
        let (min, max) = numbers.bounds().into_inner();
        if self.min <= min && max <= self.max {
            return false;
        }
        // A range grows by an eighth more than it must, so that it seldom does.
        let spare = (self.max.max(max).abs_diff(self.min.min(min)) / 8) as i64;
        self.min = if min < self.min { min.saturating_sub(spare) } else { self.min };
        self.max = if max > self.max { max.saturating_add(spare) } else { self.max };
        true
    }
}

impl Codes {
    /// Returns the group of each row, found in an array indexed by the row's keys combined into one integer. Returns `None` if the batch's
    /// keys do not form small integers.
    pub(super) fn find_or_insert(&mut self, values: &Values<'_>, keys: &[NodeId], table: &mut Table) -> Result<Option<Vec<usize>>> {
        let Some(codes) = self.codes(values, keys)? else { return Ok(None) };
        let (known, mut all_bits) = (self.groups.as_mut_slice(), 0_usize);
        // This loop has no branch, so its cache misses overlap. An unknown group has all bits set.
        let group_of = |code: &u32| {
            let group = (known[*code as usize] as usize).wrapping_sub(1);
            all_bits |= group;
            group
        };
        let mut groups: Vec<usize> = codes.iter().map(group_of).collect();
        if all_bits != usize::MAX {
            return Ok(Some(groups));
        }
        let unknown = quire_simd::positions(&BooleanBuffer::collect_bool(groups.len(), |row| groups[row] == usize::MAX));
        let mut missed = vec![];
        for row in unknown.values() {
            if std::mem::replace(&mut known[codes[*row as usize] as usize], ASKED) == 0 {
                missed.push(*row);
            }
        }
        let missed = UInt32Array::from(missed);
        let keys =
            keys.iter().zip(table.types()).map(|(key, data_type)| Ok(unpack(&take(values.packed(*key)?, &missed, None)?, data_type)?));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        for (row, group) in missed.values().iter().zip(table.find_or_insert(&keys, &hashes(&keys, missed.len())?)?) {
            known[codes[*row as usize] as usize] = group as u32 + 1;
        }
        for row in unknown.values() {
            groups[*row as usize] = known[codes[*row as usize] as usize] as usize - 1;
        }
        Ok(Some(groups))
    }

    fn codes(&mut self, values: &Values<'_>, keys: &[NodeId]) -> Result<Option<Vec<u32>>> {
        self.rows += values.rows();
        let columns = keys.iter().map(|key| values.packed(*key)).collect::<Result<Vec<_>>>()?;
        if self.is_hopeless || !columns.iter().all(|column| column.data_type().is_primitive() || column.as_any_dictionary_opt().is_some()) {
            return Ok(None);
        }
        self.digits.resize_with(keys.len(), || Digit { min: i64::MAX, max: i64::MIN, dictionary: None });
        let mut all = vec![];
        for ((digit, key), column) in self.digits.iter_mut().zip(keys).zip(columns) {
            let texts = column.as_any_dictionary_opt();
            let numbers = if let Some(texts) = texts { Numbers::of(texts.keys()) } else { values.numbers(*key)?.cloned() };
            let Some(numbers) = numbers else { return Ok(None) };
            if digit.cover(&numbers, texts.map(|texts| texts.values())) {
                self.groups.clear();
            }
            all.push(numbers);
        }
        let count = |of_texts: bool| {
            self.digits.iter().filter(|digit| digit.dictionary.is_some() == of_texts).map(Digit::radix).fold(1, u128::saturating_mul)
        };
        let most = if count(true) > 1 { DICTIONARY_CODES_MAX } else { CODES_MAX };
        self.is_hopeless = count(false) > most;
        let count = count(true).saturating_mul(count(false));
        if count > most.min(CODES_PER_ROW * self.rows as u128) {
            self.forget();
            return Ok(None);
        }
        self.groups.resize(count as usize, 0);
        let mut codes = vec![0; values.rows()];
        all.iter().zip(&self.digits).for_each(|(numbers, digit)| numbers.append_digit(&mut codes, digit.min, digit.radix() as u32));
        Ok(Some(codes))
    }

    /// Returns the number of entries in the array that maps key codes to groups.
    pub(super) fn capacity(&self) -> usize {
        self.groups.len()
    }

    /// Clears the array that maps key codes to groups. It must be called when the hash table's groups are taken.
    pub(super) fn forget(&mut self) {
        self.groups = vec![];
    }

    /// Frees the array that maps key codes to groups, so that groups are found only by hashing from now on.
    pub(super) fn give_up(&mut self) {
        self.is_hopeless = true;
        self.forget();
    }

    pub(super) fn bytes(&self) -> usize {
        self.groups.capacity() * size_of::<u32>()
    }
}
