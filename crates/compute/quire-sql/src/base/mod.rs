//! The types of results and parameters, constants, passwords, and storage's errors. Uses no other folder.

pub(crate) mod builtin;
pub(crate) mod constants;
pub(crate) mod errors;
pub(crate) mod oids;
pub(crate) mod parameter_values;
pub mod password;
pub(crate) mod result;
pub(crate) mod row_printer;
pub(crate) mod row_value;
pub(crate) mod value_rows;
pub(crate) mod wire_type;
pub(crate) mod wire_values;
