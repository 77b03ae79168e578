//! Finds single values in a strip, and leaves its other values undecoded.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, BinaryArray, BinaryViewArray, BooleanArray, make_array};
use arrow::buffer::MutableBuffer;
use arrow::datatypes::DataType;
use bytes::{Buf, Bytes};
use parquet::basic::Type as PhysicalType;

use crate::{Footer, SegmentError, delta, hybrid};

/// How Parquet's plain encoding stores the values of a column.
#[derive(Clone, Copy)]
pub(crate) enum Layout {
    Bits,
    Numbers {
        width: usize,
    },
    /// Variable-length values, each prefixed with its length.
    Counted,
}

impl Layout {
    /// Returns the plain layout of a segment's column; `None` if only the Parquet library can decode the column.
    pub(crate) fn of(footer: &Footer, ordinal: usize) -> Option<Layout> {
        let (column, data_type) = (&footer.reader.parquet_schema().columns()[ordinal], footer.reader.schema().field(ordinal).data_type());
        match column.physical_type() {
            _ if column.max_def_level() != 1 || data_type.is_nested() => None,
            PhysicalType::BOOLEAN => Some(Layout::Bits),
            PhysicalType::INT32 | PhysicalType::FLOAT if data_type.is_primitive() => Some(Layout::Numbers { width: 4 }),
            PhysicalType::INT64 | PhysicalType::DOUBLE if data_type.is_primitive() => Some(Layout::Numbers { width: 8 }),
            PhysicalType::BYTE_ARRAY if matches!(data_type, DataType::Utf8View | DataType::BinaryView) => Some(Layout::Counted),
            _ => None,
        }
    }

    /// The bytes of the values in ascending rows of a plain data page. `None` if the page is malformed.
    pub(crate) fn find<'a>(self, mut page: &'a [u8], rows: &[u32]) -> Option<Vec<Option<&'a [u8]>>> {
        let levels = counted_bytes(&mut page)?;
        let (mut passed, mut last) = (0, None);
        present(levels, rows, |at| match self {
            Layout::Bits => Some(if (page.get(at / 8)? >> (at % 8)) & 1 == 1 { &[1][..] } else { &[0] }),
            Layout::Numbers { width } => page.chunks_exact(width).nth(at),
            Layout::Counted => {
                while passed <= at {
                    (passed, last) = (passed + 1, Some(counted_bytes(&mut page)?));
                }
                last
            }
        })
    }

    /// The bytes of the values in ascending rows of a delta-encoded data page, which are decoded into `plain`. `None` if the page is
    /// malformed.
    pub(crate) fn find_by_differences<'a>(
        self,
        mut page: &[u8],
        rows: &[u32],
        plain: &'a mut Vec<[u8; 8]>,
    ) -> Option<Vec<Option<&'a [u8]>>> {
        let Layout::Numbers { width } = self else { return None };
        let places = present(counted_bytes(&mut page)?, rows, Some)?;
        let count = places.iter().flatten().next_back().map_or(0, |last| last + 1);
        let mut numbers: Vec<i64> = Vec::with_capacity(count);
        delta::read(page, count, &mut numbers)?;
        plain.extend(places.iter().map(|at| at.map_or(0, |at| numbers[at]).to_le_bytes()));
        let plain: &'a [[u8; 8]] = plain;
        Some(places.iter().zip(plain).map(|(at, bytes)| at.map(|_| &bytes[..width])).collect())
    }

    /// Builds an Arrow array of `data_type` from raw plain-encoded values.
    pub(crate) fn array(self, values: &BinaryArray, data_type: &DataType) -> Result<ArrayRef, SegmentError> {
        Ok(match self {
            Layout::Bits => Arc::new(values.iter().map(|value| Some(value? == [1])).collect::<BooleanArray>()),
            Layout::Counted if *data_type == DataType::Utf8View => Arc::new(BinaryViewArray::from(values).to_string_view()?),
            Layout::Counted => Arc::new(BinaryViewArray::from(values)),
            Layout::Numbers { width: stored_width } => {
                let width = data_type.primitive_width().unwrap_or(stored_width);
                let mut numbers = MutableBuffer::new(width * values.len());
                for value in values {
                    let number = value.map_or(0, |mut bytes| bytes.get_int_le(stored_width));
                    numbers.extend_from_slice(&i128::from(number).to_le_bytes()[..width]);
                }
                let array = ArrayData::builder(data_type.clone()).len(values.len()).nulls(values.nulls().cloned());
                make_array(array.add_buffer(numbers.into()).build()?)
            }
        })
    }
}

/// The entries of a dictionary page.
pub(crate) struct Entries {
    layout: Layout,
    page: Bytes,
    /// The offset of each entry, if the entries have variable length.
    starts: Vec<u32>,
}

impl Entries {
    /// Indexes the entries of a dictionary page; `None` if the page is malformed.
    pub(crate) fn new(layout: Layout, page: Bytes) -> Option<Entries> {
        let (mut starts, mut rest) = (vec![], page.as_ref());
        while matches!(layout, Layout::Counted) && !rest.is_empty() {
            starts.push((page.len() - rest.len()) as u32);
            counted_bytes(&mut rest)?;
        }
        Some(Entries { layout, page, starts })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.page.len() + size_of::<u32>() * self.starts.capacity()
    }

    /// Returns the bytes of the values in ascending rows of a dictionary-encoded data page. `None` if the page is malformed.
    pub(crate) fn find(&self, mut page: &[u8], rows: &[u32]) -> Option<Vec<Option<&[u8]>>> {
        let levels = counted_bytes(&mut page)?;
        let (width, codes) = page.split_first()?;
        let mut codes = hybrid::Reader::new(codes, *width);
        present(levels, rows, |at| match self.layout {
            Layout::Bits => None,
            Layout::Numbers { width } => self.page.chunks_exact(width).nth(codes.value(at)?),
            Layout::Counted => counted_bytes(&mut &self.page[*self.starts.get(codes.value(at)?)? as usize..]),
        })
    }
}

/// Looks up ascending rows through a page's definition levels. NULLs are not stored, so `value` gets a row's position among the non-null
/// rows.
fn present<T>(levels: &[u8], rows: &[u32], mut value: impl FnMut(usize) -> Option<T>) -> Option<Vec<Option<T>>> {
    let (mut levels, mut values) = (hybrid::Reader::new(levels, 1), Vec::with_capacity(rows.len()));
    for row in rows {
        let is_null = levels.value(*row as usize)? == 0;
        values.push(if is_null { None } else { Some(value(levels.ones_before(*row as usize))?) });
    }
    Some(values)
}

/// Consumes and returns one length-prefixed byte string.
#[inline]
pub(crate) fn counted_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u32_le().ok()?;
    bytes.split_off(..length as usize)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_malformed_or_have_a_value_for_each_row(
            levels in prop_oneof![Just(vec![100, 1]), vec(any::<u8>(), 0..12)],
            values in vec(prop_oneof![Just(0), 0..8u8, any::<u8>()], 0..60),
            mut rows in vec(0..20u32, 1..4),
        ) {
            rows.sort_unstable();
            let page = [&(levels.len() as u32).to_le_bytes()[..], &levels, &values].concat();
            for layout in [Layout::Bits, Layout::Numbers { width: 4 }, Layout::Counted] {
                let entries = Entries::new(layout, values.clone().into());
                for found in [layout.find(&page, &rows), entries.as_ref().and_then(|entries| entries.find(&page, &rows))] {
                    prop_assert!(found.is_none_or(|found| found.len() == rows.len()));
                }
            }
        }
    }
}
