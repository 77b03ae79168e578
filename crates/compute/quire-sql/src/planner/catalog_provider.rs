//! Registers the system schemas in DataFusion's session state. The binder resolves the names of all other relations.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::execution::SessionState;
use futures::future::BoxFuture;
use parking_lot::RwLock;

use crate::base::builtin::DATABASE;
use crate::lower::query::sought_relations::Sought;

/// The relations of `pg_catalog` or `information_schema`.
pub(crate) trait SystemRelations: SchemaProvider {
    /// Opens a relation. With `sought`, the rows about other relations may be left out.
    fn open<'a>(&'a self, name: &'a str, sought: Option<&'a Sought>) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>>;

    /// Returns the rows of a relation that has no secrets and asks no other node. `sought` has the same meaning as in `open`.
    fn defined_rows(&self, name: &str, sought: Option<&Sought>) -> Result<Vec<RecordBatch>>;
}

/// Returns a session's `pg_catalog` or `information_schema`.
pub(crate) fn system_schema(state: &SessionState, name: &str) -> Option<Arc<dyn SystemRelations>> {
    let catalog = state.catalog_list().catalog(DATABASE)?;
    let schemas = catalog.downcast_ref::<Database>()?.system.read();
    schemas.get(name).cloned()
}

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
    pub(crate) system: RwLock<BTreeMap<String, Arc<dyn SystemRelations>>>,
}

impl CatalogProvider for Database {
    fn schema_names(&self) -> Vec<String> {
        self.system.read().keys().cloned().collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        self.system.read().get(name).cloned().map(|schema| schema as Arc<dyn SchemaProvider>)
    }
}
