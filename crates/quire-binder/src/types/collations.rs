//! Which types have a collation.

use quire_types::{Catalog, Collation};

use crate::Type;

impl Type {
    /// Whether values, or the elements of arrays, have a collation.
    pub fn is_collatable(self, catalog: &Catalog) -> bool {
        matches!(self, Type::UNKNOWN | Type::PG_NODE_TREE) || self.element(catalog).unwrap_or(self).category(catalog) == b'S'
    }

    /// The collation of a domain, or of an array of a domain.
    pub fn domain_collation(self, catalog: &Catalog) -> Option<&Collation> {
        self.definition(catalog).or_else(|| self.element(catalog)?.definition(catalog))?.domain()?.collation.as_ref()
    }
}
