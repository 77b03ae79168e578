//! The scalar forms of the kernels that small statements use most.
//!
//! An Arrow kernel takes a microsecond or two before its first row. A scalar form computes one row by the kernel's own inner functions,
//! and leaves all that is unusual to the kernel, errors included.

mod form;
pub use form::{Comparison, FormCall, MakeForm, ScalarForm};

mod lookup;
pub use lookup::function_forms;

mod arrays;
mod casts;
mod datetime;
mod numbers;
mod ranges;
mod vectors;

mod strings;
pub use strings::joined_texts;

mod documents;
pub use documents::JsonTemplate;

#[cfg(test)]
mod tests;
