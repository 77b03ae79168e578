//! The polymorphic pseudo-types, such as `anyelement`, and their families.

use crate::Type;

/// How a polymorphic type relates to its family's element type: the element itself, an array of it, a range over it, and so on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Element,
    NonArray,
    Enum,
    Array,
    Range,
    Multirange,
}

/// The index of the `anyelement` family of polymorphic types, whose arguments must agree exactly.
pub(crate) const SIMPLE: usize = 0;

/// The index of the `anycompatible` family of polymorphic types, whose arguments are coerced to a common type.
pub(crate) const COMPATIBLE: usize = 1;

impl Type {
    pub fn is_polymorphic(self) -> bool {
        self.family_and_shape().is_some()
    }

    pub(crate) fn family_and_shape(self) -> Option<(usize, Shape)> {
        Some(match self {
            Type::ANYELEMENT => (SIMPLE, Shape::Element),
            Type::ANYNONARRAY => (SIMPLE, Shape::NonArray),
            Type::ANYENUM => (SIMPLE, Shape::Enum),
            Type::ANYARRAY => (SIMPLE, Shape::Array),
            Type::ANYRANGE => (SIMPLE, Shape::Range),
            Type::ANYMULTIRANGE => (SIMPLE, Shape::Multirange),
            Type::ANYCOMPATIBLE => (COMPATIBLE, Shape::Element),
            Type::ANYCOMPATIBLENONARRAY => (COMPATIBLE, Shape::NonArray),
            Type::ANYCOMPATIBLEARRAY => (COMPATIBLE, Shape::Array),
            Type::ANYCOMPATIBLERANGE => (COMPATIBLE, Shape::Range),
            Type::ANYCOMPATIBLEMULTIRANGE => (COMPATIBLE, Shape::Multirange),
            _ => return None,
        })
    }
}
