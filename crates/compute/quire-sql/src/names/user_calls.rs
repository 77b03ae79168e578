//! How stored definitions name the functions that users define: by their ids.

/// The prefix of a user-defined function's id in stored SQL.
pub(crate) const PREFIX: &str = quire_optimizer::USER_FUNCTION;
/// The suffix of a user-defined aggregate's id in stored SQL.
pub(crate) const AGGREGATE: &str = ":aggregate";
