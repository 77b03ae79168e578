//! The view `quire_usage`: the table in `template1` to which the compute nodes add the use of each database.
//!
//! A query scans the table itself, so that conditions prune its segments. Columns are taken by position, so the table has the view's
//! columns in the view's order.

use quire_client::StorageClient;
use quire_node::usage::{USAGE_SCHEMA, USAGE_TABLE};
use quire_operators::errors::scan_error;
use quire_scan::OwnRows;
use quire_table::permits::Permit;
use quire_table::provider::QuireTable;
use quire_types::TEMPLATE_DATABASE;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::server::may_read_all_stats;
use crate::transaction::scope::ScopeCell;

/// Opens the table behind `quire_usage` at the newest snapshot. Returns `None` if the role may not read it, or if no node has created it.
pub(crate) async fn table(client: &StorageClient, cell: &ScopeCell) -> Result<Option<QuireTable>, SqlError> {
    let view = client.snapshot().await.map_err(client_error)?;
    if !may_read_all_stats(cell, &view.catalog) {
        return Ok(None);
    }
    let schema = view.catalog.schema_in(TEMPLATE_DATABASE.0, USAGE_SCHEMA);
    let Some(def) = schema.and_then(|schema| view.catalog.table_by_name(schema.id, USAGE_TABLE)).cloned() else { return Ok(None) };
    // The check of a statement's privileges does not know this table. The test of the role above takes its place.
    let rows = cell.source().rows(&view, Permit::for_constraint(&def)).await.map_err(scan_error)?;
    Ok(Some(QuireTable::new(def, rows, view.lsn, OwnRows::default(), cell.source().clone())))
}
