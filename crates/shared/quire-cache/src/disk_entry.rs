//! The bytes of an entry of the disk tier.

use std::io::{Read, Write};

use bytes::Bytes;
use foyer::{Code, Error};
use quire_types::PageId;

/// The codec byte of a disk cache entry that holds a page as stored in its segment: a Parquet column chunk.
const CODEC_PARQUET: u8 = 0;
/// No entry is larger than the largest block.
const ENTRY_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DiskKey(pub(crate) PageId);

impl Code for DiskKey {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        self.0.segment.0.encode(writer)?;
        self.0.row_group.encode(writer)?;
        self.0.column.0.encode(writer)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        Ok(DiskKey(PageId {
            segment: quire_types::SegmentId(u64::decode(reader)?),
            row_group: u32::decode(reader)?,
            column: quire_types::ColumnId(u32::decode(reader)?),
        }))
    }

    fn estimated_size(&self) -> usize {
        16
    }
}

/// An encoded page in the disk cache, stored as a codec byte, a length and the bytes.
#[derive(Clone, Debug)]
pub(crate) struct DiskPage(pub(crate) Bytes);

impl Code for DiskPage {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        CODEC_PARQUET.encode(writer)?;
        (self.0.len() as u32).encode(writer)?;
        writer.write_all(&self.0).map_err(Error::io_error)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let codec = u8::decode(reader)?;
        let length = u32::decode(reader)? as usize;
        if codec != CODEC_PARQUET || length > ENTRY_BYTES_MAX {
            // Written by a later version, or damaged: the caller reads the page from its source.
            return Ok(DiskPage(Bytes::new()));
        }
        // A short page fails its checksum.
        let mut bytes = Vec::with_capacity(length);
        reader.take(length as u64).read_to_end(&mut bytes).map_err(Error::io_error)?;
        Ok(DiskPage(bytes.into()))
    }

    fn estimated_size(&self) -> usize {
        5 + self.0.len()
    }
}
