//! The catalog rows of each kind of object: relations, constraints, indexes, types, functions and others.

pub(super) mod classes;
pub(super) mod comments;
pub(crate) mod constraints;
pub(super) mod dependencies;
pub(crate) mod domains;
pub(super) mod event_triggers;
pub(super) mod extensions;
pub(super) mod foreign;
pub(crate) mod indexes;
pub(crate) mod not_nulls;
pub(crate) mod partitions;
pub(super) mod policies;
pub(super) mod procs;
pub(super) mod publications;
pub(super) mod ranges;
pub(super) mod routines;
pub(super) mod rules;
pub(super) mod sequences;
pub(crate) mod text_objects;
pub(super) mod triggers;
pub(super) mod types;
