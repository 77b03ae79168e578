//! Selects each row from one of two columns. Arrow's `zip` copies run by run, which is slow for the short runs of most masks.

use arrow::array::{Array, ArrayData, ArrayRef, BooleanArray, UInt32Array, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat, take};
use arrow::datatypes::{ArrowNativeType, DataType};
use arrow::error::ArrowError;

/// Returns the rows of `one` where the mask is set, and the rows of `other` elsewhere. All three have the same length.
pub fn selected(mask: &BooleanBuffer, one: &ArrayRef, other: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let data_type = one.data_type();
    let zipped = || zip(&BooleanArray::new(mask.clone(), None), one, other);
    if data_type != other.data_type() {
        return zipped();
    }
    let others = !mask;
    match others.count_set_bits() {
        0 => return Ok(one.clone()),
        count if count == mask.len() => return Ok(other.clone()),
        _ => {}
    }
    let values = match data_type {
        DataType::Utf8View | DataType::BinaryView => {
            // Arrow checks the bytes of all views that its own kernels have not copied.
            let mut rows: Vec<u32> = (0..mask.len() as u32).collect();
            others.set_indices().for_each(|row| rows[row] += mask.len() as u32);
            return take(&concat(&[one.as_ref(), other.as_ref()])?, &UInt32Array::from(rows), None);
        }
        DataType::Int16 => replaced::<i16>(one, &others, other),
        DataType::Int32 | DataType::Float32 | DataType::Date32 => replaced::<i32>(one, &others, other),
        DataType::Int64 | DataType::Float64 | DataType::Time64(_) | DataType::Timestamp(..) => replaced::<i64>(one, &others, other),
        DataType::Decimal128(..) => replaced::<i128>(one, &others, other),
        _ => return zipped(),
    };
    let valid = |column: &ArrayRef, rows: &BooleanBuffer| column.nulls().map_or_else(|| rows.clone(), |nulls| nulls.inner() & rows);
    let nulls = NullBuffer::new(&valid(one, mask) | &valid(other, &others));
    let nulls = (nulls.null_count() > 0).then_some(nulls);
    Ok(make_array(ArrayData::builder(data_type.clone()).len(mask.len()).nulls(nulls).add_buffer(values).build()?))
}

/// Copies the values of a column, with those of `other` in the given rows.
fn replaced<T: ArrowNativeType>(column: &ArrayRef, rows: &BooleanBuffer, other: &ArrayRef) -> Buffer {
    let mut values = column.to_data().buffer::<T>(0)[..rows.len()].to_vec();
    let other = other.to_data();
    let other = other.buffer::<T>(0);
    rows.set_indices().for_each(|row| values[row] = other[row]);
    Buffer::from_vec(values)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Array, ArrayRef, BooleanArray, Int32Array, StringViewArray};
    use arrow::compute::cast;
    use arrow::compute::kernels::zip::zip;
    use arrow::datatypes::DataType;
    use proptest::prelude::*;

    use super::selected;

    /// Returns the values in several types, as slices that lack the first row.
    fn columns(values: Vec<Option<i32>>) -> Vec<ArrayRef> {
        let texts: StringViewArray = values.iter().map(|value| value.map(|value| "x".repeat(value as usize))).collect();
        let numbers = Int32Array::from(values);
        let types = [DataType::Int16, DataType::Date32, DataType::Float64, DataType::Decimal128(9, 2), DataType::Boolean];
        let mut columns: Vec<ArrayRef> = types.iter().map(|to| cast(&numbers, to).expect("the numbers are small")).collect();
        columns.push(Arc::new(texts));
        columns.iter().map(|column| column.slice(1, column.len() - 1)).collect()
    }

    proptest! {
        #[test]
        fn the_rows_are_those_of_arrows_zip(
            rows in prop::collection::vec((any::<bool>(), prop::option::of(0..20_i32), prop::option::of(0..20_i32)), 2..80),
        ) {
            let mask = BooleanArray::from(rows.iter().map(|row| row.0).collect::<Vec<bool>>()).slice(1, rows.len() - 1);
            let ones = columns(rows.iter().map(|row| row.1).collect());
            let others = columns(rows.iter().map(|row| row.2).collect());
            for (one, other) in ones.iter().zip(&others) {
                let found = selected(mask.values(), one, other).expect("the types are equal");
                let wanted = zip(&mask, one, other).expect("the types are equal");
                prop_assert_eq!(found.to_data(), wanted.to_data());
            }
        }
    }
}
