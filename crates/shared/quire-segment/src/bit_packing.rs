//! Parquet's bit packing: values of one width in a row, the lowest bit first.

/// Parquet packs values in groups of this many, so a group has as many bytes as a value has bits.
pub(crate) const GROUP: usize = 8;
/// The most bits of a value that [`unpack`] reads.
pub(crate) const NARROW_BITS_MAX: usize = 32;
/// The most bits of a value that [`wide_value`] reads. Such a value lies within eight bytes wherever it begins.
pub(crate) const WIDE_BITS_MAX: usize = 56;

/// Appends values of `width` bits. Their number must be a multiple of 64.
pub(crate) fn pack(values: &[u64], width: usize, out: &mut Vec<u8>) {
    let mut bits = 0u128;
    let mut filled = 0;
    for value in values {
        bits |= u128::from(*value) << filled;
        filled += width;
        if filled >= 64 {
            out.extend_from_slice(&(bits as u64).to_le_bytes());
            bits >>= 64;
            filled -= 64;
        }
    }
}

/// Unpacks as many whole groups of values as both `bytes` and `out` have.
pub(crate) fn unpack(bytes: &[u8], width: usize, out: &mut [u32]) {
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                0 => out.fill(0),
                $($width => unpack_width::<$width>(bytes, out),)*
                _ => unreachable!("callers read wider values one by one"),
            }
        };
    }
    by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32);
}

#[inline(never)]
fn unpack_width<const WIDTH: usize>(bytes: &[u8], out: &mut [u32]) {
    for (group, values) in bytes.as_chunks::<WIDTH>().0.iter().zip(out.as_chunks_mut::<GROUP>().0) {
        let value = |at: usize| value_in_group(group, at);
        *values = [value(0), value(1), value(2), value(3), value(4), value(5), value(6), value(7)];
    }
}

/// Fills `out`, which has whole groups, with the `entries` that packed codes number. Returns `None` if a code has no entry.
pub(crate) fn look_up<T: Copy>(bytes: &[u8], width: usize, entries: &[T], out: &mut [T]) -> Option<()> {
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => return look_up_width::<T, $width>(bytes, entries, out),)*
                // Wider codes are rare: only the Parquet library writes dictionaries of that size.
                _ => {}
            }
        };
    }
    by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16);
    for (at, value) in out.iter_mut().enumerate() {
        *value = *entries.get(wide_value(bytes, width, at) as usize)?;
    }
    Some(())
}

/// One loop that unpacks and looks up takes little more than half the time of two loops.
#[inline(never)]
fn look_up_width<T: Copy, const WIDTH: usize>(bytes: &[u8], entries: &[T], out: &mut [T]) -> Option<()> {
    for (group, values) in bytes.as_chunks::<WIDTH>().0.iter().zip(out.as_chunks_mut::<GROUP>().0) {
        macro_rules! each {
            ($($at:literal)*) => { $(values[$at] = *entries.get(value_in_group(group, $at) as usize)?;)* };
        }
        each!(0 1 2 3 4 5 6 7);
    }
    Some(())
}

/// With a constant width and position, a value is one load, one shift and one mask.
#[inline(always)]
fn value_in_group<const WIDTH: usize>(group: &[u8; WIDTH], at: usize) -> u32 {
    // The eight bytes never reach past the group.
    let start = (at * WIDTH / 8).min(WIDTH.saturating_sub(8));
    let mut word = [0; 8];
    word[..WIDTH.min(8)].copy_from_slice(&group[start..start + WIDTH.min(8)]);
    ((u64::from_le_bytes(word) >> (at * WIDTH - 8 * start)) & ((1 << WIDTH) - 1)) as u32
}

/// Returns the packed value at a position. Bits beyond the end of `bytes` are 0.
#[inline]
pub(crate) fn wide_value(bytes: &[u8], width: usize, at: usize) -> u64 {
    let rest = bytes.get(at * width / 8..).unwrap_or_default();
    let word = match rest.first_chunk::<8>() {
        Some(word) => u64::from_le_bytes(*word),
        None => rest.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };
    (word >> (at * width % 8)) & ((1 << width) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_each_width_come_back() {
        for width in 0..=WIDE_BITS_MAX {
            let values: Vec<u64> = (0..128u64).map(|n| quire_types::page_checksum(&n.to_le_bytes()) & ((1 << width) - 1)).collect();
            let mut bytes = vec![];
            pack(&values, width, &mut bytes);
            assert_eq!(bytes.len(), 16 * width);
            assert_eq!((0..128).map(|at| wide_value(&bytes, width, at)).collect::<Vec<_>>(), values, "{width} bits");
            if width <= NARROW_BITS_MAX {
                let mut narrow = [u32::MAX; 128];
                unpack(&bytes, width, &mut narrow);
                assert_eq!(narrow.map(u64::from)[..], values, "{width} bits");
            }
            if width <= 18 {
                let entries: Vec<u64> = (0..=values.iter().copied().max().unwrap_or(0)).collect();
                let mut found = [u64::MAX; 128];
                assert_eq!(look_up(&bytes, width, &entries, &mut found), Some(()));
                assert_eq!(found[..], values, "{width} bits");
                assert_eq!(look_up(&bytes, width, &entries[..entries.len() - 1], &mut found), None);
            }
        }
    }
}
