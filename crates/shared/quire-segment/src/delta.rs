//! Parquet's DELTA_BINARY_PACKED: integers as the bit-packed differences between neighbours.
//!
//! A header has the size of a block, its number of miniblocks, the number of values and the first value. Each block has its least
//! difference, the width of each miniblock, and the miniblocks, which hold by how much each difference exceeds the least.

use arrow::datatypes::ArrowNativeType;
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::file::metadata::ColumnChunkMetaData;

use crate::bit_packing::{self, GROUP, NARROW_BITS_MAX, WIDE_BITS_MAX};
use crate::plain;

/// The number of differences that share a width. With fewer, headers take more than narrower values save.
const MINIBLOCK: usize = 64;
const MINIBLOCKS: usize = 4;
const BLOCK: usize = MINIBLOCK * MINIBLOCKS;

/// Returns the most bits that a value takes in a page with these bounds. Returns `None` if a difference could overflow, which readers treat
/// differently, and where the encoding would save little.
pub(crate) fn bits_max(physical: PhysicalType, min: i64, max: i64) -> Option<usize> {
    let bits = 1 + (u64::BITS - max.abs_diff(min).leading_zeros()) as usize;
    let limit = if physical == PhysicalType::INT32 { NARROW_BITS_MAX - 1 } else { WIDE_BITS_MAX };
    (bits <= limit).then_some(bits)
}

/// Returns the size that a delta-encoded chunk would have in the plain encoding, or `None` for another chunk.
pub(crate) fn plain_bytes(chunk: &ColumnChunkMetaData) -> Option<i64> {
    let is_delta = chunk.encodings().any(|encoding| encoding == Encoding::DELTA_BINARY_PACKED);
    is_delta.then(|| chunk.num_values().saturating_mul(plain::width(chunk.column_type()) as i64))
}

/// Appends one or more values, whose bounds [`bits_max`] accepts.
pub(crate) fn write(values: &[i64], out: &mut Vec<u8>) {
    for number in [BLOCK, MINIBLOCKS, values.len()] {
        write_unsigned(number as u64, out);
    }
    write_signed(values[0], out);
    for (earlier, later) in values.chunks(BLOCK).zip(values[1..].chunks(BLOCK)) {
        let differences = || later.iter().zip(earlier).map(|(later, earlier)| later - earlier);
        let least = differences().min().expect("a chunk is not empty");
        let mut excesses = [0; BLOCK];
        excesses.iter_mut().zip(differences()).for_each(|(excess, difference)| *excess = (difference - least) as u64);
        let (miniblocks, _) = excesses.as_chunks::<MINIBLOCK>();
        let widths: [u8; MINIBLOCKS] =
            std::array::from_fn(|at| (u64::BITS - miniblocks[at].iter().fold(0, |bits, excess| bits | excess).leading_zeros()) as u8);
        write_signed(least, out);
        out.extend_from_slice(&widths);
        for (miniblock, width) in miniblocks.iter().zip(widths) {
            bit_packing::pack(miniblock, width.into(), out);
        }
    }
}

/// Appends the first `count` values that [`write`] has written, cut to the bits of `T`. Returns `None` if the bytes are malformed.
pub(crate) fn read<T: ArrowNativeType>(mut bytes: &[u8], count: usize, out: &mut Vec<T>) -> Option<()> {
    let header = [read_unsigned(&mut bytes)?, read_unsigned(&mut bytes)?];
    if header != [BLOCK as u64, MINIBLOCKS as u64] || read_unsigned(&mut bytes)? < count as u64 {
        return None;
    }
    let mut last = read_signed(&mut bytes)?;
    let end = out.len() + count;
    out.extend((count > 0).then(|| T::usize_as(last as usize)));
    let mut excesses = [0; MINIBLOCK];
    while out.len() < end {
        let least = read_signed(&mut bytes)?;
        for width in bytes.split_off(..MINIBLOCKS)?.iter().map(|width| usize::from(*width)) {
            let packed = bytes.split_off(..width * MINIBLOCK / GROUP)?;
            let wanted = MINIBLOCK.min(end - out.len());
            let mut next = |excess: u64| {
                last = last.wrapping_add(least.wrapping_add(excess as i64));
                T::usize_as(last as usize)
            };
            if width <= NARROW_BITS_MAX {
                bit_packing::unpack(packed, width, &mut excesses);
                out.extend(excesses[..wanted].iter().map(|excess| next(u64::from(*excess))));
            } else if width <= WIDE_BITS_MAX {
                out.extend((0..wanted).map(|at| next(bit_packing::wide_value(packed, width, at))));
            } else {
                return None;
            }
        }
    }
    Some(())
}

/// Appends a number in LEB128.
fn write_unsigned(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a number in LEB128, with its sign as the lowest bit.
fn write_signed(number: i64, out: &mut Vec<u8>) {
    write_unsigned(((number << 1) ^ (number >> 63)) as u64, out);
}

#[inline]
fn read_unsigned(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    Some(bytes.split_off(..=last)?.iter().rfold(0, |number, byte| (number << 7) | u64::from(byte & 0x7F)))
}

#[inline]
fn read_signed(bytes: &mut &[u8]) -> Option<i64> {
    read_unsigned(bytes).map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_values_are_those_that_were_written(
            numbers in vec(any::<u64>(), 1..700),
            shift in 9..64u32,
            least in i64::MIN..i64::MAX - (1 << 55),
            share in 0.0..1.5f64,
        ) {
            let values: Vec<i64> = numbers.iter().map(|number| least + (number >> shift) as i64).collect();
            let mut bytes = vec![];
            write(&values, &mut bytes);
            let count = values.len().min((values.len() as f64 * share) as usize);
            let mut found = vec![];
            prop_assert_eq!(read::<i64>(&bytes, count, &mut found), Some(()));
            prop_assert_eq!(&found, &values[..count]);
            prop_assert_eq!(read::<i64>(&bytes, values.len() + 1, &mut found), None);
        }

        #[test]
        fn any_bytes_are_malformed_or_have_so_many_values(rest in vec(prop_oneof![0..70u8, any::<u8>()], 0..600), count in 0..100usize) {
            let bytes = [&[0x80, 2, 4, 100][..], &rest].concat();
            let mut found: Vec<i32> = vec![];
            prop_assert!(read(&bytes, count, &mut found).is_none() || found.len() == count);
        }
    }

    #[test]
    fn differences_that_could_overflow_are_not_encoded() {
        assert_eq!(bits_max(PhysicalType::INT32, 5, 5), Some(1));
        assert_eq!(bits_max(PhysicalType::INT32, 0, (1 << 30) - 1), Some(31));
        assert_eq!(bits_max(PhysicalType::INT32, -1, (1 << 30) - 1), None);
        assert_eq!(bits_max(PhysicalType::INT64, i64::MAX - (1 << 55) + 1, i64::MAX), Some(56));
        assert_eq!(bits_max(PhysicalType::INT64, i64::MIN, i64::MAX), None);
    }
}
