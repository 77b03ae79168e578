//! Distributed queries: one query on several compute nodes, using `datafusion-distributed` ("the library").
//!
//! The session's node is the query's coordinator. It cuts a plan into stages where rows change partitions ([`Node::cut`]). A stage has
//! either one task, on the coordinator, or one task on each node of the team. A task on the coordinator is never serialized, so the
//! coordinator reads the rows that are in no segment, and runs each operator that cannot be sent. Each node applies the optimizer's last
//! rules to its own tasks.
//!
//! The crate knows neither SQL nor tables: a [`Host`] divides and encodes scans. It never retries a task. If a node is lost before the
//! first row, the single-node plan runs instead.
#![forbid(unsafe_code)]

use std::sync::Arc;

use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};

mod host;
pub use host::{Host, RowGroup, ScanRows};

mod node;
pub use node::Node;

mod cut;
pub use cut::CutOutcome;

mod semi_joins;

mod owners;

mod portable;

mod codec;

mod settings;

mod coordinator;
pub use coordinator::local_plan;

mod channels;

mod work;

mod task;

mod waiting_tasks;

mod port;
pub use port::TaskPort;

mod calls;

mod errors;

mod shown;
pub use shown::{StageExec, TaskFigures, shown_executor, shown_plan};

type Plan = Arc<dyn datafusion::physical_plan::ExecutionPlan>;
type Expr = Arc<dyn datafusion::physical_expr::PhysicalExpr>;

/// Returns the planner's estimate of an operator's row count.
fn expected_rows(plan: &Plan) -> Option<usize> {
    StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}
