//! CREATE TABLE and ALTER TABLE: columns, constraints, partitions and inheritance.

pub(crate) mod alter_table;
pub(crate) mod alter_table_extras;
pub(crate) mod altered_children;
pub(crate) mod altered_definition;
pub(crate) mod altered_foreign_keys;
pub(crate) mod altered_rows;
pub(super) mod apply_alteration;
pub(crate) mod cluster;
pub(crate) mod column_types;
pub(crate) mod create_table_like;
pub(crate) mod expressions;
pub(crate) mod foreign_key_options;
mod generation;
pub(super) mod inheritance;
pub(super) mod inherited_constraints;
pub(crate) mod inherited_definitions;
pub(super) mod not_null_constraints;
pub(crate) mod partition_bounds;
pub(crate) mod partitions;
pub(crate) mod plain_table;
mod replica_identity;
pub(super) mod row_type_columns;
pub(crate) mod table_builder;
pub(crate) mod truncate;
