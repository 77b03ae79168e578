//! Restricts the catalog to the part that the sessions of one database see.

use std::sync::Arc;

use foldhash::HashMap;
use parking_lot::Mutex;
use quire_client::View;
use quire_error::sqlstate;
use quire_types::{Catalog, DatabaseId};

use crate::SqlError;

/// A node-wide cache of each database's catalog, together with the catalog of all databases that it was derived from.
#[derive(Default)]
pub(crate) struct DatabaseViews(Mutex<HashMap<DatabaseId, (Arc<Catalog>, Arc<Catalog>)>>);

impl DatabaseViews {
    /// Restricts a read view's catalog to one database. Fails with 3D000 if the database has been dropped.
    pub(crate) fn view(&self, id: DatabaseId, view: &View) -> Result<Arc<View>, SqlError> {
        if !view.catalog.databases.contains_key(&id) {
            self.0.lock().remove(&id);
            return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the database of this session does not exist")
                .with_detail("It seems to have just been dropped."));
        }
        let known = self.0.lock().get(&id).cloned();
        let catalog = match known {
            Some((all, own)) if Arc::ptr_eq(&all, &view.catalog) => own,
            known => self.make(id, &view.catalog, known.map(|(_, own)| own)),
        };
        Ok(Arc::new(view.with_catalog(catalog)))
    }

    fn make(&self, id: DatabaseId, all: &Arc<Catalog>, before: Option<Arc<Catalog>>) -> Arc<Catalog> {
        let mut own = all.of_database(id);
        // Cached plans stay good while these are the same objects.
        if let Some(before) = before {
            // Cached plans also hold the results of text search configurations.
            let is_same = own.types == before.types && own.own_text_objects().eq(before.own_text_objects());
            own.types = if is_same { before.types.clone() } else { own.types };
            own.functions = if own.functions == before.functions { before.functions.clone() } else { own.functions };
        }
        let (own, mut known) = (Arc::new(own), self.0.lock());
        if known.len() > 2 * all.databases.len() {
            known.retain(|id, _| all.databases.contains_key(id));
        }
        known.insert(id, (all.clone(), own.clone()));
        own
    }
}
