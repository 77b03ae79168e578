//! Parses, reads and modifies `json` and `jsonb` values, both of which are stored as text.
//!
//! A `jsonb` is stored as PostgreSQL prints it: members sorted by key, each key once, one blank after `:` and `,`, and numbers in the
//! format of `numeric`. So any part of a value is a slice of its text, and a lookup builds no tree.

mod number;

pub use quire_types::json::{Kind, items, kind, members, nth, plain, quoted};

mod parse;
pub use parse::{canonical, check};

mod find;
pub use find::{Key, member};

mod write;
pub use write::{array, object};

mod order;
pub use order::{collated_sort_key, contains, first_key_of, sort_key, with_fewest_digits};

mod change;
pub use change::{Change, array_index, concatenated, delete_at, delete_keys, delete_path, set, without_nulls};

mod path;
pub(crate) use path::path_text;
pub use path::{Head, Method, MomentType, Node, Path, Step};

pub mod terms;

mod pretty;
pub use pretty::pretty;

#[cfg(test)]
mod tests;
