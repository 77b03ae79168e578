//! `tid`: a row's location, as a block number and a row number within the block. The stored bytes sort as the locations do.

use quire_types::{SqlType, TID_BYTES};

use crate::ValueError;
use crate::binary::exactly;

type StoredTid = [u8; TID_BYTES as usize];

/// Encodes a block number and a row number as a stored `tid`.
#[inline]
pub fn tid_of_place(block: u32, row: u16) -> StoredTid {
    let mut out = [0; TID_BYTES as usize];
    out[..4].copy_from_slice(&block.to_be_bytes());
    out[4..6].copy_from_slice(&row.to_be_bytes());
    out
}

/// Decodes a stored `tid` into its block number and row number.
#[inline]
pub fn tid_place(kept: &[u8]) -> (u32, u16) {
    let block = kept.first_chunk().map_or(0, |block| u32::from_be_bytes(*block));
    let row = kept.get(4..).and_then(|rest| rest.first_chunk()).map_or(0, |row| u16::from_be_bytes(*row));
    (block, row)
}

/// Parses a `tid` such as `(12,3)`. A negative block number is accepted as the number with the same 32 bits.
pub(crate) fn read(text: &str) -> Result<StoredTid, ValueError> {
    let parts = || {
        let (block, rest) = text.trim_start().strip_prefix('(')?.split_once(',')?;
        let (row, _) = rest.split_once(')')?;
        let block: i64 = block.trim_start().parse().ok()?;
        let block = u32::try_from(block).ok().or_else(|| i32::try_from(block).ok().map(i32::cast_unsigned))?;
        Some((block, row.trim_start().parse().ok()?))
    };
    parts().map(|(block, row)| tid_of_place(block, row)).ok_or_else(|| ValueError::invalid(SqlType::Tid, text))
}

pub(crate) fn read_binary(bytes: &[u8]) -> Result<StoredTid, ValueError> {
    let (block, row) = tid_place(&exactly::<6>(bytes)?);
    Ok(tid_of_place(block, row))
}

pub(crate) fn write(kept: &[u8], out: &mut Vec<u8>) {
    let (block, row) = tid_place(kept);
    out.extend_from_slice(format!("({block},{row})").as_bytes());
}

pub(crate) fn write_binary(kept: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&kept[..6]);
}
