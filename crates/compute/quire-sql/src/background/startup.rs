//! Starts a node's engine together with its background tasks.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::task;
use quire_settings::options::EngineOptions;

use crate::SqlError;
use crate::background::metering::keep_metering;
use crate::background::refreshing::keep_fresh;
use crate::background::run_builder;
use crate::planner::engine::Engine;
use crate::session::engine::startup::create_engine;
use crate::transaction::slots::sweep_temporary_slots;

/// Starts the SQL engine of a compute node and its background tasks. Storage need not be reachable yet. The protocol layer starts the
/// scheduler of jobs, with [`run_jobs`](crate::run_jobs).
pub fn start_engine(options: EngineOptions) -> BoxFuture<'static, Result<Arc<Engine>, SqlError>> {
    async move {
        // A proxy is in no group, and refreshes no views.
        let refreshes_views = !options.node.group.is_empty();
        let usage_history = options.usage_history;
        let engine = create_engine(options).await?;
        engine.open_sessions.background.usage_history.get_or_init(|| usage_history);
        task::spawn("write usage", keep_metering(Arc::downgrade(&engine)));
        task::spawn("sweep temporary slots", sweep_temporary_slots(engine.client.clone(), engine.closing.clone()));
        run_builder::start(&engine);
        if refreshes_views {
            task::spawn("refresh views", keep_fresh(Arc::downgrade(&engine)));
        }
        Ok(engine)
    }
    .boxed()
}
