//! Estimates what a partial aggregate saves and what it costs, in nanoseconds.
//!
//! A join's runtime filter removes unmatched rows already in the scan of its larger side. It passes a partial aggregate and drops whole
//! groups there, so it lowers the number of rows but not the rows per group. The filter is lost if the groups become the smaller side.

use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, Join};
use quire_walk::Walk;

use super::partial::Partial;
use crate::ColumnEstimate;
use crate::estimate::{ROWS_MAX, contained, damped};
use crate::estimated_plan::EstimatedPlan;

/// The nanoseconds to find a row's group by indexing an array instead of hashing, which is possible for one or two integer keys with a
/// small range.
const DENSE_ROW_NS: f64 = 4.0;
const HASHED_ROW_NS: f64 = 12.0;
/// The most slots of an array that maps integer keys to groups. A larger array misses the cache like a hash table.
const DENSE_SLOTS_MAX: f64 = 1e6;
/// The extra cost per row of hashing and comparing a text key.
const TEXT_KEY_NS: f64 = 12.0;
/// The cost of a new group: storing it, merging it across partitions and emitting it.
const GROUP_NS: f64 = 40.0;
/// The cost per row of each node in an aggregate call's expression, which makes one pass over a column.
const EXPRESSION_NS: f64 = 1.0;
/// The cost of looking up one row in a join.
const JOIN_ROW_NS: f64 = 15.0;
const JOIN_COLUMN_NS: f64 = 5.0;
/// The cost of a row that a runtime filter no longer removes: it is decoded and passes the operators below the partial aggregate.
const UNFILTERED_ROW_NS: f64 = 30.0;

/// The highest ratio of groups to rows for a partial aggregate. Above it, a small error in the distinct counts would cancel the saving.
const GROUPS_PER_ROW_MAX: f64 = 0.6;
/// The factor by which a partial aggregate's saving must exceed its cost, to allow for estimation errors.
const MARGIN: f64 = 1.5;

/// The cost and runtime filters of the operators between a plan node and the final aggregate, without a partial aggregate.
#[derive(Clone)]
pub(super) struct CostAbove {
    /// The fewest input rows for which a partial aggregate is considered.
    pub(super) rows_min: f64,
    /// The estimated time of the operators above a plan node, as far as it is proportional to that node's row count.
    time_ns: f64,
    filters: Vec<RunningFilter>,
}

#[derive(Clone)]
struct RunningFilter {
    /// The fraction of rows that pass the runtime filter.
    selectivity: f64,
    /// Rows of the build side per row of the probe side. The sides swap if the probe side shrinks to this share.
    build_share: f64,
}

impl CostAbove {
    /// Creates the cost estimate for the operators above `input`, when the final aggregate is the only one.
    pub(super) fn new(keys: &[&Expr], calls: &[Expr], input: &EstimatedPlan<'_>, rows_min: f64) -> Result<CostAbove> {
        let mut columns = vec![];
        for key in keys {
            columns.push((key.get_type(input.plan.schema().as_ref())?, input.column(key)));
        }
        Ok(CostAbove { rows_min, time_ns: input.estimate.rows * row_ns(&columns, calls)?, filters: vec![] })
    }

    /// Adds `join` to the estimated cost of the operators above its input number `side`. `node` is the join with its estimates, and
    /// `partial` determines its output columns.
    pub(super) fn with_join(&self, join: &Join, node: &EstimatedPlan<'_>, side: usize, partial: &Partial) -> CostAbove {
        let (own, other) = (&node.inputs[side], &node.inputs[1 - side]);
        let drops_unmatched = matches!(
            (join.join_type, side),
            (JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi, _) | (JoinType::Left, 1) | (JoinType::Right, 0)
        );
        let mut above = self.clone();
        if drops_unmatched && !join.on.is_empty() && other.estimate.rows < own.estimate.rows {
            let keys = join.on.iter().map(|(left, right)| if side == 0 { (left, right) } else { (right, left) });
            let distinct: Vec<_> = keys.map(|(key, other_key)| (own.column(key).distinct, other.column(other_key).distinct)).collect();
            let selectivity = contained(&distinct, other.estimate.rows, 1.0);
            above.filters.push(RunningFilter { selectivity, build_share: other.estimate.rows / own.estimate.rows });
        }
        let (rows_in, rows_out) = (own.estimate.rows * above.passing(1.0), node.estimate.rows * self.passing(1.0));
        above.time_ns +=
            rows_in.max(rows_out) * JOIN_ROW_NS + rows_out * (partial.keys.len() + partial.calls.len()) as f64 * JOIN_COLUMN_NS;
        above
    }

    /// Returns the fraction of the node's rows that pass the runtime filters, if the node's row estimate shrinks to the fraction `shrunk`.
    fn passing(&self, shrunk: f64) -> f64 {
        self.filters.iter().filter(|filter| filter.build_share < shrunk).map(|filter| filter.selectivity).product()
    }

    /// Returns the estimated nanoseconds saved by placing the partial aggregate directly above `input`; `None` unless that is possible and
    /// clearly pays off.
    pub(super) fn gain(&self, partial: &Partial, input: &EstimatedPlan<'_>) -> Result<Option<f64>> {
        let (schema, rows) = (input.plan.schema(), input.estimate.rows);
        let rows_before = rows * self.passing(1.0);
        if rows_before < self.rows_min || !partial.can_group(schema) {
            return Ok(None);
        }
        let keys: Vec<_> =
            partial.keys.iter().map(|key| (schema.field(*key).data_type().clone(), input.estimate.columns[*key].clone())).collect();
        let values: Vec<f64> = keys.iter().map(|(_, key)| key.distinct + if key.nulls > 0.0 { 1.0 } else { 0.0 }).collect();
        let groups_per_row = groups(&values, rows) / rows;
        // Build sides are chosen by the estimator, which damps the product.
        let rows_after = rows * self.passing(damped(values) / rows);
        let grouping = rows_after * (row_ns(&keys, &partial.calls)? + groups_per_row * GROUP_NS);
        let cost = grouping + (rows_after - rows_before) * UNFILTERED_ROW_NS;
        let saving = self.time_ns * (1.0 - groups_per_row);
        Ok((groups_per_row <= GROUPS_PER_ROW_MAX && saving >= cost * MARGIN).then_some(saving - cost))
    }
}

/// Estimates how many combinations of independent columns with these distinct counts occur in `rows` rows (Cardenas 1975). Correlated
/// columns have fewer, so this errs against the partial aggregate.
fn groups(values: &[f64], rows: f64) -> f64 {
    let combinations = values.iter().product::<f64>().min(ROWS_MAX);
    let occupied = -combinations * (-rows / combinations).exp_m1();
    values.iter().copied().fold(occupied, f64::max)
}

/// Estimates the nanoseconds that an aggregate spends on one input row.
fn row_ns(keys: &[(DataType, ColumnEstimate)], calls: &[Expr]) -> Result<f64> {
    let slots: Option<f64> = keys.iter().map(|(_, key)| Some(integer(key.max.as_ref()?)? - integer(key.min.as_ref()?)? + 1.0)).product();
    let texts = keys.iter().filter(|(ty, _)| !ty.is_primitive() && *ty != DataType::Boolean).count();
    let mut time = match keys.len() {
        0 => 0.0,
        1 | 2 if slots.is_some_and(|slots| slots <= DENSE_SLOTS_MAX) => DENSE_ROW_NS,
        _ => HASHED_ROW_NS + texts as f64 * TEXT_KEY_NS,
    };
    for call in calls {
        call.apply(|_| {
            time += EXPRESSION_NS;
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(time)
}

fn integer(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Int16(value) => value.map(f64::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(f64::from),
        ScalarValue::Int64(value) => value.map(|value| value as f64),
        _ => None,
    }
}
