//! Values of Postgres' types, and functions on them: what depends on nothing but its arguments and the session's clock and settings.
#![forbid(unsafe_code)]

pub use quire_error::{ErrorObject, RowValues, SqlError, character_position, is_reserved, quoted};

mod geometry;
mod text_search;

pub mod encodings;
pub mod functions;
mod json;
pub mod terms;
pub mod values;

mod sqlstates;
pub use sqlstates::lasting;

/// The name of a text search configuration, as `regconfig` shows it.
pub fn text_search_config(name: &str) -> Result<&'static str, SqlError> {
    Ok(text_search::Config::named(name)?.name())
}
