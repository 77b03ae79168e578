//! Puts the values of an outer row into a subquery's plan.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery, Placeholder};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_walk::Walk;

use crate::correlation::as_subquery;
use crate::node_expressions::rewritten;

/// Attaches the SQL type metadata of an outer column to the value that replaces it. Without the metadata, a json value would be taken for
/// text.
fn typed(value: &Expr, field: &FieldRef) -> Expr {
    match value {
        Expr::Literal(value, _) => Expr::Literal(value.clone(), Some(FieldMetadata::from(field.as_ref()))),
        Expr::Placeholder(Placeholder { id, field: Some(own) }) => {
            let metadata = field.metadata().clone().into_iter().chain(own.metadata().clone()).collect();
            Expr::Placeholder(Placeholder::new_with_field(id.clone(), Some(Arc::new(own.as_ref().clone().with_metadata(metadata)))))
        }
        other => other.clone(),
    }
}

/// Replaces the outer references in a subquery's plan with `values`.
pub(super) fn substituted(plan: LogicalPlan, values: &HashMap<Column, Expr>) -> Result<LogicalPlan> {
    let within = |subquery: &Subquery| as_subquery(substituted(subquery.subquery.as_ref().clone(), values)?);
    if let LogicalPlan::Subquery(lateral) = &plan {
        let lateral = within(lateral)?;
        return Ok(if lateral.outer_ref_columns.is_empty() {
            Arc::unwrap_or_clone(lateral.subquery)
        } else {
            LogicalPlan::Subquery(lateral)
        });
    }
    let node = plan.map_children(|input| substituted(input, values).map(Transformed::yes))?.data;
    let changed = rewritten(node, |mut expr, _| {
        match &mut expr {
            Expr::OuterReferenceColumn(field, column) if values.contains_key(column) => {
                return Ok(Transformed::yes(typed(&values[column], field)));
            }
            Expr::ScalarSubquery(subquery) | Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }) => {
                *subquery = within(subquery)?;
            }
            _ => return Ok(Transformed::no(expr)),
        }
        Ok(Transformed::yes(expr))
    })?;
    Ok(changed.data)
}
