//! Replaces columns and parameters with expressions.

use std::collections::HashMap;

use crate::tree::walk::{NodeMut, replacing};
use crate::tree::{CastContext, Expr, ExprKind, Function, HiddenColumn, Id, Position, Relation};

impl Relation {
    /// Maps the id of each of the relation's columns to its replacement in `values`, and its whole-row id to a row of these values.
    pub fn replaced_by(&self, values: Vec<Expr>) -> HashMap<Id, Expr> {
        let fields = self.columns.iter().zip(&values).map(|(column, value)| (column.name.clone(), value.clone())).collect();
        let whole = (HiddenColumn::WholeRow.id(self.id), Expr::new(ExprKind::Row(fields), self.row_type));
        self.columns.iter().map(|column| column.id).zip(values).chain([whole]).collect()
    }
}

impl Expr {
    /// Returns a copy of the expression in which the columns in `values` are replaced by their expressions.
    pub fn with_columns(&self, values: &HashMap<Id, Expr>) -> Expr {
        let mut new = self.clone();
        new.walk_mut(&mut replacing(|expr| values.get(&expr.as_column()?).cloned()));
        new
    }
}

impl Expr {
    /// Whether the expression calls a function that a user has defined.
    pub fn calls_user_function(&self) -> bool {
        self.any(&mut |expr| matches!(&expr.kind, ExprKind::Call(call) if matches!(call.function, Function::User(_))))
    }

    /// Substitutes the arguments of a call for the parameters in a function's body.
    pub(crate) fn with_arguments(mut self, args: &[Expr]) -> Expr {
        self.walk_mut(&mut |node| {
            let NodeMut::Expr(expr) = node else { return true };
            expr.at = Position::default();
            let ExprKind::Parameter(place) = expr.kind else { return true };
            let argument = args[place].clone();
            expr.kind = if argument.ty == expr.ty { argument.kind } else { ExprKind::Cast(Box::new(argument), CastContext::Implicit) };
            false
        });
        self
    }
}
