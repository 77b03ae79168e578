//! The passes over logical plans, in their order. The rules within the optimizer are those of quire-optimizer.
//!
//! DataFusion's analyzer does not run, so whatever a pass builds has exact types.

use std::sync::Arc;
use std::sync::LazyLock;

use datafusion::common::{Result, internal_err};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use quire_functions::functions::registered;
use quire_optimizer::{Rules, contains_node, with_fences, with_sealed_choices};
use quire_table::samples::ManifestsAndSamples;

use crate::subqueries::per_row_subqueries::State;
use crate::subqueries::{
    chosen_subqueries, correlated_columns, deep_laterals, exists_as_value, nested_calls, not_decorrelated, outer_join_subqueries,
    per_row_subqueries, scalar_subqueries,
};
use crate::{
    aggregates_in_order, long_literals, repeated_keys, sorted_subqueries, unneeded_sorts, volatile_values, window_keys, windows_in_order,
};

/// The constructs that a plan contains. Passes that would find nothing are skipped.
#[derive(Clone, Copy, Default)]
pub struct Features {
    /// Whether the plan has subqueries in expressions, or LATERAL.
    pub subqueries: bool,
    pub sorts: bool,
    pub aggregates: bool,
}

/// Runs the rewrite passes that a DataFusion logical plan needs before the optimizer, such as those for sorts and subqueries.
pub fn before_optimizer(mut plan: LogicalPlan, has: Features, session: &State) -> Result<LogicalPlan> {
    if has.sorts {
        plan = sorted_subqueries::apply(plan).and_then(windows_in_order::apply)?;
    }
    if has.aggregates {
        plan = aggregates_in_order::apply(plan)?;
    }
    if has.sorts {
        plan = unneeded_sorts::apply(plan)?;
    }
    // The passes for subqueries already run some of the optimizer's rules.
    plan = with_fences(with_sealed_choices(plan, &registered("coalesce"))?, Rules::Logical)?;
    if has.subqueries {
        plan = subqueries(plan, session)?;
    }
    nested_calls::apply(plan).and_then(volatile_values::apply)
}

/// Prepares the plan for one execution of a correlated subquery, whose outer references have been replaced by values. No rewrite has seen
/// the plan since the subquery became a per-row function call.
pub(crate) fn before_run(plan: LogicalPlan, session: &State) -> Result<LogicalPlan> {
    let subqueries = contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Subquery(_))))?;
    before_optimizer(plan, Features { subqueries, ..Features::default() }, session)
}

fn subqueries(plan: LogicalPlan, session: &State) -> Result<LogicalPlan> {
    let plan = deep_laterals::apply(plan, session)?;
    let plan = outer_join_subqueries::apply(plan, session)?;
    joins_or_calls(per_row_subqueries::over_catalogs(plan, session)?, session)
}

/// Rewrites each subquery into a form that DataFusion decorrelates correctly, or else into a call that runs it for each row.
pub(crate) fn joins_or_calls(plan: LogicalPlan, session: &State) -> Result<LogicalPlan> {
    let plan = exists_as_value::apply(plan).and_then(correlated_columns::apply).and_then(scalar_subqueries::apply)?;
    let plan = per_row_subqueries::where_refused(plan, session)?.data;
    let plan = chosen_subqueries::apply(plan, session)?.data;
    Ok(not_decorrelated::apply(plan, session)?.data)
}

/// Prepares an optimized plan for the physical planner.
pub fn after_optimizer(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    let plan = quire_optimizer::with_null_keys(plan)?;
    quire_optimizer::with_build_sides(&plan, Arc::new(ManifestsAndSamples), config)
        .and_then(repeated_keys::apply)
        .and_then(window_keys::apply)
        .and_then(long_literals::apply)
        .and_then(quire_optimizer::short_circuit_plan)
        .and_then(|plan| with_fences(plan, Rules::Physical))
        .and_then(quire_optimizer::with_narrow_unions)
}

/// Fails if DataFusion's type coercion would change a plan. Runs only if the environment has `QUIRE_CHECK_PLANS`, as in tests.
pub fn check_types(plan: &LogicalPlan, config: &ConfigOptions) -> Result<()> {
    static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("QUIRE_CHECK_PLANS").is_some());
    if !*IS_ON {
        return Ok(());
    }
    let coerced = TypeCoercion::new().analyze(plan.clone(), config).or_else(|error| internal_err!("a plan has no valid types: {error}"))?;
    let [own, coerced] = [plan, &coerced].map(|plan| plan.display_indent().to_string());
    match own.lines().zip(coerced.lines()).find(|(own, coerced)| own != coerced) {
        Some((own, coerced)) => internal_err!("a plan lacks a cast: `{}` would become `{}`", own.trim(), coerced.trim()),
        None => Ok(()),
    }
}
