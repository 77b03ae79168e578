//! Decodes the most common column chunks of other writers' files directly to packed pages, as `decode_narrow` does for segments.
//!
//! Nothing in such a file is trusted. Whatever is unusual or malformed gives `None`, and the caller leaves the chunk to the Parquet
//! library, which reads more encodings and names what is wrong.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::types::{ArrowDictionaryKeyType, Int8Type, Int16Type, Int32Type, Int64Type, UInt8Type, UInt16Type};
use arrow::array::{ArrayRef, ArrowPrimitiveType, PrimitiveArray, StringArray, StringViewArray};
use arrow::datatypes::ArrowNativeType;
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageReader};
use parquet::schema::types::ColumnDescriptor;

use crate::SegmentError;
use crate::decode_narrow::{Column, coded};
use crate::packed::repeat_enough;
use crate::strip_values::counted_bytes;

/// The most rows of a data page that is decoded here. It is decoded whole, even if few of its rows are wanted.
const PAGE_ROWS_MAX: usize = 4 << 20;

/// Some rows of a column chunk in another writer's file. The column must not be nested.
pub struct ForeignChunk<'a> {
    /// The chunk's pages, from the first one on.
    pub pages: &'a mut dyn PageReader,
    pub column: &'a ColumnDescriptor,
    /// The positions of the wanted rows in the row group.
    pub rows: Range<usize>,
}

/// The parts of a data page.
struct DataPage<'a> {
    rows: usize,
    /// The definition levels, which a required column lacks.
    levels: Option<&'a [u8]>,
    encoding: Encoding,
    values: &'a [u8],
}

impl ForeignChunk<'_> {
    /// Decodes integers or unscaled decimals to integers of `width` bytes. Returns `None` if a value needs more, or is not `allowed`.
    pub fn numbers(self, width: usize, allowed: RangeInclusive<i64>) -> Result<Option<ArrayRef>, SegmentError> {
        match width {
            1 => self.numbers_as::<Int8Type>(allowed),
            2 => self.numbers_as::<Int16Type>(allowed),
            4 => self.numbers_as::<Int32Type>(allowed),
            _ => self.numbers_as::<Int64Type>(allowed),
        }
    }

    fn numbers_as<T: ArrowPrimitiveType>(mut self, allowed: RangeInclusive<i64>) -> Result<Option<ArrayRef>, SegmentError> {
        let greatest = i64::MAX >> (64 - 8 * size_of::<T::Native>());
        let allowed = (*allowed.start()).max(-greatest - 1)..=(*allowed.end()).min(greatest);
        let column = self.column;
        let mut entries: Vec<T::Native> = vec![];
        if let Some(Page::DictionaryPage { buf, num_values, .. }) = self.dictionary()?
            && plain(&buf, column, num_values as usize, &allowed, &mut entries).is_none()
        {
            return Ok(None);
        }
        let numbers = self.values::<T>(|page, count, out| match page.encoding {
            Encoding::PLAIN => plain(page.values, column, count, &allowed, out),
            encoding => coded(encoding, page.values, count, &entries, out),
        })?;
        Ok(numbers.map(|numbers| Arc::new(numbers) as ArrayRef))
    }

    /// Decodes texts to their dictionary codes, of one or two bytes, and the dictionary's entries. Returns `None` if a wanted row has no
    /// code, or if the texts repeat too little to be kept as codes in a page of `page_rows`.
    pub fn texts(mut self, page_rows: usize) -> Result<Option<(ArrayRef, StringViewArray)>, SegmentError> {
        let Some(Page::DictionaryPage { buf, num_values, .. }) = self.dictionary()? else { return Ok(None) };
        if !repeat_enough(num_values as usize, page_rows) {
            return Ok(None);
        }
        let mut rest = buf.as_ref();
        let entries: Option<Vec<&str>> = (0..num_values).map(|_| std::str::from_utf8(counted_bytes(&mut rest)?).ok()).collect();
        let Some(entries) = entries else { return Ok(None) };
        let codes = match num_values {
            ..=256 => self.codes::<UInt8Type>(entries.len())?,
            _ => self.codes::<UInt16Type>(entries.len())?,
        };
        Ok(codes.map(|codes| (codes, StringViewArray::from(&StringArray::from(entries)))))
    }

    fn codes<K: ArrowDictionaryKeyType>(self, entries: usize) -> Result<Option<ArrayRef>, SegmentError> {
        let keys: Vec<K::Native> = (0..entries).map(K::Native::usize_as).collect();
        let codes = self.values::<K>(|page, count, out| coded(page.encoding, page.values, count, &keys, out))?;
        Ok(codes.map(|codes| Arc::new(codes) as ArrayRef))
    }

    /// Reads the chunk's dictionary page, if it has one.
    fn dictionary(&mut self) -> Result<Option<Page>, SegmentError> {
        let has_one = self.pages.peek_next_page()?.is_some_and(|page| page.is_dict);
        let page = if has_one { self.pages.get_next_page()? } else { None };
        Ok(page.filter(|page| matches!(page.encoding(), Encoding::PLAIN | Encoding::PLAIN_DICTIONARY)))
    }

    /// Decodes the data pages that have wanted rows. `read` appends so many of a page's values.
    fn values<T: ArrowPrimitiveType>(
        mut self,
        read: impl Fn(&DataPage<'_>, usize, &mut Vec<T::Native>) -> Option<()>,
    ) -> Result<Option<PrimitiveArray<T>>, SegmentError> {
        let first = self.skip_earlier_pages()?;
        let mut column = Column::<T>::new(self.rows.len());
        let mut end = first;
        while end < self.rows.end {
            let Some(page) = self.pages.get_next_page()? else { return Ok(None) };
            let Some(page) = DataPage::of(&page, self.column).filter(|page| page.rows <= PAGE_ROWS_MAX) else { return Ok(None) };
            if column.append_rows(page.rows, page.levels, |count, out| read(&page, count, out)).is_none() {
                return Ok(None);
            }
            end += page.rows;
        }
        Ok(Some(column.into_array().slice(self.rows.start - first, self.rows.len())))
    }

    /// Skips the data pages before the wanted rows without decompressing them, and returns the number of their rows.
    fn skip_earlier_pages(&mut self) -> Result<usize, SegmentError> {
        let mut skipped = 0;
        while let Some(rows) = self.pages.peek_next_page()?.and_then(|page| page.num_levels)
            && rows <= self.rows.start - skipped
        {
            self.pages.skip_next_page()?;
            skipped += rows;
        }
        Ok(skipped)
    }
}

impl<'a> DataPage<'a> {
    fn of(page: &'a Page, column: &ColumnDescriptor) -> Option<DataPage<'a>> {
        let is_optional = column.max_def_level() == 1;
        let mut values: &'a [u8] = page.buffer().as_ref();
        let levels = match page {
            Page::DataPage { .. } if !is_optional => None,
            Page::DataPage { def_level_encoding: Encoding::RLE, .. } => Some(counted_bytes(&mut values)?),
            Page::DataPageV2 { rep_levels_byte_len: 0, def_levels_byte_len, .. } => {
                let levels = values.split_off(..*def_levels_byte_len as usize)?;
                is_optional.then_some(levels)
            }
            _ => return None,
        };
        Some(DataPage { rows: page.num_values() as usize, levels, encoding: page.encoding(), values })
    }
}

/// Appends `count` plain-encoded numbers. Returns `None` if there are fewer, or if one is not `allowed`.
fn plain<T: ArrowNativeType>(
    bytes: &[u8],
    column: &ColumnDescriptor,
    count: usize,
    allowed: &RangeInclusive<i64>,
    out: &mut Vec<T>,
) -> Option<()> {
    let least = *allowed.start();
    let greatest = *allowed.end();
    let mut is_outside = false;
    let mut narrow = |number: i64| {
        is_outside |= (number < least) | (number > greatest);
        T::usize_as(number as usize)
    };
    match (column.physical_type(), column.type_length() as usize) {
        (PhysicalType::INT32, _) => {
            out.extend(bytes.as_chunks::<4>().0.get(..count)?.iter().map(|n| narrow(i32::from_le_bytes(*n).into())))
        }
        (PhysicalType::INT64, _) => out.extend(bytes.as_chunks::<8>().0.get(..count)?.iter().map(|n| narrow(i64::from_le_bytes(*n)))),
        (PhysicalType::FIXED_LEN_BYTE_ARRAY, width @ 1..=16) => {
            let bytes = bytes.get(..count * width)?;
            out.extend((0..count).map(|at| narrow(big_endian(&bytes[at * width..], width))));
        }
        _ => return None,
    }
    (!is_outside).then_some(())
}

/// Returns the signed number in the first `width` bytes. One that needs more than 64 bits becomes the largest, which no decimal of up to 18
/// digits may be.
#[inline]
fn big_endian(bytes: &[u8], width: usize) -> i64 {
    match bytes.first_chunk::<8>() {
        Some(word) if width <= 8 => i64::from_be_bytes(*word) >> (64 - 8 * width),
        _ => {
            let number = bytes[1..width].iter().fold(i128::from(bytes[0] as i8), |number, byte| (number << 8) | i128::from(*byte));
            i64::try_from(number).unwrap_or(i64::MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::big_endian;

    #[test]
    fn decimals_of_any_width_keep_their_sign() {
        assert_eq!(big_endian(&[0xff, 0xfe], 2), -2);
        assert_eq!(big_endian(&[0xff, 0xfe, 1, 1, 1, 1, 1, 1], 2), -2);
        assert_eq!(big_endian(&[1, 0, 9, 9, 9, 9, 9, 9], 2), 256);
        assert_eq!(big_endian(&(-300i128).to_be_bytes(), 16), -300);
        assert_eq!(big_endian(&(-1i128 << 70).to_be_bytes(), 16), i64::MAX);
    }
}
