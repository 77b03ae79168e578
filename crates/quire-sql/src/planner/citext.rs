//! What operators, patterns, functions and aggregates mean for `citext`: what they mean for text, without regard to case.
//!
//! Beside a text a `citext` is a text, as its cast to that is the one that is made by itself. Keys of groups, joins and orders are in
//! `comparison_keys`.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError, Result};
use datafusion::functions::string;
use datafusion::logical_expr::expr::{Like, ScalarFunction};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, WindowFunctionDefinition, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{self, CAST, citext_extreme, citext_key, over_frames};
use quire_optimizer::{contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::base::result::WireType;
use crate::planner::column_origins::wire_type_of;
use crate::planner::comparison_keys::by_key;
use crate::planner::node_expressions::{self, rewritten};
use crate::planner::operands::{Kind, Side, is_untyped, operand_field, operator_of, typed};

/// What gives rows, which are lists where it is called.
const MATCHES: &str = "quire_rows_of_regexp_matches";
const SPLIT: &str = "quire_rows_of_regexp_split_to_table";

/// A comparison of which one side is a `citext` at least.
pub(super) fn compared(kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Option<Expr> {
    let is_citext = |side: &Side| side.sql == Some(SqlType::Citext);
    if kind != Kind::Comparison || !is_citext(left) && !is_citext(right) {
        return None;
    }
    let are_both = [left, right].into_iter().all(|side| is_citext(side) || is_untyped(side));
    let operand = |side: &Side| match are_both {
        true => citext_key(typed(side, SqlType::Citext)),
        false if is_citext(side) => as_text(side.expr.clone()),
        false => side.expr.clone(),
    };
    Some(Expr::BinaryExpr(BinaryExpr::new(Box::new(operand(left)), operator_of(op), Box::new(operand(right)))))
}

/// Arrays of `citext` that are compared become those of what their items compare by.
pub(super) fn arrays(kind: Kind, left: Side, right: Side) -> (Side, Side) {
    let texts = SqlType::Text.array().arrow();
    let has_citexts = |side: &Side| side.sql == Some(SqlType::Citext.array());
    let fits = |side: &Side| has_citexts(side) || side.ty == texts && matches!(side.expr, Expr::Literal(..));
    let are_compared = matches!(kind, Kind::Comparison | Kind::Nested) && fits(&left) && fits(&right);
    if !are_compared || !has_citexts(&left) && !has_citexts(&right) {
        return (left, right);
    }
    let keys = |side: Side| Side::of(citext_key(side.expr), texts.clone());
    (keys(left), keys(right))
}

fn as_text(expr: Expr) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![expr, lit(SqlType::Text.name())]))
}

fn has_citext(node: &LogicalPlan) -> Result<bool> {
    let is_column = node.schema().fields().iter().any(|field| SqlType::of_field(field) == Some(SqlType::Citext));
    Ok(is_column || has_expression(node, is_cast)?)
}

/// The plan as it was written, with all else that such values change.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_citext)? {
        return Ok(plan);
    }
    let mut is_other = false;
    let changed = plan.transform_up_throughout(|node| {
        let schema = merge_schema(&node.inputs());
        let node = rewritten(node, |expr, _| changed(expr, &schema))?;
        // What is above hears that `max` gives a citext.
        is_other |= node.transformed;
        if is_other && !node.transformed { node.map_data(LogicalPlan::recompute_schema) } else { Ok(node) }
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(crate) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| changed(expr, schema))?.data)
}

fn is_cast(expr: &Expr) -> bool {
    cast_type(expr).is_some_and(|ty| ty.element().unwrap_or(ty) == SqlType::Citext)
}

/// What an expression is cast to, if it is a cast.
pub(super) fn cast_type(expr: &Expr) -> Option<SqlType> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let Expr::Literal(name, _) = args.get(1).filter(|_| func.name() == CAST)? else { return None };
    SqlType::parse_name(name.try_as_str().flatten()?)
}

fn is_citext(expr: &Expr, schema: &DFSchema) -> bool {
    operand_field(expr, schema).is_ok_and(|field| SqlType::of_field(&field) == Some(SqlType::Citext))
}

fn has_citexts(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        // The planner has no note of what `array_agg` has gathered.
        Expr::ScalarFunction(call) if call.name() == "quire_array" => call.args.iter().any(|query| has_citexts(query, schema)),
        Expr::Case(Case { when_then_expr, else_expr: None, .. }) => when_then_expr.iter().all(|(_, then)| has_citexts(then, schema)),
        Expr::ScalarSubquery(query) if wire_type_of(&query.subquery, 0) == Some(WireType::Array(SqlType::Citext)) => true,
        _ => operand_field(expr, schema).is_ok_and(|field| SqlType::of_field(&field) == Some(SqlType::Citext.array())),
    }
}

/// Constants take the type of the others, but for one that CASE compares: that is a text. Beside a text all are texts.
fn chosen(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let is_case = matches!(expr, Expr::Case(_));
    let mut operands = node_expressions::compared(&mut expr);
    if !operands.iter().any(|operand| is_citext(operand, schema)) {
        return Ok(Transformed::no(expr));
    }
    let is_text = |(at, operand): (usize, &&mut Expr)| match &**operand {
        Expr::Literal(_, None) | Expr::Placeholder(_) => is_case && at == 0,
        operand => !is_citext(operand, schema),
    };
    if operands.iter().enumerate().any(is_text) {
        for operand in operands.iter_mut().filter(|operand| is_citext(operand, schema)) {
            **operand = as_text(std::mem::take(*operand));
        }
        return Ok(Transformed::yes(expr));
    }
    by_key(expr, schema)
}

fn changed(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let chosen = chosen(expr, schema)?;
    if chosen.transformed {
        return Ok(chosen);
    }
    Ok(match chosen.data {
        Expr::Like(like) if !like.case_insensitive && is_citext(&like.expr, schema) => {
            Transformed::yes(Expr::Like(Like { case_insensitive: true, ..like }))
        }
        Expr::ScalarFunction(call) if call.name() == functions::REGEX_MATCH && is_citext(&call.args[0], schema) => {
            Transformed::yes(functions::operator_call(functions::REGEX_IMATCH, call.args))
        }
        Expr::AggregateFunction(mut call) => {
            let extreme = extreme(call.func.name(), call.params.args.first(), schema);
            let is_extreme = extreme.is_some();
            call.func = extreme.unwrap_or(call.func);
            Transformed::new_transformed(Expr::AggregateFunction(call), is_extreme)
        }
        Expr::WindowFunction(mut call) => {
            let extreme = extreme(call.fun.name(), call.params.args.first(), schema);
            let is_extreme = extreme.is_some();
            if let Some(extreme) = extreme {
                call.fun = WindowFunctionDefinition::AggregateUDF(over_frames(extreme));
            }
            Transformed::new_transformed(Expr::WindowFunction(call), is_extreme)
        }
        Expr::ScalarFunction(call) => called(call, schema)?,
        other => Transformed::no(other),
    })
}

fn extreme(name: &str, value: Option<&Expr>, schema: &DFSchema) -> Option<Arc<datafusion::logical_expr::AggregateUDF>> {
    let is_extreme = ["min", "max"].contains(&name) && is_citext(value?, schema);
    is_extreme.then(|| Arc::new(citext_extreme(name == "max")))
}

/// Functions that look for something in a text: none of their arguments may be said to be another text.
fn called(call: ScalarFunction, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let ScalarFunction { func, mut args } = call;
    let is_free = |arg: &Expr| matches!(arg, Expr::Literal(..) | Expr::Placeholder(_)) || is_citext(arg, schema);
    let is_one = match func.name() {
        // Beside constants either side says what is compared.
        "quire_any" | "quire_all" => args.get(1..3).is_some_and(|sides| {
            let is_one = |side: &Expr| is_citext(side, schema) || has_citexts(side, schema);
            sides.iter().any(is_one) && sides.iter().all(|side| is_one(side) || matches!(side, Expr::Literal(..) | Expr::Placeholder(_)))
        }),
        "strpos"
        | "regexp_match"
        | "regexp_replace"
        | "regexp_split_to_array"
        | "replace"
        | "split_part"
        | "translate"
        | MATCHES
        | SPLIT => args.first().is_some_and(|value| is_citext(value, schema)) && args[1..].iter().all(is_free),
        _ => false,
    };
    let call = |name: &str, args: Vec<Expr>| {
        let function = functions::citext_functions().into_iter().find(|function| function.name() == name);
        function.map(|function| function.call(args)).ok_or_else(|| DataFusionError::Internal(format!("{name} is one of our functions")))
    };
    let changed = match (func.name(), args.len()) {
        _ if !is_one => return Ok(Transformed::no(Expr::ScalarFunction(ScalarFunction { func, args }))),
        // The text of an array is as good as its items.
        ("quire_any" | "quire_all", 3) => {
            args[1..].iter_mut().for_each(|arg| *arg = citext_key(std::mem::take(arg)));
            Expr::ScalarFunction(ScalarFunction { func, args })
        }
        ("strpos", 2) => func.call(args.into_iter().map(citext_key).collect()),
        ("replace", 3) => call("quire_citext_replace", args)?,
        ("split_part", 3) => call("quire_citext_split_part", args)?,
        ("translate", 3) => {
            let [value, from, to] = <[Expr; 3]>::try_from(args).map_err(|_| DataFusionError::Internal("there are three".into()))?;
            let lower = func.call(vec![value, string::lower().call(vec![from.clone()]), to.clone()]);
            func.call(vec![lower, string::upper().call(vec![from]), to])
        }
        ("regexp_replace", 3) | ("regexp_match" | "regexp_split_to_array" | MATCHES | SPLIT, 2) => {
            args.push(lit("i"));
            Expr::ScalarFunction(ScalarFunction { func, args })
        }
        // Flags may ask for the opposite.
        ("regexp_replace", 4) | ("regexp_match" | "regexp_split_to_array" | MATCHES | SPLIT, 3) => {
            let flags = args.pop().ok_or_else(|| DataFusionError::Internal("there are arguments".into()))?;
            let text = SqlType::Text.arrow();
            args.push(functions::concatenation().call(vec![lit("i"), cast(flags, text)]));
            Expr::ScalarFunction(ScalarFunction { func, args })
        }
        _ => Expr::ScalarFunction(ScalarFunction { func, args }),
    };
    Ok(Transformed::yes(changed))
}
