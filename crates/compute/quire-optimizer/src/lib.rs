//! Optimizer rules that use what the manifests know of the data, on top of DataFusion's own.
//!
//! Rules are general: they look at a plan's shape and at statistics, never at names. Each can be switched off
//! ([`OptimizerOptions`]; `SET quire.join_reordering = off`), and none may change an answer.
#![forbid(unsafe_code)]

mod options;
pub use options::OptimizerOptions;

mod statistics;
pub use statistics::{Sample, TableStatistics};

mod equal_windows;

mod estimate;
pub use estimate::{ColumnEstimate, Estimate, Estimator, selectivity};

mod open_constant;
pub use open_constant::open_constant;

mod join_order;
pub use join_order::JoinOrder;

mod build_side;
pub use build_side::with_build_sides;

mod null_keys;
pub use null_keys::with_null_keys;

mod passes;
pub use passes::optimizer_rules;

mod dependencies;
mod distinct_on;
pub use dependencies::{with_true_dependencies, without_dependencies};

mod contains;
pub use contains::{contains_expression, contains_node, has_expression};

mod every_row;

mod held_back;
pub use held_back::{checked_operands, may_fail};

mod nested_choices;
pub use nested_choices::{is_deep_choice, sealed, short_circuit_expr, short_circuit_plan, with_sealed_choices};

mod enclosed;
pub use enclosed::{enclosed_operands, is_enclosed, is_or_encloses};

mod inlining;
pub use inlining::{Rules, with_fences};

mod sizes;
pub use sizes::{expression_size, plan_size};

mod volatile_expressions;
pub use volatile_expressions::{OncePlanner, USER_FUNCTION, copy_of, is_fence, is_once, is_varying_call, once, varies};

mod security_barrier;
pub use security_barrier::{GuardPlanner, guarded, is_guard};

mod as_of_joins;
pub use as_of_joins::{CARRIED, LEFT_SIDE, RIGHT_SIDE};

mod barrier;
mod conditions;
mod cross_joins;
mod dependent_keys;
mod distinct_counts;
mod distinct_sets;
mod eager_aggregation;
mod early_measures;
mod empty_queries;
mod estimated_plan;
mod excluded_branches;
mod excluded_partitions;
mod existence_joins;
mod filter_paths;
mod magic_set;
mod merged_aggregates;
mod not_in;
mod null_simplifications;
pub use null_simplifications::simplified;
mod outer_joins;
mod rejected_nulls;
mod rule;
mod semi_join;
mod shape;
mod single_distinct;

mod physical_rules;
pub use physical_rules::{PhysicalRule, is_less_known, physical_rules, rules_of_run};

mod ordered_grouping;
pub use ordered_grouping::LeafInOrder;

mod ordered_bytes;
pub use ordered_bytes::ordered_bytes;

mod ordered_sources;
pub use ordered_sources::is_ordered_source;

mod wide_unions;
pub use wide_unions::with_narrow_unions;

mod marker;
pub use marker::Marker;

mod recursion;
pub use recursion::{EqualBy, Recursion, is_recursion};

mod shared_subplans;
pub use shared_subplans::{SameLeaf, SharedSubplans, is_shared};

#[cfg(test)]
mod fixture;

#[cfg(test)]
mod stub;

#[cfg(test)]
mod subquery_tests;
