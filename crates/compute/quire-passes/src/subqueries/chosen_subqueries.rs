//! Keeps a subquery that may fail from running for rows whose CASE or `coalesce` does not select it, as in `CASE WHEN kind = 'user' THEN
//! (SELECT name FROM users WHERE id = reference::int) END`.
//!
//! DataFusion turns such a subquery into a join over all rows, or runs it before the first row if it is uncorrelated. A per-row call is
//! made only for the rows that select it.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Case, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery, lit};
use quire_optimizer::{contains_node, has_expression, may_fail};
use quire_walk::{PlanWalk, Walk};

use crate::correlation::{is_correlated, outer_references, plan_varies, subquery_of};
use crate::subqueries::per_row_subqueries::{State, as_call, calls_below, is_call};
use crate::subqueries::subquery_call::{Kind, UNWANTED, WANTED, call, runs_subquery};

/// Replaces subqueries that may fail in the branches of CASE or `coalesce` with per-row calls.
pub(crate) fn apply(plan: LogicalPlan, state: &State) -> Result<Transformed<LogicalPlan>> {
    if !contains_node(&plan, has_choice)? {
        return Ok(Transformed::no(plan));
    }
    plan.transform_up_throughout(|node| {
        if !has_choice(&node)? {
            return Ok(Transformed::no(node));
        }
        let (names, around) = (NamePreserver::new(&node), node.inputs()[0].schema().clone());
        let called = |expr: Expr| match is_choice(&expr, &around) {
            true => with_calls(expr, state).map(|called| Transformed::new(called, true, TreeNodeRecursion::Jump)),
            false => Ok(Transformed::no(expr)),
        };
        let changed = node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_down(called)?.update_data(|expr| name.restore(expr)))
        })?;
        match changed.data.recompute_schema()? {
            LogicalPlan::Filter(filter) => calls_below(filter).map(Transformed::yes),
            other => Ok(Transformed::yes(other)),
        }
    })
}

fn has_choice(node: &LogicalPlan) -> Result<bool> {
    let is_one = |expr: &Expr| is_choice(expr, node.inputs()[0].schema());
    Ok(matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Filter(_)) && has_expression(node, is_one)?)
}

fn is_choice(expr: &Expr, around: &DFSchema) -> bool {
    let is_one = |expr: &Expr| match expr {
        Expr::ScalarSubquery(subquery) if reads_no_row(subquery) => can_fail(subquery),
        other => subquery_of(other).is_some_and(|subquery| is_correlated(subquery, around) && can_fail(subquery)),
    };
    choices(expr).into_iter().any(|value| value.exists(|expr| Ok(is_one(expr))).unwrap_or(false))
}

/// Returns the branches of a CASE or `coalesce` that may be skipped.
fn choices(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Case(case) => case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr).map(AsRef::as_ref).collect(),
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" && call.args.first().is_some_and(is_fixed) => {
            call.args.iter().skip(1).collect()
        }
        _ => vec![],
    }
}

fn can_fail(subquery: &Subquery) -> bool {
    subquery.subquery.exists(|node| Ok(node.expressions().iter().any(may_fail))).unwrap_or(true)
}

/// Whether a subquery is uncorrelated and not volatile, and so has the same value for all rows.
fn reads_no_row(subquery: &Subquery) -> bool {
    outer_references(&subquery.subquery).is_ok_and(|read| read.is_empty()) && !plan_varies(&subquery.subquery).unwrap_or(true)
}

/// Replaces the subqueries in a CASE or `coalesce` with per-row calls. An uncorrelated subquery is replaced only if it may fail and may be
/// skipped.
fn with_calls(choice: Expr, state: &State) -> Result<Expr> {
    let mut unneeded = vec![];
    for value in choices(&choice) {
        value.apply(|expr| {
            if matches!(expr, Expr::ScalarSubquery(subquery) if reads_no_row(subquery) && can_fail(subquery)) {
                unneeded.push(expr.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    let called = choice.transform_up(|expr| match &expr {
        Expr::ScalarSubquery(subquery) if unneeded.contains(&expr) => call(Kind::Value, subquery, None, state).map(Transformed::yes),
        _ => as_call(expr, state),
    })?;
    Ok(called.data)
}

/// Whether an expression can be evaluated an extra time before the subquery calls, with the same result.
fn is_fixed(expr: &Expr) -> bool {
    let runs_for_rows = |expr: &Expr| match expr {
        Expr::ScalarSubquery(subquery) => !reads_no_row(subquery),
        other => subquery_of(other).is_some(),
    };
    !expr.is_volatile() && !expr.exists(|expr| Ok(runs_for_rows(expr))).unwrap_or(true)
}

/// Restricts the subquery calls in each CASE branch to the rows that select the branch, since calls are computed before the CASE. If a
/// condition could change between evaluations, the calls run for all rows.
pub(super) fn in_case(case: Case) -> Result<Transformed<Expr>> {
    if !case.expr.as_deref().is_none_or(is_fixed) || !case.when_then_expr.iter().all(|(when, _)| is_fixed(when)) {
        return Ok(Transformed::no(Expr::Case(case)));
    }
    let Case { expr: operand, when_then_expr: branches, else_expr } = case;
    let others: Vec<_> = branches.iter().map(|(when, _)| (when.clone(), Box::new(lit(UNWANTED)))).collect();
    // Yields `wanted` where this branch is chosen. The copied CASE evaluates no more conditions than the original.
    let chosen = |position: usize, wanted: Expr| {
        let mut when_then_expr = others.clone();
        let mut otherwise = lit(UNWANTED);
        match when_then_expr.get_mut(position) {
            Some((_, then)) => **then = wanted,
            None => otherwise = wanted,
        }
        Expr::Case(Case { expr: operand.clone(), when_then_expr, else_expr: Some(Box::new(otherwise)) })
    };
    let mut is_changed = false;
    let mut when_then_expr = Vec::with_capacity(branches.len());
    for (position, (when, then)) in branches.into_iter().enumerate() {
        let then = restricted(*then, &|wanted| chosen(position, wanted))?;
        is_changed |= then.transformed;
        when_then_expr.push((when, Box::new(then.data)));
    }
    let else_expr = else_expr.map(|value| restricted(*value, &|wanted| chosen(others.len(), wanted))).transpose()?;
    is_changed |= else_expr.as_ref().is_some_and(|value| value.transformed);
    let case = Case { expr: operand, when_then_expr, else_expr: else_expr.map(|value| Box::new(value.data)) };
    Ok(Transformed::new_transformed(Expr::Case(case), is_changed))
}

/// Makes the subqueries in a `coalesce` run only for the rows where its leading arguments, those without subqueries, are all NULL.
pub(super) fn in_coalesce(mut call: ScalarFunction) -> Result<Transformed<Expr>> {
    let is_known = |value: &&Expr| is_fixed(value) && !value.exists(|expr| Ok(is_call(expr))).unwrap_or(true);
    let decided = |value: &Expr| (Box::new(value.clone().is_not_null()), Box::new(lit(UNWANTED)));
    let decided: Vec<_> = call.args.iter().take_while(is_known).map(decided).collect();
    let undecided = |wanted: Expr| Expr::Case(Case { expr: None, when_then_expr: decided.clone(), else_expr: Some(Box::new(wanted)) });
    let mut is_changed = false;
    if !decided.is_empty() {
        for value in &mut call.args[decided.len()..] {
            let later = restricted(std::mem::take(value), &undecided)?;
            is_changed |= later.transformed;
            *value = later.data;
        }
    }
    Ok(Transformed::new_transformed(Expr::ScalarFunction(call), is_changed))
}

/// Restricts the per-row subquery calls in an expression to fewer rows. `narrowed` maps the expression that selects a call's rows to the
/// new one.
fn restricted(value: Expr, narrowed: &dyn Fn(Expr) -> Expr) -> Result<Transformed<Expr>> {
    value.transform_up(|expr| match expr {
        Expr::ScalarFunction(mut function) if runs_subquery(function.func.name()) => {
            let wanted = std::mem::replace(&mut function.args[0], lit(WANTED));
            function.args[0] = narrowed(wanted);
            Ok(Transformed::yes(Expr::ScalarFunction(function)))
        }
        other => Ok(Transformed::no(other)),
    })
}
