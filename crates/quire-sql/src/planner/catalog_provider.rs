//! Registers the system schemas in DataFusion's session state. The binder resolves the names of all other relations.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider};
use datafusion::common::Result;

use parking_lot::RwLock;

use crate::base::builtin::DATABASE;

/// DataFusion's catalog list, whose only entry is the session's database.
#[derive(Debug)]
pub(crate) struct Databases(pub(crate) Arc<Database>);

impl CatalogProviderList for Databases {
    fn register_catalog(&self, _: String, _: Arc<dyn CatalogProvider>) -> Option<Arc<dyn CatalogProvider>> {
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        vec![DATABASE.to_string()]
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        (name == DATABASE).then(|| self.0.clone() as _)
    }
}

/// A DataFusion catalog that contains only the schemas `pg_catalog` and `information_schema`.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) system: RwLock<BTreeMap<String, Arc<dyn SchemaProvider>>>,
}

impl CatalogProvider for Database {
    fn schema_names(&self) -> Vec<String> {
        self.system.read().keys().cloned().collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        self.system.read().get(name).cloned()
    }

    fn register_schema(&self, name: &str, schema: Arc<dyn SchemaProvider>) -> Result<Option<Arc<dyn SchemaProvider>>> {
        Ok(self.system.write().insert(name.to_string(), schema))
    }
}
