//! State that the sessions of a compute node share: admission, open sessions, notifications, statement statistics and requests to peers.

pub(crate) mod admission;
pub(crate) mod cluster;
pub(crate) mod notifications;
pub(crate) mod open_sessions;
pub(crate) mod profiles;
pub(crate) mod progress;
pub(crate) mod statement_shape;
pub(crate) mod statement_totals;
