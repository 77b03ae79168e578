//! Lowers the batch size of a query whose casts make wide values.
//!
//! A batch of 8,192 sparse vectors takes some kilobytes, and 500 MiB after a cast to 16,000 dimensions. The batch size is lowered for the
//! whole query, because scans, joins and sorts evaluate casts too, and other operators would concatenate small batches again. Some
//! operators take the size when they are planned and others when they start, so both steps use [`config_for`].

use datafusion::catalog::Session as PlannerSession;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_functions::functions::{ASSIGN, CAST, cast_row_bytes};
use quire_walk::{PlanWalk, Walk};

/// How many batches of wide values for each partition fit in the memory for queries. Several batches are under way between operators, and
/// the operators need memory of their own.
const BATCHES_IN_MEMORY: usize = 8;

/// Returns the session's configuration with a lower batch size, if the results of a plan's casts need one to fit in memory.
pub fn config_for(plan: &LogicalPlan, session: &dyn PlannerSession) -> Result<Option<SessionConfig>> {
    let MemoryLimit::Finite(limit) = session.runtime_env().memory_pool.memory_limit() else { return Ok(None) };
    let config = session.config();
    let batch_bytes = limit / BATCHES_IN_MEMORY / config.target_partitions().max(1);
    let Some(rows) = batch_bytes.checked_div(row_bytes(plan)?) else { return Ok(None) };
    Ok((rows < config.batch_size()).then(|| config.clone().with_batch_size(rows.max(1))))
}

/// Returns the bytes that all casts of a plan may make of one row. A cast of a constant makes one value for a whole batch, and does not
/// count.
fn row_bytes(plan: &LogicalPlan) -> Result<usize> {
    let varies = |expr: &Expr| matches!(expr, Expr::Column(_) | Expr::OuterReferenceColumn(..)) || expr.is_volatile_node();
    let mut bytes = 0;
    plan.apply_throughout(|node| {
        node.apply_own_expressions(|root| {
            root.apply(|expr| {
                let cast_bytes = match expr {
                    Expr::ScalarFunction(call) if matches!(call.name(), CAST | ASSIGN) => cast_row_bytes(&call.func),
                    _ => 0,
                };
                if cast_bytes > 0 && expr.exists(|part| Ok(varies(part)))? {
                    bytes += cast_bytes;
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(bytes)
}
