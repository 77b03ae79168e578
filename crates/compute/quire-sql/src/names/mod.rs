//! Resolves the objects that DDL names, and the privileges that it needs on them. The binder resolves the names in queries and DML.

pub(crate) mod dependencies;
pub(crate) mod extension_types;
pub(crate) mod function_calls;
pub(crate) mod functions;
pub(crate) mod inherited;
pub(crate) mod materialized_views;
pub(crate) mod required_rights;
pub(crate) mod resolver;
pub(crate) mod sequence_defaults;
pub(crate) mod sequence_definitions;
pub(crate) mod servers;
pub(crate) mod user_aggregate;
pub(crate) mod user_calls;
pub(crate) mod user_function;
pub(crate) mod user_types;
