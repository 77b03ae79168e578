//! Sort keys for types whose values are not ordered as Arrow orders them: sorts and windows compare a key that is computed from the value.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use quire_walk::{PlanWalk, Walk};

/// Which values have such a key, and what it is.
pub(crate) struct SortKey {
    pub(crate) is_for: fn(&Expr, &DFSchema) -> bool,
    pub(crate) of: fn(Expr, &DFSchema) -> Expr,
}

impl SortKey {
    /// Sorts by keys; whether there is one.
    pub(crate) fn order(&self, order: &mut [SortExpr], schema: &DFSchema) -> bool {
        let mut is_changed = false;
        for sorted in order.iter_mut().filter(|sorted| (self.is_for)(&sorted.expr, schema)) {
            sorted.expr = (self.of)(std::mem::take(&mut sorted.expr), schema);
            is_changed = true;
        }
        is_changed
    }

    /// A node of windows that order and divide by keys.
    pub(crate) fn windows(&self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let schema = window.input.schema().clone();
        let names = NamePreserver::new(&node);
        node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| Ok(self.window(expr, &schema)))?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })
    }

    fn window(&self, expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
        let Expr::WindowFunction(mut window) = expr else { return Transformed::no(expr) };
        let WindowFunction { params, .. } = window.as_mut();
        let mut is_changed = self.order(&mut params.order_by, schema);
        for key in params.partition_by.iter_mut().filter(|key| (self.is_for)(key, schema)) {
            *key = (self.of)(std::mem::take(key), schema);
            is_changed = true;
        }
        Transformed::new_transformed(Expr::WindowFunction(window), is_changed)
    }
}
