//! The log's pure state machine: certification, the catalog, manifests and row ids.
//!
//! [`State::apply`] takes the next log entry and returns its outcome. It uses no IO, clock, randomness or floats, so the same entries give
//! the same outcomes on every replica, across any restarts. Everything that a decision depends on is therefore in the state, is persisted
//! as [`Record`]s beside the [`quire_types::Change`]s, and is trimmed by counts, never by time or process lifetime.
//!
//! The rules depend on the log's [`Level`], which all replicas raise at the same entry.
//!
//! An entry's content is never trusted: every replica rejects an entry that is inconsistent with itself or the state, and the entry changes
//! nothing.
#![forbid(unsafe_code)]

mod level;
pub use level::Level;

mod state;
pub use state::{ApplyResult, State};

mod record;
pub use record::{Record, TableLsns};

mod certify;

mod reads;

mod footprints;
pub use footprints::Footprint;

mod window;

mod rewrite;

mod share;

mod standby;

mod publications;

mod foreign;

mod event_triggers;

mod stream;

mod xids;

mod purged;

mod outcomes;

#[cfg(test)]
mod tests;
