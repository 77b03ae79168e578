//! Scalar subqueries that may find several rows or none: `(SELECT x FROM s WHERE s.id = t.id)`.
//!
//! DataFusion turns a correlated one into a join only if an aggregate guarantees a single row. So an aggregate is added that takes the
//! first row and notes whether there are more. The function around it raises 21000 in that case, and gives NULL if there was no row.
//!
//! Others are run before the statement's first row, with their 21000. Where CASE or `coalesce` may not ask for them, they get the same.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder};
use quire_functions::functions::{as_document, first_row, only_value};
use quire_optimizer::{contains_expression, contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::column_origins::table_column;
use crate::planner::node_expressions::rewritten;
use crate::planner::outer_references::outer_references;

/// What the value is called within the subquery: by its own name it might be taken for the column that a condition pulls out of it.
const ONLY: &str = "quire:only";

/// The plan with such subqueries cut to their only row.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    cut(plan, |_| true).and_then(cut_where_chosen).and_then(by_themselves_in_joins)
}

/// One with a LATERAL in it counts as correlated, though it may read nothing around it, and is refused in the condition of an outer join.
fn by_themselves_in_joins(plan: LogicalPlan) -> Result<LogicalPlan> {
    let seems_correlated = |expr: &Expr| matches!(expr, Expr::ScalarSubquery(subquery) if !subquery.outer_ref_columns.is_empty());
    let has_one = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Join(join) if join.join_type.is_outer()) && has_expression(node, seems_correlated)?)
    };
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    let by_itself = |expr: Expr, _: &[DFSchemaRef]| match expr {
        Expr::ScalarSubquery(subquery) if outer_references(&subquery.subquery)?.is_empty() => {
            Ok(Transformed::yes(Expr::ScalarSubquery(Subquery { outer_ref_columns: vec![], ..subquery })))
        }
        other => Ok(Transformed::no(other)),
    };
    let changed =
        plan.transform_up_throughout(|node| if has_one(&node)? { rewritten(node, by_itself) } else { Ok(Transformed::no(node)) })?;
    Ok(changed.data)
}

/// Likewise, of those that read no row around them.
pub(super) fn uncorrelated(plan: LogicalPlan) -> Result<LogicalPlan> {
    cut(plan, |subquery| subquery.outer_ref_columns.is_empty() && is_to_be_cut(subquery))
}

fn cut(plan: LogicalPlan, is_meant: fn(&Subquery) -> bool) -> Result<LogicalPlan> {
    let is_one = |subquery: &Subquery| is_meant(subquery) && (is_to_be_cut(subquery) || document(subquery).is_some());
    if !contains_expression(&plan, |expr| matches!(expr, Expr::ScalarSubquery(subquery) if is_one(subquery)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, _| match expr {
            Expr::ScalarSubquery(subquery) if is_one(&subquery) => {
                let ty = document(&subquery);
                let value = if is_to_be_cut(&subquery) { only(subquery)? } else { Expr::ScalarSubquery(subquery) };
                // What runs knows of a subquery's value no more than its Arrow type.
                Ok(Transformed::yes(match ty {
                    Some(ty) => as_document(value, ty),
                    None => value,
                }))
            }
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

/// The type that a subquery gives, if Arrow's does not say it. What is looked for by a uuid is found without.
fn document(subquery: &Subquery) -> Option<SqlType> {
    let field = subquery.subquery.schema().fields().first()?;
    SqlType::of_field(field).filter(|ty| ty.element().unwrap_or(*ty).is_noted_in_arrays() && *ty != SqlType::Uuid)
}

/// Whether it might have several rows, or none although the planner, which goes by its column, takes it for a value that is never NULL.
fn is_to_be_cut(subquery: &Subquery) -> bool {
    let plan = subquery.subquery.as_ref();
    let is_correlated = !subquery.outer_ref_columns.is_empty();
    let seems_to_have_several = plan.max_rows().is_none_or(|rows| rows > 1) || compares_types(plan);
    let may_have_several = is_correlated && seems_to_have_several && !is_aggregated(plan);
    // An outer join may become an inner one, whose columns are never NULL again.
    let joins_outside = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Join(join) if join.join_type.is_outer()));
    // And what is computed may become a constant.
    let stays_nullable = plan.schema().fields().first().is_some_and(|field| field.is_nullable())
        && table_column(plan, 0).is_some()
        && !plan.exists(joins_outside).unwrap_or(true);
    may_have_several || !(stays_nullable || has_a_row(plan))
}

/// Whether something is compared with a column of the query around it that is of another type. The planner converts it, and does not know then
/// that a key which is converted finds one row.
fn compares_types(plan: &LogicalPlan) -> bool {
    let of_types = |node: &LogicalPlan| {
        let LogicalPlan::Filter(filter) = node else { return Ok(false) };
        let schema = filter.input.schema();
        Ok(split_conjunction(&filter.predicate).into_iter().any(|condition| match condition {
            Expr::BinaryExpr(BinaryExpr { left, right, .. }) => {
                condition.contains_outer() && left.get_type(schema).ok() != right.get_type(schema).ok()
            }
            _ => false,
        }))
    };
    plan.exists(of_types).unwrap_or(false)
}

/// Whether it has a row in any case.
pub(crate) fn has_a_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_a_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_a_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(relation) => relation.produce_one_row,
        _ => false,
    }
}

/// Whether the planner sees an aggregate.
fn is_aggregated(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_aggregated(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => is_aggregated(&alias.input),
        LogicalPlan::Filter(filter) => matches!(filter.input.as_ref(), LogicalPlan::Aggregate(_)),
        LogicalPlan::Aggregate(_) => true,
        _ => false,
    }
}

/// The query whose value an expression is, without what asks for its only row.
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
