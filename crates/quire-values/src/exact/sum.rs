//! A running sum of numerics, which stays in 128 bits for as long as it can.

use super::{Exact, Short};

/// The sum is that of its two parts.
#[derive(Debug, Default)]
pub struct Sum {
    short: Short,
    /// The addends for which `short` had no room.
    long: Option<Box<Exact>>,
}

impl Sum {
    /// Adds the numeric with these bytes.
    #[inline]
    pub fn add(&mut self, bytes: &[u8]) {
        match Short::read(bytes).and_then(|value| self.short.add(value)) {
            Some(sum) => self.short = sum,
            None => self.add_long(&Exact::read(bytes)),
        }
    }

    /// Adds the square of the numeric with these bytes.
    pub fn add_square(&mut self, bytes: &[u8]) {
        match Short::read(bytes).and_then(|value| self.short.add(value.multiply(value)?)) {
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

    /// The sum, if all of it is in 128 bits.
    #[inline]
    pub fn short(&self) -> Option<Short> {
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
