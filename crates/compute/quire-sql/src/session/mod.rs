//! Client sessions, with their transaction blocks, settings, prepared statements and cursors, and the creation of the node's engine.

mod accounting;
pub(crate) mod analysis;
pub(crate) mod connection;
pub(crate) mod copy_from_stdin;
pub(crate) mod cursors;
pub(crate) mod dispatch;
pub(crate) mod engine;
pub(crate) mod executable;
pub(crate) mod explain;
pub(crate) mod forecast;
pub(crate) mod functions;
pub(crate) mod handover;
pub(crate) mod known_texts;
pub(crate) mod moving;
pub(crate) mod notifications;
mod pg_cron;
pub(crate) mod prepared;
pub(crate) mod prepared_statements;
pub(crate) mod procedural;
pub(crate) mod replication;
pub(crate) mod row_statements;
pub(crate) mod schema_elements;
pub(crate) mod set;
pub(crate) mod show;
mod templates;
pub(crate) mod text_cache;
pub(crate) mod transactions;
