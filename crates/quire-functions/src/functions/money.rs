//! Operators of `money`, and its sums.

use std::collections::HashSet;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, ScalarUDF};
use quire_types::MONEY_BYTES;

use super::column_builders::{Row, float8s, wanted};
use super::native::{Call, sql_error};
use super::overloads::{Function, Gives, Kind, each2, form};
use crate::SqlError;
use crate::values::money::{amounts, of_bytes, out_of_range, to_bytes};

use Kind::{Float8, Int8, Money};

/// What `+`, `-`, `*` and `/` are planned as.
pub(super) fn operators() -> Vec<ScalarUDF> {
    let amount = Gives::Is(Money);
    vec![
        Function::udf("quire_money_add", vec![form(&[Money, Money], amount, |call| joined(call, i64::checked_add))]),
        Function::udf("quire_money_subtract", vec![form(&[Money, Money], amount, |call| joined(call, i64::checked_sub))]),
        Function::udf(
            "quire_money_multiply",
            vec![
                form(&[Money, Int8], amount, |call| {
                    collected(each2(cents(call, 0), call.int8(1), |cents, by| cents.checked_mul(by).map(Some).ok_or_else(range)))
                }),
                form(&[Money, Float8], amount, |call| {
                    collected(each2(cents(call, 0), call.float8(1), |cents, by| rounded(cents as f64 * by)))
                }),
            ],
        ),
        Function::udf(
            "quire_money_divide",
            vec![
                form(&[Money, Money], Gives::Is(Float8), |call| {
                    float8s(each2(cents(call, 0), cents(call, 1), |one, other| {
                        if other == 0 { Err(by_zero()) } else { Ok(Some(one as f64 / other as f64)) }
                    }))
                }),
                form(&[Money, Int8], amount, |call| {
                    collected(each2(cents(call, 0), call.int8(1), |cents, by| match by {
                        0 => Err(by_zero()),
                        by => cents.checked_div(by).map(Some).ok_or_else(range),
                    }))
                }),
                form(&[Money, Float8], amount, |call| {
                    collected(each2(
                        cents(call, 0),
                        call.float8(1),
                        |cents, by| {
                            if by == 0.0 { Err(by_zero()) } else { rounded(cents as f64 / by) }
                        },
                    ))
                }),
            ],
        ),
    ]
}

fn range() -> SqlError {
    out_of_range().into()
}

fn by_zero() -> SqlError {
    SqlError::new("22012", "division by zero")
}

fn cents<'a>(call: &'a Call, argument: usize) -> impl Iterator<Item = Option<i64>> + 'a {
    call.arrays[argument].as_fixed_size_binary().iter().map(|bytes| bytes.map(of_bytes))
}

fn collected(rows: impl Iterator<Item = Row<i64>>) -> Result<ArrayRef> {
    let cents = wanted(rows).collect::<std::result::Result<Vec<_>, _>>().map_err(sql_error)?;
    Ok(amounts(cents.into_iter()))
}

fn joined(call: &Call, by: fn(i64, i64) -> Option<i64>) -> Result<ArrayRef> {
    collected(each2(cents(call, 0), cents(call, 1), |one, other| by(one, other).map(Some).ok_or_else(range)))
}

/// To whole cents, of halves to even ones.
fn rounded(cents: f64) -> Row<i64> {
    let cents = cents.round_ties_even();
    // The bounds are powers of two, which floats hold exactly.
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&cents);
    if fits { Ok(Some(cents as i64)) } else { Err(range()) }
}

pub(super) const MONEY: DataType = DataType::FixedSizeBinary(MONEY_BYTES);

/// `sum(money)`, which has seen these amounts if each counts once.
#[derive(Debug)]
pub(super) struct Total {
    sum: Option<i64>,
    seen: Option<HashSet<i64>>,
}

impl Total {
    pub(super) fn new(is_distinct: bool) -> Total {
        Total { sum: None, seen: is_distinct.then(HashSet::new) }
    }

    fn add(&mut self, cents: i64) -> Result<()> {
        if self.seen.as_mut().is_none_or(|seen| seen.insert(cents)) {
            let sum = self.sum.unwrap_or(0).checked_add(cents).ok_or_else(|| sql_error(range()))?;
            self.sum = Some(sum);
        }
        Ok(())
    }
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values[0].as_fixed_size_binary().iter().flatten().try_for_each(|bytes| self.add(of_bytes(bytes)))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::FixedSizeBinary(MONEY_BYTES, self.sum.map(|cents| to_bytes(cents).to_vec())))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.seen.as_ref().map_or(0, |seen| seen.capacity() * size_of::<i64>())
    }

    /// The sum, or all amounts that were seen, one after the other.
    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let amounts: Vec<i64> = match &self.seen {
            Some(seen) => seen.iter().copied().collect(),
            None => self.sum.into_iter().collect(),
        };
        Ok(vec![ScalarValue::LargeBinary(Some(amounts.into_iter().flat_map(i64::to_be_bytes).collect()))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let amounts = states[0].as_binary::<i64>().iter().flatten().flat_map(|bytes| bytes.as_chunks::<8>().0);
        amounts.copied().map(i64::from_be_bytes).try_for_each(|cents| self.add(cents))
    }
}
