//! PostgreSQL's system catalogs, built from Quire's definitions.
//!
//! `relations` knows every relation and its columns, and `fixed_rows` has the rows that are the same everywhere (types, functions,
//! operators). The files here build rows from what the session sees, by subject, so that oids, keys and defaults are the real ones. Rows
//! are built for the first query that names their relation, and cached for others that see the same definitions ([`row_cache`]). A relation
//! that [`SystemSchema::rows`] does not mention has no such rows.

mod access;
pub(crate) mod definitions;
mod function_oids;
pub(crate) mod functions;
mod information;
mod information_usage;
mod monitoring;
mod narrowing;
pub(crate) mod objects;
mod row_cache;
mod rows;
mod server;
mod time_zones;
mod visible_catalog;

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

use arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::{DataFusionError, Result};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_client::StorageClient;
use quire_functions::functions::sql_error;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::PUBLIC;

use self::functions::{
    advisory_functions, catalog_functions, connection, exploded, object_names, sequence_functions, session_control, session_functions,
    type_functions,
};
use self::monitoring::{branches, cluster_views, holds, iceberg, locks, metered, slots, statements, usage};
use self::objects::{
    classes, comments, constraints, dependencies, domains, extensions, foreign, indexes, not_nulls, partitions, policies, ranges, routines,
    rules, sequences, text_objects, triggers, types,
};
use crate::SqlError;

use crate::lower::query::sought_relations::Sought;
use crate::names::required_rights::secrets_refusal;

use crate::pg_catalog::rows::Row;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::planner::catalog_provider::{Database, SystemRelations};
use crate::planner::refused_relation::RefusedRelation;
use crate::postgres::fixed_rows;
use crate::postgres::relations::{self, Relation};
use crate::transaction::scope::ScopeCell;

/// Registers a session's `pg_catalog`, its `information_schema` and the functions that read the session's state.
pub(crate) fn register(database: &Arc<Database>, cell: &Arc<ScopeCell>, context: &SessionContext, client: &StorageClient) {
    for schema in ["pg_catalog", "information_schema"] {
        database.system.write().insert(schema.to_string(), Arc::new(SystemSchema { schema, cell: cell.clone(), client: client.clone() }));
    }
    session_functions::register(context, cell);
    catalog_functions::register(context, cell);
    object_names::register(context, cell);
    functions::event_functions::register(context, cell);
    type_functions::register(context, cell);
    access::register(context, cell);
    sequence_functions::register(context, cell);
    session_control::register(context, cell);
    statements::register(context, cell);
    connection::register(context, cell);
    exploded::register(context, cell);
    usage::register(context, cell);
    advisory_functions::register(context, cell);
    locks::register(context, client);
}

/// `pg_catalog` or `information_schema` of one session.
struct SystemSchema {
    schema: &'static str,
    cell: Arc<ScopeCell>,
    /// The storage client, for the views whose rows come from storage nodes.
    client: StorageClient,
}

impl fmt::Debug for SystemSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.schema)
    }
}

impl SystemRelations for SystemSchema {
    fn open<'a>(&'a self, name: &'a str, sought: Option<&'a Sought>) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        async move {
            let Some(relation) = relations::find_in(self.version(), self.schema, name) else { return Ok(None) };
            let schema = relation.arrow();
            if let Some(refusal) = secrets_refusal(name).filter(|_| !self.cell.permits.has_secrets()) {
                return Ok(Some(Arc::new(RefusedRelation { schema, refusal }) as Arc<dyn TableProvider>));
            }
            if name == "quire_usage"
                && let Some(table) = Box::pin(metered::table(&self.client, &self.cell)).await.map_err(sql_error)?
            {
                return Ok(Some(Arc::new(table) as Arc<dyn TableProvider>));
            }
            let from_others = match name {
                "quire_holds" => Some(holds::rows(&self.client, &self.cell).await),
                "quire_history" => Some(branches::history(&self.client, &self.cell).await),
                "quire_databases" => Some(branches::databases(&self.client, &self.cell).await),
                "quire_iceberg" => Some(iceberg::rows(&self.client, &self.cell).await),
                "pg_locks" => Some(locks::rows(&self.client, &self.cell).await),
                "pg_replication_slots" | "pg_stat_replication" | "pg_stat_replication_slots" | "quire_slots" => {
                    Some(Box::pin(slots::rows(name, &self.client, &self.cell)).await)
                }
                _ => Box::pin(cluster_views::rows(name, &self.client, &self.cell)).await,
            };
            if let Some(rows) = from_others {
                let rows = rows.map_err(|e| DataFusionError::External(Box::new(e)))?;
                let batch = rows::batch(relation, &schema, &rows)?;
                return Ok(Some(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?) as Arc<dyn TableProvider>));
            }
            Ok(Some(Arc::new(MemTable::try_new(schema, vec![self.defined_rows(name, sought)?])?)))
        }
        .boxed()
    }

    fn defined_rows(&self, name: &str, sought: Option<&Sought>) -> Result<Vec<RecordBatch>> {
        let Some(relation) = relations::find_in(self.version(), self.schema, name) else { return Ok(vec![]) };
        let mut batches = vec![];
        let known = match (name, fixed_rows::batch(relation)?) {
            ("pg_description", Some(rows)) => Some(comments::fixed_descriptions(&self.cell.get().catalog, rows)?),
            ("pg_proc", Some(rows)) => Some(routines::with_builtin_grants(&self.cell.get().catalog, relation, rows)?),
            (_, rows) => rows,
        };
        batches.extend(known);
        batches.extend(system_batch(relation)?);
        let mut scope = self.cell.get();
        let path = self.cell.settings().lock().search_path();
        let role = self.cell.identity().map_err(|e| DataFusionError::External(Box::new(e)))?.current;
        let is_own_view = self.schema == "information_schema" && !scope.catalog.access.is_superuser(role);
        if is_own_view {
            scope.catalog = Arc::new(access::visible_to(role, &scope.catalog));
        }
        let seen = VisibleCatalog::of(&self.cell, &scope, &path);
        let few = sought.and_then(|sought| narrowing::listed(&seen, name, sought));
        let seen = seen.listing(few.as_ref().unwrap_or(seen.catalog));
        let make = || {
            let rows = self.rows(&seen, name);
            // A cancelled statement leaves definitions unprinted, and such rows must not be cached.
            quire_kit::cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
            rows::batch(relation, &relation.arrow(), &rows)
        };
        let settings = self.cell.settings().lock().in_force().clone();
        let display = (path.to_vec(), settings.planning.time_zone.to_string(), settings.planning.style);
        let of_users = match name {
            // These depend on more than definitions, so they are not cached.
            "pg_settings" | "pg_sequences" | "pg_prepared_statements" | "pg_cursors" | "enabled_roles" | "applicable_roles" => make()?,
            _ if name.starts_with("pg_stat") || name == "pg_timezone_names" => make()?,
            _ if is_own_view => make()?,
            // The cache has the rows of all relations or of none.
            "pg_class" if few.is_some() => classes::with_sizes(&make()?, &seen)?,
            _ if few.is_some() => make()?,
            "pg_class" => classes::with_sizes(&seen.known.rows(relation, display, make)?, &seen)?,
            _ => seen.known.rows(relation, display, make)?,
        };
        batches.push(of_users);
        Ok(batches)
    }
}

impl SchemaProvider for SystemSchema {
    fn table_names(&self) -> Vec<String> {
        relations::all(self.version()).iter().filter(|r| r.schema == self.schema).map(|r| r.name.to_string()).collect()
    }

    fn table_exist(&self, name: &str) -> bool {
        relations::find_in(self.version(), self.schema, name).is_some()
    }

    fn table<'s, 'n, 'f>(&'s self, name: &'n str) -> BoxFuture<'f, Result<Option<Arc<dyn TableProvider>>>>
    where
        's: 'f,
        'n: 'f,
    {
        self.open(name, None)
    }
}

impl SystemSchema {
    fn version(&self) -> PostgresVersion {
        self.cell.settings().lock().postgres_version()
    }

    fn rows(&self, seen: &VisibleCatalog<'_>, name: &str) -> Vec<Row> {
        if self.schema == "information_schema" {
            let role = self.cell.identity().map_or(PUBLIC, |identity| identity.current);
            return information::rows(seen, name, role);
        }
        match name {
            "pg_class" => classes::classes(seen),
            "pg_attribute" => classes::attributes(seen),
            "pg_attrdef" => classes::defaults(seen),
            "pg_type" => classes::row_types(seen).into_iter().chain(types::rows(seen)).collect(),
            "pg_collation" => text_objects::collations(seen.catalog, seen.version),
            "pg_ts_config" => text_objects::configurations(seen.catalog),
            "pg_ts_config_map" => text_objects::mappings(seen.catalog),
            "pg_ts_dict" => text_objects::dictionaries(seen.catalog),
            "pg_ts_template" => text_objects::templates(seen.catalog),
            "pg_range" => ranges::rows(seen.catalog),
            "pg_enum" => types::labels(seen.catalog),
            "pg_trigger" => triggers::rows(seen.catalog),
            "pg_proc" => routines::rows(seen.catalog),
            "pg_aggregate" => routines::aggregates(seen),
            "pg_namespace" => classes::namespaces(seen.catalog),
            "pg_depend" => dependencies::rows(seen),
            "pg_rewrite" => rules::rows(seen),
            "pg_index" => indexes::indexes(seen.listed),
            "pg_constraint" => {
                constraints::constraints(seen).into_iter().chain(domains::checks(seen.catalog)).chain(not_nulls::rows(seen)).collect()
            }
            "pg_description" => comments::descriptions(seen),
            "pg_shdescription" => comments::shared(seen.catalog),
            "pg_extension" => extensions::rows(seen.catalog),
            "pg_am" => extensions::access_methods(seen.catalog),
            "pg_opclass" => extensions::operator_classes(seen.catalog),
            "pg_opfamily" => extensions::operator_families(seen.catalog),
            "pg_available_extensions" => extensions::available(seen.catalog),
            "pg_available_extension_versions" => extensions::versions(seen.catalog),
            "pg_timezone_names" => time_zones::rows(),
            "pg_database" => server::databases(seen.catalog, seen.version),
            "pg_roles" => access::roles(seen.catalog, false),
            "pg_authid" => access::roles(seen.catalog, true),
            "pg_user" => access::users(seen.catalog, false),
            "pg_shadow" => access::users(seen.catalog, true),
            "pg_group" => access::groups(seen.catalog),
            "pg_auth_members" => access::members(seen.catalog, seen.version),
            "pg_default_acl" => access::defaults(seen.catalog, seen.version),
            "pg_db_role_setting" => access::role_settings(seen.catalog),
            "pg_settings" => server::settings(&self.cell),
            "pg_prepared_statements" => server::prepared_statements(&self.cell),
            "pg_cursors" => server::cursors(&self.cell),
            "pg_stat_all_tables" | "pg_stat_user_tables" | "pg_statio_all_tables" | "pg_statio_user_tables" => {
                usage::tables(seen, &self.cell)
            }
            "pg_stat_all_indexes" | "pg_stat_user_indexes" | "pg_statio_all_indexes" | "pg_statio_user_indexes" => {
                usage::indexes(seen.catalog, &self.cell)
            }
            "pg_stat_progress_copy" => server::progress(&self.cell, true),
            "pg_stat_progress_create_index" => server::progress(&self.cell, false),
            "pg_tables" => server::tables(seen),
            "pg_inherits" => partitions::inherits(seen.catalog),
            "pg_partitioned_table" => partitions::partitioned(seen.catalog),
            "pg_event_trigger" => objects::event_triggers::rows(seen.catalog),
            "pg_publication" => objects::publications::publications(seen.catalog),
            "pg_publication_rel" => objects::publications::listed_tables(seen.catalog),
            "pg_publication_namespace" => objects::publications::listed_schemas(seen.catalog),
            "pg_publication_tables" => objects::publications::sent_tables(seen),
            "pg_foreign_data_wrapper" => foreign::pg_wrappers(seen.catalog),
            "pg_foreign_server" => foreign::pg_servers(seen.catalog),
            "pg_foreign_table" => foreign::pg_tables(seen.catalog),
            "pg_policy" => policies::policies(seen.catalog),
            "pg_policies" => policies::listed(seen),
            "pg_indexes" => server::indexes(seen),
            "pg_views" => server::views(seen),
            "pg_matviews" => server::materialized_views(seen),
            "pg_sequence" => sequences::pg_sequence(seen.catalog),
            "pg_sequences" => sequences::pg_sequences(&self.cell, seen.catalog),
            _ => vec![],
        }
    }
}

/// Returns the cached rows of `pg_class` or `pg_attribute` that describe the system relations themselves, or `None` for any other relation.
fn system_batch(relation: &'static Relation) -> Result<Option<RecordBatch>> {
    static MADE: LazyLock<Mutex<HashMap<(i64, PostgresVersion), RecordBatch>>> = LazyLock::new(Mutex::default);
    let rows: fn(PostgresVersion) -> Vec<Row> = match (relation.schema, relation.name) {
        ("pg_catalog", "pg_class") => classes::system_classes,
        ("pg_catalog", "pg_attribute") => classes::system_attributes,
        _ => return Ok(None),
    };
    if let Some(made) = MADE.lock().get(&(relation.oid, relation.version)) {
        return Ok(Some(made.clone()));
    }
    let made = rows::batch(relation, &relation.arrow(), &rows(relation.version))?;
    MADE.lock().insert((relation.oid, relation.version), made.clone());
    Ok(Some(made))
}
