//! Values of `regclass` and its kind are bigints to the planner, with a note of their type that some expressions lose. Here the note is
//! made again where it matters: where one of several values is chosen, and where a value becomes a text.

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use quire_functions::functions::{CAST, cast_udf};
use quire_optimizer::{contains_node, has_expression};
use quire_types::{FIELD_SQL_TYPE, Reg, SqlType};
use quire_walk::PlanWalk;

use crate::planner::node_expressions::{chosen, rewritten};
use crate::planner::operands::operand_field;

/// Functions that take a value of any type for its text.
const OF_TEXTS: [&str; 14] = [
    "concat",
    "concat_ws",
    "format",
    "quote_ident",
    "quote_literal",
    "quote_nullable",
    "to_json",
    "to_jsonb",
    "json_build_array",
    "jsonb_build_array",
    "json_build_object",
    "jsonb_build_object",
    "quire_json_item",
    "quire_json_member",
];

/// The plan with such notes.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_one = |node: &LogicalPlan| {
        let is_one = |ty: Option<SqlType>| matches!(ty, Some(SqlType::Reg(_))) || is_array_of_them(ty);
        let mut noted_fields = node.schema().fields().iter().filter(|field| field.data_type().is_nested() || noted(field).is_some());
        Ok(noted_fields.any(|field| is_one(SqlType::of_field(field))) || has_expression(node, |expr| is_one(cast_type(expr)))?)
    };
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    // What is above a column that is found to be one must hear of it.
    let mut is_other = false;
    let changed = plan.transform_up_throughout(|node| {
        let schema = merge_schema(&node.inputs());
        let node = rewritten(node, |expr, _| Ok(with_notes(expr, &schema)))?;
        is_other |= node.transformed;
        if is_other && !node.transformed { node.map_data(LogicalPlan::recompute_schema) } else { Ok(node) }
    })?;
    Ok(changed.data)
}

fn is_array_of_them(ty: Option<SqlType>) -> bool {
    matches!(ty.and_then(SqlType::element), Some(SqlType::Reg(_)))
}

fn noted(field: &Field) -> Option<Reg> {
    Reg::named(field.metadata().get(FIELD_SQL_TYPE).filter(|_| *field.data_type() == DataType::Int64)?)
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<Reg> {
    noted(operand_field(expr, schema).ok()?.as_ref())
}

/// What a cast is to.
fn cast_type(expr: &Expr) -> Option<SqlType> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let (CAST, [_, Expr::Literal(name, _)]) = (call.func.name(), call.args.as_slice()) else { return None };
    SqlType::parse_name(name.try_as_str().flatten()?)
}

fn cast(expr: Expr, ty: SqlType) -> Expr {
    cast_udf().call(vec![expr, lit(ty.name())])
}

fn with_notes(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let among = match &expr {
        Expr::ScalarFunction(call) if matches!(call.func.name(), "greatest" | "least") => call.args.iter().collect(),
        other => chosen(other),
    };
    if let Some(reg) = among.into_iter().find_map(|value| type_of(value, schema)) {
        return Transformed::yes(cast(expr, SqlType::Reg(reg)));
    }
    let is_cast_to_text = cast_type(&expr).is_some_and(SqlType::is_read_as_text);
    let Expr::ScalarFunction(mut call) = expr else { return Transformed::no(expr) };
    if let ("array_to_string", Some(array)) = (call.func.name(), call.args.first_mut())
        && operand_field(array, schema).is_ok_and(|field| is_array_of_them(SqlType::of_field(&field)))
    {
        *array = cast(std::mem::take(array), SqlType::Text.array());
        return Transformed::yes(Expr::ScalarFunction(call));
    }
    let makes_text = is_cast_to_text || OF_TEXTS.contains(&call.func.name());
    let mut is_changed = false;
    for argument in call.args.iter_mut().filter(|_| makes_text) {
        let Some(reg) = type_of(argument, schema) else { continue };
        let value = cast(std::mem::take(argument), SqlType::Reg(reg));
        *argument = if is_cast_to_text { value } else { cast(value, SqlType::Text) };
        is_changed = true;
    }
    Transformed::new_transformed(Expr::ScalarFunction(call), is_changed)
}
