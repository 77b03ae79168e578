//! One value of a row, outside of any array. It is defined beside the kernels that compute with it.

pub use quire_values::RowValue;
