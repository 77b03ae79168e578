//! The `TaskContext` of a running plan.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::Session as PlannerSession;
use datafusion::execution::TaskContext;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::runtime_env::RuntimeEnv;

use crate::execution::spill_limits;
use crate::execution::spill_limits::TempFileLimit;

/// Builds the context in which a plan's operators run: settings, the node's memory pool and the session's spill limit. It has no functions,
/// since the plan already contains them.
pub fn task_context(state: &dyn PlannerSession) -> Arc<TaskContext> {
    let runtime = spill_limits::of_session(state.runtime_env(), state.config().get_extension::<TempFileLimit>().as_deref());
    of_parts(state.session_id().to_owned(), runtime, state.config().clone())
}

/// Returns a task context with the same settings and another runtime, and so another memory pool.
pub fn with_runtime(task: &TaskContext, runtime: RuntimeEnv) -> Arc<TaskContext> {
    of_parts(task.session_id(), Arc::new(runtime), task.session_config().clone())
}

pub(super) fn of_parts(session: String, runtime: Arc<RuntimeEnv>, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(None, session, config, HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new(), runtime))
}
