//! The catalog of an earlier LSN, combined with the current privileges.

use std::sync::Arc;

use crate::{Catalog, TableDef, ViewDef};

impl Catalog {
    /// Returns this historical catalog with the privileges and policies of the current catalog `now`, for time travel queries. Objects
    /// dropped since have no grants and belong to the bootstrap superuser.
    pub fn with_rights_of(&self, now: &Catalog) -> Catalog {
        let mut earlier = self.clone();
        earlier.access = now.access.clone();
        earlier.follow_server_locations(now);
        for (id, table) in self.tables.iter() {
            if let Some(now) = now.tables.get(id).filter(|now| now.row_security != table.row_security) {
                earlier.tables.insert(*id, Arc::new(TableDef { row_security: now.row_security.clone(), ..table.as_ref().clone() }));
            }
        }
        for (id, view) in self.views.iter() {
            if let Some(now) = now.views.get(id).filter(|now| now.options != view.options) {
                earlier.views.insert(*id, Arc::new(ViewDef { options: now.options, ..view.as_ref().clone() }));
            }
        }
        earlier
    }
}
