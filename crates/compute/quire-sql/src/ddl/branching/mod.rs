//! Statements that copy or restore a database or a table without copying its segments: branches, CLONE, REWIND and UNDROP.

pub(super) mod branches;
pub(super) mod cloned_rows;
pub(super) mod clones;
mod event_triggers;
pub(super) mod renumbering;
pub(super) mod rewind;
mod rewound_sequences;
mod unattended;
pub(super) mod undrop;
