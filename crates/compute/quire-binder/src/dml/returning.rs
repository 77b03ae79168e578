//! RETURNING, with the relations `old` and `new` and with `merge_action()`.

use std::collections::{HashMap, HashSet};

use quire_error::sqlstate;
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::{fold, syntax_error};
use quire_syntax::marks;
use sqlparser::ast;

use crate::scope::Item;
use crate::tree::walk::Node;
use crate::tree::{
    Action, Case, Change, Expr, ExprKind, HiddenColumn, Id, MergeAction, Position, Relation, ReturnedVersion, Returning, Source,
};
use crate::{Binder, Clause, Result, SqlError, Type, Visibility};

impl Binder<'_> {
    /// Binds a RETURNING list, if there is one. The target must be in the scope of the current query level.
    pub(super) fn returning(&mut self, items: Option<&[ast::SelectItem]>, target: &Relation) -> Result<Option<Returning>> {
        let Some(items) = items else { return Ok(None) };
        let (in_scope, mut versions) = (self.scope.level().items.len(), vec![]);
        for (word, alias) in items.iter().map_while(marks::returning_option) {
            let version = self.declared_version(word, alias, &versions, target)?;
            versions.push(version);
        }
        let declared = versions.len();
        for (name, is_new) in [("old", false), ("new", true)] {
            if versions.iter().all(|version| version.is_new != is_new) && !self.has_item_named(name) {
                versions.push(ReturnedVersion { is_new, relation: self.add_version(name, target, true) });
            }
        }
        let (values, columns) = self.targets(&items[declared..], Clause::Returning)?;
        self.scope.level_mut().items.truncate(in_scope);
        if values.is_empty() {
            return Err(SqlError::syntax("RETURNING must have at least one column"));
        }
        let (read, mut kept) = (ids_read(&values), vec![]);
        for (place, version) in versions.into_iter().enumerate() {
            let of_target = target_values(&version.relation, target, &read);
            of_target.iter().for_each(|(_, value)| self.note_reads(value));
            if place < declared || !of_target.is_empty() {
                kept.push(version);
            }
        }
        Ok(Some(Returning { columns, values, versions: kept, found: vec![], merge_action: self.scope.level().merge_action }))
    }

    /// Binds an option of RETURNING WITH, such as `OLD AS o`.
    fn declared_version(
        &mut self,
        word: &ast::Ident,
        alias: &ast::Ident,
        earlier: &[ReturnedVersion],
        target: &Relation,
    ) -> Result<ReturnedVersion> {
        let (option, name) = (word.value.to_ascii_uppercase(), fold(alias));
        if word.quote_style.is_some() || !matches!(option.as_str(), "OLD" | "NEW") {
            return Err(syntax_error(word).at_span(word.span));
        }
        let is_new = option == "NEW";
        if earlier.iter().any(|version| version.is_new == is_new) {
            return Err(SqlError::syntax(format!("{option} cannot be specified multiple times")).at_span(word.span));
        }
        if self.has_item_named(&name) {
            let message = format!("table name \"{name}\" specified more than once");
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, message).at_span(word.span));
        }
        Ok(ReturnedVersion { is_new, relation: self.add_version(&name, target, false) })
    }

    fn has_item_named(&self, name: &str) -> bool {
        self.scope.visible_levels().any(|(_, level)| level.items.iter().any(|item| item.is_named(name)))
    }

    /// Adds a relation for `old` or `new` to the scope. Its columns have the names by which the statement knows the target's.
    fn add_version(&mut self, name: &str, target: &Relation, is_implicit: bool) -> Relation {
        let mut relation = self.relation_of_result(name, target.columns.clone(), target.source.clone());
        let own = |(name, value): &(String, Expr)| {
            let place = target.columns.iter().position(|column| Some(column.id) == value.as_column())?;
            Some((name.clone(), relation.columns[place].expr()))
        };
        let of_target = self.scope.level().items.iter().filter(|item| item.id() == Some(target.id));
        let columns = of_target.flat_map(|item| &item.columns).filter_map(own).collect();
        let item = Item { columns, visibility: Visibility::Qualified, is_implicit, ..Item::of(&relation) };
        self.scope.level_mut().items.push(item);
        relation.source = Source::Ephemeral(0);
        relation
    }

    /// Binds `merge_action()`. Outside the RETURNING list of a MERGE, returns `None` if a user has defined a function of that name.
    pub(crate) fn merge_action_call(&self, at: Position) -> Result<Option<Expr>> {
        if let Some(id) = self.scope.visible_levels().find_map(|(_, level)| level.merge_action) {
            return Ok(Some(Expr::column(id, Type::TEXT).at(at)));
        }
        if self.may_be_user_function("merge_action") {
            return Ok(None);
        }
        Err(at.error(sqlstate::SYNTAX_ERROR, "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command"))
    }

    /// Replaces `old` and `new` in RETURNING. `new` is the target's row unless that is deleted, and `old` is read when the row is found.
    pub(super) fn expand_versions(&mut self, change: &mut Change) -> Result<()> {
        let Some(returning) = change.returning.as_mut().filter(|returning| !returning.versions.is_empty()) else { return Ok(()) };
        let has_old = match &change.action {
            Action::Insert(_, conflict) => conflict.as_ref().is_some_and(|conflict| conflict.update.is_some()),
            Action::Update(_) | Action::Delete | Action::Merge(_) => true,
        };
        let is_written = match (&change.action, returning.merge_action) {
            (Action::Merge(clauses), Some(id)) if clauses.iter().any(|clause| clause.action == MergeAction::Delete) => {
                let operands = vec![Expr::column(id, Type::TEXT), Expr::text("DELETE", Type::TEXT)];
                Some(self.operator("<>", operands, Position::default())?)
            }
            _ => None,
        };
        let (read, mut values) = (ids_read(&returning.values), HashMap::new());
        for ReturnedVersion { is_new, relation } in std::mem::take(&mut returning.versions) {
            let exists = if is_new { change.action != Action::Delete } else { has_old };
            for (id, value) in target_values(&relation, &change.target, &read) {
                let ty = value.ty;
                let value = match &is_written {
                    _ if !exists => Expr::null(ty),
                    _ if !is_new => {
                        returning.found.push((id, value));
                        continue;
                    }
                    Some(is_written) => {
                        let case = Case { operand: None, branches: vec![[is_written.clone(), value]], otherwise: Expr::null(ty) };
                        Expr::new(ExprKind::Case(Box::new(case)), ty)
                    }
                    None => value,
                };
                values.insert(id, value);
            }
        }
        returning.values.iter_mut().for_each(|value| *value = value.with_columns(&values));
        Ok(())
    }
}

fn ids_read(values: &[Expr]) -> HashSet<Id> {
    let mut read = HashSet::new();
    for value in values {
        value.walk(&mut |node| {
            if let Node::Expr(expr) = node {
                read.extend(expr.as_column());
            }
            true
        });
    }
    read
}

/// Pairs each column of `old` or `new` that is read, including the hidden ones, with the same column of the target.
fn target_values(version: &Relation, target: &Relation, read: &HashSet<Id>) -> Vec<(Id, Expr)> {
    let plain = version.columns.iter().zip(&target.columns).map(|(own, column)| (own.id, column.expr()));
    let hidden = HiddenColumn::ALL.map(|column| (column.id(version.id), target.hidden(column)));
    plain.chain(hidden).filter(|(id, _)| read.contains(id)).collect()
}
