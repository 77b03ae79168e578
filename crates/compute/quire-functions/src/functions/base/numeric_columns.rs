//! Reads the `numeric` arguments of a call, and builds a `numeric` result.

use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Decimal128Type;
use datafusion::common::Result;
use quire_error::SqlError;
use quire_kit::cancel;
use quire_values::exact::{Column, Exact as Number, ShortNumeric};

use crate::functions::base::column_builders::{Row, wanted};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::each2;

impl Call<'_> {
    /// Iterates over the arbitrary-precision numerics of the argument `i`.
    pub(crate) fn exact(&self, i: usize) -> impl Iterator<Item = Option<Number>> {
        self.arrays[i].as_binary::<i64>().iter().map(|value| value.map(Number::read))
    }

    pub(crate) fn exact_pairs(&self, of: fn(&Number, &Number) -> std::result::Result<Number, SqlError>) -> Result<ArrayRef> {
        self.exacts(each2(self.exact(0), self.exact(1), |a, b| of(&a, &b).map(Some)))
    }

    /// Applies a binary operation to two numeric arguments: `short` in 128 bits where possible, otherwise `long`.
    pub(crate) fn short_pairs(
        &self,
        short: fn(ShortNumeric, ShortNumeric) -> Option<ShortNumeric>,
        long: fn(&Number, &Number) -> Result<Number, SqlError>,
    ) -> Result<ArrayRef> {
        let (left, right) = (Numerics::of(&self.arrays[0]), Numerics::of(&self.arrays[1]));
        self.short_or_long(&|row| short(left.short(row)?, right.short(row)?), &|row| long(&left.long(row), &right.long(row)))
    }

    /// Builds a numeric column that is NULL where an argument is. A row's value comes from `short`, or from `long` if `short` returns
    /// `None`.
    pub(crate) fn short_or_long(
        &self,
        short: &dyn Fn(usize) -> Option<ShortNumeric>,
        long: &dyn Fn(usize) -> Result<Number, SqlError>,
    ) -> Result<ArrayRef> {
        let nulls = NullBuffer::union_many(self.arrays.iter().map(|array| array.nulls()));
        let mut column = Column::with_capacity(self.rows);
        for row in 0..self.rows {
            if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                column.push_null();
            } else if let Some(value) = short(row) {
                column.push_short(value);
            } else {
                cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
                self.push_within_room(&mut column, &long(row).map_err(sql_error)?)?;
            }
        }
        self.finished_numerics(column)
    }

    /// Collects rows into a column of numerics.
    pub(crate) fn exacts(&self, rows: impl Iterator<Item = Row<Number>>) -> Result<ArrayRef> {
        let mut column = Column::with_capacity(self.rows);
        for row in wanted(rows) {
            match row.map_err(sql_error)? {
                None => column.push_null(),
                Some(value) => self.push_within_room(&mut column, &value)?,
            }
        }
        self.finished_numerics(column)
    }

    fn push_within_room(&self, column: &mut Column, value: &Number) -> Result<()> {
        column.push(value).map_err(sql_error)?;
        self.room.fits(column.size()).map_err(sql_error)
    }

    fn finished_numerics(&self, column: Column) -> Result<ArrayRef> {
        self.room.take(column.size()).map_err(sql_error)?;
        Ok(column.finish())
    }
}

/// A column of numerics in either representation: Decimal128, or arbitrary-precision bytes.
pub(crate) enum Numerics<'a> {
    Decimals(&'a [i128], usize),
    Bytes(&'a LargeBinaryArray),
}

impl Numerics<'_> {
    pub(crate) fn of(array: &ArrayRef) -> Numerics<'_> {
        match array.as_primitive_opt::<Decimal128Type>() {
            Some(decimals) => Numerics::Decimals(decimals.values(), decimals.scale() as usize),
            None => Numerics::Bytes(array.as_binary()),
        }
    }

    #[inline]
    pub(crate) fn short(&self, row: usize) -> Option<ShortNumeric> {
        match *self {
            Numerics::Decimals(values, scale) => Some(ShortNumeric { unscaled: values[row], scale }),
            Numerics::Bytes(values) => ShortNumeric::read(values.value(row)),
        }
    }

    pub(crate) fn long(&self, row: usize) -> Number {
        match *self {
            Numerics::Decimals(values, scale) => Number::from(ShortNumeric { unscaled: values[row], scale }),
            Numerics::Bytes(values) => Number::read(values.value(row)),
        }
    }
}
