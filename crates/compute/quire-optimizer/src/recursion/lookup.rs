//! Fetches only those rows of a large table that match a recursion step's keys. Only the table's scan knows whether an index can find them.
//!
//! So the first steps look up their keys, until that has cost as much as reading the whole table. Then the table is read and kept for all
//! later steps. This takes at most twice as long as the better of the two strategies.

use std::sync::Arc;

use arrow::array::Array;
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, in_list, lit};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};

use super::table::values;

/// The fixed cost of one key lookup in a table, measured in sequentially scanned rows.
const ASKING_ROWS: usize = 20_000;
/// The most keys in one table lookup. For more, an index is no faster than a scan.
const KEYS_MAX: usize = 1024;
/// The name of the scan metric that counts the rows examined.
const LOOKED_AT: &str = "rows_scanned";

pub(super) struct Lookup {
    table: Arc<dyn ExecutionPlan>,
    /// The join key: the expression over the input, and the table column that it equals.
    key: (Arc<dyn PhysicalExpr>, Column),
    rows: usize,
    spent: usize,
}

impl Lookup {
    /// Creates the state for fetching a joined table's rows by key in each iteration of a recursive query. Returns `None` if such lookups
    /// cannot pay off.
    pub(super) fn of(table: &Arc<dyn ExecutionPlan>, keys: &[(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)]) -> Result<Option<Lookup>> {
        let column = |(of_input, of_table): &(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)| {
            Some((of_input.clone(), of_table.downcast_ref::<Column>()?.clone()))
        };
        let (Some(key), true) = (keys.iter().find_map(column), is_one_table(table)) else { return Ok(None) };
        let statistics = StatisticsContext::new().compute(table.as_ref(), &StatisticsArgs::new())?;
        let rows = statistics.num_rows.get_value().copied().unwrap_or(0);
        Ok((rows > 2 * ASKING_ROWS).then(|| Lookup { table: table.clone(), key, rows, spent: 0 }))
    }

    /// Builds a plan that fetches the table rows matching the keys in `input`. Returns `None` when the whole table should be read instead.
    pub(super) fn plan(&mut self, input: &[RecordBatch], config: &ConfigOptions) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        self.spent += ASKING_ROWS;
        if self.spent > self.rows || input.iter().map(RecordBatch::num_rows).sum::<usize>() > KEYS_MAX {
            return Ok(None);
        }
        let (of_input, column) = &self.key;
        let sought = input.iter().map(|batch| Ok(values(std::iter::once(of_input), batch)?.remove(0))).collect::<Result<Vec<_>>>()?;
        let sought = concat(&sought.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        let known = (0..sought.len()).filter(|row| sought.is_valid(*row));
        let list = known.map(|row| Ok(lit(ScalarValue::try_from_array(&sought, row)?))).collect::<Result<Vec<_>>>()?;
        let table = reset_plan_states(self.table.clone())?;
        let is_sought = match list.is_empty() {
            true => lit(false),
            false => in_list(Arc::new(column.clone()), list, &false, &table.schema())?,
        };
        FilterPushdown::new().optimize(Arc::new(FilterExec::try_new(is_sought, table)?), config).map(Some)
    }

    /// Adds the rows that an executed plan scanned to the total cost of the key lookups in a joined table.
    pub(super) fn count(&mut self, plan: &Arc<dyn ExecutionPlan>) {
        self.spent += looked_at(plan).unwrap_or(self.rows);
    }
}

/// Whether the plan reads a single table. Above a join, a predicate could be applied to the other side's column.
fn is_one_table(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.children()[..] {
        [] => true,
        [input] => is_one_table(input),
        _ => false,
    }
}

fn looked_at(plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let here = plan.metrics().and_then(|metrics| metrics.sum_by_name(LOOKED_AT)).map(|rows| rows.as_usize());
    here.or_else(|| plan.children().into_iter().find_map(looked_at))
}
