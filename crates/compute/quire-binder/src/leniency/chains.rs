//! The lenient grouping of chains such as `a ~ b || c`, by the [precedence](quire_syntax::precedence) of releases up to 0.4.

use quire_error::sqlstate;
use quire_syntax::precedence;
use quire_types::{FunctionDef, SqlType};
use sqlparser::ast;

use super::Leniency;
use crate::expr::syntax_error;
use crate::tree::{Expr, ExprKind};
use crate::{Binder, Result, Type};

/// What the binder knows about the chains of operators that the two rules group differently.
#[derive(Default)]
pub(crate) struct Chains {
    /// The grouping of all chains within the expression that is being bound, once it is decided.
    grouping: Option<Grouping>,
    /// The line and column of each chain that has been bound with PostgreSQL's grouping.
    places: Vec<(u32, u32)>,
    /// The number of attempts to bind a chain with PostgreSQL's grouping.
    attempts: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Grouping {
    Postgres,
    Earlier,
}

impl Binder<'_> {
    /// Binds an expression. A chain gets PostgreSQL's grouping, unless the expression around it has failed with that.
    pub(crate) fn chain_or_node(&mut self, written: &ast::Expr) -> Result<Expr> {
        if let Some(operator) = precedence::unassociated_operator(written)
            && !self.allows(Leniency::ChainedComparison)
        {
            return Err(syntax_error(&operator));
        }
        if !precedence::has_earlier_grouping(written) || !self.allows(Leniency::EarlierGrouping) {
            return self.node(written);
        }
        let around = self.exprs.chains.grouping;
        if around == Some(Grouping::Earlier)
            && let Some(regrouped) = precedence::earlier_grouping(written)
        {
            return self.node(&regrouped);
        }
        // A chain is regrouped as a whole or not at all.
        self.exprs.chains.attempts += 1;
        self.exprs.chains.grouping = Some(Grouping::Postgres);
        let bound = self.node(written);
        self.exprs.chains.grouping = around;
        bound.inspect(|chain| self.exprs.chains.places.push((chain.at.line, chain.at.column)))
    }

    /// Runs `bind`. If it fails because of types and has met a chain, runs it again with the earlier grouping.
    pub(crate) fn or_with_earlier_grouping(&mut self, bind: &dyn Fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let attempts = self.exprs.chains.attempts;
        let error = match bind(self) {
            Err(error) if self.exprs.chains.attempts > attempts && self.exprs.chains.grouping.is_none() => error,
            bound => return bound,
        };
        let is_of_types = [sqlstate::UNDEFINED_FUNCTION, sqlstate::DATATYPE_MISMATCH, sqlstate::CANNOT_COERCE].contains(&error.code);
        if !is_of_types {
            return Err(error);
        }
        self.exprs.chains.grouping = Some(Grouping::Earlier);
        let regrouped = bind(self);
        self.exprs.chains.grouping = None;
        // The expressions around this one would fail in the same way, so they make no attempt of their own.
        regrouped.map_err(|_| {
            self.exprs.chains.attempts = 0;
            error
        })
    }

    /// Regroups `a ~ b || c` if it is cast to `boolean` or `integer`. In PostgreSQL the cast fails when it runs, on a text such as `truec`.
    pub(crate) fn regrouped_for_cast(&mut self, mut value: Expr, to: Type) -> Result<Expr> {
        let is_of_truth = || matches!(to.base(self.catalog), Type::BOOL | Type::INT4);
        if !self.exprs.chains.places.contains(&(value.at.line, value.at.column)) || !is_of_truth() {
            return Ok(value);
        }
        let mut suffixes = vec![];
        let mut first = &value;
        while let ExprKind::Operator(operator, operands) = &first.without_implicit_casts().kind
            && let ("||", [left, right]) = (operator.name, operands.as_slice())
        {
            suffixes.push(right.clone());
            first = left;
        }
        if let ExprKind::Operator(operator, operands) = &first.without_implicit_casts().kind
            && let (Type::BOOL, [left, right]) = (operator.result, operands.as_slice())
        {
            let at = value.at;
            let right = suffixes.into_iter().rev().try_fold(right.clone(), |text, suffix| self.operator("||", vec![text, suffix], at))?;
            value = self.operator(operator.name, vec![left.clone(), right], at)?;
        }
        Ok(value)
    }

    /// Returns `SELECT a ~ b || c` with a cast that regroups the chain, if the function that has this statement returns a `boolean`.
    pub(crate) fn with_boolean_result(&self, function: &FunctionDef, statement: &ast::Statement) -> Option<ast::Statement> {
        let is_boolean = Type::of_function(function.returns).sql_type(self.catalog) == Some(SqlType::Bool);
        if is_boolean && self.allows(Leniency::EarlierGrouping) { precedence::with_boolean_result(statement) } else { None }
    }
}
