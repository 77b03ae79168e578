//! Stored values that Iceberg has no form for. `docs/internals/formats.md` has their bytes.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_types::{ColumnDef, Datum, SegmentMeta, SqlType};

use crate::IcebergError;

/// The null pattern of the last 32 items that marks an array with several dimensions or a lower bound other than 1. A set bit is a NULL.
const SHAPE_MARK: u32 = 0x9e37_79b9;

/// Returns the range of a date or time type's values that all Iceberg readers interpret alike, which excludes the infinities and 24:00.
fn plain_values(ty: SqlType) -> Option<Range<i64>> {
    match ty {
        SqlType::Date => Some(i64::from(i32::MIN) + 1..i64::from(i32::MAX)),
        SqlType::Timestamp | SqlType::Timestamptz => Some(i64::MIN + 1..i64::MAX),
        SqlType::Time => Some(0..86_400_000_000),
        _ => None,
    }
}

/// Whether a segment's column may have values that Iceberg readers misread, so that it must be checked with [`misread_rows`].
pub fn may_be_misread(segment: &SegmentMeta, column: &ColumnDef) -> bool {
    let Some(plain) = plain_values(column.ty) else { return column.ty.element().is_some() };
    let is_plain = |bound: &Option<Datum>| matches!(bound, Some(Datum::Int(value)) if plain.contains(value));
    let Some(ordinal) = segment.column_ordinal(column.id) else { return !is_plain(&column.missing) };
    let mut pages = segment.row_groups.iter().filter_map(|group| group.pages.get(ordinal).filter(|page| page.nulls < group.rows));
    !pages.all(|page| is_plain(&page.min) && is_plain(&page.max))
}

/// Returns the ascending positions of the values that an Iceberg reader would misinterpret.
pub fn misread_rows(values: &ArrayRef, ty: SqlType) -> Result<Vec<usize>, IcebergError> {
    if let Some((lists, element)) = values.as_list_opt::<i32>().zip(ty.element()) {
        let (items, misread) = (lists.values(), misread_rows(lists.values(), element)?);
        let is_misread = |row: &usize| {
            let (start, end) = (lists.offsets()[*row] as usize, lists.offsets()[row + 1] as usize);
            let has_shape = end - start > 32 && (0..32).all(|bit| items.is_null(end - 1 - bit) == (SHAPE_MARK >> bit & 1 == 1));
            lists.is_valid(*row)
                && (has_shape || misread.get(misread.partition_point(|item| *item < start)).is_some_and(|item| *item < end))
        };
        return Ok((0..lists.len()).filter(is_misread).collect());
    }
    let Some(plain) = plain_values(ty) else { return Ok(vec![]) };
    let numbers = cast(values, &DataType::Int64)?;
    let numbers = numbers.as_primitive::<Int64Type>().iter().enumerate();
    Ok(numbers.filter(|(_, number)| number.is_some_and(|number| !plain.contains(&number))).map(|(row, _)| row).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::ListArray;
    use arrow::datatypes::Date32Type;

    use super::*;

    #[test]
    fn infinities_and_shapes_of_arrays_are_found() {
        let shaped = (0..50).rev().map(|bit| (u64::from(SHAPE_MARK) >> bit & 1 == 0).then_some(0)).collect();
        let lists = [Some(vec![Some(1), None]), Some(vec![Some(2), Some(i32::MAX)]), None, Some(shaped), Some(vec![None; 50])];
        let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Date32Type, _, _>(lists));
        assert_eq!(misread_rows(&lists, SqlType::Date.array()).expect("dates are numbers"), [1, 3]);
    }
}
