//! One automatic refresh of a materialized view.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use quire_client::View;
use quire_node::open_sessions;
use quire_settings::definer::{Definer, Definition};
use quire_types::{DatabaseId, Isolation, LockMode, RightsTarget, RowSet, TableDef, TableId};
use quire_views::{Sources, Way};

use crate::SqlError;
use crate::background::sessions::{background_session, begin_maintenance, end_statement, rest};
use crate::base::errors::client_error;
use crate::ddl::materialized_views::{REFRESH, allow_owner, bind_as_owner, resume_after_query};
use crate::dml::view_changes::changed_rows::{Basis, RowsMark, purged_rows};
use crate::dml::view_changes::kept::Kept;
use crate::dml::view_changes::prepared::{PreparedView, ViewQuery};
use crate::dml::view_changes::writing::bring_up_to_date;
use crate::dml::write_context::WriteContext;
use crate::names::materialized_views::query_of;
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::transaction::state::Transaction;

/// The `application_name` of the sessions that refresh views.
const APPLICATION: &str = "quire refresh_every";

/// What a node remembers of its last refresh of a view.
pub(super) struct Refreshed {
    /// The snapshot at which the view equals its query.
    pub(super) view: Arc<View>,
    bound: Arc<ViewQuery>,
    /// What decides the query's result, or why the result may change by itself.
    sources: Result<Sources, &'static str>,
    /// For each table of the sources, the purged rows that the node knew at the refresh. They are not among the later changes.
    purged: BTreeMap<TableId, RowSet>,
    /// The mark of the view's own table after the refresh.
    mark: RowsMark,
    kept: Kept,
}

impl Refreshed {
    /// Whether the query's tables have the same rows in another snapshot.
    fn has_same_input(&self, view: &View) -> bool {
        self.sources.as_ref().is_ok_and(|sources| sources.tables.iter().all(|id| RowsMark::of(&self.view, *id) == RowsMark::of(view, *id)))
    }

    /// Returns the reason why a query that is bound at `view` cannot build on this refresh, if there is one.
    fn obstacle(&self, view: &View, table: TableId, prepared: &PreparedView) -> Option<&'static str> {
        let sources = match &prepared.sources {
            Ok(sources) => sources,
            Err(reason) => return Some(*reason),
        };
        let (old, new) = (&self.view.catalog, &view.catalog);
        // The bound query shows neither the functions that a function calls, nor partitions.
        let is_same_table = |id: &TableId| old.tables.get(id).map(Arc::as_ptr) == new.tables.get(id).map(Arc::as_ptr);
        let has_same_code = Arc::ptr_eq(&old.functions, &new.functions) && Arc::ptr_eq(&old.types, &new.types);
        // A node builds a database's catalog again after a session has read an earlier point.
        let has_same_definitions = Arc::ptr_eq(old, new)
            || if sources.reads_catalog { old == new } else { has_same_code && sources.tables.iter().all(is_same_table) };
        let settings = |view: &View| view.catalog.tables.get(&table).map(|def| Definer::unattended(Definition::Table(def), &view.catalog));
        if settings(&self.view) != settings(view) {
            Some("the owner or a setting has changed")
        } else if self.mark != RowsMark::of(view, table) {
            Some("another refresh has written the view")
        } else if !has_same_definitions || self.bound != prepared.bound || self.sources != prepared.sources {
            Some("a definition has changed, or a table was truncated")
        } else {
            None
        }
    }
}

/// A session that refreshes a view. Opening one takes milliseconds, so it is kept between refreshes. Dropping it closes it.
pub(super) struct OwnerSession {
    session: Box<Session>,
    /// The context of the last refresh's security-restricted operation, and what was prepared in it.
    operation: Option<(Box<WriteContext>, PreparedView)>,
}

impl Drop for OwnerSession {
    fn drop(&mut self) {
        self.session.close();
    }
}

/// Makes a view equal to its query at a new snapshot. `last` is the last refresh, or the reason why there is none to build on. Returns no
/// way if nothing has changed, and nothing at all if the view no longer refreshes itself. `idle` holds the session between refreshes.
/// The refresh is cancelled if it makes another session wait for the view, or for longer than `patience` for another table.
pub(super) async fn refresh(
    engine: &Arc<Engine>,
    (database, id): (DatabaseId, TableId),
    last: Result<Refreshed, &'static str>,
    idle: &mut Option<OwnerSession>,
    patience: Duration,
) -> Result<Option<(Refreshed, Option<Way>)>, SqlError> {
    let client = &engine.client;
    let taken = client.snapshot().await.map_err(client_error)?;
    let mut purged = BTreeMap::new();
    if let Ok(last) = &last {
        for (table, known) in &last.purged {
            let mut rows = purged_rows(client, *table, last.view.lsn);
            rows.remove(known);
            purged.insert(*table, rows);
        }
    }
    // The order matters: this snapshot is not older than any of the purges.
    let newest = client.known_view().unwrap_or(taken);
    let is_wanted = |view: &View| {
        query_of(&view.catalog, id).is_some_and(|query| query.options.refresh_every_ms.is_some() && !query.options.unpopulated)
    };
    let Some(name) = newest.catalog.databases.get(&database).map(|database| database.name.clone()) else { return Ok(None) };
    let view = engine.databases.view(database, &newest)?;
    let Some(table) = view.catalog.tables.get(&id).filter(|_| is_wanted(&view)).cloned() else { return Ok(None) };
    // The catalog has the owner and the settings that the session was opened with.
    let has_same_catalog = last.as_ref().is_ok_and(|last| Arc::ptr_eq(&last.view.catalog, &view.catalog));
    idle.take_if(|kept| !has_same_catalog || kept.session.is_to_end().now_or_never().is_some());
    let mut last = match last {
        Ok(last) if has_same_catalog && last.mark == RowsMark::of(&view, id) && last.has_same_input(&view) => {
            return Ok(Some((Refreshed { view, ..last }, None)));
        }
        last => last,
    };
    let owner = view.catalog.access.name_of(view.catalog.owner_of(RightsTarget::Relation(id)));
    let mut kept = match idle.take() {
        Some(kept) => kept,
        None => OwnerSession { session: Box::new(background_session(engine, &name, &owner, APPLICATION).await?), operation: None },
    };
    let counts = last.as_mut().map(|last| std::mem::take(&mut last.kept)).unwrap_or_default();
    let last = last.as_ref().map(|last| (last, &purged)).map_err(|reason| *reason);
    let mut statement = begin_maintenance(&mut kept.session, REFRESH, &table, &view.catalog);
    statement.give_way(client.clone(), id, patience);
    let done = statement.run(in_transaction(&mut kept, &table, view, last, counts).boxed()).await;
    end_statement(&mut kept.session, statement, done.as_ref().map(|_| REFRESH));
    // Only an immutable query can be refreshed from changes, and that leaves nothing behind in its session.
    if done.is_ok() && kept.operation.as_ref().is_some_and(|(_, prepared)| prepared.shape.is_ok()) {
        rest(&mut kept.session);
        *idle = Some(kept);
    }
    done.map(Some)
}

/// The last refresh with the rows that have been purged since, or the reason why there is none to build on.
type Last<'a> = Result<(&'a Refreshed, &'a BTreeMap<TableId, RowSet>), &'static str>;

/// Refreshes a view in one transaction with one snapshot, as a security-restricted operation, and commits if a row has changed.
async fn in_transaction(
    OwnerSession { session, operation: kept }: &mut OwnerSession,
    table: &Arc<TableDef>,
    view: Arc<View>,
    last: Last<'_>,
    counts: Kept,
) -> Result<(Refreshed, Option<Way>), SqlError> {
    let mut transaction =
        Transaction::begin(view, Isolation::RepeatableRead, false, open_sessions::now()).with_locks(session.locker.begin());
    transaction.queried = true;
    transaction.locks().begin_attempt(true);
    let cx = &mut session.statement;
    cx.cell.set(transaction.scope());
    let (mut operation, prepared) = match kept.take() {
        Some((operation, prepared)) => (operation, Some(prepared)),
        None => {
            let definer = Definer::unattended(Definition::Table(table), transaction.catalog());
            (Box::new(WriteContext::new(*cx.restricted_to(&definer)?)), None)
        }
    };
    operation.cell.set(transaction.scope());
    let written = Box::pin(write_rows(&mut operation, table, prepared, last, counts, &mut transaction)).await;
    cx.end_restricted(&mut operation);
    let (written, prepared) = written?;
    *kept = Some((operation, prepared));
    resume_after_query(cx, &mut transaction)?;
    transaction.notifications.extend(cx.cell.pending_notifications.lock().drain(..));
    transaction.locks().end_statement();
    Box::pin(session.commit(transaction)).await?;
    Ok(written)
}

async fn write_rows(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    prepared: Option<PreparedView>,
    last: Last<'_>,
    mut kept: Kept,
    transaction: &mut Transaction,
) -> Result<((Refreshed, Option<Way>), PreparedView), SqlError> {
    // Readers go on, and REFRESH MATERIALIZED VIEW gets its turn.
    let scope = transaction.scope();
    scope.lock_table(table.id, LockMode::RowExclusive).await?;
    let mut prepared = match prepared {
        Some(prepared) => {
            allow_owner(cx, table, transaction).await?;
            cx.admit_nested(&prepared.findings, transaction).await?;
            prepared
        }
        None => Box::pin(bind_as_owner(cx, table, transaction)).await?,
    };
    let view = scope.view;
    let mut purged = BTreeMap::new();
    if let Ok(sources) = &prepared.sources {
        purged.extend(sources.tables.iter().map(|id| (*id, purged_rows(&cx.engine.client, *id, view.lsn))));
    }
    let last = last.and_then(|(last, purged)| last.obstacle(&view, table.id, &prepared).map_or(Ok((last, purged)), Err));
    let (way, mark) = match last {
        Ok((last, _)) if last.has_same_input(&view) => (None, last.mark),
        last => {
            let basis = last.map(|(last, purged)| Basis { view: &last.view, purged });
            let (way, mark) = Box::pin(bring_up_to_date(cx, table, &mut prepared, basis, &mut kept, transaction)).await?;
            (Some(way), mark)
        }
    };
    let refreshed = Refreshed { view, bound: prepared.bound.clone(), sources: prepared.sources.clone(), purged, mark, kept };
    Ok(((refreshed, way), prepared))
}
