//! What a plan says of the types of its parameters: the planner knows those beside an operator, and here are those among values of one type, and in
//! the queries of a set operation.

use std::collections::HashMap;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::queries_of;
use crate::planner::operands::operand_field;
use crate::planner::untyped_literals;
use crate::postgres::signatures;

/// By their names. Of several places the first that says something counts: `id = $1 OR $1 IS NULL`.
pub(crate) fn of(plan: &LogicalPlan) -> Result<HashMap<String, FieldRef>> {
    let (mut inferred, mut among) = (HashMap::new(), HashMap::new());
    plan.apply_throughout(|node| {
        for (name, field) in of_queries(&queries_of(node)) {
            among.entry(name).or_insert(field);
        }
        let schema = merge_schema(&node.inputs());
        let field_of = |value: &&Expr| match value {
            Expr::Placeholder(_) | Expr::Literal(ScalarValue::Utf8(_), None) => None,
            value => operand_field(value, &schema).ok().filter(|field| !field.data_type().is_null()),
        };
        node.apply_own_expressions(|expr| {
            expr.apply(|expr| {
                if let Expr::Placeholder(Placeholder { id, field: Some(field) }) = expr
                    && !field.data_type().is_null()
                {
                    inferred.entry(id.clone()).or_insert_with(|| field.clone());
                }
                if let Expr::ScalarFunction(call) = expr
                    && call.args.iter().any(|arg| name(arg).is_some())
                {
                    let known: Vec<Option<SqlType>> = call.args.iter().map(|arg| SqlType::of_field(field_of(&arg)?.as_ref())).collect();
                    for (name, field) in
                        call.args.iter().enumerate().filter_map(|(at, arg)| name(arg).zip(argument(call.name(), &known, at)))
                    {
                        among.entry(name.clone()).or_insert(field);
                    }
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

/// What a function takes at a place, where that follows from the arguments whose types are known.
fn argument(function: &str, known: &[Option<SqlType>], at: usize) -> Option<FieldRef> {
    let types = || known.iter().flatten().copied();
    let ty = match (function, at) {
        ("overlaps", _) => types().next(),
        ("array_prepend", 0) | ("array_append" | "array_remove" | "array_replace" | "array_position" | "array_positions", 1..) => {
            types().find_map(SqlType::element)
        }
        ("quire_item" | "quire_slice", 1..) => types().next()?.element().map(|_| SqlType::Int4),
        _ => signatures::argument(function, known, at),
    };
    ty.map(|ty| ty.field("", true).into())
}

/// The parameters that are results by themselves, each with the column that another query has in its place.
fn of_queries(queries: &[&LogicalPlan]) -> Vec<(String, FieldRef)> {
    let is_typed = |field: &&FieldRef| !matches!(field.data_type(), DataType::Null | DataType::Utf8);
    let field = |at: usize| queries.iter().filter_map(|query| query.schema().fields().get(at)).find(is_typed).cloned();
    let results = queries.iter().flat_map(|query| results(query).iter().enumerate());
    results.filter_map(|(at, result)| Some((name(result)?.clone(), field(at)?))).collect()
}

fn results(query: &LogicalPlan) -> &[Expr] {
    match query {
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Distinct(Distinct::All(rows)) => results(rows),
        _ => &[],
    }
}

fn name(value: &Expr) -> Option<&String> {
    match value {
        Expr::Placeholder(Placeholder { id, .. }) => Some(id),
        Expr::Alias(alias) => name(&alias.expr),
        _ => None,
    }
}

fn groups(expr: &Expr) -> Vec<Vec<&Expr>> {
    match expr {
        Expr::ScalarFunction(call) if call.func.name() == "make_array" => vec![call.args.iter().collect()],
        other => untyped_literals::groups(other),
    }
}
