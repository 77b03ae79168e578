//! Pushes a limit past a window into its sort, keeping as many rows as the window reads.
//!
//! DataFusion's `LimitPushPastWindows` keeps too few rows in two cases, in which it is not run. For stacked windows that read following
//! rows, it counts the furthest reach instead of the sum. And it assumes that `lag`, and `lead` with a negative count, read earlier rows,
//! even for `lag` with a negative count or for rows sorted the other way.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{LimitEffect, WindowFrameBound};
use datafusion::physical_expr::window::{StandardWindowExpr, StandardWindowFunctionExpr, WindowExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowUDFExpr};
use quire_walk::Walk;

use super::PhysicalRule;

/// A wrapper that runs DataFusion's `LimitPushPastWindows` only on plans that it handles correctly.
#[derive(Debug)]
pub(super) struct LimitedWindows(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for LimitedWindows {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let (mut windows, mut reading_on, mut is_misjudged) = (0, 0, false);
        plan.apply(|node| {
            if let Some(window) = node.downcast_ref::<BoundedWindowAggExec>() {
                let mut reads_on = false;
                for function in window.window_expr() {
                    let shift = shift_onwards(function.as_ref())?;
                    is_misjudged |= matches!(shift, Some(LimitEffect::None | LimitEffect::Relative(0)));
                    reads_on |= shift.is_some() || matches!(function.get_window_frame().end_bound, WindowFrameBound::Following(_));
                }
                windows += 1;
                reading_on += usize::from(reads_on);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        if windows == 0 || reading_on > 1 || is_misjudged { Ok(plan) } else { self.0.optimize(plan, config) }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Returns DataFusion's assumption of how many rows beyond a LIMIT a `lag` or `lead` needs, if the call reads a following row. Returns
/// `None` for other functions.
fn shift_onwards(function: &dyn WindowExpr) -> Result<Option<LimitEffect>> {
    let standard = function.as_any().downcast_ref::<StandardWindowExpr>();
    match standard.and_then(|standard| standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()) {
        Some(call) if matches!(call.fun().name(), "lag" | "lead") && !call.create_evaluator()?.is_causal() => Ok(Some(call.limit_effect())),
        _ => Ok(None),
    }
}
