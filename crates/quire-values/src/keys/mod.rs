//! Comparison keys for the types whose stored bytes do not give PostgreSQL's equality or order.

use arrow::datatypes::Field;
use quire_types::FIELD_CATALOG_TYPE;

mod canonical;
pub use canonical::{canonical_array, has_equal_variants, has_equal_variants_in_items};

mod derived;
pub use derived::{canonical_values, citext_keys, compared_keys, has_equal_keys, has_unique_text, jsonb_keys, key_type};

/// The catalog type name that marks a field as `bpchar` without a length, or as an array of it.
pub const BPCHAR: &str = "bpchar";

/// Whether a field holds `bpchar` values, whose trailing blanks comparisons ignore.
pub fn has_blanks(field: &Field) -> bool {
    field.metadata().get(FIELD_CATALOG_TYPE).is_some_and(|ty| ty == BPCHAR)
}
