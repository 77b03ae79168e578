//! A single value of a row, outside of any array. quire-values defines it.

pub use quire_values::RowValue;
