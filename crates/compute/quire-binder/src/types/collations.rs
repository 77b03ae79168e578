//! Which types have a collation.

use quire_types::{Catalog, Collation};

use crate::Type;

impl Type {
    /// Whether values of this type, or its array elements, have a collation.
    pub fn is_collatable(self, catalog: &Catalog) -> bool {
        matches!(self, Type::UNKNOWN | Type::PG_NODE_TREE) || self.element(catalog).unwrap_or(self).category(catalog) == b'S'
    }

    /// Returns the collation declared for a domain, or for the element domain of an array.
    pub fn domain_collation(self, catalog: &Catalog) -> Option<&Collation> {
        self.definition(catalog).or_else(|| self.element(catalog)?.definition(catalog))?.domain()?.collation.as_ref()
    }
}
