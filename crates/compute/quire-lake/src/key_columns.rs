//! Finds the integer columns by which a foreign table is sorted, and those that are unique or have no NULL.
//!
//! Files declare no keys, and few declare an order. But many are written in the order of their key, and then groups need no hash table.
//! A column is examined once all its pages are in memory, so the result is proven and costs no read.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{ArrowNativeType, DataType, Date32Type, Int8Type, Int16Type, Int32Type, Int64Type};
use quire_cache::PageCache;
use quire_types::{ColumnDef, SegmentMeta, SqlType};

/// The first and the last value of each slice of a file's column whose slices all ascend.
pub(crate) type SliceBounds = Vec<(i64, i64)>;

/// What a column's pages have shown.
#[derive(Debug, PartialEq)]
pub(crate) enum Order {
    /// A page is not in memory.
    Unknown,
    /// The column has a NULL, or is not of a type that is examined.
    None,
    /// The column has no NULL, but does not ascend.
    Unsorted,
    /// Each slice ascends, and no two overlap beyond their ends.
    Ascending {
        /// The bounds for each file.
        bounds: Vec<SliceBounds>,
        is_unique: bool,
    },
}

/// Returns the first and the last value, and whether all values differ, if the values ascend.
fn ascent<T: ArrowNativeType + Into<i64> + Ord>(values: &[T]) -> Option<(i64, i64, bool)> {
    let is_strict = values.is_sorted_by(|one, next| one < next);
    (is_strict || values.is_sorted()).then_some(((*values.first()?).into(), (*values.last()?).into(), is_strict))
}

fn ascent_of_page(page: &ArrayRef) -> Option<(i64, i64, bool)> {
    match page.data_type() {
        DataType::Int8 => ascent(page.as_primitive::<Int8Type>().values()),
        DataType::Int16 => ascent(page.as_primitive::<Int16Type>().values()),
        DataType::Int32 => ascent(page.as_primitive::<Int32Type>().values()),
        DataType::Int64 => ascent(page.as_primitive::<Int64Type>().values()),
        DataType::Date32 => ascent(page.as_primitive::<Date32Type>().values()),
        _ => None,
    }
}

/// Examines a column of a table's files.
pub(crate) fn order_of(column: &ColumnDef, segments: &[&SegmentMeta], cache: &PageCache) -> Order {
    if !matches!(column.ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Date) {
        return Order::None;
    }
    let page_ids = |segment: &SegmentMeta| -> Vec<_> {
        (0..segment.row_groups.len()).filter_map(|slice| Some(segment.page_read(slice, column.id)?.page)).collect()
    };
    if !segments.iter().all(|segment| page_ids(segment).iter().all(|page| cache.is_resident(page))) {
        return Order::Unknown;
    }
    let pages = |segment: &&SegmentMeta| page_ids(segment).iter().map(|page| cache.decoded_if_resident(page)).collect::<Option<Vec<_>>>();
    segments.iter().map(pages).collect::<Option<Vec<_>>>().map_or(Order::Unknown, |files| order_of_pages(&files))
}

fn order_of_pages(files: &[Vec<ArrayRef>]) -> Order {
    if files.iter().flatten().any(|page| page.null_count() > 0) {
        return Order::None;
    }
    let mut bounds = vec![];
    let mut is_unique = true;
    for pages in files {
        let mut of_file = vec![];
        for page in pages {
            let Some((first, last, is_strict)) = ascent_of_page(page) else { return Order::Unsorted };
            is_unique &= is_strict;
            of_file.push((first, last));
        }
        bounds.push(of_file);
    }
    let mut all = bounds.concat();
    all.sort_unstable();
    // A column with one value in each slice, such as a partition's key, orders nothing.
    if all.iter().all(|(first, last)| first == last) || !all.is_sorted_by(|one, next| one.1 <= next.0) {
        return Order::Unsorted;
    }
    Order::Ascending { is_unique: is_unique && all.is_sorted_by(|one, next| one.1 < next.0), bounds }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int64Array;
    use quire_segment::pack;

    use super::*;

    /// Returns whether the pages of one file are unique, if they ascend.
    fn is_unique(pages: &[&[Option<i64>]]) -> Option<bool> {
        let pages = pages.iter().map(|values| pack(Arc::new(Int64Array::from(values.to_vec())))).collect();
        if let Order::Ascending { is_unique, .. } = order_of_pages(&[pages]) { Some(is_unique) } else { None }
    }

    #[test]
    fn a_key_ascends_in_each_slice_and_is_in_only_one() {
        assert_eq!(is_unique(&[&[Some(5), Some(900)], &[Some(-1), Some(4)]]), Some(true));
        assert_eq!(is_unique(&[&[Some(1), Some(2)], &[Some(2), Some(3)]]), Some(false));
        assert_eq!(is_unique(&[&[Some(1), Some(1), Some(2)]]), Some(false));
        assert_eq!(is_unique(&[&[Some(1), Some(3)], &[Some(2), Some(4)]]), None);
        assert_eq!(is_unique(&[&[Some(2), Some(1)]]), None);
        assert_eq!(order_of_pages(&[vec![Arc::new(Int64Array::from(vec![None, Some(1), Some(2)]))]]), Order::None);
        assert_eq!(is_unique(&[&[Some(1), Some(1)], &[Some(2), Some(2)]]), None);
    }
}
