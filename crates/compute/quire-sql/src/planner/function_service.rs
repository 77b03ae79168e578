//! Runs the user-defined functions that a statement's expressions call, in the statement's own transaction.
//!
//! A function's changes belong to the transaction, which only the session's task holds. So a plan that calls such functions runs to
//! completion on another task, while the session's task collects its rows and runs its calls one at a time.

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
use quire_events::Event;
use quire_operators::errors::datafusion_error;
use quire_optimizer::contains_expression;
use quire_settings::definer::Acting;
use quire_settings::settings::SharedSettings;
use quire_types::function_properties::{Properties, Property};
use quire_types::{FunctionDef, FunctionVolatility, SqlType, TableDef, TriggerDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::wire_values::as_stored;
use crate::lower::user_functions::{UserCall, UserFunction};
use crate::names::user_function::{CallQueue, FunctionCall};
use crate::planner::binding::BoundStatement;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// A pending call of a trigger's function: once for each row, or once if there are no rows.
pub(crate) struct FiredTrigger {
    pub(crate) trigger: Arc<TriggerDef>,
    pub(crate) function: Arc<FunctionDef>,
    pub(crate) table: Arc<TableDef>,
    /// The name of the table's schema.
    pub(crate) schema: String,
    pub(crate) operation: Operation,
    pub(crate) old: Option<RecordBatch>,
    pub(crate) new: Option<RecordBatch>,
    /// Selects the rows that the trigger fires for. `None` selects all rows.
    pub(crate) wanted: Option<BooleanArray>,
}

/// A pending call of an event trigger's function.
pub(crate) struct FiredEvent {
    pub(crate) function: Arc<FunctionDef>,
    pub(crate) event: Arc<Event>,
}

/// The result of a row trigger: a mask of the rows to keep, and their values after the trigger.
pub(crate) type TriggerResult = Option<(BooleanArray, RecordBatch)>;

/// Opens a session within a statement. A function's body is SQL, so a statement has to call back into the folder `session`, which
/// implements this trait.
pub(crate) trait NestedSessions: Send + Sync {
    /// Opens the session that runs the functions which the caller's statements call.
    fn function_runner(&self, caller: &StatementContext) -> Result<Box<dyn RunFunctions>, SqlError>;

    /// Creates the context of a security-restricted operation within the caller's statement.
    fn restricted_context(&self, caller: &StatementContext, settings: SharedSettings) -> Result<Box<StatementContext>, SqlError>;
}

/// Runs user-defined functions in the caller's transaction. A session implements this trait.
pub(crate) trait RunFunctions: Send + Sync {
    /// Runs a function over arrays of arguments. Returns the results and the transaction with the function's changes. `acting` is the role
    /// whose privileges apply, if not the session's.
    fn run_function(
        &mut self,
        call: FunctionCall,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(ArrayRef, Transaction), SqlError>>;

    /// Runs a function for one row of arguments. Returns the result and the transaction with the function's changes.
    fn run_values<'a>(
        &'a mut self,
        call: &'a UserCall,
        arguments: &'a [RowValue],
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'a, Result<(RowValue, Transaction), SqlError>>;

    /// Runs a trigger's function. Returns the resulting rows and the transaction with the function's changes.
    fn run_trigger(
        &mut self,
        fired: FiredTrigger,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(TriggerResult, Transaction), SqlError>>;

    /// Runs an event trigger's function. Returns the transaction with the function's changes.
    fn run_event_trigger(
        &mut self,
        fired: FiredEvent,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<Transaction, SqlError>>;

    /// Checks the body of a new function in a procedural language by parsing it.
    fn check_function(&mut self, function: &FunctionDef, scope: Scope) -> Result<(), SqlError>;

    /// Removes and returns the notices that functions have raised for the client.
    fn take_notices(&mut self) -> Vec<Notice>;
}

/// Whether a plan calls a volatile user-defined function, which may change data or see the statement's other changes. Advisory lock
/// functions count too: their locks must be taken before the statement's transaction ends.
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
    /// Optimizes and starts a query whose rows go to the session instead of the client, and runs the user-defined functions that it calls;
    /// see [`query::start`].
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
                    // The caller may have been cancelled.
                    waiting.answer.send(answer).ok();
                }
                Either::Left(None) => return Err(nobody_serves()),
                Either::Right(started) => break started?,
            }
        };
        Ok((plan, self.with_functions(served, rows, transaction).await?))
    }

    /// Checks privileges for a `SELECT values` and evaluates it. Used for the arguments of CALL and EXECUTE.
    pub(crate) async fn evaluate_arguments(
        &mut self,
        bound: BoundStatement,
        transaction: &mut Transaction,
    ) -> Result<Vec<ArrayRef>, SqlError> {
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

    /// Opens the queue for a plan's function calls, if it has any that the session must run. Call it before the plan starts, since a part
    /// of the plan may run at once.
    pub(crate) fn serve_calls(&self, query: &Query) -> Option<CallQueue> {
        calls_functions(&query.plan).then(|| self.cell.calls.serve())
    }

    /// Reads a stream to its end while running the function calls that its plan queues. Returns the buffered rows.
    pub(crate) async fn with_functions(
        &mut self,
        mut served: CallQueue,
        rows: SendableRecordBatchStream,
        transaction: &mut Transaction,
    ) -> Result<SendableRecordBatchStream, SqlError> {
        let schema = rows.schema();
        let mut rows = query::drive_on_workers(rows);
        let mut made: Vec<RecordBatch> = vec![];
        loop {
            let next = match select(pin!(served.calls.recv()), rows.next()).await {
                Either::Left((call, _)) => Either::Left(call),
                Either::Right((batch, _)) => Either::Right(batch),
            };
            match next {
                Either::Left(Some(waiting)) => {
                    let answer = self.call(waiting.call, transaction).await;
                    // The caller may have been cancelled.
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

    /// Runs a user-defined function with one row of arguments. Only a volatile function gets the transaction: the others read the calling
    /// statement's snapshot.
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
    pub(crate) async fn call_trigger(&mut self, fired: FiredTrigger, transaction: &mut Transaction) -> Result<TriggerResult, SqlError> {
        let (mut callee, acting, own) = (self.callee()?, *self.cell.acting.lock(), transaction.lend());
        let ran = callee.run_trigger(fired, acting, own).await;
        self.end_call(callee);
        let (given, own) = ran?;
        *transaction = own;
        Ok(given)
    }

    /// Runs the function of an event trigger in a transaction.
    pub(crate) async fn call_event_trigger(&mut self, fired: FiredEvent, transaction: &mut Transaction) -> Result<(), SqlError> {
        let mut callee = self.callee()?;
        let acting = *self.cell.acting.lock();
        let ran = callee.run_event_trigger(fired, acting, transaction.lend()).await;
        self.end_call(callee);
        *transaction = ran?;
        Ok(())
    }

    /// Checks the body of a function in a procedural language, for CREATE FUNCTION.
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
