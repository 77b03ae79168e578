//! NOT NULL as a constraint with a name, which is how PostgreSQL 18 lists it. At 15 there are no such constraints.
//!
//! A column stores the name that its constraint was given. All other names are derived when they are needed, as PostgreSQL generates them.

use std::sync::Arc;

use quire_error::quoted;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{Catalog, ColumnDef, SchemaId, TableDef, TypeDef};

use crate::pg_catalog::rows::{Row, count, numbers, oid, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::generated_names::free_name;
use crate::postgres::oids::{domain_not_null_oid, not_null_oid, table_of_not_null};

/// The most columns that a table has.
const COLUMNS_MAX: usize = 1600;
const SUFFIX: &str = "not_null";

/// The NOT NULL constraint of a table's column.
pub(crate) struct NotNull {
    /// The column's index in its table.
    pub(crate) place: usize,
    pub(crate) name: String,
    /// The number of parents in which the column is NOT NULL.
    pub(crate) parents: usize,
    is_local: bool,
}

/// Returns a table's NOT NULL constraints in the order of its columns.
pub(crate) fn of_table(catalog: &Catalog, table: &TableDef) -> Vec<NotNull> {
    let mut found: Vec<NotNull> = vec![];
    for (place, column) in table.columns.iter().enumerate().filter(|(_, column)| column.refuses_null()) {
        // An inherited constraint has the name that it has in the table that declares it.
        let mut declaring = (table, column);
        while let Some(above) = inherited_from(catalog, declaring.0, declaring.1) {
            declaring = above;
        }
        let is_taken = |name: &str| {
            table.constraints.iter().any(|other| other.name == name)
                || found.iter().any(|other| other.name == name)
                || table.columns[place + 1..].iter().any(|later| later.not_null.name.as_deref() == Some(name))
        };
        // Another constraint may have the given name, because PostgreSQL 15 allows that.
        let given = declaring.1.not_null.name.clone().filter(|name| !is_taken(name));
        let name = given.unwrap_or_else(|| free_name(&declaring.0.name, &column.name, SUFFIX, is_taken));
        let parents = catalog.parents(table).filter(|parent| required_column(parent, &column.name).is_some()).count();
        let is_local = declaring.0.id == table.id && !(table.is_partition() && parents > 0);
        found.push(NotNull { place, name, parents, is_local });
    }
    found
}

/// Returns the table's NOT NULL constraint that has this name, given or generated.
pub(crate) fn named(catalog: &Catalog, table: &TableDef, name: &str) -> Option<NotNull> {
    of_table(catalog, table).into_iter().find(|constraint| constraint.name == name)
}

/// Returns the parent and its column from which a column has its NOT NULL, or `None` if the table declares it itself.
fn inherited_from<'a>(catalog: &'a Catalog, table: &'a TableDef, column: &ColumnDef) -> Option<(&'a TableDef, &'a ColumnDef)> {
    if column.not_null.name.is_some() || !table.is_partition() && table.inheritance.own_columns.contains(&column.id) {
        return None;
    }
    catalog.parents(table).find_map(|parent| Some((&**parent, required_column(parent, &column.name)?)))
}

fn required_column<'a>(table: &'a TableDef, name: &str) -> Option<&'a ColumnDef> {
    table.columns.iter().find(|column| column.name == name && column.passes_on_not_null())
}

/// Returns the name of a domain's NOT NULL constraint, if the type is a domain that has one.
pub(super) fn of_domain(ty: &TypeDef) -> Option<String> {
    let domain = ty.domain().filter(|domain| domain.not_null)?;
    Some(free_name(&ty.name, "", SUFFIX, |name| domain.checks.iter().any(|(other, _)| other == name)))
}

/// Returns the `pg_constraint` rows of the NOT NULL constraints of tables and domains.
pub(crate) fn rows(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let mut rows = vec![];
    if seen.version == PostgresVersion::V15 {
        return rows;
    }
    for table in seen.listed.tables.values() {
        for constraint in of_table(seen.catalog, table) {
            let options = &table.columns[constraint.place].not_null;
            let mut row = common(not_null_oid(table, constraint.place), constraint.name, table.schema);
            row.insert("convalidated", truth(!options.not_valid));
            row.insert("connoinherit", truth(options.no_inherit));
            row.extend(Row::from([
                ("conrelid", oid(table.id.0)),
                ("conkey", numbers([constraint.place as i16 + 1])),
                ("conislocal", truth(constraint.is_local)),
                ("coninhcount", count(constraint.parents)),
            ]));
            rows.push(row);
        }
    }
    for ty in seen.catalog.types.0.values() {
        let Some(name) = of_domain(ty) else { continue };
        let mut row = common(domain_not_null_oid(ty.id), name, ty.schema);
        row.insert("contypid", oid(ty.id.0));
        rows.push(row);
    }
    rows
}

fn common(id: i64, name: String, schema: SchemaId) -> Row {
    Row::from([
        ("oid", oid(id)),
        ("conname", text(name)),
        ("connamespace", oid(schema.0)),
        ("contype", text("n")),
        ("conenforced", truth(true)),
        ("convalidated", truth(true)),
        ("conislocal", truth(true)),
        ("confupdtype", text(" ")),
        ("confdeltype", text(" ")),
        ("confmatchtype", text(" ")),
    ])
}

/// Implements `pg_get_constraintdef` for a NOT NULL constraint.
pub(super) fn definition(seen: &VisibleCatalog<'_>, id: i64) -> Option<String> {
    if seen.version == PostgresVersion::V15 {
        return None;
    }
    let is_its_domain = |ty: &Arc<TypeDef>| domain_not_null_oid(ty.id) == id && of_domain(ty).is_some();
    if seen.catalog.types.0.values().any(is_its_domain) {
        return Some("NOT NULL".to_string());
    }
    (0..COLUMNS_MAX).find_map(|place| {
        let table = seen.catalog.tables.get(&table_of_not_null(id, place))?;
        let column = table.columns.get(place).filter(|column| column.refuses_null() && not_null_oid(table, place) == id)?;
        let no_inherit = if column.not_null.no_inherit { " NO INHERIT" } else { "" };
        let not_valid = if column.not_null.not_valid { " NOT VALID" } else { "" };
        Some(format!("NOT NULL {}{no_inherit}{not_valid}", quoted(&column.name)))
    })
}
