//! Computes an object's offset in PostgreSQL's binary `jsonb` format, which `.keyvalue()` uses as the object's id.

use quire_values::json::{Kind, items, kind, members, plain};

/// Returns the offset that the container `part` has in the binary form of `root`; `None` unless `part` is a container within the text of
/// `root`.
pub(super) fn place(root: &str, part: &str) -> Option<usize> {
    let mut search = Search { wanted: part.as_ptr() as usize, found: None };
    search.after(root, 0);
    search.found
}

struct Search {
    wanted: usize,
    found: Option<usize>,
}

impl Search {
    /// Returns the offset at which a value ends in binary `jsonb` if it begins at `at`. Numbers and containers are first aligned to four
    /// bytes.
    fn after(&mut self, value: &str, at: usize) -> usize {
        let aligned = at.next_multiple_of(4);
        match kind(value) {
            Kind::Null | Kind::Bool => at,
            Kind::String => at + plain(value).len(),
            Kind::Number => aligned + number_bytes(value),
            Kind::Array | Kind::Object => {
                if value.as_ptr() as usize == self.wanted {
                    self.found = Some(aligned);
                }
                // A header, and four bytes for each key and value; then the keys, and the values.
                let keys = members(value).fold((0, 0), |(count, bytes), (key, _)| (count + 1, bytes + plain(key).len()));
                let begins = aligned + 4 + 4 * (2 * keys.0 + items(value).count()) + keys.1;
                let values = items(value).chain(members(value).map(|(_, value)| value));
                values.fold(begins, |at, value| self.after(value, at))
            }
        }
    }
}

/// Returns the size of a number in binary `jsonb`: two bytes for each four digits, and a header that is longer for long numbers.
fn number_bytes(number: &str) -> usize {
    let (whole, fraction) = number.trim_start_matches('-').split_once('.').unwrap_or((number.trim_start_matches('-'), ""));
    let padded = "0".repeat((4 - whole.len() % 4) % 4) + whole + fraction;
    let groups: Vec<bool> = padded.as_bytes().chunks(4).map(|group| group.iter().any(|digit| *digit != b'0')).collect();
    let first = groups.iter().position(|counts| *counts);
    let last = groups.iter().rposition(|counts| *counts);
    let digits = first.zip(last).map_or(0, |(first, last)| last - first + 1);
    let weight = whole.len().div_ceil(4) as i64 - 1 - first.unwrap_or_default() as i64;
    let is_short = fraction.len() <= 63 && (-64..=63).contains(&weight);
    if is_short { 6 + 2 * digits } else { 8 + 2 * digits }
}
