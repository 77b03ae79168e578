//! The values of PostgreSQL's types: text and binary formats, casts, comparison keys and collations, and the algorithms for numerics,
//! dates, JSON, text search, regular expressions and geometry.
//!
//! Values go straight between bytes and Arrow arrays, and the common formats of the common types need no allocation. [`RowValue`] holds a
//! single value.
//!
//! This crate never uses DataFusion. quire-functions builds the SQL functions on top of it.
#![forbid(unsafe_code)]

/// The maximum size of one value in bytes: a gigabyte, less the length header that PostgreSQL stores with it.
pub const VALUE_BYTES_MAX: usize = (1 << 30) - 5;

mod error;
pub use error::ValueError;

mod names;
pub use names::{oid_of, sql_type_of_oid, type_name, typlen, typmod};

mod style;
pub use style::{BytesForm, DateForm, DateOrder, IntervalForm, Style};

mod builder;
pub(crate) use builder::invalid_utf8;
pub use builder::{ColumnBuilder, FieldRange, cut_name, normalize_text, parse_binary, parse_text};

mod plain_forms;

pub mod datetime;
pub use datetime::{DAY_MICROS, TimeContext, is_posix_zone, is_relative, write_timestamp_in};

mod enums;
pub use enums::invalid_enum_label;

mod object_names;
pub use object_names::ObjectNames;

pub mod interval;
pub use interval::{Field, Fields, interval_within};
mod interval_text;

mod numeral_forms;

pub mod numeric;
pub use numeric::with_one_nan;

pub mod exact;

mod letters;
pub use letters::{lower_letter, upper_letter, without_accents, without_case};

mod hash;
pub use hash::{hash_bytes, hash_value};

mod selection;
pub use selection::selected;

mod shortest;
mod text;
pub use text::{write_styled, write_text};

pub mod seconds;
pub use seconds::{with_digits, with_modifier};

mod array_shape;
pub use array_shape::{Arrays, DIMENSIONS_MAX, Dimension, ITEMS_MAX, MARKED_MIN, Shape, too_many_dimensions, too_many_items};

mod gatherer;
pub use gatherer::Gatherer;

mod order_statistics;
pub use order_statistics::Selector;

mod array_text;
pub use array_text::{array_items, read_array};

mod array_output;
pub use array_output::{array_literal, is_blank, trimmed, write_array};

pub mod records;
pub use records::{CastKind, composed, filled, joined, part, parts, with_part, write_binary_row};

mod nested;
pub use nested::{named, nested_text, shown, shown_text};

mod bits;
pub use bits::digits as bit_digits;

pub mod hstore;

pub mod ltree;

pub mod money;

pub(crate) mod tid;
pub use tid::{tid_of_place, tid_place};
pub mod timetz;

mod macaddr;

mod network;
pub use network::{Address, write_address, write_host};

pub mod ranges;
pub use ranges::{in_zone, may_bound_ranges};

mod arrays;
pub use arrays::{binary_items, map_elements, write_binary_items};

pub mod binary;
pub use binary::write_binary;

mod printer;
pub use printer::{Output, Printer};

mod coerce;
pub use coerce::coerce;

mod cast;
pub(crate) use cast::can_cast;
pub use cast::cast_to;
pub use cast::text_of;

mod row_value;
pub use row_value::{LazyTimeContext, RowValue, Text};

pub mod characters;
pub mod collation;
pub mod encodings;
pub mod geometry;
pub mod json;
pub mod keys;
pub mod regexp;
pub mod terms;
pub mod text_search;
pub mod vectors;
pub mod xml;

mod sqlstates;
pub use sqlstates::intern_sqlstate;

/// Checks the options of a text search dictionary.
pub fn check_dictionary(def: &quire_types::text_search::DictionaryDef) -> Result<(), quire_error::SqlError> {
    text_search::Dictionary::new(def).map(drop)
}

#[cfg(test)]
mod tests;
