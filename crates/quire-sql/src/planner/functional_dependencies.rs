//! Corrects the functional dependencies of the relations in FROM, before the query around them is planned, and the types of their set operations
//! and of what `unnest` gives.
//!
//! When a query groups by a key, DataFusion also groups by every column that the key determines, so that these may be selected. It reads
//! from the relations' schemas what determines what. For subqueries, WITH queries and views these claim too much
//! ([`quire_optimizer::with_true_dependencies`]), and the query would be grouped by more columns than it says.

use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::Result;
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::sql::sqlparser::ast::TableFactor;
use quire_optimizer::{with_true_dependencies, without_dependencies};

use crate::planner::volatile_values::Copies;
use crate::planner::{set_operations, unnested_arrays};

/// Has relations planned as they are, and looks at what became of them.
#[derive(Debug, Default)]
pub(crate) struct TrueRelations {
    /// Whether the relation that comes next is the one that is to be planned.
    is_asked: AtomicBool,
    copies: Copies,
}

impl RelationPlanner for TrueRelations {
    fn plan_relation(&self, relation: TableFactor, context: &mut dyn RelationPlannerContext) -> Result<RelationPlanning> {
        let may_group = matches!(relation, TableFactor::Derived { .. } | TableFactor::Table { args: None, .. });
        let is_unnest = matches!(relation, TableFactor::UNNEST { .. });
        if self.is_asked.swap(false, Ordering::Relaxed) || !(may_group || is_unnest) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let is_with_query = matches!(&relation, TableFactor::Table { name, .. } if name.0.len() == 1);
        let is_lateral = matches!(relation, TableFactor::Derived { lateral: true, .. });
        self.is_asked.store(true, Ordering::Relaxed);
        let plan = context.plan(relation);
        self.is_asked.store(false, Ordering::Relaxed);
        if is_unnest {
            return Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(unnested_arrays::typed_relation(plan?)?, None))));
        }
        let plan = if is_with_query { self.copies.of_named(plan?)? } else { plan? };
        // The plan has its alias already.
        let plan = with_true_dependencies(set_operations::apply(plan)?)?;
        let planned = PlannedRelation::new(if is_lateral { without_dependencies(plan)? } else { plan }, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}
