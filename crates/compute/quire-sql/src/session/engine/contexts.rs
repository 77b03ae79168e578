//! Creates the `StatementContext` of a session, with a DataFusion planner that knows the system catalogs and their functions.

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;
use datafusion::prelude::SessionContext;
use parking_lot::RwLock;
use quire_functions::functions::register_time_functions;
use quire_settings::options::SessionOptions;
use quire_settings::settings::SharedSettings;

use crate::SqlError;
use crate::planner::catalog_provider::{Database, Databases};
use crate::planner::engine::Engine;
use crate::planner::query_run::AdmissionContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;

/// Creates the context of a client's session.
pub(crate) fn session_context(
    engine: Arc<Engine>,
    options: SessionOptions,
    settings: SharedSettings,
) -> Result<StatementContext, SqlError> {
    let database = engine.database(&options.database)?.id;
    let cell = ScopeCell::new(engine.source.clone(), engine.lake.clone()).of_session(settings.clone(), &options).in_database(database);
    let cell = Arc::new(cell.with_sequences(engine.sequences.clone()).among(engine.open_sessions.clone()));
    let planner = open_planner(&engine, &cell);
    Ok(StatementContext::new(engine, options, settings, cell, planner))
}

/// Creates the context for the statements of functions that another session calls.
pub(crate) fn nested_context(
    engine: Arc<Engine>,
    options: SessionOptions,
    settings: SharedSettings,
    caller: &ScopeCell,
) -> StatementContext {
    let cell =
        ScopeCell::new(engine.source.clone(), engine.lake.clone()).of_session(settings.clone(), &options).in_database(caller.database());
    let cell = Arc::new(cell.with_sequences(engine.sequences.clone()).among(engine.open_sessions.clone()).called_from(caller));
    let planner = open_planner(&engine, &cell);
    StatementContext::new(engine, options, settings, cell, planner)
}

/// Creates the DataFusion context of one session, which resolves names through `cell`.
fn open_planner(engine: &Engine, cell: &Arc<ScopeCell>) -> SessionContext {
    let database = Arc::new(Database { system: RwLock::default() });
    let memory = engine.memories.of(cell.database());
    let mut state = SessionStateBuilder::new_from_existing(engine.template.clone())
        .with_session_id(format!("{:016x}", quire_kit::random::u64()))
        .with_runtime_env(Arc::new(memory.runtime(&engine.runtime)))
        .with_catalog_list(Arc::new(Databases(database.clone())));
    let applicant = AdmissionContext { admission: engine.admission.clone(), cell: Arc::downgrade(cell) };
    state.config().get_or_insert_default().set_extension(Arc::new(applicant));
    state.config().get_or_insert_default().set_extension(memory);
    state
        .config()
        .get_or_insert_default()
        .set_extension(Arc::new(crate::planner::indexes::index_forms::forms_for_scans(Arc::downgrade(cell))));

    let context = SessionContext::new_with_state(state.build());
    engine.functions.register(&context);
    cell.set_state(context.state_weak_ref());
    crate::pg_catalog::register(&database, cell, &context, &engine.client);
    crate::pg_catalog::functions::transaction_functions::register(&context, cell, &engine.client);
    crate::pg_catalog::functions::xid_functions::register(&context, cell);

    register_time_functions(&context, &cell.moments, &cell.types);
    cell.random.register(&context);
    context
}
