//! Finds members and elements of JSON values for the rows of one batch.
//!
//! A value is text, so a lookup reads it up to the part that it finds. Rows that have the same long value (a constant, a subquery's
//! result, one side of a join) share its bytes. Once their lookups have read it many times over, it gets an index of its parts.

use std::borrow::Cow;
use std::collections::HashMap;

use quire_error::SqlError;
use quire_values::json::{self, Key, Kind, items, kind, members};

use crate::functions::base::column_builders::Row;
use crate::functions::base::result_limits::CallMemory;

/// The length from which a value may get an index. Searching a shorter one takes about as long as finding its index.
const LONG_BYTES: usize = 4 << 10;
/// How many times lookups read a value's length before it gets an index. Building one takes about as long as that many searches.
const READS_MAX: usize = 16;

/// An element of an array, with an empty key, or a member of an object.
struct Part<'a> {
    key: Cow<'a, str>,
    value: &'a str,
}

/// What lookups know of one long value.
#[derive(Default)]
struct LongValue<'a> {
    read_bytes: usize,
    /// An array's elements, or an object's members in the order of `jsonb`.
    index: Option<Vec<Part<'a>>>,
}

/// The lookups of one function call. Their values have no leading white space.
pub(super) struct Lookups<'a> {
    /// Whether the values are `jsonb`, whose keys are sorted and unique.
    is_ordered: bool,
    room: &'a CallMemory<'a>,
    /// Usually all rows have the same key.
    last_key: Option<Key>,
    /// By the address of their text. No two values begin at the same byte.
    long_values: HashMap<*const u8, LongValue<'a>>,
}

impl<'a> Lookups<'a> {
    pub(super) fn in_jsonb(room: &'a CallMemory<'a>) -> Lookups<'a> {
        Lookups { is_ordered: true, room, last_key: None, long_values: HashMap::new() }
    }

    pub(super) fn in_json(room: &'a CallMemory<'a>) -> Lookups<'a> {
        Lookups { is_ordered: false, ..Lookups::in_jsonb(room) }
    }

    /// Returns the value of a key in an object. In `json`, the last duplicate wins.
    pub(super) fn member(&mut self, object: &'a str, key: &str) -> Row<&'a str> {
        if kind(object) != Kind::Object {
            return Ok(None);
        }
        if let Some(parts) = self.index(object)? {
            let end = parts.partition_point(|part| rank(&part.key) <= rank(key));
            return Ok(parts[..end].last().filter(|part| part.key == key).map(|part| part.value));
        }
        let found = json::member(object, Key::again(&mut self.last_key, key), self.is_ordered);
        self.note_read(object, if self.is_ordered { found } else { None });
        Ok(found)
    }

    /// Returns the element of an array at an index. A negative index counts from the end.
    pub(super) fn element(&mut self, array: &'a str, place: i32) -> Row<&'a str> {
        if kind(array) != Kind::Array {
            return Ok(None);
        }
        if let Some(parts) = self.index(array)? {
            let start = if place < 0 { parts.len() } else { 0 };
            return Ok(start.checked_add_signed(place as isize).and_then(|at| parts.get(at)).map(|part| part.value));
        }
        let found = json::nth(array, place.into());
        self.note_read(array, if place < 0 { None } else { found });
        Ok(found)
    }

    /// Counts the elements of an array.
    pub(super) fn element_count(&mut self, array: &'a str) -> Result<usize, SqlError> {
        if let Some(parts) = self.index(array)? {
            return Ok(parts.len());
        }
        self.note_read(array, None);
        Ok(items(array).count())
    }

    /// Returns the part of a value at a path.
    pub(super) fn at_path(&mut self, mut value: &'a str, path: &[Option<String>]) -> Row<&'a str> {
        for step in path {
            let Some(step) = step else { return Ok(None) };
            let part = match json::array_index(step) {
                Some(place) if kind(value) == Kind::Array => self.element(value, place)?,
                _ => self.member(value, step)?,
            };
            let Some(part) = part else { return Ok(None) };
            value = part;
        }
        Ok(Some(value))
    }

    /// Computes `value @> part` of `jsonb`.
    pub(super) fn contains(&mut self, value: &'a str, part: &str) -> Result<bool, SqlError> {
        // One pass over both is faster for a short value, and for a part with many members.
        if kind(value) != Kind::Object || kind(part) != Kind::Object || part.len() >= LONG_BYTES || value.len() < LONG_BYTES {
            return Ok(json::contains(value, part));
        }
        for (key, wanted) in members(part) {
            let Some(found) = self.member(value, &json::plain(key))? else { return Ok(false) };
            // Below the top level, an array does not contain a scalar.
            if kind(found) != kind(wanted) || !json::contains(found, wanted) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Notes that a lookup has read a value up to the end of its part `last`, or all of it.
    fn note_read(&mut self, value: &str, last: Option<&str>) {
        if value.len() >= LONG_BYTES {
            let bytes = last.map_or(value.len(), |last| last.as_ptr() as usize + last.len() - value.as_ptr() as usize);
            self.long_values.entry(value.as_ptr()).or_default().read_bytes += bytes;
        }
    }

    /// Returns the index of an array or an object, if lookups have read enough of it to pay for one.
    fn index(&mut self, value: &'a str) -> Result<Option<&[Part<'a>]>, SqlError> {
        if value.len() < LONG_BYTES {
            return Ok(None);
        }
        let Some(known) = self.long_values.get_mut(&value.as_ptr()) else { return Ok(None) };
        if known.index.is_none() && known.read_bytes >= READS_MAX * value.len() {
            let parts = sorted_parts(value);
            self.room.take(size_of_val(parts.as_slice()))?;
            known.index = Some(parts);
        }
        Ok(known.index.as_deref())
    }
}

/// Lists the parts of an array or an object. The sort is stable, and takes one pass over the members of a `jsonb`.
fn sorted_parts(value: &str) -> Vec<Part<'_>> {
    let elements = items(value).map(|value| Part { key: Cow::Borrowed(""), value });
    let mut parts: Vec<Part<'_>> = elements.chain(members(value).map(|(key, value)| Part { key: json::plain(key), value })).collect();
    parts.sort_by(|one, other| rank(&one.key).cmp(&rank(&other.key)));
    parts
}

/// Returns what `jsonb` sorts a key by.
fn rank(key: &str) -> (usize, &str) {
    (key.len(), key)
}

#[cfg(test)]
mod tests {
    use quire_values::json::{self, Key};

    use super::{CallMemory, Lookups};

    #[test]
    fn an_index_finds_what_a_search_finds() {
        let members: Vec<String> = (0..900).map(|n| format!(r#""k\n{}" : [{n}, {{"k": 1}}]"#, n * 7 % 600)).collect();
        let text = format!("{{{}}}", members.join(","));
        let sorted = json::canonical(&text).unwrap_or_default();
        let room = CallMemory::uncounted();
        for (object, mut lookups) in [(text.as_str(), Lookups::in_json(&room)), (sorted.as_str(), Lookups::in_jsonb(&room))] {
            for key in (0..610).map(|n| format!("k\n{n}")).chain(["k".to_string(), String::new()]) {
                assert_eq!(lookups.member(object, &key).expect("there is room"), json::member(object, &Key::of(&key), false), "{key:?}");
            }
            assert!(lookups.index(object).expect("there is room").is_some());
        }
    }

    #[test]
    fn lookups_near_the_start_build_no_index() {
        let array = format!("{:?}", (0..5000).collect::<Vec<i32>>());
        let room = CallMemory::uncounted();
        let mut lookups = Lookups::in_jsonb(&room);
        for _ in 0..1000 {
            assert_eq!(lookups.element(&array, 1).expect("there is room"), Some("1"));
        }
        assert!(lookups.index(&array).expect("there is room").is_none());
        for place in (-5002..5002).step_by(41).chain([-5001, -5000, -1, 0, 4999, 5000]) {
            assert_eq!(lookups.element(&array, place).expect("there is room"), json::nth(&array, place.into()), "{place}");
        }
        assert!(lookups.index(&array).expect("there is room").is_some());
    }
}
