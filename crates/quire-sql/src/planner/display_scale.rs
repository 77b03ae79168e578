//! Gives numerics in results the digits that PostgreSQL shows.
//!
//! Numerics of columns are computed in 128 bits, with one scale for all rows. PostgreSQL chooses the scale row by row, for quotients,
//! averages, and values of CASE and `coalesce`, and a product has all its digits. So what a query returns to its client is computed as
//! numerics of any length where that may show, in texts and documents too; the same goes for a part of a date, which may be infinite. What the query only computes with
//! stays as it is: conditions, join keys, sums.
//!
//! The plan's types are resolved by now. A cast, as opposed to a function, is DataFusion's own and only brings numbers to the common type
//! of all rows.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::logical_plan::{Projection, SubqueryAlias};
use datafusion::logical_expr::{BinaryExpr, Case, Cast, Expr, LogicalPlan, Operator};
use quire_functions::functions::{CAST, exact, operator_call};
use quire_optimizer::is_guard;
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::exact_operands::operator;
use crate::planner::lock_rows::locks_rows;
use crate::planner::node_expressions::rewritten;
use crate::planner::operands::operand_field;
use crate::planner::type_coercion::CHOOSING;

/// Digits that 128 bits hold whatever they are.
const DIGITS_MAX: u8 = 38;
/// Functions of a numeric whose result has other digits than it.
const ROUNDING: [&str; 2] = ["round", "trunc"];
/// Functions that make texts or documents of their arguments.
const WRITING_OUT: [&str; 13] = [
    "concat",
    "concat_ws",
    "format",
    "quote_literal",
    "quote_nullable",
    "to_json",
    "to_jsonb",
    "json_build_array",
    "json_build_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "quire_json_item",
    "quire_json_member",
];

/// The plan of a query whose rows a client is to see.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    of_columns(plan.transform_up_throughout(of_texts)?.data)
}

/// A node whose texts and documents are made of numerics with all their digits. Conditions are left as they are in UPDATE and DELETE.
fn of_texts(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let may_write = |expr: &Expr| expr.exists(|expr| Ok(matches!(expr, Expr::ScalarFunction(call) if writes_out(call)))).unwrap_or(false);
    let writes = match &node {
        LogicalPlan::Projection(projection) => projection.expr.iter().any(may_write),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.iter().chain(&aggregate.aggr_expr).any(may_write),
        LogicalPlan::Window(window) => window.window_expr.iter().any(may_write),
        _ => false,
    };
    if !writes {
        return Ok(Transformed::no(node));
    }
    rewritten(node, |mut expr, inputs| {
        let mut is_changed = false;
        if let (Expr::ScalarFunction(call), [schema]) = (&mut expr, inputs)
            && writes_out(call)
        {
            for arg in call.args.iter_mut().filter(|arg| is_numeric(arg, schema) && varies(arg, schema)) {
                (*arg, is_changed) = (with_all_digits(arg, schema)?, true);
            }
        }
        Ok(Transformed::new_transformed(expr, is_changed))
    })
}

/// Whether what a call gives tells the digits of its arguments.
fn writes_out(call: &ScalarFunction) -> bool {
    match (call.func.name(), call.args.as_slice()) {
        (CAST, [_, Expr::Literal(name, _)]) => {
            matches!(
                name.try_as_str().flatten().and_then(SqlType::parse_name),
                Some(SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_))
            )
        }
        (name, _) => WRITING_OUT.contains(&name),
    }
}

/// The plan with all digits in the numerics that it gives.
fn of_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        _ if matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Limit(_)) || is_guard(&plan) || locks_rows(&plan) => {
            plan.map_children(|input| of_columns(input).map(Transformed::yes)).map(|plan| plan.data)
        }
        LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) => {
            SubqueryAlias::try_new(Arc::new(of_columns(Arc::unwrap_or_clone(input))?), alias).map(LogicalPlan::SubqueryAlias)
        }
        LogicalPlan::Projection(Projection { expr, input, .. }) if expr.iter().all(is_column) => {
            Projection::try_new(expr, Arc::new(of_columns(Arc::unwrap_or_clone(input))?)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Projection(projection) => {
            let Projection { expr, input, .. } = &projection;
            if !expr.iter().any(|expr| is_numeric(expr, input.schema()) && varies(expr, input.schema())) {
                return Ok(LogicalPlan::Projection(projection));
            }
            let shown = expr.iter().map(|expr| shown(expr, input.schema())).collect::<Result<_>>()?;
            Projection::try_new(shown, input.clone()).map(LogicalPlan::Projection)
        }
        other => Ok(other),
    }
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_column(&alias.expr),
        expr => matches!(expr, Expr::Column(_)),
    }
}

/// To ask for the type of an expression that cannot vary would take long for long sums.
fn is_numeric(expr: &Expr, schema: &DFSchema) -> bool {
    let may_vary = |expr: &Expr| match expr {
        Expr::Case(_) => true,
        Expr::BinaryExpr(BinaryExpr { op, .. }) => *op == Operator::Multiply,
        Expr::ScalarFunction(call) => {
            let name = call.func.name();
            CHOOSING.contains(&name) || ["quire_divide", "quire_multiply", "quire_average", "extract", "nullif"].contains(&name)
        }
        _ => false,
    };
    expr.exists(|expr| Ok(may_vary(expr))).unwrap_or(false) && is_decimal(expr, schema)
}

/// Of integers a quotient is another one.
fn is_decimal(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(type_of(expr, schema), Some(DataType::Decimal128(..)))
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let expr = if let Expr::Alias(alias) = expr { &alias.expr } else { expr };
    operand_field(expr, schema).ok().map(|field| field.data_type().clone())
}

fn shown(expr: &Expr, schema: &DFSchema) -> Result<Expr> {
    if !is_numeric(expr, schema) || !varies(expr, schema) {
        return Ok(expr.clone());
    }
    let (relation, name) = expr.qualified_name();
    Ok(with_all_digits(expr, schema)?.alias_qualified(relation, name))
}

/// What the planner has cast to a numeric.
fn given(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(Cast { expr, field }) if matches!(field.data_type(), DataType::Decimal128(..)) => given(expr),
        Expr::Alias(alias) => given(&alias.expr),
        expr => expr,
    }
}

/// Whether rows may show other numbers of digits than the type has, or more digits than it has room for.
fn varies(expr: &Expr, schema: &DFSchema) -> bool {
    let expr = given(expr);
    if let Some((op, [left, right])) = operator(expr).filter(|_| is_decimal(expr, schema)) {
        return match op {
            Operator::Divide => !is_constant(left) || !is_constant(right),
            Operator::Multiply if digits(left, schema) + digits(right, schema) > DIGITS_MAX => true,
            _ => varies(left, schema) || varies(right, schema),
        };
    }
    match expr {
        Expr::Case(case) => differ(results(case), schema),
        Expr::ScalarFunction(ScalarFunction { func, args }) => match func.name() {
            "quire_average" | "extract" => true,
            "quire_negative" | "quire_positive" => args.iter().any(|arg| varies(arg, schema)),
            name if ROUNDING.contains(&name) => args.first().is_some_and(|arg| varies(arg, schema)),
            name if CHOOSING.contains(&name) => differ(args.iter(), schema),
            "nullif" => args.first().is_some_and(|first| varies(first, schema) || scale(given(first), schema) != scale(expr, schema)),
            _ => false,
        },
        _ => false,
    }
}

fn is_constant(expr: &Expr) -> bool {
    matches!(given(expr), Expr::Literal(..))
}

/// Digits that a number may have. Of integers they are known to be few.
fn digits(expr: &Expr, schema: &DFSchema) -> u8 {
    match type_of(given(expr), schema) {
        Some(DataType::Decimal128(precision, _)) => precision,
        Some(DataType::Int64) => 19,
        Some(DataType::Int32) => 10,
        _ => 5,
    }
}

fn results(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, then)| then.as_ref()).chain(case.else_expr.as_deref())
}

/// Whether values of which one is chosen have different numbers of digits after the point.
fn differ<'a>(values: impl Iterator<Item = &'a Expr>, schema: &DFSchema) -> bool {
    let mut scales = vec![];
    for value in values {
        scales.extend(scale(given(value), schema));
        if varies(value, schema) {
            return true;
        }
    }
    scales.iter().any(|scale| *scale != scales[0])
}

/// `None` of a NULL without a type.
fn scale(expr: &Expr, schema: &DFSchema) -> Option<i8> {
    match type_of(expr, schema) {
        Some(DataType::Decimal128(_, scale)) => Some(scale),
        Some(DataType::Null) => None,
        _ => Some(0),
    }
}

/// The same number with all its digits.
fn with_all_digits(expr: &Expr, schema: &DFSchema) -> Result<Expr> {
    let expr = given(expr);
    if !is_decimal(expr, schema) && !matches!(expr, Expr::Literal(value, _) if value.is_null()) {
        return exact(expr.clone());
    }
    if let Some((op, [left, right])) = operator(expr) {
        let name = match op {
            Operator::Plus => "quire_exact_add",
            Operator::Minus => "quire_exact_subtract",
            Operator::Multiply => "quire_exact_multiply",
            Operator::Divide => "quire_exact_divide",
            _ => "quire_exact_modulo",
        };
        return Ok(operator_call(name, vec![with_all_digits(left, schema)?, with_all_digits(right, schema)?]));
    }
    match expr {
        Expr::Literal(value, _) if value.is_null() => Ok(Expr::Literal(ScalarValue::LargeBinary(None), None)),
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let when_then_expr = when_then_expr.iter().map(|(when, then)| Ok((when.clone(), Box::new(with_all_digits(then, schema)?))));
            let else_expr = else_expr.as_ref().map(|other| with_all_digits(other, schema).map(Box::new)).transpose()?;
            Ok(Expr::Case(Case::new(expr.clone(), when_then_expr.collect::<Result<_>>()?, else_expr)))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) => {
            let numerics = match func.name() {
                "extract" => return Ok(operator_call("quire_extract", args.clone())),
                name if CHOOSING.contains(&name) => args.len(),
                "nullif" if varies(expr, schema) => args.len(),
                "quire_average" | "quire_negative" | "quire_positive" => 1,
                name if ROUNDING.contains(&name) => 1,
                _ => return exact(expr.clone()),
            };
            let numbers = args[..numerics].iter().map(|arg| with_all_digits(arg, schema));
            // How many there are, or digits that are asked for.
            let others = args[numerics..].iter().map(|arg| Ok(given(arg).clone()));
            Ok(Expr::ScalarFunction(ScalarFunction::new_udf(func.clone(), numbers.chain(others).collect::<Result<_>>()?)))
        }
        other => exact(other.clone()),
    }
}
