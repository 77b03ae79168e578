//! What is changed in a plan as DataFusion makes it, before its types are resolved, so that it means what it does in PostgreSQL; and in which order.

use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;

use crate::planner::per_row_subqueries::{self, State};
use crate::planner::{
    aggregates_in_order, computed_limits, correlated_columns, deep_laterals, determined_keys, exists_as_value, fenced_subqueries,
    in_subqueries, intersect_except_all, lock_placement, outer_values, repeated_keys, scalar_subqueries, set_operations, sorted_items,
    sorted_subqueries, sought_constants, subqueries_below, ties, ungrouped_columns, unneeded_sorts, untyped_literals, volatile_operands,
    volatile_values, windows_in_order,
};

/// The plan with all of them. A part that is to run for each row goes into a call, where no later one finds it: it gets those first.
pub(super) fn corrected(plan: LogicalPlan, session: &State) -> Result<LogicalPlan> {
    let plan = lock_placement::apply(plan).and_then(determined_keys::apply).and_then(outer_values::apply)?;
    ungrouped_columns::check(&plan)?;
    let below = |plan| subqueries_below::apply(plan, session, &last);
    ties::apply(plan)
        .and_then(volatile_operands::apply)
        .and_then(sorted_subqueries::apply)
        .and_then(computed_limits::apply)
        .and_then(repeated_keys::apply)
        .and_then(set_operations::apply)
        .and_then(intersect_except_all::apply)
        .and_then(untyped_literals::if_sought)
        .and_then(sought_constants::apply)
        .and_then(|plan| deep_laterals::apply(plan, session, &|plan| below(plan).and_then(last)))
        .and_then(below)
        .and_then(|plan| per_row_subqueries::apply(plan, session, &|plan| scalar_subqueries::uncorrelated(plan).and_then(in_order)))
        .and_then(last)
        .and_then(sorted_items::apply)
        .and_then(fenced_subqueries::apply)
}

fn last(plan: LogicalPlan) -> Result<LogicalPlan> {
    correlated_columns::apply(plan)
        .and_then(exists_as_value::apply)
        .and_then(in_subqueries::apply)
        .and_then(volatile_values::subqueries_apart)
        .and_then(scalar_subqueries::apply)
        .and_then(in_order)
        .and_then(unneeded_sorts::apply)
}

fn in_order(plan: LogicalPlan) -> Result<LogicalPlan> {
    aggregates_in_order::apply(plan).and_then(windows_in_order::apply)
}
