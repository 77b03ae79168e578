//! Single values out of a segment, for rows that an index has found: which bytes they need, and the values in those bytes.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayData, ArrayRef, StringViewBuilder, UInt32Array, make_array};
use arrow::buffer::MutableBuffer;
use arrow::compute::take;
use arrow::datatypes::DataType;
use bytes::{Buf, Bytes};
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageReader};
use quire_types::{ColumnId, PageRead, SegmentMeta, SqlType};

use crate::decode::guarded;
use crate::strip_decode::{OneStrip, decode_one};
use crate::{Directory, Footer, SegmentError, decode_packed, hybrid, unpack};

/// Some rows of one strip, or of one page that has no strips.
pub struct Pick {
    /// The strip or the page.
    pub read: PageRead,
    /// The dictionary that the strip needs.
    pub dictionary: Option<PageRead>,
    row_group: usize,
    ordinal: usize,
    /// The rows of the segment that `read` has.
    span: Range<u32>,
    is_strip: bool,
    /// Counted from the first of those.
    rows: Vec<u32>,
}

impl Pick {
    /// What it takes to have a column's values at ascending positions.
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

    /// How many rows have to be decoded for it.
    pub fn decoded_rows(&self) -> usize {
        self.span.len()
    }

    /// The values, given the bytes of [`Pick::read`] and [`Pick::dictionary`], whose checksums have been verified.
    pub fn values(
        &self,
        footer: &Footer,
        segment: &SegmentMeta,
        ty: SqlType,
        bytes: Bytes,
        dictionary: Option<Bytes>,
    ) -> Result<ArrayRef, SegmentError> {
        let all = if self.is_strip {
            let strip = OneStrip::new(footer, self.row_group, self.span.len(), bytes, dictionary);
            if let Some(values) = guarded("strip", || self.plain_values(footer, &strip, ty))? {
                return Ok(values);
            }
            decode_one(footer, &strip, self.ordinal, ty)?
        } else {
            decode_packed(footer, segment, self.row_group, self.read.page.column, ty, bytes)?
        };
        Ok(unpack(&take(&all, &UInt32Array::from(self.rows.clone()), None)?, &ty.arrow())?)
    }

    /// Takes numbers and texts out of a strip without NULLs and without a dictionary, and leaves its other values alone.
    fn plain_values(&self, footer: &Footer, strip: &OneStrip<'_>, ty: SqlType) -> Result<Option<ArrayRef>, SegmentError> {
        let data_type = ty.arrow();
        let stored_width = match footer.reader.parquet_schema().columns()[self.ordinal].physical_type() {
            _ if self.dictionary.is_some() || *footer.reader.schema().field(self.ordinal).data_type() != data_type => return Ok(None),
            PhysicalType::INT32 | PhysicalType::FLOAT if data_type.is_primitive() => Some(4),
            PhysicalType::INT64 | PhysicalType::DOUBLE if data_type.is_primitive() => Some(8),
            PhysicalType::BYTE_ARRAY if data_type == DataType::Utf8View => None,
            _ => return Ok(None),
        };
        let Some(Page::DataPage { buf, encoding: Encoding::PLAIN, .. }) = strip.pages(self.ordinal)?.get_next_page()? else {
            return Ok(None);
        };
        let (mut values, mut all_present) = (buf.as_ref(), vec![]);
        hybrid::write_run(1, self.span.len(), 1, &mut all_present);
        if counted_bytes(&mut values)? != all_present {
            return Ok(None);
        }
        stored_width.map_or_else(|| self.texts(values), |width| self.numbers(values, width, data_type)).map(Some)
    }

    fn numbers(&self, values: &[u8], stored_width: usize, data_type: DataType) -> Result<ArrayRef, SegmentError> {
        let width = data_type.primitive_width().unwrap_or(stored_width);
        let mut picked = MutableBuffer::new(width * self.rows.len());
        for row in &self.rows {
            let mut value = values.chunks_exact(stored_width).nth(*row as usize).ok_or_else(too_short)?;
            let value = if stored_width == 4 { i128::from(value.get_i32_le()) } else { i128::from(value.get_i64_le()) };
            picked.extend_from_slice(&value.to_le_bytes()[..width]);
        }
        Ok(make_array(ArrayData::builder(data_type).len(self.rows.len()).add_buffer(picked.into()).build()?))
    }

    fn texts(&self, mut values: &[u8]) -> Result<ArrayRef, SegmentError> {
        let mut picked = StringViewBuilder::with_capacity(self.rows.len()).with_fixed_block_size(256);
        let (mut passed, mut text) = (0, &[][..]);
        for row in &self.rows {
            while passed <= *row {
                text = counted_bytes(&mut values)?;
                passed += 1;
            }
            picked.append_value(str::from_utf8(text).map_err(|error| SegmentError::Inconsistent(format!("a strip has {error}")))?);
        }
        Ok(Arc::new(picked.finish()))
    }
}

/// Takes a length, and so many bytes.
#[inline]
fn counted_bytes<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], SegmentError> {
    let length = bytes.try_get_u32_le().map_err(|_| too_short())?;
    bytes.split_off(..length as usize).ok_or_else(too_short)
}

fn too_short() -> SegmentError {
    SegmentError::Inconsistent("a strip ends too early".into())
}
