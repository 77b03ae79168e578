//! Statements that read and change rows: INSERT, UPDATE, DELETE, MERGE, COPY, keys and foreign keys, and statements that need no plan.

pub(crate) mod batches;
pub(crate) mod call_statement;
mod change_errors;
mod change_kinds;
pub(crate) mod column_defaults;
pub(crate) mod constraints;
mod copy_defaults;
pub(crate) mod copy_in;
pub(crate) mod copy_statement;
pub(crate) mod generated_columns;
pub(crate) mod modifying_ctes;
mod new_ids;
pub(crate) mod own_queries;
pub(crate) mod partition_routes;
pub(crate) mod prepared_change;
mod query_rows;
pub(crate) mod response;
pub(crate) mod returning;
pub(crate) mod row_expressions;
pub(crate) mod rows;
pub(crate) mod rules;
pub(crate) mod statement_end;
pub(crate) mod table_cache;
pub(crate) mod triggers;
pub(crate) mod view_changes;
pub(crate) mod write_context;
