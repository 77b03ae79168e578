//! Estimates whether a join of all runs of a correlated subquery would pair each run with only a small part of a table.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Between, BinaryExpr, Expr, Filter, LogicalPlan, Operator};
use quire_optimizer::Estimator;
use quire_table::provider::Manifests;

use crate::node_expressions::keyed_value;

/// The maximum average number of matching rows for each outer row, if a correlated subquery is computed for many outer rows at once. This
/// many pairs take less time than a separate execution.
const ROWS_PER_VALUE_MAX: f64 = 1000.0;

/// Whether a correlated filter is expected to match few rows for each outer row. `outer` lists the outer query's columns. The size of a
/// range is unknown, so a range qualifies only if its rows are just aggregated (`folds`).
pub(super) fn finds_few(filter: &Filter, outer: &[Column], folds: bool) -> bool {
    let compared: Vec<CorrelatedComparison<'_>> =
        split_conjunction(&filter.predicate).into_iter().flat_map(CorrelatedComparison::of).collect();
    let equal = || compared.iter().filter(|compared| compared.op == Operator::Eq);
    // Then no row belongs to two runs.
    let is_key = |column: &Column| {
        equal().any(|one| matches!(uncast(one.given), Expr::OuterReferenceColumn(_, own) if own == column && !one.is_array))
    };
    let has_range = || {
        let bounds = |ops: [Operator; 2]| compared.iter().filter(move |compared| ops.contains(&compared.op));
        bounds([Operator::Gt, Operator::GtEq]).any(|low| bounds([Operator::Lt, Operator::LtEq]).any(|high| low.own == high.own))
    };
    outer.iter().all(is_key) || folds && has_range() || equal().any(|one| has_many_values(one.own, &filter.input))
}

/// Whether a plan returns only ungrouped aggregates over the rows of a filter.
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

/// A comparison `own op given` between an expression over the subquery's row and an expression over the outer row.
struct CorrelatedComparison<'a> {
    own: &'a Expr,
    op: Operator,
    given: &'a Expr,
    /// Whether the outer operand is an array, as in `= ANY`.
    is_array: bool,
}

impl<'a> CorrelatedComparison<'a> {
    fn of(condition: &'a Expr) -> Vec<CorrelatedComparison<'a>> {
        let one = |own, op, given| CorrelatedComparison { own, op, given, is_array: false };
        let mut all = match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                std::iter::once(one(left, *op, right)).chain(op.swap().map(|op| one(right, op, left))).collect()
            }
            Expr::Between(Between { expr, negated: false, low, high }) => {
                vec![one(expr, Operator::GtEq, low), one(expr, Operator::LtEq, high)]
            }
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("quire_any", [Expr::Literal(op, _), own, given]) if op.try_as_str() == Some(Some("=")) => {
                    vec![CorrelatedComparison { own, op: Operator::Eq, given, is_array: true }]
                }
                _ => vec![],
            },
            _ => vec![],
        };
        all.retain(|CorrelatedComparison { own, given, .. }| {
            own.any_column_refs() && !own.contains_outer() && given.contains_outer() && !given.any_column_refs()
        });
        all
    }
}
