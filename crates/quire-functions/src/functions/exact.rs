//! Numerics with all their digits: what operators are planned as where one of the operands is one, and the forms of functions that take them.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, ScalarUDF};
use quire_kit::cancel;
use quire_types::SqlType;

use super::cast::cast_scalar;
use super::column_builders::{Row, int4s, wanted};
use super::native::{Call, sql_error};
use super::overloads::{Form, Function, Gives, Kind, each1, each2, form};
use crate::SqlError;
use crate::values::exact::{Column, Cut, Exact as Number, Short, from_numbers, key};
use crate::values::{Home, cast_to};

use Kind::{Exact, Int4, Int8};

/// What the operators are planned as.
pub(super) fn operators() -> Vec<ScalarUDF> {
    vec![
        converted(),
        Function::udf("quire_float", vec![form(&[Kind::Float8], Gives::Is(Kind::Float8), |call| Ok(call.arrays[0].clone()))]),
        Function::udf("quire_exact_add", vec![of_two(|call| call.short_pairs(Short::add, |a, b| Ok(a.add(b))))]),
        Function::udf("quire_exact_subtract", vec![of_two(|call| call.short_pairs(Short::subtract, |a, b| Ok(a.subtract(b))))]),
        Function::udf("quire_exact_multiply", vec![of_two(|call| call.short_pairs(Short::multiply, |a, b| Ok(a.multiply(b))))]),
        Function::udf("quire_exact_divide", vec![of_two(|call| call.short_pairs(Short::divide, Number::divide))]),
        Function::udf("quire_exact_modulo", vec![remainder()]),
    ]
}

/// `quire_exact(x)`: what has a cast to numeric as one.
fn converted() -> ScalarUDF {
    let convert: fn(&Call) -> Result<ArrayRef> =
        |call| cast_to(&call.arrays[0], &call.fields[0], SqlType::NUMERIC, call.home).map_err(|e| sql_error(SqlError::from(e)));
    Function::udf("quire_exact", vec![form(&[Kind::Any], Gives::Is(Exact), convert)])
}

/// Whether a type is that of these numerics.
pub fn is_exact(ty: &DataType) -> bool {
    *ty == DataType::LargeBinary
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

/// A number as such a numeric; of a constant that is another constant.
pub fn exact(expr: Expr) -> Result<Expr> {
    match &expr {
        Expr::Literal(ScalarValue::LargeBinary(_), _) => Ok(expr),
        Expr::Literal(value, _) if !value.is_null() => Ok(Expr::Literal(cast_scalar(value, SqlType::NUMERIC, &Home::unknown())?, None)),
        Expr::Literal(..) => Ok(Expr::Literal(ScalarValue::LargeBinary(None), None)),
        _ => Ok(converted().call(vec![expr])),
    }
}

/// What a sum is divided by a count to.
pub(super) fn average(call: &Call) -> Result<ArrayRef> {
    let (sums, counts) = (call.arrays[0].as_binary::<i64>(), call.int8(1));
    let short = |row| Short::read(sums.value(row))?.divide(Short::whole(counts.value(row)));
    call.short_or_long(&short, &|row| Number::read(sums.value(row)).divide(&Number::whole(counts.value(row))))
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

pub(super) fn absolute() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.absolute())))))
}

pub(super) fn sign() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.sign())))))
}

pub(super) fn ceiling() -> Form {
    of_one(|call| cut(call, Cut::Ceil))
}

pub(super) fn floor() -> Form {
    of_one(|call| cut(call, Cut::Floor))
}

pub(super) fn rounding() -> [Form; 2] {
    [of_one(|call| cut(call, Cut::Round)), form(&[Exact, Int4], Gives::Is(Exact), |call| cut(call, Cut::Round))]
}

pub(super) fn truncation() -> [Form; 2] {
    [of_one(|call| cut(call, Cut::Truncate)), form(&[Exact, Int4], Gives::Is(Exact), |call| cut(call, Cut::Truncate))]
}

pub(super) fn remainder() -> Form {
    of_two(|call| call.exact_pairs(Number::remainder))
}

pub(super) fn whole_quotient() -> Form {
    of_two(|call| call.exact_pairs(Number::divide_whole))
}

pub(super) fn common_divisor() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_divisor(b))))
}

pub(super) fn common_multiple() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_multiple(b))))
}

pub(super) fn square_root() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.square_root().map(Some))))
}

pub(super) fn exponential() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.exponential().map(Some))))
}

pub(super) fn natural_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.natural_logarithm().map(Some))))
}

pub(super) fn decimal_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.logarithm(&Number::whole(10)).map(Some))))
}

pub(super) fn logarithm() -> Form {
    of_two(|call| call.exact_pairs(|base, value| value.logarithm(base)))
}

pub(super) fn power() -> Form {
    of_two(|call| call.exact_pairs(Number::power))
}

pub(super) fn factorial() -> Form {
    form(&[Int8], Gives::Is(Exact), |call| call.exacts(each1(call.int8(0), |n| Number::factorial(n).map(Some))))
}

/// Digits after the point; none of what has no digits.
pub(super) fn scale() -> Form {
    form(&[Exact], Gives::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.scale as i32) } else { None })))
    })
}

pub(super) fn needed_scale() -> Form {
    form(&[Exact], Gives::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.needed_scale() as i32) } else { None })))
    })
}

pub(super) fn trimmed() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.trimmed())))))
}

impl Call<'_> {
    /// An argument's values.
    pub(super) fn exact(&self, i: usize) -> impl Iterator<Item = Option<Number>> {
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
        let (left, right) = (self.arrays[0].as_binary::<i64>(), self.arrays[1].as_binary::<i64>());
        let short = |row| short(Short::read(left.value(row))?, Short::read(right.value(row))?);
        self.short_or_long(&short, &|row| long(&Number::read(left.value(row)), &Number::read(right.value(row))))
    }

    /// A column of numerics that is NULL where an argument is. A row's value comes from `short`, or from `long` if `short` has none.
    fn short_or_long(&self, short: &dyn Fn(usize) -> Option<Short>, long: &dyn Fn(usize) -> Result<Number, SqlError>) -> Result<ArrayRef> {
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
    pub(super) fn exacts(&self, rows: impl Iterator<Item = Row<Number>>) -> Result<ArrayRef> {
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
