//! Decides which queries run in one partition, so that they return their groups in the same order each time.
//!
//! Several partitions deliver their groups as they finish. SQL allows that, but PostgreSQL's order repeats, and some clients compare two
//! results by position. One partition returns groups in the order of their first rows, and costs a small query nothing.

use std::sync::Arc;

use datafusion::catalog::MemTable;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use datafusion::prelude::SessionConfig;
use quire_functions::functions::{SERIES_ARRAY, series_rows};
use quire_optimizer::{Estimator, TableStatistics, contains_expression, contains_node, is_varying_call};
use quire_table::provider::Manifests;
use quire_types::ROW_GROUP_ROWS;
use quire_walk::PlanWalk;

use crate::plan_nodes::table_of;
use crate::subqueries::per_row_subqueries::reads_catalog;

/// The most rows in the tables of a small query, and in each of its joins. One partition reads a row group anyway.
const ROWS_MAX: usize = ROW_GROUP_ROWS;

/// An extension of a session's configuration: whether the user has set the number of partitions, which then holds for every query.
pub struct ChosenPartitions(pub bool);

/// Whether an optimized plan forms groups and is small, so that it should be planned for one partition instead of the configured number.
pub fn groups_in_one_partition(plan: &LogicalPlan, config: &SessionConfig) -> Result<bool> {
    let is_chosen = config.get_extension::<ChosenPartitions>().is_some_and(|chosen| chosen.0);
    // A sort-merge join needs two partitions.
    if is_chosen || config.target_partitions() == 1 || !config.options().optimizer.prefer_hash_join {
        return Ok(false);
    }
    if !contains_node(plan, |node| Ok(forms_groups(node)))? || !has_small_tables(plan)? {
        return Ok(false);
    }
    // Such a query repeats no result, and DataFusion takes a call with constant arguments for a constant of its partition.
    if contains_expression(plan, is_varying_call)? {
        return Ok(false);
    }
    // The catalogs have no statistics, so each join of theirs would seem large.
    Ok(reads_catalog(plan)? || !multiplies_rows(plan)?)
}

/// Whether a node groups rows or removes duplicates. INTERSECT and EXCEPT do that below their join.
fn forms_groups(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Aggregate(aggregate) => !aggregate.group_expr.is_empty(),
        other => matches!(other, LogicalPlan::Distinct(_)),
    }
}

fn has_small_tables(plan: &LogicalPlan) -> Result<bool> {
    let mut rows: usize = 0;
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            rows = rows.saturating_add(table_rows(scan).unwrap_or(usize::MAX));
        }
        Ok(if rows > ROWS_MAX { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(rows <= ROWS_MAX)
}

/// Returns the number of rows that a scan has to look at. Returns `None` if that is unknown, and for the lake's files, which partitions
/// fetch at the same time. Rows that are in memory already do not count.
fn table_rows(scan: &TableScan) -> Option<usize> {
    match table_of(scan) {
        Some(table) if table.def.is_foreign() => None,
        Some(_) => Manifests.of(scan.source.as_ref())?.num_rows.get_value().copied(),
        None => {
            let table = scan.source.downcast_ref::<DefaultTableSource>()?.table_provider.as_ref();
            if table.is::<MemTable>() || table.is::<CteWorkTable>() { Some(0) } else { series_rows(table, ROWS_MAX + 1) }
        }
    }
}

/// Whether a join is expected to make many rows of few, or a series of unknown length may do so.
fn multiplies_rows(plan: &LogicalPlan) -> Result<bool> {
    let estimator = Estimator::new(Arc::new(Manifests));
    let is_large = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Join(_)) && estimator.estimate(node).rows > ROWS_MAX as f64);
    let is_series = |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if call.name() == SERIES_ARRAY);
    Ok(contains_node(plan, is_large)? || contains_expression(plan, is_series)?)
}
