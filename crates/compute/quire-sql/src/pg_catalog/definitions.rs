//! Reads stored views and checks for the system catalogs. A view that no longer binds is shown as it is stored, so that its owner can
//! recreate it.

use quire_binder::deparse::Printer;
use quire_binder::tree::{Query, Statement};
use quire_binder::{Binder, Options, stored};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{ColumnDef, ColumnId, SqlType, TableDef, TypeId, ViewDef};

use crate::lower::definitions::columns_read;
use crate::lower::environment::SessionEnvironment;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::transaction::scope::ScopeCell;

/// The columns that a CHECK reads, in the order of their first use.
pub(super) fn check_columns(cell: &ScopeCell, table: &TableDef, sql: &str) -> Vec<ColumnId> {
    columns_read(cell, table, sql).unwrap_or_default()
}

/// Returns the listed views in which a column has a default, each as a table with only its columns.
pub(super) fn views_with_defaults(seen: &VisibleCatalog<'_>) -> Vec<TableDef> {
    seen.listed.views.values().filter(|view| !view.defaults.is_empty()).map(|view| quire_binder::tree::as_table(view)).collect()
}

/// Binds a view's query. Returns `None` if it no longer binds.
pub(super) fn view_query(cell: &ScopeCell, view: &ViewDef) -> Option<Query> {
    stored::view(&SessionEnvironment::new(cell), view).ok().map(|(query, _)| query)
}

/// Formats a view's query, for `pg_get_viewdef`.
pub(super) fn view(seen: &VisibleCatalog<'_>, view: &ViewDef, pretty: bool, wrap: Option<i64>) -> String {
    let names: Vec<String> = match view.rows_in().and_then(|rows| seen.catalog.tables.get(&rows)) {
        Some(rows) => rows.columns.iter().map(|column| column.name.clone()).collect(),
        None => view.columns.iter().map(|(name, _)| name.clone()).collect(),
    };
    let env = SessionEnvironment::new(seen.cell);
    let print = |query: &Query| {
        let printer = Printer::shown(&env).pretty(pretty || wrap.is_some()).omitting_sole_relation(seen.version == PostgresVersion::V18);
        printer.view(query, &names, &view.reads, wrap.unwrap_or(0)).ok()
    };
    view_query(seen.cell, view).as_ref().and_then(print).unwrap_or_else(|| format!(" {};", view.sql))
}

/// Returns a view's columns. Their domains and fractional-second precision are not stored in the catalog, and are derived from the query.
pub(super) fn view_columns(seen: &VisibleCatalog<'_>, view: &ViewDef) -> Vec<ColumnDef> {
    let mut columns = quire_binder::tree::as_table(view).columns;
    columns
        .iter_mut()
        .zip(view_collations(seen.cell, seen.catalog, view).unwrap_or_default())
        .for_each(|(column, collation)| column.collation = collation);
    let may_say_more = |column: &ColumnDef| {
        matches!(
            column.ty.element().unwrap_or(column.ty),
            SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz | SqlType::Interval
        ) || seen
            .catalog
            .types
            .0
            .values()
            .any(|ty| ty.domain().is_some_and(|domain| domain.ty == column.ty || Some(domain.ty) == column.ty.element()))
    };
    // The domains of `information_schema` are over common types, so only a view that meets a domain is bound for their sake.
    let mut tables = view.reads.iter().filter_map(|read| seen.catalog.tables.get(&read.id));
    let meets_domain = view.sql.contains("domain:") || tables.any(|table| table.columns.iter().any(|column| column.domain.is_some()));
    let query = (meets_domain || columns.iter().any(may_say_more)).then(|| view_query(seen.cell, view)).flatten();
    for (column, bound) in columns.iter_mut().zip(query.iter().flat_map(|query| &query.columns)) {
        if bound.ty.sql_type(seen.catalog) == Some(column.ty) {
            let domain = std::iter::once(bound.ty).chain(bound.ty.element(seen.catalog)).find(|ty| ty.is_domain(seen.catalog));
            column.domain = domain.map(|ty| TypeId(ty.oid));
            column.digits = bound.ty.element(seen.catalog).unwrap_or(bound.ty).column_digits();
        }
    }
    columns
}

/// Returns the collations of a view's columns; `None` if nothing that the view reads has a collation or a COLLATE clause, or if its query
/// does not bind.
pub(crate) fn view_collations(
    cell: &ScopeCell,
    catalog: &quire_types::Catalog,
    view: &ViewDef,
) -> Option<Vec<Option<quire_types::Collation>>> {
    let (mut views, mut visited, mut has_source) = (vec![view], std::collections::BTreeSet::new(), false);
    while let Some(view) = views.pop() {
        let mut tables = view.reads.iter().filter_map(|read| catalog.tables.get(&read.id));
        has_source |= view.sql.contains(" COLLATE ") || tables.any(|table| table.collations().next().is_some());
        views.extend(
            view.reads.iter().filter(|read| visited.insert(read.id)).filter_map(|read| catalog.views.get(&read.id)).map(|view| &**view),
        );
    }
    let env = has_source.then(|| SessionEnvironment::new(cell))?;
    let mut binder = Binder::new(&env, Options { expands: true, ..Options::default() }, vec![]);
    let query = binder.view_query(catalog.views.get(&view.id)?).ok()?;
    let mut statement = Statement::Query(Box::new(query));
    binder.apply_collations_to(&mut statement).ok()?;
    Some(statement.columns()?.iter().map(|column| column.collation.clone()).collect())
}
