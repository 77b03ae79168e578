//! Numerics with all their digits: what operators are planned as where one of the operands is one, and the forms of functions that take them.

use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Decimal128Type;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::SqlError;
use quire_kit::cancel;
use quire_values::exact::{Column, Cut, Exact as Number, Short, from_numbers, key};

use crate::functions::base::column_builders::{Row, int4s, wanted};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Form, Function, Gives, Kind, each1, each2, form};

use Kind::{Exact, Int4, Int8};

/// What the operators are planned as.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        operator("quire_exact_add", |call| call.short_pairs(Short::add, |a, b| Ok(a.add(b)))),
        operator("quire_exact_subtract", |call| call.short_pairs(Short::subtract, |a, b| Ok(a.subtract(b)))),
        operator("quire_exact_multiply", |call| call.short_pairs(Short::multiply, |a, b| Ok(a.multiply(b)))),
        operator("quire_exact_divide", |call| call.short_pairs(Short::divide, Number::divide)),
        operator("quire_exact_modulo", |call| call.short_pairs(Short::remainder, Number::remainder)),
        // An average cannot fail as a quotient can: the sum of no values is NULL.
        operator("quire_average", |call| call.short_pairs(Short::divide, Number::divide)),
    ]
}

/// What equal values have in common, however many digits they show. It sorts as the numbers do.
pub fn exact_key(value: &[u8]) -> &[u8] {
    key(value)
}

/// The first and the last of all bytes that stand for a number equal to this one.
pub fn equal_to(value: &[u8]) -> [Vec<u8>; 2] {
    [[0, 0], [0xFF, 0xFF]].map(|digits| [key(value), &digits].concat())
}

/// A column of numbers as one of such numerics; `None` when they are no numbers, or have no room.
pub fn exact_array(array: &ArrayRef) -> Option<ArrayRef> {
    from_numbers(array, None)?.ok()
}

/// The first argument with as many digits after the point as the second says, or with none.
fn cut(call: &Call, how: Cut) -> Result<ArrayRef> {
    let (values, scales) = (call.arrays[0].as_binary::<i64>(), (call.arrays.len() > 1).then(|| call.int4(1)));
    let scale = |row: usize| scales.map_or(0, |scales| i64::from(scales.value(row)));
    let short = |row| Short::read(values.value(row))?.cut(scale(row), how);
    call.short_or_long(&short, &|row| Ok(Number::read(values.value(row)).cut(scale(row), how)))
}

fn of_one(run: fn(&Call) -> Result<ArrayRef>) -> Form {
    form(&[Exact], Gives::Is(Exact), run)
}

fn of_two(run: fn(&Call) -> Result<ArrayRef>) -> Form {
    form(&[Exact, Exact], Gives::Is(Exact), run)
}

pub(crate) fn absolute() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.absolute())))))
}

pub(crate) fn sign() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.sign())))))
}

pub(crate) fn ceiling() -> Form {
    of_one(|call| cut(call, Cut::Ceil))
}

pub(crate) fn floor() -> Form {
    of_one(|call| cut(call, Cut::Floor))
}

pub(crate) fn rounding() -> [Form; 2] {
    [of_one(|call| cut(call, Cut::Round)), form(&[Exact, Int4], Gives::Is(Exact), |call| cut(call, Cut::Round))]
}

pub(crate) fn truncation() -> [Form; 2] {
    [of_one(|call| cut(call, Cut::Truncate)), form(&[Exact, Int4], Gives::Is(Exact), |call| cut(call, Cut::Truncate))]
}

pub(crate) fn remainder() -> Form {
    of_two(|call| call.exact_pairs(Number::remainder))
}

pub(crate) fn whole_quotient() -> Form {
    of_two(|call| call.exact_pairs(Number::divide_whole))
}

pub(crate) fn common_divisor() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_divisor(b))))
}

pub(crate) fn common_multiple() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_multiple(b))))
}

pub(crate) fn square_root() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.square_root().map(Some))))
}

pub(crate) fn exponential() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.exponential().map(Some))))
}

pub(crate) fn natural_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.natural_logarithm().map(Some))))
}

pub(crate) fn decimal_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.logarithm(&Number::whole(10)).map(Some))))
}

pub(crate) fn logarithm() -> Form {
    of_two(|call| call.exact_pairs(|base, value| value.logarithm(base)))
}

pub(crate) fn power() -> Form {
    of_two(|call| call.exact_pairs(Number::power))
}

pub(crate) fn factorial() -> Form {
    form(&[Int8], Gives::Is(Exact), |call| call.exacts(each1(call.int8(0), |n| Number::factorial(n).map(Some))))
}

/// Digits after the point; none of what has no digits.
pub(crate) fn scale() -> Form {
    form(&[Exact], Gives::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.scale as i32) } else { None })))
    })
}

pub(crate) fn needed_scale() -> Form {
    form(&[Exact], Gives::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.needed_scale() as i32) } else { None })))
    })
}

pub(crate) fn trimmed() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.trimmed())))))
}

impl Call<'_> {
    /// An argument's values.
    pub(crate) fn exact(&self, i: usize) -> impl Iterator<Item = Option<Number>> {
        self.arrays[i].as_binary::<i64>().iter().map(|value| value.map(Number::read))
    }

    fn exact_pairs(&self, of: fn(&Number, &Number) -> std::result::Result<Number, SqlError>) -> Result<ArrayRef> {
        self.exacts(each2(self.exact(0), self.exact(1), |a, b| of(&a, &b).map(Some)))
    }

    /// An operation on two numerics, which `short` does in 128 bits.
    fn short_pairs(
        &self,
        short: fn(Short, Short) -> Option<Short>,
        long: fn(&Number, &Number) -> Result<Number, SqlError>,
    ) -> Result<ArrayRef> {
        let (left, right) = (Numerics::of(&self.arrays[0]), Numerics::of(&self.arrays[1]));
        self.short_or_long(&|row| short(left.short(row)?, right.short(row)?), &|row| long(&left.long(row), &right.long(row)))
    }

    /// A column of numerics that is NULL where an argument is. A row's value comes from `short`, or from `long` if `short` has none.
    pub(super) fn short_or_long(
        &self,
        short: &dyn Fn(usize) -> Option<Short>,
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

/// An operator that reads each operand in the representation that it has.
fn operator(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
    const OPERANDS: [&[Kind]; 4] = [&[Kind::Numeric, Kind::Numeric], &[Exact, Kind::Numeric], &[Kind::Numeric, Exact], &[Exact, Exact]];
    Function::udf(name, OPERANDS.map(|operands| form(operands, Gives::Is(Exact), run)).into())
}

/// A column of numerics in either representation.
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
    pub(crate) fn short(&self, row: usize) -> Option<Short> {
        match *self {
            Numerics::Decimals(values, scale) => Some(Short { unscaled: values[row], scale }),
            Numerics::Bytes(values) => Short::read(values.value(row)),
        }
    }

    pub(crate) fn long(&self, row: usize) -> Number {
        match *self {
            Numerics::Decimals(values, scale) => Number::from(Short { unscaled: values[row], scale }),
            Numerics::Bytes(values) => Number::read(values.value(row)),
        }
    }
}
