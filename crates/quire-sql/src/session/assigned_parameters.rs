//! Parameters whose values are put into columns, and therefore have the types of these.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast::{
    Assignment, Delete, DoUpdate, Expr, FromTable, Ident, Insert, MergeAction, MergeInsertKind, ObjectName, OnConflict, OnConflictAction,
    OnInsert, SelectItem, SetExpr, Statement, TableFactor, TableObject,
};
use quire_types::{PolicyCommand, SqlType, TableDef};

use crate::base::result::WireType;
use crate::dml::set_clause::assigned_parameters;
use crate::names::resolver::Resolver;
use crate::session::connection::Session;
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::identifiers::fold;
use crate::syntax::queries;

type Found = BTreeMap<usize, WireType>;

/// Adds the types of such parameters to those that are known. What is wrong with the statement is said by who plans it.
pub(super) fn find(session: &Session, statement: &Statement, found: &mut Found) {
    let changed = |table: &TableFactor| {
        let TableFactor::Table { name, .. } = table else { return None };
        let (path, catalog) = (session.statement.search_path(), session.statement.cell.get().catalog);
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        resolver.changed_relation(name, PolicyCommand::Update).ok().map(|relation| relation.shown().clone())
    };
    match statement {
        Statement::Insert(insert) => {
            let Ok(table) = session.statement.insert_table(insert) else { return };
            let types = column_types(&table, &insert.columns);
            match insert.source.as_ref().map(|source| source.body.as_ref()) {
                Some(SetExpr::Values(values)) => values.rows.iter().for_each(|row| inserted(row.iter(), &types, found)),
                Some(SetExpr::Select(select)) => inserted(select.projection.iter().map_while(value), &types, found),
                _ => {}
            }
            do_update(insert).into_iter().for_each(|update| assigned(&table, &update.assignments, found));
        }
        Statement::Update(update) => {
            changed(&update.table.relation).into_iter().for_each(|table| assigned(&table, &update.assignments, found))
        }
        Statement::Merge(merge) => {
            let Some(table) = changed(&merge.table) else { return };
            for clause in &merge.clauses {
                match &clause.action {
                    MergeAction::Update(update) => assigned(&table, &update.assignments, found),
                    MergeAction::Insert(insert) if let MergeInsertKind::Values(values) = &insert.kind => {
                        let types = column_types(&table, &insert.columns);
                        values.rows.iter().for_each(|row| inserted(row.iter(), &types, found));
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
}

/// The expressions of ON CONFLICT DO UPDATE, and those of RETURNING, as queries: for the planner to say what their parameters are.
pub(super) fn queries_beside(statement: &Statement) -> impl Iterator<Item = Statement> {
    query_of_conflicts(statement).into_iter().chain(query_of_returned(statement))
}

fn query_of_returned(statement: &Statement) -> Option<Statement> {
    let (items, from) = match statement {
        Statement::Insert(Insert { returning, table: TableObject::TableName(name), table_alias, .. }) => {
            (returning, queries::table(name.clone(), table_alias.as_ref().map(|alias| alias.alias.clone())))
        }
        Statement::Update(update) => (&update.returning, update.table.clone()),
        Statement::Delete(Delete { returning, from: FromTable::WithFromKeyword(from), .. }) => (returning, from.first()?.clone()),
        _ => return None,
    };
    let values = items.as_ref()?.iter().filter_map(value).enumerate().map(|(at, value)| queries::item(value.clone(), at.to_string()));
    Some(Statement::Query(queries::select(values.collect(), vec![from], None)))
}

fn query_of_conflicts(statement: &Statement) -> Option<Statement> {
    let Statement::Insert(insert @ Insert { table: TableObject::TableName(name), .. }) = statement else { return None };
    let update = do_update(insert)?;
    let values = update.assignments.iter().enumerate().map(|(at, assignment)| queries::item(assignment.value.clone(), at.to_string()));
    let own = queries::table(name.clone(), insert.table_alias.as_ref().map(|alias| alias.alias.clone()));
    let excluded = queries::table(name.clone(), Some(Ident::new("excluded")));
    Some(Statement::Query(queries::select(values.collect(), vec![own, excluded], update.selection.clone())))
}

fn do_update(insert: &Insert) -> Option<&DoUpdate> {
    match &insert.on {
        Some(OnInsert::OnConflict(OnConflict { action: OnConflictAction::DoUpdate(update), .. })) => Some(update),
        _ => None,
    }
}

fn value(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

fn column_types(table: &TableDef, columns: &[ObjectName]) -> Vec<SqlType> {
    if columns.is_empty() {
        return table.columns.iter().map(|column| column.ty).collect();
    }
    let names = columns.iter().filter_map(|column| column.0.last()?.as_ident()).map(fold);
    names.filter_map(|name| table.column_index(&name)).map(|at| table.columns[at].ty).collect()
}

fn inserted<'a>(row: impl Iterator<Item = &'a Expr>, types: &[SqlType], found: &mut Found) {
    for (n, ty) in row.zip(types).filter_map(|(value, ty)| Some((parameter_number(value)?, ty))) {
        found.entry(n).or_insert(WireType::of(*ty));
    }
}

fn assigned(table: &TableDef, assignments: &[Assignment], found: &mut Found) {
    for (name, ty) in assigned_parameters(table, assignments) {
        if let Some(n) = name.strip_prefix('$').and_then(|n| n.parse().ok()) {
            found.entry(n).or_insert(WireType::of(ty));
        }
    }
}
