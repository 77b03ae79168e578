//! Plans subqueries and lateral items: as joins where possible, otherwise once for each outer row.

pub(super) mod chosen_subqueries;
pub(crate) mod correlated_columns;
pub(super) mod deep_laterals;
pub(crate) mod exists_as_value;
pub(super) mod found_by_runs;
pub(super) mod joined_subqueries;
pub(crate) mod lateral_projections;
pub(super) mod many_runs;
pub(super) mod nested_calls;
pub(crate) mod not_decorrelated;
pub(super) mod open_values;
pub(crate) mod outer_join_subqueries;
pub(crate) mod outer_values;
pub(crate) mod per_row_subqueries;
pub(super) mod runs_at_once;
pub(crate) mod scalar_subqueries;
pub(super) mod subquery_call;
pub(super) mod subquery_operators;
pub(super) mod subquery_plans;
pub(super) mod subquery_values;
