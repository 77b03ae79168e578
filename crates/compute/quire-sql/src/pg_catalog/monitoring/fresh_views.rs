//! The view `quire_materialized_views`: how fresh the materialized views with `refresh_every` are.

use datafusion::common::ScalarValue;
use quire_node::cluster::ClusterRequest;
use quire_types::RightsTarget;

use crate::names::materialized_views::owner;
use crate::pg_catalog::access;
use crate::pg_catalog::rows::{Row, oid, text};
use crate::pg_catalog::server::{moment, role};
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

/// Returns a row for each such view on which the session's role has a privilege. An error may quote rows of the view's tables, so only
/// roles with the owner's privileges see it.
pub(super) async fn rows(cell: &ScopeCell) -> Vec<Row> {
    let reported = cell.ask_all(ClusterRequest::Freshness).await.freshness;
    let (catalog, role) = (cell.catalog(), role(cell));
    let visible = access::visible_to(role, &catalog);
    let mut rows = vec![];
    for query in catalog.views.values() {
        let table = owner(query).and_then(|id| visible.tables.get(&id));
        let Some((table, every_ms)) = table.zip(query.options.refresh_every_ms) else { continue };
        // Two nodes report a view for a moment after one of them has lost its lock.
        let newest = reported.iter().filter(|state| state.view == table.id.0 && !query.options.unpopulated).max_by_key(|state| state.lsn);
        let state = newest.cloned().unwrap_or_default();
        let is_owner = catalog.access.has_rights_of(role, catalog.owner_of(RightsTarget::Relation(table.id)));
        rows.push(Row::from([
            ("relid", oid(table.id.0)),
            ("schemaname", text(schema_name(&catalog, table.schema))),
            ("matviewname", text(&table.name)),
            ("refresh_every", ScalarValue::new_interval_mdn(0, 0, (every_ms as i64).saturating_mul(1_000_000))),
            ("node", ScalarValue::Utf8(newest.map(|state| state.node.clone()))),
            ("lsn", ScalarValue::Int64(state.lsn.map(|lsn| lsn as i64))),
            ("fresh_as_of", moment(state.at)),
            ("way", ScalarValue::Utf8(state.way)),
            ("reason", ScalarValue::Utf8(state.reason)),
            ("refresh_ms", ScalarValue::Float64(state.milliseconds)),
            ("last_error", ScalarValue::Utf8(state.error.filter(|_| is_owner))),
        ]));
    }
    rows
}
