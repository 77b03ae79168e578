//! Subqueries that DataFusion would turn into a join with another result than PostgreSQL's.
//!
//! - **IN is NULL** when nothing is equal and one side has a NULL. A join tells NULL from false only for an uncorrelated NOT IN that is a
//!   condition by itself, and not for a constant.
//! - **IN over a query with LIMIT, or over the outer row**: DataFusion has no join for it.
//! - **An aggregate without GROUP BY** gives a row even if it has no input. A join finds a row only where there is input.
//! - **OFFSET and LIMIT 0** are meant for each outer row, and so is **an aggregate over `random()`** and its like.
//! - **Windows, ROLLUP, outer joins and EXCEPT** depend on all rows of the subquery. A join would filter the rows only above them.
//! - **An expression that may fail** is computed only for the rows that an outer row selects. A join computes it for all: see [`failing`].
//!
//! Such a subquery runs once per outer row ([`crate::subqueries::per_row_subqueries`]): slower, but right. An EXISTS that is always true
//! becomes a constant. LIMIT, OFFSET and aggregates count for nothing in a subquery of its FROM that does not read the outer row.

mod failing;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, JoinType, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::logical_plan::{Aggregate, Distinct, FetchType, Join, SkipType, Subquery};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Filter, LogicalPlan, Operator, lit};
use quire_error::SqlError;
use quire_functions::functions::sql_error;
use quire_optimizer::{contains_node, has_expression, varies};
use quire_walk::{PlanWalk, Walk};

use crate::correlation::{is_chosen_unequal, is_correlated, plan_varies};
use crate::node_expressions::{rewritten, with_plan};
use crate::plan_nodes::locks_rows;
use crate::subqueries::exists_as_value::seeks_unequal_partner;
use crate::subqueries::not_decorrelated::failing::{SubqueryUse, behind_correlation, fails_on_other_rows};
use crate::subqueries::per_row_subqueries::{State, as_call, calls_below, lateral_on_condition, lateral_subquery};
use crate::subqueries::scalar_subqueries::has_a_row;

/// Replaces the subqueries that DataFusion would decorrelate wrongly with per-row calls or constants.
pub(crate) fn apply(plan: LogicalPlan, state: &State) -> Result<Transformed<LogicalPlan>> {
    if !has_any(&plan)? {
        return Ok(Transformed::no(plan));
    }
    plan.transform_up_throughout(|node| {
        if let LogicalPlan::Join(join) = &node
            && is_lateral_misread(join)
        {
            let refused = || sql_error(SqlError::unsupported("a sub-query in the condition of this LATERAL join"));
            return lateral_on_condition(join, state)?.map(Transformed::yes).ok_or_else(refused);
        }
        let is_filter = matches!(node, LogicalPlan::Filter(_));
        let is_selected = matches!(node, LogicalPlan::Projection(_));
        let certain = rewritten(node, |expr, around| match expr {
            Expr::Exists(exists) if is_certain(&exists) => Ok(Transformed::yes(lit(!exists.negated))),
            Expr::Exists(ref exists) if is_selected && around.iter().any(|schema| seeks_unequal_partner(exists, schema)) => {
                as_call(expr, state)
            }
            Expr::ScalarSubquery(ref subquery) if !is_filter && around.iter().any(|schema| is_value_misread(subquery, schema)) => {
                as_call(expr, state)
            }
            Expr::Exists(_) | Expr::InSubquery(_) if is_filter => with_plan(expr, behind_correlation),

            other => Ok(Transformed::no(other)),
        })?;
        certain.transform_data(|node| match node {
            LogicalPlan::Filter(filter) if is_misread(&filter.predicate, ConditionPosition::Alone, filter.input.schema()) => {
                let Filter { predicate, input, .. } = filter;
                let predicate = with_calls(predicate, ConditionPosition::Alone, &input.schema().clone(), state)?;
                calls_below(Filter::new(predicate, input)).map(Transformed::yes)
            }
            other => Ok(Transformed::no(other)),
        })
    })
}

fn has_any(plan: &LogicalPlan) -> Result<bool> {
    contains_node(plan, |node| {
        let is_one = match node {
            LogicalPlan::Filter(filter) => is_misread(&filter.predicate, ConditionPosition::Alone, filter.input.schema()),
            LogicalPlan::Join(join) => is_lateral_misread(join),
            _ => false,
        };
        let is_value_misread = |subquery: &Subquery| node.inputs().iter().any(|input| is_value_misread(subquery, input.schema()));
        let has_one = |expr: &Expr| match expr {
            Expr::Exists(exists) => {
                is_certain(exists) || matches!(node, LogicalPlan::Projection(list) if seeks_unequal_partner(exists, list.input.schema()))
            }
            Expr::ScalarSubquery(subquery) => is_value_misread(subquery),

            _ => false,
        };
        Ok(is_one || has_expression(node, has_one)?)
    })
}

/// The position of a subexpression within a filter's condition.
#[derive(Clone, Copy, PartialEq)]
enum ConditionPosition {
    /// The subexpression is a top-level conjunct of a filter's condition.
    Alone,
    /// The subexpression is below an OR in a filter's condition, where false and NULL still have the same effect.
    Alternative,
    /// The subexpression is nested in another expression of a filter's condition, where false and NULL differ.
    Within,
}

impl ConditionPosition {
    fn below(self, op: Operator) -> Option<ConditionPosition> {
        match op {
            Operator::And if self != ConditionPosition::Within => Some(self),
            Operator::Or if self != ConditionPosition::Within => Some(ConditionPosition::Alternative),
            _ => None,
        }
    }
}

/// Whether a condition has a subquery that DataFusion would decorrelate wrongly.
fn is_misread(expr: &Expr, place: ConditionPosition, schema: &DFSchema) -> bool {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if let Some(below) = place.below(*op) => {
            is_misread(left, below, schema) || is_misread(right, below, schema)
        }
        Expr::Not(inner) if let Expr::InSubquery(within) = inner.as_ref() => is_in_misread(within, !within.negated, place, schema),
        Expr::InSubquery(within) => is_in_misread(within, within.negated, place, schema),
        other => {
            let is_misread = |expr: &Expr| match expr {
                Expr::InSubquery(within) => is_in_misread(within, within.negated, ConditionPosition::Within, schema),
                Expr::Exists(exists) => is_of_each_row(&exists.subquery, false, schema),
                Expr::ScalarSubquery(subquery) => is_value_misread(subquery, schema),
                _ => false,
            };
            other.exists(|expr| Ok(is_misread(expr))).unwrap_or(false)
        }
    }
}

/// Replaces the subqueries of a condition that DataFusion would decorrelate wrongly with per-row calls.
fn with_calls(expr: Expr, place: ConditionPosition, schema: &DFSchema, state: &State) -> Result<Expr> {
    if !is_misread(&expr, place, schema) {
        return Ok(expr);
    }
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if let Some(below) = place.below(op) => {
            let (left, right) = (with_calls(*left, below, schema, state)?, with_calls(*right, below, schema, state)?);
            Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
        }
        other => {
            let called = other.transform_up(|expr| match expr {
                Expr::InSubquery(_) | Expr::Exists(_) | Expr::ScalarSubquery(_) => as_call(expr, state),
                other => Ok(Transformed::no(other)),
            })?;
            Ok(called.data)
        }
    }
}

fn is_in_misread(within: &InSubquery, negated: bool, place: ConditionPosition, schema: &DFSchema) -> bool {
    let InSubquery { expr, subquery, .. } = within;
    // The planner cannot turn a correlated NOT IN into a join at all.
    if is_of_each_row(subquery, true, schema) || (negated && place == ConditionPosition::Alone && is_correlated(subquery, schema)) {
        return true;
    }
    // The left operand becomes part of the join's condition, where a subquery is not decorrelated.
    if expr.exists(|part| Ok(matches!(part, Expr::InSubquery(_) | Expr::Exists(_)))).unwrap_or(true) {
        return true;
    }
    let of_rows = subquery.subquery.schema().fields().first().is_none_or(|field| field.is_nullable());
    let may_be_null = of_rows || expr.nullable(schema).unwrap_or(true);
    may_be_null
        && match place {
            ConditionPosition::Alone => negated && expr.column_refs().is_empty(),
            ConditionPosition::Alternative => negated,
            ConditionPosition::Within => true,
        }
}

/// Whether an EXISTS subquery always returns a row.
fn is_certain(exists: &Exists) -> bool {
    has_a_row(&exists.subquery.subquery)
}

/// Whether a correlated EXISTS or IN subquery must run for each outer row, because a join would change its result or errors.
fn is_of_each_row(subquery: &Subquery, of_values: bool, schema: &DFSchema) -> bool {
    let plan = &subquery.subquery;
    let asked = if of_values { SubqueryUse::In } else { SubqueryUse::Exists };
    is_correlated(subquery, schema)
        && (gathers(plan, of_values) || depends_on_choice(plan) || has_conditions_on_groups(plan) || fails_on_other_rows(plan, asked))
}

/// Whether a plan has a HAVING clause over groups of rows selected by a correlated inequality. Without HAVING, the extra groups that a join
/// creates do no harm.
fn has_conditions_on_groups(plan: &LogicalPlan) -> bool {
    let is_asked = |node: &LogicalPlan| matches!(node, LogicalPlan::Filter(filter) if matches!(filter.input.as_ref(), LogicalPlan::Aggregate(_)) && groups_unequal(&filter.input));
    plan.exists(|node| Ok(is_asked(node))).unwrap_or(false)
}

/// Whether DataFusion would decorrelate a scalar subquery wrongly. The subquery's top aggregate is no obstacle, since the planner's join is
/// made for it.
fn is_value_misread(subquery: &Subquery, schema: &DFSchema) -> bool {
    is_correlated(subquery, schema) && (gives_other_rows(&subquery.subquery) || fails_on_other_rows(&subquery.subquery, SubqueryUse::Rows))
}

/// Whether a join would give other rows than a scalar or lateral subquery does.
fn gives_other_rows(plan: &LogicalPlan) -> bool {
    depends_on_choice(below_aggregate(plan)) || groups_unequal(plan) || gathers_varying(plan)
}

/// Whether a plan has an aggregate over volatile values.
fn gathers_varying(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_)) && plan_varies(node)?)).unwrap_or(true)
}

/// Whether DataFusion would decorrelate a LATERAL join wrongly.
fn is_lateral_misread(join: &Join) -> bool {
    lateral_subquery(join).is_some_and(|(subquery, _)| {
        let plan = &subquery.subquery;
        // An inner join with USING cannot run for each row.
        let fails = || (join.on.is_empty() || join.join_type == JoinType::Left) && fails_on_other_rows(plan, SubqueryUse::Rows);
        is_correlated(subquery, join.left.schema())
            && (gives_other_rows(plan) || makes_more_of_one_row(plan) || selects_varying(plan) || fails())
    })
}

/// Whether a correlated subquery's select list is volatile. Decorrelation would compute its values only once, before the join, or, without
/// a join, again at each reference.
fn selects_varying(plan: &LogicalPlan) -> bool {
    let selects = |node: &LogicalPlan| matches!(node, LogicalPlan::Projection(list) if list.expr.iter().any(varies));
    let is_one = |node: &LogicalPlan| selects(node) && !node.all_out_ref_exprs().is_empty();
    plan.exists(|node| Ok(is_one(node))).unwrap_or(true)
}

/// Whether a correlated subquery has anything above an ungrouped aggregate other than a select list whose items all read the aggregate.
/// Decorrelating it into a join would wrongly yield NULL for an outer row without a match.
fn makes_more_of_one_row(plan: &LogicalPlan) -> bool {
    let is_one_row = |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty());
    match plan {
        LogicalPlan::Projection(list) if is_one_row(&list.input) => !list.expr.iter().all(Expr::any_column_refs),
        plan => !is_one_row(plan) && plan.exists(|node| Ok(is_one_row(node) && !node.all_out_ref_exprs().is_empty())).unwrap_or(true),
    }
}

fn below_aggregate(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Projection(projection) => below_aggregate(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => below_aggregate(&alias.input),
        LogicalPlan::Filter(filter) => below_aggregate(&filter.input),
        LogicalPlan::Aggregate(aggregate) if !has_totals(aggregate) => &aggregate.input,
        other => other,
    }
}

/// Whether a subquery has an ungrouped aggregate or a limit that must apply for each outer row. `of_values` means that the rows' values
/// matter, not only their existence.
fn gathers(plan: &LogicalPlan, of_values: bool) -> bool {
    match plan {
        // An uncorrelated derived table is the same for every outer row.
        LogicalPlan::SubqueryAlias(_) if plan.all_out_ref_exprs().is_empty() => false,
        LogicalPlan::Projection(projection) => {
            (of_values && projection.expr.iter().any(Expr::contains_outer)) || gathers(&projection.input, of_values)
        }
        LogicalPlan::SubqueryAlias(alias) => gathers(&alias.input, of_values),
        LogicalPlan::Filter(filter) => gathers(&filter.input, true),
        LogicalPlan::Sort(sort) => gathers(&sort.input, of_values),
        LogicalPlan::Distinct(Distinct::All(input)) => gathers(input, of_values),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::Limit(limit) => {
            let skips = !matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)));
            let may_be_empty = !matches!(limit.get_fetch_type(), Ok(FetchType::Literal(None | Some(1..))));
            of_values || skips || may_be_empty || gathers(&limit.input, of_values)
        }
        _ => false,
    }
}

/// Whether a plan has an operator above a correlated condition whose result would change if the condition were pulled up into a join.
fn depends_on_choice(plan: &LogicalPlan) -> bool {
    let is_chosen = |input: &LogicalPlan| !input.all_out_ref_exprs().is_empty();
    let depends = |node: &LogicalPlan| match node {
        LogicalPlan::Window(window) => is_chosen(&window.input),
        LogicalPlan::Unnest(unnest) => {
            unnest.input.exists(|node| Ok(matches!(node, LogicalPlan::Filter(_)) && node.contains_outer_reference())).unwrap_or(true)
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => is_chosen(&distinct.input),
        LogicalPlan::Aggregate(aggregate) => (aggregate.group_expr.is_empty() || has_totals(aggregate)) && is_chosen(&aggregate.input),
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Left => is_chosen(&join.right),
            JoinType::Right => is_chosen(&join.left),
            JoinType::Full => is_chosen(&join.left) || is_chosen(&join.right),
            // EXCEPT and INTERSECT.
            JoinType::LeftAnti | JoinType::LeftSemi | JoinType::LeftMark => is_chosen(&join.right),
            JoinType::RightAnti | JoinType::RightSemi | JoinType::RightMark => is_chosen(&join.left),
            JoinType::Inner => false,
        },
        other => locks_rows(other) && is_chosen(other),
    };
    plan.exists(|node| Ok(depends(node))).unwrap_or(false)
}

/// Whether a plan groups rows that a correlated condition other than an equality has selected. A join would also group by the compared
/// column, and so have too many groups.
fn groups_unequal(plan: &LogicalPlan) -> bool {
    let is_grouped = |node: &LogicalPlan| match node {
        LogicalPlan::Aggregate(aggregate) => !aggregate.group_expr.is_empty() && is_chosen_unequal(&aggregate.input),
        LogicalPlan::Distinct(Distinct::All(input)) => is_chosen_unequal(input),
        _ => false,
    };
    plan.exists(|node| Ok(is_grouped(node))).unwrap_or(false)
}

/// Whether an aggregate groups by ROLLUP, CUBE or GROUPING SETS.
fn has_totals(aggregate: &Aggregate) -> bool {
    aggregate.group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_)))
}
