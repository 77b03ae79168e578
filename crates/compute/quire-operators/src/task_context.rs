//! The `TaskContext` of a running plan.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::Session as PlannerSession;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::logical_expr::LogicalPlan;

use crate::spill_limits::TempFileLimit;
use crate::{spill_limits, wide_rows};

/// Builds the context in which a plan's operators run: settings, the node's memory pool and the session's spill limit. It has no functions,
/// since the plan already contains them.
pub fn task_context(state: &dyn PlannerSession) -> Arc<TaskContext> {
    let runtime = spill_limits::of_session(state.runtime_env(), state.config().get_extension::<TempFileLimit>().as_deref());
    of_parts(state.session_id().to_owned(), runtime, state.config().clone())
}

/// Builds the [`task_context`] for the operators of `plan`, with the batch size that its [wide rows](wide_rows) need.
pub fn task_context_for(plan: &LogicalPlan, state: &dyn PlannerSession) -> Result<Arc<TaskContext>> {
    let task = task_context(state);
    let Some(config) = wide_rows::config_for(plan, state)? else { return Ok(task) };
    Ok(of_parts(task.session_id(), task.runtime_env(), config))
}

/// Returns a task context with the same settings and another runtime, and so another memory pool.
pub fn with_runtime(task: &TaskContext, runtime: RuntimeEnv) -> Arc<TaskContext> {
    of_parts(task.session_id(), Arc::new(runtime), task.session_config().clone())
}

pub(crate) fn of_parts(session: String, runtime: Arc<RuntimeEnv>, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(None, session, config, HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new(), runtime))
}
