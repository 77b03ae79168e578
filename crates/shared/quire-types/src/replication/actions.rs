//! Sets of the four ways to change a table's rows.

use std::ops::{BitOr, BitOrAssign};

/// A set of INSERT, UPDATE, DELETE and TRUNCATE. The bits are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Actions(u8);

impl Actions {
    pub const NONE: Actions = Actions(0);
    pub const INSERT: Actions = Actions(1);
    pub const UPDATE: Actions = Actions(2);
    pub const DELETE: Actions = Actions(4);
    pub const TRUNCATE: Actions = Actions(8);
    pub const ALL: Actions = Actions(15);

    /// Returns the set with these stored bits, or `None` if a bit is unknown.
    pub fn from_bits(bits: u32) -> Option<Actions> {
        u8::try_from(bits).ok().map(Actions).filter(|actions| Actions::ALL.contains(*actions))
    }

    pub fn bits(self) -> u32 {
        self.0.into()
    }

    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set has every action of `other`.
    #[inline]
    pub fn contains(self, other: Actions) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether the set has any action of `other`.
    #[inline]
    pub fn intersects(self, other: Actions) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Actions {
    type Output = Actions;

    #[inline]
    fn bitor(self, other: Actions) -> Actions {
        Actions(self.0 | other.0)
    }
}

impl BitOrAssign for Actions {
    #[inline]
    fn bitor_assign(&mut self, other: Actions) {
        self.0 |= other.0;
    }
}
