//! Checks the lengths that an Arrow IPC file declares against its size, because the library allocates whatever they say.

use anyhow::{Context, Result, anyhow, ensure};
use arrow::ipc::reader::read_footer_length;
use arrow::ipc::{Message, root_as_footer, root_as_message};
use bytes::{Buf, Bytes};
use parquet::file::reader::{ChunkReader, Length};

use super::spool::Extent;

/// The most bytes of a record batch after decompression. A batch is held in memory.
const BATCH_BYTES_MAX: u64 = 4 << 30;
/// The greatest ratio that Zstandard reaches, with four bytes for a block of 128 KiB. LZ4's is less.
const RATIO_MAX: u64 = 32 << 10;
/// The most values of a column in a batch that need not be backed by a bit each. A column of the null type takes no space.
const FREE_VALUES_MAX: u64 = 1 << 20;
/// The size of what follows the footer: its length, and the magic bytes.
const TAIL_BYTES: u64 = 10;
pub(super) const DAMAGED: &str = "the Arrow file is damaged or cut short";

/// Checks the file form, whose footer lists the messages.
pub(super) fn check_file(file: &Extent) -> Result<()> {
    let end = file.len().checked_sub(TAIL_BYTES).context(DAMAGED)?;
    let length = read_footer_length(read(file, end, TAIL_BYTES)?[..].try_into()?).context(DAMAGED)? as u64;
    let footer = read(file, end.checked_sub(length).context(DAMAGED)?, length)?;
    let footer = root_as_footer(&footer).map_err(|_| anyhow!(DAMAGED))?;
    let mut total = 0;
    for block in footer.dictionaries().into_iter().chain(footer.recordBatches()).flatten() {
        let (start, body) = (within(block.offset(), file.len())?, within(block.bodyLength(), file.len())?);
        let head = within(block.metaDataLength().into(), file.len())?;
        total += head + body;
        ensure!(total <= file.len() && start + head + body <= file.len(), DAMAGED);
        let bytes = read(file, start, head)?;
        let prefix = if bytes.starts_with(&[0xff; 4]) { 8 } else { 4 };
        check_batch(file, message(bytes.get(prefix..).context(DAMAGED)?)?, start + head, body)?;
    }
    Ok(())
}

/// Checks the stream form, in which each message follows a marker and its length. The length zero ends the stream.
pub(super) fn check_stream(file: &Extent) -> Result<()> {
    let mut at = 0;
    while at < file.len() {
        let mut prefix = read(file, at, 8)?;
        ensure!(prefix.get_i32_le() == -1, DAMAGED);
        let head = within(prefix.get_i32_le().into(), file.len())?;
        at += 8;
        if head == 0 {
            ensure!(at == file.len(), "more bytes follow the end of the Arrow stream");
            break;
        }
        let bytes = read(file, at, head)?;
        let message = message(&bytes)?;
        let body = within(message.bodyLength(), file.len() - at - head)?;
        check_batch(file, message, at + head, body)?;
        at += head + body;
    }
    Ok(())
}

/// Checks a message whose body has `length` bytes from the offset `start`.
fn check_batch(file: &Extent, message: Message, start: u64, length: u64) -> Result<()> {
    let Some(batch) = message.header_as_record_batch().or_else(|| message.header_as_dictionary_batch()?.data()) else { return Ok(()) };
    let (mut stored_sum, mut unpacked_sum) = (0, 0);
    for buffer in batch.buffers().into_iter().flatten() {
        let offset = within(buffer.offset(), length)?;
        let stored = within(buffer.length(), length - offset)?;
        // A compressed buffer begins with its full length, or with -1 if it is stored as it is.
        let declared = if batch.compression().is_some() && stored > 0 { read(file, start + offset, 8)?.get_i64_le() } else { -1 };
        unpacked_sum += if declared == -1 { stored } else { within(declared, stored.saturating_mul(RATIO_MAX))? };
        stored_sum += stored;
        ensure!(stored_sum <= length, DAMAGED);
        ensure!(unpacked_sum <= BATCH_BYTES_MAX, "a batch has more than {} GiB: write smaller batches", BATCH_BYTES_MAX >> 30);
    }
    for values in batch.nodes().into_iter().flatten().map(|node| node.length()).chain([batch.length()]) {
        within(values, FREE_VALUES_MAX.max(8 * unpacked_sum))?;
    }
    Ok(())
}

fn message(bytes: &[u8]) -> Result<Message<'_>> {
    root_as_message(bytes).map_err(|_| anyhow!(DAMAGED))
}

fn within(declared: i64, most: u64) -> Result<u64> {
    u64::try_from(declared).ok().filter(|declared| *declared <= most).context(DAMAGED)
}

fn read(file: &Extent, start: u64, length: u64) -> Result<Bytes> {
    file.get_bytes(start, length as usize).context(DAMAGED)
}
