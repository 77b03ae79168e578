//! How large things are: a table's bytes in the log and in segments.

use datafusion::common::DataFusionError;
use quire_client::View;
use quire_types::{Catalog, TableDef};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::pg_catalog::row_cache::{Place, system_relation};
use crate::pg_catalog::visible_catalog::Seen;
use crate::planner::index_forms::run_forms;
use crate::table::permits::Permit;
use crate::table::run_forms::lacking;

pub(super) fn table_bytes(view: &View, table: &TableDef) -> u64 {
    view.tables.get(&table.id).map_or(0, |rows| rows.delta_bytes() + rows.segments.bytes())
}

/// `pg_table_size` and its kind. An index is stored in its table's segments, and counts there. `None` for what is no relation.
pub(super) fn relation_bytes(seen: &Seen<'_>, oid: i64) -> Option<i64> {
    match seen.known.relation(seen.catalog, oid) {
        Some(Place::Table(id)) => i64::try_from(table_bytes(seen.view, seen.catalog.tables.get(&id)?)).ok(),
        Some(_) => Some(0),
        None => system_relation(oid).map(|_| 0),
    }
}

/// `quire_unindexed_rows`: the rows of the segments that wait for a run. Asking has the runs made. `None` for what is no table.
pub(super) fn unindexed_rows(seen: &Seen<'_>, oid: i64) -> Result<Option<i64>, SqlError> {
    let Some(Place::Table(id)) = seen.known.relation(seen.catalog, oid) else { return Ok(None) };
    let (Some(table), source) = (seen.catalog.tables.get(&id), seen.cell.source()) else { return Ok(None) };
    let state = seen.cell.state().ok_or_else(|| SqlError::internal("the session is gone"))?;
    let forms = run_forms(&state.read(), seen.cell, source, table)?;
    let failed = |error: quire_scan::ScanError| datafusion_error(DataFusionError::External(Box::new(error)));
    // Like a table's size, this needs no right: it reads no row.
    let rows = quire_kit::threads::wait(source.rows(seen.view, Permit::for_constraint(table))).map_err(failed)?;
    let mut waiting = 0;
    for segment in rows.segments.iter() {
        if !lacking(&forms, segment, &*source.footer(segment).map_err(failed)?).is_empty() {
            source.runs.missed(id);
            waiting += segment.rows.cast_signed();
        }
    }
    Ok(Some(waiting))
}

/// `pg_database_size`.
pub(super) fn database_bytes(catalog: &Catalog, view: &View) -> i64 {
    catalog.tables.values().map(|table| i64::try_from(table_bytes(view, table)).unwrap_or(i64::MAX)).fold(0, i64::saturating_add)
}
