//! Rewrites the stored expressions of all definitions, whose texts name enum labels and attributes of composite types.

use std::sync::Arc;

use quire_binder::stored::{self, Site};
use quire_binder::tree::Expr;
use quire_binder::tree::walk::{NodeMut, VisitMut};
use quire_binder::{Environment, Type, deparse};
use quire_types::{CatalogChange, FunctionChange, FunctionDef, TableDef, TriggerChange, TypeChange, TypeKind, ViewDef};

use crate::SqlError;
use crate::ddl::tables::expressions::stored_texts_mut;
use crate::lower::definitions::{bound_body, if_still_valid};

/// An edit that is applied to every stored expression in the catalog.
pub(crate) struct ExpressionRewrite<'a> {
    /// The binder's environment, with the catalog under which the expressions to rewrite were stored.
    pub(super) env: &'a dyn Environment,
    /// The function that edits each expression and returns whether it has changed it.
    pub(super) edit: &'a dyn Fn(&mut Expr) -> bool,
}

impl ExpressionRewrite<'_> {
    /// Rewrites the stored expressions of all definitions. Returns the catalog changes for views, triggers, domains and functions, and the
    /// new definitions of the changed tables.
    pub(super) fn all(&self) -> Result<(Vec<CatalogChange>, Vec<TableDef>), SqlError> {
        let (catalog, mut changes, mut tables) = (self.env.catalog(), vec![], vec![]);
        for was in catalog.types.0.values() {
            let mut now = was.as_ref().clone();
            let TypeKind::Domain(domain) = &mut now.kind else { continue };
            let base = Type::of_declared(domain.ty, domain.over);
            domain.default.iter_mut().try_for_each(|sql| self.text(Site::Default(&was.name, base), sql))?;
            domain.checks.iter_mut().try_for_each(|(_, sql)| self.text(Site::Domain(base), sql))?;
            changes.extend((now != **was).then(|| CatalogChange::Type(TypeChange { was: Some(was.clone()), now: Some(Arc::new(now)) })));
        }
        for view in catalog.views.values() {
            changes.extend(self.view(view)?.map(|view| CatalogChange::CreateView { view, replace: true }));
        }
        for was in catalog.functions.0.values() {
            let now = self.function(was)?;
            changes.extend(
                (now != **was).then(|| CatalogChange::Function(FunctionChange { was: Some(was.clone()), now: Some(Arc::new(now)) })),
            );
        }
        for table in catalog.tables.values() {
            for was in catalog.triggers_on(table.id) {
                let mut now = was.as_ref().clone();
                now.condition.iter_mut().try_for_each(|sql| self.text(Site::Trigger(table), sql))?;
                changes.extend(
                    (now != **was).then(|| CatalogChange::Trigger(TriggerChange { was: Some(was.clone()), now: Some(Arc::new(now)) })),
                );
            }
            tables.extend(Some(self.table(table)?).filter(|now| now != table.as_ref()));
        }
        Ok((changes, tables))
    }

    /// Rewrites the expressions in a view's query and defaults. Returns the new definition, or `None` if nothing changed.
    pub(super) fn view(&self, view: &ViewDef) -> Result<Option<ViewDef>, SqlError> {
        let mut now = view.clone();
        for (place, sql) in &mut now.defaults {
            let (name, ty) = &view.columns[*place];
            self.text(Site::Default(name, Type::of(*ty)), sql)?;
        }
        if let Some((mut query, _)) = if_still_valid(stored::view(self.env, view))?
            && self.changes(|visit| query.walk_mut(visit))
        {
            let names: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
            (now.sql, now.reads) = deparse::stored_view(self.env, &query, &names, &view.reads)?;
            return Ok(Some(now));
        }
        Ok((now.defaults != view.defaults).then_some(now))
    }

    fn table(&self, before: &TableDef) -> Result<TableDef, SqlError> {
        let mut table = before.clone();
        stored_texts_mut(&mut table, before, self.env.catalog()).into_iter().try_for_each(|(site, sql)| self.text(site, sql))?;
        for condition in table.row_security.policies.iter_mut().flat_map(|policy| policy.using.iter_mut().chain(&mut policy.check)) {
            let reads = condition.reads.clone();
            if let Some(mut bound) = if_still_valid(Site::Policy(before, &reads).read(self.env, &condition.sql))?
                && self.changes(|visit| bound.expr.walk_mut(visit))
            {
                (condition.sql, condition.reads) = bound.stored_with_reads(self.env)?;
            }
        }
        Ok(table)
    }

    fn function(&self, before: &FunctionDef) -> Result<FunctionDef, SqlError> {
        let mut function = before.clone();
        for argument in &mut function.arguments {
            let site = Site::Default("", Type::of_function(argument.ty));
            argument.default.iter_mut().try_for_each(|sql| self.text(site, sql))?;
        }
        if let Some((mut statements, _)) = if_still_valid(bound_body(self.env, before))?
            && self.changes(|visit| statements.iter_mut().for_each(|statement| statement.walk_mut(visit)))
        {
            function.body = deparse::stored_body(self.env, &statements)?;
        }
        Ok(function)
    }

    fn text(&self, site: Site<'_>, sql: &mut String) -> Result<(), SqlError> {
        if let Some(mut bound) = if_still_valid(site.read(self.env, sql))?
            && self.changes(|visit| bound.expr.walk_mut(visit))
        {
            *sql = bound.stored(self.env)?;
        }
        Ok(())
    }

    /// Applies the rewrite function to each expression that `walk` visits, and returns whether any changed.
    fn changes(&self, walk: impl FnOnce(&mut VisitMut<'_>)) -> bool {
        let mut is_changed = false;
        walk(&mut |node| {
            if let NodeMut::Expr(expr) = node {
                is_changed |= (self.edit)(expr);
            }
            true
        });
        is_changed
    }
}
