//! Traversals of bound trees, including their subqueries, views and policies.

use super::{Aggregate, Body, Cte, Expr, ExprKind, FrameBound, FromItem, Query, Relation, Select, Source, Statement, Step, SubqueryKind};

/// Defines the traversal of bound trees, once for shared and once for mutable references.
macro_rules! define_walk {
    ($node:ident, $visit:ident, $walk:ident $(, $mut:tt)?) => {
        /// A reference to the node that a traversal of a bound tree visits.
        pub enum $node<'a> {
            Expr(&'a $($mut)? Expr),
            Aggregate(&'a $($mut)? Aggregate),
            Query(&'a $($mut)? Query),
            Relation(&'a $($mut)? Relation),
        }

        /// A visitor that is called for each node before its children, and returns whether to descend into the node.
        pub type $visit<'v> = dyn FnMut($node<'_>) -> bool + 'v;

        impl Statement {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                match self {
                    Statement::Query(query) => query.$walk(visit),
                    Statement::Change(change) => change.$walk(visit),
                }
            }
        }

        impl Cte {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                self.statement.$walk(visit);
            }
        }

        impl Expr {
            #[recursive::recursive]
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if !visit($node::Expr(self)) {
                    return;
                }
                use ExprKind::*;
                match &$($mut)? self.kind {
                    Constant(_) | Parameter(_) | Column(_) | Grouping(_) => {}
                    Call(call) => each!(&$($mut)? call.args, $walk, visit),
                    Operator(_, list) | And(list) | Or(list) | Choice(_, list) | Array(list) => each!(list, $walk, visit),
                    Cast(value, _) | Not(value) | Is(value, _) | Collate(value, _) => value.$walk(visit),
                    Distinct(_, pair) | NullIf(_, pair) | Quantified(_, _, pair) => each!(&$($mut)? **pair, $walk, visit),
                    RowComparison(pairs) => each!((_, pair) in pairs => each!(pair, $walk, visit)),
                    Case(case) => {
                        each!((_, operand) in &$($mut)? case.operand => operand.$walk(visit));
                        each!(branch in &$($mut)? case.branches => each!(branch, $walk, visit));
                        case.otherwise.$walk(visit);
                    }
                    Row(fields) => each!((_, value) in fields => value.$walk(visit)),
                    Part(value, step) => {
                        value.$walk(visit);
                        step.$walk(visit);
                    }
                    WithPart(pair, steps) => {
                        each!(&$($mut)? **pair, $walk, visit);
                        each!(steps, $walk, visit);
                    }
                    Subquery(query, kind) => {
                        query.$walk(visit);
                        if let SubqueryKind::Compared(_, comparison) = kind {
                            comparison.$walk(visit);
                        }
                    }
                }
            }
        }

        impl Step {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                match self {
                    Step::Field(..) => {}
                    Step::Subscripts(subscripts) => each!(subscripts, $walk, visit),
                    Step::Slices(slices) => each!(slice in slices => each!(bound in slice => each!(bound, $walk, visit))),
                }
            }
        }

        impl Aggregate {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if visit($node::Aggregate(self)) {
                    each!(&$($mut)? self.call.args, $walk, visit);
                    each!(order in &$($mut)? self.order => order.key.$walk(visit));
                    each!(&$($mut)? self.filter, $walk, visit);
                }
            }
        }

        impl Query {
            #[recursive::recursive]
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if !visit($node::Query(self)) {
                    return;
                }
                each!(&$($mut)? self.with, $walk, visit);
                match &$($mut)? self.body {
                    Body::Select(select) => select.$walk(visit),
                    Body::Values(rows) => each!(row in rows => each!(row, $walk, visit)),
                    Body::SetOperation(operation) => each!(&$($mut)? operation.queries, $walk, visit),
                }
                each!(&$($mut)? self.offset, $walk, visit);
                each!(&$($mut)? self.limit, $walk, visit);
            }
        }

        impl Select {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                let Select { from, filter, grouping, having, windows, targets, distinct: _ } = self;
                each!(from, $walk, visit);
                each!(filter, $walk, visit);
                if let Some(grouping) = grouping {
                    each!((_, key) in &$($mut)? grouping.keys => key.$walk(visit));
                    each!((_, column) in &$($mut)? grouping.determined => column.$walk(visit));
                    each!((_, aggregate) in &$($mut)? grouping.aggregates => aggregate.$walk(visit));
                }
                each!(having, $walk, visit);
                for window in windows {
                    each!(&$($mut)? window.partition, $walk, visit);
                    each!(order in &$($mut)? window.order => order.key.$walk(visit));
                    each!(frame in &$($mut)? window.frame => each!([&$($mut)? frame.start, &$($mut)? frame.end], $walk, visit));
                    each!((_, call) in &$($mut)? window.calls => call.$walk(visit));
                }
                each!(targets, $walk, visit);
            }
        }

        impl FrameBound {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if let FrameBound::Preceding(Some(distance)) | FrameBound::Following(Some(distance)) = self {
                    distance.$walk(visit);
                }
            }
        }

        impl FromItem {
            #[recursive::recursive]
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                match self {
                    FromItem::Relation(relation) => relation.$walk(visit),
                    FromItem::Join(join) => {
                        join.left.$walk(visit);
                        join.right.$walk(visit);
                        each!(&$($mut)? join.condition, $walk, visit);
                        each!((_, merged) in &$($mut)? join.using => merged.$walk(visit));
                    }
                }
            }
        }

        impl Relation {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if !visit($node::Relation(self)) {
                    return;
                }
                match &$($mut)? self.source {
                    Source::Table(table) => {
                        each!(&$($mut)? table.policy, $walk, visit);
                        if let Some(sample) = &$($mut)? table.sample {
                            sample.percent.$walk(visit);
                            each!(&$($mut)? sample.seed, $walk, visit);
                        }
                    }
                    Source::View(_, Some(query)) | Source::Subquery(query) => query.$walk(visit),
                    Source::Functions { functions, .. } => each!(function in functions => function.expr.$walk(visit)),
                    Source::Files(files) => files.address.$walk(visit),
                    Source::View(_, None) | Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Cte(_) => {}
                }
            }
        }
    };
}

/// Runs a traversal method, or an expression, for each item of a list or an option.
macro_rules! each {
    ($item:tt in $items:expr => $step:expr) => {
        IntoIterator::into_iter($items).for_each(|$item| $step)
    };
    ($items:expr, $walk:ident, $visit:ident) => {
        IntoIterator::into_iter($items).for_each(|item| item.$walk($visit))
    };
}
pub(super) use each;

define_walk!(Node, Visit, walk);
define_walk!(NodeMut, VisitMut, walk_mut, mut);

impl Expr {
    /// Returns the number of nodes in the expression, including those of its subqueries.
    pub fn size(&self) -> usize {
        let mut nodes = 0;
        self.walk(&mut |_| {
            nodes += 1;
            true
        });
        nodes
    }

    /// Whether this expression, or any expression within it, passes `test`.
    pub fn any(&self, test: &mut dyn FnMut(&Expr) -> bool) -> bool {
        let mut found = false;
        self.walk(&mut |node| {
            found = found || matches!(node, Node::Expr(expr) if test(expr));
            !found
        });
        found
    }
}

/// Returns a visitor that replaces each expression for which `with` returns another. It does not descend into the replacement.
pub fn replacing(mut with: impl FnMut(&Expr) -> Option<Expr>) -> impl FnMut(NodeMut<'_>) -> bool {
    move |node| {
        let NodeMut::Expr(expr) = node else { return true };
        let Some(new) = with(expr) else { return true };
        *expr = new;
        false
    }
}
