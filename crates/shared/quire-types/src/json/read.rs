//! Finds the parts of already validated JSON text in one pass, without building a tree.
//!
//! Invalid JSON yields fewer parts and never an error.

use super::skip::{after_blanks, after_string, after_value};

/// The type of a JSON value, in PostgreSQL's sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Null,
    String,
    Number,
    Bool,
    Array,
    Object,
}

impl Kind {
    /// Returns the JSON type's name as `jsonb_typeof` reports it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::String => "string",
            Kind::Number => "number",
            Kind::Bool => "boolean",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }

    /// Returns the JSON type's name as used in the error of a failed cast.
    pub fn in_casts(self) -> &'static str {
        match self {
            Kind::Number => "numeric",
            other => other.name(),
        }
    }
}

/// Returns the type of a JSON value, which must have no leading whitespace.
pub fn kind(value: &str) -> Kind {
    match value.as_bytes().first() {
        Some(b'{') => Kind::Object,
        Some(b'[') => Kind::Array,
        Some(b'"') => Kind::String,
        Some(b't' | b'f') => Kind::Bool,
        Some(b'n') | None => Kind::Null,
        Some(_) => Kind::Number,
    }
}

/// Iterates over the elements of a JSON array. Yields nothing for any other value.
pub fn items(array: &str) -> impl Iterator<Item = &str> {
    let bytes = array.as_bytes();
    let mut at = if bytes.first() == Some(&b'[') { 1 } else { bytes.len() };
    std::iter::from_fn(move || {
        let start = after_blanks(bytes, at);
        if matches!(bytes.get(start), None | Some(b']')) {
            return None;
        }
        let end = after_value(bytes, start);
        // The comma.
        at = after_blanks(bytes, end) + 1;
        array.get(start..end)
    })
}

/// Iterates over the members of a JSON object as (quoted key, value). Yields nothing for any other value.
pub fn members(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let bytes = object.as_bytes();
    let mut at = if bytes.first() == Some(&b'{') { 1 } else { bytes.len() };
    std::iter::from_fn(move || {
        let key = after_blanks(bytes, at);
        if bytes.get(key) != Some(&b'"') {
            return None;
        }
        let key_end = after_string(bytes, key);
        let value = after_blanks(bytes, after_blanks(bytes, key_end) + 1);
        let end = after_value(bytes, value);
        at = after_blanks(bytes, end) + 1;
        Some((object.get(key..key_end)?, object.get(value..end)?))
    })
}

/// Returns the element of a JSON array at an index. A negative index counts from the end.
pub fn nth(array: &str, place: i64) -> Option<&str> {
    match usize::try_from(place) {
        Ok(place) => items(array).nth(place),
        Err(_) => {
            let count = items(array).count() as i64;
            items(array).nth(usize::try_from(count.checked_add(place)?).ok()?)
        }
    }
}

/// Returns the nesting depth of arrays and objects in a JSON value.
pub fn nesting(value: &str) -> usize {
    let bytes = value.as_bytes();
    let (mut at, mut depth, mut most) = (0, 0usize, 0);
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'"' => {
                at = after_string(bytes, at);
                continue;
            }
            b'{' | b'[' => {
                depth += 1;
                most = most.max(depth);
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
    }
    most
}
