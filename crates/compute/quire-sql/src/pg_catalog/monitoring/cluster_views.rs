//! The views of the whole cluster, whose rows come from the leader of the log and from the other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::ScalarValue;
use quire_client::{LoadSample, MemberStatus, PageServerStatus, Peer, PeerLoad, StorageClient};
use quire_node::cluster::{ClusterRequest, SessionSnapshot};
use quire_node::profiles::Profile;
use quire_node::statement_totals::{Total, merged};
use quire_types::{Catalog, DatabaseId, RoleId, TableDef};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::access;
use crate::pg_catalog::functions::connection;
use crate::pg_catalog::monitoring::hidden_rows::databases_with_hidden_rows;
use crate::pg_catalog::monitoring::{fresh_views, statements, usage};
use crate::pg_catalog::rows::{Row, figure, int, oid, text, truth};
use crate::pg_catalog::server::{self, may_read_all_stats, may_watch, moment, role, sees_statements_of};
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

/// Returns the rows of the cluster-wide view `name`, or `None` if there is no such view. The statistics of tables and indexes
/// are only fetched here: their rows are built with those of the definitions.
pub(crate) async fn rows(name: &str, client: &StorageClient, cell: &ScopeCell) -> Option<Result<Vec<Row>, SqlError>> {
    let catalog = cell.catalog();
    let hiding = || databases_with_hidden_rows(cell, &client.known_view().map_or_else(|| catalog.clone(), |view| view.catalog.clone()));
    Some(Ok(match name {
        "pg_stat_activity" => server::activity(cell, cell.ask_all(ClusterRequest::Sessions(None)).await.sessions),
        "pg_stat_ssl" => connection::encryption(cell, cell.ask_all(ClusterRequest::Sessions(None)).await.sessions),
        "pg_stat_statements" => statements::rows(cell, totals(cell, hiding()).await),
        "quire_sessions" => {
            cell.ask_all(ClusterRequest::Sessions(None)).await.sessions.into_iter().map(|seen| session(cell, &catalog, seen)).collect()
        }
        "quire_statements" => totals(cell, hiding()).await.iter().filter_map(|of| total(cell, &catalog, of)).collect(),
        "quire_profiles" => {
            let (profiles, hiding) = (cell.ask_all(ClusterRequest::Profiles).await.profiles, hiding());
            let visible = profiles.into_iter().map(|of| if hiding.contains(&of.database) { of.without_figures() } else { of });
            visible.filter_map(|of| profile(cell, &catalog, of)).collect()
        }
        "quire_nodes" => {
            let (peers, shows_reads) = (cell.open_sessions().peers.as_ref()?.all().await, hiding().is_empty());
            let shows_address = may_read_all_stats(cell, &catalog);
            let page_servers = client.known_page_servers().into_iter().map(|server| page_server(server, shows_address));
            peers.iter().map(|peer| node(peer, load(&peer.load, shows_reads), shows_address)).chain(page_servers).collect()
        }
        "quire_load" => match cell.open_sessions().peers.as_ref()?.history().await {
            Ok(samples) => {
                let shows_reads = hiding().is_empty();
                samples.iter().map(|of| sample(of, load(&of.load, shows_reads))).collect()
            }
            Err(error) => return Some(Err(client_error(error))),
        },
        "quire_storage_nodes" => return Some(storage_nodes(client, may_read_all_stats(cell, &catalog)).await),
        "quire_materialized_views" => fresh_views::rows(cell).await,
        "quire_tables" => tables(cell, &catalog),
        "pg_stat_database" => Box::pin(usage::databases(cell, hiding())).await,
        _ if name.starts_with("pg_stat") && (name.ends_with("_tables") || name.ends_with("_indexes")) => {
            usage::refresh(cell).await;
            return None;
        }
        _ => Box::pin(usage::nearly_zeros(name, cell)).await?,
    }))
}

/// Returns the statement statistics of all nodes, with the page counts zeroed for the databases in `hiding`.
async fn totals(cell: &ScopeCell, hiding: BTreeSet<DatabaseId>) -> Vec<Total> {
    let mut totals = merged(cell.ask_all(ClusterRequest::Totals).await.totals);
    for total in totals.iter_mut().filter(|total| hiding.contains(&total.database)) {
        (total.pages_memory, total.pages_read) = (0, 0);
    }
    totals
}

fn milliseconds(value: f64) -> ScalarValue {
    ScalarValue::Float64(Some(value))
}

fn session(cell: &ScopeCell, catalog: &Catalog, seen: SessionSnapshot) -> Row {
    let mut row = Row::from([("pid", int(seen.pid)), ("node", text(&seen.node)), ("node_group", text(&seen.group))]);
    if may_watch(cell, catalog, seen.role(&catalog.access)) {
        row.extend(Row::from([("proxy", ScalarValue::Utf8(seen.proxy)), ("pinned_by", ScalarValue::Utf8(seen.pinned_by))]));
    }
    row
}

/// Returns the columns that name a statement's role and database, or `None` if the session's role may not see the statement.
fn whose(cell: &ScopeCell, catalog: &Catalog, role: RoleId, database: DatabaseId) -> Option<Row> {
    let database = ScalarValue::Utf8(catalog.databases.get(&database).map(|database| database.name.clone()));
    sees_statements_of(cell, catalog, role).then(|| Row::from([("usename", text(catalog.access.name_of(role))), ("datname", database)]))
}

fn total(cell: &ScopeCell, catalog: &Catalog, total: &Total) -> Option<Row> {
    let mut row = whose(cell, catalog, total.role, total.database)?;
    row.extend(Row::from([
        ("queryid", int(total.shape_id)),
        ("query", text(&total.text)),
        ("calls", figure(total.calls)),
        ("errors", figure(total.errors)),
        ("serialization_failures", figure(total.serialization_failures)),
        ("total_ms", milliseconds(total.sum)),
        ("mean_ms", milliseconds(total.mean)),
        ("max_ms", milliseconds(total.max)),
        ("queued_ms", milliseconds(total.queued)),
        ("rows", figure(total.rows)),
        ("pages_hit", figure(total.pages_memory)),
        ("pages_read", figure(total.pages_read)),
        ("p50_ms", ScalarValue::Float64(total.percentile(50))),
        ("p95_ms", ScalarValue::Float64(total.percentile(95))),
        ("p99_ms", ScalarValue::Float64(total.percentile(99))),
    ]));
    Some(row)
}

fn profile(cell: &ScopeCell, catalog: &Catalog, profile: Profile) -> Option<Row> {
    let mut row = whose(cell, catalog, profile.role, profile.database)?;
    row.extend(Row::from([
        ("id", int(profile.id)),
        ("node", text(profile.node)),
        ("pid", int(profile.pid)),
        ("queryid", int(profile.shape_id)),
        ("query", text(profile.text)),
        ("ended", moment(Some(profile.ended))),
        ("total_ms", milliseconds(profile.milliseconds)),
        ("queued_ms", milliseconds(profile.queued_milliseconds)),
        ("rows", figure(profile.rows)),
        ("peak_memory_bytes", profile.peak_bytes.map_or(ScalarValue::Int64(None), figure)),
        ("spilled_bytes", figure(profile.spilled_bytes)),
        ("bytes_memory", figure(profile.bytes_memory)),
        ("bytes_disk", figure(profile.bytes_disk)),
        ("bytes_remote", figure(profile.bytes_remote)),
        ("plan", text(profile.plan)),
        ("sqlstate", ScalarValue::Utf8(profile.sqlstate)),
    ]));
    Some(row)
}

/// Returns the columns of a monitoring view that describe the load of a compute node or a group of them: sessions, queries and memory.
fn load(load: &PeerLoad, shows_reads: bool) -> Row {
    let of_reads = |count: u64| figure(if shows_reads { count } else { 0 });
    Row::from([
        ("sessions", figure(load.sessions)),
        ("running", figure(load.running)),
        ("queued", figure(load.queued)),
        ("memory_bytes", of_reads(load.memory_bytes)),
        ("memory_limit_bytes", figure(load.memory_limit_bytes)),
        ("statements", figure(load.statements)),
        ("errors", figure(load.errors)),
        ("statement_ms", milliseconds(load.statement_us as f64 / 1e3)),
        ("pages_hit", of_reads(load.pages_hit)),
        ("pages_read", of_reads(load.pages_read)),
    ])
}

fn node(peer: &Peer, mut row: Row, shows_address: bool) -> Row {
    row.extend(Row::from([
        ("name", text(&peer.name)),
        ("kind", text(if peer.group.is_empty() { "proxy" } else { "compute" })),
        ("node_group", ScalarValue::Utf8(Some(peer.group.clone()).filter(|group| !group.is_empty()))),
        ("address", ScalarValue::Utf8(shows_address.then(|| peer.address.clone()))),
        ("version", text(&peer.version)),
        (
            "state",
            text(if peer.is_draining {
                "draining"
            } else if peer.is_warming {
                "warming"
            } else {
                "ready"
            }),
        ),
        ("started", moment(Some(peer.started_us))),
        ("processors", int(peer.processors)),
    ]));
    row
}

fn page_server(server: PageServerStatus, shows_address: bool) -> Row {
    Row::from([
        ("name", text(server.name)),
        ("kind", text("pages")),
        ("address", ScalarValue::Utf8(shows_address.then_some(server.address))),
        ("version", text(server.version)),
        ("state", text("ready")),
        ("started", moment(Some(server.started_us as i64))),
        ("running", figure(server.running_jobs.into())),
    ])
}

fn sample(sample: &LoadSample, mut row: Row) -> Row {
    row.extend(Row::from([("at", moment(Some(sample.at_us))), ("node_group", text(&sample.group)), ("nodes", int(sample.nodes))]));
    let percentile = |all: Option<[u64; 3]>, place: usize| ScalarValue::Float64(all.map(|all| all[place] as f64 / 1e3));
    row.extend(Row::from([
        ("statement_p50_ms", percentile(sample.statement_percentiles_us, 0)),
        ("statement_p95_ms", percentile(sample.statement_percentiles_us, 1)),
        ("statement_p99_ms", percentile(sample.statement_percentiles_us, 2)),
        ("commits", figure(sample.commits)),
        ("commit_p50_ms", percentile(sample.commit_percentiles_us, 0)),
        ("commit_p95_ms", percentile(sample.commit_percentiles_us, 1)),
        ("commit_p99_ms", percentile(sample.commit_percentiles_us, 2)),
        ("lock_wait_ms", milliseconds(sample.lock_wait_us as f64 / 1e3)),
    ]));
    row
}

async fn storage_nodes(client: &StorageClient, shows_address: bool) -> Result<Vec<Row>, SqlError> {
    let (leader, answers) = futures::join!(Box::pin(client.leader_status()), Box::pin(client.members_status()));
    let leader = leader.map_err(client_error)?;
    let row = |member: &MemberStatus| {
        let own = answers.iter().find(|answer| answer.node_id == member.node_id);
        let behind = member.matched_index.map(|matched| leader.last_log_index.saturating_sub(matched));
        let mut row = Row::from([
            ("node_id", figure(member.node_id.0)),
            ("address", ScalarValue::Utf8(shows_address.then(|| member.address.clone()))),
            ("role", text(&member.role)),
            ("is_up", truth(own.is_some() || member.node_id == leader.node_id)),
            ("entries_behind", behind.map_or(ScalarValue::Int64(None), figure)),
            ("version", ScalarValue::Utf8(own.map(|own| own.version.clone()))),
        ]);
        if member.node_id == leader.node_id {
            row.extend(Row::from([("archive_lag_ms", figure(leader.archive_lag_ms)), ("object_bytes", figure(leader.object_bytes))]));
            row.extend(Row::from([("is_demoted", truth(leader.is_demoted))]));
            if let Some(standby) = &leader.standby {
                // A problem may name the primary's host and bucket.
                let problem = (shows_address && !standby.problem.is_empty()).then(|| standby.problem.clone());
                row.extend(Row::from([
                    ("standby_of", text(&standby.primary_log)),
                    ("standby_lag_ms", figure(standby.lag_ms)),
                    ("apply_delay_ms", figure(standby.apply_delay_ms)),
                    ("standby_problem", ScalarValue::Utf8(problem)),
                ]));
            }
        }
        row
    };
    Ok(leader.members.iter().map(row).collect())
}

/// Returns the rows of `quire_tables`: the committed tables on which the session's role has any privilege.
fn tables(cell: &ScopeCell, catalog: &Catalog) -> Vec<Row> {
    let (visible, view) = (access::visible_to(role(cell), catalog), cell.get().view);
    let row = |table: &Arc<TableDef>| {
        let rows = view.tables.get(&table.id).cloned().unwrap_or_default();
        Row::from([
            ("relid", oid(table.id.0)),
            ("schemaname", text(schema_name(catalog, table.schema))),
            ("tablename", text(&table.name)),
            ("rows", figure(rows.row_count())),
            ("bytes", figure(rows.delta_bytes() + rows.segments.bytes())),
            ("segments", figure(rows.segments.ids().count() as u64)),
            ("unsealed_rows", figure(rows.delta_rows())),
            ("deleted_rows", figure(rows.deleted.len())),
        ])
    };
    visible.tables.values().filter(|table| view.catalog.tables.contains_key(&table.id)).map(row).collect()
}
