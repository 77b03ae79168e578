//! A running sum of numerics, which stays in 128 bits for as long as it can.

use super::{Exact, ShortNumeric};

/// A running sum of numerics: a 128-bit part, plus an arbitrary-precision part for what overflows it.
#[derive(Debug, Default)]
pub struct Sum {
    short: ShortNumeric,
    /// The sum of the values that did not fit into the 128-bit part.
    long: Option<Box<Exact>>,
}

impl Sum {
    /// Adds a numeric, given in its stored form, to the sum.
    #[inline]
    pub fn add(&mut self, bytes: &[u8]) {
        match ShortNumeric::read(bytes).and_then(|value| self.short.checked_add(value)) {
            Some(sum) => self.short = sum,
            None => self.add_long(&Exact::read(bytes)),
        }
    }

    /// Adds the square of a numeric, given in its stored form, to the sum.
    pub fn add_square(&mut self, bytes: &[u8]) {
        match ShortNumeric::read(bytes).and_then(|value| self.short.checked_add(value.multiply(value)?)) {
            Some(sum) => self.short = sum,
            None => {
                let value = Exact::read(bytes);
                self.add_long(&value.multiply(&value));
            }
        }
    }

    fn add_long(&mut self, value: &Exact) {
        let long = self.long.get_or_insert_with(|| Box::new(Exact::ZERO));
        **long = long.add(value);
    }

    /// Returns the sum as a 128-bit numeric, or `None` if part of it has overflowed into arbitrary precision.
    #[inline]
    pub fn short(&self) -> Option<ShortNumeric> {
        self.long.is_none().then_some(self.short)
    }

    pub fn exact(&self) -> Exact {
        match &self.long {
            Some(long) => long.add(&self.short.into()),
            None => self.short.into(),
        }
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.long.as_ref().map_or(0, |long| size_of::<Exact>() + long.size())
    }
}
