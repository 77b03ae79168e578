//! Domains: what `pg_type` says of them beyond other types, their CHECKs in `pg_constraint`, and their relations of `information_schema`.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::stored::Site;
use quire_types::{Catalog, ColumnDef, DomainDef, SqlType, TypeDef};

use crate::lower::shown_expressions::{self, Node};
use crate::names::extension_types;
use crate::names::user_types::domain_default;
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::builtin_types;
use crate::postgres::oids::{domain_check_oid, schema_name};

fn all(catalog: &Catalog) -> impl Iterator<Item = (&Arc<TypeDef>, &DomainDef)> {
    catalog.types.with_system_domains().filter_map(|ty| Some((ty, ty.domain()?)))
}

fn category(ty: SqlType) -> &'static str {
    match ty {
        SqlType::Enum(_) => "E",
        SqlType::Composite(_) => "C",
        SqlType::Bool => "B",
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Name => "S",
        SqlType::Figure(_) => "G",
        SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => "D",
        SqlType::Interval => "T",
        ty if ty.arrow().is_numeric() => "N",
        _ => "U",
    }
}

/// Returns the `pg_type` columns that are specific to a domain.
pub(super) fn type_row(seen: &VisibleCatalog<'_>, ty: &TypeDef, domain: &DomainDef) -> Row {
    let base = quire_values::oid_of(domain.ty);
    let info = builtin_types::by_oid(base.into());
    let mut row = Row::from([
        ("typlen", int(quire_values::typlen(domain.ty))),
        ("typbyval", truth(info.is_some_and(|info| info.by_value))),
        ("typtype", text("d")),
        ("typcategory", text(category(domain.ty))),
        ("typinput", text("domain_in")),
        ("typoutput", text("-")),
        ("typreceive", text("domain_recv")),
        ("typsend", text("-")),
        ("typalign", text(info.map_or("i", |info| &info.align))),
        ("typstorage", text(info.map_or("p", |info| &info.storage))),
        ("typcollation", oid(domain.collation.as_ref().map_or(info.map_or(0, |info| info.collation), |own| own.oid.into()))),
        ("typbasetype", oid(domain.over.map_or(base, |over| over.0))),
        ("typtypmod", int(if domain.over.is_some() { -1 } else { quire_values::typmod(domain.ty) })),
        ("typnotnull", truth(domain.not_null)),
    ]);
    if extension_types::extension_of(domain.ty).is_some() {
        row.insert("typstorage", text(extension_types::storage(domain.ty)));
    }
    if let Some(default) = &domain.default {
        row.insert("typdefault", text(shown_expressions::shown(seen.cell, Site::Default("", base_of(domain)), default, false)));
        row.insert("typdefaultbin", Node::DomainDefault.of(ty.id.0, 0));
    }
    row
}

/// Returns the `pg_constraint` rows of domains' CHECK constraints.
pub(crate) fn checks(catalog: &Catalog) -> Vec<Row> {
    let of = |ty: &Arc<TypeDef>, ordinal: usize, (name, _): &(String, String)| {
        Row::from([
            ("oid", oid(domain_check_oid(ty.id, ordinal))),
            ("conname", text(name)),
            ("connamespace", oid(ty.schema.0)),
            ("contype", text("c")),
            ("contypid", oid(ty.id.0)),
            ("convalidated", truth(true)),
            ("conenforced", truth(true)),
            ("conislocal", truth(true)),
            ("confupdtype", text(" ")),
            ("confdeltype", text(" ")),
            ("confmatchtype", text(" ")),
            ("conbin", Node::DomainCheck.of(ty.id.0, ordinal)),
        ])
    };
    let mut rows = vec![];
    for (ty, domain) in all(catalog) {
        rows.extend(domain.checks.iter().enumerate().map(|(ordinal, check)| of(ty, ordinal, check)));
    }
    rows
}

/// Implements `pg_get_constraintdef` for the CHECK constraint of a domain.
pub(super) fn check_definition(seen: &VisibleCatalog<'_>, id: i64, pretty: bool) -> Option<String> {
    all(seen.catalog).find_map(|(ty, domain)| {
        let (_, (_, sql)) = domain.checks.iter().enumerate().find(|(ordinal, _)| domain_check_oid(ty.id, *ordinal) == id)?;
        Some(format!("CHECK ({})", shown_expressions::shown(seen.cell, Site::Domain(base_of(domain)), sql, pretty)))
    })
}

/// Whether a column's default is inherited from its domain, and so is shown only for the domain.
pub(crate) fn gives_default(catalog: &Catalog, column: &ColumnDef) -> bool {
    Type::element_domain(column, catalog).is_none()
        && column.domain.is_some_and(|id| column.default.is_some() && column.default == domain_default(&catalog.types, id))
}

// --- information_schema -------------------------------------------------------------------------

fn named(catalog: &Catalog, ty: &TypeDef) -> Row {
    Row::from([
        ("domain_catalog", text(catalog.own_name())),
        ("domain_schema", text(schema_name(catalog, ty.schema))),
        ("domain_name", text(&ty.name)),
    ])
}

/// Returns the `information_schema` type columns of a domain whose base type is another domain.
fn over(catalog: &Catalog, domain: &DomainDef) -> Option<Row> {
    let ty = catalog.types.get(domain.over?)?;
    let schema = text(schema_name(catalog, ty.schema));
    Some(Row::from([("data_type", text("USER-DEFINED")), ("udt_schema", schema), ("udt_name", text(&ty.name))]))
}

/// Returns the `information_schema.columns` values that describe a column's domain, if it has one.
pub(crate) fn of_column(catalog: &Catalog, column: &ColumnDef) -> Option<Row> {
    let ty = catalog.types.get(column.domain?)?;
    if Type::element_domain(column, catalog).is_some() {
        return Some(Row::from([("udt_schema", text(schema_name(catalog, ty.schema))), ("udt_name", text(format!("_{}", ty.name)))]));
    }
    let mut row = named(catalog, ty);
    ty.domain().and_then(|domain| over(catalog, domain)).into_iter().for_each(|of| row.extend(of));
    Some(row)
}

/// Returns the rows of `information_schema.domains`. `of_type` supplies the columns that describe the base type.
pub(crate) fn domains(seen: &VisibleCatalog<'_>, of_type: impl Fn(SqlType) -> Row) -> Vec<Row> {
    let catalog = seen.catalog;
    let rows = all(catalog).map(|(ty, domain)| {
        let mut row = of_type(domain.ty);
        row.extend(named(catalog, ty));
        over(catalog, domain).into_iter().for_each(|of| row.extend(of));
        if let Some(default) = &domain.default {
            row.insert("domain_default", text(shown_expressions::shown(seen.cell, Site::Default("", base_of(domain)), default, false)));
        }
        row
    });
    rows.collect()
}

/// Returns the rows of `information_schema.domain_constraints`.
pub(crate) fn constraints(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for (ty, domain) in all(catalog) {
        for (name, _) in &domain.checks {
            let mut row = named(catalog, ty);
            row.extend(Row::from([
                ("constraint_catalog", text(catalog.own_name())),
                ("constraint_schema", text(schema_name(catalog, ty.schema))),
                ("constraint_name", text(name)),
                ("is_deferrable", text("NO")),
                ("initially_deferred", text("NO")),
            ]));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `information_schema.column_domain_usage`.
pub(crate) fn columns(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for table in catalog.tables.values() {
        let columns = table.columns.iter().filter(|column| Type::element_domain(column, catalog).is_none());
        for (column, ty) in columns.filter_map(|column| Some((column, catalog.types.get(column.domain?)?))) {
            let mut row = named(catalog, ty);
            row.extend(Row::from([
                ("table_catalog", text(catalog.own_name())),
                ("table_schema", text(schema_name(catalog, table.schema))),
                ("table_name", text(&table.name)),
                ("column_name", text(&column.name)),
            ]));
            rows.push(row);
        }
    }
    rows
}

fn base_of(domain: &DomainDef) -> Type {
    Type::of_declared(domain.ty, domain.over)
}
