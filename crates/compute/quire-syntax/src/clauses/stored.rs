//! The check of a query or a change in a stored text.
//!
//! Such a text keeps running with the clauses that a release has accepted and ignored. The clauses here are not among those, and the binder
//! does not look at them. They reach a stored text when a function is created without a check of its body.

use std::ops::ControlFlow;

use quire_error::SqlError;
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgOperator, FunctionArgumentClause, FunctionArguments, MergeAction, MergeInsertKind, Select, Statement,
    Visitor,
};

use crate::clauses::{flow, refuse};
use crate::walk::Visit;

/// Rejects the clauses that not even a stored text may have, anywhere in a statement.
pub(crate) fn check_stored(statement: &Statement) -> Result<(), SqlError> {
    statement.visit(&mut StoredChecker).break_value().map_or(Ok(()), Err)
}

struct StoredChecker;

impl Visitor for StoredChecker {
    type Break = SqlError;

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<Self::Break> {
        flow(change(statement))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Self::Break> {
        flow(refuse(&[(select.into.as_ref().is_some_and(|into| into.targets.len() > 1), ",")]))
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        flow(call(expr))
    }
}

fn change(statement: &Statement) -> Result<(), SqlError> {
    if let Statement::Insert(insert) = statement {
        refuse(&[(insert.by_name, "BY"), (insert.overriding.is_some(), "OVERRIDING")])
    } else if let Statement::Update(update) = statement {
        refuse(&[(update.on_cluster.is_some(), "ON"), (update.settings.is_some(), "SETTINGS")])
    } else if let Statement::Delete(delete) = statement {
        refuse(&[(delete.on_cluster.is_some(), "ON"), (delete.settings.is_some(), "SETTINGS")])
    } else if let Statement::Merge(merge) = statement {
        refuse(&[(merge.clauses.iter().any(|clause| inserts_star(&clause.action)), "*")])
    } else {
        Ok(())
    }
}

fn inserts_star(action: &MergeAction) -> bool {
    matches!(action, MergeAction::Insert(insert) if matches!(insert.kind, MergeInsertKind::Wildcard))
}

fn call(expr: &Expr) -> Result<(), SqlError> {
    let Expr::Function(function) = expr else { return Ok(()) };
    let FunctionArguments::List(list) = &function.args else { return Ok(()) };
    let has_where = list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::Where(_)));
    let has_mode = list.args.iter().any(|arg| matches!(arg, FunctionArg::Named { name: _, arg: _, operator: FunctionArgOperator::Space }));
    refuse(&[(has_where, "WHERE"), (has_mode, "XMLPARSE")])
}
