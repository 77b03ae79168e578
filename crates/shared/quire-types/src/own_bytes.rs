//! Compaction and size accounting of Arrow arrays that share buffers with other rows.
//!
//! A slice of a list array retains the items of all lists, and a string view array retains every buffer of its source page. Arrow's
//! `concat` lists the buffers of each input again, and walks that list whenever it takes a single row. Done twice in a row, that is
//! quadratic in the number of rows.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, GenericByteViewArray, ListArray, RecordBatch, RecordBatchOptions, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{ByteViewType, DataType};
use arrow::error::ArrowError;

/// The number of data buffers up to which a view array is not compacted, since the cost per row is negligible.
const FEW_BUFFERS: usize = 4;
/// The maximum bytes copied to compact a view array. Views may share their bytes, as those of a long constant do, and rows beyond this size
/// are slow anyway.
const COPIED_BYTES_MAX: usize = 64 << 20;

/// Copies a batch so that it retains only the bytes of its own rows. Use before caching or sending the batch.
pub fn compact(rows: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    each_column(rows, Copies::All)
}

/// Compacts the columns of a batch that have many data buffers, so that taking single rows is cheap.
pub fn rows_with_few_buffers(rows: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    each_column(rows, Copies::OfManyBuffers)
}

/// Compacts a column if it has many data buffers, so that taking single rows is cheap.
pub fn with_few_buffers(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    own(column, Copies::OfManyBuffers)
}

/// Trims the child arrays of a list column to the items that its lists reference, for callers that process all items.
pub fn with_own_items(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    own(column, Copies::None)
}

/// Concatenates one or more arrays into a column with few data buffers.
pub fn concatenated(parts: &[ArrayRef]) -> Result<ArrayRef, ArrowError> {
    with_few_buffers(&concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
}

/// Returns the bytes that a batch's rows use, ignoring shared or unused buffer capacity.
pub fn bytes_of_rows(rows: &RecordBatch) -> usize {
    rows.columns().iter().map(bytes_of).sum()
}

/// Returns the bytes that a column's values use, ignoring shared or unused buffer capacity.
pub fn bytes_of(column: &ArrayRef) -> usize {
    let views = size_of::<u128>() * column.len();
    match column.data_type() {
        DataType::Utf8View => views + column.as_string_view().total_buffer_bytes_used(),
        DataType::BinaryView => views + column.as_binary_view().total_buffer_bytes_used(),
        DataType::List(_) => size_of::<i32>() * column.len() + bytes_of(&list_items(column.as_list())),
        DataType::Struct(_) => column.as_struct().columns().iter().map(bytes_of).sum(),
        other => match other.primitive_width() {
            Some(width) => width * column.len(),
            None => column.to_data().get_slice_memory_size().unwrap_or_else(|_| column.get_array_memory_size()),
        },
    }
}

/// Returns the slice of a list array's child values that its lists reference.
pub fn list_items(lists: &ListArray) -> ArrayRef {
    let offsets = lists.value_offsets();
    let (first, last) = (offsets.first().copied().unwrap_or(0), offsets.last().copied().unwrap_or(0));
    lists.values().slice(first as usize, (last - first) as usize)
}

/// Whether a nested type contains string or binary views, so that even a single value has data buffers.
pub fn has_views_within(data_type: &DataType) -> bool {
    let has_views = |data_type: &DataType| matches!(data_type, DataType::Utf8View | DataType::BinaryView) || has_views_within(data_type);
    match data_type {
        DataType::List(item) => has_views(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_views(field.data_type())),
        _ => false,
    }
}

/// Which Arrow string or binary view arrays are compacted into a buffer of their own: none, those with many buffers, or all.
#[derive(Clone, Copy)]
enum Copies {
    None,
    OfManyBuffers,
    All,
}

fn each_column(rows: &RecordBatch, copies: Copies) -> Result<RecordBatch, ArrowError> {
    let columns = rows.columns().iter().map(|column| own(column, copies)).collect::<Result<_, _>>()?;
    RecordBatch::try_new_with_options(rows.schema(), columns, &RecordBatchOptions::new().with_row_count(Some(rows.num_rows())))
}

fn own(column: &ArrayRef, copies: Copies) -> Result<ArrayRef, ArrowError> {
    Ok(match column.data_type() {
        DataType::Utf8View => copied(column.as_string_view(), copies).unwrap_or_else(|| column.clone()),
        DataType::BinaryView => copied(column.as_binary_view(), copies).unwrap_or_else(|| column.clone()),
        DataType::List(item) => {
            let lists = column.as_list::<i32>();
            let offsets = match lists.value_offsets()[0] {
                0 => lists.offsets().clone(),
                _ => OffsetBuffer::from_lengths(lists.offsets().lengths()),
            };
            Arc::new(ListArray::try_new(item.clone(), offsets, own(&list_items(lists), copies)?, lists.nulls().cloned())?)
        }
        DataType::Struct(fields) if !fields.is_empty() => {
            let rows = column.as_struct();
            let parts = rows.columns().iter().map(|part| own(part, copies)).collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new(fields.clone(), parts, rows.nulls().cloned())?)
        }
        _ => column.clone(),
    })
}

fn copied<T: ByteViewType>(views: &GenericByteViewArray<T>, copies: Copies) -> Option<ArrayRef> {
    let is_copied = match copies {
        Copies::None => false,
        Copies::OfManyBuffers => views.data_buffers().len() > FEW_BUFFERS && views.total_buffer_bytes_used() <= COPIED_BYTES_MAX,
        Copies::All => true,
    };
    is_copied.then(|| Arc::new(views.gc()) as ArrayRef)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{ListBuilder, StringViewArray, StringViewBuilder, UInt32Array};
    use arrow::compute::take;
    use arrow::datatypes::Field;

    use super::*;

    /// Builds 10,000 struct rows, each with a list of strings.
    fn page() -> ArrayRef {
        let mut lists = ListBuilder::new(StringViewBuilder::new().with_fixed_block_size(1000));
        for i in 0..10_000 {
            lists.append_option((i % 5 > 0).then(|| [Some(format!("a text that is too long for a view, {i}")), None]));
        }
        let lists: ArrayRef = Arc::new(lists.finish());
        Arc::new(StructArray::from(vec![(Arc::new(Field::new("tags", lists.data_type().clone(), true)), lists)]))
    }

    fn texts(rows: &ArrayRef) -> &StringViewArray {
        rows.as_struct().column(0).as_list::<i32>().values().as_string_view()
    }

    #[test]
    fn a_row_out_of_a_page_has_only_its_bytes() {
        let rows = RecordBatch::try_from_iter([("row", page().slice(5001, 1))]).unwrap();
        let own = compact(&rows).unwrap();
        assert_eq!(own, rows);
        assert_eq!(bytes_of_rows(&rows), 4 + 2 * 16 + 40);
        assert_eq!(texts(own.column(0)).data_buffers().iter().map(|buffer| buffer.len()).sum::<usize>(), 40);
        assert_eq!(texts(&with_own_items(rows.column(0)).unwrap()).len(), 2);
    }

    #[test]
    fn rows_that_were_taken_one_by_one_have_few_buffers() {
        let page = page();
        let all = concatenated(&(100..400).map(|row| page.slice(row, 1)).collect::<Vec<_>>()).unwrap();
        assert_eq!(&all, &page.slice(100, 300));
        assert_eq!(texts(&all).data_buffers().len(), 1);
    }

    #[test]
    fn a_long_constant_stays_shared() {
        let constant = take(&StringViewArray::from(vec!["x".repeat(1 << 20)]), &UInt32Array::from_value(0, 100), None).unwrap();
        let all = concatenated(&vec![constant; 10]).unwrap();
        assert!(all.len() == 1000 && all.get_buffer_memory_size() < 11 << 20);
    }
}
