//! What the client knows of locks: those that this node's transactions hold, and the operations that wait to be sent. No file here sends
//! a request.

pub(crate) mod connection;
pub(crate) mod delegated_keys;
pub(crate) mod folds;
pub(crate) mod values;
