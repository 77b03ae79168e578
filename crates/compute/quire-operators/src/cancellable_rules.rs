//! Propagates a statement's cancellation to the optimizer's rules and to the tasks that operators start.

use std::any::Any;
use std::sync::Arc;

use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DataFusionError, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule};
use datafusion::physical_plan::ExecutionPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::cancel;

use crate::phases;

/// Makes the tasks that DataFusion's operators start inherit the cancellation and the phase timers of their statement.
pub fn propagate_cancellation() {
    if set_join_set_tracer(&CancelPropagator).is_err() {
        tracing::debug!("tasks of operators are marked already, by another engine of the process");
    }
}

struct CancelPropagator;

impl JoinSetTracer for CancelPropagator {
    fn trace_future(&self, task: BoxFuture<'static, Box<dyn Any + Send>>) -> BoxFuture<'static, Box<dyn Any + Send>> {
        match cancel::current() {
            Some(cancel) => cancel.during(phases::carried(task)).boxed(),
            None => phases::carried(task).boxed(),
        }
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> {
        match cancel::current() {
            Some(cancel) => Box::new(move || cancel.within(work)),
            None => work,
        }
    }
}

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Wraps logical optimizer rules so that planning ends when the statement is cancelled.
pub fn until_cancelled(rules: Vec<LogicalRule>) -> Vec<LogicalRule> {
    rules.into_iter().map(|rule| Arc::new(UntilCancelled(rule)) as LogicalRule).collect()
}

/// Wraps physical optimizer rules so that planning ends when the statement is cancelled.
pub fn physical_until_cancelled(rules: Vec<PhysicalRule>) -> Vec<PhysicalRule> {
    rules.into_iter().map(|rule| Arc::new(UntilCancelled(rule)) as PhysicalRule).collect()
}

#[derive(Debug)]
struct UntilCancelled<R>(R);

/// Runs a step of planning, unless the statement is cancelled. A cancel during the step ends it at its next checkpoint.
pub fn unless_cancelled<T>(step: impl FnOnce() -> Result<T>) -> Result<T> {
    let outcome = cancel::check().and_then(|()| cancel::interruptible(step));
    outcome.map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?
}

impl OptimizerRule for UntilCancelled<LogicalRule> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>, DataFusionError> {
        unless_cancelled(|| self.0.rewrite(plan, config))
    }
}

impl PhysicalOptimizerRule for UntilCancelled<PhysicalRule> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        unless_cancelled(|| self.0.optimize(plan, config))
    }

    fn optimize_with_context(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: &dyn PhysicalOptimizerContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        unless_cancelled(|| self.0.optimize_with_context(plan, context))
    }
}
