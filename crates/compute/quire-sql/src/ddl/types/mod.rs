//! User-defined types: enums, composite types, ranges and domains.

pub(crate) mod composite_types;
pub(crate) mod domains;
pub(super) mod enum_labels;
pub(crate) mod range_types;
pub(super) mod type_checks;
pub(crate) mod user_types;
