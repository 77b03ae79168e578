//! Turns a syntax tree into a physical plan, with PostgreSQL's semantics of operators and subqueries, and caches plans.

pub(crate) mod binding;
pub(crate) mod binding_context;
pub(crate) mod catalog_provider;
pub(crate) mod distributed;
pub(crate) mod engine;
pub(crate) mod function_bodies;
pub(crate) mod function_service;
pub(crate) mod indexes;
pub(crate) mod locks;
pub(crate) mod open_relations;
pub(crate) mod parameters;
pub(crate) mod plan_cache;
pub(crate) mod plan_node;
pub(crate) mod query;
pub(crate) mod query_run;
pub(crate) mod query_size;
pub(crate) mod refused_relation;
mod restricted;
pub(crate) mod rights;
pub(crate) mod row_parameters;
pub(crate) mod sequence_relation;
pub(crate) mod statement_context;
pub(crate) mod statement_stats;
