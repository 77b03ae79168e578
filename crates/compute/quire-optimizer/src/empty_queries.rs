//! Simplifies a union of which all branches but one are known to be empty.
//!
//! DataFusion's `PropagateEmptyRelation` selects the remaining branch's columns by the union's unqualified names. A predicate pushed
//! through that projection then binds to the first column of that name in the branch's joins. So the columns are selected by position here.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// A wrapper around DataFusion's `PropagateEmptyRelation` that selects the columns of a union's only remaining branch by position.
#[derive(Debug)]
pub(crate) struct EmptyRelationsByPosition(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for EmptyRelationsByPosition {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Union(union) = &plan else { return self.0.rewrite(plan, config) };
        let mut left =
            union.inputs.iter().filter(|input| !matches!(&***input, LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row));
        let (Some(query), None) = (left.next(), left.next()) else { return self.0.rewrite(plan, config) };
        let columns = query.schema().columns().into_iter().zip(union.schema.columns()).map(|(own, named)| match own == named {
            true => Expr::Column(own),
            false => Expr::Column(own).alias_qualified(named.relation, named.name),
        });
        let selected = Projection::try_new_with_schema(columns.collect(), query.clone(), union.schema.clone())?;
        Ok(Transformed::yes(LogicalPlan::Projection(selected)))
    }
}
