//! Visitors behind trait objects, so that the walk is compiled for one type of visitor.

use std::ops::ControlFlow;

use super::{
    Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, Statement, TableFactor, ValueWithSpan, Visitor, VisitorMut,
};

/// The only visitor type for which sqlparser's read-only tree traversal is compiled. It wraps a trait object.
pub(super) struct DynVisitor<'a>(&'a mut dyn Visitor<Break = ()>);

/// The only visitor type for which sqlparser's mutating tree traversal is compiled. It wraps a trait object.
pub(super) struct DynVisitorMut<'a>(&'a mut dyn VisitorMut<Break = ()>);

/// Runs a read-only traversal of a syntax tree with `visitor` behind a trait object, and returns the visitor's break value.
pub(super) fn reading<V: Visitor>(visitor: &mut V, walk: impl FnOnce(&mut DynVisitor<'_>) -> ControlFlow<()>) -> ControlFlow<V::Break> {
    let mut kept = BreakAdapter { visitor, broke: None };
    let _broke = walk(&mut DynVisitor(&mut kept));
    kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

/// Runs a mutating traversal of a syntax tree with `visitor` behind a trait object, and returns the visitor's break value.
pub(super) fn changing<V: VisitorMut>(
    visitor: &mut V,
    walk: impl FnOnce(&mut DynVisitorMut<'_>) -> ControlFlow<()>,
) -> ControlFlow<V::Break> {
    let mut kept = BreakAdapter { visitor, broke: None };
    let _broke = walk(&mut DynVisitorMut(&mut kept));
    kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

/// Wraps a visitor and stores its break value, since the trait object needs the same `Break` type for all visitors.
struct BreakAdapter<'a, V, B> {
    visitor: &'a mut V,
    broke: Option<B>,
}

impl<V, B> BreakAdapter<'_, V, B> {
    fn flow(&mut self, call: impl FnOnce(&mut V) -> ControlFlow<B>) -> ControlFlow<()> {
        match call(self.visitor) {
            ControlFlow::Continue(()) => ControlFlow::Continue(()),
            ControlFlow::Break(value) => {
                self.broke = Some(value);
                ControlFlow::Break(())
            }
        }
    }
}

/// Expands to the reference type through which a visitor receives a node: shared or mutable.
macro_rules! node {
    (reading $node:ident) => {
        &$node
    };
    (changing $node:ident) => {
        &mut $node
    };
}

/// Implements each visitor hook by forwarding it, either through `flow` to the wrapped visitor or to the trait object.
macro_rules! pass_on {
    (kept, $access:ident, $($hook:ident: $node:ident),+ $(,)?) => {$(
        fn $hook(&mut self, node: node!($access $node)) -> ControlFlow<()> {
            self.flow(|visitor| visitor.$hook(node))
        }
    )+};
    (object, $access:ident, $($hook:ident: $node:ident),+ $(,)?) => {$(
        fn $hook(&mut self, node: node!($access $node)) -> ControlFlow<()> {
            self.0.$hook(node)
        }
    )+};
}

macro_rules! hooks {
    ($way:ident, $access:ident) => {
        type Break = ();

        pass_on! { $way, $access,
            pre_visit_query: Query, post_visit_query: Query,
            pre_visit_select: Select, post_visit_select: Select,
            pre_visit_relation: ObjectName, post_visit_relation: ObjectName,
            pre_visit_table_factor: TableFactor, post_visit_table_factor: TableFactor,
            pre_visit_expr: Expr, post_visit_expr: Expr,
            pre_visit_statement: Statement, post_visit_statement: Statement,
            pre_visit_value: ValueWithSpan, post_visit_value: ValueWithSpan,
            pre_visit_ident: Ident, post_visit_ident: Ident,
            pre_visit_order_by: OrderBy, post_visit_order_by: OrderBy,
            pre_visit_order_by_expr: OrderByExpr, post_visit_order_by_expr: OrderByExpr,
            pre_visit_group_by: GroupByExpr, post_visit_group_by: GroupByExpr,
        }
    };
}

impl<V: Visitor> Visitor for BreakAdapter<'_, V, V::Break> {
    hooks!(kept, reading);
}

impl<V: VisitorMut> VisitorMut for BreakAdapter<'_, V, V::Break> {
    hooks!(kept, changing);
}

impl Visitor for DynVisitor<'_> {
    hooks!(object, reading);
}

impl VisitorMut for DynVisitorMut<'_> {
    hooks!(object, changing);
}
