//! `corr`, the covariances and the `regr_` aggregates.
//!
//! DataFusion 55's versions ignore DISTINCT, and its grouped `corr` subtracts sums of squares, which loses all precision if the values are
//! large compared with their differences. The versions here keep sums of deviations, as [`variance`](super::variance) does.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array, Int64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};

use super::distinct_rows;
use crate::functions::base::fold::{Fold, Rows, grouped, single};
use crate::functions::numbers::float_sums::{float_overflow, float_sum};

/// Name of the only regression aggregate that returns a `bigint`, and 0 for no rows.
const COUNT: &str = "regr_count";

/// Each regression aggregate's name, with the function that computes its result from the sums of at least one pair.
const RESULTS: [(&str, fn(&Sums) -> Option<f64>); 11] = [
    ("corr", |s| (s.xx != 0.0 && s.yy != 0.0).then(|| s.xy / (s.xx * s.yy).sqrt())),
    ("covar_pop", |s| Some(s.xy / s.pairs)),
    ("covar_samp", |s| (s.pairs > 1.0).then(|| s.xy / (s.pairs - 1.0))),
    ("regr_avgx", |s| Some(s.x / s.pairs)),
    ("regr_avgy", |s| Some(s.y / s.pairs)),
    ("regr_intercept", |s| (s.xx != 0.0).then(|| (s.y - s.x * s.xy / s.xx) / s.pairs)),
    ("regr_r2", |s| (s.xx != 0.0).then(|| if s.yy == 0.0 { 1.0 } else { s.xy * s.xy / (s.xx * s.yy) })),
    ("regr_slope", |s| (s.xx != 0.0).then(|| s.xy / s.xx)),
    ("regr_sxx", |s| Some(s.xx)),
    ("regr_sxy", |s| Some(s.xy)),
    ("regr_syy", |s| Some(s.yy)),
];

fn names() -> impl Iterator<Item = &'static str> {
    RESULTS.iter().map(|(name, _)| *name).chain([COUNT])
}

pub(crate) fn udafs() -> impl Iterator<Item = AggregateUDF> {
    let signature = || Signature::exact(vec![DataType::Float64; 2], Volatility::Immutable);
    names().map(move |name| AggregateUDF::from(Regression { name, signature: signature() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Regression {
    name: &'static str,
    signature: Signature,
}

impl AggregateUDFImpl for Regression {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.name == COUNT { DataType::Int64 } else { DataType::Float64 })
    }

    fn default_value(&self, _: &DataType) -> Result<ScalarValue> {
        Ok(if self.name == COUNT { ScalarValue::Int64(Some(0)) } else { ScalarValue::Float64(None) })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        distinct_rows::accumulator(&args, single(Pairs::of(self.name)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        distinct_rows::groups_accumulator(&args, grouped(Pairs::of(self.name)))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |name: &str| Field::new(format!("{}.{name}", args.name), DataType::Float64, true).into();
        Ok(distinct_rows::state_fields(&args).unwrap_or_else(|| ["pairs", "x", "y", "xx", "yy", "xy"].map(field).to_vec()))
    }
}

/// The state of a regression aggregate: the number of pairs, the sums of x and y, and the sums of the products of their deviations from the
/// means.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    pairs: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Sums {
    fn add(&mut self, x: f64, y: f64) -> Result<()> {
        (self.pairs, self.x, self.y) = (self.pairs + 1.0, float_sum(self.x, x)?, float_sum(self.y, y)?);
        if self.pairs > 1.0 {
            let (of_x, of_y, share) = (x * self.pairs - self.x, y * self.pairs - self.y, 1.0 / (self.pairs * (self.pairs - 1.0)));
            self.xx += of_x * of_x * share;
            self.yy += of_y * of_y * share;
            self.xy += of_x * of_y * share;
        }
        // Deviations from an infinite or NaN value are NaN.
        if !x.is_finite() {
            (self.xx, self.xy) = (f64::NAN, f64::NAN);
        }
        if !y.is_finite() {
            (self.yy, self.xy) = (f64::NAN, f64::NAN);
        }
        self.check()
    }

    fn merge(&mut self, other: Sums) -> Result<()> {
        if self.pairs == 0.0 {
            *self = other;
        } else if other.pairs > 0.0 {
            let (of_x, of_y) = (self.x / self.pairs - other.x / other.pairs, self.y / self.pairs - other.y / other.pairs);
            let (pairs, product) = (self.pairs + other.pairs, self.pairs * other.pairs);
            *self = Sums {
                pairs,
                x: float_sum(self.x, other.x)?,
                y: float_sum(self.y, other.y)?,
                xx: self.xx + other.xx + product * of_x * of_x / pairs,
                yy: self.yy + other.yy + product * of_y * of_y / pairs,
                xy: self.xy + other.xy + product * of_x * of_y / pairs,
            };
        }
        self.check()
    }

    fn check(&self) -> Result<()> {
        match self.xx.is_infinite() || self.yy.is_infinite() || self.xy.is_infinite() {
            true => Err(float_overflow()),
            false => Ok(()),
        }
    }
}

#[derive(Debug)]
struct Pairs {
    /// Computes the aggregate's result from the sums; `None` for `regr_count`, which only counts pairs.
    result: Option<fn(&Sums) -> Option<f64>>,
}

impl Pairs {
    fn of(function: &str) -> Pairs {
        Pairs { result: RESULTS.iter().find(|(name, _)| *name == function).map(|(_, result)| *result) }
    }
}

/// Returns a null mask that marks the rows in which either argument is NULL.
fn incomplete(values: &[ArrayRef]) -> Option<NullBuffer> {
    NullBuffer::union(values[0].nulls(), values[1].nulls())
}

/// Adds `step` to the number of (y, x) pairs of `regr_count`, for each row that has both values.
fn count(values: &[ArrayRef], rows: &mut Rows<Pairs>, step: f64) -> Result<()> {
    rows.each(incomplete(values).as_ref(), |sums, _| {
        sums.pairs += step;
        Ok(())
    })
}

impl Fold for Pairs {
    type State = Sums;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        if self.result.is_none() {
            return count(values, rows, 1.0);
        }
        let (y, x) = (values[0].as_primitive::<Float64Type>().values(), values[1].as_primitive::<Float64Type>().values());
        rows.each(incomplete(values).as_ref(), |sums, row| sums.add(x[row], y[row]))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let [pairs, x, y, xx, yy, xy] = std::array::from_fn(|at| partial[at].as_primitive::<Float64Type>().values());
        rows.each(partial[0].nulls(), |sums, row| {
            sums.merge(Sums { pairs: pairs[row], x: x[row], y: y[row], xx: xx[row], yy: yy[row], xy: xy[row] })
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let column = |part: fn(&Sums) -> f64| -> ArrayRef { Arc::new(Float64Array::from_iter_values(states.iter().map(part))) };
        Ok(vec![column(|s| s.pairs), column(|s| s.x), column(|s| s.y), column(|s| s.xx), column(|s| s.yy), column(|s| s.xy)])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let Some(result) = self.result else {
            return Ok(Arc::new(Int64Array::from_iter_values(states.iter().map(|sums| sums.pairs as i64))));
        };
        Ok(Arc::new(states.iter().map(|sums| result(sums).filter(|_| sums.pairs > 0.0)).collect::<Float64Array>()))
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        Ok(match self.result {
            Some(result) => ScalarValue::Float64(result(state).filter(|_| state.pairs > 0.0)),
            None => ScalarValue::Int64(Some(state.pairs as i64)),
        })
    }

    fn can_retract(&self) -> bool {
        self.result.is_none()
    }

    fn retract(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        count(values, rows, -1.0)
    }
}
