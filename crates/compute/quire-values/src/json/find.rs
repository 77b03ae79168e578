//! Finds a member of a JSON object by its key. A long object is not parsed, but searched for the key's text.
//!
//! In the stored form of `jsonb`, `"key": ` after a blank is always a key, since a quote inside a string has a backslash before it. The key
//! belongs to the object itself unless it lies in a nested array or object, and those also begin after a key.

use memchr::memchr2;
use memchr::memmem::Finder;

use quire_types::json::{after_value, members, plain, quoted};

/// The number of a JSON object's leading members that a key lookup compares one by one before it starts a substring search. A search costs
/// as much as reading several members.
const FIRST_MEMBERS: usize = 4;

/// An object key that is prepared for repeated lookup in JSON texts.
pub struct Key {
    text: String,
    /// Whether the JSON object key needs escapes when it is quoted.
    is_escaped: bool,
    /// A substring searcher for a quoted JSON object key followed by `: `.
    finder: Finder<'static>,
}

impl Key {
    pub fn of(text: &str) -> Key {
        let quoted = quoted(text);
        let is_escaped = quoted.len() != text.len() + 2;
        Key { text: text.to_string(), is_escaped, finder: Finder::new(&format!("{quoted}: ")).into_owned() }
    }

    /// Returns the cached key `last` if it has this text, and otherwise replaces it with a new one.
    pub fn again<'k>(last: &'k mut Option<Key>, text: &str) -> &'k Key {
        if last.as_ref().is_some_and(|key| key.text != text) {
            *last = None;
        }
        last.get_or_insert_with(|| Key::of(text))
    }

    /// Whether a quoted JSON key equals this key.
    fn is(&self, key: &str) -> bool {
        if key.contains('\\') {
            return plain(key) == self.text;
        }
        !self.is_escaped && key.len() == self.text.len() + 2 && key[1..key.len() - 1] == self.text
    }

    /// Whether this key certainly sorts before a quoted key in the member order of `jsonb`.
    fn is_before(&self, key: &str) -> bool {
        !self.is_escaped && key.len() > self.text.len() + 2 && !key.contains('\\')
    }
}

/// Returns the value of a key in a JSON object. `ordered` is true for `jsonb`, whose keys are sorted and unique. In `json`, the last
/// duplicate wins.
pub fn member<'a>(object: &'a str, key: &Key, ordered: bool) -> Option<&'a str> {
    if !ordered {
        return members(object).filter(|(name, _)| key.is(name)).last().map(|(_, value)| value);
    }
    let (mut count, mut end) = (0, 0);
    for (name, value) in members(object).take(FIRST_MEMBERS) {
        if key.is(name) {
            return Some(value);
        }
        if key.is_before(name) {
            return None;
        }
        count += 1;
        end = value.as_ptr() as usize - object.as_ptr() as usize + value.len();
    }
    if count < FIRST_MEMBERS {
        return None;
    }
    search(object, key, end).unwrap_or_else(|AmbiguousEscape| members(object).find(|(name, _)| key.is(name)).map(|(_, value)| value))
}

/// The substring search for a key in a JSON object met an ambiguous backslash, so the object must be parsed.
struct AmbiguousEscape;

/// Searches a JSON object's text for a top-level key, from the offset `end` just after a member.
fn search<'a>(object: &'a str, key: &Key, end: usize) -> Result<Option<&'a str>, AmbiguousEscape> {
    let bytes = object.as_bytes();
    // The text between `outside` and `from` is at the object's top level, or in its strings.
    let (mut outside, mut from) = (end, end);
    while let Some(found) = bytes.get(from..).and_then(|rest| key.finder.find(rest)) {
        let begins = from + found;
        if bytes[begins - 1] != b' ' {
            from = begins + 1;
            continue;
        }
        while let Some(opens) = bytes.get(outside..begins).and_then(|between| memchr2(b'{', b'[', between)) {
            let opens = outside + opens;
            outside = if is_value(bytes, opens)? { after_value(bytes, opens) } else { opens + 1 };
        }
        if outside <= begins {
            let value = begins + key.finder.needle().len();
            return Ok(object.get(value..after_value(bytes, value)));
        }
        from = outside;
    }
    Ok(None)
}

/// Whether the bracket at `opens` begins a JSON member's value, that is, follows a key. Fails if the preceding quote may be an escaped one
/// inside a string.
fn is_value(bytes: &[u8], opens: usize) -> Result<bool, AmbiguousEscape> {
    match bytes[..opens].strip_suffix(b"\": ") {
        Some(before) if before.ends_with(b"\\") => Err(AmbiguousEscape),
        Some(_) => Ok(true),
        None => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::{Key, member};
    use crate::json::{canonical, members, plain};

    #[test]
    fn what_is_found_is_what_is_there() {
        let objects = [
            r#"{"a": 1, "b": {"a": 2, "c": [{"d": 3}]}, "c": "x", "dd": null}"#,
            r#"{"x": "\"a\": 5, {\"a\": 6", "a": 7}"#,
            r#"{"x": "{[", "y": ["]", "{"], "a": "}"}"#,
            r#"{"x\\": {"a": 1}, "a": 2, "": 3, "\"": {"": 4}}"#,
            r#"{"x": {"a": 1}, "yy": [{"a": 2}], "b\n": "b"}"#,
            r#"{"x": " \"a\": ", "k": {"a": " "}}"#,
            r#"{"1": 0, "2": 0, "3": 0, "4": 0, "a": "{\"a\": [", "b\n": {"yy": {"a": 1}}, "x\\": [{"none": 1}], "yy": 5, "zz": {"none": 2}}"#,
            r#"{"1": 0, "2": 0, "3": 0, "4": 0, "5": " \"a\": ", "6": {"a": " "}, "a": [1], "b": "[", "dd": ["dd", {"yy": 1}], "yy": {}}"#,
            r#"{"1": 0, "2": 0, "3": 0, "4": 0, "5": [], "6\"": {"none": 1}, "dd": "x\\", "yy": " {", "none": 2}"#,
            "{}",
            "[1]",
        ];
        for object in objects {
            let object = canonical(object).unwrap_or_default();
            for key in ["a", "b", "c", "d", "dd", "x", "x\\", "", "\"", "b\n", "yy", "k", "none"] {
                let expected = members(&object).find(|(name, _)| plain(name) == key).map(|(_, value)| value);
                assert_eq!(member(&object, &Key::of(key), true), expected, "{key:?} of {object}");
                assert_eq!(member(&object, &Key::of(key), false), expected, "{key:?} of {object}");
            }
        }
    }
}
