//! Values of `oid`, `regclass` and its kind are bigints to the planner, with a note of their type that some expressions lose. Here the note is
//! made again where it matters: where one of several values is chosen, and where a value becomes a text.

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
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
        let is_one = |ty: Option<SqlType>| matches!(ty, Some(SqlType::Oid | SqlType::Reg(_))) || is_array_of_them(ty);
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

fn noted(field: &Field) -> Option<SqlType> {
    let name = field.metadata().get(FIELD_SQL_TYPE).filter(|_| *field.data_type() == DataType::Int64)?;
    if name == "oid" { Some(SqlType::Oid) } else { Reg::named(name).map(SqlType::Reg) }
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    noted(operand_field(expr, schema).ok()?.as_ref())
}

/// The type of a choice among values. The type is `oid` only if no value can be outside the range of oids.
fn common_type(values: &[&Expr], schema: &DFSchema) -> Option<SqlType> {
    let types = || values.iter().filter_map(|value| type_of(value, schema));
    types().find(|ty| *ty != SqlType::Oid).or_else(|| types().next().filter(|_| values.iter().all(|value| is_valid_oid(value, schema))))
}

fn is_valid_oid(value: &Expr, schema: &DFSchema) -> bool {
    match value {
        Expr::Literal(ScalarValue::Int64(Some(number)), _) => u32::try_from(*number).is_ok(),
        Expr::Literal(ScalarValue::Int32(Some(number)), _) => *number >= 0,
        Expr::Literal(constant, _) => constant.is_null(),
        // An integer constant has a cast to `integer` around it.
        Expr::Cast(cast) if matches!(cast.expr.as_ref(), Expr::Literal(..)) => is_valid_oid(&cast.expr, schema),
        other => type_of(other, schema).is_some(),
    }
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
    let among: Vec<&Expr> = match &expr {
        Expr::ScalarFunction(call) if matches!(call.func.name(), "greatest" | "least") => call.args.iter().collect(),
        other => chosen(other),
    };
    if let Some(ty) = common_type(&among, schema) {
        return Transformed::yes(cast(expr, ty));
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
        // The text of an oid is the text of its number.
        let Some(ty) = type_of(argument, schema).filter(|ty| !is_cast_to_text || *ty != SqlType::Oid) else { continue };
        let value = cast(std::mem::take(argument), ty);
        *argument = if is_cast_to_text { value } else { cast(value, SqlType::Text) };
        is_changed = true;
    }
    Transformed::new_transformed(Expr::ScalarFunction(call), is_changed)
}
