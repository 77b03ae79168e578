//! Where the blanks at the end of a `char(n)` count otherwise than those of a text.
//!
//! Its values are kept without them. So what it is compared with loses its own, unless that is a `text`, and patterns get to see them again.
//! `=` with a constant is in `pg_operators`.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::string;
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, Union, WindowFunctionDefinition, lit,
};
use quire_functions::functions::{REGEX_IMATCH, REGEX_MATCH, cast_udf, over_frames, padded_extreme, with_blanks};
use quire_optimizer::{contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::citext::cast_type;
use crate::planner::node_expressions::{compared, rewritten};
use crate::planner::operands::operand_field;

/// Functions that take a value as it is shown.
const OF_OUTPUTS: [&str; 3] = ["concat", "concat_ws", "format"];

/// The plan as it was written, with such blanks.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_one = |node: &LogicalPlan| {
        let is_padded = |ty: Option<SqlType>| matches!(ty, Some(SqlType::Char(_)));
        let is_column = node.schema().fields().iter().any(|field| is_padded(SqlType::of_field(field)));
        Ok(is_column || has_expression(node, |expr| is_padded(cast_type(expr)))?)
    };
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    // The steps of a recursion were planned for the types that its first query had.
    let is_recursive = contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::RecursiveQuery(_))))?;
    let mut has_extreme = false;
    let changed = plan.transform_up_throughout(|node| {
        // What is above hears that `max` gives a `char(n)`.
        let node = if has_extreme { node.recompute_schema()? } else { node };
        let schema = merge_schema(&node.inputs());
        let mut node = rewritten(node, |expr, _| {
            let expr = if is_recursive { Transformed::no(expr) } else { extreme(expr, &schema) };
            has_extreme |= expr.transformed;
            expr.transform_data(|expr| changed(expr, &schema))
        })?;
        node.transformed |= has_extreme;
        Ok(node)
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| changed(expr, schema))?.data)
}

/// The plan with `text` for each `char(n)` that a UNION puts below a `text` or `varchar`. The planner takes the last query's type, and all would be padded.
pub(super) fn in_unions(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_below_text = |union: &Union, query: &LogicalPlan, at: usize| {
        let (first, own) = (union.inputs[0].schema().field(at), query.schema().field(at));
        // A constant in quotes is no view, and takes the type of the others.
        *first.data_type() == DataType::Utf8View
            && matches!(SqlType::of_field(own), Some(SqlType::Char(_)))
            && matches!(SqlType::of_field(first), Some(SqlType::Text | SqlType::Varchar(_)))
    };
    let has_one = |union: &Union, query: &LogicalPlan| (0..union.schema.fields().len()).any(|at| is_below_text(union, query, at));
    if !plan.exists(|node| Ok(matches!(node, LogicalPlan::Union(union) if union.inputs.iter().any(|query| has_one(union, query)))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up(|node| {
        let LogicalPlan::Union(union) = node else { return node.recompute_schema().map(Transformed::yes) };
        let as_text = |query: &Arc<LogicalPlan>| {
            if !has_one(&union, query) {
                return Ok(query.clone());
            }
            let columns = query.schema().columns().into_iter().enumerate().map(|(at, column)| match is_below_text(&union, query, at) {
                true => cast_udf().call(vec![Expr::Column(column.clone()), lit("text")]).alias_qualified(column.relation, column.name),
                false => Expr::Column(column),
            });
            LogicalPlanBuilder::from(query.clone()).project(columns)?.build().map(Arc::new)
        };
        let inputs = union.inputs.iter().map(as_text).collect::<Result<_>>()?;
        Ok(Transformed::yes(LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?)))
    })?;
    Ok(changed.data)
}

/// Of columns and casts: nothing else says that it gives a `char(n)`.
fn type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    match expr {
        Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) => {
            SqlType::of_field(&*operand_field(expr, schema).ok()?)
        }
        other => cast_type(other),
    }
}

/// `min` and `max` of a `char(n)` as those that give one.
fn extreme(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let padded = |name: &str, args: &[Expr]| match (name, args) {
        ("min" | "max", [value]) => match type_of(value, schema)? {
            SqlType::Char(length) => Some(padded_extreme(name == "max", length)),
            _ => None,
        },
        _ => None,
    };
    let replaced = match &mut expr {
        Expr::AggregateFunction(call) => padded(call.func.name(), &call.params.args).map(|function| call.func = function),
        Expr::WindowFunction(call) => padded(call.fun.name(), &call.params.args)
            .map(|function| call.fun = WindowFunctionDefinition::AggregateUDF(over_frames(function))),
        _ => None,
    };
    Transformed::new_transformed(expr, replaced.is_some())
}

fn changed(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let is_changed = match &mut expr {
        Expr::Like(like) => !is_blind(&like.pattern) && pad(&mut like.expr, schema),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                trim(vec![left, right], schema)
            }
            _ => trim(compared(&mut expr), schema),
        },
        Expr::ScalarFunction(call) if [REGEX_MATCH, REGEX_IMATCH].contains(&call.name()) => pad(&mut call.args[0], schema),
        Expr::ScalarFunction(call) if OF_OUTPUTS.contains(&call.func.name()) => {
            let values = call.args.iter_mut().skip(usize::from(call.func.name() != "concat"));
            values.map(|value| usize::from(pad(value, schema))).sum::<usize>() > 0
        }
        Expr::InSubquery(InSubquery { expr, subquery, .. }) | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
            trim_sought(expr, subquery, schema)?
        }
        other => trim(compared(other), schema),
    };
    Ok(Transformed::new_transformed(expr, is_changed))
}

/// Takes the blanks off what is looked for among a subquery's `char(n)`, or off the `varchar` among which one is looked for.
fn trim_sought(sought: &mut Expr, subquery: &mut Subquery, schema: &DFSchema) -> Result<bool> {
    let rows = subquery.subquery.schema().clone();
    let [column] = &rows.columns()[..] else { return Ok(false) };
    let mut among = Expr::Column(column.clone());
    let types = vec![type_of(sought, schema), type_of(&among, &rows)];
    let is_changed = trim_of(vec![sought, &mut among], types);
    if !matches!(among, Expr::Column(_)) {
        let trimmed = LogicalPlanBuilder::from(subquery.subquery.clone()).project([among.alias(&column.name)])?;
        subquery.subquery = Arc::new(trimmed.build()?);
    }
    Ok(is_changed)
}

/// Whether a pattern cannot tell if there are blanks at the end: scans know what to do with `c LIKE 'a%'`.
fn is_blind(pattern: &Expr) -> bool {
    let Expr::Literal(pattern, _) = pattern else { return false };
    let start = pattern.try_as_str().flatten().and_then(|pattern| pattern.strip_suffix('%'));
    start.is_some_and(|start| !start.trim_end_matches('%').ends_with([' ', '_', '\\']))
}

fn pad(value: &mut Expr, schema: &DFSchema) -> bool {
    let Some(SqlType::Char(length)) = type_of(value, schema) else { return false };
    *value = with_blanks(std::mem::take(value), length);
    true
}

/// Takes the blanks off constants and `varchar` that are compared with a `char(n)`.
fn trim(operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    let types = operands.iter().map(|operand| type_of(operand, schema)).collect();
    trim_of(operands, types)
}

fn trim_of(operands: Vec<&mut Expr>, types: Vec<Option<SqlType>>) -> bool {
    if !types.iter().any(|ty| matches!(ty, Some(SqlType::Char(_)))) || types.contains(&Some(SqlType::Text)) {
        return false;
    }
    let mut is_changed = false;
    for (operand, ty) in operands.into_iter().zip(types) {
        *operand = match (&*operand, ty) {
            (Expr::Literal(ScalarValue::Utf8(Some(text)), None), _) if text.ends_with(' ') => lit(text.trim_end_matches(' ')),
            (_, Some(SqlType::Varchar(_))) => string::rtrim().call(vec![std::mem::take(operand)]),
            _ => continue,
        };
        is_changed = true;
    }
    is_changed
}
