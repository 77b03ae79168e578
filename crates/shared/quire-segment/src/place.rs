//! Byte ranges of a segment that are not pages but are read like pages: strips, their directory, the blocks of index runs, and
//! Bloom filters.

use std::fmt;

use bytes::{Buf, BufMut};
use quire_types::{ColumnId, PageId, PageRead, SegmentMeta, page_checksum};

// Storage nodes and caches treat them as pages with row group numbers that no segment has.
pub(crate) const FIRST_STRIP: u32 = PageId::FIRST_PART;
pub(crate) const FIRST_LEAF: u32 = 3 << 30;
pub(crate) const FILTER: u32 = u32::MAX - 2;
pub(crate) const ROOT: u32 = u32::MAX - 1;
pub(crate) const DIRECTORY: u32 = u32::MAX;

/// Whether a page is the root, a leaf block or the Bloom filter of a segment's index data.
pub fn is_run_block(page: PageId) -> bool {
    (FIRST_LEAF..=ROOT).contains(&page.row_group)
}

/// The offset, length and checksum of a byte range in a segment file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedRange {
    pub(crate) offset: u64,
    pub(crate) length: u32,
    pub(crate) checksum: u64,
}

impl CheckedRange {
    /// The size of a serialized byte range location.
    pub(crate) const BYTES: usize = 20;

    pub(crate) fn of(offset: u64, bytes: &[u8]) -> CheckedRange {
        CheckedRange { offset, length: bytes.len() as u32, checksum: page_checksum(bytes) }
    }

    /// Parses a byte range's location from its `Display` form.
    pub(crate) fn parse(text: &str) -> Option<CheckedRange> {
        let [offset, length, checksum] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(CheckedRange { offset: offset.parse().ok()?, length: length.parse().ok()?, checksum: checksum.parse().ok()? })
    }

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.put_u32_le(self.length);
        out.put_u64_le(self.offset);
        out.put_u64_le(self.checksum);
    }

    /// Deserializes a byte range's location from at least [`CheckedRange::BYTES`] bytes.
    pub(crate) fn read(mut bytes: &[u8]) -> CheckedRange {
        CheckedRange { length: bytes.get_u32_le(), offset: bytes.get_u64_le(), checksum: bytes.get_u64_le() }
    }

    /// Returns the page read request for this byte range.
    #[inline]
    pub(crate) fn as_page(self, segment: &SegmentMeta, row_group: u32, column: ColumnId) -> PageRead {
        let CheckedRange { offset, length, checksum } = self;
        let page = PageId { segment: segment.id, row_group, column };
        PageRead { page, table: segment.table, term: segment.term, offset, length, checksum }
    }
}

impl fmt::Display for CheckedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.offset, self.length, self.checksum)
    }
}
