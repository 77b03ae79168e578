//! Operations that modify `jsonb` values: `||`, `-`, `#-`, `jsonb_set` and the like.

use quire_error::{SqlError, sqlstate};
use quire_types::json::{Kind, items, kind, members, nesting, plain, quoted};

use super::parse::{DEPTH_MAX, stack_depth};
use super::write::{array, key_order, object};

type ChangeResult = Result<String, SqlError>;

fn refused(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}

/// Fails if inserting `value` at the depth `levels` would exceed the nesting limit of JSON.
fn within_depth(value: &str, levels: usize) -> Result<(), SqlError> {
    if levels + nesting(value) > DEPTH_MAX { Err(stack_depth()) } else { Ok(()) }
}

/// Concatenates two `jsonb` values, as `one || other` does.
pub fn concatenated(one: &str, other: &str) -> ChangeResult {
    let values = |value| if kind(value) == Kind::Array { items(value).collect() } else { vec![value] };
    match (kind(one), kind(other)) {
        (Kind::Object, Kind::Object) => Ok(merged(one, other)),
        (Kind::Array, Kind::Array) => Ok(array(values(one).into_iter().chain(values(other)))),
        _ => {
            within_depth(if kind(one) == Kind::Object { one } else { other }, 1)?;
            Ok(array(values(one).into_iter().chain(values(other))))
        }
    }
}

/// Merges the members of two `jsonb` objects. For a key that both have, the second object wins.
fn merged(one: &str, other: &str) -> String {
    let (mut left, mut right) = (members(one).peekable(), members(other).peekable());
    let next = std::iter::from_fn(|| match (left.peek(), right.peek()) {
        (Some((first, _)), Some((second, _))) => match key_order(first, second) {
            std::cmp::Ordering::Less => left.next(),
            std::cmp::Ordering::Equal => {
                left.next();
                right.next()
            }
            std::cmp::Ordering::Greater => right.next(),
        },
        (Some(_), None) => left.next(),
        _ => right.next(),
    });
    object(next)
}

/// Computes `value - keys`: removes these members from a `jsonb` object, or these strings from an array.
pub fn delete_keys<'k>(value: &str, keys: impl IntoIterator<Item = &'k str>) -> ChangeResult {
    let deleted: std::collections::HashSet<&str> = keys.into_iter().collect();
    match kind(value) {
        Kind::Object => Ok(object(members(value).filter(|(key, _)| !deleted.contains(plain(key).as_ref())))),
        Kind::Array => Ok(array(items(value).filter(|item| kind(item) != Kind::String || !deleted.contains(plain(item).as_ref())))),
        _ => Err(refused("cannot delete from scalar")),
    }
}

/// Computes `value - place`: removes an element from a `jsonb` array. A negative index counts from the end.
pub fn delete_at(value: &str, place: i32) -> ChangeResult {
    match kind(value) {
        Kind::Object => Err(refused("cannot delete from object using integer index")),
        Kind::Array => {
            let place = if place < 0 { items(value).count() as i64 + i64::from(place) } else { place.into() };
            let kept = items(value).enumerate().filter(|(at, _)| *at as i64 != place);
            Ok(array(kept.map(|(_, item)| item)))
        }
        _ => Err(refused("cannot delete from scalar")),
    }
}

/// Computes `value #- path`: removes the member or element at a path from a `jsonb` value.
pub fn delete_path(value: &str, path: &[Option<String>]) -> ChangeResult {
    if !matches!(kind(value), Kind::Object | Kind::Array) {
        return Err(refused("cannot delete path in scalar"));
    }
    if path.is_empty() { Ok(value.to_string()) } else { Setting { path, new: "", change: Change::Delete }.at(value, 0) }
}

/// The modification to make at the end of a path into a `jsonb` value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    Delete,
    /// Replaces the value at a `jsonb` path only if one exists.
    Replace,
    /// Replaces the value at a `jsonb` path, or adds it if only the path's last key or index is missing.
    Create,
    InsertBefore,
    InsertAfter,
    /// Assigns to a `jsonb` by subscript, `value[…] = new`, and creates all missing objects and arrays along the path.
    Assign,
}

impl Change {
    fn inserts(self) -> bool {
        matches!(self, Change::InsertBefore | Change::InsertAfter)
    }

    fn creates(self) -> bool {
        self.inserts() || matches!(self, Change::Create | Change::Assign)
    }
}

/// Returns a `jsonb` value with `new` replaced or inserted at a path, as `change` specifies.
pub fn set(value: &str, path: &[Option<String>], new: &str, change: Change) -> ChangeResult {
    let is_scalar = !matches!(kind(value), Kind::Object | Kind::Array);
    if is_scalar && change != Change::Assign {
        return Err(refused("cannot set path in scalar"));
    }
    if path.is_empty() {
        return Ok(value.to_string());
    }
    within_depth(new, path.len())?;
    Setting { path, new, change }.at(value, 0)
}

struct Setting<'a> {
    path: &'a [Option<String>],
    new: &'a str,
    change: Change,
}

impl Setting<'_> {
    fn at(&self, value: &str, level: usize) -> ChangeResult {
        quire_kit::cancel::checkpoint();
        let Some(step) = &self.path[level] else {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("path element at position {} is null", level + 1)));
        };
        match kind(value) {
            Kind::Object => self.in_object(value, step, level),
            Kind::Array => self.in_array(value, step, level),
            _ if self.change == Change::Assign => {
                let detail = "The path assumes key is a composite object, but it is a scalar value.";
                Err(refused("cannot replace existing key").with_detail(detail))
            }
            _ => Ok(value.to_string()),
        }
    }

    fn is_last(&self, level: usize) -> bool {
        level + 1 == self.path.len()
    }

    fn in_object(&self, value: &str, step: &str, level: usize) -> ChangeResult {
        let key = quoted(step);
        let mut held: Vec<(&str, &str)> = members(value).collect();
        let changed;
        match held.binary_search_by(|(name, _)| key_order(name, &key)) {
            Ok(_) if self.is_last(level) && self.change.inserts() => {
                return Err(refused("cannot replace existing key").with_hint("Try using the function jsonb_set to replace key value."));
            }
            Ok(at) if self.is_last(level) && self.change == Change::Delete => {
                held.remove(at);
            }
            Ok(at) if self.is_last(level) => held[at].1 = self.new,
            Ok(at) => {
                changed = self.at(held[at].1, level + 1)?;
                held[at].1 = &changed;
            }
            Err(at) if self.is_last(level) && self.change.creates() => held.insert(at, (&key, self.new)),
            Err(at) if self.change == Change::Assign => {
                changed = self.missing(level + 1)?;
                held.insert(at, (&key, &changed));
            }
            Err(_) => return Ok(value.to_string()),
        }
        Ok(object(held))
    }

    fn in_array(&self, value: &str, step: &str, level: usize) -> ChangeResult {
        let mut held: Vec<&str> = items(value).collect();
        let count = held.len() as i64;
        let Some(place) = array_index(step) else {
            let message = format!("path element at position {} is not an integer: \"{step}\"", level + 1);
            return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
        };
        let is_assigned = self.change == Change::Assign;
        let is_before = i64::from(place) < -count;
        if is_before && is_assigned {
            return Err(refused(format!("path element at position {} is out of range: {place}", level + 1)));
        }
        let place = if place < 0 { i64::from(place) + count } else { place.into() };
        let changed;
        match usize::try_from(place).ok().filter(|place| *place < held.len()) {
            Some(at) if !self.is_last(level) => {
                changed = self.at(held[at], level + 1)?;
                held[at] = &changed;
            }
            Some(at) => match self.change {
                Change::Delete => {
                    held.remove(at);
                }
                Change::InsertBefore => held.insert(at, self.new),
                Change::InsertAfter => held.insert(at + 1, self.new),
                Change::Replace | Change::Create | Change::Assign => held[at] = self.new,
            },
            None if self.is_last(level) && self.change.creates() => {
                if is_assigned {
                    pad(&mut held, place)?;
                }
                held.insert(if is_before { 0 } else { held.len() }, self.new);
            }
            None if is_assigned => {
                pad(&mut held, place)?;
                changed = self.missing(level + 1)?;
                held.push(&changed);
            }
            None => return Ok(value.to_string()),
        }
        Ok(array(held))
    }

    /// Builds the missing JSON containers around the new value, for the path from `level` on: arrays for integer path elements, and objects
    /// for others. A NULL element ends the path.
    fn missing(&self, level: usize) -> ChangeResult {
        let steps: Vec<&str> = self.path[level..].iter().map_while(Option::as_deref).collect();
        steps.into_iter().rev().try_fold(self.new.to_string(), |inner, step| match array_index(step) {
            Some(place) => {
                let mut held = vec![];
                pad(&mut held, place.into())?;
                held.push(&inner);
                Ok(array(held))
            }
            None => Ok(object([(quoted(step).as_str(), inner.as_str())])),
        })
    }
}

/// The maximum length to which a subscript assignment may pad a `jsonb` array.
const PADDING_MAX: i64 = 1 << 20;

/// Pads the elements of a JSON array with `null` up to the index `place`.
fn pad(held: &mut Vec<&str>, place: i64) -> Result<(), SqlError> {
    if place > PADDING_MAX {
        return Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("number of jsonb array elements exceeds the maximum allowed ({PADDING_MAX})"),
        ));
    }
    while (held.len() as i64) < place {
        held.push("null");
    }
    Ok(())
}

/// Parses an element of a JSON path as an array index. Like C's `strtol`, it skips leading white space.
pub fn array_index(step: &str) -> Option<i32> {
    step.trim_start_matches(crate::is_blank).parse().ok()
}

/// Removes the object members that are null, at any depth, as `jsonb_strip_nulls` does.
pub fn without_nulls(value: &str) -> String {
    quire_kit::cancel::checkpoint();
    match kind(value) {
        Kind::Array => {
            let kept: Vec<String> = items(value).map(without_nulls).collect();
            array(kept.iter().map(String::as_str))
        }
        Kind::Object => {
            let kept: Vec<_> = members(value).filter(|(_, value)| kind(value) != Kind::Null).map(|(k, v)| (k, without_nulls(v))).collect();
            object(kept.iter().map(|(key, value)| (*key, value.as_str())))
        }
        _ => value.to_string(),
    }
}
