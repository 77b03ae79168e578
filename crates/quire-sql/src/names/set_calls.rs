//! Calls of users' functions that give rows, outside FROM. To the planner such a function gives a list, so `unnest` is written around it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Ident, Select, SelectItem, VisitorMut};
use quire_types::Catalog;
use quire_walk::VisitMut;

use crate::names::row_expansion::is_spread;
use crate::syntax::ast::call;
use crate::syntax::column_names::column_name;
use crate::syntax::type_operators::is_unnest;
use crate::syntax::user_calls::called;

/// Whether an expression is such a call.
pub(super) fn gives_rows(expr: &Expr, catalog: &Catalog) -> bool {
    matches!(expr, Expr::Function(call) if called(&call.name).and_then(|id| catalog.functions.get(id)).is_some_and(|function| function.returns_set))
}

/// Makes rows of it, if it is one.
pub(super) fn unnest(expr: &mut Expr, catalog: &Catalog) {
    if gives_rows(expr, catalog) {
        *expr = call("unnest", vec![expr.clone()]);
    }
}

/// Likewise of all in a tree, wherever they stand: where no rows can be made, that is refused as it is of `unnest`.
pub(super) fn write_out(tree: &mut impl VisitMut, catalog: &Catalog) {
    let _: ControlFlow<()> = tree.visit(&mut Calls { catalog, within: 0, around: vec![] });
}

struct Calls<'c> {
    catalog: &'c Catalog,
    /// How many expressions around this one make its rows already.
    within: usize,
    /// The same of the selects around this one.
    around: Vec<usize>,
}

impl Calls<'_> {
    /// A text that is kept has the `unnest`; `(f()).*` is written out with its type; `x = ANY (f())`, which PostgreSQL refuses, takes the list.
    fn makes_rows(&self, expr: &Expr) -> bool {
        let takes_list = matches!(expr, Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } if gives_rows(right, self.catalog));
        takes_list || is_unnest(expr) || is_spread(expr)
    }
}

impl VisitorMut for Calls<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.around.push(std::mem::take(&mut self.within));
        for item in &mut select.projection {
            let SelectItem::UnnamedExpr(expr) = &*item else { continue };
            let has_call = quire_walk::visit_expressions(expr, |expr| match gives_rows(expr, self.catalog) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            });
            if has_call.is_break() && !self.makes_rows(expr) {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', column_name(expr)) };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.within = self.around.pop().unwrap_or_default();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.within += usize::from(self.makes_rows(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.within -= usize::from(self.makes_rows(expr));
        if self.within == 0 {
            unnest(expr, self.catalog);
        }
        ControlFlow::Continue(())
    }
}
