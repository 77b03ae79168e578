//! The system columns `xmin` and `xmax`, by which tools tell whether a row has changed. Rows do not know their transactions here, but each
//! version of one has a place of its own, and later versions have later places: so both are computed from `ctid`.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, Ident, Query, Select, SelectItem, Statement, TableFactor, Visitor, VisitorMut};
use quire_types::Catalog;
use quire_walk::{Visit, VisitMut, visit_expressions};

use crate::planner::system_columns::{ROW_PLACE, called};
use crate::syntax::ast::call;
use crate::syntax::column_names::shown;
use crate::syntax::identifiers::fold;
use crate::table::row_places::{DELETED_BY, WRITTEN_BY};

/// Each with the function that computes it. A version is written by a single step, so its commands have the number 0, like `xmax`.
const COLUMNS: [(&str, &str); 4] = [("xmin", WRITTEN_BY), ("xmax", DELETED_BY), ("cmin", DELETED_BY), ("cmax", DELETED_BY)];

/// Puts calls in their places. Unlike in PostgreSQL a table may have columns of these names: where the statement reads or makes one, it is meant.
pub(crate) fn rewrite(statement: &mut Statement, catalog: impl Fn() -> Arc<Catalog>) {
    let names_one = |expr: &Expr| Defined::found_if(COLUMNS.iter().any(|(column, _)| names(expr, column)));
    if visit_expressions(statement, names_one).is_continue() {
        return;
    }
    for (column, function) in COLUMNS {
        let is_named =
            visit_expressions(statement, |expr| if names(expr, column) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) });
        if is_named.is_continue() || Visit::visit(&*statement, &mut Defined { column, catalog: &catalog() }).is_break() {
            continue;
        }
        let _: ControlFlow<()> = VisitMut::visit(statement, &mut Calls { column, function, relations: vec![] });
    }
}

struct Calls {
    column: &'static str,
    function: &'static str,
    /// Of the queries under way, innermost last: what their relations are called, and whether each is a table.
    relations: Vec<Vec<(String, bool)>>,
}

impl Calls {
    /// Whether the column, named so, is a table's: of a subquery it is a result.
    fn is_of_table(&self, qualifier: Option<&Ident>) -> bool {
        let mut around = self.relations.iter().rev();
        match qualifier.map(fold) {
            Some(name) => around.flatten().find(|(own, _)| *own == name).is_none_or(|(_, is_table)| *is_table),
            None => around.find(|own| !own.is_empty()).is_none_or(|own| own.iter().any(|(_, is_table)| *is_table)),
        }
    }

    fn enter(&mut self, select: Option<&Select>) {
        let factors = select
            .iter()
            .flat_map(|select| &select.from)
            .flat_map(|from| std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation)));
        // Names of WITH queries have no schema.
        let is_result = |factor: &TableFactor| match factor {
            TableFactor::Table { name, .. } => name.0.len() == 1,
            other => matches!(other, TableFactor::Derived { .. }),
        };
        self.relations.push(factors.map(|factor| (called(factor).map(fold).unwrap_or_default(), !is_result(factor))).collect());
    }
}

impl VisitorMut for Calls {
    type Break = ();

    // For its ORDER BY.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.enter(query.body.as_select());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.relations.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.enter(Some(select));
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && names(expr, self.column)
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::new(self.column) };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.relations.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if !names(expr, self.column) {
            return ControlFlow::Continue(());
        }
        let mut parts = if let Expr::CompoundIdentifier(parts) = expr { parts.clone() } else { vec![] };
        parts.pop();
        if self.is_of_table(parts.last()) {
            let place = Ident::new(ROW_PLACE);
            let place = if parts.is_empty() { Expr::Identifier(place) } else { Expr::CompoundIdentifier([parts, vec![place]].concat()) };
            *expr = call(self.function, vec![place]);
        }
        ControlFlow::Continue(())
    }
}

fn names(expr: &Expr, column: &str) -> bool {
    let last = match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    };
    last.is_some_and(|name| name.value.eq_ignore_ascii_case(column) && fold(name) == column)
}

/// Breaks at what gives a statement a column of the name.
struct Defined<'a> {
    column: &'a str,
    catalog: &'a Catalog,
}

impl Defined<'_> {
    fn found_if(is_found: bool) -> ControlFlow<()> {
        if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn is_in(&self, relation: &str) -> bool {
        let mut tables = self.catalog.tables.values().filter(|table| table.name == relation);
        let mut views = self.catalog.views.values().filter(|view| view.name == relation);
        tables.any(|table| table.column_index(self.column).is_some())
            || views.any(|view| view.columns.iter().any(|(name, _)| name == self.column))
            || crate::postgres::relations::find("pg_catalog", relation)
                .is_some_and(|own| own.columns.iter().any(|own| own.name == self.column))
    }
}

impl Visitor for Defined<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let mut listed = query.with.iter().flat_map(|with| &with.cte_tables).flat_map(|cte| &cte.alias.columns);
        Defined::found_if(listed.any(|listed| fold(&listed.name) == self.column))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        // Results have been given their names, also those that are the column itself.
        let is_it = |item: &SelectItem| match item {
            SelectItem::ExprWithAlias { expr, alias } => shown(&fold(alias)) == self.column && !reads(expr, self.column),
            _ => false,
        };
        Defined::found_if(select.projection.iter().any(is_it))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let (alias, is_in_table) = match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                (alias, name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| self.is_in(&fold(name))))
            }
            TableFactor::Derived { alias, .. } | TableFactor::NestedJoin { alias, .. } => (alias, false),
            // Nobody knows here what a function gives.
            _ => return ControlFlow::Break(()),
        };
        Defined::found_if(is_in_table || alias.iter().flat_map(|alias| &alias.columns).any(|listed| fold(&listed.name) == self.column))
    }
}

fn reads(expr: &Expr, column: &str) -> bool {
    visit_expressions(expr, |expr| Defined::found_if(names(expr, column))).is_break()
}
