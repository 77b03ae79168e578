//! Lowers the batch size of a query that reads wide columns, or whose casts make wide values.
//!
//! A batch of 8,192 sparse vectors takes some kilobytes, and 500 MiB after a cast to 16,000 dimensions. The batch size is lowered for the
//! whole query, because scans, joins and sorts evaluate casts too, and other operators would concatenate small batches again. Some
//! operators take the size when they are planned and others when they start, so both steps use [`config_for`].

use datafusion::catalog::Session as PlannerSession;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_functions::functions::{ASSIGN, CAST, cast_row_bytes};
use quire_walk::{PlanWalk, Walk};

/// How many batches of wide values for each partition fit in the memory for queries. Several batches are under way between operators, and
/// the operators need memory of their own.
const BATCHES_IN_MEMORY: usize = 8;

/// How many batches of stored wide values for each partition fit in the memory for queries. An operator that spills holds a batch for each
/// of its files.
const STORED_BATCHES_IN_MEMORY: usize = 128;
/// The size of a batch of stored wide values that is reached with any amount of memory.
const STORED_BATCH_BYTES_MAX: usize = 8 << 20;

/// Returns the session's configuration with a lower batch size, if a plan's rows need one to fit in memory.
pub fn config_for(plan: &LogicalPlan, session: &dyn PlannerSession) -> Result<Option<SessionConfig>> {
    let MemoryLimit::Finite(limit) = session.runtime_env().memory_pool.memory_limit() else { return Ok(None) };
    let config = session.config();
    let share = limit / config.target_partitions().max(1);
    let of_casts = (share / BATCHES_IN_MEMORY).checked_div(cast_bytes(plan)?);
    let of_columns = (share / STORED_BATCHES_IN_MEMORY).min(STORED_BATCH_BYTES_MAX).checked_div(stored_bytes(plan)?);
    let Some(rows) = of_casts.into_iter().chain(of_columns).min() else { return Ok(None) };
    Ok((rows < config.batch_size()).then(|| config.clone().with_batch_size(rows.max(1))))
}

/// Returns the most bytes that a row of one of a plan's tables has in the columns that are read and whose size is known.
pub fn stored_bytes(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0;
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(statistics) = source_as_provider(&scan.source).ok().and_then(|table| table.statistics())
        {
            let is_read = |position: &usize| scan.projection.as_ref().is_none_or(|read| read.contains(position));
            let columns = statistics.column_statistics.iter().enumerate().filter(|(position, _)| is_read(position));
            let all: usize = columns.filter_map(|(_, column)| column.byte_size.get_value()).sum();
            bytes = bytes.max(all / statistics.num_rows.get_value().map_or(usize::MAX, |rows| (*rows).max(1)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(bytes)
}

/// Returns the bytes that all casts of a plan may make of one row. A cast of a constant makes one value for a whole batch, and does not
/// count.
fn cast_bytes(plan: &LogicalPlan) -> Result<usize> {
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
