//! Plans and runs a correlated subquery for one outer row at a time.
//!
//! The first runs are planned with their values as constants. Then generic operators are built (`subquery_operators`), which save each run
//! its planning. They are used unless they read many more rows, as PostgreSQL chooses between custom and generic plans.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::{Column, Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::{BoxFuture, FutureExt};
use quire_kit::cancel;
use quire_optimizer::contains_node;
use quire_table::scan_exec::rows_scanned;

use crate::correlation::plan_varies;
use crate::pipeline;
use crate::plan_nodes::table_of;
use crate::subqueries::many_runs::ROWS_PER_RUN;
use crate::subqueries::open_values::open;
use crate::subqueries::outer_values::substituted;
use crate::subqueries::per_row_subqueries::{State, of_optimized, physical_plan};
use crate::subqueries::subquery_operators::SubqueryOperators;

/// The number of runs of a correlated subquery that are each planned with their own outer values. After them, a reusable generic plan is
/// tried.
const PLANNED_RUNS: u64 = 3;

/// The maximum number of optimized plans that a correlated subquery caches by outer values; further plans are not cached. Each takes some
/// tens of kilobytes.
const OPTIMIZED_MAX: usize = 256;

/// A callback that executes a subquery's physical plan and consumes its rows.
pub(crate) type Reader<'a, T> = &'a (dyn Fn(Arc<dyn ExecutionPlan>) -> BoxFuture<'a, Result<T>> + Sync);

/// The custom and generic plans of a correlated subquery, for runs that are made one after another.
pub(crate) struct SubqueryPlans {
    plan: LogicalPlan,
    /// The outer columns that the subquery reads.
    columns: Vec<Column>,
    state: State,
    /// Whether the subquery always returns the same rows for the same outer values.
    pub(crate) is_same_each_time: bool,
    planned: RunTotals,
    open: RunTotals,
    /// The subquery's physical plan that is reused for all outer values: `None` before planning it was tried, `Some(None)` if no such plan
    /// can be used.
    operators: Option<Option<SubqueryOperators>>,
    /// The optimized plans of a volatile subquery, by outer values. Only such a subquery runs again for the same values.
    optimized: HashMap<Vec<ScalarValue>, LogicalPlan>,
}

/// Counts a subquery's runs and the table rows that they have scanned.
#[derive(Default)]
struct RunTotals {
    runs: u64,
    rows: u64,
}

impl RunTotals {
    fn add(&mut self, ended: &Arc<dyn ExecutionPlan>) {
        self.runs += 1;
        self.rows += rows_scanned(ended);
    }

    fn rows_per_run(&self) -> u64 {
        self.rows / self.runs.max(1)
    }
}

impl SubqueryPlans {
    /// Prepares a correlated subquery for repeated runs. With `any_row`, each run stops after one row.
    pub(crate) fn new(subquery: &LogicalPlan, columns: &[Column], any_row: bool, state: &State) -> Result<SubqueryPlans> {
        let plan = LogicalPlanBuilder::from(subquery.clone());
        // At SERIALIZABLE a scan records what it reads when it is planned.
        let is_certified = |node: &LogicalPlan| {
            Ok(matches!(node, LogicalPlan::TableScan(scan) if table_of(scan).is_some_and(|table| table.reads.is_some())))
        };
        Ok(SubqueryPlans {
            plan: if any_row { plan.limit(0, Some(1))? } else { plan }.build()?,
            columns: columns.to_vec(),
            state: state.clone(),
            is_same_each_time: !plan_varies(subquery)?,
            planned: RunTotals::default(),
            open: RunTotals::default(),
            operators: contains_node(subquery, is_certified)?.then_some(None),
            optimized: HashMap::new(),
        })
    }

    /// Whether a correlated subquery's generic plan has proved unusable or too slow, so that each execution is planned separately.
    pub(super) fn plans_each_run(&self) -> bool {
        matches!(self.operators, Some(None)) || self.open.rows_per_run() > self.planned.rows_per_run() + ROWS_PER_RUN
    }

    /// Runs the subquery for the values `outer`: passes its physical plan to `read`, and returns the result.
    pub(crate) async fn run<T>(&mut self, session: &SessionState, outer: &[ScalarValue], read: Reader<'_, T>) -> Result<T> {
        if self.planned.runs >= PLANNED_RUNS && self.operators.is_none() {
            let operators = Box::pin(self.open_operators(session, outer)).await;
            self.operators = Some(operators.inspect_err(|error| tracing::debug!(%error, "a subquery is planned for each run")).ok());
        }
        if !self.plans_each_run()
            && let Some(Some(open)) = &mut self.operators
        {
            let error = match open.for_run(outer, session) {
                Ok(operators) => match read(operators.clone()).await {
                    // Some functions accept only a constant. A real error of the subquery recurs in the planned run.
                    Err(error) if self.is_same_each_time => error,
                    rows => {
                        self.open.add(&operators);
                        return rows;
                    }
                },
                Err(error) => error,
            };
            if cancel::check().is_err() {
                return Err(error);
            }
            tracing::debug!(%error, "a subquery is planned for each run from now on");
            self.operators = Some(None);
        }
        let operators = Box::pin(self.planned_operators(session, outer)).await?;
        let rows = read(operators.clone()).await;
        self.planned.add(&operators);
        rows
    }

    async fn open_operators(&self, session: &SessionState, outer: &[ScalarValue]) -> Result<SubqueryOperators> {
        let plan = self.with_values(outer.iter().enumerate().map(|(number, value)| open(number, value)))?;
        let state = self.state.clone();
        SubqueryOperators::of(session, |session| async move { Ok(physical_plan(&session, &plan, &state).await?.0) }.boxed()).await
    }

    async fn planned_operators(&mut self, session: &SessionState, outer: &[ScalarValue]) -> Result<Arc<dyn ExecutionPlan>> {
        if let Some(optimized) = self.optimized.get(outer) {
            return of_optimized(session, optimized).await;
        }
        let plan = self.with_values(outer.iter().map(|value| Expr::Literal(value.clone(), None)))?;
        let (physical, optimized) = physical_plan(session, &plan, &self.state).await?;
        if !self.is_same_each_time && self.optimized.len() < OPTIMIZED_MAX {
            self.optimized.extend(optimized.map(|optimized| (outer.to_vec(), optimized)));
        }
        Ok(physical)
    }

    /// Returns the subquery's plan with `values` in place of its outer references, ready for the optimizer.
    fn with_values(&self, values: impl Iterator<Item = Expr>) -> Result<LogicalPlan> {
        let values = self.columns.iter().cloned().zip(values).collect();
        pipeline::before_run(substituted(self.plan.clone(), &values)?, &self.state)
    }
}
