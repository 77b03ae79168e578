//! Formats stored definitions for users. A text that no longer binds is shown as it is stored, so that its owner can recreate the object.
//!
//! A column of type `pg_node_tree` holds a [`Node`], which only says where the definition is. `pg_get_expr` binds and prints it.

use datafusion::common::ScalarValue;
use quire_binder::deparse::Printer;
use quire_binder::stored::{self, Site};
use quire_binder::tree::{Query, Statement};
use quire_binder::{Binder, Clause, Options, Type};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{
    ColumnDef, ColumnId, ConstraintKind, FunctionId, Generated, IndexKey, KeyPart, PolicyExpr, SqlType, TableDef, TableId, TypeId, ViewDef,
};

use crate::lower::definitions::columns_read;
use crate::lower::environment::SessionEnvironment;
use crate::pg_catalog::rows::text;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::transaction::scope::ScopeCell;

/// The kinds of stored expressions that a `pg_node_tree` value in the system catalogs can refer to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Node {
    ColumnDefault,
    /// The condition of a CHECK constraint, or the predicate of a partial index.
    Condition,
    IndexKeys,
    PartitionKeys,
    PolicyUsing,
    PolicyCheck,
    DomainDefault,
    DomainCheck,
    ArgumentDefaults,
}

impl Node {
    const ALL: [Node; 9] = {
        use Node::*;
        [ColumnDefault, Condition, IndexKeys, PartitionKeys, PolicyUsing, PolicyCheck, DomainDefault, DomainCheck, ArgumentDefaults]
    };

    /// Builds the `pg_node_tree` value that refers to the expression at position `place` in the table, domain or function `owner`.
    pub(super) fn of(self, owner: u32, place: usize) -> ScalarValue {
        text(format!("{{{self:?} {owner} {place}}}"))
    }
}

/// Implements `pg_get_expr`: formats the expression that a `pg_node_tree` value refers to. A partition bound is stored as text, and is
/// returned unchanged.
pub(super) fn expression(seen: &VisibleCatalog<'_>, node: &str, pretty: bool) -> Option<String> {
    let Some(reference) = node.strip_prefix('{') else { return Some(node.into()) };
    let mut words = reference.strip_suffix('}')?.split(' ');
    let (kind, owner, place): (&str, u32, usize) = (words.next()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let (cell, table) = (seen.cell, seen.catalog.tables.get(&TableId(owner)).map(|table| &**table));
    let domain = seen.catalog.types.get(TypeId(owner)).and_then(|ty| ty.domain());
    let base = domain.map(|domain| Type::of_declared(domain.ty, domain.over));
    let keys = |table: &TableDef, keys: &[IndexKey]| {
        let texts = keys.iter().filter_map(|key| if let KeyPart::Expression { sql, .. } = &key.part { Some(sql) } else { None });
        texts.map(|sql| shown(cell, Site::Table(table, Clause::IndexExpression), sql, pretty)).collect::<Vec<_>>().join(", ")
    };
    Some(match Node::ALL.into_iter().find(|node| format!("{node:?}") == kind)? {
        Node::ColumnDefault if table.is_none() => view_default(cell, seen.catalog.views.get(&TableId(owner))?, place, pretty)?,
        Node::ColumnDefault => default(cell, table?, table?.columns.get(place)?, pretty)?,
        Node::Condition => match &table?.constraints.get(place)?.kind {
            ConstraintKind::Check(sql) => condition(cell, table?, sql, pretty),
            index => condition(cell, table?, index.index_form()?.predicate.as_ref()?, pretty),
        },
        Node::IndexKeys => keys(table?, &table?.constraints.get(place)?.kind.index_form()?.keys),
        Node::PartitionKeys => keys(table?, &table?.inheritance.key.as_ref()?.parts),
        Node::PolicyUsing => policy(cell, table?, table?.row_security.policies.get(place)?.using.as_ref()?, pretty),
        Node::PolicyCheck => policy(cell, table?, table?.row_security.policies.get(place)?.check.as_ref()?, pretty),
        Node::DomainDefault => shown(cell, Site::Default("", base?), domain?.default.as_ref()?, pretty),
        Node::DomainCheck => shown(cell, Site::Domain(base?), &domain?.checks.get(place)?.1, pretty),
        Node::ArgumentDefaults => {
            let arguments = seen.catalog.functions.get(FunctionId(owner))?.given();
            let defaults =
                arguments.filter_map(|one| Some(shown(cell, Site::Default("", Type::of_function(one.ty)), one.default.as_ref()?, pretty)));
            defaults.collect::<Vec<_>>().join(", ")
        }
    })
}

pub(super) fn shown(cell: &ScopeCell, site: Site<'_>, sql: &str, pretty: bool) -> String {
    let env = SessionEnvironment::new(cell);
    site.read(&env, sql).and_then(|bound| bound.shown(&env, pretty)).unwrap_or_else(|_| sql.into())
}

/// Formats the stored condition of a CHECK constraint or a partial index.
pub(super) fn condition(cell: &ScopeCell, table: &TableDef, sql: &str, pretty: bool) -> String {
    shown(cell, Site::Table(table, Clause::Check), sql, pretty)
}

/// The columns that a CHECK reads, in the order of their first use.
pub(super) fn check_columns(cell: &ScopeCell, table: &TableDef, sql: &str) -> Vec<ColumnId> {
    columns_read(cell, table, sql).unwrap_or_default()
}

pub(super) fn policy(cell: &ScopeCell, table: &TableDef, condition: &PolicyExpr, pretty: bool) -> String {
    shown(cell, Site::Policy(table, &condition.reads), &condition.sql, pretty)
}

/// Formats a column's DEFAULT or generation expression, if it has one.
pub(super) fn default(cell: &ScopeCell, table: &TableDef, column: &ColumnDef, pretty: bool) -> Option<String> {
    let (name, ty) = (&column.name, Type::of_column(column, &cell.catalog()));
    Some(match &column.generated {
        Some(Generated::Stored(sql)) => shown(cell, Site::Generated(table, name, ty), sql, pretty),
        _ => shown(cell, Site::Default(name, ty), column.default.as_ref()?, pretty),
    })
}

/// Formats the default of the column of a view at the index `place`, if it has one.
pub(super) fn view_default(cell: &ScopeCell, view: &ViewDef, place: usize, pretty: bool) -> Option<String> {
    let (name, ty) = view.columns.get(place)?;
    Some(shown(cell, Site::Default(name, Type::of(*ty)), view.defaults.get(&place)?, pretty))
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
    let query = columns.iter().any(may_say_more).then(|| view_query(seen.cell, view)).flatten();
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
