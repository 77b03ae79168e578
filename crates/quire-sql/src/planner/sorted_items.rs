//! `SELECT id, unnest(tags) FROM t ORDER BY id`: each row's items come in their order, since PostgreSQL sorts before it makes them.
//!
//! DataFusion sorts afterwards, and leaves equal keys in any order. Here the rows are sorted before as well. The query's own sort stays in the
//! plan, and is left out when the operators are made, where its rows are known to have their order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::Sort as SortKey;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::expr_has_subquery;

/// The plan with such sorts.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Unnest(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let LogicalPlan::Sort(sort) = &node else { return Ok(Transformed::no(node)) };
        Ok(match sorted_before(&sort.input, &sort.expr)? {
            Some(input) => Transformed::yes(LogicalPlan::Sort(Sort { input: Arc::new(input), ..sort.clone() })),
            None => Transformed::no(node),
        })
    })?;
    Ok(changed.data)
}

/// A select list that makes rows, with a sort below; `None` of another plan, or if a key goes by the items.
fn sorted_before(plan: &LogicalPlan, keys: &[SortKey]) -> Result<Option<LogicalPlan>> {
    let Some(keys) = in_input(plan, keys)? else { return Ok(None) };
    let input = plan.inputs()[0];
    let sorted = match (sorted_before(input, &keys)?, plan) {
        (Some(sorted), _) => sorted,
        // Below the list that gives the arrays: other corrections look for that one in its place.
        (None, LogicalPlan::Unnest(_)) => {
            let Some(keys) = in_input(input, &keys)? else { return Ok(None) };
            with_input(input, LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(input.inputs()[0].clone()), fetch: None }))?
        }
        (None, _) => return Ok(None),
    };
    with_input(plan, sorted).map(Some)
}

fn with_input(node: &LogicalPlan, input: LogicalPlan) -> Result<LogicalPlan> {
    node.clone().map_children(|_| Ok(Transformed::yes(input.clone()))).map(|node| node.data)
}

/// Keys in the columns of a node's input; `None` if one would have another value there, or take long.
fn in_input(node: &LogicalPlan, keys: &[SortKey]) -> Result<Option<Vec<SortKey>>> {
    let given: Vec<Expr> = match node {
        LogicalPlan::Projection(list) => list.expr.clone(),
        // A query that sorts by what it does not give is made one around another.
        LogicalPlan::SubqueryAlias(named) => named.input.schema().columns().into_iter().map(Expr::Column).collect(),
        LogicalPlan::Unnest(unnest) => {
            let is_kept = |column: &_| unnest.input.schema().has_column(column) && !unnest.exec_columns.contains(column);
            return Ok(keys.iter().all(|key| key.expr.column_refs().into_iter().all(is_kept)).then(|| keys.to_vec()));
        }
        _ => return Ok(None),
    };
    let mut below = vec![];
    for key in keys {
        let computed = key.expr.clone().transform_up(|expr| match &expr {
            Expr::Column(column) => Ok(Transformed::yes(given[node.schema().index_of_column(column)?].clone().unalias())),
            _ => Ok(Transformed::no(expr)),
        })?;
        if computed.data.is_volatile() || expr_has_subquery(&computed.data, &|_| true) {
            return Ok(None);
        }
        below.push(key.with_expr(computed.data));
    }
    Ok(Some(below))
}
