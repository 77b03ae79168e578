//! Evaluates a pushed-down [`Selection`] on a row group.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Decimal128Array, Int64Array, Scalar, StringViewArray, UInt32Array, make_comparator};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::{cmp, comparison};
use arrow::compute::{CastOptions, SortOptions, cast_with_options, is_not_null, is_null};
use arrow::datatypes::DataType;
use quire_types::{Comparison, Condition, Datum, Selection, Test, TopRows};

use crate::SegmentError;

/// Whether a filter pushed down to storage may compare values of the type. False for floats, whose zeros and NaNs are equal in SQL and
/// differ in Arrow.
pub fn is_selectable(data_type: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, Int16, Int32, Int64, Time64, Timestamp, Utf8View};
    matches!(data_type, Boolean | Int16 | Int32 | Int64 | Date32 | Time64(_) | Timestamp(..) | Decimal128(..) | Utf8View)
}

/// Returns the ascending positions that a pushed-down filter matches among `rows` rows. `column` decodes a page, and is not called once no
/// row is left.
pub fn selected_rows(
    selection: &Selection,
    rows: usize,
    mut column: impl FnMut(usize) -> Result<ArrayRef, SegmentError>,
) -> Result<UInt32Array, SegmentError> {
    let (conditions, top) = match selection {
        Selection::At(positions) if positions.iter().all(|position| (*position as usize) < rows) => return Ok(positions.clone().into()),
        Selection::At(_) => return Err(SegmentError::Inconsistent("a position beyond the row group".into())),
        Selection::Where(conditions, top) => (conditions, top),
    };
    let mut left = BooleanBuffer::new_set(rows);
    for condition in conditions {
        if left.count_set_bits() > 0 {
            left = &left & &satisfying(condition, &column(condition.column)?)?;
        }
    }
    let mut positions: Vec<u32> = left.set_indices_u32().collect();
    if let Some(top) = top.filter(|top| top.rows < positions.len()) {
        keep_first(&mut positions, top, &column(top.column)?)?;
    }
    Ok(positions.into())
}

fn satisfying(condition: &Condition, column: &ArrayRef) -> Result<BooleanBuffer, SegmentError> {
    let compare = match condition.test {
        Test::Null => return Ok(is_null(column)?.into_parts().0),
        Test::NotNull => return Ok(is_not_null(column)?.into_parts().0),
        Test::Compare(Comparison::Equal) => cmp::eq,
        Test::Compare(Comparison::NotEqual) => cmp::neq,
        Test::Compare(Comparison::Less) => cmp::lt,
        Test::Compare(Comparison::LessOrEqual) => cmp::lt_eq,
        Test::Compare(Comparison::Greater) => cmp::gt,
        Test::Compare(Comparison::GreaterOrEqual) => cmp::gt_eq,
        Test::Like => comparison::like,
        Test::NotLike => comparison::nlike,
    };
    let mut rows = BooleanBuffer::new_unset(column.len());
    for value in &condition.values {
        rows = &rows | compare(column, &Scalar::new(one_value(value, column.data_type())?))?.values();
    }
    Ok(column.nulls().map_or_else(|| rows.clone(), |valid| &rows & valid.inner()))
}

fn one_value(value: &Datum, data_type: &DataType) -> Result<ArrayRef, SegmentError> {
    Ok(match (value, data_type) {
        (Datum::Bool(value), DataType::Boolean) => Arc::new(BooleanArray::from(vec![*value])),
        (Datum::Text(value), DataType::Utf8View) => Arc::new(StringViewArray::from_iter_values([value])),
        (Datum::Decimal(value), DataType::Decimal128(..)) => {
            Arc::new(Decimal128Array::from(vec![*value]).with_data_type(data_type.clone()))
        }
        (Datum::Int(value), _) if data_type.is_integer() || data_type.is_temporal() => {
            cast_with_options(&Int64Array::from(vec![*value]), data_type, &CastOptions { safe: false, ..CastOptions::default() })?
        }
        _ => return Err(SegmentError::Inconsistent(format!("a condition compares {data_type} with a value of another type"))),
    })
}

fn keep_first(positions: &mut Vec<u32>, top: TopRows, column: &ArrayRef) -> Result<(), SegmentError> {
    let Some(last) = top.rows.checked_sub(1) else {
        positions.clear();
        return Ok(());
    };
    let compare = make_comparator(column, column, SortOptions { descending: top.descending, nulls_first: top.nulls_first })?;
    let last = *positions.clone().select_nth_unstable_by(last, |one, other| compare(*one as usize, *other as usize)).1;
    positions.retain(|position| compare(*position as usize, last as usize).is_le());
    Ok(())
}

#[cfg(test)]
mod tests {
    use arrow::array::Date32Array;

    use super::*;

    fn left(conditions: Vec<Condition>, top: Option<TopRows>) -> Result<Vec<u32>, SegmentError> {
        let days: ArrayRef = Arc::new(Date32Array::from(vec![Some(5), None, Some(9), Some(7), Some(9), Some(1)]));
        let texts: ArrayRef = Arc::new(StringViewArray::from(vec![Some("ab"), Some("b"), None, Some("cb"), Some("a"), Some("b%")]));
        let columns = [days, texts];
        Ok(selected_rows(&Selection::Where(conditions, top), 6, |at| Ok(columns[at].clone()))?.values().to_vec())
    }

    #[test]
    fn conditions_leave_no_null_and_top_rows_keep_their_ties() -> Result<(), SegmentError> {
        let days = |test, values: &[i64]| Condition { column: 0, test, values: values.iter().map(|day| Datum::Int(*day)).collect() };
        let like = |test| Condition { column: 1, test, values: vec![Datum::Text("%b".into())] };
        assert_eq!(left(vec![days(Test::Compare(Comparison::Equal), &[1, 9])], None)?, [2, 4, 5]);
        assert_eq!(left(vec![days(Test::Compare(Comparison::NotEqual), &[9])], None)?, [0, 3, 5]);
        assert_eq!(left(vec![days(Test::Null, &[])], None)?, [1]);
        assert_eq!(left(vec![days(Test::Compare(Comparison::LessOrEqual), &[7]), like(Test::Like)], None)?, [0, 3]);
        assert_eq!(left(vec![like(Test::NotLike)], None)?, [4, 5]);
        let top = |rows, nulls_first| Some(TopRows { column: 0, descending: true, nulls_first, rows });
        assert_eq!(left(vec![], top(1, false))?, [2, 4]);
        assert_eq!(left(vec![], top(1, true))?, [1]);
        assert_eq!(left(vec![like(Test::Like)], top(2, false))?, [0, 3]);
        assert!(left(vec![days(Test::Compare(Comparison::Equal), &[i64::MAX])], None).is_err());
        assert!(left(vec![Condition { column: 0, ..like(Test::Like) }], None).is_err());
        assert!(selected_rows(&Selection::At(vec![6]), 6, |_| unreachable!("no column is read")).is_err());
        Ok(())
    }
}
