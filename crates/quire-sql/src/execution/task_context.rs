//! The `TaskContext` of a running plan.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::Session as PlannerSession;
use datafusion::execution::TaskContext;

/// What operators run with: settings and the node's memory. Functions are in the plan by then.
pub(crate) fn task_context(state: &dyn PlannerSession) -> Arc<TaskContext> {
    let (config, runtime) = (state.config().clone(), state.runtime_env().clone());
    let functions = (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    let context =
        TaskContext::new(None, state.session_id().to_owned(), config, functions.0, functions.1, functions.2, functions.3, runtime);
    Arc::new(context)
}
