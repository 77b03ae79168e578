//! Formats stored expressions for users. A text that no longer binds is shown as it is stored, so that its owner can recreate the object.
//!
//! A column of type `pg_node_tree` holds a [`Node`], which only says where the definition is. `pg_get_expr` binds and prints it.

use datafusion::common::ScalarValue;
use quire_binder::stored::Site;
use quire_binder::{Clause, Type};
use quire_types::{
    ColumnDef, ConstraintKind, FunctionId, Generated, IndexKey, KeyPart, PolicyExpr, RowCondition, TableDef, TableId, TypeId, ViewDef,
};

use crate::lower::environment::SessionEnvironment;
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
    /// The row filter of a table in a publication, which is its owner.
    RowFilter,
}

impl Node {
    const ALL: [Node; 10] = {
        use Node::*;
        [
            ColumnDefault,
            Condition,
            IndexKeys,
            PartitionKeys,
            PolicyUsing,
            PolicyCheck,
            DomainDefault,
            DomainCheck,
            ArgumentDefaults,
            RowFilter,
        ]
    };

    /// Builds the `pg_node_tree` value that refers to the expression at position `place` in the table, domain or function `owner`.
    pub(crate) fn of(self, owner: u32, place: usize) -> ScalarValue {
        ScalarValue::Utf8(Some(format!("{{{self:?} {owner} {place}}}")))
    }
}

/// Implements `pg_get_expr`: formats the expression that a `pg_node_tree` value refers to. A partition bound is stored as text, and is
/// returned unchanged.
pub(crate) fn expression(cell: &ScopeCell, node: &str, pretty: bool) -> Option<String> {
    let Some(reference) = node.strip_prefix('{') else { return Some(node.into()) };
    let mut words = reference.strip_suffix('}')?.split(' ');
    let (kind, owner, place): (&str, u32, usize) = (words.next()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let catalog = cell.catalog();
    let table = catalog.tables.get(&TableId(owner)).map(|table| &**table);
    let domain = catalog.types.get(TypeId(owner)).and_then(|ty| ty.domain());
    let base = domain.map(|domain| Type::of_declared(domain.ty, domain.over));
    let keys = |table: &TableDef, keys: &[IndexKey]| {
        let texts = keys.iter().filter_map(|key| if let KeyPart::Expression { sql, .. } = &key.part { Some(sql) } else { None });
        texts.map(|sql| shown(cell, Site::Table(table, Clause::IndexExpression), sql, pretty)).collect::<Vec<_>>().join(", ")
    };
    Some(match Node::ALL.into_iter().find(|node| format!("{node:?}") == kind)? {
        Node::ColumnDefault if table.is_none() => view_default(cell, catalog.views.get(&TableId(owner))?, place, pretty)?,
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
        Node::RowFilter => {
            let listed = catalog.publications.get(&(catalog.database, owner))?.tables.get(place)?;
            row_filter(cell, catalog.tables.get(&listed.table)?, listed.filter.as_ref()?, pretty)
        }
        Node::ArgumentDefaults => {
            let arguments = catalog.functions.get(FunctionId(owner))?.given();
            let defaults =
                arguments.filter_map(|one| Some(shown(cell, Site::Default("", Type::of_function(one.ty)), one.default.as_ref()?, pretty)));
            defaults.collect::<Vec<_>>().join(", ")
        }
    })
}

pub(crate) fn shown(cell: &ScopeCell, site: Site<'_>, sql: &str, pretty: bool) -> String {
    let env = SessionEnvironment::new(cell);
    site.read(&env, sql).and_then(|bound| bound.shown(&env, pretty)).unwrap_or_else(|_| sql.into())
}

/// Formats the stored condition of a CHECK constraint or a partial index.
pub(crate) fn condition(cell: &ScopeCell, table: &TableDef, sql: &str, pretty: bool) -> String {
    shown(cell, Site::Table(table, Clause::Check), sql, pretty)
}

/// Formats a publication's row filter with the current names of its columns.
pub(crate) fn row_filter(cell: &ScopeCell, table: &TableDef, filter: &RowCondition, pretty: bool) -> String {
    let (env, mut then) = (SessionEnvironment::new(cell), table.clone());
    for column in &mut then.columns {
        match filter.columns.iter().find(|(id, _)| *id == column.id) {
            Some((_, name)) => column.name.clone_from(name),
            None if filter.columns.iter().any(|(_, name)| *name == column.name) => column.name.clear(),
            None => {}
        }
    }
    let shown = Site::Table(&then, Clause::Check).read(&env, &filter.sql).and_then(|mut bound| {
        for (bound, column) in bound.relations[0].columns.iter_mut().zip(&table.columns) {
            bound.name.clone_from(&column.name);
        }
        bound.shown(&env, pretty)
    });
    shown.unwrap_or_else(|_| filter.sql.clone())
}

pub(crate) fn policy(cell: &ScopeCell, table: &TableDef, condition: &PolicyExpr, pretty: bool) -> String {
    shown(cell, Site::Policy(table, &condition.reads), &condition.sql, pretty)
}

/// Formats a column's DEFAULT or generation expression, if it has one.
pub(crate) fn default(cell: &ScopeCell, table: &TableDef, column: &ColumnDef, pretty: bool) -> Option<String> {
    let (name, ty) = (&column.name, Type::of_column(column, &cell.catalog()));
    Some(match &column.generated {
        Some(Generated::Stored(sql)) => shown(cell, Site::Generated(table, name, ty), sql, pretty),
        _ => shown(cell, Site::Default(name, ty), column.default.as_ref()?, pretty),
    })
}

/// Formats the default of the column of a view at the index `place`, if it has one.
pub(crate) fn view_default(cell: &ScopeCell, view: &ViewDef, place: usize, pretty: bool) -> Option<String> {
    let (name, ty) = view.columns.get(place)?;
    Some(shown(cell, Site::Default(name, Type::of(*ty)), view.defaults.get(&place)?, pretty))
}
