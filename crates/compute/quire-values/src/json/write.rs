//! Writes arrays and objects in the stored form of `jsonb`.

use std::cmp::Ordering;

use quire_types::json::plain;

/// Compares two quoted keys in the member order of `jsonb`: by length, then by bytes.
pub(crate) fn key_order(one: &str, other: &str) -> Ordering {
    if one.contains('\\') || other.contains('\\') {
        let (one, other) = (plain(one), plain(other));
        return one.len().cmp(&other.len()).then_with(|| one.cmp(&other));
    }
    one.len().cmp(&other.len()).then_with(|| one.cmp(other))
}

/// Sorts the object members at the end of `out`, and keeps the last of duplicate keys. `members` has each one's start, key end and end.
pub(super) fn ordered_members(out: &mut String, begins: usize, members: &[(usize, usize, usize)]) {
    let key = |member: &(usize, usize, usize)| &out[member.0..member.1];
    if members.is_sorted_by(|one, other| key_order(key(one), key(other)).is_lt()) {
        return;
    }
    let mut order: Vec<&(usize, usize, usize)> = members.iter().collect();
    order.sort_by(|one, other| key_order(key(one), key(other)));
    let mut written = String::with_capacity(out.len() - begins);
    for (at, member) in order.iter().enumerate() {
        if order.get(at + 1).is_some_and(|next| key(next) == key(member)) {
            continue;
        }
        if !written.is_empty() {
            written.push_str(", ");
        }
        written.push_str(&out[member.0..member.2]);
    }
    out.truncate(begins);
    out.push_str(&written);
}

/// Builds a `jsonb` array from the texts of its elements.
pub fn array<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    let mut out = String::from("[");
    for item in items {
        if out.len() > 1 {
            out.push_str(", ");
        }
        out.push_str(item);
    }
    out.push(']');
    out
}

/// Builds a `jsonb` object from quoted keys and their values, which must already be sorted by key.
pub fn object<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut out = String::from("{");
    for (key, value) in members {
        if out.len() > 1 {
            out.push_str(", ");
        }
        out.push_str(key);
        out.push_str(": ");
        out.push_str(value);
    }
    out.push('}');
    out
}
