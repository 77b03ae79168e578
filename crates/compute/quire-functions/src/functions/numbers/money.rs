//! Operators of `money`, and its sums.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::MONEY_BYTES;
use quire_values::money::{amounts, of_bytes, out_of_range, to_bytes};

use crate::functions::base::column_builders::{Row, float8s, wanted};
use crate::functions::base::fold::{Fold, Rows};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each2, form};

use Kind::{Float4, Float8, Int2, Int4, Int8, Money};

/// Returns the kernels of `+`, `-`, `*` and `/` for money.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    let amount = ResultType::Is(Money);
    vec![
        Function::udf("quire_money_add", vec![form(&[Money, Money], amount, |call| joined(call, i64::checked_add))]),
        Function::udf("quire_money_subtract", vec![form(&[Money, Money], amount, |call| joined(call, i64::checked_sub))]),
        Function::udf(
            "quire_money_multiply",
            vec![
                form(&[Money, Int8], amount, |call| {
                    collected(each2(cents(call, 0), call.int8(1), |cents, by| cents.checked_mul(by).map(Some).ok_or_else(range)))
                })
                .also_serving(&[Money, Int2])
                .also_serving(&[Money, Int4]),
                form(&[Money, Float8], amount, |call| {
                    collected(each2(cents(call, 0), call.float8(1), |cents, by| rounded(cents as f64 * by)))
                })
                .also_serving(&[Money, Float4]),
            ],
        ),
        Function::udf(
            "quire_money_divide",
            vec![
                form(&[Money, Money], ResultType::Is(Float8), |call| {
                    float8s(each2(cents(call, 0), cents(call, 1), |one, other| {
                        if other == 0 { Err(by_zero()) } else { Ok(Some(one as f64 / other as f64)) }
                    }))
                }),
                form(&[Money, Int8], amount, |call| {
                    collected(each2(cents(call, 0), call.int8(1), |cents, by| match by {
                        0 => Err(by_zero()),
                        by => cents.checked_div(by).map(Some).ok_or_else(range),
                    }))
                })
                .also_serving(&[Money, Int2])
                .also_serving(&[Money, Int4]),
                form(&[Money, Float8], amount, |call| {
                    collected(each2(
                        cents(call, 0),
                        call.float8(1),
                        |cents, by| {
                            if by == 0.0 { Err(by_zero()) } else { rounded(cents as f64 / by) }
                        },
                    ))
                })
                .also_serving(&[Money, Float4]),
            ],
        ),
    ]
}

fn range() -> SqlError {
    out_of_range().into()
}

fn by_zero() -> SqlError {
    SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")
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

/// Rounds an amount to whole cents, with ties to even. Fails if it is out of range.
fn rounded(cents: f64) -> Row<i64> {
    let cents = cents.round_ties_even();
    // The bounds are powers of two, which floats hold exactly.
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&cents);
    if fits { Ok(Some(cents as i64)) } else { Err(range()) }
}

pub(crate) const MONEY: DataType = DataType::FixedSizeBinary(MONEY_BYTES);

/// The aggregate `sum(money)`. Its partial state is the sum, or with DISTINCT the concatenation of all amounts.
#[derive(Debug)]
pub(crate) struct MoneySum {
    pub(crate) is_distinct: bool,
}

#[derive(Debug, Default)]
pub(crate) struct MoneySumState {
    sum: Option<i64>,
    /// The amounts seen so far, for `sum(DISTINCT money)`.
    seen: Option<HashSet<i64>>,
}

impl MoneySum {
    fn add(&self, added: &mut MoneySumState, cents: i64) -> Result<()> {
        if !self.is_distinct || added.seen.get_or_insert_default().insert(cents) {
            added.sum = Some(added.sum.unwrap_or(0).checked_add(cents).ok_or_else(|| sql_error(range()))?);
        }
        Ok(())
    }
}

impl Fold for MoneySum {
    type State = MoneySumState;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_fixed_size_binary();
        rows.each(values.nulls(), |added, row| self.add(added, of_bytes(values.value(row))))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let parts = partial[0].as_binary::<i64>();
        rows.each(parts.nulls(), |added, row| {
            parts.value(row).as_chunks::<8>().0.iter().try_for_each(|cents| self.add(added, i64::from_be_bytes(*cents)))
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let bytes = |added: &MoneySumState| -> Vec<u8> {
            match &added.seen {
                Some(seen) => seen.iter().copied().flat_map(i64::to_be_bytes).collect(),
                None => added.sum.into_iter().flat_map(i64::to_be_bytes).collect(),
            }
        };
        Ok(vec![Arc::new(LargeBinaryArray::from_iter_values(states.iter().map(bytes)))])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(amounts(states.iter().map(|added| added.sum)))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.seen.as_ref().map_or(0, |seen| seen.capacity() * size_of::<i64>())
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        Ok(ScalarValue::FixedSizeBinary(MONEY_BYTES, state.sum.map(|cents| to_bytes(cents).to_vec())))
    }
}
