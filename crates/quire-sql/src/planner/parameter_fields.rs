//! What a plan says of the types of its parameters: the planner knows those beside an operator, and here are those among values of one type.

use std::collections::HashMap;

use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::planner::operands::operand_field;
use crate::planner::untyped_literals;

/// By their names. Of several places the first that says something counts: `id = $1 OR $1 IS NULL`.
pub(crate) fn of(plan: &LogicalPlan) -> Result<HashMap<String, FieldRef>> {
    let (mut inferred, mut among) = (HashMap::new(), HashMap::new());
    plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        let field_of = |value: &&Expr| match value {
            Expr::Placeholder(_) | Expr::Literal(ScalarValue::Utf8(_), None) => None,
            value => operand_field(value, &schema).ok().filter(|field| !field.data_type().is_null()),
        };
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                if let Expr::Placeholder(Placeholder { id, field: Some(field) }) = expr
                    && !field.data_type().is_null()
                {
                    inferred.entry(id.clone()).or_insert_with(|| field.clone());
                }
                for group in groups(expr) {
                    let names: Vec<&String> = group.iter().filter_map(|value| name(value)).collect();
                    let Some(field) = names.first().and_then(|_| group.iter().find_map(field_of)) else { continue };
                    for name in names {
                        among.entry(name.clone()).or_insert_with(|| field.clone());
                    }
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    among.extend(inferred);
    Ok(among)
}

fn name(value: &Expr) -> Option<&String> {
    if let Expr::Placeholder(Placeholder { id, .. }) = value { Some(id) } else { None }
}

fn groups(expr: &Expr) -> Vec<Vec<&Expr>> {
    match expr {
        Expr::ScalarFunction(call) if call.func.name() == "make_array" => vec![call.args.iter().collect()],
        other => untyped_literals::groups(other),
    }
}
