//! The element type of an array, small enough to be copied.

use std::collections::HashSet;
use std::sync::{LazyLock, PoisonError, RwLock};

use crate::SqlType;

/// Types of elements that there were so far. They stay: a schema has few, and who makes up lengths gets a few bytes for each.
static KNOWN: LazyLock<RwLock<HashSet<&'static SqlType>>> = LazyLock::new(RwLock::default);

/// The type of an array's elements, which are no arrays themselves, or that of a range's bounds. As small as a pointer, so that a type is copied like a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Element(&'static SqlType);

impl Element {
    /// The type itself.
    pub fn ty(self) -> SqlType {
        *self.0
    }

    /// The elements of an array of this type; those of an array are what it has.
    pub(crate) fn of(ty: SqlType) -> Element {
        if let SqlType::Array(element) = ty { element } else { Element::kept(ty) }
    }

    /// The type of a range's bounds, which may be an array.
    pub(crate) fn kept(ty: SqlType) -> Element {
        if let Some(known) = KNOWN.read().unwrap_or_else(PoisonError::into_inner).get(&ty) {
            return Element(known);
        }
        let mut known = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = known.get(&ty) {
            return Element(known);
        }
        let kept: &'static SqlType = Box::leak(Box::new(ty));
        known.insert(kept);
        Element(kept)
    }
}

impl serde::Serialize for Element {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> serde::Deserialize<'de> for Element {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Element, D::Error> {
        SqlType::deserialize(deserializer).map(Element::kept)
    }
}
