//! Functions that a statement's expressions call, run in the statement's own transaction.
//!
//! What a function changes belongs to the transaction, which one task has. So a plan that calls such functions is run to its end here, apart,
//! while this task waits for rows and for calls, and runs the latter in turn.

use std::pin::pin;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::record_batch::RecordBatch;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::future::{BoxFuture, Either, select};
use futures::{StreamExt, stream};
use quire_error::Notice;
use quire_optimizer::contains_expression;
use quire_settings::settings::SharedSettings;
use quire_table::execution::errors::datafusion_error;
use quire_types::function_properties::{Properties, Property};
use quire_types::{FunctionDef, FunctionVolatility, RoleId, SqlType, TableDef, TriggerDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::wire_values::as_stored;
use crate::lower::user_functions::{UserCall, UserFunction};
use crate::names::user_function::{CallQueue, FunctionCall};
use crate::planner::binding::Bound;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// A trigger that is to call its function: for each row, or once where there are none.
pub(crate) struct FiredTrigger {
    pub(crate) trigger: Arc<TriggerDef>,
    pub(crate) function: Arc<FunctionDef>,
    pub(crate) table: Arc<TableDef>,
    /// The table's schema.
    pub(crate) schema: String,
    pub(crate) operation: Operation,
    pub(crate) old: Option<RecordBatch>,
    pub(crate) new: Option<RecordBatch>,
    /// For which rows; all without it.
    pub(crate) wanted: Option<BooleanArray>,
}

/// Which rows stay, and as what.
pub(crate) type Triggered = Option<(BooleanArray, RecordBatch)>;

/// Opens a session within a statement. A function's body is SQL, so a statement has to call back into the folder `session`, which
/// implements this trait.
pub(crate) trait NestedSessions: Send + Sync {
    /// Opens the session that runs the functions which the caller's statements call.
    fn function_runner(&self, caller: &StatementContext) -> Result<Box<dyn RunFunctions>, SqlError>;

    /// Creates the context of a security-restricted operation within the caller's statement.
    fn restricted_context(&self, caller: &StatementContext, settings: SharedSettings) -> Result<Box<StatementContext>, SqlError>;
}

/// Runs functions in transactions: a session does.
pub(crate) trait RunFunctions: Send + Sync {
    /// Gives the transaction back with what the function did in it. `acting` is whose rights count, if not the session's role's.
    fn run_function(
        &mut self,
        call: FunctionCall,
        acting: Option<RoleId>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(ArrayRef, Transaction), SqlError>>;

    /// Like `run_function`, for one row of values.
    fn run_values<'a>(
        &'a mut self,
        call: &'a UserCall,
        arguments: &'a [RowValue],
        acting: Option<RoleId>,
        transaction: Transaction,
    ) -> BoxFuture<'a, Result<(RowValue, Transaction), SqlError>>;

    /// Like `run_function`, for the function of a trigger.
    fn run_trigger(
        &mut self,
        fired: FiredTrigger,
        acting: Option<RoleId>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(Triggered, Transaction), SqlError>>;

    /// Reads a new function's body, in a language whose bodies are no SQL.
    fn check_function(&mut self, function: &FunctionDef, scope: Scope) -> Result<(), SqlError>;

    /// What functions have told the client since the last call.
    fn take_notices(&mut self) -> Vec<Notice>;
}

/// Whether a plan calls a function that may change something, or that sees what others of the statement change. Advisory locks count:
/// they must be taken before the statement's transaction ends.
pub(super) fn calls_functions(plan: &LogicalPlan) -> bool {
    let is_call = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) if Properties::of(call.name()).has(Property::UsesAdvisoryLocks) => true,
        Expr::ScalarFunction(call) => call.func.inner().downcast_ref::<UserFunction>().is_some_and(UserFunction::is_volatile),
        _ => false,
    };
    contains_expression(plan, is_call).unwrap_or(true)
}

fn nobody_serves() -> SqlError {
    SqlError::internal("nobody can call functions any more")
}

impl StatementContext {
    /// Optimizes and starts a plan whose rows the session wants for itself; see [`query::start`].
    pub(crate) async fn start(
        &mut self,
        query: &Query,
        transaction: &mut Transaction,
    ) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream), SqlError> {
        let Some(mut served) = self.serve_calls(query) else { return query::start(&self.context, query).await };
        // The rows of VALUES are computed while they are planned.
        let context = self.context.clone();
        let mut starting = Box::pin(query::start(&context, query));
        let (plan, rows) = loop {
            let next = match select(pin!(served.calls.recv()), &mut starting).await {
                Either::Left((waiting, _)) => Either::Left(waiting),
                Either::Right((started, _)) => Either::Right(started),
            };
            match next {
                Either::Left(Some(waiting)) => {
                    let answer = self.call(waiting.call, transaction).await;
                    // Who asked may have been cancelled.
                    waiting.answer.send(answer).ok();
                }
                Either::Left(None) => return Err(nobody_serves()),
                Either::Right(started) => break started?,
            }
        };
        Ok((plan, self.with_functions(served, rows, transaction).await?))
    }

    /// Admits and evaluates a `SELECT values`: the arguments of CALL or of EXECUTE.
    pub(crate) async fn evaluate_arguments(&mut self, bound: Bound, transaction: &mut Transaction) -> Result<Vec<ArrayRef>, SqlError> {
        self.admit(&bound, transaction).await?;
        let query = bound.into_query()?;
        let types: Vec<SqlType> =
            query.columns.iter().map(|column| column.ty.plain().sql_type(transaction.catalog()).unwrap_or(SqlType::Text)).collect();
        if types.is_empty() {
            return Ok(vec![]);
        }
        let planned = query::plan(&self.context, &self.cell, query).await?;
        let (_, mut rows) = self.start(&planned, transaction).await?;
        let row = rows.next().await.ok_or_else(|| SqlError::internal("arguments have no row"))?.map_err(datafusion_error)?;
        let time_context = self.statement_time_context();
        row.columns().iter().zip(types).map(|(value, ty)| as_stored(value, ty, &time_context)).collect()
    }

    /// Before a plan starts that calls functions for the session to run: a part of it may run at once.
    pub(crate) fn serve_calls(&self, query: &Query) -> Option<CallQueue> {
        calls_functions(&query.plan).then(|| self.cell.calls.serve())
    }

    /// The rows of a stream, once all of them are there and what they call has run.
    pub(crate) async fn with_functions(
        &mut self,
        mut served: CallQueue,
        rows: SendableRecordBatchStream,
        transaction: &mut Transaction,
    ) -> Result<SendableRecordBatchStream, SqlError> {
        let schema = rows.schema();
        let mut rows = query::apart(rows);
        let mut made: Vec<RecordBatch> = vec![];
        loop {
            let next = match select(pin!(served.calls.recv()), rows.next()).await {
                Either::Left((call, _)) => Either::Left(call),
                Either::Right((batch, _)) => Either::Right(batch),
            };
            match next {
                Either::Left(Some(waiting)) => {
                    let answer = self.call(waiting.call, transaction).await;
                    // Who asked may have been cancelled.
                    waiting.answer.send(answer).ok();
                }
                Either::Left(None) => return Err(nobody_serves()),
                Either::Right(Some(batch)) => made.push(batch.map_err(datafusion_error)?),
                Either::Right(None) => break,
            }
        }
        drop(served);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(made.into_iter().map(Ok)))))
    }

    /// Runs a function in a transaction.
    pub(crate) async fn call(&mut self, call: FunctionCall, transaction: &mut Transaction) -> Result<ArrayRef, SqlError> {
        let (mut callee, acting, own) = (self.callee()?, *self.cell.acting.lock(), transaction.lend());
        let ran = callee.run_function(call, acting, own).await;
        self.end_call(callee);
        let (given, own) = ran?;
        *transaction = own;
        Ok(given)
    }

    /// Runs a function with one row of values. Only a volatile function gets the transaction: the others read the current scope.
    pub(crate) async fn call_row(
        &mut self,
        call: &UserCall,
        arguments: &[RowValue],
        transaction: &mut Transaction,
    ) -> Result<RowValue, SqlError> {
        if call.function.is_strict && arguments.iter().any(RowValue::is_null) {
            return Ok(RowValue::Null);
        }
        let (mut callee, acting) = (self.callee()?, *self.cell.acting.lock());
        let is_volatile = call.function.volatility == FunctionVolatility::Volatile;
        let own = if is_volatile { transaction.lend() } else { self.cell.with(Transaction::reading) };
        let ran = callee.run_values(call, arguments, acting, own).await;
        self.end_call(callee);
        let (value, own) = ran?;
        if is_volatile {
            *transaction = own;
        }
        Ok(value)
    }

    /// Runs the function of a trigger in a transaction.
    pub(crate) async fn call_trigger(&mut self, fired: FiredTrigger, transaction: &mut Transaction) -> Result<Triggered, SqlError> {
        let (mut callee, acting, own) = (self.callee()?, *self.cell.acting.lock(), transaction.lend());
        let ran = callee.run_trigger(fired, acting, own).await;
        self.end_call(callee);
        let (given, own) = ran?;
        *transaction = own;
        Ok(given)
    }

    /// What CREATE FUNCTION has to say against a body that is no SQL.
    pub(crate) fn check_procedural(&mut self, function: &FunctionDef, transaction: &Transaction) -> Result<(), SqlError> {
        let mut callee = self.callee()?;
        let checked = callee.check_function(function, transaction.scope());
        self.end_call(callee);
        checked
    }

    fn callee(&mut self) -> Result<Box<dyn RunFunctions>, SqlError> {
        match self.callee.take() {
            Some(callee) => Ok(callee),
            None => self.engine.nested_sessions.function_runner(self),
        }
    }

    fn end_call(&mut self, mut callee: Box<dyn RunFunctions>) {
        self.notices.extend(callee.take_notices());
        self.callee = Some(callee);
    }
}
