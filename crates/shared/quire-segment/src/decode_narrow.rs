//! Decodes a page of integers, or the dictionary codes of a page of texts, directly to the narrowest type that holds them.
//!
//! The Parquet library would expand each value and each definition level to its full width first. That takes several times as long as the
//! queries that read the page. The library still reads the headers of the data pages, and decompresses them.

use std::sync::Arc;

use arrow::array::types::{ArrowDictionaryKeyType, Int8Type, Int16Type, Int32Type, Int64Type, UInt8Type, UInt16Type};
use arrow::array::{ArrayRef, ArrowPrimitiveType, DictionaryArray, NullBufferBuilder, PrimitiveArray, StringArray, StringViewArray};
use arrow::datatypes::ArrowNativeType;
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageReader};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::Statistics;

use crate::packed::repeat_enough;
use crate::strip_values::counted_bytes;
use crate::{SegmentError, delta, hybrid};

/// Returns the number of bytes of the narrowest signed integer that holds the numbers from `min` to `max`.
pub fn narrow_width(min: i64, max: i64) -> usize {
    // A negative number needs as many bits as its complement.
    let used = (min ^ (min >> 63)) | (max ^ (max >> 63));
    ((65 - used.leading_zeros()).div_ceil(8) as usize).next_power_of_two()
}

/// Returns the width to which a chunk of integers is decoded, by its statistics. Returns `None` for a chunk without bounds.
pub(crate) fn width_of(chunk: &ColumnChunkMetaData) -> Option<usize> {
    match chunk.statistics()? {
        Statistics::Int32(bounds) => Some(narrow_width((*bounds.min_opt()?).into(), (*bounds.max_opt()?).into())),
        Statistics::Int64(bounds) => Some(narrow_width(*bounds.min_opt()?, *bounds.max_opt()?)),
        _ => None,
    }
}

/// Decodes a chunk of INT32 or INT64 to integers of `width` bytes, which must hold its values.
pub(crate) fn numbers(pages: &mut dyn PageReader, physical: PhysicalType, rows: usize, width: usize) -> Result<ArrayRef, SegmentError> {
    Ok(match width {
        1 => Arc::new(numbers_as::<Int8Type>(pages, physical, rows)?),
        2 => Arc::new(numbers_as::<Int16Type>(pages, physical, rows)?),
        4 => Arc::new(numbers_as::<Int32Type>(pages, physical, rows)?),
        _ => Arc::new(numbers_as::<Int64Type>(pages, physical, rows)?),
    })
}

fn numbers_as<T: ArrowPrimitiveType>(
    pages: &mut dyn PageReader,
    physical: PhysicalType,
    rows: usize,
) -> Result<PrimitiveArray<T>, SegmentError> {
    let mut column = Column::<T>::new(rows);
    let mut entries = vec![];
    while let Some(page) = pages.get_next_page()? {
        let decoded = match &page {
            Page::DictionaryPage { buf, num_values, .. } => plain(buf, physical, *num_values as usize, &mut entries),
            _ => column.append(&page, |encoding, bytes, count, out| match encoding {
                Encoding::PLAIN => plain(bytes, physical, count, out),
                Encoding::DELTA_BINARY_PACKED => delta::read(bytes, count, out),
                _ => coded(encoding, bytes, count, &entries, out),
            }),
        };
        decoded.ok_or_else(malformed)?;
    }
    column.finish()
}

/// Decodes a chunk of texts whose data pages all have dictionary codes. Returns `None` if the texts repeat too little to be kept as codes.
pub(crate) fn texts(pages: &mut dyn PageReader, rows: usize) -> Result<Option<ArrayRef>, SegmentError> {
    let Some(Page::DictionaryPage { buf, num_values, .. }) = pages.get_next_page()? else { return Ok(None) };
    if !repeat_enough(num_values as usize, rows) {
        return Ok(None);
    }
    let mut rest = buf.as_ref();
    let entries: Option<Vec<&str>> = (0..num_values).map(|_| std::str::from_utf8(counted_bytes(&mut rest)?).ok()).collect();
    let entries = StringViewArray::from(&StringArray::from(entries.ok_or_else(malformed)?));
    match num_values {
        ..=256 => texts_as::<UInt8Type>(pages, rows, entries).map(Some),
        _ => texts_as::<UInt16Type>(pages, rows, entries).map(Some),
    }
}

fn texts_as<K: ArrowDictionaryKeyType>(
    pages: &mut dyn PageReader,
    rows: usize,
    entries: StringViewArray,
) -> Result<ArrayRef, SegmentError> {
    let mut column = Column::<K>::new(rows);
    let keys: Vec<K::Native> = (0..entries.views().len()).map(K::Native::usize_as).collect();
    while let Some(page) = pages.get_next_page()? {
        column.append(&page, |encoding, bytes, count, out| coded(encoding, bytes, count, &keys, out)).ok_or_else(malformed)?;
    }
    Ok(Arc::new(DictionaryArray::try_new(column.finish()?, Arc::new(entries))?))
}

/// Appends `count` plain-encoded integers.
fn plain<T: ArrowNativeType>(bytes: &[u8], physical: PhysicalType, count: usize, out: &mut Vec<T>) -> Option<()> {
    match physical {
        PhysicalType::INT32 => out.extend(bytes.as_chunks().0.get(..count)?.iter().map(|n| T::usize_as(i32::from_le_bytes(*n) as usize))),
        _ => out.extend(bytes.as_chunks().0.get(..count)?.iter().map(|n| T::usize_as(i64::from_le_bytes(*n) as usize))),
    }
    Some(())
}

/// Appends the dictionary entries that `count` codes name.
pub(crate) fn coded<T: Copy + Default>(encoding: Encoding, bytes: &[u8], count: usize, entries: &[T], out: &mut Vec<T>) -> Option<()> {
    match encoding {
        Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY => {
            let (width, codes) = bytes.split_first()?;
            hybrid::Reader::new(codes, *width).entries(count, entries, out)
        }
        _ => None,
    }
}

/// The rows of a chunk that have been decoded so far.
pub(crate) struct Column<T: ArrowPrimitiveType> {
    rows: usize,
    values: Vec<T::Native>,
    valid: NullBufferBuilder,
    /// Whether each row of the current data page has a value.
    levels: Vec<bool>,
}

impl<T: ArrowPrimitiveType> Column<T> {
    pub(crate) fn new(rows: usize) -> Column<T> {
        Column { rows, values: Vec::with_capacity(rows), valid: NullBufferBuilder::new(rows), levels: vec![] }
    }

    /// Appends the rows of a data page. `read` appends so many of the page's values. Returns `None` if the page is malformed.
    fn append(&mut self, page: &Page, read: impl FnOnce(Encoding, &[u8], usize, &mut Vec<T::Native>) -> Option<()>) -> Option<()> {
        let Page::DataPage { buf, num_values, encoding, def_level_encoding: Encoding::RLE, .. } = page else { return None };
        let rows = *num_values as usize;
        if self.values.len() + rows > self.rows {
            return None;
        }
        let mut bytes = buf.as_ref();
        let levels = counted_bytes(&mut bytes)?;
        self.append_rows(rows, Some(levels), |count, out| read(*encoding, bytes, count, out))
    }

    /// Appends rows with these definition levels; without levels, all have a value. `read` appends so many values.
    pub(crate) fn append_rows(
        &mut self,
        rows: usize,
        levels: Option<&[u8]>,
        read: impl FnOnce(usize, &mut Vec<T::Native>) -> Option<()>,
    ) -> Option<()> {
        let start = self.values.len();
        let Some(levels) = levels.filter(|levels| !hybrid::Reader::new(levels, 1).begins_with_ones(rows)) else {
            self.valid.append_n_non_nulls(rows);
            return read(rows, &mut self.values);
        };
        self.levels.clear();
        hybrid::Reader::new(levels, 1).entries(rows, &[false, true], &mut self.levels)?;
        self.valid.append_slice(&self.levels);
        let mut left = self.levels.iter().filter(|is_valid| **is_valid).count();
        if left > 0 {
            read(left, &mut self.values)?;
        }
        // NULLs are not stored, so the values move to their rows, the last one first.
        self.values.resize(start + rows, T::Native::default());
        let values = &mut self.values[start..];
        for (row, is_valid) in self.levels.iter().enumerate().rev() {
            left -= usize::from(*is_valid);
            values[row] = if *is_valid { values[left] } else { T::Native::default() };
        }
        Some(())
    }

    fn finish(self) -> Result<PrimitiveArray<T>, SegmentError> {
        if self.values.len() != self.rows {
            return Err(SegmentError::Inconsistent(format!("a page of {} rows decodes to {}", self.rows, self.values.len())));
        }
        Ok(self.into_array())
    }

    /// Returns the rows that have been appended, however many they are.
    pub(crate) fn into_array(mut self) -> PrimitiveArray<T> {
        PrimitiveArray::new(self.values.into(), self.valid.finish())
    }
}

fn malformed() -> SegmentError {
    SegmentError::Inconsistent("a data page is malformed".into())
}
