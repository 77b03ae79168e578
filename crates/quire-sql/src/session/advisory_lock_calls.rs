//! Advisory locks: `pg_advisory_lock` and its kin, by which sessions of all compute nodes wait for each other.
//!
//! A function would keep a thread while it waits. So the calls are done before their statement is planned, one after the other, and what they
//! give stands in their places.

use std::ops::ControlFlow;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, LimitClause, SelectItem, SetExpr, Statement, Value,
};
use futures::StreamExt;
use quire_client::AdvisoryLock;
use quire_types::SqlType;
use quire_walk::{visit_expressions, visit_expressions_mut};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::pg_catalog::session_functions::{ADVISORY_LOCKS, misplaced_lock};
use crate::planner::query;
use crate::session::advisory_locks::Wish;
use crate::session::connection::Session;
use crate::session::transaction_block::Block;
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::casts::cast_to;
use crate::syntax::column_names::name_columns;
use crate::transaction::open_sessions::Wait;

impl Session {
    /// 57P01 when the session has lost its locks. Asked before each statement of a session that has any: the next one must not do unguarded what
    /// the lock was to guard.
    pub(crate) async fn confirm_advisory_locks(&mut self) -> Result<(), SqlError> {
        self.advisory_locks.confirm().await
    }

    /// Gives back what ended with the transaction, or with the part of it that has failed.
    pub(crate) async fn settle_advisory_locks(&mut self) {
        match self.block {
            Block::None => self.advisory_locks.keep(0),
            Block::Failed => self.advisory_locks.keep(self.savepoints.last().map_or(0, |savepoint| savepoint.advisory_locks)),
            Block::Open(_) => {}
        }
        if self.advisory_locks.has_unwanted() {
            Box::pin(self.advisory_locks.give_back()).await;
        }
    }

    /// The statement with what its calls give in their places, once they are done. 0A000 where it is not certain that each is wanted, once.
    pub(crate) async fn with_advisory_locks(&mut self, mut statement: Statement) -> Result<Statement, SqlError> {
        let count = match &statement {
            Statement::Query(_) => calls_in(&statement),
            _ => 0,
        };
        if count == 0 {
            return Ok(statement);
        }
        // What takes the place of a call has no name.
        name_columns(&mut statement);
        let like = statement.clone();
        let mut calls = vec![];
        for item in select_list(&mut statement).ok_or_else(misplaced_lock)? {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                certain_calls(expr, &mut calls);
            }
        }
        if calls.len() != count {
            return Err(misplaced_lock());
        }
        for call in calls {
            *call = self.advisory_lock(call, &like).await?;
        }
        Ok(statement)
    }

    /// Does what a call says; what it gives.
    async fn advisory_lock(&mut self, call: &Expr, like: &Statement) -> Result<Expr, SqlError> {
        let Some(&(name, ref returns)) = called(call) else { return Err(SqlError::internal("no call of a lock's function")) };
        let ty = if *returns == DataType::Boolean { SqlType::Bool } else { SqlType::Void };
        let arguments = arguments(call)?;
        if name == "pg_advisory_unlock_all" && arguments.is_empty() {
            self.advisory_locks.discard();
            self.advisory_locks.give_back().await;
            return Ok(given(ty, true));
        }
        let mut results = vec![];
        for key in self.keys(name, arguments, like).await? {
            results.push(match key {
                Some((key, is_pair)) => Some(self.one_lock(name, key, is_pair).await?),
                None => None,
            });
        }
        // All rows show the same: a lock that was not to be had is a matter of one row.
        match results.split_first() {
            Some((first, others)) if others.iter().any(|other| other != first) => Err(misplaced_lock()),
            Some((Some(truth), _)) => Ok(given(ty, *truth)),
            Some((None, _)) | None => Ok(cast_to(Expr::Value(Value::Null.into()), ty)),
        }
    }

    /// Takes a lock, or gives it back, as the function of that name says. Whether that was possible.
    async fn one_lock(&mut self, name: &str, key: i64, is_pair: bool) -> Result<bool, SqlError> {
        let lock = AdvisoryLock { key, is_pair, is_shared: name.ends_with("_shared"), database: self.statement.cell.database() };
        if name.starts_with("pg_advisory_unlock") {
            let had = self.advisory_locks.leave(lock);
            self.advisory_locks.give_back().await;
            if !had {
                let kind = if lock.is_shared { "ShareLock" } else { "ExclusiveLock" };
                self.statement.notice("WARNING", "01000", format!("you don't own a lock of type {kind}"));
            }
            return Ok(had);
        }
        let (limit, deadlock_timeout) = (self.statement.in_force().lock_timeout, self.statement.in_force().deadlock_timeout);
        let wish = Wish { lock, of_transaction: name.contains("_xact_"), waits: !name.starts_with("pg_try_"), limit, deadlock_timeout };
        let _waiting = self.listed.shared().waits_for(Wait::AdvisoryLock);
        self.advisory_locks.take(&self.statement.engine.client, self.locker.session, wish).await
    }

    /// The keys that the arguments of a call give, row by row, and whether each is of two; `None` when one is NULL.
    async fn keys(&self, name: &str, arguments: Vec<Expr>, like: &Statement) -> Result<Vec<Option<(i64, bool)>>, SqlError> {
        let unknown = || {
            SqlError::new("42883", format!("function {name} does not exist with arguments of these types"))
                .with_hint("It takes a bigint, or two integers.")
        };
        if !matches!(arguments.len(), 1 | 2) {
            return Err(unknown());
        }
        let mut statement = like.clone();
        if let Some(items) = select_list(&mut statement) {
            *items = arguments.into_iter().map(SelectItem::UnnamedExpr).collect();
        }
        if let Statement::Query(query) = &mut statement {
            query.order_by = None;
        }
        let planned = query::plan(&self.statement.context, statement).await?;
        let (_, mut rows) = query::start(&self.statement.context, &planned).await?;
        let mut keys = vec![];
        while let Some(batch) = rows.next().await {
            let batch = batch.map_err(datafusion_error)?;
            for row in 0..batch.num_rows() {
                let values = batch.columns().iter().map(|column| integer(column, row).ok_or_else(unknown)?);
                keys.push(match values.collect::<Result<Vec<_>, _>>()?.as_slice() {
                    [Some(key)] => Some((*key, false)),
                    [Some(first), Some(second)] => match (i32::try_from(*first), i32::try_from(*second)) {
                        (Ok(first), Ok(second)) => Some((pair(first, second), true)),
                        _ => return Err(unknown()),
                    },
                    _ => None,
                });
            }
        }
        Ok(keys)
    }
}

/// A value of a column as an integer. `None` when its type is none; text may be a literal that has no type yet.
fn integer(column: &ArrayRef, row: usize) -> Option<Result<Option<i64>, SqlError>> {
    let is_known = matches!(
        column.data_type(),
        DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Null | DataType::Utf8 | DataType::Utf8View | DataType::LargeUtf8
    );
    let strictly = CastOptions { safe: false, ..CastOptions::default() };
    let first = is_known.then(|| cast_with_options(&column.slice(row, 1), &DataType::Int64, &strictly))?;
    Some(first.map_err(|e| datafusion_error(e.into())).map(|first| first.is_valid(0).then(|| first.as_primitive::<Int64Type>().value(0))))
}

/// Two keys as one: the first in the upper half.
fn pair(first: i32, second: i32) -> i64 {
    i64::from(first) << 32 | i64::from(second as u32)
}

/// What a call gives: a truth, or `void`, which is an empty text.
fn given(ty: SqlType, truth: bool) -> Expr {
    match ty {
        SqlType::Bool => Expr::Value(Value::Boolean(truth).into()),
        ty => cast_to(Expr::Value(Value::SingleQuotedString(String::new()).into()), ty),
    }
}

/// Which of the functions an expression calls, and what that gives.
fn called(expr: &Expr) -> Option<&'static (&'static str, DataType)> {
    let Expr::Function(function) = expr else { return None };
    let name = function.name.0.last()?.as_ident()?;
    ADVISORY_LOCKS.iter().find(|(known, _)| name.value.eq_ignore_ascii_case(known))
}

fn calls_in(statement: &Statement) -> usize {
    let mut count = 0;
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        count += usize::from(called(expr).is_some());
        ControlFlow::Continue(())
    });
    count
}

fn arguments(call: &Expr) -> Result<Vec<Expr>, SqlError> {
    let Expr::Function(function) = call else { return Ok(vec![]) };
    let FunctionArguments::List(list) = &function.args else { return Ok(vec![]) };
    let argument = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Ok(expr.clone()),
        _ => Err(SqlError::unsupported("an argument by name, or a wildcard, of an advisory lock")),
    };
    list.args.iter().map(argument).collect()
}

/// The select list of a query that computes it once for each row that the query has, whatever is in it.
fn select_list(statement: &mut Statement) -> Option<&mut Vec<SelectItem>> {
    let Statement::Query(query) = statement else { return None };
    let has_row = match &query.limit_clause {
        None => true,
        Some(LimitClause::LimitOffset { limit: Some(Expr::Value(limit)), offset: None, .. }) => {
            matches!(&limit.value, Value::Number(rows, _) if rows != "0")
        }
        Some(_) => false,
    };
    let is_whole = query.limit_clause.is_none() && query.fetch.is_none();
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) || select.having.is_some();
    let is_bare = select.from.is_empty() && select.selection.is_none();
    (has_row && (is_bare || is_whole) && !is_grouped && select.distinct.is_none()).then_some(&mut select.projection)
}

/// The calls that an expression makes in any case: not those within CASE, or behind AND.
fn certain_calls<'a>(expr: &'a mut Expr, found: &mut Vec<&'a mut Expr>) {
    if called(expr).is_some() {
        found.push(expr);
        return;
    }
    match expr {
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, .. }
        | Expr::UnaryOp { expr: inner, .. }
        | Expr::IsTrue(inner)
        | Expr::IsNotTrue(inner)
        | Expr::IsFalse(inner)
        | Expr::IsNotFalse(inner)
        | Expr::IsNull(inner)
        | Expr::IsNotNull(inner) => certain_calls(inner, found),
        Expr::BinaryOp { left, op, right } if !matches!(op, BinaryOperator::And | BinaryOperator::Or) => {
            certain_calls(left, found);
            certain_calls(right, found);
        }
        _ => {}
    }
}

/// Says of what types the parameters are by which a statement names locks.
pub(crate) fn type_parameters(statement: &mut Statement) {
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr| {
        if called(expr).is_some()
            && let Expr::Function(function) = expr
            && let FunctionArguments::List(list) = &mut function.args
        {
            let ty = if list.args.len() == 2 { SqlType::Int4 } else { SqlType::Int8 };
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument
                    && parameter_number(argument).is_some()
                {
                    *argument = cast_to(argument.clone(), ty);
                }
            }
        }
        ControlFlow::Continue(())
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::parse::parse;

    /// How many calls a statement makes, and how many of them in any case.
    fn calls(sql: &str) -> (usize, usize) {
        let mut statement = parse(sql).expect("a statement").remove(0);
        let (count, mut certain) = (calls_in(&statement), vec![]);
        for item in select_list(&mut statement).into_iter().flatten() {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                certain_calls(expr, &mut certain);
            }
        }
        (count, certain.len())
    }

    #[test]
    fn calls_are_done_where_it_is_certain_that_they_are_wanted() {
        for sql in [
            "SELECT pg_advisory_lock(1)",
            "SELECT PG_TRY_ADVISORY_LOCK(hashtext('x')) AS got LIMIT 1",
            "SELECT NOT (pg_try_advisory_xact_lock(1, 2)) = true, 1",
            "SELECT pg_advisory_unlock_all()::text",
            "SELECT pg_advisory_lock(id) FROM t",
            "SELECT pg_advisory_lock(1) WHERE false",
        ] {
            assert_eq!(calls(sql), (1, 1), "{sql}");
        }
        for sql in [
            "SELECT pg_advisory_lock(id) FROM t LIMIT 1",
            "SELECT DISTINCT pg_advisory_lock(id) FROM t",
            "SELECT 1 WHERE pg_try_advisory_lock(1)",
            "SELECT pg_advisory_lock(1) LIMIT 0",
            "SELECT true OR pg_try_advisory_lock(1)",
            "SELECT CASE WHEN false THEN pg_advisory_lock(1) END",
            "SELECT (SELECT pg_advisory_lock(1))",
        ] {
            assert_eq!(calls(sql), (1, 0), "{sql}");
        }
    }

    #[test]
    fn parameters_have_the_types_of_keys() {
        let mut statement = parse("SELECT pg_advisory_lock($1), pg_advisory_lock($2, 7)").expect("a statement").remove(0);
        type_parameters(&mut statement);
        assert_eq!(statement.to_string(), "SELECT pg_advisory_lock(CAST($1 AS BIGINT)), pg_advisory_lock(CAST($2 AS INT), 7)");
    }

    #[test]
    fn two_keys_are_one() {
        assert_eq!(pair(1, 2), 1 << 32 | 2);
        assert_eq!(pair(-1, -1), -1);
        assert_eq!(pair(0, -1), 0xffff_ffff);
    }
}
