//! Servers and foreign tables. quire-lake `options` knows what their options mean.

pub(super) mod altered_options;
mod new_tables;
mod servers;
pub(super) mod statements;
