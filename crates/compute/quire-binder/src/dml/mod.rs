//! INSERT, UPDATE, DELETE and MERGE.
//!
//! A change is first bound as it was written. Expansion, which PostgreSQL calls rewriting, then replaces the `old` and `new` of
//! RETURNING and updatable views, fills in defaults, finds the arbiter of ON CONFLICT and adds the policies.

mod arbiter;
mod assignments;
mod defaults;
mod insert;
mod merge;
mod returning;
mod rights;
mod stages;
pub mod updatable;

use std::collections::HashMap;

use quire_error::sqlstate;
use quire_syntax::marks;
use sqlparser::ast;

pub use self::arbiter::BoundIndex;
pub use self::stages::StagedQuery;
use crate::tree::walk::Node;
use crate::tree::{Action, CURRENT_OF, Change, Expr, HiddenColumn, Position, Relation, Source};
use crate::{Binder, Clause, Result, SqlError, Type};

impl Binder<'_> {
    /// Binds an INSERT, UPDATE, DELETE or MERGE in the current query level, which must have no relations yet.
    pub(crate) fn change(&mut self, statement: &ast::Statement, with: Option<&ast::With>) -> Result<Change> {
        if matches!(statement, ast::Statement::Merge(_)) && with.is_some_and(|with| with.recursive) {
            return Err(SqlError::syntax("WITH RECURSIVE is not supported for MERGE statement"));
        }
        let with = self.with_clause(with)?;
        let mut change = match statement {
            ast::Statement::Insert(insert) => self.insert_statement(insert)?,
            ast::Statement::Update(update) => self.update_statement(update)?,
            ast::Statement::Delete(delete) => self.delete_statement(delete)?,
            ast::Statement::Merge(merge) => self.merge_statement(merge)?,
            _ => return Err(SqlError::internal("the statement changes no rows")),
        };
        self.require_to_change(&mut change, None);
        if self.options.expands {
            self.expand_change(&mut change)?;
        }
        Ok(Change { with, next_id: self.new_id(), ..change })
    }

    fn expand_change(&mut self, change: &mut Change) -> Result<()> {
        let is_read = self.is_read(&change.target);
        self.expand_versions(change)?;
        let role = self.expand_target(change, is_read)?;
        self.expand_deleted_place(change);
        self.expand_defaults(change)?;
        let has_arbiter = self.find_arbiter(change, role)?;
        self.add_change_policies(change, role, is_read || has_arbiter)?;
        check_returned_columns(change)
    }

    /// Makes the RETURNING of a DELETE read `ctid` when the row is found, as it reads `old.ctid`.
    fn expand_deleted_place(&mut self, change: &mut Change) {
        let (Action::Delete, Some(returning)) = (&change.action, &mut change.returning) else { return };
        if hidden_column_in(&returning.values, &change.target, &[HiddenColumn::Ctid]).is_none() {
            return;
        }
        let (id, place) = (self.new_id(), change.target.hidden(HiddenColumn::Ctid));
        let as_found = HashMap::from([(HiddenColumn::Ctid.id(change.target.id), Expr::column(id, place.ty))]);
        returning.values.iter_mut().for_each(|value| *value = value.with_columns(&as_found));
        returning.found.push((id, place));
    }

    fn update_statement(&mut self, update: &ast::Update) -> Result<Change> {
        let target = self.changed_factor(&update.table.relation)?;
        let from = match &update.from {
            Some(ast::UpdateTableFromKind::AfterSet(tables) | ast::UpdateTableFromKind::BeforeSet(tables)) => self.sources(tables)?,
            None => vec![],
        };
        let filter = update.selection.as_ref().map(|filter| self.change_filter(filter, &target)).transpose()?;
        let returning = self.returning(update.returning.as_deref(), &target)?;
        let action = Action::Update(self.assignments(&target, &update.assignments)?);
        Ok(Change { from, filter, returning, ..Change::new(target, action) })
    }

    fn delete_statement(&mut self, delete: &ast::Delete) -> Result<Change> {
        let (ast::FromTable::WithFromKeyword(tables) | ast::FromTable::WithoutKeyword(tables)) = &delete.from;
        let [table] = tables.as_slice() else { return Err(SqlError::syntax("DELETE is from one table")) };
        let target = self.changed_factor(&table.relation)?;
        let from = self.sources(delete.using.as_deref().unwrap_or_default())?;
        let filter = delete.selection.as_ref().map(|filter| self.change_filter(filter, &target)).transpose()?;
        let returning = self.returning(delete.returning.as_deref(), &target)?;
        Ok(Change { from, filter, returning, ..Change::new(target, Action::Delete) })
    }

    fn changed_factor(&mut self, factor: &ast::TableFactor) -> Result<Relation> {
        let target = self.target_factor(factor)?;
        self.changeable(target)
    }

    /// Adds the relation that a statement names as its target to the scope, whatever its kind.
    fn target_factor(&mut self, factor: &ast::TableFactor) -> Result<Relation> {
        let ast::TableFactor::Table { name, alias, .. } = factor else {
            return Err(SqlError::syntax("a table's name is expected"));
        };
        self.add_target(name, alias.as_ref().map(|alias| &alias.name), marks::is_only(factor))
    }

    /// Resolves the table or view that a statement modifies, and adds it to the scope.
    fn changed_relation(&mut self, name: &ast::ObjectName, alias: Option<&ast::Ident>, only: bool) -> Result<Relation> {
        let target = self.add_target(name, alias, only)?;
        self.changeable(target)
    }

    /// Returns a statement's target, unless it is of a kind whose rows cannot be changed.
    fn changeable(&self, target: Relation) -> Result<Relation> {
        let refused = |kind: &str, name: &str| Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot change {kind} \"{name}\"")));
        match &target.source {
            Source::Table(table) if updatable::is_materialized(&table.def, self.catalog) => refused("materialized view", &table.def.name),
            Source::Table(_) | Source::View(..) => Ok(target),
            Source::Sequence(sequence) => refused("sequence", &sequence.name),
            Source::System(_, name) => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for table {name}"))),
            _ => refused("relation", &target.name),
        }
    }

    /// Binds the WHERE clause of an UPDATE or DELETE, which may be CURRENT OF.
    fn change_filter(&mut self, filter: &ast::Expr, target: &Relation) -> Result<Expr> {
        let Some((name, span)) = marks::current_of(filter) else { return self.condition(filter, Clause::Where, "WHERE") };
        let at = Position::from(span);
        let variable = match self.options.variables {
            Some(variables) => variables.find(self, &[name.to_string()], at)?,
            None => None,
        };
        let cursor = match variable {
            Some(variable) => self.cast(variable, Type::TEXT)?,
            None => Expr::text(name, Type::TEXT),
        };
        let table = self.cast(target.hidden(HiddenColumn::TableOid), Type::INT8)?;
        self.call(CURRENT_OF, vec![cursor, table, target.hidden(HiddenColumn::RowId)], at)
    }
}

/// Rejects system columns in RETURNING that are not known of a written row.
fn check_returned_columns(change: &Change) -> Result<()> {
    use HiddenColumn::{Cmax, Cmin, Ctid, TableOid, Xmax, Xmin};
    let (Some(returning), Source::Table(table)) = (&change.returning, &change.target.source) else { return Ok(()) };
    let is_insert = matches!(change.action, Action::Insert(..));
    let has_children = !is_insert && !table.only && !table.def.has_only_own_rows();
    let mut unknown = vec![Xmin, Cmin, Cmax];
    // Only rows that go to one table in a known order have known places.
    unknown.extend((table.def.is_partitioned() || has_children || matches!(change.action, Action::Merge(_))).then_some(Ctid));
    match table.def.is_partitioned() {
        true => unknown.extend(is_insert.then_some(Xmax)),
        false => unknown.extend(has_children.then_some(TableOid)),
    }
    // Of the rows that ON CONFLICT replaces, no more is known than of written rows.
    let replaced = returning.found.iter().filter(|_| is_insert).map(|(_, value)| value);
    match hidden_column_in(returning.values.iter().chain(replaced), &change.target, &unknown) {
        Some(_) => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot retrieve a system column in this context")),
        None => Ok(()),
    }
}

/// Returns the first system column of `relation`, among the listed ones, that any of the values reads.
fn hidden_column_in<'e>(values: impl IntoIterator<Item = &'e Expr>, relation: &Relation, among: &[HiddenColumn]) -> Option<HiddenColumn> {
    let mut found = None;
    for value in values {
        value.walk(&mut |node| {
            if let Node::Expr(expr) = node {
                found = found.or_else(|| among.iter().copied().find(|column| expr.as_column() == Some(column.id(relation.id))));
            }
            found.is_none()
        });
    }
    found
}
