//! Enums are kept as their labels, and come in the order of their type: ORDER BY, `min`, `max`, `greatest` and `least` are told it here.
//! Comparisons are in `pg_operators`, but for those with what only is an enum since then: `max(mood)` in a subquery was text. And a constant
//! that is none of a type's values is an error wherever it stands.

use std::sync::Arc;

use arrow::compute::SortOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams, ScalarFunction, Sort as SortKey, WindowFunction};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    AggregateUDF, BinaryExpr, Distinct, Expr, LogicalPlan, Operator, Projection, ReturnFieldArgs, WindowFunctionDefinition,
};
use quire_functions::functions::{
    self, CAST, InTypes, cast_scalar, enum_choice, enum_distinct, enum_extreme, enum_place, enum_value, over_frames, sql_error,
};
use quire_types::{SqlType, UserTypes};
use quire_walk::{PlanWalk, Walk};

use crate::base::result::WireType;
use crate::names::typed_arguments::{check_arguments, is_of_user};
use crate::planner::column_origins::wire_type_of;
use crate::planner::node_expressions::{chosen, rewritten};
use crate::planner::operands::operand_field;
use crate::planner::{array_extremes, citext, comparison_keys, composites, padded_texts, sorted_parts, union_literals, unnested_arrays};
use crate::{SqlError, values};

/// The plan as it was written, with its enums in order.
pub(crate) fn apply(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    let plan = padded_texts::apply(citext::apply(sorted_parts::apply(array_extremes::apply(plan)?)?)?)?;
    let Some(types) = types(state) else { return Ok(plan) };
    // `SELECT NULL UNION SELECT mood … ORDER BY 1`.
    let plan = union_literals::apply(plan)?;
    let home = functions::home_of(state.config_options());
    // What is above a column that is found to be an enum must hear of it.
    let mut is_other = false;
    let changed = plan.transform_up_throughout(|node| {
        let schema = merge_schema(&node.inputs());
        let node = match node {
            LogicalPlan::Sort(mut sort) => {
                by_place(&mut sort.expr, &schema);
                LogicalPlan::Sort(sort)
            }
            LogicalPlan::Distinct(Distinct::On(mut distinct)) => {
                distinct.sort_expr.iter_mut().for_each(|keys| {
                    by_place(keys, &schema);
                });
                distinct.on_expr.iter_mut().for_each(|on| *on = placed(std::mem::take(on), &schema));
                return Ok(Transformed::yes(LogicalPlan::Distinct(Distinct::On(distinct))));
            }
            LogicalPlan::Unnest(unnest) => {
                let node = unnested_arrays::with_item_types(unnest, item_type)?;
                is_other |= node.transformed;
                return Ok(node);
            }
            node => node,
        };
        let node = rewritten(node, |expr, _| in_order(expr, &schema, &types, &home))?;
        is_other |= node.transformed;
        if is_other && !node.transformed { node.map_data(LogicalPlan::recompute_schema) } else { Ok(node) }
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(crate) fn apply_to(expr: Expr, schema: &DFSchema, state: &SessionState) -> Result<Expr> {
    let expr = comparison_keys::apply_to(padded_texts::apply_to(citext::apply_to(expr, schema)?, schema)?, schema)?;
    let Some(types) = types(state) else { return Ok(expr) };
    let home = functions::home_of(state.config_options());
    Ok(expr.transform_up(|expr| in_order(expr, schema, &types, &home))?.data)
}

/// The types that users define, if there are any.
fn types(state: &SessionState) -> Option<Arc<UserTypes>> {
    state.config_options().extensions.get::<InTypes>().map(InTypes::get).filter(|types| !types.0.is_empty())
}

/// The enum or composite type of a column's items, which may have become known only here.
fn item_type(plan: &LogicalPlan, column: usize) -> Option<SqlType> {
    match wire_type_of(plan, column)? {
        WireType::Array(ty @ (SqlType::Enum(_) | SqlType::Composite(_))) => Some(ty),
        _ => None,
    }
}

/// The enum that an expression gives.
fn enum_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    user_type_of(expr, schema).filter(|ty| matches!(ty, SqlType::Enum(_)))
}

/// The enum or composite type that an expression gives.
fn user_type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    SqlType::of_field(operand_field(expr, schema).ok()?.as_ref()).filter(|ty| matches!(ty, SqlType::Enum(_) | SqlType::Composite(_)))
}

/// The enum, or the array of an enum, that an expression gives.
fn labelled(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    SqlType::of_field(operand_field(expr, schema).ok()?.as_ref()).filter(|ty| matches!(ty.element().unwrap_or(*ty), SqlType::Enum(_)))
}

fn placed(expr: Expr, schema: &DFSchema) -> Expr {
    match labelled(&expr, schema) {
        Some(ty) => enum_place(expr, ty),
        None => expr,
    }
}

/// Sorts enums by their places; whether there is one.
fn by_place(keys: &mut [SortKey], schema: &DFSchema) -> bool {
    let is_found = keys.iter().any(|key| labelled(&key.expr, schema).is_some());
    keys.iter_mut().for_each(|key| key.expr = placed(std::mem::take(&mut key.expr), schema));
    is_found
}

fn in_order(expr: Expr, schema: &DFSchema, types: &UserTypes, home: &values::Home<'_>) -> Result<Transformed<Expr>> {
    check(&expr, home)?;
    check_call(&expr, schema)?;
    if let Some(test) = composites::null_test(&expr, schema) {
        return Ok(Transformed::yes(test));
    }
    Ok(match expr {
        Expr::AggregateFunction(call) if let Some(function) = distinct_in_order(&call, schema, types) => {
            let params = AggregateFunctionParams { distinct: false, order_by: vec![], ..call.params };
            Transformed::yes(Expr::AggregateFunction(AggregateFunction { func: Arc::new(function), params }))
        }
        Expr::AggregateFunction(mut call) => {
            let AggregateFunction { func, params } = &mut call;
            let extreme = extreme(func.name(), params.args.first(), schema, types);
            let is_other = by_place(&mut params.order_by, schema) || extreme.is_some();
            *func = extreme.map_or_else(|| func.clone(), Arc::new);
            Transformed::new_transformed(Expr::AggregateFunction(call), is_other)
        }
        Expr::WindowFunction(mut call) => {
            let WindowFunction { fun, params } = call.as_mut();
            let extreme = extreme(fun.name(), params.args.first(), schema, types);
            let is_other = by_place(&mut params.order_by, schema) || extreme.is_some();
            if let Some(extreme) = extreme {
                *fun = WindowFunctionDefinition::AggregateUDF(over_frames(Arc::new(extreme)));
            }
            Transformed::new_transformed(Expr::WindowFunction(call), is_other)
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if ["greatest", "least"].contains(&func.name()) => {
            match args.iter().find_map(|arg| enum_of(arg, schema)) {
                Some(ty) => Transformed::yes(enum_choice(args, ty, func.name() == "greatest")),
                None => Transformed::no(Expr::ScalarFunction(ScalarFunction { func, args })),
            }
        }
        Expr::SetComparison(mut comparison) if is_comparison(comparison.op) && !is_equality(comparison.op) => {
            let Some(ty) = labelled(&comparison.expr, schema) else { return Ok(Transformed::no(Expr::SetComparison(comparison))) };
            let rows = comparison.subquery.subquery.clone();
            let places = rows.schema().columns().into_iter().map(|column| enum_place(Expr::Column(column), ty)).collect();
            comparison.subquery.subquery = Arc::new(LogicalPlan::Projection(Projection::try_new(places, rows)?));
            *comparison.expr = enum_place(std::mem::take(comparison.expr.as_mut()), ty);
            Transformed::yes(Expr::SetComparison(comparison))
        }
        Expr::BinaryExpr(comparison) if is_comparison(comparison.op) => return compared(comparison, schema, home),
        expr => match chosen(&expr).into_iter().find_map(|value| user_type_of(value, schema)) {
            Some(ty) if user_type_of(&expr, schema).is_none() => Transformed::yes(enum_value(expr, ty)),
            _ => Transformed::no(expr),
        },
    })
}

fn is_equality(op: Operator) -> bool {
    matches!(op, Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom)
}

fn is_comparison(op: Operator) -> bool {
    is_equality(op) || matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

/// A comparison that was planned as one of texts.
fn compared(comparison: BinaryExpr, schema: &DFSchema, home: &values::Home<'_>) -> Result<Transformed<Expr>> {
    let BinaryExpr { mut left, op, mut right } = comparison;
    let (of_left, of_right) = (enum_of(&left, schema), enum_of(&right, schema));
    let Some(ty) = of_left.or(of_right).filter(|_| of_left != of_right || !is_equality(op)) else {
        return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })));
    };
    for (side, of_side) in [(&mut left, of_left), (&mut right, of_right)] {
        match &**side {
            _ if of_side == Some(ty) => {}
            Expr::Literal(ScalarValue::Utf8(Some(_)), _) => {
                let name = Expr::Literal(ScalarValue::Utf8(Some(ty.name())), None);
                **side = Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![Expr::clone(side), name]));
                check(side, home)?;
            }
            Expr::Literal(value, _) if value.is_null() => {}
            Expr::Placeholder(_) => {}
            // A parameter, while the statement is described.
            Expr::ScalarFunction(call) if call.name() == CAST && matches!(call.args[0], Expr::Literal(ScalarValue::Null, _)) => {}
            _ => {
                let shown = |of: Option<SqlType>| of.map_or_else(|| SqlType::Text.name(), SqlType::name);
                let message = format!("operator does not exist: {} {op} {}", shown(of_left), shown(of_right));
                return Err(sql_error(SqlError::new("42883", message)));
            }
        }
    }
    if !is_equality(op) {
        (*left, *right) = (enum_place(std::mem::take(left.as_mut()), ty), enum_place(std::mem::take(right.as_mut()), ty));
    }
    Ok(Transformed::yes(Expr::BinaryExpr(BinaryExpr { left, op, right })))
}

fn extreme(name: &str, value: Option<&Expr>, schema: &DFSchema, types: &UserTypes) -> Option<AggregateUDF> {
    let ty = enum_of(value.filter(|_| ["min", "max"].contains(&name))?, schema)?;
    let SqlType::Enum(id) = ty else { return None };
    Some(enum_extreme(ty, types.get(id)?.labels(), name == "max"))
}

/// For `array_agg(DISTINCT mood ORDER BY mood)`: DataFusion's sorts distinct values by nothing but themselves.
fn distinct_in_order(call: &AggregateFunction, schema: &DFSchema, types: &UserTypes) -> Option<AggregateUDF> {
    let ([value], [key]) = (call.params.args.as_slice(), call.params.order_by.as_slice()) else { return None };
    if call.func.name() != "array_agg" || !call.params.distinct || key.expr != *value {
        return None;
    }
    let ty @ SqlType::Enum(id) = enum_of(value, schema)? else { return None };
    Some(enum_distinct(ty, types.get(id)?.labels(), SortOptions { descending: !key.asc, nulls_first: key.nulls_first }))
}

/// 42883 for a user's function that takes an enum or a row, and whose argument is a text even now.
fn check_call(expr: &Expr, schema: &DFSchema) -> Result<()> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return Ok(()) };
    if !is_of_user(func) {
        return Ok(());
    }
    // Of an argument that has no field yet the planner tells.
    let Ok(fields) = args.iter().map(|arg| operand_field(arg, schema)).collect::<Result<Vec<_>>>() else { return Ok(()) };
    check_arguments(func, ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &args.iter().map(Expr::as_literal).collect::<Vec<_>>() })
}

/// 22P02 for a constant that is cast to an enum and is none of its values, or has others among its items.
fn check(expr: &Expr, home: &values::Home<'_>) -> Result<()> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return Ok(()) };
    let (CAST, [Expr::Literal(value, _), Expr::Literal(name, _)]) = (func.name(), args.as_slice()) else { return Ok(()) };
    let Some((name, text)) = name.try_as_str().flatten().zip(value.try_as_str().flatten()) else { return Ok(()) };
    let failed = |error: values::ValueError| sql_error(SqlError::from(error));
    match (SqlType::parse_name(name.trim_end_matches("[]")), name.ends_with("[]")) {
        (Some(ty @ (SqlType::Enum(_) | SqlType::Composite(_))), false) => cast_scalar(value, ty, home).map(|_| ()),
        (Some(ty @ SqlType::Enum(_)), true) => {
            let items = values::array_items(text).map_err(failed)?;
            items.iter().flatten().try_for_each(|item| values::parse_text(ty, item, home).map(|_| ()).map_err(failed))
        }
        _ => Ok(()),
    }
}
