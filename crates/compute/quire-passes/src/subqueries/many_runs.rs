//! Decides when to batch the runs of a correlated subquery into the one plan of `runs_at_once`, and splits the result by run.

use std::sync::{Arc, Weak};

use arrow::array::{ArrayRef, AsArray, UInt64Array};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, UInt64Type};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, Result};
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::physical_plan::collect;
use quire_kit::cancel;
use quire_operators::task_context::task_context;
use quire_optimizer::contains_expression;
use quire_walk::PlanWalk;

use crate::correlation::{outer_references, subquery_of};
use crate::pipeline;
use crate::plan_nodes::table_of;
use crate::subqueries::per_row_subqueries::{is_call, of_resolved};
use crate::subqueries::runs_at_once::{BatchedRuns, RUN, outer_name};

/// The minimum number of executions of a correlated subquery that are batched into one plan. Fewer can be planned one by one in the time
/// that the batched plan takes.
const RUNS_MIN: usize = 5;
/// The minimum number of executions of a correlated subquery that are batched into one plan, if separate executions can reuse their
/// operators.
const UNPLANNED_RUNS_MIN: usize = 50;
/// The number of rows that can be scanned in the time it takes to plan one subquery run. Batched runs scan whole tables, whereas a separate
/// run may look its rows up.
pub(super) const ROWS_PER_RUN: u64 = 10_000;

/// Whether batching `runs` runs of a subquery is likely to be faster. `are_planned` says whether each separate run would need planning.
pub(super) fn is_batching_faster(subquery: &LogicalPlan, runs: usize, are_planned: bool) -> Result<bool> {
    let has_query = |expr: &Expr| subquery_of(expr).is_some() || is_call(expr);
    Ok(runs >= if are_planned { RUNS_MIN } else { UNPLANNED_RUNS_MIN }
        && rows_of_tables(subquery)?.is_some_and(|rows| rows / ROWS_PER_RUN < runs as u64)
        && !contains_expression(subquery, has_query)?)
}

/// Returns the total row count of the tables that a plan scans. Returns `None` if it scans anything else, or must record what it reads.
pub(super) fn rows_of_tables(plan: &LogicalPlan) -> Result<Option<u64>> {
    let mut rows = Some(0);
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let known = table_of(scan).filter(|table| table.has_columns_only() && table.reads.is_none());
            rows = rows.zip(known).map(|(rows, table)| rows + table.row_count());
        }
        Ok(if rows.is_some() { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(rows)
}

/// Runs a correlated subquery for all rows of outer values in `outer` at once, and returns one batch for each outer row. With `any_row` a
/// batch only shows whether the subquery has a row. Returns `None` if the subquery must run separately for each outer row.
pub(crate) async fn rows(
    session: &SessionState,
    subquery: &LogicalPlan,
    outer: Vec<ArrayRef>,
    any_row: bool,
) -> Result<Option<Vec<RecordBatch>>> {
    let mut session = session.clone();
    session.config_mut().options_mut().execution.target_partitions = 1;
    match at_once(&session, subquery, outer, any_row).await {
        // The error may come from a row that no run would read, or from the size of the batch. Otherwise the separate runs raise it again.
        Err(error) if cancel::check().is_ok() => {
            tracing::debug!(%error, "a subquery's runs are made one by one");
            Ok(None)
        }
        rows => rows,
    }
}

async fn at_once(session: &SessionState, subquery: &LogicalPlan, outer: Vec<ArrayRef>, any_row: bool) -> Result<Option<Vec<RecordBatch>>> {
    let count = outer.first().map_or(0, |values| values.len()) as u64;
    let read = outer_references(subquery)?;
    let runs = table_of_runs(&read, &outer)?;
    let columns: Vec<Column> = read.into_iter().map(|(_, column)| column).collect();
    let unqualified: Vec<Expr> =
        runs.schema().columns().into_iter().map(|column| Expr::Column(column.clone()).alias(column.name)).collect();
    let runs = BatchedRuns::new(runs.project(unqualified)?.build()?, &columns);
    let Some(plan) = (if any_row { runs.any_row(subquery)? } else { runs.rows(subquery)? }) else { return Ok(None) };

    let (operators, _) = Box::pin(of_resolved(session, &pipeline::before_run(plan, &Weak::new())?)).await?;
    let schema = operators.schema();
    let mut rows = concat_batches(&schema, &collect(operators, task_context(session)).await?)?;
    let numbers = rows.column(rows.num_columns() - 1).as_primitive::<UInt64Type>().values().clone();
    rows = rows.project(&(0..rows.num_columns() - 1).collect::<Vec<_>>())?;
    let start = |run: u64| numbers.partition_point(|number| *number < run);
    Ok(Some((0..count).map(|run| rows.slice(start(run), start(run + 1) - start(run))).collect()))
}

/// Builds a table of a correlated subquery's outer values, with one numbered row for each execution of the subquery. The table has the same
/// name as the column of those numbers.
pub(super) fn table_of_runs(outer: &[(FieldRef, Column)], values: &[ArrayRef]) -> Result<LogicalPlanBuilder> {
    let fields = outer.iter().zip(values).enumerate().map(|(at, ((field, _), values))| {
        field.as_ref().clone().with_name(outer_name(at)).with_data_type(values.data_type().clone()).with_nullable(true)
    });
    let schema = Arc::new(Schema::new(fields.chain([Field::new(RUN, DataType::UInt64, false)]).collect::<Vec<_>>()));
    let numbers: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..values.first().map_or(0, |values| values.len()) as u64));
    let runs = RecordBatch::try_new(schema.clone(), values.iter().cloned().chain([numbers]).collect())?;
    LogicalPlanBuilder::scan(RUN, provider_as_source(Arc::new(MemTable::try_new(schema, vec![vec![runs]])?)), None)
}
