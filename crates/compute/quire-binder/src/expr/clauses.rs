//! What each clause allows in its expressions: aggregates, window functions, sets, subqueries and columns.

use quire_error::sqlstate;
use sqlparser::ast;

use crate::tree::{Expr, Position};
use crate::{Binder, Clause, Result};

impl Clause {
    /// Returns the clause's name as it appears in the message "… are not allowed in …".
    fn plural(self) -> &'static str {
        match self {
            Clause::Select => "SELECT",
            Clause::JoinOn => "JOIN conditions",
            Clause::FromSubquery => "FROM clause of their own query level",
            Clause::FromFunction => "functions in FROM",
            Clause::Where => "WHERE",
            Clause::Filter => "FILTER",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::WindowDefinition | Clause::WindowFrame => "window definitions",
            Clause::OrderBy => "ORDER BY",
            Clause::Limit => "LIMIT",
            Clause::Offset => "OFFSET",
            Clause::Values | Clause::SingleValues => "VALUES",
            Clause::Update => "UPDATE",
            Clause::MergeWhen => "MERGE WHEN conditions",
            Clause::Returning => "RETURNING",
            Clause::Check => "check constraints",
            Clause::Default => "DEFAULT expressions",
            Clause::Generated => "column generation expressions",
            Clause::IndexExpression => "index expressions",
            Clause::IndexPredicate => "index predicates",
            Clause::PartitionKey => "partition key expressions",
            Clause::PartitionBound => "partition bound",
            Clause::Policy => "policy expressions",
            Clause::TriggerWhen => "trigger WHEN conditions",
            Clause::Transform => "transform expressions",
            Clause::ExecuteParameter => "EXECUTE parameters",
            Clause::CallArgument => "CALL arguments",
            Clause::CopyWhere => "COPY FROM WHERE conditions",
        }
    }

    /// Fails unless this clause allows aggregates. `what` is "aggregate functions" or "grouping operations", for the message.
    pub(crate) fn check_aggregate(self, what: &str, at: Position) -> Result<()> {
        match self {
            Clause::Select | Clause::Having | Clause::OrderBy | Clause::WindowDefinition => Ok(()),
            _ => Err(at.error(sqlstate::GROUPING_ERROR, format!("{what} are not allowed in {}", self.plural()))),
        }
    }

    pub(crate) fn check_window(self, at: Position) -> Result<()> {
        match self {
            Clause::Select | Clause::OrderBy => Ok(()),
            _ => Err(at.error(sqlstate::WINDOWING_ERROR, format!("window functions are not allowed in {}", self.plural()))),
        }
    }

    /// Fails unless this clause allows the operator `<@>`, whose value depends on the snapshot.
    pub(crate) fn check_score(self, at: Position) -> Result<()> {
        use Clause::*;
        let code = match self {
            Generated | IndexExpression | IndexPredicate | PartitionKey => sqlstate::INVALID_OBJECT_DEFINITION,
            Check | Default | Policy | TriggerWhen | PartitionBound | Transform | CopyWhere => sqlstate::FEATURE_NOT_SUPPORTED,
            _ => return Ok(()),
        };
        Err(at.error(code, format!("BM25 scores are not allowed in {}", self.plural())))
    }

    pub(super) fn check_subquery(self, at: Position) -> Result<()> {
        use Clause::*;
        let is_kept = matches!(self, Check | Default | Generated | IndexExpression | IndexPredicate | PartitionKey | PartitionBound);
        match is_kept || matches!(self, TriggerWhen | Transform | ExecuteParameter | CallArgument | CopyWhere) {
            true => {
                Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot use subquery in {}", self.plural().trim_end_matches('s'))))
            }
            false => Ok(()),
        }
    }
}

impl Binder<'_> {
    pub(crate) fn in_clause<T>(&mut self, clause: Clause, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.set_clause(clause);
        let bound = bind(self);
        self.set_clause(outer);
        bound
    }

    pub(super) fn column_reference(&mut self, name: &[ast::Ident]) -> Result<Expr> {
        let place = match self.clause() {
            Clause::Default => "DEFAULT",
            Clause::PartitionBound => "partition bound",
            _ => return self.column(name),
        };
        let at = name.first().map(|word| Position::from(word.span)).unwrap_or_default();
        Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot use column reference in {place} expression")))
    }

    /// Records a call of a set-returning function, and fails unless the current clause allows one.
    pub(crate) fn note_set_call(&mut self, at: Position) -> Result<()> {
        self.exprs.has_set_call = true;
        match self.clause() {
            Clause::Select | Clause::GroupBy | Clause::OrderBy | Clause::WindowDefinition | Clause::SingleValues => Ok(()),
            Clause::FromFunction => Ok(()),
            other => {
                Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("set-returning functions are not allowed in {}", other.plural())))
            }
        }
    }

    /// Returns the position of a set-returning call in an expression, if it has one.
    pub(crate) fn set_call_in(&self, value: &Expr) -> Option<Position> {
        if self.exprs.has_set_call { value.set_call().map(|call| call.at) } else { None }
    }

    pub(crate) fn refuse_set_call(&self, value: &Expr, message: &dyn Fn() -> String) -> Result<()> {
        let Some(at) = self.set_call_in(value) else { return Ok(()) };
        Err(at
            .error(sqlstate::FEATURE_NOT_SUPPORTED, message())
            .with_hint("You might be able to move the set-returning function into a LATERAL FROM item."))
    }
}
