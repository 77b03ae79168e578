//! The state of a transaction until it commits: its snapshot, own rows, locks, sequences, cursors and temporary tables, and the scope that
//! its statements see.

pub(crate) mod access;
mod commit;
pub(crate) mod cursor_places;
pub(crate) mod cursor_rows;
pub(crate) mod databases;
pub(crate) mod deferred_checks;
pub(crate) mod ephemeral_relations;
pub(crate) mod footprint;
pub(crate) mod joint;
pub(crate) mod locks;
pub(crate) mod logical_messages;
pub(crate) mod named_statements;
pub(crate) mod old_snapshots;
mod outdated_reads;
pub(crate) mod own_sequences;
pub(crate) mod pending_write;
pub(crate) mod pinned_ids;
mod publications;
mod published_tables;
pub(crate) mod referenced_keys;
pub(crate) mod references;
pub(crate) mod row_events;
pub(crate) mod row_keys;
pub(crate) mod scope;
mod sequence_blocks;
pub(crate) mod sequences;
pub(crate) mod session_calls;
pub(crate) mod slots;
mod snapshot_rules;
pub(crate) mod state;
pub(crate) mod temporary_tables;
