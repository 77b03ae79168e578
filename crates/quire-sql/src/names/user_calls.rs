//! How stored definitions name the functions that users define: by their ids.

/// Stands before a function's id.
pub(crate) const PREFIX: &str = quire_optimizer::USER_FUNCTION;
/// Follows the id of an aggregate.
pub(crate) const AGGREGATE: &str = ":aggregate";
