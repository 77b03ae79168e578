//! `FETCH FIRST n ROWS WITH TIES`: the first n rows, and all that compare equal to the last of them.
//!
//! DataFusion has no such limit. The syntax tree says `LIMIT quire_term(n)`, which nothing else produces, and here that becomes a filter by
//! rank.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_window::expr_fn::{rank, row_number};
use datafusion::logical_expr::{Expr, ExprFunctionExt, Limit, LogicalPlan, LogicalPlanBuilder, Sort, cast, lit};
use quire_functions::functions::{TERM, sql_error};
use quire_optimizer::contains_node;
use quire_walk::PlanWalk;

use crate::SqlError;

/// The plan with conditions in the place of such limits.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Limit(limit) if count(limit).is_some())))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match &node {
        LogicalPlan::Limit(limit) => match count(limit) {
            Some(count) => {
                let skipped = limit.skip.as_deref().map_or_else(|| lit(0i64), |skip| cast(skip.clone(), DataType::Int64));
                Ok(Transformed::yes(selected(&limit.input, &count, &skipped)?))
            }
            None => Ok(Transformed::no(node)),
        },
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

/// How many rows such a limit asks for.
fn count(limit: &Limit) -> Option<Expr> {
    let fetch = match limit.fetch.as_deref()? {
        Expr::Cast(cast) => cast.expr.as_ref(),
        other => other,
    };
    match fetch {
        Expr::ScalarFunction(call) if call.func.name() == TERM => call.args.first().cloned(),
        _ => None,
    }
}

/// The sort's rows that are wanted; what is above it only leaves out columns.
fn selected(plan: &LogicalPlan, count: &Expr, skipped: &Expr) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Sort(sort) => ranked(sort, count, skipped),
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.with_new_exprs(plan.expressions(), vec![selected(plan.inputs()[0], count, skipped)?])
        }
        _ => Err(sql_error(SqlError::new("42601", "WITH TIES cannot be specified without ORDER BY clause"))),
    }
}

fn ranked(sort: &Sort, count: &Expr, skipped: &Expr) -> Result<LogicalPlan> {
    if let Expr::Literal(value, _) = count {
        if value.is_null() {
            return Err(sql_error(SqlError::new("2201W", "row count cannot be null in FETCH FIRST ... WITH TIES clause")));
        }
        if matches!(value.cast_to(&DataType::Int64), Ok(ScalarValue::Int64(Some(..0)))) {
            return Err(sql_error(SqlError::new("2201W", "LIMIT must not be negative")));
        }
    }
    let columns: Vec<Expr> = sort.input.schema().columns().into_iter().map(Expr::Column).collect();
    let numbers = [rank().order_by(sort.expr.clone()).build()?, row_number().order_by(sort.expr.clone()).build()?];
    let plan = LogicalPlanBuilder::from(sort.input.as_ref().clone()).window(numbers)?.build()?;
    let number = |at: usize| cast(Expr::Column(plan.schema().columns()[columns.len() + at].clone()), DataType::Int64);
    // The sum of the two counts may be no bigint.
    let place = if *skipped == lit(0i64) { number(0) } else { number(0) - skipped.clone() };
    let is_wanted = place.lt_eq(cast(count.clone(), DataType::Int64)).and(number(1).gt(skipped.clone()));
    LogicalPlanBuilder::from(plan.clone()).filter(is_wanted)?.project(columns)?.sort(sort.expr.clone())?.build()
}
