//! CREATE, ALTER, DROP, COMMENT.

pub(crate) mod access;
mod branching;
mod collation_level;
pub(crate) mod comment;
mod database_users;
pub(crate) mod databases;
pub(crate) mod dropping;
pub(crate) mod extensions;
mod foreign;
pub(crate) mod functions;
pub(crate) mod indexes;
pub(crate) mod locks;
pub(crate) mod maintenance;
pub(crate) mod materialized_views;
pub(crate) mod pg_statements;
mod publications;
mod relation_checks;
pub(crate) mod relations;
pub(crate) mod rewritten_definitions;
pub(crate) mod sequences;
mod stored_settings;
pub(crate) mod tables;
pub(crate) mod text_object_options;
pub(crate) mod text_objects;
pub(crate) mod triggers;
pub(crate) mod types;
pub(crate) mod views;
