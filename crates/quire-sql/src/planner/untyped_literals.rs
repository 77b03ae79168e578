//! Quoted literals among values of one type, in IN lists, CASE, coalesce and the like.
//!
//! They have that type and are read by its input function: `d IN ('12/31/99', 'today')`. DataFusion would cast them by Arrow's rules, which
//! know a single format of dates and round a number to the digits of the others, or find no common type.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{FieldMetadata, InList, InSubquery, ScalarFunction, SetComparison};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, Operator, lit};
use quire_functions::functions::{cast_scalar, cast_udf, written_scale};
use quire_optimizer::contains_expression;
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::column_origins::item_type;
use crate::planner::node_expressions::rewritten;
use crate::planner::operands::{is_of_session, operand_field};
use crate::syntax::type_names::roomy;
use crate::values::Home;

/// Functions that give one of their arguments.
const CHOOSING: [&str; 4] = ["coalesce", "greatest", "least", "nullif"];

/// Functions that take an array and items for it.
const OF_ITEMS: [&str; 7] =
    ["array_cat", "array_append", "array_prepend", "array_replace", "array_remove", "array_position", "array_positions"];

/// The plan with such literals in their types. Types are not resolved in it yet.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| {
        sought(expr).is_some() || takes_untyped_item(expr) || groups(expr).iter().any(|group| has_untyped(group))
    })? {
        return Ok(plan);
    }
    everywhere(plan)
}

/// Likewise if one is looked for in a subquery, which is about to become a comparison that the planner has not seen.
pub(super) fn if_sought(plan: LogicalPlan) -> Result<LogicalPlan> {
    if contains_expression(&plan, |expr| sought(expr).is_some())? { everywhere(plan) } else { Ok(plan) }
}

fn everywhere(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up_throughout(|node| {
        let schema = merge_schema(&node.inputs());
        rewritten(node, |expr, _| typed(expr, &schema))
    })
    .map(|changed| changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| typed(expr, schema))?.data)
}

/// The type of the subquery's rows among which a literal is looked for.
fn sought(expr: &Expr) -> Option<SqlType> {
    let (Expr::InSubquery(InSubquery { expr, subquery, .. }) | Expr::SetComparison(SetComparison { expr, subquery, .. })) = expr else {
        return None;
    };
    SqlType::of_field(subquery.subquery.schema().fields().first()?).filter(|ty| is_untyped(expr) && rank(ty) > 0)
}

fn takes_untyped_item(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(ScalarFunction { func, args }) if OF_ITEMS.contains(&func.name()) && args.iter().any(is_untyped))
}

/// Gives the literals that a function takes as items the type of its array's, if the function cannot tell how that is read: it would round numbers, and
/// take uuids, enums and documents for texts.
fn read_items(name: &str, args: &mut [Expr], schema: &DFSchema) -> Result<()> {
    let (array, items) = match (name, args) {
        ("array_prepend", [item, array]) => (array, vec![item]),
        ("array_cat", [items, array]) if is_untyped(items) => (array, vec![items]),
        ("array_replace", [array, old, new]) => (array, vec![old, new]),
        (_, [array, item, ..]) => (array, vec![item]),
        _ => return Ok(()),
    };
    let is_noted = |ty: &SqlType| matches!(ty, SqlType::Uuid | SqlType::Enum(_)) || ty.is_document();
    // An array in quotes is one of the items beside it.
    let beside = items.iter().find_map(|item| SqlType::of_field(operand_field(item, schema).ok()?.as_ref()).filter(is_noted));
    *array = read(std::mem::take(array), beside.map(SqlType::array))?;
    let item = item_type(array, schema);
    let noted = item.filter(is_noted);
    let ty = match name {
        "array_cat" => noted.map(SqlType::array),
        _ => noted.or(item.filter(|ty| matches!(ty, SqlType::Numeric { .. } | SqlType::Exact(_)))),
    };
    for item in items {
        *item = read(std::mem::take(item), ty)?;
    }
    Ok(())
}

/// Literals among numerics, or beside an array of them, as numbers with their own digits. Others stay as they are.
pub(super) fn among_numerics(values: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !values.iter().any(is_untyped) {
        return Ok(values);
    }
    let types = values.iter().filter_map(|value| SqlType::of_field(operand_field(value, schema).ok()?.as_ref()));
    let ty =
        types.map(|ty| ty.element().unwrap_or(ty)).max_by_key(rank).filter(|ty| matches!(ty, SqlType::Numeric { .. } | SqlType::Exact(_)));
    values.into_iter().map(|value| read(value, ty)).collect()
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(_)), None))
}

fn has_untyped(group: &[&Expr]) -> bool {
    group.iter().any(|expr| is_untyped(expr)) && !group.iter().all(|expr| is_untyped(expr))
}

/// Operands of an expression that have one type, as many groups of them as there are.
pub(super) fn groups(expr: &Expr) -> Vec<Vec<&Expr>> {
    match expr {
        Expr::InList(InList { expr, list, .. }) => vec![std::iter::once(expr.as_ref()).chain(list).collect()],
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let results = when_then_expr.iter().map(|(_, then)| then.as_ref()).chain(else_expr.as_deref()).collect();
            let compared = expr.iter().map(AsRef::as_ref).chain(when_then_expr.iter().map(|(when, _)| when.as_ref()));
            if expr.is_some() { vec![results, compared.collect()] } else { vec![results] }
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom, right }) => vec![vec![left, right]],
        Expr::ScalarFunction(ScalarFunction { func, args }) if CHOOSING.contains(&func.name()) => vec![args.iter().collect()],
        _ => vec![],
    }
}

/// The type of a group's literals, where its input function has a say: of several that of the one that the others become.
fn type_of(group: &[&Expr], schema: &DFSchema) -> Option<SqlType> {
    if !has_untyped(group) {
        return None;
    }
    let known = group.iter().filter(|expr| !is_untyped(expr));
    let types = known.filter_map(|expr| SqlType::of_field(operand_field(expr, schema).ok()?.as_ref()));
    types.max_by_key(rank).filter(|ty| rank(ty) > 0)
}

/// Nothing for types whose literals the planner reads well by itself.
fn rank(ty: &SqlType) -> u8 {
    match ty {
        SqlType::Float8 => 7,
        SqlType::Float4 => 6,
        SqlType::Exact(_) => 5,
        SqlType::Numeric { .. } => 4,
        SqlType::Timestamptz | SqlType::Int8 | SqlType::Oid => 3,
        SqlType::Timestamp | SqlType::Timetz | SqlType::Int4 | SqlType::Inet => 2,
        SqlType::Date | SqlType::Time | SqlType::Interval | SqlType::Bool | SqlType::Uuid | SqlType::Jsonb | SqlType::Int2 => 1,
        SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 | SqlType::Citext | SqlType::Hstore => 1,
        SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Money | SqlType::Tid | SqlType::Tsvector | SqlType::Tsquery => 1,
        SqlType::Array(_) | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Reg(_) => 1,
        SqlType::Range(_) | SqlType::Multirange(_) | SqlType::Figure(_) | SqlType::Bytea => 1,
        _ => 0,
    }
}

/// A CASE with the literals among its results in their type, which what reads it is planned by.
pub(super) fn in_results(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let ty = groups(&expr).first().and_then(|results| type_of(results, schema));
    let Expr::Case(mut case) = expr else { return Ok(expr) };
    for result in case.when_then_expr.iter_mut().map(|(_, then)| then).chain(&mut case.else_expr) {
        **result = read(std::mem::take(result.as_mut()), ty)?;
    }
    Ok(Expr::Case(case))
}

/// An expression with the literals that are its own operands in their types.
fn typed(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if takes_untyped_item(&expr)
        && let Expr::ScalarFunction(ScalarFunction { func, args }) = &mut expr
    {
        read_items(func.name(), args, schema)?;
        return Ok(Transformed::yes(expr));
    }
    if let ty @ Some(_) = sought(&expr)
        && let Expr::InSubquery(InSubquery { expr: value, .. }) | Expr::SetComparison(SetComparison { expr: value, .. }) = &mut expr
    {
        **value = read(std::mem::take(value.as_mut()), ty)?;
        return Ok(Transformed::yes(expr));
    }
    let types: Vec<Option<SqlType>> = groups(&expr).iter().map(|group| type_of(group, schema)).collect();
    if types.iter().all(Option::is_none) {
        return Ok(Transformed::no(expr));
    }
    let of_first = |expr: Expr| read(expr, types[0]);
    let of_second = |expr: Expr| read(expr, types.get(1).copied().flatten());
    Ok(Transformed::yes(match expr {
        Expr::InList(InList { expr, list, negated }) => {
            // A single one is compared by `=`, which networks have as addresses.
            let is_address = types[0] == Some(SqlType::Cidr) && list.iter().filter(|item| is_untyped(item)).count() <= 1;
            let of_list = |expr: Expr| if is_address { read(expr, Some(SqlType::Inet)) } else { of_first(expr) };
            Expr::InList(InList::new(Box::new(of_list(*expr)?), list.into_iter().map(of_list).collect::<Result<_>>()?, negated))
        }
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let pairs = when_then_expr.into_iter().map(|(when, then)| Ok((Box::new(of_second(*when)?), Box::new(of_first(*then)?))));
            let pairs = pairs.collect::<Result<Vec<_>>>()?;
            let compared = expr.map(|expr| of_second(*expr).map(Box::new)).transpose()?;
            Expr::Case(Case::new(compared, pairs, else_expr.map(|expr| of_first(*expr).map(Box::new)).transpose()?))
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            Expr::BinaryExpr(BinaryExpr::new(Box::new(of_first(*left)?), op, Box::new(of_first(*right)?)))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) => {
            Expr::ScalarFunction(ScalarFunction::new_udf(func, args.into_iter().map(of_first).collect::<Result<_>>()?))
        }
        other => other,
    }))
}

/// A literal without a type as a value of one; anything else as it is.
fn read(expr: Expr, ty: Option<SqlType>) -> Result<Expr> {
    let (Some(ty), Expr::Literal(value @ ScalarValue::Utf8(Some(_)), None)) = (ty, &expr) else { return Ok(expr) };
    if let (SqlType::Numeric { .. }, Some(number)) = (ty, as_written(value)) {
        return Ok(lit(number));
    }
    let ty = fitting(value, ty);
    if is_of_session(value, ty) {
        return Ok(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(cast_udf()), vec![expr, lit(ty.name())])));
    }
    // Who chooses among them asks again what they are.
    let noted = (ty == SqlType::Citext || ty.is_bits()).then(|| FieldMetadata::from(&ty.field("", true)));
    Ok(Expr::Literal(cast_scalar(value, ty, &Home::unknown())?, noted))
}

/// The type of a literal beside values of a type. An array of numerics with digits meets none of another type, so a literal has that very type if
/// it shows the same in it: `coalesce(prices, '{}')`.
pub(super) fn fitting(literal: &ScalarValue, ty: SqlType) -> SqlType {
    let cast = |value: &ScalarValue, ty: SqlType| cast_scalar(value, ty, &Home::unknown()).ok();
    let is_same = || Some(cast(&cast(literal, ty)?, roomy(ty))? == cast(literal, roomy(ty))?);
    if matches!(ty.element(), Some(SqlType::Numeric { .. })) && is_same() == Some(true) { ty } else { roomy(ty) }
}

/// A number as it would be without quotes, if 128 bits have room for it.
fn as_written(text: &ScalarValue) -> Option<ScalarValue> {
    let scale = written_scale(text.try_as_str()??)?;
    let number = cast_scalar(text, SqlType::Numeric { precision: 38, scale }, &Home::unknown()).ok()?;
    let ScalarValue::Decimal128(Some(value), ..) = number else { return None };
    let digits = value.unsigned_abs().checked_ilog10().unwrap_or_default() as i8 + 1;
    Some(ScalarValue::Decimal128(Some(value), digits.max(scale) as u8, scale))
}
