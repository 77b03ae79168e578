//! `count(DISTINCT x)` and `sum(DISTINCT x)` become two groupings: the first by the keys and `x`, the second by the keys.
//!
//! One table of groups then replaces a set of values for each group. The other calls are [split](crate::eager_aggregation::split) between
//! both steps. DataFusion's `single_distinct_aggregation_to_group_by` leaves out plain counts, FILTER and aliased calls.
//! An aggregate whose DISTINCT calls have different arguments, or whose other calls cannot be split, gets
//! [grouping sets](crate::distinct_sets). One that has grouping sets stays as it is, because its coarser groups would meet a value more
//! than once. Small groups with text keys [keep their sets of values](prefers_sets) too.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::{AggregateFunction, Alias};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::distinct_sets::in_sets;
use crate::eager_aggregation::rows_min;
use crate::eager_aggregation::split::{self, DeferredCalls, Split, as_states, call_of, interned, is_bytewise, unaliased};
use crate::estimate::column_of;
use crate::rule::{contains, enabled, everywhere};
use crate::{Estimator, TableStatistics, with_true_dependencies};

/// The name prefix of the computed keys in the first of the two groupings that replace a DISTINCT aggregate.
const KEY: &str = "quire:distinct_";
/// The most estimated rows whose distinct values are counted in sets. Large sets miss the processor's cache. One group's set cannot spill,
/// so the limit also holds for the values that the counted column has before any filter.
const SET_ROWS_MAX: f64 = 500_000.0;
/// The most estimated rows of an average group whose distinct values are counted in a set. One thread merges all sets of a group, so there
/// must be enough groups to share out: this leaves 128 at [`rows_min`] with batches of 8192 rows. The limit is generous because the
/// estimator takes keys to be correlated, and so expects too few groups of independent ones: 1,260 for 150 × 25 × 8 values.
const SET_ROWS_PER_GROUP_MAX: f64 = 256.0;

/// The rule that computes DISTINCT aggregates as two groupings. `SET quire.eager_aggregation` switches it.
#[derive(Debug)]
pub(crate) struct DistinctCounts {
    estimator: Estimator,
    tables: Arc<dyn TableStatistics>,
}

impl DistinctCounts {
    pub(crate) fn new(tables: Arc<dyn TableStatistics>) -> DistinctCounts {
        DistinctCounts { estimator: Estimator::new(tables.clone()), tables }
    }

    fn regrouped(&self, node: &LogicalPlan, config: &dyn OptimizerConfig) -> Result<Option<LogicalPlan>> {
        let Some(aggregate) = with_distinct_calls(node) else { return Ok(None) };
        let is_large = self.estimator.estimate(&aggregate.input).rows >= rows_min(config);
        let Some((_, value)) = candidate(node) else {
            // The estimate of a filter may be far too low, and sets of values cannot spill.
            let may_be_large = is_large || contains(&aggregate.input, |input| self.table_rows(input) >= rows_min(config));
            return if may_be_large { in_sets(aggregate) } else { Ok(None) };
        };
        if !is_large || prefers_sets(node, &self.estimator, config)? {
            return Ok(None);
        }
        match in_two_steps(aggregate, value)? {
            Some(plan) => Ok(Some(plan)),
            None => in_sets(aggregate),
        }
    }

    /// Returns the rows of the table that a node scans, before any filter. Returns 0 for other nodes, and if the rows are unknown.
    fn table_rows(&self, node: &LogicalPlan) -> f64 {
        let LogicalPlan::TableScan(scan) = node else { return 0.0 };
        let statistics = self.tables.of(scan.source.as_ref());
        statistics.and_then(|statistics| statistics.num_rows.get_value().copied()).unwrap_or(0) as f64
    }
}

impl OptimizerRule for DistinctCounts {
    fn name(&self) -> &str {
        "distinct_counts"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, |node| with_distinct_calls(node).is_some()) || !enabled(config, |options| options.eager_aggregation) {
            return Ok(Transformed::no(plan));
        }
        // A rewritten aggregate hands its schema to a projection, where no later rule would look for an untrue dependency.
        everywhere(with_true_dependencies(plan)?, &|node| self.regrouped(node, config))
    }
}

/// Whether a node only counts distinct integers in small groups with a text key. Two groupings would copy and compare that text for each
/// value, whereas a set holds only the group's number.
pub(crate) fn prefers_sets(node: &LogicalPlan, estimator: &Estimator, config: &dyn OptimizerConfig) -> Result<bool> {
    let Some((aggregate, value)) = candidate(node) else { return Ok(false) };
    let mut keys = aggregate.schema.fields().iter().take(aggregate.group_expr.len());
    let are_counts = aggregate.aggr_expr.iter().all(|call| distinct_call(call).is_some_and(|call| call.func.name() == "count"));
    if !are_counts || !keys.any(|key| *key.data_type() == DataType::Utf8View) {
        return Ok(false);
    }
    let input = estimator.estimate(&aggregate.input);
    let (rows, counted) = (input.rows, column_of(value, aggregate.input.schema(), &input));
    // Only a column of a table has bounds, and a number of values that is no guess.
    Ok(value.get_type(aggregate.input.schema().as_ref())?.is_integer()
        && counted.max.is_some()
        && counted.of_distinct <= SET_ROWS_MAX
        && (rows_min(config)..=SET_ROWS_MAX).contains(&rows)
        && rows <= SET_ROWS_PER_GROUP_MAX * estimator.of_inputs(node, vec![input]).rows)
}

fn distinct_call(expr: &Expr) -> Option<&AggregateFunction> {
    match unaliased(expr) {
        Expr::AggregateFunction(call) if call.params.distinct => Some(call),
        _ => None,
    }
}

fn with_distinct_calls(node: &LogicalPlan) -> Option<&Aggregate> {
    let LogicalPlan::Aggregate(aggregate) = node else { return None };
    aggregate.aggr_expr.iter().any(|call| distinct_call(call).is_some()).then_some(aggregate)
}

/// Returns an aggregate and the argument of its DISTINCT calls, if they all have the same argument and no FILTER.
fn candidate(node: &LogicalPlan) -> Option<(&Aggregate, &Expr)> {
    let LogicalPlan::Aggregate(aggregate) = node else { return None };
    let calls = || aggregate.aggr_expr.iter().filter_map(distinct_call);
    let arguments = &calls().next()?.params.args;
    calls().all(|call| call.params.filter.is_none() && call.params.args == *arguments).then_some((aggregate, arguments.first()?))
}

fn in_two_steps(aggregate: &Aggregate, value: &Expr) -> Result<Option<LogicalPlan>> {
    let Some(calls) = split::calls(aggregate)? else { return Ok(None) };
    let schema = aggregate.input.schema().as_ref();
    for key in &aggregate.group_expr {
        if matches!(key, Expr::GroupingSet(_)) || !is_bytewise(&key.to_field(schema)?.1) {
            return Ok(None);
        }
    }
    let mut keys = vec![];
    let mut key_column = |key: Expr| -> Result<Expr> {
        let key = match key {
            // One column may be named with and without its table.
            Expr::Column(column) => Expr::Column(Column::from(schema.qualified_field_from_column(&column)?)),
            computed => computed,
        };
        let number = interned(&mut keys, key);
        let (relation, name) = named(number, keys[number].clone()).qualified_name();
        Ok(Expr::Column(Column::new(relation, name)))
    };
    let final_keys = aggregate.group_expr.iter().cloned().map(&mut key_column).collect::<Result<Vec<_>>>()?;
    let value = key_column(value.clone())?;
    let mut split = Split::new(&calls, DeferredCalls::default(), schema)?;
    for call in &mut split.finals {
        if let Some(function) = distinct_call(call).map(|call| call.func.clone()) {
            *call = call_of(function, value.clone());
        }
    }
    let keys = keys.into_iter().enumerate().map(|(number, key)| named(number, key)).collect();
    let first = Aggregate::try_new(aggregate.input.clone(), keys, as_states(&split.partials))?;
    split.finished(split.grouped(LogicalPlan::Aggregate(first), final_keys)?, aggregate).map(Some)
}

/// Names a key of the first of the two groupings that replace a DISTINCT aggregate. A column keeps its name, so that runtime filters can
/// pass it, and an alias keeps its metadata.
fn named(number: usize, key: Expr) -> Expr {
    let name = format!("{KEY}{number}");
    match key {
        Expr::Column(_) => key,
        Expr::Alias(alias) => Expr::Alias(Alias { relation: None, name, ..alias }),
        computed => computed.alias(name),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::common::stats::Precision;
    use datafusion::common::{ColumnStatistics, ScalarValue, Statistics};
    use datafusion::datasource::MemTable;

    use crate::fixture::{FixedStatistics, context, optimized};

    #[tokio::test]
    async fn only_small_groups_keep_their_sets() {
        let column = |distinct: usize| ColumnStatistics::new_unknown().with_distinct_count(Precision::Inexact(distinct));
        let counted = ColumnStatistics { max_value: Precision::Inexact(ScalarValue::Int64(Some(10_000))), ..column(10_000) };
        let column_statistics = vec![column(25), column(150), column(8), counted];
        let statistics = Statistics { num_rows: Precision::Exact(120_000), total_byte_size: Precision::Absent, column_statistics };
        let mut known = FixedStatistics::default();
        known.0.insert("ta".to_string(), Arc::new(statistics));
        let session = context(Arc::new(known), true);
        let fields = vec![
            Field::new("ta", DataType::Utf8View, false),
            Field::new("tb", DataType::Utf8View, false),
            Field::new("tc", DataType::Int64, false),
            Field::new("tv", DataType::Int64, false),
        ];
        let table = MemTable::try_new(Arc::new(Schema::new(fields)), vec![vec![]]).expect("a schema");
        session.register_table("t", Arc::new(table)).expect("a new name");
        for (expected, query) in [
            // The estimate is 95 rows for each group.
            (1, "select ta, tb, tc, count(distinct tv) from t group by ta, tb, tc"),
            (2, "select ta, count(distinct tv) from t group by ta"),
        ] {
            let plan = optimized(&session, query).await.to_string();
            assert_eq!(plan.matches("Aggregate:").count(), expected, "{plan}");
        }
    }
}
