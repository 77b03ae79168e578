//! `corr`, the covariances and the `regr_` aggregates.
//!
//! DataFusion 55's ignore DISTINCT, and its `corr` of groups subtracts sums of squares, which leaves nothing of values that are large beside their
//! differences. These keep sums of deviations, as [`variance`](super::variance) does.

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::distinct_rows;
use super::native::sql_error;
use crate::SqlError;

/// The one that gives a `bigint`, and 0 of no rows.
const COUNT: &str = "regr_count";

/// What each makes of the sums of one pair or more.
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

/// Whether it is one of them: they take two numbers in double precision, the dependent one first.
pub fn is_regression(name: &str) -> bool {
    names().any(|own| own == name)
}

pub(super) fn udafs() -> impl Iterator<Item = AggregateUDF> {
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
        let result = RESULTS.iter().find(|(name, _)| *name == self.name).map(|(_, result)| *result);
        distinct_rows::accumulator(&args, Box::new(Pairs { sums: Sums::default(), result }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |name: &str| Field::new(format!("{}.{name}", args.name), DataType::Float64, true).into();
        Ok(distinct_rows::state_fields(&args).unwrap_or_else(|| ["pairs", "x", "y", "xx", "yy", "xy"].map(field).to_vec()))
    }
}

/// Of the values, and of the products of their deviations from the means.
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
        (self.pairs, self.x, self.y) = (self.pairs + 1.0, self.x + x, self.y + y);
        if self.pairs > 1.0 {
            let (of_x, of_y, share) = (x * self.pairs - self.x, y * self.pairs - self.y, 1.0 / (self.pairs * (self.pairs - 1.0)));
            self.xx += of_x * of_x * share;
            self.yy += of_y * of_y * share;
            self.xy += of_x * of_y * share;
        }
        // From what is no finite number nothing deviates by a number.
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
                x: self.x + other.x,
                y: self.y + other.y,
                xx: self.xx + other.xx + product * of_x * of_x / pairs,
                yy: self.yy + other.yy + product * of_y * of_y / pairs,
                xy: self.xy + other.xy + product * of_x * of_y / pairs,
            };
        }
        self.check()
    }

    fn check(&self) -> Result<()> {
        match self.xx.is_infinite() || self.yy.is_infinite() || self.xy.is_infinite() {
            true => Err(sql_error(SqlError::new("22003", "value out of range: overflow"))),
            false => Ok(()),
        }
    }
}

#[derive(Debug)]
struct Pairs {
    sums: Sums,
    /// `None` where they are only counted.
    result: Option<fn(&Sums) -> Option<f64>>,
}

/// The rows that have both values: `x` and `y`.
fn pairs(values: &[ArrayRef]) -> impl Iterator<Item = (f64, f64)> {
    values[1].as_primitive::<Float64Type>().iter().zip(values[0].as_primitive::<Float64Type>()).filter_map(|(x, y)| x.zip(y))
}

impl Accumulator for Pairs {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if self.result.is_none() {
            self.sums.pairs += pairs(values).count() as f64;
            return Ok(());
        }
        pairs(values).try_for_each(|(x, y)| self.sums.add(x, y))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sums.pairs -= pairs(values).count() as f64;
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.result.is_none()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(match self.result {
            Some(result) => ScalarValue::Float64(Some(&self.sums).filter(|sums| sums.pairs > 0.0).and_then(result)),
            None => ScalarValue::Int64(Some(self.sums.pairs as i64)),
        })
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let Sums { pairs, x, y, xx, yy, xy } = self.sums;
        Ok([pairs, x, y, xx, yy, xy].map(ScalarValue::from).to_vec())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        (0..states[0].len()).try_for_each(|row| {
            let [pairs, x, y, xx, yy, xy] = std::array::from_fn(|at| states[at].as_primitive::<Float64Type>().value(row));
            self.sums.merge(Sums { pairs, x, y, xx, yy, xy })
        })
    }
}
