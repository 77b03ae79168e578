//! Makes names of tables and columns that fit the server's limit, differ from each other, and need no quotes in SQL.

use std::collections::HashSet;

/// The maximum length of a name. The server truncates longer names.
pub(super) const NAME_BYTES_MAX: usize = 63;

/// The keywords that SQL takes as the name of a table or column only in quotes.
const RESERVED: &str = "all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate collation \
    column concurrently constraint create cross current_catalog current_date current_role current_schema current_time current_timestamp \
    current_user default deferrable desc distinct do else end except false fetch for foreign freeze from full grant group having ilike in \
    initially inner intersect into is isnull join lateral leading left like limit localtime localtimestamp natural not notnull null \
    offset on only or order outer overlaps placing primary references returning right select session_user similar some symmetric \
    system_user table tablesample then to trailing true union unique user using variadic verbose when where window with";

/// Converts a name to snake case: `Unit Price ($)` becomes `unit_price`.
pub(super) fn snake_case(name: &str) -> String {
    name.to_lowercase().split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

pub(super) fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Returns the name for the `number`th column that would be called `name`: the name itself for the first, then `name_2` and so on.
pub(super) fn numbered(name: &str, number: usize) -> String {
    let suffix = if number == 1 { String::new() } else { format!("_{number}") };
    format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
}

/// Returns the first of `name`, `name_2` and so on that is not taken.
pub(super) fn distinct(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut number = 1;
    while is_taken(&numbered(name, number)) {
        number += 1;
    }
    numbered(name, number)
}

pub(super) fn needs_quotes(name: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_lowercase() || c == '_' || !c.is_ascii() && c.is_alphanumeric();
    !name.starts_with(is_letter)
        || !name.chars().all(|c| is_letter(c) || c.is_ascii_digit())
        || RESERVED.split(' ').any(|word| word == name)
}

/// Returns a name that needs no quotes: `Unit Price` becomes `unit_price`, `2024` becomes `_2024`, and `Order` becomes `order_`.
pub(super) fn plain(name: &str) -> String {
    let lower = name.to_lowercase();
    match if needs_quotes(&lower) { snake_case(name) } else { lower } {
        words if words.is_empty() => "unnamed".into(),
        words if words.starts_with(|c: char| c.is_ascii_digit()) => format!("_{words}"),
        words if needs_quotes(&words) => format!("{words}_"),
        words => words,
    }
}

/// Returns distinct names that need no quotes. A name that is plain already is never given to another column.
pub(super) fn all_plain(names: &[&str]) -> Vec<String> {
    let is_kept = |name: &str| name.len() <= NAME_BYTES_MAX && plain(name) == name;
    let kept: HashSet<&str> = names.iter().copied().filter(|name| is_kept(name)).collect();
    let (mut given, mut list) = (HashSet::<String>::new(), vec![]);
    for name in names {
        let new = distinct(&plain(name), |other| given.contains(other) || other != *name && kept.contains(other));
        given.insert(new.clone());
        list.push(new);
    }
    list
}
