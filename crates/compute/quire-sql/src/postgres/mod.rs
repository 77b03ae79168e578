//! What PostgreSQL has built in: system relations, types and their oids.

pub(crate) mod builtin_functions;
pub(crate) mod builtin_types;
pub(crate) mod fixed_rows;
pub(crate) mod generated_names;
pub(crate) mod oids;
pub(crate) mod operator_classes;
pub(crate) mod relations;
