//! Parquet's hybrid of run-length encoding and bit packing, which holds dictionary codes and definition levels.

/// Parquet packs values in groups of this many.
const GROUP: usize = 8;
/// The groups that a header of one byte can count.
const GROUPS_MAX: usize = 63;
/// A run costs its header, its value and another header for the packed values behind it, so it must replace this many bits.
const RUN_BITS_MIN: usize = 32;

/// Appends values of `width` bits, from 1 to 16.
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

/// Appends one value `count` times.
pub(crate) fn write_run(value: u16, count: usize, width: usize, out: &mut Vec<u8>) {
    let mut header = count << 1;
    while header >= 0x80 {
        out.push(header as u8 | 0x80);
        header >>= 7;
    }
    out.push(header as u8);
    out.extend_from_slice(&value.to_le_bytes()[..width.div_ceil(8)]);
}

/// Zeros fill the last group, so only the end of a page may leave one incomplete.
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
