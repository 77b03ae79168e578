//! A transaction on its way to the log: its snapshot, its own rows, locks, sequences, temporary tables. And the sessions that have them.

pub(crate) mod cursor_places;
pub(crate) mod cursor_rows;
pub(crate) mod databases;
pub(crate) mod default_privileges;
pub(crate) mod deferred_checks;
pub(crate) mod earlier_rights;
pub(crate) mod ephemeral_relations;
pub(crate) mod identity;
pub(crate) mod joint;
pub(crate) mod named_statements;
pub(crate) mod notifications;
pub(crate) mod old_snapshots;
pub(crate) mod open_sessions;
pub(crate) mod pending_write;
pub(crate) mod progress;
pub(crate) mod references;
pub(crate) mod restricted_settings;
pub(crate) mod row_events;
pub(crate) mod row_locks;
pub(crate) mod row_queue;
pub(crate) mod scope;
mod sequence_blocks;
pub(crate) mod sequences;
pub(crate) mod state;
pub(crate) mod statement_shape;
pub(crate) mod statement_totals;
pub(crate) mod temporary_tables;
