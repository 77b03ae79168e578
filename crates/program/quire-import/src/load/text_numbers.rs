//! Tells the codes in a sheet's text cells from the quantities that many programs also store as text.

use super::numbers::are_digits;
use super::value::{Cell, is_missing};

/// What a column's cells in sheets show. It matters only if all its values parse as numbers.
#[derive(Default)]
pub(super) struct TextNumbers {
    /// The first text cell, for messages.
    pub(super) first: Option<String>,
    /// The first text cell such as `4000.10`, whose last zero a number would not have.
    with_last_zero: Option<String>,
    first_scale: Option<usize>,
    scales_differ: bool,
    /// Whether some value is stored as a number, or has a sign, a comma or an exponent.
    has_quantity: bool,
}

impl TextNumbers {
    pub(super) fn observe(&mut self, cell: &Cell, example: &impl Fn() -> String) {
        let text = cell.text().trim();
        if is_missing(text) {
            return;
        }
        if matches!(cell, Cell::Json(_)) {
            self.has_quantity = true;
            return;
        }
        self.first.get_or_insert_with(example);
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        self.has_quantity |= !are_digits(whole) || !are_digits(fraction);
        self.scales_differ |= *self.first_scale.get_or_insert(fraction.len()) != fraction.len();
        // Python writes a whole float as `12.0`.
        if fraction.len() > 1 && fraction.ends_with('0') {
            self.with_last_zero.get_or_insert_with(example);
        }
    }

    /// Returns the reason to load the column as text: its last zeros do not pad all values to one length, so they mean something.
    pub(super) fn code(&self) -> Option<String> {
        let example = self.with_last_zero.as_ref()?;
        (self.scales_differ && !self.has_quantity).then(|| format!("{example} is stored as text, and its last zero could matter"))
    }
}
