//! Carries the keys of a sort up through a plan, for the nodes that must consume rows in that order.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result};
use datafusion::logical_expr::expr::Sort as SortKey;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, SubqueryAlias};
use quire_optimizer::is_guard;
use quire_walk::Walk;

/// The name prefix of a column that is added for a sort key which a subquery does not output.
const KEY: &str = "quire:sorted_by_";

/// A plan and the keys that give the order of its rows; `None` if there are no such keys.
pub(crate) type PlanWithSortKeys = Option<(LogicalPlan, Vec<SortKey>)>;

/// If a plan passes on the rows of a sort, returns the plan with the sort's keys in terms of its output columns. A key that the plan does
/// not output is added as a column.
pub(crate) fn sorted(plan: &LogicalPlan, added: &mut usize) -> Result<PlanWithSortKeys> {
    carried(plan, added, |node| match node {
        LogicalPlan::Sort(sort) if !sort.expr.iter().any(|key| key.expr.is_volatile()) => Ok(Some((node.clone(), sort.expr.clone()))),
        _ => Ok(None),
    })
}

/// Propagates sort keys up to the top of a plan, from the first node for which `keys_of` has some.
pub(crate) fn carried(
    plan: &LogicalPlan,
    added: &mut usize,
    keys_of: fn(&LogicalPlan) -> Result<PlanWithSortKeys>,
) -> Result<PlanWithSortKeys> {
    if let Some(found) = keys_of(plan)? {
        return Ok(Some(found));
    }
    Ok(match plan {
        _ if matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Limit(_)) || is_guard(plan) => {
            let Some((input, keys)) = carried(plan.inputs()[0], added, keys_of)? else { return Ok(None) };
            Some((plan.with_new_exprs(plan.expressions(), vec![input])?, keys))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let Some((input, keys)) = carried(&alias.input, added, keys_of)? else { return Ok(None) };
            let inner = input.schema().columns();
            let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(input), alias.alias.clone())?);
            let outer = plan.schema().columns();
            let renamed = |column: &Column| inner.iter().position(|inner| inner == column).map(|at| outer[at].clone());
            let keys = keys.into_iter().map(|key| {
                let expr = key.expr.transform_up(|expr| match &expr {
                    Expr::Column(column) => Ok(renamed(column).map_or(Transformed::no(expr), |to| Transformed::yes(Expr::Column(to)))),
                    _ => Ok(Transformed::no(expr)),
                })?;
                Ok(SortKey { expr: expr.data, ..key })
            });
            Some((plan, keys.collect::<Result<_>>()?))
        }
        LogicalPlan::Projection(projection) => {
            let Some((input, keys)) = carried(&projection.input, added, keys_of)? else { return Ok(None) };
            let mut given = projection.expr.clone();
            let mut places = vec![];
            for key in &keys {
                let place = given.iter().position(|expr| expr.clone().unalias() == key.expr);
                places.push(place.unwrap_or_else(|| {
                    *added += 1;
                    given.push(key.expr.clone().alias(format!("{KEY}{added}")));
                    given.len() - 1
                }));
            }
            let plan = LogicalPlanBuilder::from(input).project(given)?.build()?;
            let columns = plan.schema().columns();
            let keys = keys.into_iter().zip(places).map(|(key, at)| SortKey { expr: Expr::Column(columns[at].clone()), ..key }).collect();
            Some((plan, keys))
        }
        LogicalPlan::Join(join) if follows_left(join) => {
            let Some((left, keys)) = carried(&join.left, added, keys_of)? else { return Ok(None) };
            Some((LogicalPlan::Join(Join { left: Arc::new(left), ..join.clone() }).recompute_schema()?, keys))
        }
        _ => None,
    })
}

/// Whether a join's output can be sorted by the keys of its left input. It cannot if the right input has an order for each left row, which
/// the sort would destroy.
fn follows_left(join: &Join) -> bool {
    let mut right = join.right.as_ref();
    while let (true, [input]) = (passes_rows_on(right) || matches!(right, LogicalPlan::Subquery(_)), &right.inputs()[..]) {
        right = *input;
    }
    matches!(join.join_type, JoinType::Inner | JoinType::Left) && !matches!(right, LogicalPlan::Sort(_) | LogicalPlan::Unnest(_))
}

/// Whether a node returns all or some of its input rows, in the input's order.
pub(crate) fn passes_rows_on(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Limit(_))
        || is_guard(node)
}
