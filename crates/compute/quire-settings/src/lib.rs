//! Run-time parameters, as SET and SHOW see them, and the startup options of the engine and of a session.
//!
//! `parameters` lists the parameters, `parameter` checks and formats their values, and `settings` holds the values of one session.
//! `definer` chooses the values for stored definitions, and `limits` parses a database's limits and expiry. This crate runs no statement,
//! and checks no privilege on an object.
#![forbid(unsafe_code)]

pub mod as_of;
pub mod definer;
pub mod extension_parameters;
pub mod keepalive;
pub mod limits;
pub mod locale;
pub mod named_role;
pub mod options;
pub mod parameter;
pub mod parameters;
mod postgres_parameters;
pub mod postgres_version;
pub mod public_owner;
pub mod replication;
pub mod settings;
pub mod stored_settings;
mod time_zone;
pub mod transaction_modes;
