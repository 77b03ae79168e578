//! DISTINCT calls with different arguments, or with FILTER, become grouping sets, which spill and read their input once.
//!
//! `SELECT k, count(DISTINCT a), sum(DISTINCT b), avg(c) … GROUP BY k` first groups by the sets `(k, a)`, `(k, b)` and `(k)`, and then by
//! `k`. The column `a` has each value of a group once, and is NULL in the rows of the other sets, which the functions ignore. So
//! `count(a)` is the answer. Calls without DISTINCT are computed by the first grouping, and the second picks their results for `(k)`.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::functions_aggregate::min_max::min_udaf;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Alias};
use datafusion::logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, GroupingSet, LogicalPlan, Projection, cast, lit, when};

use crate::eager_aggregation::split::{Split, as_states, call_of, interned, is_bytewise, is_repeatable, state, unaliased};

/// The name prefix of the keys and of the distinct values in the grouping sets.
const KEY: &str = "quire:set_key_";
/// The most keys and distinct values together. DataFusion identifies a set by a 64-bit number with a bit for each.
const COLUMNS_MAX: usize = 63;
/// The functions that return their argument if there is only one row.
const IDEMPOTENT: [&str; 7] = ["min", "max", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor"];
/// The other functions that ignore NULLs and have a small state. Each set computes all calls without DISTINCT, so large states would be
/// held several times.
const STATISTICS: [&str; 9] = ["count", "sum", "avg", "variance", "var_samp", "var_pop", "stddev", "stddev_samp", "stddev_pop"];

/// How the second grouping computes a call.
enum FinalCall {
    /// It applies the function to the distinct values with this number.
    Distinct(Arc<AggregateUDF>, usize),
    /// It picks the result of the first grouping's call with this number, by the function.
    Picked(Arc<AggregateUDF>, usize),
}

/// The calls of an aggregate, divided between the two groupings.
#[derive(Default)]
struct Calls {
    /// The arguments of the DISTINCT calls. They are NULL where FILTER leaves a row out.
    values: Vec<Expr>,
    /// The calls without DISTINCT.
    plain: Vec<Expr>,
    finals: Vec<FinalCall>,
}

/// Rewrites an aggregate with DISTINCT calls. Returns `None` if it has grouping sets, volatile expressions or other functions.
pub(crate) fn in_sets(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let key_count = aggregate.group_expr.len();
    let is_plain = aggregate.schema.fields().len() == key_count + aggregate.aggr_expr.len()
        && !aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
        && aggregate.group_expr.iter().chain(&aggregate.aggr_expr).all(is_repeatable);
    if !is_plain {
        return Ok(None);
    }
    let Some(calls) = Calls::of(aggregate)? else { return Ok(None) };
    if key_count + calls.values.len() > COLUMNS_MAX {
        return Ok(None);
    }
    let keys: Vec<Expr> = (0..key_count).map(key_column).collect();
    let first = calls.first_grouping(aggregate, &keys)?;
    // A set's id has a bit for each column that the set lacks, and the values come last.
    let id = cast(Expr::Column(Column::from_name(Aggregate::INTERNAL_GROUPING_ID)), DataType::UInt64);
    let has_only_keys = id.eq(lit((1_u64 << calls.values.len()) - 1));
    let finals = calls.finals.into_iter().map(|call| match call {
        FinalCall::Distinct(function, number) => call_of(function, key_column(key_count + number)),
        FinalCall::Picked(function, number) => {
            let filter = Some(Box::new(has_only_keys.clone()));
            Expr::AggregateFunction(AggregateFunction::new_udf(function, vec![state(number)], false, filter, vec![], None))
        }
    });
    let split = Split::of_finals(finals.collect());
    split.finished(split.grouped(first, keys)?, aggregate).map(Some)
}

impl Calls {
    fn of(aggregate: &Aggregate) -> Result<Option<Calls>> {
        let schema = aggregate.input.schema().as_ref();
        let mut calls = Calls::default();
        for expr in &aggregate.aggr_expr {
            let Expr::AggregateFunction(call) = unaliased(expr) else { return Ok(None) };
            let (_, result) = expr.to_field(schema)?;
            let is_known = IDEMPOTENT.contains(&call.func.name()) || STATISTICS.contains(&call.func.name());
            if !is_known || call.params.args.len() != 1 || !call.params.order_by.is_empty() || !result.metadata().is_empty() {
                return Ok(None);
            }
            if call.params.distinct {
                let Some(value) = distinct_value(call, schema)? else { return Ok(None) };
                calls.finals.push(FinalCall::Distinct(call.func.clone(), interned(&mut calls.values, value)));
            } else {
                let Some(function) = picking_function(call, result.data_type()) else { return Ok(None) };
                calls.finals.push(FinalCall::Picked(function, interned(&mut calls.plain, Expr::AggregateFunction(call.clone()))));
            }
        }
        Ok(Some(calls))
    }

    /// Builds the grouping by sets. Their keys must be different columns, so a projection computes them first.
    fn first_grouping(&self, aggregate: &Aggregate, keys: &[Expr]) -> Result<LogicalPlan> {
        let mut columns: Vec<Expr> = aggregate.input.schema().columns().into_iter().map(Expr::Column).collect();
        columns.extend(aggregate.group_expr.iter().chain(&self.values).enumerate().map(|(number, key)| named(number, key.clone())));
        let input = LogicalPlan::Projection(Projection::try_new(columns, aggregate.input.clone())?);
        let with_value = |number: usize| [keys.to_vec(), vec![key_column(keys.len() + number)]].concat();
        let mut sets: Vec<Vec<Expr>> = (0..self.values.len()).map(with_value).collect();
        if !self.plain.is_empty() {
            sets.push(keys.to_vec());
        }
        let group_expr = if sets.len() == 1 { sets.remove(0) } else { vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets))] };
        Aggregate::try_new(Arc::new(input), group_expr, as_states(&self.plain)).map(LogicalPlan::Aggregate)
    }
}

/// Returns the values that a DISTINCT call reads, if a grouping tells them apart as the call does. The argument of a count is already a
/// key.
fn distinct_value(call: &AggregateFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let argument = call.params.args[0].clone();
    let (_, field) = argument.to_field(schema)?;
    let is_flat = !field.data_type().is_nested() && !field.data_type().is_null();
    if !(is_bytewise(&field) || field.data_type().is_floating() || is_flat && call.func.name() == "count") {
        return Ok(None);
    }
    match &call.params.filter {
        Some(filter) => when(filter.as_ref().clone(), argument).end().map(Some),
        None => Ok(Some(argument)),
    }
}

/// Returns a function that, over one row, returns a result of `call` unchanged. DataFusion's `min` of floats loses NaN and infinity.
fn picking_function(call: &AggregateFunction, result: &DataType) -> Option<Arc<AggregateUDF>> {
    match result {
        _ if result.is_nested() => None,
        _ if IDEMPOTENT.contains(&call.func.name()) => Some(call.func.clone()),
        DataType::Float64 => Some(sum_udaf()),
        _ if result.is_floating() => None,
        _ => Some(min_udaf()),
    }
}

fn key_column(number: usize) -> Expr {
    Expr::Column(Column::from_name(format!("{KEY}{number}")))
}

/// Gives a key the name of its [`key_column`]. An alias keeps its metadata.
fn named(number: usize, key: Expr) -> Expr {
    let name = format!("{KEY}{number}");
    match key {
        Expr::Alias(alias) => Expr::Alias(Alias { relation: None, name, ..alias }),
        other => other.alias(name),
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::{optimized, tpch};

    #[tokio::test]
    async fn several_distinct_calls_over_a_large_table_become_sets() {
        let session = tpch(true);
        for (has_sets, query) in [
            (true, "select count(distinct l_partkey), count(distinct l_suppkey) from lineitem"),
            (true, "select l_orderkey, count(distinct l_partkey) filter (where l_suppkey > 7), count(*) from lineitem group by 1"),
            // The estimate may be wrong.
            (true, "select count(distinct l_partkey), count(distinct l_suppkey) from lineitem where l_orderkey = 7"),
            (false, "select count(distinct l_partkey), count(distinct l_suppkey), array_agg(l_orderkey) from lineitem"),
            (false, "select count(distinct n_nationkey), count(distinct n_regionkey) from nation"),
        ] {
            let plan = optimized(&session, query).await.to_string();
            assert_eq!(plan.contains("GROUPING SETS"), has_sets, "{plan}");
        }
    }
}
