//! Reads single values from a segment for rows that an index has found: plans which bytes they need, and decodes the values.

use std::ops::Range;

use arrow::array::{ArrayRef, BinaryBuilder, UInt32Array};
use arrow::compute::take;
use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader};
use quire_types::{ColumnId, PageRead, SegmentMeta, SqlType, bytes_of};

use crate::decode::{guarded, in_type};
use crate::strip_decode::{OneStrip, decode_one};
use crate::strip_values::{Entries, Layout};
use crate::{Directory, Footer, SegmentError, decode_packed, unpack};

/// A read of some rows from one Parquet data page, or from a column chunk that can only be read whole.
pub struct Pick {
    /// The read request for the Parquet data page or whole column chunk that has the wanted rows.
    pub read: PageRead,
    /// The read request for the dictionary that a Parquet data page needs, if any.
    pub dictionary: Option<PageRead>,
    row_group: usize,
    ordinal: usize,
    /// The range of the segment's rows that one Parquet data page or whole column chunk covers.
    span: Range<u32>,
    is_strip: bool,
    /// The wanted rows, relative to the first row of the data page or column chunk that is read.
    rows: Vec<u32>,
}

impl Pick {
    /// Plans the reads of Parquet data pages or whole column chunks that fetch a column's values at ascending row positions.
    pub fn plan(
        segment: &SegmentMeta,
        directory: Option<&Directory>,
        column: ColumnId,
        positions: &[u32],
    ) -> Result<Vec<Pick>, SegmentError> {
        let (mut picks, mut rest) = (vec![], positions);
        while let Some(&position) = rest.first() {
            let pick = Pick::around(segment, directory, column, position).filter(|pick| pick.span.contains(&position));
            let mut pick = pick.ok_or_else(|| SegmentError::Inconsistent(format!("segment {} has no row {position}", segment.id)))?;
            pick.rows =
                rest.iter().take_while(|position| pick.span.contains(position)).map(|position| position - pick.span.start).collect();
            rest = &rest[pick.rows.len()..];
            picks.push(pick);
        }
        Ok(picks)
    }

    fn around(segment: &SegmentMeta, directory: Option<&Directory>, column: ColumnId, position: u32) -> Option<Pick> {
        let (mut row_group, mut first) = (0, 0);
        while position - first >= segment.row_groups.get(row_group)?.rows {
            first += segment.row_groups[row_group].rows;
            row_group += 1;
        }
        let (read, ordinal) = (segment.page_read(row_group, column)?, segment.column_ordinal(column)?);
        let span = first..first.checked_add(segment.row_groups[row_group].rows)?;
        let page = Pick { read, dictionary: None, row_group, ordinal, span, is_strip: false, rows: vec![] };
        Some(match directory.and_then(|directory| directory.strip(segment, row_group, column, (position - first) as usize)) {
            Some((strip, dictionary)) => {
                let span = first + strip.rows.start as u32..first.checked_add(strip.rows.end as u32)?;
                Pick { read: strip.read, dictionary, span, is_strip: true, ..page }
            }
            None => page,
        })
    }

    /// Returns the number of rows that must be decoded to get the wanted rows from a data page or column chunk.
    pub fn decoded_rows(&self) -> usize {
        self.span.len()
    }

    /// Decodes a Parquet data page's dictionary from the checksum-verified bytes of [`Pick::dictionary`].
    pub fn open_dictionary(&self, footer: &Footer, bytes: Bytes) -> Result<StripDictionary, SegmentError> {
        let Some(layout) = Layout::of(footer, self.ordinal) else {
            // A copy: the bytes may be a small part of a large read.
            return Ok(StripDictionary { entries: None, stored: Some(Bytes::copy_from_slice(&bytes)) });
        };
        let Page::DictionaryPage { buf, .. } = self.decompressed(footer, bytes)? else { return Err(malformed()) };
        Ok(StripDictionary { entries: Some(Entries::new(layout, buf).ok_or_else(malformed)?), stored: None })
    }

    fn decompressed(&self, footer: &Footer, bytes: Bytes) -> Result<Page, SegmentError> {
        let strip = OneStrip::new(footer, self.row_group, self.span.len(), bytes, None);
        guarded("strip", || strip.pages(self.ordinal)?.get_next_page()?.ok_or_else(malformed))
    }
}

/// The dictionary that the Parquet data pages of one column chunk share.
pub struct StripDictionary {
    entries: Option<Entries>,
    /// The undecoded dictionary page, for a column that only the Parquet library can decode.
    stored: Option<Bytes>,
}

impl StripDictionary {
    /// Returns the dictionary's size in memory.
    pub fn bytes(&self) -> usize {
        self.entries.as_ref().map_or(0, Entries::bytes) + self.stored.as_ref().map_or(0, Bytes::len)
    }
}

/// Accumulates the values fetched by row position from one column of a segment.
pub struct PickedColumn<'a> {
    footer: &'a Footer,
    segment: &'a SegmentMeta,
    ty: SqlType,
    arrays: Vec<ArrayRef>,
    /// The raw values that were fetched but are not yet converted to an Arrow array, with the column's layout and ordinal.
    found: Option<(BinaryBuilder, Layout, usize)>,
}

impl<'a> PickedColumn<'a> {
    /// Creates an empty accumulator for the values fetched by row position from a column.
    pub fn new(footer: &'a Footer, segment: &'a SegmentMeta, ty: SqlType) -> PickedColumn<'a> {
        PickedColumn { footer, segment, ty, arrays: vec![], found: None }
    }

    /// Appends the wanted values of one data page or column chunk, given the checksum-verified bytes of [`Pick::read`]. Returns false if
    /// `reserve` rejects their size.
    pub fn append(
        &mut self,
        pick: &Pick,
        bytes: Bytes,
        dictionary: Option<&StripDictionary>,
        reserve: &dyn Fn(usize) -> bool,
    ) -> Result<bool, SegmentError> {
        if let Some(layout) = Layout::of(self.footer, pick.ordinal).filter(|_| pick.is_strip)
            && let Page::DataPage { buf, encoding, .. } = pick.decompressed(self.footer, bytes.clone())?
            && matches!(encoding, Encoding::PLAIN | Encoding::DELTA_BINARY_PACKED | Encoding::RLE_DICTIONARY)
        {
            let mut plain = vec![];
            let values = match encoding {
                Encoding::PLAIN => layout.find(&buf, &pick.rows),
                Encoding::DELTA_BINARY_PACKED => layout.find_by_differences(&buf, &pick.rows, &mut plain),
                _ => dictionary.and_then(|dictionary| dictionary.entries.as_ref()?.find(&buf, &pick.rows)),
            };
            let values = values.ok_or_else(malformed)?;
            let length = values.iter().flatten().map(|value| value.len()).sum();
            if !reserve(length + size_of::<u128>() * values.len()) {
                return Ok(false);
            }
            self.found.get_or_insert_with(|| (BinaryBuilder::with_capacity(values.len(), length), layout, pick.ordinal)).0.extend(values);
            return Ok(true);
        }
        let values = self.decoded(pick, bytes, dictionary.and_then(|dictionary| dictionary.stored.clone()))?;
        // Views retain all buffers decoded with them, and may repeat a long value.
        if !reserve(bytes_of(&values).max(values.get_buffer_memory_size() / 4)) {
            return Ok(false);
        }
        self.convert_found()?;
        self.arrays.push(values);
        Ok(true)
    }

    /// Returns all values fetched from the column, as one or more arrays.
    pub fn finish(mut self) -> Result<Vec<ArrayRef>, SegmentError> {
        self.convert_found()?;
        Ok(self.arrays)
    }

    /// Decodes a whole Parquet data page or column chunk, and takes the wanted rows from it.
    fn decoded(&self, pick: &Pick, bytes: Bytes, dictionary: Option<Bytes>) -> Result<ArrayRef, SegmentError> {
        let PickedColumn { footer, segment, ty, .. } = *self;
        let all = if pick.is_strip {
            decode_one(footer, &OneStrip::new(footer, pick.row_group, pick.span.len(), bytes, dictionary), pick.ordinal, ty)?
        } else {
            decode_packed(footer, segment, pick.row_group, pick.read.page.column, ty, bytes)?
        };
        Ok(unpack(&take(&all, &UInt32Array::from(pick.rows.clone()), None)?, &ty.arrow())?)
    }

    fn convert_found(&mut self) -> Result<(), SegmentError> {
        if let Some((mut values, layout, ordinal)) = self.found.take() {
            let stored_type = self.footer.reader.schema().field(ordinal).data_type();
            self.arrays.push(guarded("strip", || in_type(&layout.array(&values.finish(), stored_type)?, self.ty))?);
        }
        Ok(())
    }
}

fn malformed() -> SegmentError {
    SegmentError::Inconsistent("a strip is malformed".into())
}
