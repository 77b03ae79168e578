//! The aggregate `approx_quantile`, with a bounded state for each group.
//!
//! The estimate is that of DataFusion's t-digest. DataFusion's own aggregate rebuilds a group's digest for each batch, and one NaN or
//! infinity spoils the digest. So a group collects its values until they are worth a digest, and only counts those that are not finite.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, LargeBinaryBuilder, UInt64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::functions_aggregate::approx_percentile_cont::ApproxPercentileAccumulator;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use datafusion::physical_expr::expressions::Literal;
use parking_lot::Mutex;

use crate::functions::base::fold::{Fold, Rows, grouped, lists, single};

/// Name of the aggregate. It takes integers or floats, and a constant fraction from 0 to 1, and returns the type of the values.
pub const APPROXIMATE_QUANTILE: &str = "quire_approx_quantile";

/// The most values that a group keeps outside its digest. Adding them to the digest then takes about as long as sorting them.
const RECENT_VALUES_MAX: usize = 1024;
/// The size of a digest. With this many centroids, each stands for less than a hundredth of the values.
const CENTROIDS_MAX: usize = 400;
/// The memory of a digest. A centroid is a mean and a weight.
const DIGEST_BYTES: usize = size_of::<Digest>() + CENTROIDS_MAX * 2 * size_of::<f64>();
/// The number of floats that precede the centroids in DataFusion's state of a digest: the sum, the count, the maximum and the minimum.
const DIGEST_TOTALS: usize = 4;

pub(crate) fn udaf() -> AggregateUDF {
    AggregateUDF::from(ApproximateQuantile { signature: Signature::any(2, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ApproximateQuantile {
    signature: Signature,
}

impl AggregateUDFImpl for ApproximateQuantile {
    fn name(&self) -> &str {
        APPROXIMATE_QUANTILE
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[summary]", args.name), DataType::LargeBinary, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(QuantileFold { is_single: true, ..QuantileFold::of(&args)? }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(QuantileFold::of(&args)?))
    }
}

#[derive(Debug)]
struct QuantileFold {
    fraction: f64,
    result: DataType,
    /// Whether there is only one group, which may be a window's frame.
    is_single: bool,
}

impl QuantileFold {
    fn of(args: &AccumulatorArgs) -> Result<QuantileFold> {
        let Some(&ScalarValue::Float64(Some(fraction))) = args.exprs[1].downcast_ref::<Literal>().map(Literal::value) else {
            return Err(DataFusionError::Internal("the fraction of an approximate quantile is no literal".into()));
        };
        Ok(QuantileFold { fraction, result: args.return_field.data_type().clone(), is_single: false })
    }
}

impl Fold for QuantileFold {
    type State = Summary;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Float64)?;
        let values = values.as_primitive::<Float64Type>();
        rows.each(values.nulls(), |summary, row| summary.add(values.value(row), self.fraction))?;
        // A window asks for the result at each row. That is quick if the digest has all values.
        if self.is_single {
            rows.each(values.nulls(), |summary, _| if summary.digest.is_some() { summary.digest_recent(self.fraction) } else { Ok(()) })?;
        }
        Ok(())
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let summaries = partial[0].as_binary::<i64>();
        let mut numbers: Vec<f64> = vec![];
        rows.each(summaries.nulls(), |summary, row| {
            numbers.clear();
            numbers.extend(summaries.value(row).as_chunks::<8>().0.iter().map(|bytes| f64::from_le_bytes(*bytes)));
            summary.merge(&numbers, self.fraction)
        })
    }

    fn partial(&self, states: &[Summary]) -> Result<Vec<ArrayRef>> {
        let mut column = LargeBinaryBuilder::new();
        let mut bytes: Vec<u8> = vec![];
        for summary in states {
            bytes.clear();
            summary.write(&mut bytes)?;
            column.append_value(&bytes);
        }
        Ok(vec![Arc::new(column.finish())])
    }

    fn results(&mut self, states: &[Summary]) -> Result<ArrayRef> {
        let quantiles: Vec<Option<f64>> = states.iter().map(|summary| summary.quantile(self.fraction)).collect::<Result<_>>()?;
        let quantiles = Float64Array::from(quantiles);
        if !self.result.is_integer() {
            return Ok(cast(&quantiles, &self.result)?);
        }
        // The greatest `bigint` has been rounded up to a float beyond its type, which `as` undoes.
        let integers = quantiles.unary::<_, Int64Type>(|quantile| quantile.round_ties_even() as i64);
        Ok(cast(&integers, &self.result)?)
    }

    #[inline]
    fn heap_bytes(summary: &Summary) -> usize {
        summary.recent.capacity() * size_of::<f64>() + if summary.digest.is_some() { DIGEST_BYTES } else { 0 }
    }
}

/// What a group keeps of its values.
#[derive(Debug, Default)]
struct Summary {
    /// How many values are minus infinity, finite, infinity and NaN, which is their order.
    counts: [f64; 4],
    /// The finite values that the digest does not have.
    recent: Vec<f64>,
    digest: Option<Box<Digest>>,
}

impl Summary {
    #[inline]
    fn add(&mut self, value: f64, fraction: f64) -> Result<()> {
        let class = match value {
            f64::NEG_INFINITY => 0,
            _ if value.is_finite() => 1,
            f64::INFINITY => 2,
            _ => 3,
        };
        self.counts[class] += 1.0;
        // The sum turns a negative zero into zero. A digest with both may take its maximum for less than its minimum.
        if value.is_finite() { self.keep(value + 0.0, fraction) } else { Ok(()) }
    }

    #[inline]
    fn keep(&mut self, value: f64, fraction: f64) -> Result<()> {
        if self.recent.len() == RECENT_VALUES_MAX {
            self.digest_recent(fraction)?;
        }
        self.recent.push(value);
        Ok(())
    }

    fn digest_mut(&mut self, fraction: f64) -> &mut Digest {
        self.digest.get_or_insert_with(|| Box::new(Digest::new(fraction)))
    }

    /// Moves the recent values into the digest.
    fn digest_recent(&mut self, fraction: f64) -> Result<()> {
        if self.recent.is_empty() {
            return Ok(());
        }
        let values = floats(&self.recent);
        self.recent.clear();
        self.digest_mut(fraction).add(values)
    }

    /// Writes the partial state as floats: the counts, the number of recent values, these values, and then the digest if there is one.
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        let digest = self.digest.as_deref().map(Digest::state).transpose()?.unwrap_or_default();
        for number in self.counts.iter().chain(&[self.recent.len() as f64]).chain(&self.recent).chain(&digest) {
            out.extend_from_slice(&number.to_le_bytes());
        }
        Ok(())
    }

    /// Adds the floats that [`Summary::write`] has written of another summary.
    fn merge(&mut self, numbers: &[f64], fraction: f64) -> Result<()> {
        let (counts, rest) = numbers.split_at(self.counts.len());
        let (recent, digest) = rest[1..].split_at(rest[0] as usize);
        for (own, other) in self.counts.iter_mut().zip(counts) {
            *own += *other;
        }
        for value in recent {
            self.keep(*value, fraction)?;
        }
        if digest.is_empty() { Ok(()) } else { self.digest_mut(fraction).merge(digest) }
    }

    fn quantile(&self, fraction: f64) -> Result<Option<f64>> {
        let [below, finite, above, nans] = self.counts;
        let count = below + finite + above + nans;
        let position = fraction * count;
        Ok(Some(match position.ceil().max(1.0) {
            _ if count == 0.0 => return Ok(None),
            _ if count == finite => self.finite_quantile(fraction)?,
            rank if rank <= below => f64::NEG_INFINITY,
            rank if rank <= below + finite => self.finite_quantile(((position - below) / finite).clamp(0.0, 1.0))?,
            rank if rank <= below + finite + above => f64::INFINITY,
            _ => f64::NAN,
        }))
    }

    /// Returns a quantile of the finite values, of which there must be one.
    fn finite_quantile(&self, fraction: f64) -> Result<f64> {
        let Some(digest) = &self.digest else { return Ok(interpolate(self.recent.clone(), fraction)) };
        if self.recent.is_empty() && digest.fraction == fraction {
            return digest.quantile();
        }
        let mut whole = Digest::new(fraction);
        whole.merge(&digest.state()?)?;
        whole.add(floats(&self.recent))?;
        whole.quantile()
    }
}

/// Returns a quantile of some values. As in a t-digest, each value stands in the middle of its share of the ranks.
fn interpolate(mut values: Vec<f64>, fraction: f64) -> f64 {
    let position = (fraction * values.len() as f64 - 0.5).max(0.0);
    let (_, &mut lower, greater) = values.select_nth_unstable_by(position as usize, f64::total_cmp);
    let upper = greater.iter().copied().reduce(f64::min).unwrap_or(lower);
    let share = position.fract();
    (lower * (1.0 - share) + upper * share).clamp(lower, upper)
}

fn floats(values: &[f64]) -> ArrayRef {
    Arc::new(Float64Array::from(values.to_vec()))
}

/// A t-digest that estimates one quantile.
#[derive(Debug)]
struct Digest {
    fraction: f64,
    /// DataFusion reads an accumulator only through a mutable reference, and a fold's results have a shared one.
    accumulator: Mutex<ApproxPercentileAccumulator>,
}

impl Digest {
    fn new(fraction: f64) -> Digest {
        let accumulator = ApproxPercentileAccumulator::new_with_max_size(fraction, DataType::Float64, CENTROIDS_MAX);
        Digest { fraction, accumulator: Mutex::new(accumulator) }
    }

    fn add(&mut self, values: ArrayRef) -> Result<()> {
        self.accumulator.get_mut().update_batch(&[values])
    }

    /// Returns the floats of DataFusion's partial state. Only the digest's size, which comes first there, is left out.
    fn state(&self) -> Result<Vec<f64>> {
        let parts = self.accumulator.lock().state()?;
        let mut numbers: Vec<f64> = vec![];
        for part in &parts[1..] {
            match part {
                ScalarValue::Float64(Some(total)) => numbers.push(*total),
                ScalarValue::List(centroids) => numbers.extend_from_slice(centroids.values().as_primitive::<Float64Type>().values()),
                other => return Err(DataFusionError::Internal(format!("the state of a t-digest has a {}", other.data_type()))),
            }
        }
        Ok(numbers)
    }

    /// Adds the [`Digest::state`] of another digest.
    fn merge(&mut self, numbers: &[f64]) -> Result<()> {
        let (totals, centroids) = numbers.split_at(DIGEST_TOTALS);
        let size: ArrayRef = Arc::new(UInt64Array::from(vec![CENTROIDS_MAX as u64]));
        let mut parts = vec![size];
        parts.extend(totals.chunks(1).map(floats));
        parts.push(lists(vec![centroids.len()], floats(centroids))?);
        self.accumulator.get_mut().merge_batch(&parts)
    }

    fn quantile(&self) -> Result<f64> {
        let estimate = self.accumulator.lock().evaluate()?;
        match estimate {
            ScalarValue::Float64(Some(quantile)) => Ok(quantile),
            _ => Err(DataFusionError::Internal("a t-digest has no values".into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: usize = 100_000;

    /// Summarizes the numbers below [`COUNT`] and some more, in a scattered order. `parts` summaries are merged through their states.
    fn summarize(more: &[f64], parts: usize, fraction: f64) -> Result<Summary> {
        let values: Vec<f64> = (0..COUNT).map(|row| (row * 7919 % COUNT) as f64).chain(more.iter().copied()).collect();
        let mut whole = Summary::default();
        for chunk in values.chunks(values.len().div_ceil(parts)) {
            let mut part = Summary::default();
            for value in chunk {
                part.add(*value, fraction)?;
            }
            let mut bytes = vec![];
            part.write(&mut bytes)?;
            let numbers: Vec<f64> = bytes.as_chunks::<8>().0.iter().map(|bytes| f64::from_le_bytes(*bytes)).collect();
            whole.merge(&numbers, fraction)?;
        }
        Ok(whole)
    }

    #[test]
    fn merged_summaries_are_small_and_within_a_hundredth_of_the_ranks() -> Result<()> {
        for parts in [1, 7, 1000] {
            for fraction in [0.0, 0.01, 0.5, 0.99, 1.0] {
                let summary = summarize(&[], parts, fraction)?;
                let found = summary.quantile(fraction)?.expect("there are values") / COUNT as f64;
                assert!((found - fraction).abs() < 0.01, "{found} for {fraction} from {parts} parts");
                assert!(QuantileFold::heap_bytes(&summary) < 16 << 10);
            }
        }
        Ok(())
    }

    #[test]
    fn values_that_are_not_finite_take_their_ranks() -> Result<()> {
        let more = [f64::NEG_INFINITY, f64::INFINITY, f64::NAN].repeat(COUNT);
        let quantile = |fraction: f64| summarize(&more, 3, fraction)?.quantile(fraction);
        assert_eq!(quantile(0.2)?, Some(f64::NEG_INFINITY));
        assert!(quantile(0.375)?.is_some_and(|median| (median / COUNT as f64 - 0.5).abs() < 0.01));
        assert_eq!(quantile(0.6)?, Some(f64::INFINITY));
        assert!(quantile(0.8)?.is_some_and(f64::is_nan));
        Ok(())
    }
}
