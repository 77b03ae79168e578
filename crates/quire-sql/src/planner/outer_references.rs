//! The columns of the query around it that a subquery reads, and its plan with values in their places.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, Result};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::rewritten;

fn holds(schemas: &[DFSchemaRef], column: &Column) -> bool {
    schemas.iter().any(|schema| schema.has_column(column))
}

/// The columns of the query around it that a subquery refers to.
pub(super) fn outer_references(plan: &LogicalPlan) -> Result<Vec<(FieldRef, Column)>> {
    let mut found: Vec<(FieldRef, Column)> = vec![];
    let inputs: Vec<DFSchemaRef> = plan.inputs().iter().map(|input| input.schema().clone()).collect();
    plan.apply_own_expressions(|expr| {
        expr.apply(|expr| {
            found.extend(match expr {
                Expr::OuterReferenceColumn(field, column) => vec![(field.clone(), column.clone())],
                Expr::ScalarSubquery(subquery) => further_out(subquery, &inputs)?,
                Expr::Exists(exists) => further_out(&exists.subquery, &inputs)?,
                Expr::InSubquery(within) => further_out(&within.subquery, &inputs)?,
                Expr::SetComparison(compared) => further_out(&compared.subquery, &inputs)?,
                _ => vec![],
            });
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    for (position, input) in plan.inputs().into_iter().enumerate() {
        let mut inner = outer_references(input)?;
        if position == 1 && matches!(plan, LogicalPlan::Join(_)) {
            // LATERAL: what the left side has is not further out.
            inner.retain(|(_, column)| !inputs[0].has_column(column));
        }
        found.extend(inner);
    }
    let mut known = HashSet::new();
    found.retain(|(_, column)| known.insert(column.clone()));
    Ok(found)
}

/// What a subquery within a subquery refers to beyond the one around it.
pub(super) fn further_out(subquery: &Subquery, around: &[DFSchemaRef]) -> Result<Vec<(FieldRef, Column)>> {
    let mut references = outer_references(&subquery.subquery)?;
    references.retain(|(_, column)| !holds(around, column));
    Ok(references)
}

/// What stands for a column of the query around a subquery, with its type by SQL: a json is a text otherwise.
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

/// The subquery's plan with constants for the columns of the query around it.
pub(super) fn substituted(plan: LogicalPlan, values: &HashMap<Column, Expr>) -> Result<LogicalPlan> {
    let within = |subquery: Subquery, inputs: &[DFSchemaRef]| -> Result<Subquery> {
        let mut values = values.clone();
        values.retain(|column, _| !holds(inputs, column));
        let plan = substituted(subquery.subquery.as_ref().clone(), &values)?;
        let known = |expr: &Expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if values.contains_key(column));
        let outer_ref_columns = subquery.outer_ref_columns.iter().filter(|expr| !known(expr)).cloned().collect();
        Ok(Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: subquery.spans })
    };
    // LATERAL, as in a view, may read a relation that is called like one further out.
    let mut beside = vec![];
    let is_join = matches!(plan, LogicalPlan::Join(_));
    let plan = plan.map_children(|input| {
        let mut values = values.clone();
        values.retain(|column, _| !holds(&beside, column));
        beside.extend(is_join.then(|| input.schema().clone()));
        substituted(input, &values).map(Transformed::yes)
    })?;
    let changed = plan.transform_data(|node| {
        if let LogicalPlan::Subquery(subquery) = &node
            && outer_references(&subquery.subquery)?.is_empty()
        {
            // It has nothing left to wait for.
            return Ok(Transformed::yes(subquery.subquery.as_ref().clone()));
        }
        rewritten(node, |expr, inputs| match expr {
            Expr::OuterReferenceColumn(ref field, ref column) => match values.get(column) {
                Some(value) => Ok(Transformed::yes(typed(value, field))),
                None => Ok(Transformed::no(expr)),
            },
            Expr::ScalarSubquery(subquery) => Ok(Transformed::yes(Expr::ScalarSubquery(within(subquery, inputs)?))),
            Expr::Exists(mut exists) => {
                exists.subquery = within(exists.subquery, inputs)?;
                Ok(Transformed::yes(Expr::Exists(exists)))
            }
            Expr::InSubquery(mut of) => {
                of.subquery = within(of.subquery, inputs)?;
                Ok(Transformed::yes(Expr::InSubquery(of)))
            }
            Expr::SetComparison(mut compared) => {
                compared.subquery = within(compared.subquery, inputs)?;
                Ok(Transformed::yes(Expr::SetComparison(compared)))
            }
            other => Ok(Transformed::no(other)),
        })
    })?;
    Ok(changed.data)
}
