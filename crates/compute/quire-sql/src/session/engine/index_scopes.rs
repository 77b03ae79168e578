//! Lets the expressions of an index call user-defined functions as the table's owner.

use std::sync::{Arc, Weak};

use arrow::array::ArrayRef;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_client::StorageClient;
use quire_settings::definer::Definer;
use quire_settings::settings::Settings;
use quire_types::Catalog;

use crate::names::user_function::{FunctionCall, ReadOnlyRunner};
use crate::planner::indexes::index_forms::{IndexScopes, OpenIndexScope};
use crate::session::engine::contexts::session_context;
use crate::transaction::scope::{Scope, ScopeCell};
use crate::{Engine, Login, Session, SessionOptions, SqlError};

/// Makes a new engine the one that opens the scopes of index expressions for its planner.
pub(super) fn register_index_scopes(engine: &Arc<Engine>) {
    let scopes = engine.template.config().get_extension::<IndexScopes>().expect("the template has the extension");
    scopes.0.get_or_init(|| Box::new(Arc::downgrade(engine)));
}

impl OpenIndexScope for Weak<Engine> {
    fn open_index_scope(&self, catalog: Arc<Catalog>, definer: &Definer) -> Result<ScopeCell, SqlError> {
        index_scope(&self.upgrade().ok_or_else(SqlError::cancelled)?, catalog, definer)
    }
}

/// Opens an internal, security-restricted session of a definer.
pub(crate) fn owner_session(engine: &Arc<Engine>, catalog: Arc<Catalog>, definer: &Definer) -> Result<Session, SqlError> {
    let gone = || SqlError::internal("a table has no owner or no database");
    let user = definer.role().id.and_then(|id| catalog.access.roles.get(&id)).ok_or_else(gone)?.name.clone();
    let database = catalog.databases.get(&catalog.database).ok_or_else(gone)?;
    let options = SessionOptions {
        login: Some(Login::new(&user, &catalog.access)),
        user,
        database: database.name.clone(),
        ..SessionOptions::default()
    };
    let (settings, _) = Settings::at_login(&options, Some(database), &catalog)?.of_session(&options, database).restricted(definer);
    let session = Session::of(session_context(engine.clone(), options, Arc::new(Mutex::new(settings)))?);
    session.statement.cell.set(Scope { catalog, ..session.statement.cell.get() });
    Ok(session)
}

/// Creates the scope for evaluating index expressions. User-defined functions run read-only as the table's owner, with the given settings,
/// on the node's newest read view.
fn index_scope(engine: &Arc<Engine>, catalog: Arc<Catalog>, definer: &Definer) -> Result<ScopeCell, SqlError> {
    let owner = owner_session(engine, catalog.clone(), definer)?.statement.cell.clone();
    let (cell, client) = (ScopeCell::new(engine.source.clone(), engine.lake.clone()).in_database(catalog.database), engine.client.clone());
    cell.set(owner.get());
    cell.calls.set_read_only_runner(Arc::new(OwnerCalls { owner, client, catalog }));
    Ok(cell)
}

/// Runs the user-defined functions of an index in a session of the table's owner, on the node's newest read view.
struct OwnerCalls {
    owner: Arc<ScopeCell>,
    client: StorageClient,
    catalog: Arc<Catalog>,
}

impl ReadOnlyRunner for OwnerCalls {
    fn call(self: Arc<Self>, call: FunctionCall) -> BoxFuture<'static, Result<ArrayRef, SqlError>> {
        if let Some(view) = self.client.known_view() {
            let view = Arc::new(view.with_catalog(self.catalog.clone()));
            self.owner.set(Scope { view, ..self.owner.get() });
        }
        std::future::ready(self.owner.calls.run(call)).boxed()
    }
}
