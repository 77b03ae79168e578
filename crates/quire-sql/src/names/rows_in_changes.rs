//! Whole rows in statements that change rows: `UPDATE t SET seen = t::text RETURNING t`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    FromTable, Ident, Insert, MergeAction, MergeClause, MergeInsertKind, ObjectName, OnConflictAction, OnInsert, SelectItem, Statement,
    TableObject, TableWithJoins, UpdateTableFromKind,
};
use quire_walk::VisitMut;

use crate::names::merge_clauses::is_matched;
use crate::names::resolver::Resolver;
use crate::names::whole_rows::{WholeRows, gather, name_of};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;

/// The row that was to be inserted.
const EXCLUDED: &str = "excluded";

/// What the relations are called whose rows such a statement may name.
pub(super) fn relation_names(statement: &Statement) -> Vec<String> {
    let mut names = vec![];
    match statement {
        Statement::Insert(insert) => names.extend(called(insert).map(|name| fold(&name)).into_iter().chain([EXCLUDED.to_string()])),
        Statement::Merge(merge) => names.extend([&merge.source, &merge.table].into_iter().filter_map(name_of)),
        _ => changed_tables(statement).iter().for_each(|table| gather(table, false, &mut |factor, _| names.extend(name_of(factor)))),
    }
    names
}

/// The relations of an UPDATE or a DELETE.
pub(super) fn changed_tables(statement: &Statement) -> Vec<&TableWithJoins> {
    match statement {
        Statement::Update(update) => {
            let others = match &update.from {
                Some(UpdateTableFromKind::BeforeSet(tables) | UpdateTableFromKind::AfterSet(tables)) => tables.as_slice(),
                None => &[],
            };
            std::iter::once(&update.table).chain(others).collect()
        }
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables)) = &delete.from;
            tables.iter().chain(delete.using.iter().flatten()).collect()
        }
        _ => vec![],
    }
}

/// RETURNING, and the relations whose columns it may name.
pub(super) fn returned<'a>(change: &'a Statement, resolver: &Resolver<'_>) -> Option<(&'a [SelectItem], Vec<TableWithJoins>)> {
    let (returning, tables) = match change {
        Statement::Insert(insert) => (&insert.returning, inserted(insert, resolver).into_iter().take(1).collect()),
        Statement::Update(update) => (&update.returning, changed_tables(change).into_iter().cloned().collect()),
        Statement::Delete(delete) => (&delete.returning, changed_tables(change).into_iter().cloned().collect()),
        _ => return None,
    };
    Some((returning.as_deref()?, tables))
}

/// What an INSERT calls its table.
fn called(insert: &Insert) -> Option<Ident> {
    match (&insert.table_alias, &insert.table) {
        (Some(alias), _) => Some(alias.alias.clone()),
        (None, TableObject::TableName(name)) => name.0.last()?.as_ident().cloned(),
        _ => None,
    }
}

/// Parts of a statement that see other relations than the rest of it. They are taken out of it while that is visited.
pub(super) enum Aside {
    Nothing,
    Insert { on: Option<OnInsert>, returning: Option<Vec<SelectItem>> },
    Merge { clauses: Vec<MergeClause> },
}

impl WholeRows<'_> {
    /// Begins a statement.
    pub(super) fn enter_change(&mut self, statement: &mut Statement) {
        let scope = self.relations(changed_tables(statement));
        self.scopes.push(scope);
        let aside = match statement {
            Statement::Update(update) => {
                self.name_rows(update.returning.as_deref_mut().unwrap_or_default());
                Aside::Nothing
            }
            Statement::Delete(delete) => {
                self.name_rows(delete.returning.as_deref_mut().unwrap_or_default());
                Aside::Nothing
            }
            Statement::Insert(insert) => {
                let tables = inserted(insert, self.resolver());
                let (mut on, mut returning) = (insert.on.take(), insert.returning.take());
                self.within(&tables, |rows| {
                    if let Some(OnInsert::OnConflict(on)) = &mut on
                        && let OnConflictAction::DoUpdate(update) = &mut on.action
                    {
                        update.assignments.iter_mut().try_for_each(|assignment| assignment.value.visit(rows))?;
                        update.selection.visit(rows)?;
                    }
                    rows.name_rows(returning.as_deref_mut().unwrap_or_default());
                    returning.visit(rows)
                });
                Aside::Insert { on, returning }
            }
            Statement::Merge(merge) => {
                let tables = [&merge.source, &merge.table].map(|factor| TableWithJoins { relation: factor.clone(), joins: vec![] });
                self.within(&tables, |rows| merge.on.visit(rows));
                let mut clauses = std::mem::take(&mut merge.clauses);
                for clause in &mut clauses {
                    let seen = if is_matched(clause) { &tables[..] } else { &tables[..1] };
                    self.within(seen, |rows| rows.clause(clause));
                }
                Aside::Merge { clauses }
            }
            _ => Aside::Nothing,
        };
        self.aside.push(aside);
    }

    /// The statement that was entered last is done.
    pub(super) fn leave_change(&mut self, statement: &mut Statement) {
        self.scopes.pop();
        match (self.aside.pop(), statement) {
            (Some(Aside::Insert { on, returning }), Statement::Insert(insert)) => (insert.on, insert.returning) = (on, returning),
            (Some(Aside::Merge { clauses }), Statement::Merge(merge)) => merge.clauses = clauses,
            _ => {}
        }
    }

    /// Visits what sees these relations.
    fn within(&mut self, tables: &[TableWithJoins], visit: impl FnOnce(&mut Self) -> ControlFlow<()>) {
        let scope = self.relations(tables.iter());
        self.scopes.push(scope);
        let _: ControlFlow<()> = visit(self);
        self.scopes.pop();
    }

    fn clause(&mut self, clause: &mut MergeClause) -> ControlFlow<()> {
        clause.predicate.visit(self)?;
        match &mut clause.action {
            MergeAction::Insert(insert) => match &mut insert.kind {
                MergeInsertKind::Values(values) => values.rows.iter_mut().try_for_each(|row| row.content.visit(self)),
                MergeInsertKind::Row => ControlFlow::Continue(()),
            },
            MergeAction::Update(update) => update.assignments.iter_mut().try_for_each(|assignment| assignment.value.visit(self)),
            MergeAction::Delete { .. } => ControlFlow::Continue(()),
        }
    }
}

/// The table of an INSERT, and the row that was to come into it, as relations with their schema.
fn inserted(insert: &Insert, resolver: &Resolver<'_>) -> Vec<TableWithJoins> {
    let (Some(alias), TableObject::TableName(name)) = (called(insert), &insert.table) else { return vec![] };
    let table = resolver.find_table(name).ok().flatten().map(|table| (table.schema, table.name.clone()));
    let found = table.or_else(|| resolver.find_view(name).ok().flatten().map(|view| (view.schema, view.name.clone())));
    let Some((schema, name)) = found.and_then(|(schema, name)| Some((resolver.catalog.schemas.get(&schema)?, name))) else { return vec![] };
    let name = ObjectName::from([&schema.name, &name].map(|part| Ident::with_quote('"', part)).to_vec());
    [alias, Ident::new(EXCLUDED)].map(|alias| queries::table(name.clone(), Some(alias))).to_vec()
}
