//! Walks through sqlparser's syntax trees, which have two thousand kinds of nodes.
//!
//! The traits here have the names of sqlparser's and are used in the same way, with the same `Visitor` and `VisitorMut`; behind them is one
//! walk for reading and one for changing.

use std::ops::ControlFlow;

use sqlparser::ast::{
    self, Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, SelectItem, SetExpr, Statement, TableFactor,
    TableWithJoins, ValueWithSpan, Visitor, VisitorMut,
};

mod one_walk;
use one_walk::{DynVisitor, DynVisitorMut};

/// A syntax tree node that a [`Visitor`] can traverse.
pub trait Visit {
    /// Calls the visitor for each node of the syntax tree, until it breaks.
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break>;
}

/// A syntax tree node that a [`VisitorMut`] can traverse and modify.
pub trait VisitMut {
    /// Calls the visitor for each node of the syntax tree, which it may modify, until it breaks.
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break>;
}

macro_rules! walked {
    ($($node:ident: $read:ident, $change:ident;)+) => {$(
        // Not inlined, so that the generic walk is compiled in this crate only.
        #[inline(never)]
        fn $read(node: &$node, visitor: &mut DynVisitor<'_>) -> ControlFlow<()> {
            ast::Visit::visit(node, visitor)
        }

        #[inline(never)]
        fn $change(node: &mut $node, visitor: &mut DynVisitorMut<'_>) -> ControlFlow<()> {
            ast::VisitMut::visit(node, visitor)
        }

        impl Visit for $node {
            fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
                one_walk::reading(visitor, |visitor| $read(self, visitor))
            }
        }

        impl VisitMut for $node {
            fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
                one_walk::changing(visitor, |visitor| $change(self, visitor))
            }
        }
    )+};
}

walked! {
    Statement: read_statement, change_statement;
    Query: read_query, change_query;
    SetExpr: read_set, change_set;
    Select: read_select, change_select;
    SelectItem: read_item, change_item;
    OrderBy: read_order, change_order;
    TableWithJoins: read_tables, change_tables;
    TableFactor: read_table, change_table;
    Expr: read_expr, change_expr;
}

impl<T: Visit> Visit for Option<T> {
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.iter().try_for_each(|node| node.visit(visitor))
    }
}

impl<T: VisitMut> VisitMut for Option<T> {
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.iter_mut().try_for_each(|node| node.visit(visitor))
    }
}

impl<T: Visit> Visit for Vec<T> {
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.iter().try_for_each(|node| node.visit(visitor))
    }
}

impl<T: VisitMut> VisitMut for Vec<T> {
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.iter_mut().try_for_each(|node| node.visit(visitor))
    }
}

impl<T: Visit> Visit for Box<T> {
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.as_ref().visit(visitor)
    }
}

impl<T: VisitMut> VisitMut for Box<T> {
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.as_mut().visit(visitor)
    }
}

/// Calls `f` with each expression, from the outside in.
pub fn visit_expressions<E>(tree: &impl Visit, f: impl FnMut(&Expr) -> ControlFlow<E>) -> ControlFlow<E> {
    tree.visit(&mut Expressions(f))
}

/// Calls `f` with each name of a relation.
pub fn visit_relations<E>(tree: &impl Visit, f: impl FnMut(&ObjectName) -> ControlFlow<E>) -> ControlFlow<E> {
    tree.visit(&mut Relations(f))
}

struct Expressions<F>(F);

impl<E, F: FnMut(&Expr) -> ControlFlow<E>> Visitor for Expressions<F> {
    type Break = E;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<E> {
        self.0(expr)
    }
}

struct Relations<F>(F);

impl<E, F: FnMut(&ObjectName) -> ControlFlow<E>> Visitor for Relations<F> {
    type Break = E;

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<E> {
        self.0(relation)
    }
}

#[cfg(test)]
mod tests;
