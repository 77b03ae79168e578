//! Values of some types compare by other bytes than those in which they are kept: to `jsonb` 1 equals 1.0, and objects are greater than arrays; to
//! `citext` a equals A; rows and arrays compare part by part.
//!
//! So when a plan is otherwise finished, what it groups, joins and orders by is what these values compare by ([`compared_key`]), and so is what it
//! compares. A group shows one of its values.

use std::sync::Arc;

use arrow::datatypes::Fields;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::functions_aggregate::min_max::min_udaf;
use datafusion::logical_expr::expr::{FieldMetadata, InList, InSubquery, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, lit, when,
};
use quire_functions::functions::{as_document, cast_scalar, cast_udf, compared_key, first_value, sql_error};
use quire_optimizer::{contains_node, has_expression, varies};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::planner::citext::cast_type;
use crate::planner::compared_operands::{has_computed, input_schema, is_extreme};
use crate::planner::group_keys::GroupKey;
use crate::planner::keyed_types::{MADE_ROW, is_keyed, keyed_type, ordered_type};
use crate::planner::operands::{of_type, operand_field};
use crate::planner::sort_keys::SortKey;
use crate::values::Home;

/// What the keys of a subquery's rows are called.
const KEY: &str = "quire:compared key ";

const SORT_KEY: SortKey = SortKey { is_for: has_key, of: own_key };
const GROUP_KEY: GroupKey = GroupKey {
    name: "quire:compared",
    key: SORT_KEY,
    one_of,
    typed: |chosen, value, schema| type_of(value, schema).into_iter().fold(chosen, typed),
};

/// The plan with such keys and comparisons.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, has_compared)? {
        return Ok(plan);
    }
    plan.transform_up_throughout(|node| compared(node)?.transform_data(keyed)).map(|changed| changed.data)
}

/// Whether a node has values of such a type, or might compare some.
fn has_compared(node: &LogicalPlan) -> Result<bool> {
    let keyed = |fields: &Fields| fields.iter().any(|field| ordered_type(field).is_some());
    let is_known = keyed(node.schema().fields())
        || matches!(node, LogicalPlan::TableScan(scan) if !scan.filters.is_empty() && keyed(scan.source.schema().fields()));
    // Constants may be compared where no column is of such a type.
    Ok(is_known
        || has_expression(node, |expr| cast_type(expr).is_some_and(is_keyed))?
        || has_computed(node, |expr, schema| ordered_type_of(expr, schema).is_some())?)
}

/// Likewise the comparisons of an expression by itself, over these columns.
pub(crate) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| by_key(expr, schema))?.data)
}

fn is_row(ty: SqlType) -> bool {
    matches!(ty, SqlType::Composite(_))
}

/// The type of an expression whose values compare by keys.
fn type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    keyed_type(operand_field(expr, schema).ok()?.as_ref())
}

fn ordered_type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    ordered_type(operand_field(expr, schema).ok()?.as_ref())
}

/// A value that was chosen, with its type again.
fn typed(expr: Expr, ty: SqlType) -> Expr {
    if ty == MADE_ROW { expr } else { as_document(expr, ty) }
}

fn has_key(expr: &Expr, schema: &DFSchema) -> bool {
    type_of(expr, schema).is_some()
}

fn own_key(expr: Expr, schema: &DFSchema) -> Expr {
    match type_of(&expr, schema) {
        Some(ty) => compared_key(expr, ty),
        None => expr,
    }
}

/// That of the first operand that has one.
fn common_type<'e>(operands: impl IntoIterator<Item = &'e Expr>, schema: &DFSchema) -> Option<SqlType> {
    operands.into_iter().find_map(|operand| type_of(operand, schema))
}

/// What an operand compares by. A constant in quotes beside values of the type is one.
fn key(expr: Expr, ty: SqlType) -> Result<Expr> {
    match &expr {
        // The session has its type.
        Expr::Literal(value, None) if value.data_type().is_string() && !value.is_null() && !ty.has_keys() => {
            Ok(compared_key(cast_udf().call(vec![expr, lit(ty.name())]), ty))
        }
        Expr::Literal(value, None) if value.data_type().is_string() && !value.is_null() => {
            let noted = FieldMetadata::from(&ty.field("", true));
            Ok(compared_key(Expr::Literal(cast_scalar(value, ty, &Home::unknown())?, Some(noted)), ty))
        }
        _ => Ok(compared_key(of_type(expr, ty.field("", true)), ty)),
    }
}

/// `x IN (SELECT …)` by keys, for who compares the two sides without a join.
pub(super) fn among_keys(within: InSubquery) -> Result<InSubquery> {
    let rows = &within.subquery.subquery;
    let keyed = rows.schema().iter().next().and_then(|column| Some((column, SqlType::of_field(column.1).filter(|ty| ty.has_keys())?)));
    let Some((column, ty)) = keyed else { return Ok(within) };
    let keys = LogicalPlanBuilder::from(rows.clone()).project([compared_key(Expr::from(column), ty).alias(KEY)])?.build()?;
    Ok(InSubquery { subquery: within.subquery.with_plan(Arc::new(keys)), expr: Box::new(key(*within.expr, ty)?), negated: within.negated })
}

/// The node with its comparisons.
fn compared(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = input_schema(&node)?;
    let names = NamePreserver::new(&node);
    node.map_own_expressions(|expr| {
        let name = names.save(&expr);
        let changed = expr.transform_up(|expr| by_key(expr, &schema))?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    })
}

pub(super) fn by_key(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() => {
            match common_type([left.as_ref(), right.as_ref()], schema) {
                Some(ty) => Transformed::yes(Expr::BinaryExpr(BinaryExpr::new(Box::new(key(*left, ty)?), op, Box::new(key(*right, ty)?)))),
                None => Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })),
            }
        }
        // A constant is of the type of what it is looked for among.
        Expr::InList(InList { expr, list, negated }) => {
            match type_of(&expr, schema).or_else(|| common_type(among_constants(&expr, &list), schema)) {
                Some(ty) => {
                    let list = list.into_iter().map(|item| key(item, ty)).collect::<Result<_>>()?;
                    Transformed::yes(key(*expr, ty)?.in_list(list, negated))
                }
                None => Transformed::no(Expr::InList(InList { expr, list, negated })),
            }
        }
        Expr::Case(Case { expr: Some(operand), when_then_expr, else_expr }) => match type_of(&operand, schema) {
            Some(ty) => {
                let pairs = when_then_expr.into_iter().map(|(value, then)| Ok((Box::new(key(*value, ty)?), then)));
                let when_then_expr = pairs.collect::<Result<_>>()?;
                Transformed::yes(Expr::Case(Case { expr: Some(Box::new(compared_key(*operand, ty))), when_then_expr, else_expr }))
            }
            None => Transformed::no(Expr::Case(Case { expr: Some(operand), when_then_expr, else_expr })),
        },
        // These know the keys of documents themselves, and ask each argument once.
        Expr::ScalarFunction(call)
            if matches!(call.name(), "nullif" | "greatest" | "least")
                && call.args.iter().any(varies)
                && common_type(&call.args, schema).is_some_and(SqlType::has_keys) =>
        {
            Transformed::no(Expr::ScalarFunction(call))
        }
        Expr::ScalarFunction(call)
            if call.name() == "nullif"
                && let Some(ty) = common_type(&call.args, schema) =>
        {
            Transformed::yes(null_if_equal(call.args, ty, schema)?)
        }
        Expr::ScalarFunction(ScalarFunction { func, args })
            if matches!(func.name(), "greatest" | "least")
                && let Some(ty) = args.iter().find_map(|arg| ordered_type_of(arg, schema)) =>
        {
            Transformed::yes(furthest(args, ty, func.name() == "greatest")?)
        }
        other => Transformed::no(other),
    })
}

/// The items of a list, if a constant or a parameter is looked for among them.
fn among_constants<'e>(value: &Expr, list: &'e [Expr]) -> &'e [Expr] {
    if matches!(value, Expr::Literal(ScalarValue::Utf8(_), None) | Expr::Placeholder(_)) { list } else { &[] }
}

fn null_if_equal(args: Vec<Expr>, ty: SqlType, schema: &DFSchema) -> Result<Expr> {
    let [value, other] = <[Expr; 2]>::try_from(args).map_err(|_| DataFusionError::Internal("nullif has two arguments".into()))?;
    let is_other = compared_key(value.clone(), ty).eq(key(other, ty)?);
    let null = Expr::Literal(ScalarValue::try_from(&value.get_type(schema)?)?, None);
    Ok(typed(when(is_other, null).otherwise(value)?, ty))
}

/// The greatest or the least of some values: the first that stays beside all that follow it. NULLs do not count.
fn furthest(mut args: Vec<Expr>, ty: SqlType, is_greatest: bool) -> Result<Expr> {
    let keys = args.iter().map(|value| key(value.clone(), ty)).collect::<Result<Vec<Expr>>>()?;
    let last = args.pop().ok_or_else(|| DataFusionError::Internal("there is something to choose from".into()))?;
    let op = if is_greatest { Operator::GtEq } else { Operator::LtEq };
    let branches = args.into_iter().enumerate().filter_map(|(at, value)| {
        let stays = |other: &Expr| other.clone().is_null().or(binary_expr(keys[at].clone(), op, other.clone()));
        Some((Box::new(conjunction(keys[at + 1..].iter().map(stays))?), Box::new(value)))
    });
    let branches: Vec<_> = branches.collect();
    Ok(typed(if branches.is_empty() { last } else { Expr::Case(Case::new(None, branches, Some(Box::new(last)))) }, ty))
}

/// The node with keys in the place of values.
fn keyed(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Join(mut join) => {
            let (left, right) = (join.left.schema().clone(), join.right.schema().clone());
            let mut is_changed = false;
            for (of_left, of_right) in &mut join.on {
                if let Some(ty) = type_of(of_left, &left).or_else(|| type_of(of_right, &right)) {
                    (*of_left, *of_right) = (compared_key(std::mem::take(of_left), ty), compared_key(std::mem::take(of_right), ty));
                    is_changed = true;
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), is_changed))
        }
        LogicalPlan::Sort(mut sort) => {
            let schema = sort.input.schema().clone();
            let is_changed = SORT_KEY.order(&mut sort.expr, &schema);
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), is_changed))
        }
        LogicalPlan::Window(_) => SORT_KEY.windows(node),
        LogicalPlan::Aggregate(aggregate) => grouped(aggregate),
        other => Ok(Transformed::no(other)),
    }
}

/// An aggregate whose groups are those of equal values, with one of them above it.
fn grouped(mut aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let schema = aggregate.input.schema().clone();
    let names = NamePreserver::new_for_projection();
    let mut is_changed = false;
    for function in &mut aggregate.aggr_expr {
        let name = names.save(function);
        let changed = std::mem::take(function).transform_up(|expr| aggregated(expr, &schema))?;
        is_changed |= changed.transformed;
        *function = if changed.transformed { name.restore(changed.data) } else { changed.data };
    }
    let grouped = GROUP_KEY.groups(aggregate)?;
    Ok(Transformed::new_transformed(grouped.data, grouped.transformed || is_changed))
}

/// Of rows and arrays `min` knows fewer types.
fn one_of(value: Expr, schema: &DFSchema) -> Option<Expr> {
    let is_nested = value.get_type(schema).is_ok_and(|ty| ty.is_nested());
    Some(if is_nested { first_value() } else { min_udaf() }.call(vec![value]))
}

/// `count(DISTINCT j)`, and aggregates in the order of values.
fn aggregated(expr: Expr, schema: &Arc<DFSchema>) -> Result<Transformed<Expr>> {
    let Expr::AggregateFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
    let mut is_changed = false;
    let document = common_type(&call.params.args, schema).filter(|ty| ty.is_document() || is_row(*ty) && *ty != MADE_ROW);
    if let Some(ty) = document.filter(|_| is_extreme(call.func.name())) {
        let error = SqlError::new("42883", format!("function {}({}) does not exist", call.func.name(), ty.name()));
        return Err(sql_error(
            error.with_hint("No function matches the given name and argument types. You might need to add explicit type casts."),
        ));
    }
    if call.params.distinct && call.func.name() == "count" {
        for argument in &mut call.params.args {
            if let Some(ty) = type_of(argument, schema) {
                *argument = compared_key(std::mem::take(argument), ty);
                is_changed = true;
            }
        }
    }
    if !call.params.distinct {
        is_changed |= SORT_KEY.order(&mut call.params.order_by, schema);
    }
    Ok(Transformed::new_transformed(Expr::AggregateFunction(call), is_changed))
}
