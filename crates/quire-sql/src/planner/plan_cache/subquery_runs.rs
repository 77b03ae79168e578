//! Runs a correlated subquery for many outer rows with a single plan, whose placeholders stand for the outer values.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use quire_walk::PlanWalk;

use crate::planner::plan_cache::open::OpenPlan;
use crate::planner::plan_cache::operators::Operators;
use crate::planner::plan_cache::plan_tables::table_of;
use crate::table::provider::QuireTable;

/// Of tables with fewer rows in all a run takes less time than to share it between processors.
const SHARED_ROWS_MIN: u64 = 1 << 16;

pub(crate) struct SubqueryRuns {
    open: OpenPlan,
    operators: Operators,
    tables: Vec<Arc<QuireTable>>,
    state: SessionState,
}

impl SubqueryRuns {
    /// `plan` has placeholders `$0`, `$1`, … in the places of the values, its types are resolved, and `given` are the values of one row. `None` if
    /// each run has to be planned.
    pub(crate) async fn of(plan: LogicalPlan, given: &[ScalarValue], session: &SessionState) -> Result<Option<SubqueryRuns>> {
        let Some(tables) = tables(&plan)? else { return Ok(None) };
        let state = session.clone();
        let types: Vec<_> = given.iter().map(ScalarValue::data_type).collect();
        let open = OpenPlan::of_types(plan, &types, &state)?;
        let operators = Operators::of(&open, &literals(given), &state).await?;
        Ok(operators.map(|operators| SubqueryRuns { open, operators, tables, state }))
    }

    /// The operators for other values, none of them NULL; `None` if these would make another plan.
    pub(crate) async fn run(&self, given: &[ScalarValue]) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let values = literals(given);
        match self.open.holds_for(&values) {
            true => self.operators.run(&values, &self.tables, &self.state).await,
            false => Ok(None),
        }
    }
}

/// Whether one processor should run a plan.
pub(crate) fn is_small(plan: &LogicalPlan) -> Result<bool> {
    Ok(rows_of_tables(plan)?.is_some_and(|rows| rows < SHARED_ROWS_MIN))
}

/// The rows that a plan's tables have together; `None` as for [`tables`].
pub(crate) fn rows_of_tables(plan: &LogicalPlan) -> Result<Option<u64>> {
    Ok(tables(plan)?.map(|tables| tables.iter().map(|table| table.row_count()).sum()))
}

fn literals(values: &[ScalarValue]) -> Vec<Expr> {
    values.iter().map(|value| Expr::Literal(value.clone(), None)).collect()
}

/// The tables that a plan reads; `None` if it reads anything else, or has to say what it reads.
fn tables(plan: &LogicalPlan) -> Result<Option<Vec<Arc<QuireTable>>>> {
    let mut tables = Some(vec![]);
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let known = table_of(scan).filter(|table| table.has_columns_only() && table.reads.is_none());
            tables = tables.take().zip(known).map(|(mut tables, table)| {
                tables.push(Arc::new(table.estimated()));
                tables
            });
        }
        Ok(if tables.is_some() { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(tables)
}
