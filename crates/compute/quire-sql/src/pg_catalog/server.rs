//! The server and its session: databases, parameters, activity, and the views that list tables, indexes and views.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use quire_node::cluster::SessionSnapshot;
use quire_node::open_sessions::OpenSession;
use quire_node::progress::Work;
use quire_settings::locale::Category;
use quire_settings::parameter::{Kind, Parameter};
use quire_settings::parameters;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{Catalog, DatabaseDef, PUBLIC, RightsTarget, RoleId, TEMPLATE_DATABASE, TableDef, ViewDef};

use crate::names::materialized_views::{owner, plain_tables, plain_views};
use crate::pg_catalog::objects::indexes;
use crate::pg_catalog::row_cache::has_foreign_key;
use crate::pg_catalog::rows::{Row, int, oid, oids, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::pg_catalog::{access, definitions};
use crate::postgres::oids::{database_oid, schema_name};
use crate::transaction::scope::ScopeCell;

/// Returns the rows of `pg_database`.
pub(super) fn databases(catalog: &Catalog, version: PostgresVersion) -> Vec<Row> {
    let row = |database: &Arc<DatabaseDef>| {
        let on = RightsTarget::Database(database.id);
        let mut row = Row::from([
            ("oid", oid(database_oid(database.id))),
            ("datname", text(&database.name)),
            ("datdba", access::owner(catalog, on)),
            ("encoding", int(6)),
            ("datlocprovider", text("c")),
            ("datistemplate", truth(database.is_template || database.id == TEMPLATE_DATABASE.0)),
            ("datcollate", text(Category::Collate.of(database))),
            ("datctype", text(Category::Ctype.of(database))),
            ("datallowconn", truth(true)),
            ("datconnlimit", int(database.connection_limit.map_or(-1, |limit| limit as i32))),
            ("dattablespace", oid(1663)),
        ]);
        if let Some(locale) = database.setting(quire_types::ICU_LOCALE_SETTING) {
            row.extend(Row::from([("datlocprovider", text("i")), ("daticulocale", text(locale)), ("datlocale", text(locale))]));
        }
        match (database.builtin_locale(), version) {
            (Some(locale), PostgresVersion::V18) => {
                row.extend(Row::from([("datlocprovider", text("b")), ("datlocale", text(locale.name()))]))
            }
            // The clients of PostgreSQL 15 fail on that provider, and would take the order from LC_COLLATE.
            (Some(_), PostgresVersion::V15) if !Category::Collate.of(database).starts_with('C') => row.insert("datcollate", text("C")),
            _ => {}
        }
        access::rights_on(catalog, on).into_iter().for_each(|rights| row.insert("datacl", rights));
        row
    };
    catalog.databases.values().map(row).collect()
}

/// Returns the rows of `pg_settings`: the session's run-time parameters.
pub(super) fn settings(cell: &ScopeCell) -> Vec<Row> {
    let settings = cell.settings().lock();
    let row = |parameter: &Parameter| {
        let value = settings.get(parameter.name).unwrap_or_default();
        let source = if value == parameter.default || parameter.check_changeable().is_err() { "default" } else { "session" };
        let (min, max) = parameter.bounds().unzip();
        let mut row = Row::from([
            ("name", text(parameter.shown_name())),
            ("setting", text(value)),
            ("unit", ScalarValue::Utf8(parameter.unit().map(str::to_string))),
            ("short_desc", text(parameter.description())),
            ("context", text(parameter.context.name())),
            ("vartype", text(parameter.vartype())),
            ("source", text(source)),
            ("min_val", ScalarValue::Utf8(min)),
            ("max_val", ScalarValue::Utf8(max)),
            ("boot_val", text(parameter.default)),
            ("reset_val", text(settings.reset_value(parameter))),
            ("pending_restart", truth(false)),
        ]);
        if let Kind::OneOf(words) = &parameter.kind {
            row.insert("enumvals", texts(words.iter().map(|word| word.to_string())));
        }
        row
    };
    parameters::all().into_iter().map(row).collect()
}

pub(super) fn role(cell: &ScopeCell) -> RoleId {
    cell.identity().map_or(PUBLIC, |identity| identity.current)
}

/// Whether the session's role may read all statistics.
pub(super) fn may_read_all_stats(cell: &ScopeCell, catalog: &Catalog) -> bool {
    catalog.access.role_named("pg_read_all_stats").is_some_and(|all| catalog.access.has_rights_of(role(cell), all.id))
}

/// Whether the session's role may see the statements of another role.
pub(super) fn sees_statements_of(cell: &ScopeCell, catalog: &Catalog, other: RoleId) -> bool {
    may_read_all_stats(cell, catalog) || catalog.access.has_rights_of(role(cell), other)
}

/// Whether the session's role may see what the sessions of a user do.
pub(super) fn may_watch(cell: &ScopeCell, catalog: &Catalog, user: Option<RoleId>) -> bool {
    user.map_or_else(|| may_read_all_stats(cell, catalog), |user| sees_statements_of(cell, catalog, user))
}

/// Returns the rows of `pg_stat_progress_copy` if `of_copies`, otherwise of `pg_stat_progress_create_index`, for this node's sessions.
pub(super) fn progress(cell: &ScopeCell, of_copies: bool) -> Vec<Row> {
    let catalog = cell.catalog();
    let row = |session: Arc<OpenSession>| {
        let progress = session.progress().filter(|progress| matches!(progress.work, Work::CopyFrom | Work::CopyTo) == of_copies)?;
        let database = catalog.database_named(&session.database).map(|database| database_oid(database.id));
        let mut row = Row::from([("pid", int(session.pid)), ("datid", ScalarValue::Int64(database)), ("datname", text(&session.database))]);
        if !may_watch(cell, &catalog, session.role) {
            return Some(row);
        }
        let done = progress.done();
        row.extend(Row::from([("relid", oid(progress.table.map_or(0, |table| table.0))), ("command", text(progress.work.command()))]));
        row.extend(match of_copies {
            true => Row::from([
                ("type", text(if progress.file_bytes.get().is_some() { "FILE" } else { "PIPE" })),
                ("bytes_processed", int(done.bytes as i64)),
                ("bytes_total", int(progress.file_bytes.get().map_or(0, |bytes| *bytes as i64))),
                ("tuples_processed", int(done.rows as i64)),
                ("tuples_excluded", int(done.rows_excluded as i64)),
            ]),
            false => Row::from([
                ("index_relid", oid(0)),
                ("phase", text("building index: scanning table")),
                ("tuples_total", int(progress.rows_expected as i64)),
                ("tuples_done", int(done.rows as i64)),
            ]),
        });
        Some(row)
    };
    cell.open_sessions().all().into_iter().filter_map(row).collect()
}

/// Returns the rows of `pg_stat_activity` for the sessions of all nodes.
pub(super) fn activity(cell: &ScopeCell, sessions: Vec<SessionSnapshot>) -> Vec<Row> {
    let catalog = cell.catalog();
    let access = &catalog.access;
    let row = |session: SessionSnapshot| {
        let user = session.role(access);
        let name = ScalarValue::Utf8(user.and_then(|user| Some(access.roles.get(&user)?.name.clone())));
        let database = catalog.database_named(&session.database).map(|database| database_oid(database.id));
        if !may_watch(cell, &catalog, user) {
            return Row::from([
                ("datid", ScalarValue::Int64(database)),
                ("datname", text(&session.database)),
                ("pid", int(session.pid)),
                ("usesysid", ScalarValue::Int64(user.map(|user| user.0.into()))),
                ("usename", name),
                ("query", text("<insufficient privilege>")),
            ]);
        }
        let (wait_type, wait) = session.wait.unzip();
        let (address, port) = session.client.map(|client| (client.ip().to_canonical().to_string(), i64::from(client.port()))).unzip();
        Row::from([
            ("datid", ScalarValue::Int64(database)),
            ("datname", text(&session.database)),
            ("pid", int(session.pid)),
            ("usesysid", ScalarValue::Int64(user.map(|user| user.0.into()))),
            ("usename", name),
            ("application_name", text(session.application)),
            ("client_addr", ScalarValue::Utf8(address)),
            ("client_port", ScalarValue::Int64(port)),
            ("backend_start", moment(Some(session.began))),
            ("xact_start", moment(session.transaction_began)),
            ("query_start", moment(session.statement_began)),
            ("state_change", moment(Some(session.state_since))),
            ("wait_event_type", ScalarValue::Utf8(wait_type)),
            ("wait_event", ScalarValue::Utf8(wait)),
            ("state", text(session.state)),
            ("query", text(session.text)),
            ("backend_type", text(if session.is_replication { "walsender" } else { "client backend" })),
        ])
    };
    sessions.into_iter().map(row).collect()
}

/// Returns the rows of `pg_prepared_statements`.
pub(super) fn prepared_statements(cell: &ScopeCell) -> Vec<Row> {
    let (of_client, own) = (cell.listed.statements_of_client.as_ref().map(|listed| listed.lock()), cell.listed.statements.lock());
    let rows = of_client.iter().flat_map(|listed| listed.iter()).chain(own.iter()).map(|(name, statement)| {
        Row::from([
            ("name", text(name)),
            ("statement", text(&*statement.text)),
            ("prepare_time", moment(Some(statement.made))),
            ("parameter_types", oids(statement.parameters.iter().map(|ty| i64::from(ty.oid)))),
            ("from_sql", truth(statement.is_by_sql)),
            ("generic_plans", int(0)),
            ("custom_plans", int(0)),
        ])
    });
    rows.collect()
}

/// Returns the rows of `pg_cursors`: the cursors that DECLARE has opened.
pub(super) fn cursors(cell: &ScopeCell) -> Vec<Row> {
    let listed = cell.listed.cursors.lock();
    let rows = listed.iter().map(|(name, cursor)| {
        Row::from([
            ("name", text(name)),
            ("statement", text(&*cursor.text)),
            ("is_holdable", truth(cursor.is_holdable)),
            ("is_binary", truth(cursor.is_binary)),
            ("is_scrollable", truth(cursor.is_scrollable)),
            ("creation_time", moment(Some(cursor.made))),
        ])
    });
    rows.collect()
}

/// Microseconds since 1970 as a `timestamptz`.
pub(super) fn moment(at: Option<i64>) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(at, Some("UTC".into()))
}

/// Returns the rows of `pg_tables`.
pub(super) fn tables(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let row = |t: &TableDef| {
        Row::from([
            ("schemaname", text(schema_name(seen.catalog, t.schema))),
            ("tablename", text(&t.name)),
            ("tableowner", access::owner_name(seen.catalog, RightsTarget::Relation(t.id))),
            ("hasindexes", truth(t.indexes().next().is_some())),
            ("hasrules", truth(false)),
            ("hastriggers", truth(has_foreign_key(seen.catalog, t))),
            ("rowsecurity", truth(t.row_security.enabled)),
        ])
    };
    plain_tables(seen.catalog).filter(|t| !t.is_foreign()).map(|t| row(t)).collect()
}

/// Returns the rows of `pg_indexes`.
pub(super) fn indexes(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let mut rows = vec![];
    for table in seen.catalog.tables.values() {
        for (ordinal, name, _) in table.indexes() {
            rows.push(Row::from([
                ("schemaname", text(schema_name(seen.catalog, table.schema))),
                ("tablename", text(&table.name)),
                ("indexname", text(name)),
                ("indexdef", text(indexes::definition_of_index(seen, table, ordinal as usize, false))),
            ]));
        }
    }
    rows
}

/// Returns the rows of `pg_views`.
pub(super) fn views(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let row = |v: &ViewDef| {
        Row::from([
            ("schemaname", text(schema_name(seen.catalog, v.schema))),
            ("viewname", text(&v.name)),
            ("viewowner", access::owner_name(seen.catalog, RightsTarget::Relation(v.id))),
            ("definition", text(definitions::view(seen, v, false, None))),
        ])
    };
    plain_views(seen.catalog).map(|v| row(v)).collect()
}

/// Returns the rows of `pg_matviews`.
pub(super) fn materialized_views(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let row = |(table, query): (&TableDef, &ViewDef)| {
        Row::from([
            ("schemaname", text(schema_name(seen.catalog, table.schema))),
            ("matviewname", text(&table.name)),
            ("matviewowner", access::owner_name(seen.catalog, RightsTarget::Relation(table.id))),
            ("hasindexes", truth(table.indexes().next().is_some())),
            ("ispopulated", truth(!query.options.unpopulated)),
            ("definition", text(definitions::view(seen, query, false, None))),
        ])
    };
    let queries = seen.catalog.views.values().filter_map(|query| Some((seen.catalog.tables.get(&owner(query)?)?.as_ref(), query.as_ref())));
    queries.map(row).collect()
}
