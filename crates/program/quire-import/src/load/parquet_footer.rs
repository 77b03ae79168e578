//! Gives a Parquet file of an old writer a footer that the library can parse.

use std::io::{Cursor, Read};

use anyhow::Result;
use parquet::file::reader::{ChunkReader, Length};
use quire_files::footers::{TAIL_BYTES, footer_range, without_faults};

use super::spool::Extent;

/// Returns the bytes of the file with a mended footer. Returns `None` if the footer needs no mending, or is damaged otherwise, which the
/// library then reports.
pub(super) fn mended(file: &Extent) -> Result<Option<impl Read + use<>>> {
    let Some(end) = file.len().checked_sub(TAIL_BYTES as u64) else { return Ok(None) };
    let Some(range) = footer_range(&file.get_bytes(end, TAIL_BYTES)?, file.len()) else { return Ok(None) };
    let footer = without_faults(&file.get_bytes(range.start, (range.end - range.start) as usize)?);
    Ok(footer.map(|mut footer| {
        footer.extend((footer.len() as u32).to_le_bytes());
        footer.extend(b"PAR1");
        file.clone().take(range.start).chain(Cursor::new(footer))
    }))
}
