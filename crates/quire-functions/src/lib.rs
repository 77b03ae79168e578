//! Values of Postgres' types, and functions on them: what depends on nothing but its arguments and the session's clock and settings.
#![forbid(unsafe_code)]

mod geometry;
mod regexp;
mod text_search;

pub mod collation;
pub mod encodings;
pub mod functions;
mod json;
pub mod scalar;
pub mod terms;
pub mod values;

mod sqlstates;
pub use sqlstates::lasting;

/// Checks the options of a text search dictionary.
pub fn check_dictionary(def: &quire_types::text_search::DictionaryDef) -> Result<(), quire_error::SqlError> {
    text_search::Dictionary::new(def).map(drop)
}
