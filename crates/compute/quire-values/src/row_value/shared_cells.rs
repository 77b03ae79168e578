//! Converts one row to one-row Arrow arrays that share a buffer, which saves two of the three allocations of each array.

use std::sync::Arc;

use arrow::array::{ArrayRef, PrimitiveArray, StringViewArray, make_view};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::{ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Int32Type, Int64Type, TimestampMicrosecondType};
use quire_error::SqlError;
use quire_types::{ColumnDef, SqlType};

use super::RowValue;

/// The most columns that share a buffer. Memory accounting counts the whole buffer for each of them.
const SHARING_COLUMNS_MAX: usize = 8;
/// The maximum length of a text that an Arrow view stores inline.
const INLINE_BYTES_MAX: usize = 12;

const _: () = assert!(cfg!(target_endian = "little"), "a narrow number is read from the first bytes of its cell");

impl RowValue {
    /// Does what [`RowValue::to_array`] does for each value of a row with these columns.
    pub fn arrays_of_row(row: &[RowValue], columns: &[ColumnDef]) -> Result<Vec<ArrayRef>, SqlError> {
        let mut arrays = Vec::with_capacity(row.len());
        for (values, columns) in row.chunks(SHARING_COLUMNS_MAX).zip(columns.chunks(SHARING_COLUMNS_MAX)) {
            let mut cells = [None; SHARING_COLUMNS_MAX];
            for (at, (value, column)) in values.iter().zip(columns).enumerate() {
                cells[at] = cell_of(value, column.ty);
            }
            let buffer = Buffer::from_vec(cells[..values.len()].iter().map(|cell| cell.unwrap_or(0)).collect::<Vec<u128>>());
            for (at, (value, column)) in values.iter().zip(columns).enumerate() {
                let shared = cells[at].and_then(|_| array_over(buffer.slice(at * size_of::<u128>()), value.is_null(), column.ty));
                arrays.push(shared.map_or_else(|| value.to_array(column.ty), Ok)?);
            }
        }
        Ok(arrays)
    }
}

/// Returns the bits by which Arrow stores a value of a frequent type; `None` if the value needs an array of its own.
fn cell_of(value: &RowValue, ty: SqlType) -> Option<u128> {
    let number: i128 = match (value, ty) {
        (RowValue::Null, _) => 0,
        (RowValue::Int(number), SqlType::Int4 | SqlType::Date) => i32::try_from(*number).ok()?.into(),
        (RowValue::Int(number), SqlType::Int8 | SqlType::Timestamp | SqlType::Timestamptz) => (*number).into(),
        (_, SqlType::Numeric { scale, .. }) => value.unscaled(scale)?,
        (RowValue::Text(text), SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar) => {
            return Some(text.as_bytes()).filter(|text| text.len() <= INLINE_BYTES_MAX).map(|text| make_view(text, 0, 0));
        }
        _ => return None,
    };
    Some(number.cast_unsigned())
}

/// Builds a one-row array over the first bytes of `cell`; `None` for a type that is never stored in a cell.
fn array_over(cell: Buffer, is_null: bool, ty: SqlType) -> Option<ArrayRef> {
    // The cell of a NULL is zero, so it is also its own validity bitmap.
    let nulls = is_null.then(|| NullBuffer::new(BooleanBuffer::new(cell.slice_with_length(0, 1), 0, 1)));
    let arrow = ty.arrow();
    let array: ArrayRef = match arrow {
        DataType::Int32 => number::<Int32Type>(cell, nulls, arrow),
        DataType::Date32 => number::<Date32Type>(cell, nulls, arrow),
        DataType::Int64 => number::<Int64Type>(cell, nulls, arrow),
        DataType::Timestamp(..) => number::<TimestampMicrosecondType>(cell, nulls, arrow),
        DataType::Decimal128(..) => number::<Decimal128Type>(cell, nulls, arrow),
        DataType::Utf8View => Arc::new(StringViewArray::new(ScalarBuffer::new(cell, 0, 1), Arc::<[Buffer]>::default(), nulls)),
        _ => return None,
    };
    Some(array)
}

fn number<T: ArrowPrimitiveType>(cell: Buffer, nulls: Option<NullBuffer>, arrow: DataType) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(ScalarBuffer::new(cell, 0, 1), nulls).with_data_type(arrow))
}

#[cfg(test)]
mod tests {
    use quire_types::ColumnId;

    use super::*;

    #[test]
    fn a_row_has_the_arrays_of_its_values() -> Result<(), SqlError> {
        let given = [
            (RowValue::Int(-7), SqlType::Int2),
            (RowValue::Int(i32::MIN.into()), SqlType::Int4),
            (RowValue::Int(i64::MIN + 1), SqlType::Int8),
            (RowValue::Int(-3), SqlType::Date),
            (RowValue::Int(1 << 50), SqlType::Timestamptz),
            (RowValue::Decimal(-15, 2), SqlType::Numeric { precision: 30, scale: 2 }),
            (RowValue::Float(0.5), SqlType::Float8),
            (RowValue::text(""), SqlType::Text),
            (RowValue::text("twelve bytes"), SqlType::Text),
            (RowValue::text("thirteen byte"), SqlType::Text),
        ];
        let both = given.into_iter().flat_map(|(value, ty)| [(value, ty), (RowValue::Null, ty)]);
        let (row, columns): (Vec<_>, Vec<_>) = both.map(|(value, ty)| (value, ColumnDef::new(ColumnId(1), "a", ty))).unzip();
        let alone = row.iter().zip(&columns).map(|(value, column)| value.to_array(column.ty)).collect::<Result<Vec<_>, _>>()?;
        assert_eq!(RowValue::arrays_of_row(&row, &columns)?, alone);
        assert!(RowValue::arrays_of_row(&[RowValue::Int(1 << 40)], &[ColumnDef::new(ColumnId(1), "a", SqlType::Int4)]).is_err());
        Ok(())
    }
}
