//! Comparison keys for the types whose stored bytes do not give PostgreSQL's equality or order.

use arrow::datatypes::Field;
use quire_types::FIELD_CATALOG_TYPE;

mod canonical;
pub use canonical::{canonical_array, has_twin_items, has_twins};

mod derived;
pub use derived::{citext_keys, compared_keys, has_equal_keys, is_spelled_once, jsonb_keys, key_type, one_spelling};

/// The catalog type name that marks a field as `bpchar` without a length, or as an array of it.
pub const BPCHAR: &str = "bpchar";

/// Whether a field holds `bpchar` values, whose trailing blanks comparisons ignore.
pub fn has_blanks(field: &Field) -> bool {
    field.metadata().get(FIELD_CATALOG_TYPE).is_some_and(|ty| ty == BPCHAR)
}
