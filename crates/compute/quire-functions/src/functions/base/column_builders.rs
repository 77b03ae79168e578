//! Builds result columns row by row, with memory accounting and cancellation checks.
//!
//! A [`Row`] is as large as an error, some hundred bytes. It stays in registers only if the function that makes it is inlined into a loop
//! here.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryViewArray, BinaryViewBuilder, BooleanArray, GenericByteViewBuilder, ListBuilder, NullBufferBuilder, PrimitiveArray,
    StringViewBuilder,
};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, ByteViewType, DataType, Date32Type, Decimal128Type, Field, Float64Type, Int16Type, Int32Type, Int64Type,
    IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::common::Result;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;
use quire_types::SqlType;

use super::native::{Call, sql_error};
use super::result_limits::{TextBuffer, VALUE_BYTES_MAX, requested};

/// A function's result for one row: a value, NULL or an error.
pub(crate) type Row<T> = std::result::Result<Option<T>, SqlError>;

/// The size in bytes from which a value becomes a separate Arrow buffer instead of being copied.
const OWN_BLOCK_BYTES: usize = 1 << 20;
/// The size of an Arrow view, which each string or binary value takes in addition to its bytes.
const VIEW_BYTES: usize = 16;
/// How many rows are computed between cancellation checks.
const ROWS_AT_ONCE: usize = 64;

/// An iterator over row results that yields an error once the statement is cancelled.
pub(crate) struct Cancellable<I> {
    rows: I,
    count: usize,
}

pub(crate) fn wanted<T>(rows: impl Iterator<Item = Row<T>>) -> impl Iterator<Item = Row<T>> {
    Cancellable { rows, count: 0 }
}

impl<T, I: Iterator<Item = Row<T>>> Iterator for Cancellable<I> {
    type Item = Row<T>;

    #[inline]
    fn next(&mut self) -> Option<Row<T>> {
        self.count += 1;
        if self.count.is_multiple_of(ROWS_AT_ONCE) && cancel::check().is_err() {
            return Some(Err(SqlError::cancelled()));
        }
        self.rows.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.rows.size_hint()
    }
}

/// Fails if the statement is cancelled. Checks only at every [`ROWS_AT_ONCE`]th row.
#[inline]
pub(crate) fn check_cancelled(row: usize) -> Result<()> {
    if (row + 1).is_multiple_of(ROWS_AT_ONCE) && cancel::check().is_err() {
        return Err(sql_error(SqlError::cancelled()));
    }
    Ok(())
}

/// Collects row results into values, with a default for each NULL, and a null mask.
fn values_and_nulls<T: Default>(mut rows: impl Iterator<Item = Row<T>>) -> Result<(Vec<T>, Option<NullBuffer>)> {
    let count = rows.size_hint().0;
    let (mut values, mut nulls) = (Vec::with_capacity(count), NullBufferBuilder::new(count));
    // A `for` loop would copy each row into an `Option`, and a large result of the closure would be copied too.
    let ended = rows.try_for_each(
        #[inline(always)]
        |row| {
            let value = match row {
                Ok(value) => value,
                Err(error) => return Err(Box::new(sql_error(error))),
            };
            nulls.append(value.is_some());
            values.push(value.unwrap_or_default());
            check_cancelled(values.len()).map_err(Box::new)
        },
    );
    ended.map_err(|error| *error)?;
    Ok((values, nulls.finish()))
}

/// Collects a function's per-row results into an Arrow array of a primitive type.
pub(crate) fn primitives<T: ArrowPrimitiveType>(rows: impl Iterator<Item = Row<T::Native>>) -> Result<PrimitiveArray<T>> {
    let (values, nulls) = values_and_nulls(rows)?;
    Ok(PrimitiveArray::new(values.into(), nulls))
}

macro_rules! collectors {
    ($($name:ident, $item:ty, $arrow:ty;)*) => {$(
        /// Collects a function's per-row results into an Arrow array.
        pub(crate) fn $name(rows: impl Iterator<Item = Row<$item>>) -> Result<ArrayRef> {
            Ok(Arc::new(primitives::<$arrow>(rows)?))
        }
    )*};
}

collectors! {
    int2s, i16, Int16Type;
    int4s, i32, Int32Type;
    int8s, i64, Int64Type;
    dates, i32, Date32Type;
    times, i64, Time64MicrosecondType;
    timestamps, i64, TimestampMicrosecondType;
    intervals, IntervalMonthDayNano, IntervalMonthDayNanoType;
}

pub(crate) fn bools(rows: impl Iterator<Item = Row<bool>>) -> Result<ArrayRef> {
    let (values, nulls) = values_and_nulls(rows)?;
    Ok(Arc::new(BooleanArray::new(values.into(), nulls)))
}

/// Collects rows into a `double precision` array, with all NaNs normalized to one bit pattern.
pub(crate) fn float8s(rows: impl Iterator<Item = Row<f64>>) -> Result<ArrayRef> {
    let (mut values, nulls) = values_and_nulls(rows)?;
    for value in &mut values {
        if value.is_nan() {
            *value = f64::NAN;
        }
    }
    Ok(Arc::new(PrimitiveArray::<Float64Type>::new(values.into(), nulls)))
}

pub(crate) fn timestamptzs(rows: impl Iterator<Item = Row<i64>>) -> Result<ArrayRef> {
    Ok(Arc::new(primitives::<TimestampMicrosecondType>(rows)?.with_data_type(SqlType::Timestamptz.arrow())))
}

/// Collects unscaled decimals into an array of the call's result type. Fails if a value has more than 38 digits.
pub(crate) fn numerics(call: &Call, rows: impl Iterator<Item = Row<i128>>) -> Result<ArrayRef> {
    const BEYOND: u128 = 10u128.pow(38);
    let values = primitives::<Decimal128Type>(rows)?;
    if values.values().iter().any(|v| v.unsigned_abs() >= BEYOND) {
        return Err(sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")));
    }
    Ok(Arc::new(values.with_data_type(call.returns.data_type().clone())))
}

impl Call<'_> {
    /// Iterates over the call's row indexes, and yields an error once the statement is cancelled.
    pub(crate) fn each_row(&self) -> impl Iterator<Item = Result<usize>> + use<> {
        wanted((0..self.rows).map(|row| Ok(Some(row)))).filter_map(|row| row.map_err(sql_error).transpose())
    }

    /// Returns a null mask of the rows in which any argument is NULL.
    fn nulls(&self) -> Option<NullBuffer> {
        self.arrays.iter().fold(None, |nulls: Option<NullBuffer>, array| NullBuffer::union(nulls.as_ref(), array.nulls()))
    }

    /// Computes each row of a strict function by calling `value` with its index. A row is NULL if any of its arguments is.
    pub(crate) fn strict<T>(&self, mut value: impl FnMut(usize) -> Row<T>) -> impl Iterator<Item = Row<T>> {
        let nulls = self.nulls();
        (0..self.rows).map(move |row| match &nulls {
            Some(nulls) if nulls.is_null(row) => Ok(None),
            _ => value(row),
        })
    }

    /// Collects rows into a column of texts.
    pub(crate) fn texts<'t, T: Into<Cow<'t, str>>>(&self, rows: impl Iterator<Item = Row<T>>) -> Result<ArrayRef> {
        let mut column = StringViewBuilder::with_capacity(self.rows);
        for (number, row) in rows.enumerate() {
            match row {
                Ok(None) => column.append_null(),
                Ok(Some(text)) => self.append_text(&mut column, text.into())?,
                Err(error) => return Err(sql_error(error)),
            }
            check_cancelled(number)?;
        }
        Ok(Arc::new(column.finish()))
    }

    /// Builds the text column of a strict function whose `write` puts each row into an empty buffer. The rows share that buffer, so a row
    /// allocates nothing.
    pub(crate) fn written(&self, write: &mut dyn FnMut(usize, &mut TextBuffer) -> std::result::Result<(), SqlError>) -> Result<ArrayRef> {
        let mut column = StringViewBuilder::with_capacity(self.rows);
        let (nulls, mut out) = (self.nulls(), TextBuffer::within(self.room));
        for row in 0..self.rows {
            check_cancelled(row)?;
            if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                column.append_null();
                continue;
            }
            out.text().clear();
            write(row, &mut out).map_err(sql_error)?;
            let text = out.text();
            let text: Cow<'_, str> =
                if text.len() >= OWN_BLOCK_BYTES { Cow::Owned(std::mem::take(text)) } else { Cow::Borrowed(text.as_str()) };
            self.append_text(&mut column, text)?;
        }
        Ok(Arc::new(column.finish()))
    }

    fn append_text(&self, column: &mut StringViewBuilder, text: Cow<'_, str>) -> Result<()> {
        match text {
            Cow::Owned(text) if text.len() >= OWN_BLOCK_BYTES => self.append_block(column, text.into_bytes()),
            text => {
                let text: &str = &text;
                self.room.take(text.len() + VIEW_BYTES).map_err(sql_error)?;
                column.append_value(text);
                Ok(())
            }
        }
    }

    /// Collects rows into a column of bytes.
    pub(crate) fn blobs(&self, rows: impl Iterator<Item = Row<Vec<u8>>>) -> Result<ArrayRef> {
        let mut column = BinaryViewBuilder::with_capacity(self.rows);
        for row in wanted(rows) {
            match row.map_err(sql_error)? {
                None => column.append_null(),
                Some(bytes) if bytes.len() >= OWN_BLOCK_BYTES => self.append_block(&mut column, bytes)?,
                Some(bytes) => {
                    self.room.take(bytes.len() + VIEW_BYTES).map_err(sql_error)?;
                    column.append_value(bytes);
                }
            }
        }
        let column: BinaryViewArray = column.finish();
        Ok(Arc::new(column))
    }

    fn append_block<T: ByteViewType + ?Sized>(&self, column: &mut GenericByteViewBuilder<T>, bytes: Vec<u8>) -> Result<()> {
        let length = requested(Some(bytes.len())).map_err(sql_error)?;
        self.room.take(length).map_err(sql_error)?;
        let block = column.append_block(Buffer::from_vec(bytes));
        Ok(column.try_append_view(block, 0, length as u32)?)
    }

    /// Collects rows into a column of text arrays.
    pub(crate) fn text_lists(&self, rows: impl Iterator<Item = Row<Vec<Option<String>>>>) -> Result<ArrayRef> {
        let field = Arc::new(Field::new("item", DataType::Utf8View, true));
        let mut lists = ListBuilder::new(StringViewBuilder::new()).with_field(field);
        for row in wanted(rows) {
            match row.map_err(sql_error)? {
                Some(items) => {
                    let bytes = items.iter().flatten().map(String::len).sum::<usize>() + VIEW_BYTES * items.len();
                    self.room.take(bytes).map_err(sql_error)?;
                    lists.append_value(items);
                }
                None => lists.append_null(),
            }
        }
        Ok(Arc::new(lists.finish()))
    }
}

const _: () = assert!(VALUE_BYTES_MAX < u32::MAX as usize, "a view says a value's length in 32 bits");
