//! The engine's part in warm starts: quire-table's `warm_start` loads the group's pages, and this module plans the group's queries.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_kit::threads;
use quire_node::open_sessions::{self, State};
use quire_node::planned_queries::{self, PlannedText, PlanningSession};
use quire_syntax::parse;
use quire_syntax::source_text::SourceText;
use quire_table::warm_start::{self, IsBusy};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::background::sessions::background_options;
use crate::planner::engine::Engine;
use crate::session::connection::Session;

/// Loads the hot pages of this node's group and plans its queries, for at most `time_max`. Then lists the node's own hot pages until the
/// future is dropped.
pub fn keep_warm(engine: &Arc<Engine>, time_max: Duration) -> BoxFuture<'static, ()> {
    let sessions = engine.open_sessions.clone();
    let is_busy: IsBusy = Box::new(move || {
        let all = sessions.all();
        all.iter().any(|session| !session.is_background && !session.is_replication && matches!(session.doing().state, State::Active))
    });
    let (source, peers, planning) = (engine.source.clone(), engine.peers.clone(), plan_queries_of_group(engine.clone()).boxed());
    let work = async move {
        warm_start::warm_up(source.clone(), peers.clone(), time_max, is_busy, planning).boxed().await;
        warm_start::keep_listing(&source, &peers).boxed().await;
    };
    threads::spawn_on_workers("keep the node warm", work).boxed()
}

/// Leaves the list of this node's hot pages with the leader, for the group's next node.
pub fn leave_hot_pages(engine: &Engine) -> BoxFuture<'_, ()> {
    warm_start::leave_list(&engine.source, &engine.peers).map(drop).boxed()
}

/// Caches plans for the queries that another node of the group has cached plans for. The list is only a hint: a query's table may be gone,
/// or its role may have lost a privilege.
async fn plan_queries_of_group(engine: Arc<Engine>) {
    let mut queries = planned_queries::of_group(&engine.peers).boxed().await;
    queries.sort_by(|one, other| one.session.cmp(&other.session));
    for queries in queries.chunk_by(|one, next| one.session == next.session) {
        if let Err(error) = plan_in_session(&engine, &queries[0].session, queries).boxed().await {
            tracing::debug!(%error, "the warm-up has no session for some queries");
        }
    }
}

async fn plan_in_session(engine: &Arc<Engine>, like: &PlanningSession, queries: &[PlannedText]) -> Result<(), SqlError> {
    let mut options = background_options(engine, &like.database, &like.user, "warm-up");
    if !options.login.as_ref().is_some_and(|login| login.is_known()) {
        return Ok(());
    }
    options.parameters.extend(like.settings.iter().cloned());
    let mut session = Box::new(Box::pin(Session::open(engine.clone(), options)).await?);
    for query in queries {
        if let Err(error) = plan(&mut session, query).boxed().await {
            tracing::debug!(code = error.code, "the warm-up has not planned a query");
        }
    }
    session.close();
    Ok(())
}

/// Plans the queries in a text with the privileges of the session's role. Nothing is executed, and no table is locked.
async fn plan(session: &mut Session, query: &PlannedText) -> Result<(), SqlError> {
    let text = SourceText::from(Arc::<str>::from(query.text.as_str()));
    session.statement.cell.moments.begin_statement();
    session.listed.runs(&text, open_sessions::now(), false);
    session.apply_settings();
    for parsed in parse::split(&text)? {
        let Some(statement @ Statement::Query(_)) = parsed.command.sql() else { continue };
        let view = session.snapshot().await?;
        let mut transaction = session.new_transaction(view);
        let context = &mut session.statement;
        context.cell.set(transaction.scope());
        let bound = context.bind(statement)?;
        context.authorize_bound(&bound.findings, &mut transaction)?;
        Box::pin(context.plan_ahead(bound.into_query()?, query.is_generic)).await?;
    }
    Ok(())
}
