//! The wrapper `lake`, servers and foreign tables, in `pg_catalog` and in `information_schema`.

use datafusion::common::ScalarValue;
use quire_lake::options::{self, ListedOptions, WRAPPER};
use quire_types::{Catalog, FIRST_ROLE, PUBLIC, Rights, RoleId, ServerDef};

use crate::base::builtin::OWNER;
use crate::pg_catalog::access;
use crate::pg_catalog::rows::{Row, oid, text, texts};
use crate::postgres::oids::schema_name;

/// The oid of the catalog `pg_foreign_server`.
pub(super) const SERVERS: i64 = 1417;
/// The oid of the catalog `pg_foreign_data_wrapper`.
pub(super) const WRAPPERS: i64 = 2328;
/// The oid of the wrapper `lake`: below those of users' objects, and above those of PostgreSQL's.
pub(super) const WRAPPER_OID: i64 = 16_000;

/// Whether the catalogs list the wrapper. They do so only in a database with servers, so that tools which compare or copy schemas see
/// nothing in other databases that PostgreSQL lacks.
pub(super) fn lists_wrapper(catalog: &Catalog) -> bool {
    catalog.own_servers().next().is_some()
}

/// Returns options as an array of `name=value`.
pub(super) fn option_array(options: &ListedOptions) -> ScalarValue {
    texts(options.iter().map(|option| format!("{}={}", option.0, option.1)))
}

/// Returns the rows of `pg_foreign_data_wrapper`.
pub(crate) fn pg_wrappers(catalog: &Catalog) -> Vec<Row> {
    let row = || Row::from([("oid", oid(WRAPPER_OID)), ("fdwname", text(WRAPPER)), ("fdwowner", oid(OWNER))]);
    lists_wrapper(catalog).then(row).into_iter().collect()
}

/// Returns the rows of `pg_foreign_server`.
pub(crate) fn pg_servers(catalog: &Catalog) -> Vec<Row> {
    let row = |server: &ServerDef| {
        let mut row = Row::from([
            ("oid", oid(server.id.0)),
            ("srvname", text(&server.name)),
            ("srvowner", access::owner(catalog, server.rights_target())),
            ("srvfdw", oid(WRAPPER_OID)),
            ("srvtype", ScalarValue::Utf8(server.server_type.clone())),
            ("srvversion", ScalarValue::Utf8(server.version.clone())),
            ("srvoptions", option_array(&options::of_server(server))),
        ]);
        access::rights_on(catalog, server.rights_target()).into_iter().for_each(|rights| row.insert("srvacl", rights));
        row
    };
    catalog.own_servers().map(|server| row(server)).collect()
}

/// Returns the rows of `pg_foreign_table`.
pub(crate) fn pg_tables(catalog: &Catalog) -> Vec<Row> {
    let rows = catalog.tables.values().filter_map(|table| {
        let foreign = table.foreign.as_ref()?;
        let options = option_array(&options::of_source(&foreign.source));
        Some(Row::from([("ftrelid", oid(table.id.0)), ("ftserver", oid(foreign.server.0)), ("ftoptions", options)]))
    });
    rows.collect()
}

/// Returns the rows of `information_schema.foreign_data_wrappers`.
pub(crate) fn standard_wrappers(catalog: &Catalog) -> Vec<Row> {
    let mut row = wrapper_names(catalog);
    row.insert("authorization_identifier", text(catalog.access.name_of(FIRST_ROLE.0)));
    row.insert("foreign_data_wrapper_language", text("c"));
    if lists_wrapper(catalog) { vec![row] } else { vec![] }
}

/// Returns the rows of the `information_schema` view `view` about the servers that a role owns or may use.
pub(crate) fn standard_servers(catalog: &Catalog, view: &str, role: RoleId) -> Vec<Row> {
    let mut rows = vec![];
    for server in catalog.own_servers() {
        let target = server.rights_target();
        if catalog.rights_of(role, target, Rights::USAGE | Rights::OWNERSHIP).is_empty() {
            continue;
        }
        let mut row = server_names(catalog, server);
        row.extend(wrapper_names(catalog));
        row.insert("foreign_server_type", ScalarValue::Utf8(server.server_type.clone()));
        row.insert("foreign_server_version", ScalarValue::Utf8(server.version.clone()));
        row.insert("authorization_identifier", access::owner_name(catalog, target));
        match view {
            "foreign_servers" => rows.push(row),
            "foreign_server_options" => rows.extend(with_options(&row, options::of_server(server))),
            _ => rows.extend(usage_privileges(catalog, server)),
        }
    }
    rows
}

/// Returns the rows of the `information_schema` view `view` about foreign tables: the tables, their options or those of their columns.
pub(crate) fn standard_tables(catalog: &Catalog, view: &str) -> Vec<Row> {
    let mut rows = vec![];
    for table in catalog.tables.values() {
        let Some(foreign) = &table.foreign else { continue };
        let mut row = catalog.server(foreign.server).map(|server| server_names(catalog, server)).unwrap_or_default();
        let names = match view {
            "column_options" => ["table_catalog", "table_schema", "table_name"],
            _ => ["foreign_table_catalog", "foreign_table_schema", "foreign_table_name"],
        };
        row.insert(names[0], text(catalog.own_name()));
        row.insert(names[1], text(schema_name(catalog, table.schema)));
        row.insert(names[2], text(&table.name));
        match view {
            "foreign_tables" => rows.push(row),
            "foreign_table_options" => rows.extend(with_options(&row, options::of_source(&foreign.source))),
            _ => {
                for column in &table.columns {
                    row.insert("column_name", text(&column.name));
                    rows.extend(with_options(&row, foreign.columns.get(&column.id).map(options::of_column).unwrap_or_default()));
                }
            }
        }
    }
    rows
}

fn usage_privileges(catalog: &Catalog, server: &ServerDef) -> Vec<Row> {
    let target = server.rights_target();
    let name = |role: RoleId| text(if role == PUBLIC { "PUBLIC".to_string() } else { catalog.access.name_of(role) });
    let grants = catalog.grants_on(target);
    let rows = grants.iter().map(|grant| {
        let is_grantable = grant.grantable.contains(Rights::USAGE) || grant.to == catalog.owner_of(target);
        Row::from([
            ("grantor", name(grant.by)),
            ("grantee", name(grant.to)),
            ("object_catalog", text(catalog.own_name())),
            ("object_schema", text("")),
            ("object_name", text(&server.name)),
            ("object_type", text("FOREIGN SERVER")),
            ("privilege_type", text("USAGE")),
            ("is_grantable", text(if is_grantable { "YES" } else { "NO" })),
        ])
    });
    rows.collect()
}

fn wrapper_names(catalog: &Catalog) -> Row {
    Row::from([("foreign_data_wrapper_catalog", text(catalog.own_name())), ("foreign_data_wrapper_name", text(WRAPPER))])
}

fn server_names(catalog: &Catalog, server: &ServerDef) -> Row {
    Row::from([("foreign_server_catalog", text(catalog.own_name())), ("foreign_server_name", text(&server.name))])
}

/// Returns a copy of a row for each option, with the option's name and value.
fn with_options(row: &Row, options: ListedOptions) -> Vec<Row> {
    let rows = options.into_iter().map(|option| {
        let mut row = row.clone();
        row.extend(Row::from([("option_name", text(option.0)), ("option_value", text(option.1))]));
        row
    });
    rows.collect()
}
