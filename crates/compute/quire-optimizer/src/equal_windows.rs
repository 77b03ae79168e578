//! Computes equal window functions once, such as `sum(x * 2) OVER w` and `sum(x * 2.0) OVER w` after simplification.
//!
//! DataFusion's `common_sub_expression_eliminate` treats them like any repeated expression and moves them into a projection, which cannot
//! evaluate window functions.

use std::collections::HashMap;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Window};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::rule::{contains, everywhere};

#[derive(Debug)]
pub(crate) struct EqualWindows;

impl OptimizerRule for EqualWindows {
    fn name(&self) -> &str {
        "equal_windows"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, |node| matches!(node, LogicalPlan::Window(_))) {
            return Ok(Transformed::no(plan));
        }
        everywhere(plan, &|node| if let LogicalPlan::Window(window) = node { once(window) } else { Ok(None) })
    }
}

/// Rewrites a window node without the functions that it or the windows directly below already compute. Returns `None` if there are no
/// duplicates.
fn once(window: &Window) -> Result<Option<LogicalPlan>> {
    let mut known: HashMap<Expr, Column> = HashMap::new();
    let mut below = window.input.as_ref();
    while let LogicalPlan::Window(earlier) = below {
        known.extend(functions(earlier).map(|(function, column)| (function.clone().unalias_nested().data, column)));
        below = earlier.input.as_ref();
    }
    let mut columns: Vec<Expr> = window.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut kept = vec![];
    for (function, column) in functions(window) {
        let first = known.entry(function.clone().unalias_nested().data).or_insert_with(|| column.clone());
        if *first == column || function.is_volatile() {
            kept.push(function.clone());
            columns.push(Expr::Column(column));
        } else {
            columns.push(Expr::Column(first.clone()).alias_qualified(column.relation, column.name));
        }
    }
    if kept.len() == window.window_expr.len() {
        return Ok(None);
    }
    let rows = match kept.is_empty() {
        true => window.input.as_ref().clone(),
        false => LogicalPlan::Window(Window::try_new(kept, window.input.clone())?),
    };
    LogicalPlanBuilder::from(rows).project(columns)?.build().map(Some)
}

/// Returns each function of a window node with its output column.
fn functions(window: &Window) -> impl Iterator<Item = (&Expr, Column)> {
    window.window_expr.iter().zip(window.schema.columns().into_iter().skip(window.input.schema().fields().len()))
}
