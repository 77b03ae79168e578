//! `SELECT (SELECT max(x) FROM u) FROM t`, where `x` is a column of `t`: an aggregate belongs to the innermost query of which it reads a column.
//! Where that is not the one that it stands in, its columns get the names of their relations, by which `syntax::outer_values` tells.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, Select, Statement, VisitorMut};
use quire_walk::{VisitMut, visit_expressions, visit_expressions_mut};

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::syntax::ast::has_subquery;
use crate::syntax::identifiers::fold;
use crate::syntax::outer_values::is_aggregate;

/// Writes such columns out in all queries of a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let _: ControlFlow<()> = statement.visit(&mut Aggregates { written: Written::new(resolver), selects: vec![] });
}

/// Names of columns, and what stands for each.
type Columns = Vec<(String, Expr)>;

struct Aggregates<'a> {
    written: Written<'a>,
    /// Of the select that each query under way is at, innermost last; `None` where they are not known.
    selects: Vec<Option<Columns>>,
}

impl Aggregates<'_> {
    /// What stands for a name, if it is known to be a column of a select around the innermost.
    fn outer(&self, name: &str) -> Option<&Expr> {
        for (level, columns) in self.selects.iter().rev().enumerate() {
            if let Some((_, column)) = columns.as_ref()?.iter().find(|(own, _)| own == name) {
                return (level > 0).then_some(column);
            }
        }
        None
    }
}

impl VisitorMut for Aggregates<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        // What its ORDER BY names is left to the planner.
        self.selects.push(None);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.selects.pop();
        self.written.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let columns = self.written.columns_in(&select.from);
        self.selects.pop();
        self.selects.push(columns);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.selects.pop();
        self.selects.push(None);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.selects.len() < 2 || !matches!(expr, Expr::Function(call) if is_aggregate(call)) || has_subquery(expr) {
            return ControlFlow::Continue(());
        }
        let own = visit_expressions(&*expr, |expr| match expr {
            Expr::Identifier(name) if self.outer(&fold(name)).is_none() => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        if own.is_break() {
            return ControlFlow::Continue(());
        }
        visit_expressions_mut(expr, |expr| {
            if let Expr::Identifier(name) = expr
                && let Some(column) = self.outer(&fold(name))
            {
                *expr = column.clone();
            }
            ControlFlow::Continue(())
        })
    }
}
