//! Questions that the binder and its callers ask about bound expressions, aggregates, windows and statements.

use crate::Clause;
use crate::builtins::FunctionKind;
use crate::tree::walk::Node;
use crate::tree::{Aggregate, Body, Expr, ExprKind, Function, Id, Select, SortKey, Statement, Window};

impl Expr {
    /// Returns the first call of a set-returning function in the expression, outside of subqueries.
    pub fn set_call(&self) -> Option<Expr> {
        let mut found = None;
        self.walk(&mut |node| match node {
            Node::Expr(expr) if found.is_none() => {
                found = matches!(&expr.kind, ExprKind::Call(call) if call.function.returns_set()).then(|| expr.clone());
                true
            }
            _ => false,
        });
        found
    }
}

impl Statement {
    /// Returns the expression if the statement is `SELECT expression` without other clauses, subqueries or set-returning calls.
    pub fn simple_expression(&self) -> Option<&Expr> {
        let Statement::Query(query) = self else { return None };
        let Body::Select(select) = &query.body else { return None };
        let Select { from, filter: None, grouping: None, having: None, windows, targets, distinct: None } = &**select else { return None };
        let ([target], [_]) = (&targets[..], &query.columns[..]) else { return None };
        let is_alone = from.is_empty() && windows.is_empty() && query.with.is_empty() && query.limit.is_none() && query.offset.is_none();
        (is_alone && !target.has_subquery() && target.set_call().is_none()).then_some(target)
    }
}

impl Aggregate {
    pub(crate) fn has_direct_arguments(&self) -> bool {
        matches!(self.call.function, Function::Builtin(signature) if matches!(signature.kind, FunctionKind::OrderedSet | FunctionKind::Hypothetical))
    }

    pub(crate) fn inputs(&self) -> impl Iterator<Item = &Expr> {
        self.call.args.iter().chain(self.order.iter().map(|order| &order.key)).chain(&self.filter)
    }

    /// Returns the id of an identical earlier aggregate or window call. Volatile calls are not shared, unless ORDER BY repeats one.
    pub(crate) fn find_among(&self, earlier: &[(Id, Aggregate)], clause: Clause) -> Option<Id> {
        let (id, _) = earlier.iter().find(|(_, other)| self.is_same(other))?;
        (clause == Clause::OrderBy || !self.inputs().any(Expr::is_volatile)).then_some(*id)
    }
}

impl Window {
    pub(crate) fn has_same_rows(&self, other: &Window) -> bool {
        let is_same_key = |(own, other): (&SortKey<Expr>, &SortKey<Expr>)| {
            (own.descending, own.nulls_first) == (other.descending, other.nulls_first) && own.key.is_same(&other.key)
        };
        (self.partition.len(), self.order.len(), &self.frame) == (other.partition.len(), other.order.len(), &other.frame)
            && self.partition.iter().zip(&other.partition).all(|(own, other)| own.is_same(other))
            && self.order.iter().zip(&other.order).all(is_same_key)
    }
}
