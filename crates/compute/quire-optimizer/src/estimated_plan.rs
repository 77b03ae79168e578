//! A plan with the estimate of each node, for rules that look at a node more than once.

use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::estimate::column_of;
use crate::{ColumnEstimate, Estimate, Estimator};

pub(crate) struct EstimatedPlan<'a> {
    pub(crate) plan: &'a LogicalPlan,
    pub(crate) inputs: Vec<EstimatedPlan<'a>>,
    /// The highest estimated row count of this node or any node below it.
    pub(crate) rows_max: f64,
    pub(crate) estimate: Estimate,
}

impl<'a> EstimatedPlan<'a> {
    pub(crate) fn new(plan: &'a LogicalPlan, estimator: &Estimator) -> EstimatedPlan<'a> {
        let inputs: Vec<_> = plan.inputs().into_iter().map(|input| EstimatedPlan::new(input, estimator)).collect();
        let estimate = estimator.of_inputs(plan, inputs.iter().map(|input| input.estimate.clone()).collect());
        let rows_max = inputs.iter().map(|input| input.rows_max).fold(estimate.rows, f64::max);
        EstimatedPlan { plan, inputs, rows_max, estimate }
    }

    /// Estimates the statistics of an expression over this node's output.
    pub(crate) fn column(&self, expr: &Expr) -> ColumnEstimate {
        column_of(expr, self.plan.schema(), &self.estimate)
    }
}
