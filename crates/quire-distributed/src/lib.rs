//! One query on several compute nodes, by `datafusion-distributed`.
//!
//! The session's node is the query's coordinator. It cuts a plan into stages at the places where rows change partitions ([`Node::cut`]). A
//! stage has one task, on the coordinator, or one task on each node of the team. A task on the coordinator is never encoded: so the
//! coordinator reads the rows that are in no segment, and runs each operator that cannot travel. Each node applies the optimizer's last rules
//! to its own tasks.
//!
//! The crate knows no SQL and no table: a [`Host`] divides and encodes scans. It never repeats a task. When a node is lost before the first
//! row, the plan for one node runs instead.
#![forbid(unsafe_code)]

use std::sync::Arc;

use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};

mod host;
pub use host::{Host, RowGroup, ScanRows};

mod node;
pub use node::Node;

mod cut;
pub use cut::Cut;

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
pub use shown::{StageExec, TaskFigures, shown_plan};

type Plan = Arc<dyn datafusion::physical_plan::ExecutionPlan>;
type Expr = Arc<dyn datafusion::physical_expr::PhysicalExpr>;

/// The planner's estimate of an operator's rows.
fn expected_rows(plan: &Plan) -> Option<usize> {
    StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}
