//! Aggregates without groups over the same rows, as in `(SELECT count(*) FROM t WHERE p)` and `(SELECT sum(x) FROM t WHERE p)`, share one
//! scan.
//!
//! Each of them gets the calls of all, and a projection that picks its own. [`SharedSubplans`](crate::SharedSubplans) then finds them equal
//! and runs one. Every aggregate keeps its own scan and filters, and the added calls cannot fail. So the answer does not depend on the rows
//! being the same, which this rule only estimates.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result, TableReference};
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, TableScan, TableScanBuilder};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::Estimator;
use crate::eager_aggregation::infallible::is_infallible;
use crate::eager_aggregation::rows_min;
use crate::eager_aggregation::split::{interned, unaliased};
use crate::rule::{enabled, everywhere};

/// The name prefix of the calls of a merged aggregate.
const CALL: &str = "quire:merged_";
/// The most calls in a merged aggregate. Each of the original aggregates gets them all, so the plan grows with the square of their number.
const CALLS_MAX: usize = 64;

/// The rule that gives aggregates over the same rows the same calls. It must run after unused columns are removed, which would undo it.
#[derive(Debug)]
pub(crate) struct MergedAggregates(pub(crate) Estimator);

impl OptimizerRule for MergedAggregates {
    fn name(&self) -> &str {
        "merged_aggregates"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut count = 0;
        plan.apply_throughout(|node| {
            count += usize::from(candidate(node).is_some());
            Ok(TreeNodeRecursion::Continue)
        })?;
        if count < 2 || !enabled(config, |options| options.merged_aggregates && options.shared_subplans) {
            return Ok(Transformed::no(plan));
        }
        let mut all: Vec<Totals> = vec![];
        plan.apply_throughout(|node| {
            all.extend(Totals::of(node, &self.0)?.filter(|totals| totals.rows >= rows_min(config)));
            Ok(TreeNodeRecursion::Continue)
        })?;
        everywhere(plan, &|node| match (candidate(node), Totals::of(node, &self.0)?) {
            (Some((aggregate, scan)), Some(own)) => merged(aggregate, scan, &own, &all),
            _ => Ok(None),
        })
    }
}

/// Returns an aggregate without groups and the filtered scan that it reads. Scans without a filter have little work in common.
fn candidate(node: &LogicalPlan) -> Option<(&Aggregate, &TableScan)> {
    let LogicalPlan::Aggregate(aggregate) = node else { return None };
    let LogicalPlan::TableScan(scan) = aggregate.input.as_ref() else { return None };
    (aggregate.group_expr.is_empty() && !scan.filters.is_empty() && scan.fetch.is_none()).then_some((aggregate, scan))
}

/// A description of an aggregate without groups over a scan. Its columns have no qualifier, because each scan has a name of its own.
struct Totals {
    table: SchemaRef,
    filters: Vec<Expr>,
    /// The estimated number of rows that pass the filters.
    rows: f64,
    calls: Vec<Expr>,
}

impl Totals {
    /// Describes an aggregate whose calls are all counts and sums that cannot fail. A minimum or maximum alone may come from an index.
    fn of(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<Totals>> {
        let Some((aggregate, scan)) = candidate(node) else { return Ok(None) };
        let mut calls = vec![];
        for named in &aggregate.aggr_expr {
            let (Expr::Alias(_), call @ Expr::AggregateFunction(function)) = (named, unaliased(named)) else { return Ok(None) };
            let is_plain = matches!(function.func.name(), "count" | "sum") && !function.params.distinct;
            if !is_plain || !function.params.order_by.is_empty() || !is_infallible(call, &scan.projected_schema)? {
                return Ok(None);
            }
            calls.push(qualified(call, None)?);
        }
        let filters = scan.filters.iter().map(|filter| qualified(filter, None)).collect::<Result<_>>()?;
        Ok(Some(Totals { table: scan.source.schema(), filters, rows: estimator.estimate(&aggregate.input).rows, calls }))
    }

    /// Whether both aggregates seem to read the same rows: their tables have the same columns, and the same filters leave as many rows.
    fn reads_like(&self, other: &Totals) -> bool {
        self.rows.total_cmp(&other.rows).is_eq() && self.filters == other.filters && self.table == other.table
    }
}

/// Rewrites an aggregate to compute the calls of all aggregates that read like it. Returns `None` if that changes nothing.
fn merged(aggregate: &Aggregate, scan: &TableScan, own: &Totals, all: &[Totals]) -> Result<Option<LogicalPlan>> {
    let mut calls: Vec<Expr> = vec![];
    for call in all.iter().filter(|other| own.reads_like(other)).flat_map(|other| &other.calls) {
        if interned(&mut calls, call.clone()) == CALLS_MAX {
            return Ok(None);
        }
    }
    if calls.is_empty() || calls == own.calls {
        return Ok(None);
    }
    let mut picked = vec![];
    for (named, call) in aggregate.aggr_expr.iter().zip(&own.calls) {
        let (Expr::Alias(alias), Some(number)) = (named, calls.iter().position(|other| other == call)) else { return Ok(None) };
        let value = Expr::Column(Column::new_unqualified(format!("{CALL}{number}")));
        picked.push(Expr::Alias(Alias { expr: Box::new(value), ..alias.clone() }));
    }
    let (mut columns, mut computed) = (BTreeSet::new(), vec![]);
    for (number, call) in calls.iter().enumerate() {
        for column in call.column_refs() {
            columns.insert(own.table.index_of(&column.name)?);
        }
        computed.push(qualified(call, Some(&scan.table_name))?.alias(format!("{CALL}{number}")));
    }
    let scan = TableScanBuilder::from(scan.clone()).with_projection(Some(columns.into_iter().collect())).build()?;
    let totals = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(LogicalPlan::TableScan(scan)), vec![], computed)?);
    Ok(Some(LogicalPlan::Projection(Projection::try_new_with_schema(picked, Arc::new(totals), aggregate.schema.clone())?)))
}

/// Returns an expression whose columns all have this qualifier.
fn qualified(expr: &Expr, table: Option<&TableReference>) -> Result<Expr> {
    let changed = expr.clone().transform_up(|part| match part {
        Expr::Column(column) => Ok(Transformed::yes(Expr::Column(Column::new(table.cloned(), column.name)))),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}
