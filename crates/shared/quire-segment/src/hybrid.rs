//! Parquet's hybrid of run-length encoding and bit packing, which holds dictionary codes and definition levels.

use std::ops::Range;

use crate::bit_packing::{self, GROUP};

/// The maximum number of bit-packed groups that a one-byte header can count.
const GROUPS_MAX: usize = 63;
/// The minimum number of bits that a run-length encoded run must replace, since it costs a header, its value and another header for the
/// packed values after it.
const RUN_BITS_MIN: usize = 32;

/// Appends values of `width` bits, from 1 to 16, in Parquet's hybrid of run-length encoding and bit packing.
pub(crate) fn write(values: &[u16], width: usize, out: &mut Vec<u8>) {
    let (mut written, mut at) = (0, 0);
    while let Some(group) = values[at..].first_chunk::<GROUP>() {
        let first = group[0];
        let run = if *group == [first; GROUP] { values[at..].iter().take_while(|value| **value == first).count() } else { 0 };
        if run * width < RUN_BITS_MIN {
            at += GROUP;
            continue;
        }
        write_packed(&values[written..at], width, out);
        write_run(first, run, width, out);
        at += run;
        written = at;
    }
    write_packed(&values[written..], width, out);
}

/// Appends a Parquet run-length encoded run that repeats one value `count` times.
pub(crate) fn write_run(value: u16, count: usize, width: usize, out: &mut Vec<u8>) {
    let mut header = count << 1;
    while header >= 0x80 {
        out.push(header as u8 | 0x80);
        header >>= 7;
    }
    out.push(header as u8);
    out.extend_from_slice(&value.to_le_bytes()[..width.div_ceil(8)]);
}

/// Appends bit-packed values. The last group is padded with zeros, so only the end of a page may leave a group incomplete.
fn write_packed(values: &[u16], width: usize, out: &mut Vec<u8>) {
    for part in values.chunks(GROUP * GROUPS_MAX) {
        out.push(((part.len().div_ceil(GROUP) as u8) << 1) | 1);
        let (groups, rest) = part.as_chunks::<GROUP>();
        for group in groups {
            write_group(group, width, out);
        }
        if !rest.is_empty() {
            write_group(&std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)), width, out);
        }
    }
}

#[inline]
fn write_group(group: &[u16; GROUP], width: usize, out: &mut Vec<u8>) {
    let half = |values: &[u16]| u128::from(values.iter().rev().fold(0u64, |bits, value| (bits << width) | u64::from(*value)));
    let end = out.len() + width;
    // A copy of a constant length needs no call.
    out.extend_from_slice(&(half(&group[..4]) | (half(&group[4..]) << (4 * width))).to_le_bytes());
    out.truncate(end);
}

/// Reads Parquet's hybrid of run-length encoding and bit packing: all values, or single ones at ascending positions.
pub(crate) struct Reader<'a> {
    width: usize,
    /// The value positions that the current run-length encoded or bit-packed run covers.
    run: Range<usize>,
    /// The current run's bit-packed values, or the one value that a run-length encoded run repeats.
    bytes: &'a [u8],
    is_packed: bool,
    rest: &'a [u8],
    /// The number of ones before the current run-length encoded or bit-packed run, if the bit width is 1.
    ones: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8], width: u8) -> Reader<'a> {
        Reader { width: width.min(32).into(), run: 0..0, bytes: &[], is_packed: false, rest: bytes, ones: 0 }
    }

    /// Appends the `entries` that the first `count` values number. Returns `None` if the data ends first, or a value has no entry.
    pub(crate) fn entries<T: Copy + Default>(mut self, count: usize, entries: &[T], out: &mut Vec<T>) -> Option<()> {
        let mut values = [T::default(); GROUP * GROUPS_MAX];
        while self.run.end < count {
            self.next_run()?;
            let wanted = self.run.end.min(count) - self.run.start;
            if !self.is_packed {
                let entry = *entries.get(self.value_in_run(0))?;
                out.extend(std::iter::repeat_n(entry, wanted));
                continue;
            }
            for first in (0..wanted).step_by(GROUP * GROUPS_MAX) {
                let part = (wanted - first).min(values.len());
                let groups = &mut values[..part.next_multiple_of(GROUP)];
                bit_packing::look_up(&self.bytes[first / GROUP * self.width..], self.width, entries, groups)?;
                out.extend_from_slice(&values[..part]);
            }
        }
        Some(())
    }

    /// Whether the first run is run-length encoded, and has at least `count` ones.
    pub(crate) fn begins_with_ones(mut self, count: usize) -> bool {
        self.next_run().is_some() && !self.is_packed && self.run.end >= count && self.bytes == [1]
    }

    /// Returns the value at a position, which must not precede the last one read. `None` if the data ends first.
    pub(crate) fn value(&mut self, at: usize) -> Option<usize> {
        while at >= self.run.end {
            self.next_run()?;
        }
        Some(self.value_in_run(if self.is_packed { at - self.run.start } else { 0 }))
    }

    fn value_in_run(&self, at: usize) -> usize {
        bit_packing::wide_value(self.bytes, self.width, at) as usize
    }

    /// Returns the number of ones before `at`, the position last read. The bit width must be 1.
    pub(crate) fn ones_before(&self, at: usize) -> usize {
        let count = at - self.run.start;
        if !self.is_packed {
            return self.ones + if self.bytes == [1] { count } else { 0 };
        }
        let (whole, last) = self.bytes.split_at(count / 8);
        let last = last.first().map(|byte| byte & ((1 << (count % 8)) - 1));
        self.ones + whole.iter().chain(&last).map(|byte| byte.count_ones() as usize).sum::<usize>()
    }

    fn next_run(&mut self) -> Option<()> {
        if self.width == 1 {
            self.ones = self.ones_before(self.run.end);
        }
        let last = self.rest.iter().take(5).position(|byte| *byte < 0x80)?;
        let header = self.rest.split_off(..=last)?.iter().rfold(0, |header, byte| (header << 7) | usize::from(byte & 0x7F));
        self.is_packed = header & 1 == 1;
        let (count, length) =
            if self.is_packed { (GROUP * (header >> 1), self.width * (header >> 1)) } else { (header >> 1, self.width.div_ceil(8)) };
        self.bytes = self.rest.split_off(..length)?;
        self.run = self.run.end..self.run.end + count;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_values_are_those_that_were_written(
            runs in vec((any::<u16>(), prop_oneof![1..3usize, 1..200usize]), 0..40),
            width in prop_oneof![Just(1u8), 1..=16u8],
            step in 1..300usize,
        ) {
            let values: Vec<u16> = runs.iter().flat_map(|(value, count)| std::iter::repeat_n(value >> (16 - width), *count)).collect();
            let mut bytes = vec![];
            write(&values, width.into(), &mut bytes);
            let mut reader = Reader::new(&bytes, width);
            for at in (0..values.len()).step_by(step) {
                prop_assert_eq!(reader.value(at), Some(values[at].into()));
                if width == 1 {
                    prop_assert_eq!(reader.ones_before(at), values[..at].iter().filter(|value| **value == 1).count());
                }
            }
            prop_assert_eq!(reader.value(values.len() + GROUP), None);
            let entries: Vec<u16> = (0..=values.iter().copied().max().unwrap_or(0)).collect();
            let mut all = vec![];
            prop_assert_eq!(Reader::new(&bytes, width).entries(values.len(), &entries, &mut all), Some(()));
            prop_assert_eq!(&all, &values);
            let without_last = Reader::new(&bytes, width).entries(values.len(), &entries[..entries.len() - 1], &mut all);
            prop_assert_eq!(without_last.is_some(), values.is_empty());
        }
    }
}
