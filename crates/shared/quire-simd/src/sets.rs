//! Tests of whether integers are in a set, which has a bit or a byte for each number.

use std::sync::atomic::{AtomicU64, Ordering};

use arrow::buffer::{BooleanBuffer, Buffer};

use crate::integers::{Integers, of_any_width};

/// The number of rows that are looked up in a bitmap together. In a sorted column of keys, so many rows mostly span less than one word.
const BLOCK_ROWS: usize = 32;
/// The number of blocks that are sampled to tell whether a column's values are close together.
const SAMPLED_BLOCKS: usize = 8;

impl Integers<'_> {
    /// Returns the mask of the rows whose value has its bit set in `bitmap`, where bit 0 stands for `base`. Values outside the bitmap are
    /// looked up in its last word.
    pub fn among(self, base: i64, bitmap: &[AtomicU64]) -> BooleanBuffer {
        let (bits, rows) = of_any_width!(self, values => (vectorized!(among_bits(values, base, bitmap)), values.len()));
        BooleanBuffer::new(Buffer::from_vec(bits), 0, rows)
    }

    /// Whether a sample shows that neighbouring rows have values close together, as the first column of a table's key has.
    /// [`Integers::among`] then reads one word for many rows, and is faster than [`Integers::among_low_bits`].
    pub fn are_clustered(self) -> bool {
        of_any_width!(self, values => are_clustered(values))
    }

    /// Returns the mask of the rows whose value's lowest bits are the index of a true entry of `table`, whose length must be a power of
    /// two. This is about twice as fast as [`Integers::among`] while the table stays in the cache of a core.
    pub fn among_low_bits(self, table: &[bool]) -> BooleanBuffer {
        let (bits, rows) = of_any_width!(self, values => (among_bytes(values, table), values.len()));
        BooleanBuffer::new(Buffer::from_vec(bits), 0, rows)
    }
}

fn are_clustered<T: Copy + Into<i64>>(values: &[T]) -> bool {
    let (blocks, _) = values.as_chunks::<BLOCK_ROWS>();
    let mut sample = blocks.iter().step_by(blocks.len() / SAMPLED_BLOCKS + 1);
    !blocks.is_empty() && sample.all(|block| is_within_word(block, block[0].into()))
}

#[inline(always)]
fn among_bits<T: Copy + Into<i64>>(values: &[T], base: i64, bitmap: &[AtomicU64]) -> Vec<u32> {
    let outside = bitmap.last().expect("a bitmap has a last word");
    let word_of = |bit: u64| bitmap.get((bit / 64) as usize).unwrap_or(outside).load(Ordering::Relaxed);
    let (blocks, rest) = values.as_chunks::<BLOCK_ROWS>();
    let padded = rest.last().map(|last| std::array::from_fn(|row| *rest.get(row).unwrap_or(last)));
    let mut bits = vec![0_u32; values.len().div_ceil(BLOCK_ROWS)];
    for (bits, block) in bits.iter_mut().zip(blocks.iter().chain(&padded)) {
        let first: i64 = block[0].into();
        if is_within_word(block, first) {
            // The 64 bits from the first value on answer for the whole block.
            let start = distance(base, first);
            let window = (((u128::from(word_of(start.wrapping_add(64))) << 64) | u128::from(word_of(start))) >> (start % 64)) as u64;
            if window != 0 {
                *bits = bits_of_words(block, first, &[window; BLOCK_ROWS]);
            }
            continue;
        }
        // Only the loads are scalar, because they have a loop of their own.
        let mut words = [0; BLOCK_ROWS];
        for (word, value) in words.iter_mut().zip(block) {
            *word = word_of(distance(base, *value));
        }
        *bits = bits_of_words(block, base, &words);
    }
    bits
}

/// Returns how far a value is above `base`. A lower value wraps around to a distance beyond every bitmap.
#[inline(always)]
fn distance(base: i64, value: impl Into<i64>) -> u64 {
    value.into().wrapping_sub(base) as u64
}

/// Whether all values of a block are among the 64 numbers from `first` on. In an unsorted column the last value alone mostly refutes that.
#[inline(always)]
fn is_within_word<T: Copy + Into<i64>>(block: &[T; BLOCK_ROWS], first: i64) -> bool {
    if distance(first, block[BLOCK_ROWS - 1]) >= 64 {
        return false;
    }
    let mut distances = 0;
    for value in block {
        distances |= distance(first, *value);
    }
    distances < 64
}

/// Returns, in little-endian order, the bit that each row has in its word. The value's distance from `base` selects the bit, modulo 64.
#[inline(always)]
fn bits_of_words<T: Copy + Into<i64>>(block: &[T; BLOCK_ROWS], base: i64, words: &[u64; BLOCK_ROWS]) -> u32 {
    let mut bits = 0;
    for (row, (value, word)) in block.iter().zip(words).enumerate() {
        bits |= ((word >> (distance(base, *value) % 64)) & 1) << row;
    }
    (bits as u32).to_le()
}

fn among_bytes<T: Copy + Into<i64>>(values: &[T], table: &[bool]) -> Vec<u8> {
    assert!(table.len().is_power_of_two(), "a value's lowest bits index the table");
    // This form of the mask lets the compiler drop the check of each index.
    let low_bits = table.len().checked_sub(1).expect("a power of two is not zero");
    let byte_of = |values: &[T]| {
        values.iter().rev().fold(0_u8, |byte, value| {
            let value: i64 = (*value).into();
            byte.wrapping_add(byte).wrapping_add(u8::from(table[value as usize & low_bits]))
        })
    };
    let (eights, rest) = values.as_chunks::<8>();
    let mut bits = vec![0; eights.len() + 1];
    for (byte, values) in bits.iter_mut().zip(eights) {
        *byte = byte_of(values);
    }
    bits[eights.len()] = byte_of(rest);
    bits
}
