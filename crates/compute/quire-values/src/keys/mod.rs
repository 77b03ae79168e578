//! Comparison keys for the types whose stored bytes do not give PostgreSQL's equality or order.

use arrow::datatypes::Field;
use quire_types::FIELD_SQL_TYPE;

mod canonical;
pub use canonical::{canonical_array, has_equal_variants, has_equal_variants_in_items};

mod derived;
pub use derived::{canonical_values, citext_keys, compared_keys, has_equal_keys, has_unique_text, jsonb_keys, key_type, without_blanks};

/// Whether a field holds `bpchar` values or arrays of them, whose trailing blanks comparisons ignore.
pub fn has_blanks(field: &Field) -> bool {
    field.metadata().get(FIELD_SQL_TYPE).is_some_and(|ty| matches!(ty.as_str(), "bpchar" | "bpchar[]"))
}
