//! Corrects the filters and keys of sort-merge joins, which run with `quire.hash_joins = off`.
//!
//! DataFusion 55.2 (`SortMergeJoinExec`) pushes a projection into the inputs of such a join, while its filter keeps reading the old column
//! positions. It ignores a filter that reads no column, such as `random() < 0.1` or a subquery's value. In an outer join it passes the
//! NULLs of a missing row to the filter, and fails if the column is NOT NULL. For IN and EXISTS it cannot compare a `timestamptz`, a
//! `time`, an array, a range or NaN with a value of the previous batch.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinSide, Result};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::CastExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::SortMergeJoinExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use quire_walk::Walk;

use super::PhysicalRule;
use crate::{barrier, ordered_bytes};

/// A wrapper around DataFusion's projection pushdown that corrects sort-merge joins and keeps projections out of them.
#[derive(Debug)]
pub(super) struct BesideSortingJoins(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for BesideSortingJoins {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.is::<SortMergeJoinExec>()))? {
            return self.0.optimize(plan, config);
        }
        let plan = plan.transform_up(|node| mended(node, config)).data()?;
        barrier::removed(self.0.optimize(barrier::raised(plan, |node| node.is::<SortMergeJoinExec>())?, config)?)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

fn mended(node: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(join) = node.downcast_ref::<SortMergeJoinExec>() else { return Ok(Transformed::no(node)) };
    let (left, right) = (join.left.clone(), join.right.clone());
    let condition = join.filter.as_ref().map(|condition| with_columns(condition, &left.schema())).transpose()?;
    let keys =
        join.on.iter().map(|(one, other)| Ok((comparable(one, &left.schema(), config)?, comparable(other, &right.schema(), config)?)));
    let keys = keys.collect::<Result<_>>()?;
    let join = SortMergeJoinExec::try_new(left, right, keys, condition, join.join_type, join.sort_options.clone(), join.null_equality)?;
    Ok(Transformed::yes(Arc::new(join)))
}

/// Rewrites a join filter so that it has at least one column and all its columns are nullable.
fn with_columns(condition: &JoinFilter, left: &Schema) -> Result<JoinFilter> {
    let (columns, schema) = match condition.column_indices() {
        // The left input has a column, because the key reads one.
        [] => (vec![ColumnIndex { index: 0, side: JoinSide::Left }], Arc::new(left.project(&[0])?)),
        columns => (columns.to_vec(), condition.schema().clone()),
    };
    let fields: Vec<_> = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
    Ok(JoinFilter::new(condition.expression().clone(), columns, Arc::new(Schema::new(fields))))
}

/// Converts a join key to a type that the sort-merge join can compare: times to integers, and floats and nested values to ordered bytes.
fn comparable(key: &Arc<dyn PhysicalExpr>, schema: &Schema, config: &ConfigOptions) -> Result<Arc<dyn PhysicalExpr>> {
    Ok(match key.data_type(schema)? {
        DataType::Timestamp(_, Some(_)) | DataType::Time64(_) => Arc::new(CastExpr::new(key.clone(), DataType::Int64, None)),
        ty if ty.is_floating() || ty.is_nested() => {
            Arc::new(ScalarFunctionExpr::try_new(ordered_bytes(), vec![key.clone()], schema, Arc::new(config.clone()))?)
        }
        _ => key.clone(),
    })
}
