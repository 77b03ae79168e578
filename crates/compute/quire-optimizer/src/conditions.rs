//! Corrects DataFusion's filter pushdown where it would push a predicate too far or lose one.
//!
//! The rule pushes a predicate without columns (`(SELECT …) = 7`) below a grouping, since all of its columns are group keys. But an
//! aggregate without keys returns a row for any input, and so may grouping sets, so the predicate must stay above. So must a volatile
//! predicate (`random() > 0.5`), which filters groups and not their input rows. A volatile predicate without columns also belongs to
//! neither side of a join, and must not become a join key.
//!
//! The rule takes two equalities of a column with constants for a contradiction if they are written differently: `s = 'p' AND 'p' = s`. So
//! duplicate equalities are removed first.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, ScalarValue, plan_err};
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::inlining::fence_below;
use crate::security_barrier::{is_guard, is_harmless};
use crate::volatile_expressions::{is_copy, varies};

/// A wrapper around DataFusion's filter pushdown rule that holds back predicates which must not move.
#[derive(Debug)]
pub(crate) struct PushedConditions(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for PushedConditions {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let filter = match plan {
            LogicalPlan::Filter(filter) => filter,
            LogicalPlan::Join(join) => return without_conjuncts(join, is_of_pairs, |plan| self.0.rewrite(plan, config)),
            other => return self.0.rewrite(other, config),
        };
        let (mut filter, is_merged) = merged(filter);
        // Decorrelation has added columns below the subquery's alias, and the rule would panic. Such a subquery runs once per row instead.
        if let LogicalPlan::SubqueryAlias(named) = filter.input.as_ref()
            && named.schema.fields().len() != named.input.schema().fields().len()
        {
            return plan_err!("{} has lost columns on the way to a join", named.alias);
        }
        let once = without_repeated(&filter.predicate);
        let fence = fence_below(&filter);
        let is_changed = is_merged || once.is_some() || fence.is_some();
        if let Some(fence) = fence {
            filter.input = Arc::new(fence);
        }
        if let Some(once) = once {
            filter.predicate = once;
        }
        let (staying, going): (Vec<Expr>, Vec<Expr>) = match has_to_stay(&filter) {
            true => split_conjunction_owned(filter.predicate.clone()).into_iter().partition(|part| stays(part, &filter.input)),
            false => (vec![], vec![]),
        };
        let Some(staying) = conjunction(staying) else {
            let pushed = self.0.rewrite(LogicalPlan::Filter(filter), config)?;
            return Ok(if is_changed { Transformed::yes(pushed.data) } else { pushed });
        };
        let Some(going) = conjunction(going) else {
            let plan = LogicalPlan::Filter(filter);
            return Ok(if is_changed { Transformed::yes(plan) } else { Transformed::no(plan) });
        };
        let pushed = self.0.rewrite(LogicalPlan::Filter(Filter::new(going, filter.input)), config)?;
        let above = LogicalPlan::Filter(Filter::new(staying, Arc::new(pushed.data)));
        Ok(if is_changed || pushed.transformed { Transformed::yes(above) } else { Transformed::no(above) })
    }
}

/// Merges a filter with the filters directly below it, and returns whether there were any. DataFusion's rule would merge them only after
/// the checks here.
fn merged(mut filter: Filter) -> (Filter, bool) {
    let mut is_merged = false;
    while let LogicalPlan::Filter(below) = filter.input.as_ref() {
        let mut parts = split_conjunction_owned(below.predicate.clone());
        for part in split_conjunction_owned(filter.predicate) {
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        filter = Filter::new(conjunction(parts).unwrap_or_else(|| lit(true)), below.input.clone());
        is_merged = true;
    }
    (filter, is_merged)
}

/// Whether some conjunct of the filter must not be pushed further down.
fn has_to_stay(filter: &Filter) -> bool {
    let may_have_to = match filter.input.as_ref() {
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Join(_) => true,
        other => is_copy(other) || is_guard(other),
    };
    may_have_to && split_conjunction(&filter.predicate).into_iter().any(|part| stays(part, &filter.input))
}

/// Whether the conjunct `part` must stay above `input`, because it would mean something else on that operator's input rows.
fn stays(part: &Expr, input: &LogicalPlan) -> bool {
    match input {
        LogicalPlan::Join(_) => is_of_pairs(part),
        // An aggregate without keys always returns a row, and grouping sets may.
        LogicalPlan::Aggregate(aggregate) if matches!(aggregate.group_expr.as_slice(), [] | [Expr::GroupingSet(_)]) => {
            part.is_volatile() || part.column_refs().is_empty()
        }
        // Other consumers read the same rows.
        copy if is_copy(copy) => part.column_refs().is_empty(),
        guard if is_guard(guard) => !is_harmless(part),
        _ => part.is_volatile(),
    }
}

/// Whether a predicate is volatile and reads no column, so that it must be evaluated for each pair of a join's rows.
fn is_of_pairs(part: &Expr) -> bool {
    part.column_refs().is_empty() && varies(part)
}

/// Applies `treat` to a join without the conjuncts of its filter that match `is_apart`, and then adds those conjuncts back.
pub(crate) fn without_conjuncts(
    mut join: Join,
    is_apart: fn(&Expr) -> bool,
    treat: impl FnOnce(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    if !join.filter.as_ref().is_some_and(|filter| split_conjunction(filter).into_iter().any(is_apart)) {
        return treat(LogicalPlan::Join(join));
    }
    let (apart, others): (Vec<Expr>, Vec<Expr>) =
        join.filter.take().map(split_conjunction_owned).unwrap_or_default().into_iter().partition(is_apart);
    join.filter = conjunction(others);
    let treated = treat(LogicalPlan::Join(join))?;
    Ok(treated.update_data(|plan| match plan {
        LogicalPlan::Join(join) => {
            let filter = conjunction(join.filter.into_iter().chain(apart));
            LogicalPlan::Join(Join { filter, ..join })
        }
        other => other,
    }))
}

/// Removes duplicate equalities of a column with a constant from a predicate. Returns `None` if there are none.
fn without_repeated(condition: &Expr) -> Option<Expr> {
    let parts = split_conjunction(condition);
    let mut said: Vec<(&Column, &ScalarValue)> = vec![];
    let mut kept = Vec::with_capacity(parts.len());
    for part in &parts {
        if let Some((column, value)) = equality(part) {
            if said.iter().any(|(other, known)| *other == column && is_same(known, value)) {
                continue;
            }
            said.push((column, value));
        }
        kept.push(*part);
    }
    if kept.len() == parts.len() { None } else { conjunction(kept.into_iter().cloned()) }
}

/// Returns the column and the constant of a `column = constant` predicate, written either way round.
fn equality(expr: &Expr) -> Option<(&Column, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else { return None };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), Expr::Literal(value, _)) | (Expr::Literal(value, _), Expr::Column(column)) => Some((column, value)),
        _ => None,
    }
}

/// Whether two constants are equal, even across types: each must cast to the other.
fn is_same(one: &ScalarValue, other: &ScalarValue) -> bool {
    let becomes = |from: &ScalarValue, to: &ScalarValue| from.cast_to(&to.data_type()).is_ok_and(|cast| cast == *to);
    one == other || (one.data_type() != other.data_type() && becomes(one, other) && becomes(other, one))
}
