//! Values of Postgres' types, and functions on them: what depends on nothing but its arguments and the session's clock and settings.
#![forbid(unsafe_code)]

mod error;
pub use error::{ErrorObject, RowValues, SqlError, character_position};

mod geometry;
mod names;
mod text_search;
pub use names::{is_reserved, quoted};

pub mod encodings;
pub mod functions;
mod json;
pub mod terms;
pub mod values;

mod sqlstates;
pub use sqlstates::lasting;
