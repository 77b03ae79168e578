//! Errors, settings, cancelling, and the types of what a statement gives. Uses no other room.

pub(crate) mod as_of;
pub(crate) mod builtin;
pub(crate) mod cancel;
pub(crate) mod constants;
pub(crate) mod errors;
pub(crate) mod keepalive;
pub(crate) mod locale;
pub(crate) mod named_role;
pub(crate) mod oids;
pub(crate) mod options;
pub(crate) mod parameter;
pub(crate) mod parameter_values;
pub(crate) mod parameters;
pub mod password;
pub(crate) mod postgres_parameters;
pub(crate) mod result;
pub(crate) mod row_printer;
pub(crate) mod row_value;
pub(crate) mod settings;
pub(crate) mod time_zone;
pub(crate) mod transaction_modes;
pub(crate) mod value_rows;
pub(crate) mod wire_type;
pub(crate) mod wire_values;
pub(crate) mod work;
