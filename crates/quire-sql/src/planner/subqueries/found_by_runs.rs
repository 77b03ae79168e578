//! Whether the runs of a correlated subquery find their rows by a join, without its pairing each run with much of a table.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Between, BinaryExpr, Expr, Filter, LogicalPlan, Operator};
use quire_optimizer::Estimator;
use quire_table::provider::Manifests;

use crate::planner::passes::node_expressions::keyed_value;

/// So many pairs are looked at in less time than a run by itself takes to begin.
const ROWS_PER_VALUE_MAX: f64 = 1000.0;

/// `outer` are the columns of the query around. Of a range nobody knows how many rows it has: it does where they are only counted or added up.
pub(super) fn finds_few(filter: &Filter, outer: &[Column], folds: bool) -> bool {
    let compared: Vec<Compared<'_>> = split_conjunction(&filter.predicate).into_iter().flat_map(Compared::of).collect();
    let equal = || compared.iter().filter(|compared| compared.op == Operator::Eq);
    // Then no row is one of two runs.
    let is_key = |column: &Column| {
        equal().any(|one| matches!(uncast(one.given), Expr::OuterReferenceColumn(_, own) if own == column && !one.is_array))
    };
    let has_range = || {
        let bounds = |ops: [Operator; 2]| compared.iter().filter(move |compared| ops.contains(&compared.op));
        bounds([Operator::Gt, Operator::GtEq]).any(|low| bounds([Operator::Lt, Operator::LtEq]).any(|high| low.own == high.own))
    };
    outer.iter().all(is_key) || folds && has_range() || equal().any(|one| has_many_values(one.own, &filter.input))
}

/// Whether a plan gives aggregates of the rows that a filter leaves, and keeps none of these.
pub(super) fn folds(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(list) => folds(&list.input),
        LogicalPlan::SubqueryAlias(alias) => folds(&alias.input),
        LogicalPlan::Subquery(lateral) => folds(&lateral.subquery),
        LogicalPlan::Aggregate(groups) => groups.group_expr.is_empty() && matches!(groups.input.as_ref(), LogicalPlan::Filter(_)),
        _ => false,
    }
}

fn has_many_values(own: &Expr, rows: &LogicalPlan) -> bool {
    let Some(at) = uncast(own).try_as_col().and_then(|column| rows.schema().maybe_index_of_column(column)) else { return false };
    let estimate = Estimator::new(Arc::new(Manifests)).estimate(rows);
    estimate.rows <= estimate.columns[at].distinct * ROWS_PER_VALUE_MAX
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { &cast.expr } else { keyed_value(expr).map_or(expr, uncast) }
}

/// `own op given`: something of the subquery's row, and something of the row around it.
struct Compared<'a> {
    own: &'a Expr,
    op: Operator,
    given: &'a Expr,
    /// It is compared with any of the items.
    is_array: bool,
}

impl<'a> Compared<'a> {
    fn of(condition: &'a Expr) -> Vec<Compared<'a>> {
        let one = |own, op, given| Compared { own, op, given, is_array: false };
        let mut all = match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                std::iter::once(one(left, *op, right)).chain(op.swap().map(|op| one(right, op, left))).collect()
            }
            Expr::Between(Between { expr, negated: false, low, high }) => {
                vec![one(expr, Operator::GtEq, low), one(expr, Operator::LtEq, high)]
            }
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("quire_any", [Expr::Literal(op, _), own, given]) if op.try_as_str() == Some(Some("=")) => {
                    vec![Compared { own, op: Operator::Eq, given, is_array: true }]
                }
                _ => vec![],
            },
            _ => vec![],
        };
        all.retain(|Compared { own, given, .. }| {
            own.any_column_refs() && !own.contains_outer() && given.contains_outer() && !given.any_column_refs()
        });
        all
    }
}
