//! Parameters that stand where a condition does, and are therefore booleans: `WHERE $1`, `$1 OR id = 1`, `CASE WHEN $1 …`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, JoinConstraint, JoinOperator, Select, Statement, TableWithJoins, UnaryOperator, Visitor,
};
use quire_types::SqlType;
use quire_walk::Visit;

use crate::base::result::WireType;
use crate::syntax::bound_parameters::parameter_number;

/// Adds the types of such parameters to those that are known.
pub(super) fn find(statement: &Statement, found: &mut BTreeMap<usize, WireType>) {
    let mut conditions = Conditions(found);
    match statement {
        Statement::Update(update) => conditions.among(&update.selection),
        Statement::Delete(delete) => conditions.among(&delete.selection),
        _ => {}
    }
    let _: ControlFlow<()> = statement.visit(&mut conditions);
}

struct Conditions<'a>(&'a mut BTreeMap<usize, WireType>);

impl Conditions<'_> {
    fn among<'e>(&mut self, conditions: impl IntoIterator<Item = &'e Expr>) {
        for n in conditions.into_iter().filter_map(parameter_number) {
            self.0.entry(n).or_insert(WireType::Scalar(SqlType::Bool));
        }
    }
}

impl Visitor for Conditions<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.among(select.selection.iter().chain(&select.having));
        for TableWithJoins { joins, .. } in &select.from {
            self.among(joins.iter().filter_map(|join| condition(&join.join_operator)));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => self.among([left.as_ref(), right.as_ref()]),
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => self.among([expr.as_ref()]),
            Expr::IsTrue(expr) | Expr::IsNotTrue(expr) | Expr::IsFalse(expr) | Expr::IsNotFalse(expr) => self.among([expr.as_ref()]),
            Expr::IsUnknown(expr) | Expr::IsNotUnknown(expr) => self.among([expr.as_ref()]),
            Expr::Case { operand: None, conditions, .. } => self.among(conditions.iter().map(|when| &when.condition)),
            Expr::Function(Function { filter: Some(filter), .. }) => self.among([filter.as_ref()]),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn condition(join: &JoinOperator) -> Option<&Expr> {
    match join {
        JoinOperator::Join(JoinConstraint::On(condition))
        | JoinOperator::Inner(JoinConstraint::On(condition))
        | JoinOperator::Left(JoinConstraint::On(condition))
        | JoinOperator::LeftOuter(JoinConstraint::On(condition))
        | JoinOperator::Right(JoinConstraint::On(condition))
        | JoinOperator::RightOuter(JoinConstraint::On(condition))
        | JoinOperator::FullOuter(JoinConstraint::On(condition)) => Some(condition),
        _ => None,
    }
}
