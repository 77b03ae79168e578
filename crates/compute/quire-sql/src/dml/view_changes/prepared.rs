//! The bound query of a materialized view, and the way in which the view is refreshed.

use std::sync::Arc;
use std::time::Duration;

use quire_binder::Findings;
use quire_binder::tree::{Id, Query, Statement};
use quire_error::sqlstate;
use quire_settings::definer::{Definer, Definition};
use quire_types::{Catalog, TableId};
use quire_views::{Shape, Sources, Way};

use crate::SqlError;
use crate::dml::view_changes::steps::Programs;
use crate::names::materialized_views::query_of;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The bound query of a materialized view.
#[derive(PartialEq, Eq)]
pub(crate) struct ViewQuery {
    pub(crate) query: Query,
    /// The last id that the query uses.
    pub(super) last_id: Id,
}

/// What the refreshes of a view share while the catalog and the statement context stay the same.
pub(crate) struct PreparedView {
    pub(crate) bound: Arc<ViewQuery>,
    /// The privileges and locks that the query needs.
    pub(crate) findings: Findings,
    /// The error is the reason why the view is recomputed even if no table has changed.
    pub(crate) sources: Result<Sources, &'static str>,
    /// The error is the reason why the view is always recomputed as a whole.
    pub(crate) shape: Result<Shape, &'static str>,
    pub(super) programs: Programs,
}

impl PreparedView {
    /// Binds and analyses the query of a view. It checks no privilege and takes no lock.
    pub(crate) fn bind(cx: &StatementContext, table: TableId, catalog: &Catalog) -> Result<PreparedView, SqlError> {
        let view = query_of(catalog, table).ok_or_else(|| SqlError::internal("a materialized view has no query"))?;
        let mut last_id = Id(0);
        let mut is_collated = false;
        let bound = cx.bind_with(&cx.parameters, &mut |binder| {
            let plain = Statement::Query(Box::new(binder.view_query(view)?));
            let mut collated = plain.clone();
            binder.apply_collations_to(&mut collated)?;
            last_id = binder.new_id();
            is_collated = collated != plain;
            Ok(collated)
        })?;
        let findings = bound.findings.clone();
        let query = bound.into_query()?;
        let sources = Sources::of(&query, catalog);
        let shape = match &sources {
            Err(reason) => Err(*reason),
            Ok(_) if is_collated => Err("the query uses a collation"),
            Ok(_) => Shape::of(&query, catalog),
        };
        Ok(PreparedView { bound: Arc::new(ViewQuery { query, last_id }), findings, sources, shape, programs: Programs::default() })
    }
}

/// Tells the client in which way a view refreshes itself, and why. Does nothing for a view without `refresh_every`.
pub(crate) fn notice_way(cx: &mut StatementContext, id: TableId, transaction: &Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog();
    let every_ms = query_of(catalog, id).and_then(|query| query.options.refresh_every_ms);
    let Some((table, every_ms)) = catalog.tables.get(&id).zip(every_ms) else { return Ok(()) };
    let operation = cx.restricted_to(&Definer::unattended(Definition::Table(table), catalog))?;
    operation.cell.set(transaction.scope());
    let view = format!("materialized view \"{}\"", table.name);
    match PreparedView::bind(&operation, id, catalog) {
        Ok(PreparedView { sources, shape, .. }) => {
            let (way, reason) = Way::expected(shape.as_ref().map_err(|reason| *reason), Duration::from_millis(every_ms));
            let when = if sources.is_ok() { "when its tables change" } else { "at every interval" };
            let message = format!("{view} is refreshed in the way \"{}\" {when}, because {reason}", way.name());
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
        }
        // The cause may be gone by the time of a refresh.
        Err(error) => cx.notice("WARNING", sqlstate::WARNING, format!("{view} cannot be refreshed now: {}", error.message)),
    }
    Ok(())
}
