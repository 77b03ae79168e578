//! A builder for a column of numerics. It writes each value straight into the column's buffer.

use std::sync::Arc;

use arrow::array::{ArrayRef, LargeBinaryArray, NullBufferBuilder};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::datatypes::DataType;

use super::{Decimal, Exact, ShortNumeric, Sum, ValueError, canonical};

/// The initial buffer capacity for each row of a numeric column, which fits a quotient of twenty digits.
const VALUE_BYTES: usize = 16;

pub struct Column {
    bytes: Vec<u8>,
    offsets: Vec<i64>,
    nulls: NullBufferBuilder,
}

impl Column {
    pub fn with_capacity(rows: usize) -> Column {
        let mut offsets = Vec::with_capacity(rows + 1);
        offsets.push(0);
        Column { bytes: Vec::with_capacity(rows * VALUE_BYTES), offsets, nulls: NullBufferBuilder::new(rows) }
    }

    #[inline]
    fn end_row(&mut self, is_valid: bool) {
        self.offsets.push(self.bytes.len() as i64);
        self.nulls.append(is_valid);
    }

    #[inline]
    pub fn push_null(&mut self) {
        self.end_row(false);
    }

    #[inline]
    pub fn push_short(&mut self, value: ShortNumeric) {
        value.write(&mut self.bytes);
        self.end_row(true);
    }

    /// Appends a stored numeric in its [canonical] form, with the smallest possible scale.
    #[inline]
    pub fn push_canonical(&mut self, value: &[u8]) {
        canonical(value, &mut self.bytes);
        self.end_row(true);
    }

    pub(super) fn push_decimal(&mut self, value: &Decimal) -> Result<(), ValueError> {
        value.write(&mut self.bytes)?;
        self.end_row(true);
        Ok(())
    }

    /// Appends a numeric to the column. Fails with 22003 if it has too many digits.
    pub fn push(&mut self, value: &Exact) -> Result<(), ValueError> {
        value.write(&mut self.bytes)?;
        self.end_row(true);
        Ok(())
    }

    pub fn push_sum(&mut self, sum: &Sum) -> Result<(), ValueError> {
        let Some(short) = sum.short() else { return self.push(&sum.exact()) };
        self.push_short(short);
        Ok(())
    }

    /// Returns the bytes that the appended rows use.
    pub fn size(&self) -> usize {
        self.bytes.len() + size_of_val(self.offsets.as_slice())
    }

    pub fn finish(mut self) -> ArrayRef {
        Arc::new(LargeBinaryArray::new(OffsetBuffer::new(self.offsets.into()), Buffer::from_vec(self.bytes), self.nulls.finish()))
    }
}

/// Whether an Arrow type is the one that holds arbitrary-precision numerics.
#[inline]
pub fn is_exact(ty: &DataType) -> bool {
    *ty == DataType::LargeBinary
}
