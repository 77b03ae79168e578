//! Recognizes columns of lists and of versions, whose values each parse as a number.

use std::collections::BTreeMap;

use super::numbers::are_digits;

/// The most versions with one digit after the point that are remembered. A column with more has measurements.
const VERSIONS_MAX: usize = 1000;

/// The evidence that a column has lists such as `120,121,122`, or versions such as `3.1` and `3.10`. The strings are examples for messages.
#[derive(Default)]
pub(super) struct NumberCodes {
    /// Whether some value is written as neither a list nor a version is.
    has_amount: bool,
    /// The number of values that are ascending numbers of three digits with commas between them.
    lists: u64,
    /// The first list of more than two numbers.
    long_list: Option<String>,
    /// For each number with tenths, whether it was first written with a trailing zero.
    versions: BTreeMap<(u32, u8), bool>,
    has_single_decimal: bool,
    with_trailing_zero: Option<String>,
    /// The first version that equals a differently written one.
    equal_version: Option<String>,
}

impl NumberCodes {
    /// Records a text that parses as a number.
    pub(super) fn observe(&mut self, text: &str, example: &impl Fn() -> String) {
        if self.has_amount {
            return;
        }
        if let Some((major, minor)) = text.split_once('.') {
            self.observe_version(major, minor, example);
        } else if text.contains(',') {
            let items: Vec<&str> = text.split(',').collect();
            self.has_amount = !items.iter().all(|item| item.len() == 3 && are_digits(item)) || !items.is_sorted_by(|a, b| a < b);
            self.lists += 1;
            if items.len() > 2 {
                self.long_list.get_or_insert_with(example);
            }
        }
    }

    fn observe_version(&mut self, major: &str, minor: &str, example: &impl Fn() -> String) {
        match (major.parse::<u32>(), minor.as_bytes()) {
            // Amounts are often written both as 1.5 and as 1.50.
            (Ok(_), [b'5', b'0'] | [b'1'..=b'9', b'1'..=b'9']) => {}
            (Ok(major), [_] | [b'1'..=b'9', b'0']) if self.versions.len() < VERSIONS_MAX => {
                let has_zero = minor.len() == 2;
                self.has_single_decimal |= !has_zero;
                if has_zero {
                    self.with_trailing_zero.get_or_insert_with(example);
                }
                if *self.versions.entry((major, minor.as_bytes()[0])).or_insert(has_zero) != has_zero {
                    self.equal_version.get_or_insert_with(example);
                }
            }
            _ => self.has_amount = true,
        }
    }

    /// Returns the reason why the column is text, if it has lists or versions.
    pub(super) fn reason_for_text(&self) -> Option<String> {
        let reason = match (&self.long_list, &self.equal_version) {
            _ if self.has_amount => return None,
            (Some(list), _) if self.lists > 1 => format!("{list} looks like a list"),
            (_, Some(version)) => format!("{version} looks like a version, and as a number would equal another"),
            _ => return None,
        };
        Some(reason + "; --type COLUMN=numeric converts it")
    }

    /// Returns a value such as `3.10` beside `3.9`, whose last zero matters if it is a version.
    pub(super) fn possible_version(&self) -> Option<&String> {
        if self.has_single_decimal && !self.has_amount { self.with_trailing_zero.as_ref() } else { None }
    }
}
