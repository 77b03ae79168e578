//! Decodes PostgreSQL's binary COPY format to columns.

use bytes::{Buf, BytesMut};
use quire_error::sqlstate;
use quire_values::ValueError;

use crate::decode::{DecodedRows, LINE_BYTES_MAX};
use crate::options::CopyError;

/// The signature that begins all binary COPY data.
pub(crate) const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// The header flags of binary COPY that a reader must understand. Quire supports none of them.
const CRITICAL_FLAGS: u32 = 0xffff_0000;
const WITH_OIDS: u32 = 1 << 16;

/// Decodes the tuples of binary COPY data incrementally.
#[derive(Default)]
pub(crate) struct BinaryDecoder {
    input: BytesMut,
    header_read: bool,
    /// Whether the end-of-data marker has been read.
    ended: bool,
}

/// The next item in binary COPY data.
enum BinaryItem {
    /// A complete tuple of binary COPY data, with its length in bytes.
    Tuple(usize),
    /// The end-of-data marker of binary COPY.
    End,
    /// An incomplete tuple of binary COPY, whose data ends in this column.
    Cut(usize),
}

fn bad(message: impl Into<String>) -> ValueError {
    ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, message)
}

impl BinaryDecoder {
    pub(crate) fn push(&mut self, data: &[u8], rows: &mut DecodedRows) -> Result<(), CopyError> {
        self.input.extend_from_slice(data);
        if !self.header_read {
            let Some(length) = header(&self.input).map_err(|error| rows.at_line(error, None))? else { return Ok(()) };
            self.input.advance(length);
            self.header_read = true;
        }
        let mut used = 0;
        while !self.ended {
            match next(&self.input[used..], rows)? {
                BinaryItem::Cut(_) => break,
                BinaryItem::End => {
                    self.ended = true;
                    used += 2;
                }
                BinaryItem::Tuple(length) => {
                    rows.line += 1;
                    take_tuple(&self.input[used + 2..], rows)?;
                    used += length;
                }
            }
        }
        self.input.advance(used);
        if self.ended && !self.input.is_empty() {
            rows.line += 1;
            return Err(rows.at_line(bad("received copy data after EOF marker"), None));
        }
        Ok(())
    }

    /// Checks at the end of binary data that nothing is missing, except perhaps the end-of-data marker.
    pub(crate) fn finish(&self, rows: &mut DecodedRows) -> Result<(), CopyError> {
        if !self.header_read {
            let missing = match self.input.len().checked_sub(SIGNATURE.len()) {
                None => "COPY file signature not recognized",
                Some(0..4) => "invalid COPY file header (missing flags)",
                Some(4..8) => "invalid COPY file header (missing length)",
                Some(_) => "invalid COPY file header (wrong length)",
            };
            return Err(rows.at_line(bad(missing), None));
        }
        if self.input.len() >= 2
            && let BinaryItem::Cut(column) = next(&self.input, rows)?
        {
            rows.line += 1;
            return Err(rows.at_column(bad("unexpected EOF in COPY data"), column, None));
        }
        Ok(())
    }
}

/// Validates the header of binary COPY data, and returns its length once all of it has arrived.
fn header(input: &[u8]) -> Result<Option<usize>, ValueError> {
    let Some(mut rest) = input.get(SIGNATURE.len()..) else { return Ok(None) };
    if !input.starts_with(SIGNATURE) {
        return Err(bad("COPY file signature not recognized"));
    }
    if rest.len() < 8 {
        return Ok(None);
    }
    let (flags, extension) = (rest.get_u32(), rest.get_u32() as usize);
    if flags & WITH_OIDS != 0 {
        return Err(bad("invalid COPY file header (WITH OIDS)"));
    }
    if flags & CRITICAL_FLAGS != 0 {
        return Err(bad("unrecognized critical flags in COPY file header"));
    }
    Ok((rest.len() >= extension).then_some(SIGNATURE.len() + 8 + extension))
}

fn next(input: &[u8], rows: &mut DecodedRows) -> Result<BinaryItem, CopyError> {
    let Some(mut count) = input.get(..2) else { return Ok(BinaryItem::Cut(0)) };
    let count = count.get_i16();
    if count == -1 {
        return Ok(BinaryItem::End);
    }
    if usize::try_from(count) != Ok(rows.columns.len()) {
        rows.line += 1;
        return Err(rows.at_line(bad(format!("row field count is {count}, expected {}", rows.columns.len())), None));
    }
    let mut at = 2;
    for column in 0..rows.columns.len() {
        let Some(mut length) = input.get(at..at + 4) else { return Ok(BinaryItem::Cut(column)) };
        let length = length.get_i32();
        if length < -1 || length as i64 > LINE_BYTES_MAX as i64 {
            rows.line += 1;
            return Err(rows.at_column(bad("invalid field size"), column, None));
        }
        at += 4 + length.max(0) as usize;
        if at > input.len() {
            return Ok(BinaryItem::Cut(column));
        }
    }
    Ok(BinaryItem::Tuple(at))
}

/// Appends the fields of a complete binary tuple to the column builders.
fn take_tuple(mut fields: &[u8], rows: &mut DecodedRows) -> Result<(), CopyError> {
    for i in 0..rows.columns.len() {
        let length = fields.get_i32();
        if length < 0 {
            rows.builders[i].append_null();
            continue;
        }
        let (value, rest) = fields.split_at(length as usize);
        fields = rest;
        if let Err(error) = rows.builders[i].append_binary(value, &rows.time_context) {
            return Err(rows.at_column(error, i, None));
        }
    }
    rows.count += 1;
    Ok(())
}
