//! Stored values that Iceberg has no form for, and the text of numerics. `docs/internals/formats.md` has their bytes.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_types::{ColumnDef, Datum, SegmentMeta, SqlType};

use crate::IcebergError;

/// The last 32 items of an array with several dimensions or another first subscript than 1. A bit that is set is a NULL.
const SHAPE_MARK: u32 = 0x9e37_79b9;

/// The values of a type that mean the same to all readers: not the infinities, and not 24:00.
fn plain_values(ty: SqlType) -> Option<Range<i64>> {
    match ty {
        SqlType::Date => Some(i64::from(i32::MIN) + 1..i64::from(i32::MAX)),
        SqlType::Timestamp | SqlType::Timestamptz => Some(i64::MIN + 1..i64::MAX),
        SqlType::Time => Some(0..86_400_000_000),
        _ => None,
    }
}

/// Whether a column of a segment must be read to know [`misread_rows`].
pub fn may_be_misread(segment: &SegmentMeta, column: &ColumnDef) -> bool {
    let Some(plain) = plain_values(column.ty) else { return column.ty.element().is_some() };
    let is_plain = |bound: &Option<Datum>| matches!(bound, Some(Datum::Int(value)) if plain.contains(value));
    let Some(ordinal) = segment.column_ordinal(column.id) else { return !is_plain(&column.missing) };
    let mut pages = segment.row_groups.iter().filter_map(|group| group.pages.get(ordinal).filter(|page| page.nulls < group.rows));
    !pages.all(|page| is_plain(&page.min) && is_plain(&page.max))
}

/// The positions of the values that a reader would take for others, ascending.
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

/// A numeric of any length as PostgreSQL prints it.
pub(crate) fn numeric_text(bytes: &[u8]) -> String {
    let Some((key, scale)) = bytes.split_last_chunk() else { return "NaN".into() };
    let turn = if key.first().is_some_and(|first| *first < 0x80) { 0xff } else { 0 };
    let (weight, pairs) = match key {
        [0x10] => return "-Infinity".into(),
        [0xe0] => return "Infinity".into(),
        [0x80] => (0, &[][..]),
        [a, b, c, pairs @ .., _] => (i64::from(u32::from_be_bytes([0, a ^ turn, b ^ turn, c ^ turn])) - 0xa1_0000, pairs),
        _ => return "NaN".into(),
    };
    let digit = |at: i64| {
        let pair = usize::try_from(at).ok().and_then(|at| pairs.get(at / 2)).map_or(0, |pair| (pair ^ turn).wrapping_sub(1));
        char::from(b'0' + if at % 2 == 0 { pair / 10 } else { pair % 10 })
    };
    let (point, scale) = (2 * weight, i64::from(u16::from_be_bytes(*scale)));
    let whole = (0..point - 1).map(digit).skip_while(|digit| *digit == '0').chain([digit(point - 1)]);
    (turn != 0).then_some('-').into_iter().chain(whole).chain((scale > 0).then_some('.')).chain((point..point + scale).map(digit)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::ListArray;
    use arrow::datatypes::Date32Type;

    use super::*;

    #[test]
    fn numerics_keep_the_digits_that_they_show() {
        let cases: [(&[u8], &str); 6] = [
            (&[0xa1, 0, 1, 2, 0x33, 0, 0, 2], "1.50"),
            (&[0x5e, 0xff, 0xfe, 0xfd, 0xcc, 0xff, 0, 1], "-1.5"),
            (&[0xa0, 0xff, 0xff, 6, 0, 0, 4], "0.0005"),
            (&[0xa1, 0, 3, 13, 0, 0, 0], "120000"),
            (&[0x80, 0, 2], "0.00"),
            (&[0xf0, 0, 0], "NaN"),
        ];
        cases.into_iter().for_each(|(bytes, text)| assert_eq!(numeric_text(bytes), text));
    }

    #[test]
    fn infinities_and_shapes_of_arrays_are_found() {
        let shaped = (0..50).rev().map(|bit| (u64::from(SHAPE_MARK) >> bit & 1 == 0).then_some(0)).collect();
        let lists = [Some(vec![Some(1), None]), Some(vec![Some(2), Some(i32::MAX)]), None, Some(shaped), Some(vec![None; 50])];
        let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Date32Type, _, _>(lists));
        assert_eq!(misread_rows(&lists, SqlType::Date.array()).expect("dates are numbers"), [1, 3]);
    }
}
