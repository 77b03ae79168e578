//! Plans subqueries and lateral items: as joins where possible, otherwise once for each outer row.

pub(crate) mod chosen_subqueries;
pub(crate) mod correlated_columns;
pub(crate) mod deep_laterals;
pub(crate) mod exists_as_value;
pub(crate) mod found_by_runs;
pub(crate) mod joined_subqueries;
pub(crate) mod lateral_projections;
pub(crate) mod many_runs;
pub(crate) mod nested_calls;
pub(crate) mod not_decorrelated;
pub(crate) mod open_values;
pub(crate) mod outer_join_subqueries;
pub(crate) mod outer_values;
pub mod per_row_subqueries;
pub(crate) mod runs_at_once;
pub(crate) mod scalar_subqueries;
pub(crate) mod subquery_call;
pub(crate) mod subquery_operators;
pub(crate) mod subquery_plans;
pub(crate) mod subquery_values;
