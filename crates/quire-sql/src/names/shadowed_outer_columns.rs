//! `(SELECT max(price) AS total FROM item HAVING total > 0) FROM invoice`: in HAVING, and within an expression of ORDER BY, a name is no result's
//! but a column's, which may be of a query further out. The planner would take the result. So such columns are written with their relations.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, VisitorMut};
use quire_walk::{Visit, VisitMut, visit_expressions};

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::shadowed_columns::aliases;
use crate::syntax::ast::has_subquery;
use crate::syntax::column_names::is_column;
use crate::syntax::identifiers::fold;

/// Does so in all selects of a statement whose relations have their schemas.
pub(super) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let mut search = Search { depth: 0, names: vec![] };
    let _: ControlFlow<()> = VisitMut::visit(statement, &mut search);
    if !search.names.is_empty() {
        let _: ControlFlow<()> = VisitMut::visit(statement, &mut Outer { written: Written::new(resolver), names: search.names });
    }
}

/// Finds the names of subqueries' results that stand in such places.
struct Search {
    /// Queries under way.
    depth: usize,
    names: Vec<String>,
}

impl Search {
    fn note(&mut self, select: &Select, within: &impl Visit) {
        let aliases = aliases(select);
        let _: ControlFlow<()> = visit_expressions(within, |expr| {
            if let Expr::Identifier(name) = expr {
                self.names.extend(Some(fold(name)).filter(|name| aliases.contains(name)));
            }
            ControlFlow::Continue(())
        });
    }
}

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        if let (2.., SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
            (self.depth, query.body.as_ref(), &query.order_by)
        {
            keys.iter().filter(|key| !is_column(&key.expr)).for_each(|key| self.note(select, &key.expr));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let (2.., Some(condition)) = (self.depth, &select.having) {
            self.note(select, condition);
        }
        ControlFlow::Continue(())
    }
}

struct Outer<'a> {
    written: Written<'a>,
    names: Vec<String>,
}

impl VisitorMut for Outer<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.written.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut columns = self.written.columns_in(&select.from).unwrap_or_default();
        columns.retain(|(name, _)| self.names.contains(name));
        let items = select.projection.iter_mut().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        let readers = items.chain(&mut select.selection).chain(&mut select.having).filter(|expr| has_subquery(expr));
        readers.for_each(|expr| self.written.name_columns(expr, &columns));
        ControlFlow::Continue(())
    }
}
