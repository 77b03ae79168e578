//! `(home).*` in a select list, and `unnest(homes)` in FROM: the parts of a row, each as a column.
//!
//! Which parts there are depends on the row's type. Where `row_types` does not find it, the row is left as it is.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, Query, Select, SelectItem, Statement, TableFactor, TableWithJoins, VisitorMut,
};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::row_types::{RowTypes, factors};
use crate::names::whole_rows::name_of;
use crate::names::{function_relations, rows_in_changes, set_calls, unnested_rows};
use crate::syntax::ast::without_parentheses;
use crate::syntax::casts::cast_to;
use crate::syntax::expressions::nested;
use crate::syntax::function_forms::ALL_ATTRIBUTES;
use crate::syntax::identifiers::fold;
use crate::syntax::set_returning::gives_members;
use crate::syntax::type_operators::is_unnest;
use crate::syntax::user_calls::called;

/// Whether an expression is all parts of a row.
pub(crate) fn is_spread(expr: &Expr) -> bool {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else { return false };
    matches!(access_chain.last(), Some(AccessExpr::Dot(Expr::Identifier(name))) if name.value == ALL_ATTRIBUTES)
}

/// Writes them out in all queries of a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let _: ControlFlow<()> = statement.visit(&mut SpreadRows { resolver, written: Written::new(resolver), queries: vec![], from: vec![] });
}

struct SpreadRows<'a> {
    resolver: &'a Resolver<'a>,
    written: Written<'a>,
    /// WITH queries in sight by their names, innermost last.
    queries: Vec<(String, Query)>,
    /// The relations of the selects and changes under way, likewise.
    from: Vec<Vec<TableWithJoins>>,
}

impl VisitorMut for SpreadRows<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        self.queries.extend(ctes.map(|cte| (fold(&cte.alias.name), cte.query.as_ref().clone())));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.leave();
        self.queries.truncate(self.queries.len() - query.with.as_ref().map_or(0, |with| with.cte_tables.len()));
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        self.from.push(rows_in_changes::changed_tables(statement).into_iter().cloned().collect());
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, _: &mut Statement) -> ControlFlow<()> {
        self.from.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.from.push(select.from.clone());
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(row) = unnested_rows::array_of(factor).and_then(|array| self.type_of(&[], array)?.element())
            && let Some(query) = self.types().parts_of(row).and_then(|parts| unnested_rows::query_of(factor, row, &parts))
        {
            // Those behind it may take its columns apart.
            if let Some(from) = self.from.last_mut() {
                from.insert(0, TableWithJoins { relation: query.clone(), joins: vec![] });
            }
            *factor = query;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.from.pop();
        let is_found = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(expr) if is_spread(expr));
        if !select.projection.iter().any(is_found) {
            return ControlFlow::Continue(());
        }
        let mut items = vec![];
        for item in std::mem::take(&mut select.projection) {
            match &item {
                SelectItem::UnnamedExpr(expr) if is_spread(expr) => match self.columns_of(select, expr) {
                    Some(columns) => items.extend(columns),
                    None => items.push(item),
                },
                _ => items.push(item),
            }
        }
        select.projection = items;
        ControlFlow::Continue(())
    }
}

impl SpreadRows<'_> {
    fn types(&self) -> RowTypes<'_> {
        RowTypes { resolver: self.resolver, queries: &self.queries }
    }

    /// The type of an expression that sees these relations, and those around it.
    fn type_of(&self, own: &[TableWithJoins], expr: &Expr) -> Option<SqlType> {
        let around = self.from.iter().rev().flat_map(|from| factors(from));
        self.types().type_of(&factors(own).into_iter().chain(around).collect::<Vec<_>>(), expr)
    }

    /// The columns that stand for all parts of a row.
    fn columns_of(&mut self, select: &Select, spread: &Expr) -> Option<Vec<SelectItem>> {
        let Expr::CompoundFieldAccess { root, access_chain } = spread else { return None };
        let steps = &access_chain[..access_chain.len() - 1];
        let row = match steps {
            [] => root.as_ref().clone(),
            steps => Expr::CompoundFieldAccess { root: root.clone(), access_chain: steps.to_vec() },
        };
        let ty = self.type_of(&select.from, &row);
        let mut item = without_parentheses(&row).clone();
        set_calls::unnest(&mut item, self.resolver.catalog);
        let root = match ty {
            _ if !is_unnest(&item) => root.clone(),
            // Out of an array a row of a type comes as its text.
            Some(ty) => Box::new(nested(cast_to(item, ty))),
            None => Box::new(nested(item)),
        };
        let column = |name: String| {
            let name = Ident::with_quote('"', name);
            let steps = steps.iter().cloned().chain([AccessExpr::Dot(Expr::Identifier(name.clone()))]).collect();
            SelectItem::ExprWithAlias { expr: Expr::CompoundFieldAccess { root: root.clone(), access_chain: steps }, alias: name }
        };
        let catalog = self.resolver.catalog;
        let names = match without_parentheses(&row) {
            Expr::Function(call) if let Some(id) = called(&call.name) => function_relations::columns(catalog.functions.get(id)?, catalog)?,
            Expr::Function(call) if gives_members(&fold(call.name.0.last()?.as_ident()?)) => vec!["key".into(), "value".into()],
            _ => match ty {
                Some(ty) => self.types().parts_of(ty)?,
                None => {
                    // As a part of the row, only the first of its name can be asked for.
                    let mut seen = HashSet::new();
                    let item = |(name, expr): (String, Expr)| match seen.insert(name.clone()) {
                        true => column(name),
                        false => SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) },
                    };
                    return Some(self.columns_of_relation(select, &row)?.into_iter().map(item).collect());
                }
            },
        };
        Some(names.into_iter().map(column).collect())
    }

    /// `(t).*`
    fn columns_of_relation(&mut self, select: &Select, row: &Expr) -> Option<Vec<(String, Expr)>> {
        let Expr::Identifier(name) = without_parentheses(row) else { return None };
        let factor = factors(&select.from).into_iter().find(|factor| name_of(factor).as_ref() == Some(&fold(name)))?;
        self.written.columns_of(factor)
    }
}
