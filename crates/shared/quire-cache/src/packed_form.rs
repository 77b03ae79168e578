//! The form of a decoded page in the packed tier: its Arrow buffers, one after the other. Numbers are used where they were read to.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::types::{ArrowDictionaryKeyType, UInt8Type, UInt16Type};
use arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BinaryViewArray, DictionaryArray, GenericByteViewArray, StringArray, StringViewArray, make_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{ByteViewType, DataType};
use arrow::error::ArrowError;

/// The alignment of each buffer, which suits all types.
const ALIGNMENT: usize = 16;

/// The description of a page's bytes, which stays in memory.
pub(crate) struct Layout {
    data_type: DataType,
    rows: usize,
    nulls: Option<Range<usize>>,
    /// The numbers, the bits, the codes of a dictionary, or the offsets of texts.
    values: Range<usize>,
    /// The bytes of texts.
    texts: Range<usize>,
    /// The entries of a dictionary.
    entries: Option<Box<Layout>>,
}

/// Appends a page to `bytes`. Returns `None` for a type that has no packed form.
pub(crate) fn write(page: &dyn Array, bytes: &mut Vec<u8>) -> Option<Layout> {
    let (mut texts, mut entries) = (0..0, None);
    let values = match page.data_type() {
        DataType::Boolean => append(&page.as_boolean().values().sliced(), bytes),
        DataType::Utf8View => append_texts(page.as_string_view(), &mut texts, bytes)?,
        DataType::BinaryView => append_texts(page.as_binary_view(), &mut texts, bytes)?,
        DataType::Dictionary(codes, _) if matches!(**codes, DataType::UInt8 | DataType::UInt16) => {
            let dictionary = page.as_any_dictionary();
            entries = Some(Box::new(write(dictionary.values(), bytes)?));
            append_numbers(dictionary.keys(), bytes)?
        }
        _ => append_numbers(page, bytes)?,
    };
    let nulls = page.nulls().map(|nulls| append(&nulls.inner().sliced(), bytes));
    Some(Layout { data_type: page.data_type().clone(), rows: page.len(), nulls, values, texts, entries })
}

fn append(part: &[u8], bytes: &mut Vec<u8>) -> Range<usize> {
    let start = bytes.len().next_multiple_of(ALIGNMENT);
    bytes.resize(start, 0);
    bytes.extend_from_slice(part);
    start..bytes.len()
}

fn append_numbers(numbers: &dyn Array, bytes: &mut Vec<u8>) -> Option<Range<usize>> {
    let width = numbers.data_type().primitive_width()?;
    let data = numbers.to_data();
    Some(append(&data.buffers()[0][width * data.offset()..][..width * data.len()], bytes))
}

/// Appends the bytes of texts and then their offsets, which take a quarter of the size of views. Returns the place of the offsets.
fn append_texts<T: ByteViewType>(values: &GenericByteViewArray<T>, texts: &mut Range<usize>, bytes: &mut Vec<u8>) -> Option<Range<usize>> {
    let used = values.total_buffer_bytes_used();
    // Long values that share their bytes would be written many times.
    if used > 2 * values.get_buffer_memory_size() {
        return None;
    }
    bytes.reserve(used + 16 * values.len());
    let (start, mut offsets) = (bytes.len(), vec![0]);
    for (row, text) in values.bytes_iter().enumerate() {
        if values.is_valid(row) {
            bytes.extend_from_slice(text);
        }
        offsets.push(i32::try_from(bytes.len() - start).ok()?);
    }
    *texts = start..bytes.len();
    Some(append(&Buffer::from_vec(offsets), bytes))
}

impl Layout {
    /// Builds the page from the bytes that [`write`] has made.
    pub(crate) fn read(&self, bytes: &Buffer) -> Result<ArrayRef, ArrowError> {
        Ok(match (&self.data_type, &self.entries) {
            (DataType::Utf8View, _) => Arc::new(self.string_views(bytes)?),
            (DataType::BinaryView, _) => Arc::new(BinaryViewArray::from(self.array(DataType::Binary, bytes)?.as_binary::<i32>())),
            (DataType::Dictionary(codes, _), Some(entries)) if **codes == DataType::UInt8 => self.coded::<UInt8Type>(entries, bytes)?,
            (_, Some(entries)) => self.coded::<UInt16Type>(entries, bytes)?,
            (data_type, None) => self.array(data_type.clone(), bytes)?,
        })
    }

    fn string_views(&self, bytes: &Buffer) -> Result<StringViewArray, ArrowError> {
        // Texts in one buffer are checked for UTF-8 in one pass, and views one by one.
        let texts = self.array(DataType::Binary, bytes)?.as_binary::<i32>().clone();
        Ok(StringViewArray::from(&StringArray::try_from_binary(texts)?))
    }

    fn coded<K: ArrowDictionaryKeyType>(&self, entries: &Layout, bytes: &Buffer) -> Result<ArrayRef, ArrowError> {
        let codes = self.array(K::DATA_TYPE, bytes)?.as_primitive::<K>().clone();
        // A copy, so that a value that a query holds does not keep the codes alive.
        let entries = entries.read(&Buffer::from(&bytes[..self.values.start]))?;
        Ok(Arc::new(DictionaryArray::try_new(codes, entries)?))
    }

    fn array(&self, data_type: DataType, bytes: &Buffer) -> Result<ArrayRef, ArrowError> {
        let part = |range: &Range<usize>| bytes.slice_with_length(range.start, range.len());
        let nulls = self.nulls.as_ref().map(|bits| NullBuffer::new(BooleanBuffer::new(Buffer::from(&bytes[bits.clone()]), 0, self.rows)));
        // Arrow counts the whole allocation for each buffer that is a slice of it, so the smaller buffers are copies.
        let buffers = match data_type {
            DataType::Binary => vec![Buffer::from(&bytes[self.values.clone()]), part(&self.texts)],
            _ => vec![part(&self.values)],
        };
        Ok(make_array(ArrayData::builder(data_type).len(self.rows).nulls(nulls).buffers(buffers).align_buffers(true).build()?))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{Int64Array, ListArray, UInt32Array};
    use arrow::compute::{cast, take};
    use arrow::datatypes::{Int64Type, TimeUnit};
    use quire_segment::pack;

    use super::*;

    fn again(page: &dyn Array) -> Option<ArrayRef> {
        let mut bytes = vec![];
        Some(write(page, &mut bytes)?.read(&Buffer::from_vec(bytes)).unwrap())
    }

    #[test]
    fn pages_and_their_slices_come_back() {
        for (distinct, null_one_in) in [(3, 7), (300, 5000), (5000, 2), (5000, 1)] {
            let numbers: Int64Array = (1..4000).map(|row| (row % null_one_in != 0).then_some(row % distinct * 7919)).collect();
            let times = DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into()));
            let types = [DataType::Boolean, DataType::Int32, DataType::Float64, DataType::Decimal128(30, 2), times, DataType::Utf8View];
            let mut pages: Vec<ArrayRef> = types.iter().map(|data_type| cast(&numbers, data_type).unwrap()).collect();
            let long: StringViewArray = numbers.iter().map(|number| number.map(|number| format!("größer als {number}"))).collect();
            pages.extend([cast(&long, &DataType::BinaryView).unwrap(), Arc::new(long)]);
            for page in pages.iter().flat_map(|page| [page.clone(), pack(page.clone())]) {
                assert_eq!(&again(&page).unwrap(), &page);
                assert_eq!(&again(&page.slice(13, 1001)).unwrap(), &page.slice(13, 1001));
            }
        }
    }

    #[test]
    fn lists_and_shared_texts_have_no_packed_form() {
        assert!(again(&ListArray::from_iter_primitive::<Int64Type, _, _>([Some([Some(1)])])).is_none());
        let long = StringViewArray::from_iter_values(["x".repeat(10_000)]);
        assert!(again(&take(&long, &UInt32Array::from(vec![0; 1000]), None).unwrap()).is_none());
    }
}
