//! Dispatches the calls of user-defined functions in a session's expressions.
//!
//! While a statement runs that may write, its session runs them: it has the transaction, and serves calls between rows. Otherwise a
//! separate read-only session runs them.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::compute::{filter, take};
use arrow::datatypes::FieldRef;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_error::sqlstate;
use quire_kit::{cancel, clock, threads};
use quire_types::{FunctionDef, FunctionVolatility};
use tokio::sync::{mpsc, oneshot};

use crate::SqlError;

/// How often a call that waits or loops looks whether its statement is cancelled.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A call of a user-defined function for a batch of rows.
pub(crate) struct FunctionCall {
    pub(crate) function: Arc<FunctionDef>,
    /// The argument columns, in the types that the function declares.
    pub(crate) arguments: Vec<ArrayRef>,
    /// The Arrow field of the function's result, which has one value for each row.
    pub(crate) gives: FieldRef,
    pub(crate) rows: usize,
}

/// A queued call of a user-defined function, with the channel for its result.
pub(crate) struct QueuedCall {
    pub(crate) call: FunctionCall,
    pub(crate) answer: oneshot::Sender<Result<ArrayRef, SqlError>>,
}

/// A runner of user-defined functions outside the caller's transaction. The module `session` implements it, because a function's body is
/// SQL, which expressions cannot run themselves.
pub(crate) trait ReadOnlyRunner: Send + Sync {
    /// Returns the function's value for each row of arguments.
    fn call(self: Arc<Self>, call: FunctionCall) -> BoxFuture<'static, Result<ArrayRef, SqlError>>;
}

/// Routes a session's calls of user-defined functions: to the running statement, or to a read-only runner.
#[derive(Default)]
pub(crate) struct Calls {
    served: Mutex<Option<mpsc::UnboundedSender<QueuedCall>>>,
    read_only: Mutex<Option<Arc<dyn ReadOnlyRunner>>>,
}

impl Calls {
    /// Routes the calls of volatile functions to the returned queue, until that is dropped.
    pub(crate) fn serve(self: &Arc<Self>) -> CallQueue {
        let (sender, calls) = mpsc::unbounded_channel();
        let before = self.served.lock().replace(sender);
        CallQueue { calls, all: self.clone(), before }
    }

    /// Sets the read-only runner for the calls of user-defined functions that the running statement does not execute itself.
    pub(crate) fn set_read_only_runner(&self, runner: Arc<dyn ReadOnlyRunner>) {
        *self.read_only.lock() = Some(runner);
    }

    /// Runs a function and waits for its values. A strict function is not called where an argument is NULL.
    pub(crate) fn run(&self, call: FunctionCall) -> Result<ArrayRef, SqlError> {
        let tested = call.arguments.iter().filter(|_| call.function.is_strict);
        let nulls = tested.fold(None, |nulls: Option<NullBuffer>, array| NullBuffer::union(nulls.as_ref(), array.logical_nulls().as_ref()));
        let rows = call.rows - nulls.as_ref().map_or(0, NullBuffer::null_count);
        if rows == 0 {
            return Ok(new_null_array(call.gives.data_type(), call.rows));
        }
        let Some(nulls) = nulls.filter(|_| rows < call.rows) else { return self.send(call) };
        let wanted = BooleanArray::new(nulls.inner().clone(), None);
        let arguments = call.arguments.iter().map(|array| filter(array, &wanted)).collect::<Result<Vec<_>, _>>().map_err(internal)?;
        let (made, mut next) = (self.send(FunctionCall { arguments, rows, ..call })?, 0..);
        let places: UInt32Array = nulls.iter().map(|is_called| if is_called { next.next() } else { None }).collect();
        take(&made, &places, None).map_err(internal)
    }

    fn send(&self, call: FunctionCall) -> Result<ArrayRef, SqlError> {
        let served = self.served.lock().clone().filter(|_| call.function.volatility == FunctionVolatility::Volatile);
        if let Some(served) = served {
            let (answer, answered) = oneshot::channel();
            let gone = || SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to user request");
            served.send(QueuedCall { call, answer }).map_err(|_| gone())?;
            return threads::wait(answered).unwrap_or_else(|_| Err(gone()));
        }
        let runner = self.read_only.lock().clone().ok_or_else(|| SqlError::unsupported("a call of this function here"))?;
        // No one can drop a call that blocks its thread, so the call has to notice a cancellation itself.
        threads::wait(async {
            tokio::select! {
                biased;
                result = runner.call(call) => result,
                error = cancelled() => Err(error),
            }
        })
    }
}

/// Completes when the statement of the polling thread is cancelled.
pub(crate) async fn cancelled() -> SqlError {
    while cancel::check().is_ok() {
        clock::sleep(LOOK_EVERY).await;
    }
    SqlError::cancelled()
}

/// The queue of user-defined function calls that the running statement executes. Dropping it restores the previous queue.
pub(crate) struct CallQueue {
    pub(crate) calls: mpsc::UnboundedReceiver<QueuedCall>,
    all: Arc<Calls>,
    before: Option<mpsc::UnboundedSender<QueuedCall>>,
}

impl Drop for CallQueue {
    fn drop(&mut self) {
        *self.all.served.lock() = self.before.take();
    }
}

pub(super) fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}
