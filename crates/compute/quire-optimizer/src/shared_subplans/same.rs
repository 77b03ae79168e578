//! Structural equality of physical subplans. Column names are ignored, because each copy of a view has its own.

use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr};
use datafusion::physical_expr::{Partitioning, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, PhysicalGroupBy};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr};
use quire_walk::Walk;

use super::SameLeaf;
use crate::physical_rules::known_order::{hidden_by, window_of};

/// Whether two physical plans return the same rows. An unknown operator is equal to no other.
pub(super) fn same(a: &Arc<dyn ExecutionPlan>, b: &Arc<dyn ExecutionPlan>, same_leaf: &SameLeaf) -> bool {
    let (inputs_of_a, inputs_of_b) = (a.children(), b.children());
    let partitions = |plan: &Arc<dyn ExecutionPlan>| plan.properties().partitioning.partition_count();
    if a.name() != b.name()
        || inputs_of_a.len() != inputs_of_b.len()
        || partitions(a) != partitions(b)
        || a.fetch() != b.fetch()
        || !same_types(&a.schema(), &b.schema())
    {
        return false;
    }
    if inputs_of_a.is_empty() {
        return same_leaf(a.as_ref(), b.as_ref());
    }
    same_operator(a.as_ref(), b.as_ref())
        && expressions(a).is_some_and(|of_a| expressions(b).is_some_and(|of_b| same_exprs(&of_a, &of_b)))
        && inputs_of_a.into_iter().zip(inputs_of_b).all(|(a, b)| same(a, b, same_leaf))
}

/// Whether a plan is free of volatile calls such as `random()` and `nextval()`, so that a second execution returns the same rows.
pub(super) fn repeatable(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let of_groups = plan.downcast_ref::<AggregateExec>().into_iter().flat_map(AggregateExec::aggr_expr).map(|function| &**function);
    let of_windows = window_of(plan).into_iter().flat_map(|(functions, _)| functions).filter_map(window_aggregate);
    !of_groups.chain(of_windows).any(|function| function.fun().signature().volatility == Volatility::Volatile)
        && expressions(plan).is_some_and(|expressions| !expressions.iter().any(is_volatile))
        && plan.children().into_iter().all(repeatable)
}

/// Returns the expressions that an operator evaluates, except the dynamic filter that it produces itself, which follows from the rest.
fn expressions(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let made = plan.dynamic_expressions_produced();
    let mut found: Vec<Arc<dyn PhysicalExpr>> = vec![];
    let visited = plan.apply_expressions(&mut |expression| {
        if !made.iter().any(|own| Arc::ptr_eq(own, expression)) {
            found.push(expression.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.ok().map(|_| found)
}

fn both<'a, T: ExecutionPlan>(a: &'a dyn ExecutionPlan, b: &'a dyn ExecutionPlan) -> Option<(&'a T, &'a T)> {
    Some((a.downcast_ref::<T>()?, b.downcast_ref::<T>()?))
}

/// Whether two operators have the same kind and parameters. Their inputs, expressions and `fetch` are compared elsewhere.
fn same_operator(a: &dyn ExecutionPlan, b: &dyn ExecutionPlan) -> bool {
    if let Some((a, b)) = both::<AggregateExec>(a, b) {
        return a.mode() == b.mode()
            && same_groups(a.group_expr(), b.group_expr())
            && pairwise(a.filter_expr(), b.filter_expr(), |a, b| same_exprs(a.as_slice(), b.as_slice()))
            && a.limit_options() == b.limit_options()
            && a.aggr_expr().len() == b.aggr_expr().len()
            && a.aggr_expr().iter().zip(b.aggr_expr()).all(|(a, b)| same_function(a, b));
    }
    if let Some((a, b)) = both::<HashJoinExec>(a, b) {
        return a.join_type() == b.join_type()
            && a.partition_mode() == b.partition_mode()
            && a.null_equality() == b.null_equality()
            && a.null_aware == b.null_aware
            && a.projection == b.projection
            && pairwise(a.on(), b.on(), |a, b| same_expr(&a.0, &b.0) && same_expr(&a.1, &b.1))
            && a.filter().map(|f| f.column_indices()) == b.filter().map(|f| f.column_indices());
    }
    if let Some((a, b)) = both::<FilterExec>(a, b) {
        return a.projection() == b.projection();
    }
    if let Some((a, b)) = both::<ProjectionExec>(a, b) {
        return pairwise(a.expr(), b.expr(), |a, b| same_expr(&a.expr, &b.expr));
    }
    if let Some((a, b)) = both::<RepartitionExec>(a, b) {
        let is_same = match (a.partitioning(), b.partitioning()) {
            (Partitioning::Hash(a, _), Partitioning::Hash(b, _)) => same_exprs(a, b),
            (a, b) => a == b,
        };
        return is_same && a.preserve_order() == b.preserve_order();
    }
    if let Some((a, b)) = both::<SortExec>(a, b) {
        return same_order(a.expr(), b.expr()) && a.preserve_partitioning() == b.preserve_partitioning();
    }
    if let Some((a, b)) = both::<SortPreservingMergeExec>(a, b) {
        return same_order(a.expr(), b.expr());
    }
    if let Some((a, b)) = both::<GlobalLimitExec>(a, b) {
        return a.skip() == b.skip() && a.fetch() == b.fetch();
    }
    if let Some((a, b)) = both::<LocalLimitExec>(a, b) {
        return a.fetch() == b.fetch();
    }
    if let Some((a, b)) = both::<BoundedWindowAggExec>(a, b) {
        return a.input_order_mode == b.input_order_mode && same_windows(a.window_expr(), b.window_expr());
    }
    if let Some((a, b)) = both::<WindowAggExec>(a, b) {
        return same_windows(a.window_expr(), b.window_expr());
    }
    if let Some(hidden) = hidden_by(a) {
        return hidden_by(b) == Some(hidden);
    }
    both::<CoalescePartitionsExec>(a, b).is_some()
        || both::<CrossJoinExec>(a, b).is_some()
        || both::<UnionExec>(a, b).is_some()
        || both::<InterleaveExec>(a, b).is_some()
}

fn same_windows(a: &[Arc<dyn WindowExpr>], b: &[Arc<dyn WindowExpr>]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same_window(a, b))
}

fn same_window(a: &Arc<dyn WindowExpr>, b: &Arc<dyn WindowExpr>) -> bool {
    // DataFusion shows FILTER, IGNORE NULLS and whether a function is reversed only in its debug output.
    let is_unfiltered = |window: &Arc<dyn WindowExpr>| format!("{window:?}").ends_with("filter: None }");
    let flags = |function: &WindowUDFExpr| format!("{function:?}").rsplit_once("is_reversed").map(|(_, flags)| flags.to_string());
    let is_same_function = match (window_aggregate(a).zip(window_aggregate(b)), window_function(a).zip(window_function(b))) {
        (Some((of_a, of_b)), _) => same_function(of_a, of_b) && is_unfiltered(a) && is_unfiltered(b),
        (_, Some((a, b))) => a.fun() == b.fun() && same_exprs(a.args(), b.args()) && flags(a).is_some_and(|of_a| flags(b) == Some(of_a)),
        _ => false,
    };
    is_same_function
        && same_exprs(a.partition_by(), b.partition_by())
        && same_order(a.order_by(), b.order_by())
        && a.get_window_frame() == b.get_window_frame()
}

fn window_aggregate(window: &Arc<dyn WindowExpr>) -> Option<&AggregateFunctionExpr> {
    let plain = window.as_any().downcast_ref::<PlainAggregateWindowExpr>().map(PlainAggregateWindowExpr::get_aggregate_expr);
    plain.or_else(|| window.as_any().downcast_ref::<SlidingAggregateWindowExpr>().map(SlidingAggregateWindowExpr::get_aggregate_expr))
}

fn window_function(window: &Arc<dyn WindowExpr>) -> Option<&WindowUDFExpr> {
    window.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

fn same_function(a: &AggregateFunctionExpr, b: &AggregateFunctionExpr) -> bool {
    a.fun() == b.fun()
        && same_exprs(&a.expressions(), &b.expressions())
        && a.is_distinct() == b.is_distinct()
        && a.ignore_nulls() == b.ignore_nulls()
        && a.is_reversed() == b.is_reversed()
        && same_order(a.order_bys(), b.order_bys())
}

fn pairwise<T>(a: &[T], b: &[T], is_same: fn(&T, &T) -> bool) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
}

fn same_types(a: &Schema, b: &Schema) -> bool {
    pairwise(&a.fields()[..], &b.fields()[..], |a, b| {
        (a.data_type(), a.is_nullable(), a.metadata()) == (b.data_type(), b.is_nullable(), b.metadata())
    })
}

fn same_groups(a: &PhysicalGroupBy, b: &PhysicalGroupBy) -> bool {
    a.groups() == b.groups() && pairwise(a.expr(), b.expr(), |a, b| same_expr(&a.0, &b.0))
}

fn same_order(a: &[PhysicalSortExpr], b: &[PhysicalSortExpr]) -> bool {
    pairwise(a, b, |a, b| a.options == b.options && same_expr(&a.expr, &b.expr))
}

fn same_exprs(a: &[Arc<dyn PhysicalExpr>], b: &[Arc<dyn PhysicalExpr>]) -> bool {
    pairwise(a, b, same_expr)
}

/// Whether two expressions are equal, comparing columns by position and not by name.
fn same_expr(a: &Arc<dyn PhysicalExpr>, b: &Arc<dyn PhysicalExpr>) -> bool {
    let unnamed = |expr: &Arc<dyn PhysicalExpr>| {
        expr.clone().transform_up(|part| match part.downcast_ref::<Column>().map(Column::index) {
            Some(place) => Ok(Transformed::yes(Arc::new(Column::new("", place)) as Arc<dyn PhysicalExpr>)),
            None => Ok(Transformed::no(part)),
        })
    };
    a == b || matches!((unnamed(a), unnamed(b)), (Ok(a), Ok(b)) if a.data.as_ref() == b.data.as_ref())
}
