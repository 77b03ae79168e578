//! Handles scalar subqueries that may find several rows or none: `(SELECT x FROM s WHERE s.id = t.id)`.
//!
//! DataFusion turns a correlated one into a join only if an aggregate guarantees a single row. So an aggregate is added that takes the
//! first row and notes whether there are more. The function around it raises 21000 in that case, and returns NULL if there was no row.
//!
//! Uncorrelated subqueries run before the statement's first row, and raise 21000 then. If a CASE or `coalesce` may skip them, they are
//! rewritten in the same way.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quire_functions::functions::{first_row, only_value};
use quire_optimizer::contains_expression;
use quire_walk::{PlanWalk, Walk};

use crate::node_expressions::rewritten;

/// The name of a scalar subquery's value. Under its own name it could be confused with a column that decorrelation pulls out of the
/// subquery.
const ONLY: &str = "quire:only";

/// Adds a single-row aggregate to the scalar subqueries that may return several rows or none.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    cut(plan).and_then(cut_where_chosen)
}

fn cut(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| matches!(expr, Expr::ScalarSubquery(subquery) if is_to_be_cut(subquery)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, _| match expr {
            Expr::ScalarSubquery(subquery) if is_to_be_cut(&subquery) => only(subquery).map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    })?;
    Ok(changed.data)
}

fn cut_where_chosen(plan: LogicalPlan) -> Result<LogicalPlan> {
    let may_have_several = |subquery: &Subquery| {
        let plan = subquery.subquery.as_ref();
        subquery.outer_ref_columns.is_empty() && !has_a_row(plan) && plan.max_rows().is_none_or(|rows| rows > 1)
    };
    let is_one = |expr: &Expr| matches!(expr, Expr::ScalarSubquery(subquery) if may_have_several(subquery));
    let has_one = |expr: &Expr| held_back(expr).into_iter().any(|part| part.exists(|expr| Ok(is_one(expr))).unwrap_or(false));
    if !contains_expression(&plan, has_one)? {
        return Ok(plan);
    }
    let with_only = |expr: Expr| match expr {
        Expr::ScalarSubquery(subquery) if may_have_several(&subquery) => only(subquery).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    };
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, _| if has_one(&expr) { expr.transform_up(with_only) } else { Ok(Transformed::no(expr)) })
    })?;
    Ok(changed.data)
}

/// The parts of a CASE or `coalesce` that are computed only if those before have not decided.
fn held_back(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Case(case) => {
            let branches = case.when_then_expr.iter().flat_map(|(when, then)| [when, then]).skip(1);
            branches.chain(&case.else_expr).map(AsRef::as_ref).collect()
        }
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => call.args.iter().skip(1).collect(),
        _ => vec![],
    }
}

/// Whether a scalar subquery must be wrapped in an aggregate that returns exactly one row: it may return several rows, or no row although
/// the planner takes its column to be non-null.
fn is_to_be_cut(subquery: &Subquery) -> bool {
    let plan = subquery.subquery.as_ref();
    let is_correlated = !subquery.outer_ref_columns.is_empty();
    let seems_to_have_several = plan.max_rows().is_none_or(|rows| rows > 1);
    let may_have_several = is_correlated && seems_to_have_several && !is_aggregated(plan);
    let stays_nullable = plan.schema().field(0).is_nullable() && has_stored_columns(plan);
    may_have_several || !(stays_nullable || has_a_row(plan))
}

/// Whether each output column of a plan is a stored table column, reached without an outer join, so that its nullability survives
/// optimization. The optimizer may fold a computed value to a constant, or turn an outer join into an inner one, making a column
/// non-nullable.
fn has_stored_columns(plan: &LogicalPlan) -> bool {
    let is_column =
        |item: &Expr| matches!(item, Expr::Column(_)) || matches!(item, Expr::Alias(alias) if alias.expr.try_as_col().is_some());
    let computes = |node: &LogicalPlan| match node {
        LogicalPlan::Projection(list) => !list.expr.iter().all(is_column),
        LogicalPlan::Join(join) => join.join_type.is_outer(),
        LogicalPlan::TableScan(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => false,
        LogicalPlan::Sort(_) | LogicalPlan::Limit(_) | LogicalPlan::Distinct(_) => false,
        _ => true,
    };
    !plan.exists(|node| Ok(computes(node))).unwrap_or(true)
}

/// Whether a plan always returns a row.
pub(crate) fn has_a_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_a_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_a_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(relation) => relation.produce_one_row,
        _ => false,
    }
}

/// Whether a plan ends in an aggregate, below only projections, aliases and HAVING.
fn is_aggregated(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_aggregated(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => is_aggregated(&alias.input),
        LogicalPlan::Filter(filter) => matches!(filter.input.as_ref(), LogicalPlan::Aggregate(_)),
        LogicalPlan::Aggregate(_) => true,
        _ => false,
    }
}

/// Returns the query of a scalar subquery expression, without the single-row aggregate that was added to it.
pub(super) fn query_of(expr: &Expr) -> Option<&LogicalPlan> {
    match expr {
        Expr::ScalarSubquery(value) => Some(&value.subquery),
        Expr::ScalarFunction(call) if *call.func == only_value() => {
            query_of(call.args.first()?)?.inputs().first()?.inputs().first().copied()
        }
        _ => None,
    }
}

fn only(subquery: Subquery) -> Result<Expr> {
    let Subquery { subquery: plan, outer_ref_columns, spans } = subquery;
    let values = plan.schema().columns().into_iter().map(Expr::Column).take(1).collect();
    let first = AggregateFunction::new_udf(Arc::new(first_row()), values, false, None, vec![], None);
    let plan = LogicalPlanBuilder::from(plan.as_ref().clone()).aggregate(Vec::<Expr>::new(), [Expr::AggregateFunction(first)])?.build()?;
    let first: Vec<Expr> = plan.schema().columns().into_iter().map(|column| Expr::Column(column).alias(ONLY)).collect();
    let plan = LogicalPlanBuilder::from(plan).project(first)?.build()?;
    let subquery = Expr::ScalarSubquery(Subquery { subquery: Arc::new(plan), outer_ref_columns, spans });
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(only_value()), vec![subquery])))
}
