//! The catalog of an earlier point, with the rights of now.

use std::sync::Arc;

use crate::Catalog;

impl Catalog {
    /// Definitions as they were, for who reads an earlier point: what he may read of it is decided by the rights and policies of now. What is gone
    /// by now has lost its rights, and is the first role's.
    pub fn with_rights_of(&self, now: &Catalog) -> Catalog {
        let mut earlier = self.clone();
        earlier.access = now.access.clone();
        for (id, table) in &mut earlier.tables {
            if let Some(now) = now.tables.get(id).filter(|now| now.row_security != table.row_security) {
                Arc::make_mut(table).row_security = now.row_security.clone();
            }
        }
        for (id, view) in &mut earlier.views {
            if let Some(now) = now.views.get(id).filter(|now| now.options != view.options) {
                Arc::make_mut(view).options = now.options;
            }
        }
        earlier
    }
}
