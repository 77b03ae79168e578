//! Calls of functions, of most operators, of aggregates and of window functions. [`Builtin`] is the record of a signature.

mod aggregates;
mod calls;
mod described_values;
mod foreign;
mod hstore;
mod input_checks;
mod missing;
mod record;
mod registry;
mod row_forms;
mod sets;
mod special;
mod table;
mod text_search;
mod trigrams;
mod windows;

pub(crate) use foreign::foreign_signature;
pub(crate) use input_checks::{input_errors, input_is_valid, named_type};
pub use missing::missing_functions;
pub(crate) use missing::refuse_missing;
pub(crate) use record::Builtin;
pub(crate) use row_forms::RowForm;
