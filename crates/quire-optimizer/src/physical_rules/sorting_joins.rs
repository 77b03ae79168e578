//! The conditions of joins that sort, which run where a hash join does not fit in memory.
//!
//! DataFusion 55.2 (`SortMergeJoinExec`) moves a projection into the inputs of such a join, and its condition goes on reading the columns in their
//! old places. It ignores a condition that reads no column, such as `random() < 0.1` or a subquery's value. And of an outer join it gives
//! the condition the NULLs that stand for a missing row, and fails where the column is NOT NULL.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinSide, Result};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::SortMergeJoinExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use quire_walk::Walk;

use super::PhysicalRule;
use crate::barrier;

/// DataFusion's rule that pushes projections down.
#[derive(Debug)]
pub(super) struct BesideSortingJoins(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for BesideSortingJoins {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let has_condition =
            |node: &Arc<dyn ExecutionPlan>| node.downcast_ref::<SortMergeJoinExec>().is_some_and(|join| join.filter.is_some());
        if !plan.exists(|node| Ok(has_condition(node)))? {
            return self.0.optimize(plan, config);
        }
        let plan = plan.transform_up(with_columns).data()?;
        barrier::removed(self.0.optimize(barrier::raised(plan, has_condition)?, config)?)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Such a join, whose condition has a column at least, and only columns that may be NULL.
fn with_columns(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(join) = node.downcast_ref::<SortMergeJoinExec>() else { return Ok(Transformed::no(node)) };
    let Some(condition) = &join.filter else { return Ok(Transformed::no(node)) };
    let (columns, schema) = match condition.column_indices() {
        // There is one: the key reads it.
        [] => (vec![ColumnIndex { index: 0, side: JoinSide::Left }], Arc::new(join.left.schema().project(&[0])?)),
        columns => (columns.to_vec(), condition.schema().clone()),
    };
    let fields: Vec<_> = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
    let condition = JoinFilter::new(condition.expression().clone(), columns, Arc::new(Schema::new(fields)));
    let (left, right, keys, order) = (join.left.clone(), join.right.clone(), join.on.clone(), join.sort_options.clone());
    let join = SortMergeJoinExec::try_new(left, right, keys, Some(condition), join.join_type, order, join.null_equality)?;
    Ok(Transformed::yes(Arc::new(join)))
}
