//! The element type of an array, small enough to be copied.

use std::collections::HashSet;
use std::sync::{LazyLock, PoisonError, RwLock};

use crate::SqlType;

/// Interned element types. Entries are never freed: a schema has few element types, and each distinct length costs only a few bytes.
static KNOWN: LazyLock<RwLock<HashSet<&'static SqlType>>> = LazyLock::new(RwLock::default);

/// The interned type of an array's elements (never an array itself) or of a range's bounds. Pointer-sized, so that `SqlType` stays cheap to
/// copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Element(&'static SqlType);

impl Element {
    /// Returns the element's SQL type.
    pub fn ty(self) -> SqlType {
        *self.0
    }

    /// Returns the element type for an array of `ty`. If `ty` is already an array, returns its element type.
    pub(crate) fn of(ty: SqlType) -> Element {
        if let SqlType::Array(element) = ty { element } else { Element::kept(ty) }
    }

    /// Interns `ty` unchanged, even if it is an array, as needed for a range's bounds.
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
