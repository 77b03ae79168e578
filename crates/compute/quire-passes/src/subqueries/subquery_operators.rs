//! The physical operators of a correlated subquery, planned once for any outer row (`open_values`). Each run gets a copy.
//!
//! They are stored as they are before the rules that create filters for a single run ([`rules_of_run`]).

use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use futures::future::{BoxFuture, FutureExt};
use quire_operators::fresh_operators;
use quire_optimizer::rules_of_run;
use quire_table::scan_exec::ScanExec;

use crate::subqueries::open_values::{OpenValues, with_constants};

pub(crate) struct SubqueryOperators {
    operators: Arc<dyn ExecutionPlan>,
    values: OpenValues,
}

impl SubqueryOperators {
    /// Plans a correlated subquery's reusable operators by calling `plan` with a copy of the session that supports placeholders for the
    /// outer values.
    pub(crate) async fn of<'a>(
        session: &SessionState,
        plan: impl FnOnce(SessionState) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>>,
    ) -> Result<SubqueryOperators> {
        let values = OpenValues::default();
        let planner = Planner { values: values.clone(), of_session: session.query_planner().clone() };
        let (rules, _) = rules_of_run(session.physical_optimizers());
        let open = SessionStateBuilder::new_from_existing(session.clone()).with_physical_optimizer_rules(rules.to_vec());
        let mut open = open.with_query_planner(Arc::new(planner)).build();
        open.mark_start_execution();
        Ok(SubqueryOperators { operators: plan(open).await?, values })
    }

    /// Returns a copy of a correlated subquery's operators for an execution with the values `outer`. The previous execution must have
    /// ended.
    pub(super) fn for_run(&mut self, outer: &[ScalarValue], session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
        self.values.put(outer);
        let (_, rules) = rules_of_run(session.physical_optimizers());
        rules.iter().try_fold(copy(&self.operators)?, |plan, rule| rule.optimize(plan, session.config_options()))
    }
}

fn copy(node: &Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = node.downcast_ref::<ScanExec>() {
        let (filters, schema) = scan.filters();
        return Ok(Arc::new(scan.filtered_by(filters.iter().map(|filter| with_constants(filter, schema)).collect::<Result<_>>()?)));
    }
    let inputs = node.children().into_iter().map(copy).collect::<Result<Vec<_>>>()?;
    if inputs.is_empty() {
        return node.clone().reset_state();
    }
    let copy = fresh_operators::over(node, inputs)?;
    // All runs share the result slots of scalar subqueries.
    if copy.is::<ScalarSubqueryExec>() { copy.reset_state() } else { Ok(copy) }
}

#[derive(Debug)]
struct Planner {
    values: OpenValues,
    of_session: Arc<dyn QueryPlanner + Send + Sync>,
}

impl Planner {
    fn operators<'a>(&'a self, plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        async move { self.of_session.create_physical_plan(&self.values.read_by(plan.clone())?, session).await }.boxed()
    }
}

impl QueryPlanner for Planner {
    fn create_physical_plan<'s, 'a, 'b, 'f>(
        &'s self,
        plan: &'a LogicalPlan,
        session: &'b dyn Session,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
    {
        self.operators(plan, session)
    }
}
