//! System functions that read the catalog, the session or the transaction.

pub(super) mod advisory_functions;
pub(super) mod catalog_functions;
pub(super) mod connection;
pub(super) mod event_functions;
pub(super) mod exploded;
pub(super) mod object_names;
mod prewarm;
pub(crate) mod sequence_functions;
pub(super) mod session_control;
pub(crate) mod session_functions;
pub(super) mod sizes;
mod text_weights;
pub(crate) mod transaction_functions;
pub(super) mod type_functions;
pub(crate) mod udf;
pub(super) mod updatable;
pub(crate) mod xid_functions;
