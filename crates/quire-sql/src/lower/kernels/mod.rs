//! Calls of functions, of most operators, of aggregates and of window functions. [`table`] says which kernel computes a signature.

mod aggregates;
mod calls;
mod foreign;
mod missing;
mod registry;
mod sets;
mod special;
mod table;
mod text_search;
mod trigrams;
mod windows;

pub(crate) use aggregates::IN_ORDER;
pub(crate) use foreign::foreign_signature;
pub use missing::missing_functions;
pub(crate) use missing::refuse_missing;
