//! Compares expressions for equality, ignoring the ids that they define themselves in subqueries and in CASE.

use std::collections::HashMap;
use std::mem::discriminant;

use super::walk::{Node, NodeMut};
use super::{Aggregate, Body, CastContext, Constant, Expr, ExprKind, HiddenColumn, Id, Query, Source};

/// Defines `is_same` for a node type of the bound tree. Nodes whose `$head` values differ are not compared further.
macro_rules! define_is_same {
    ($node:ty, |$one:ident| $head:expr) => {
        impl $node {
            /// Whether two nodes compute the same value from the same columns, ignoring the ids that they define internally.
            pub fn is_same(&self, other: &$node) -> bool {
                let [own_head, other_head] = [self, other].map(|$one| $head);
                let fingerprint = |node: &$node| {
                    let mut hash = 0;
                    node.walk(&mut |node| add_to_fingerprint(&mut hash, &node));
                    hash
                };
                let renumbered = |node: &$node| {
                    let (mut copy, mut ids) = (node.clone(), Renumbering::default());
                    copy.walk_mut(&mut |node| ids.visit(node));
                    copy
                };
                own_head == other_head
                    && (self == other || fingerprint(self) == fingerprint(other) && renumbered(self) == renumbered(other))
            }
        }
    };
}

define_is_same!(Expr, |expr| (expr.ty, discriminant(&expr.kind), expr.as_column()));
define_is_same!(Aggregate, |aggregate| (aggregate.ty, &aggregate.call.function));

/// Adds a node to a hash that does not depend on internally defined ids, so that most unequal nodes are told apart without copying them.
fn add_to_fingerprint(hash: &mut u64, node: &Node<'_>) -> bool {
    let Node::Expr(expr) = node else { return true };
    let mut add = |number: u64| *hash = hash.wrapping_mul(31).wrapping_add(number);
    match &expr.kind {
        ExprKind::Subquery(..) => return false,
        ExprKind::Case(case) if case.operand.is_some() => return false,
        ExprKind::Column(id) => add(id.0.into()),
        ExprKind::Constant(Constant::Integer(number)) => add(*number as u64),
        ExprKind::Constant(Constant::Text(text)) => text.bytes().for_each(|byte| add(byte.into())),
        _ => add(expr.ty.oid.into()),
    }
    true
}

/// Renumbers the column and relation ids that an expression defines, in order of definition and downwards from the greatest number. A tree
/// traversal meets a definition before its uses.
#[derive(Default)]
struct Renumbering(HashMap<Id, Id>);

impl Renumbering {
    fn define(&mut self, id: &mut Id) {
        let next = Id(u32::MAX - self.0.len() as u32);
        *id = *self.0.entry(*id).or_insert(next);
    }

    fn refer(&self, id: &mut Id) {
        *id = self.0.get(id).copied().unwrap_or(*id);
    }

    fn visit(&mut self, node: NodeMut<'_>) -> bool {
        match node {
            NodeMut::Expr(expr) => match &mut expr.kind {
                ExprKind::Column(id) => self.refer(id),
                // The context of a cast decides only how a modifier is applied.
                ExprKind::Cast(_, context) if expr.ty == expr.ty.plain() => *context = CastContext::Implicit,
                ExprKind::Grouping(keys) => keys.iter_mut().for_each(|id| self.refer(id)),
                ExprKind::Case(case) => case.operand.iter_mut().for_each(|(id, _)| self.define(id)),
                _ => {}
            },
            NodeMut::Relation(relation) => {
                HiddenColumn::ALL.iter().for_each(|column| self.define(&mut column.id(relation.id)));
                self.define(&mut relation.id);
                relation.columns.iter_mut().for_each(|column| self.define(&mut column.id));
                if let Source::Cte(id) = &mut relation.source {
                    self.refer(id);
                }
            }
            NodeMut::Query(query) => self.query(query),
            NodeMut::Aggregate(_) => {}
        }
        true
    }

    fn query(&mut self, query: &mut Query) {
        query.with.iter_mut().for_each(|cte| self.define(&mut cte.id));
        query.columns.iter_mut().for_each(|column| self.define(&mut column.id));
        query.locks.iter_mut().flat_map(|(_, relations)| relations).for_each(|id| self.define(id));
        let Body::Select(select) = &mut query.body else { return };
        select.windows.iter_mut().flat_map(|window| &mut window.calls).for_each(|(id, _)| self.define(id));
        let Some(grouping) = &mut select.grouping else { return };
        grouping.keys.iter_mut().chain(&mut grouping.determined).for_each(|(id, _)| self.define(id));
        grouping.aggregates.iter_mut().for_each(|(id, _)| self.define(id));
        grouping.sets.iter_mut().flatten().for_each(|id| self.refer(id));
        grouping.written_sets.clear();
    }
}
