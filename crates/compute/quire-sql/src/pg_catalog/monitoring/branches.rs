//! The views `quire_history` and `quire_databases`: the changes that can be undone, and the databases with their branches and limits.

use std::collections::HashMap;

use datafusion::common::ScalarValue;
use quire_client::StorageClient;
use quire_types::{DatabaseId, EventKind, NameAndOwner, Rights, RightsTarget, SegmentId, TEMPLATE_DATABASE};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::rows::{Row, count, figure, int, oid, text, truth};
use crate::pg_catalog::server::{may_read_all_stats, moment};
use crate::postgres::oids::database_oid;
use crate::transaction::scope::ScopeCell;

/// Returns the rows of `quire_history`: what the commits up to the statement's snapshot did to the tables that the role owns.
pub(crate) async fn history(client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let (role, catalog) = (cell.identity()?.current, cell.catalog());
    let history = client.history(catalog.database, cell.get().view.lsn, None).await.map_err(client_error)?;
    if let Some(lsn) = history.thinned_through {
        cell.settings().lock().warn(format!(
            "up to LSN {lsn} only drops, truncations and large changes are listed: SET quire.as_of = 'lsn {lsn}' to see more"
        ));
    }
    let dropped: HashMap<_, _> = history.events.iter().filter_map(|event| Some((event.table, event.dropped.as_ref()?))).collect();
    let (may_read_all_stats, mut rows) = (may_read_all_stats(cell, &catalog), vec![]);
    for event in &history.events {
        let named = event
            .dropped
            .clone()
            .or_else(|| NameAndOwner::table(&catalog, event.table))
            .or_else(|| dropped.get(&event.table).copied().cloned());
        let Some(named) = named.filter(|named| may_read_all_stats || catalog.access.has_rights_of(role, named.owner)) else { continue };
        let mut row = Row::from([
            ("lsn", figure(event.lsn.0)),
            ("time", moment(Some(event.at.0 as i64))),
            ("event", text(EventKind::ALL[event.kind as usize].1)),
            ("dropped", truth(event.kind >= EventKind::Drop)),
        ]);
        row.extend(match event.kind {
            EventKind::DropDatabase => Row::from([("datname", text(named.name))]),
            _ => Row::from([
                ("datname", text(catalog.own_name())),
                ("relid", oid(event.table.0)),
                ("schemaname", text(named.schema)),
                ("tablename", text(named.name)),
                ("inserted", figure(event.inserted)),
                ("deleted", figure(event.deleted)),
            ]),
        });
        rows.push(row);
    }
    Ok(rows)
}

/// Returns the rows of `quire_databases`: the databases that the role may connect to, with their sizes, sources and limits.
pub(crate) async fn databases(client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let (role, view) = (cell.identity()?.current, client.snapshot().await.map_err(client_error)?);
    let all = &view.catalog;
    let tables =
        |id: DatabaseId| all.schemas.of(id).flat_map(|(schema, _)| all.tables.of(*schema)).filter_map(|(id, _)| view.tables.get(id));
    let segments = |id: DatabaseId| tables(id).flat_map(|rows| rows.segments.sizes()).collect::<HashMap<SegmentId, u64>>();
    let mut users: HashMap<SegmentId, usize> = HashMap::new();
    all.databases.keys().flat_map(|id| segments(*id)).for_each(|(segment, _)| *users.entry(segment).or_default() += 1);
    let limit = |value: Option<u64>| value.map_or(ScalarValue::Int64(None), figure);
    let mut rows = vec![];
    for (id, database) in
        all.databases.iter().filter(|(id, _)| !all.rights_of(role, RightsTarget::Database(**id), Rights::CONNECT).is_empty())
    {
        let own = segments(*id);
        let limits = database.limits();
        let mut row = Row::from([
            ("datname", text(&database.name)),
            ("owner", text(all.access.name_of(all.owner_of(RightsTarget::Database(*id))))),
            ("tables", count(tables(*id).count())),
            ("bytes", figure(own.values().copied().chain(tables(*id).map(|rows| rows.delta_bytes())).sum())),
            ("shared_bytes", figure(own.iter().filter(|(segment, _)| users[segment] > 1).map(|(_, bytes)| bytes).sum())),
            ("datid", int(database_oid(*id))),
            ("is_template", truth(database.is_template || *id == TEMPLATE_DATABASE.0)),
            ("size_limit", limit(limits.size_bytes)),
            ("memory_limit", limit(limits.memory_bytes)),
            ("time_limit_ms", limit(limits.time_ms)),
            ("expires_at", moment(database.expires_at().map(|at| at.0 as i64))),
        ]);
        if let Some((source, lsn)) = &database.origin {
            row.extend(Row::from([("branched_from", text(source)), ("branched_at_lsn", figure(lsn.0))]));
        }
        rows.push(row);
    }
    Ok(rows)
}
