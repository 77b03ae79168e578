//! Correlated subqueries that may fail on rows which no outer row asks for: `(SELECT sum(v::int) FROM val WHERE who = p.id)`.
//!
//! A join computes the subquery's expressions for its whole table and matches the rows afterwards. Only the join's run-time filter would
//! keep the rows of other parents away, and that filter is an optimization that may be missing. So such a subquery runs for each outer row.
//! EXISTS and IN can stay joins if only a condition may fail: the condition moves into the join, behind the correlation.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction};
use datafusion::logical_expr::{Case, Expr, ExprSchemable, Filter, LogicalPlan, Projection, lit};
use quire_functions::functions::{CAST, TypedCall};
use quire_optimizer::{USER_FUNCTION, checked_operands, is_once};
use quire_types::SqlType;
use quire_walk::Walk;

use crate::correlation::{COMPARED_ROWS, expr_has_subquery};
use crate::subqueries::scalar_subqueries::query_of;

/// How the outer query uses a subquery's result.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum SubqueryUse {
    /// The outer query reads the subquery's rows, as a scalar value or through LATERAL.
    Rows,
    Exists,
    In,
}

/// Whether decorrelating a subquery into a join would compute an expression that may fail for rows that the correlation does not select.
pub(super) fn fails_on_other_rows(subquery: &LogicalPlan, asked: SubqueryUse) -> bool {
    let read = if asked == SubqueryUse::Exists { HashSet::new() } else { subquery.schema().columns().into_iter().collect() };
    // Each run would compute a WITH query with volatile values anew.
    fails_below(subquery, read, asked) && !subquery.exists(|node| Ok(is_once(node))).unwrap_or(true)
}

/// Whether a node or its inputs compute an expression that may fail. `read` holds the columns that the nodes above read; the optimizer
/// drops the others, such as the unused columns of a view.
fn fails_below(node: &LogicalPlan, mut read: HashSet<Column>, asked: SubqueryUse) -> bool {
    // `(a, b) IN (SELECT …)` has become an EXISTS over this relation. PostgreSQL, too, computes an uncorrelated subquery for all its rows.
    if matches!(node, LogicalPlan::SubqueryAlias(rows) if rows.alias.table() .starts_with(COMPARED_ROWS)) {
        return false;
    }
    let inputs = node.inputs();
    let is_read: Vec<bool> = node.schema().columns().iter().map(|column| read.contains(column)).collect();
    let computed = match node {
        LogicalPlan::Projection(list) => list.expr.iter().zip(&is_read).filter(|(_, is_read)| **is_read).map(|(e, _)| e.clone()).collect(),
        other => other.expressions(),
    };
    let schema = merge_schema(&inputs);
    let fails = match node {
        LogicalPlan::Filter(filter) => {
            let conditions = split_conjunction(&filter.predicate);
            // PostgreSQL, too, computes a sole correlation for all rows, and the keys of a semi join.
            let are_keys = asked != SubqueryUse::Rows || conditions.iter().filter(|condition| condition.contains_outer()).count() == 1;
            conditions.into_iter().any(|condition| !(are_keys && condition.contains_outer()) && may_fail(condition, &schema))
        }
        _ => computed.iter().any(|expr| may_fail(expr, &schema)),
    };
    match node {
        LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => read.clear(),
        LogicalPlan::SubqueryAlias(alias) => {
            read =
                alias.input.schema().columns().into_iter().zip(is_read).filter_map(|(column, is_read)| is_read.then_some(column)).collect();
        }
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Sort(_) | LogicalPlan::Limit(_) | LogicalPlan::Window(_) => {}
        _ => read.extend(inputs.iter().flat_map(|input| input.schema().columns())),
    }
    read.extend(computed.iter().flat_map(Expr::column_refs).cloned());
    fails || inputs.into_iter().any(|input| fails_below(input, read.clone(), asked))
}

/// Whether an expression may fail on some values of the subquery's own columns.
fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    let fails = |expr: &Expr| {
        let has_checked_column = || checked_operands(expr).iter().any(|operand| operand.any_column_refs() && !is_never_zero(operand));
        let Expr::ScalarFunction(call) = expr else { return has_checked_column() };
        match (call.name(), call.args.as_slice()) {
            (CAST, [value, Expr::Literal(to, _)]) => {
                let from = TypedCall::of(&call.func).and_then(|typed| SqlType::of_field(&typed.arguments()[0]));
                let to = to.try_as_str().flatten().and_then(SqlType::parse_name);
                value.any_column_refs() && !from.zip(to).is_some_and(|(from, to)| is_safe_cast(from, to))
            }
            ("quire_add" | "quire_subtract" | "quire_multiply", _) => {
                expr.any_column_refs() && expr.get_type(schema).is_ok_and(|ty| ty.is_integer())
            }
            // Subqueries that run for each row are asynchronous.
            (name, _) if name.starts_with("quire_rows_of_json") || call.func.as_async().is_some() => expr.any_column_refs(),
            // A scalar subquery within this one may find several rows.
            _ => has_checked_column() || query_of(expr).is_some_and(may_find_several),
        }
    };
    expr.exists(|expr| Ok(fails(expr))).unwrap_or(true)
}

fn may_find_several(query: &LogicalPlan) -> bool {
    !query.all_out_ref_exprs().is_empty() && query.max_rows().is_none_or(|rows| rows > 1)
}

/// Whether an operand has the form `nullif(x, 0)`, the usual safe divisor.
fn is_never_zero(operand: &Expr) -> bool {
    let is_zero = |expr: &Expr| match expr {
        Expr::Literal(value, _) => ScalarValue::new_zero(&value.data_type()).is_ok_and(|zero| zero == *value),
        _ => false,
    };
    fn uncast(expr: &Expr) -> &Expr {
        if let Expr::Cast(cast) = expr { uncast(&cast.expr) } else { expr }
    }
    matches!(uncast(operand), Expr::ScalarFunction(call) if call.name().ends_with("nullif") && call.args.last().map(uncast).is_some_and(is_zero))
}

/// Whether a cast succeeds for every value of its source type.
fn is_safe_cast(from: SqlType, to: SqlType) -> bool {
    use SqlType::{
        Bool, Char, Citext, Date, Exact, Float4, Float8, Int2, Int4, Int8, Numeric, Text, Time, Timestamp, Timestamptz, Varchar,
    };
    match (from, to) {
        (_, Text | Varchar(_) | Char(_) | SqlType::Bpchar | Citext)
        | (Bool | Int2, Int4)
        | (Int2 | Int4, Int8)
        | (Int2 | Int4 | Int8 | Float4 | Numeric { .. }, Float4 | Float8)
        | (Date | Timestamp | Timestamptz, Date | Time | Timestamp | Timestamptz) => true,
        (Int2 | Int4 | Int8 | Numeric { .. } | Exact(_), _) if to == SqlType::NUMERIC => true,
        _ => from == to,
    }
}

/// Rewrites the conditions that may fail in an EXISTS or IN subquery as `CASE WHEN correlation THEN conditions END`. The CASE reads the
/// outer row, so it becomes a join condition and is computed for matching rows only.
pub(super) fn behind_correlation(subquery: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(list) = &subquery else { return Ok(Transformed::no(subquery)) };
    let LogicalPlan::Filter(filter) = list.input.as_ref() else { return Ok(Transformed::no(subquery)) };
    let is_moved = |condition: &Expr| !condition.contains_outer() && fits_in_join(condition) && may_fail(condition, filter.input.schema());
    let (moved, kept): (Vec<Expr>, Vec<Expr>) = split_conjunction(&filter.predicate).into_iter().cloned().partition(is_moved);
    let correlation = conjunction(kept.iter().filter(|condition| condition.contains_outer() && fits_in_join(condition)).cloned());
    let Some((correlation, moved)) = correlation.zip(conjunction(moved)) else { return Ok(Transformed::no(subquery)) };
    // The simplifier would turn a CASE without an operand back into AND.
    let guarded = Expr::Case(Case::new(Some(Box::new(lit(true))), vec![(Box::new(correlation), Box::new(moved))], None));
    let predicate = kept.into_iter().rfold(guarded, |rest, condition| condition.and(rest));
    let filter = Arc::new(LogicalPlan::Filter(Filter::try_new(predicate, filter.input.clone())?));
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new_with_schema(list.expr.clone(), filter, list.schema.clone())?)))
}

/// Whether a condition can be evaluated by a join: it must not be volatile, and a join cannot await a subquery or a user-defined function.
fn fits_in_join(condition: &Expr) -> bool {
    let is_users = |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if call.name().starts_with(USER_FUNCTION)));
    !condition.is_volatile() && !expr_has_subquery(condition, &|_| true) && !condition.exists(is_users).unwrap_or(true)
}
