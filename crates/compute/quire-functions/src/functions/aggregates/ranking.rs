//! Which of a group's values a percentile, `mode` or `median` needs.
//!
//! These aggregates gather all values of a group. If they do not fit in memory, the aggregation sorts them on disk, and passes on only
//! those that a [`Picker`] keeps. `mode` and `median` have the same result over these. A percentile also gets the group's count, and
//! finds the ranks of the kept values by [`needed_ranks`].

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, RecordBatch, UInt64Array, make_comparator};
use arrow::compute::{SortOptions, cast, take};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::utils::collect_columns;
use quire_types::compact;

use super::array_agg::RANKED_VALUES;
use crate::functions::base::array_arguments::{arrays_of, item_of};
use crate::functions::comparison::canonical::as_compared;

/// Returns the zero-based position of `percentile_cont` among `count` values. It may lie between two ranks.
pub(super) fn continuous_position(fraction: f64, count: usize) -> f64 {
    fraction * (count - 1) as f64
}

/// Returns the zero-based rank of `percentile_disc`: the first value whose place among all is at or past the fraction.
pub(super) fn discrete_rank(fraction: f64, count: usize) -> usize {
    ((fraction * count as f64).ceil() as usize).clamp(1, count) - 1
}

/// Returns, in ascending order, the ranks that either percentile reads among `count` values, of which there must be one. The first rank is
/// always among them, because a group without values has another result.
pub(super) fn needed_ranks(fractions: &Float64Array, count: usize) -> Vec<usize> {
    let mut ranks = vec![0];
    for fraction in fractions.iter().flatten().filter(|fraction| (0.0..=1.0).contains(fraction)) {
        let position = continuous_position(fraction, count);
        ranks.extend([position.floor() as usize, position.ceil() as usize, discrete_rank(fraction, count)]);
    }
    ranks.sort_unstable();
    ranks.dedup();
    ranks
}

/// What an aggregate call needs of its values, which are the items of its only state.
pub struct Ranking {
    pub is_descending: bool,
    statistic: Statistic,
}

enum Statistic {
    Percentiles(Float64Array),
    Median,
    Mode,
}

impl Ranking {
    /// Whether a call needs only some of its values, and its further arguments are constants that say which.
    pub fn applies_to(function: &AggregateFunctionExpr) -> bool {
        [RANKED_VALUES, "median"].contains(&function.fun().name())
            && !function.is_distinct()
            && function.order_bys().is_empty()
            && !function.field().data_type().is_null()
            && function.expressions().iter().skip(1).all(|constant| collect_columns(constant).is_empty())
    }

    /// Evaluates the constants of a call to which a ranking [applies](Self::applies_to).
    pub fn of(function: &AggregateFunctionExpr) -> Result<Ranking> {
        let one_row = RecordBatch::try_from_iter([("", ScalarValue::Null.to_array()?)])?;
        let mut constants = vec![];
        for constant in function.expressions().iter().skip(1) {
            constants.push(constant.evaluate(&one_row)?.into_array(1)?);
        }
        let statistic = match constants.as_slice() {
            [] => Statistic::Median,
            [_] => Statistic::Mode,
            [_, fractions, ..] => Statistic::Percentiles(fractions_of(fractions)?),
        };
        Ok(Ranking { is_descending: constants.first().is_some_and(|flag| flag.as_boolean().value(0)), statistic })
    }

    /// Creates the picker for a group that has `count` values other than NULL, at least one.
    pub fn picker(&self, count: usize) -> Picker {
        let ranks = match &self.statistic {
            Statistic::Percentiles(fractions) => Some(needed_ranks(fractions, count)),
            Statistic::Median => Some(Vec::from_iter((count - 1) / 2..=count / 2)),
            Statistic::Mode => None,
        };
        Picker { ranks, seen: 0, last: None, run: 0, longest_run: 0, kept: vec![] }
    }
}

/// Returns the fractions in a column of one row, which has a fraction or an array of them.
fn fractions_of(row: &ArrayRef) -> Result<Float64Array> {
    let fractions = if item_of(row.data_type()).is_none() {
        row.clone()
    } else {
        let lists = arrays_of(row)?.lists;
        if lists.is_valid(0) { lists.value(0) } else { lists.values().slice(0, 0) }
    };
    Ok(cast(&fractions, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
}

/// Reads a group's values in the order of their [`Ranking`], and keeps those that are needed.
pub struct Picker {
    /// The ranks of the needed values, or `None` if the most frequent value is needed.
    ranks: Option<Vec<usize>>,
    seen: usize,
    /// The latest value as it is compared. It ends a run of `run` equal values.
    last: Option<ArrayRef>,
    run: usize,
    longest_run: usize,
    kept: Vec<ArrayRef>,
}

impl Picker {
    /// Reads the next values. None may be NULL.
    pub fn push(&mut self, sorted: &ArrayRef) -> Result<()> {
        if sorted.is_empty() {
            return Ok(());
        }
        let first = self.seen;
        self.seen += sorted.len();
        let Some(ranks) = &self.ranks else { return self.count_runs(sorted) };
        let within = &ranks[ranks.partition_point(|rank| *rank < first)..ranks.partition_point(|rank| *rank < self.seen)];
        if !within.is_empty() {
            self.kept.push(copied(sorted, within.iter().map(|rank| (rank - first) as u64).collect())?);
        }
        Ok(())
    }

    /// Whether no further value can be needed.
    pub fn is_complete(&self) -> bool {
        self.ranks.as_ref().and_then(|ranks| ranks.last()).is_some_and(|last| *last < self.seen)
    }

    /// Returns the kept values, in parts.
    pub fn into_kept(self) -> Vec<ArrayRef> {
        self.kept
    }

    /// Keeps the last value of the first longest run.
    fn count_runs(&mut self, sorted: &ArrayRef) -> Result<()> {
        let values = as_compared(sorted)?;
        let compare = make_comparator(&values, &values, SortOptions::default())?;
        let continues = match &self.last {
            Some(last) => make_comparator(last, &values, SortOptions::default())?(0, 0).is_eq(),
            None => false,
        };
        let mut best = None;
        for row in 0..values.len() {
            let is_same = if row == 0 { continues } else { compare(row - 1, row).is_eq() };
            self.run = if is_same { self.run + 1 } else { 1 };
            if self.run > self.longest_run {
                self.longest_run = self.run;
                best = Some(row as u64);
            }
        }
        if let Some(row) = best {
            self.kept = vec![copied(sorted, vec![row])?];
        }
        self.last = Some(values.slice(values.len() - 1, 1));
        Ok(())
    }
}

/// Copies some values, so that they do not keep the texts of the others alive.
fn copied(values: &ArrayRef, rows: Vec<u64>) -> Result<ArrayRef> {
    let taken = take(values, &UInt64Array::from(rows), None)?;
    Ok(compact(&RecordBatch::try_from_iter([("", taken)])?)?.column(0).clone())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int32Array;
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn the_kept_values_do_not_depend_on_the_batches() -> Result<()> {
        let sorted: ArrayRef = Arc::new(Int32Array::from(vec![1, 2, 2, 2, 3, 4, 5, 5, 5, 6]));
        let fractions = Float64Array::from(vec![Some(1.0), None, Some(0.5), Some(7.0)]);
        for (statistic, expected) in
            [(Statistic::Percentiles(fractions), vec![1, 3, 4, 6]), (Statistic::Median, vec![3, 4]), (Statistic::Mode, vec![2])]
        {
            let ranking = Ranking { is_descending: false, statistic };
            for rows in 1..=sorted.len() {
                let mut picker = ranking.picker(sorted.len());
                for start in (0..sorted.len()).step_by(rows) {
                    picker.push(&sorted.slice(start, rows.min(sorted.len() - start)))?;
                }
                let kept: Vec<i32> =
                    picker.into_kept().iter().flat_map(|part| part.as_primitive::<Int32Type>().values().to_vec()).collect();
                assert_eq!(kept, expected);
            }
        }
        Ok(())
    }
}
