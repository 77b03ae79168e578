//! Functions that wait, and those by which one session stops another: `pg_sleep`, `pg_cancel_backend`, `pg_terminate_backend`.

use std::hash::{Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, FieldRef, Float64Type, Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit, TimeUnit, TimestampMicrosecondType,
};
use async_trait::async_trait;
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_kit::{cancel, clock, task};
use quire_node::cluster::{ClusterRequest, SessionSnapshot};
use quire_node::open_sessions::{Wait, now};
use quire_types::SqlType;

use crate::SqlError;
use crate::pg_catalog::functions::udf::{argument, nothing, register_function, wrong_argument};
use crate::transaction::scope::ScopeCell;

/// The interval at which a blocking wait checks for cancellation and polls the condition that it waits for.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How long `pg_terminate_backend` sleeps when called on its own session. The termination interrupts the sleep well before that.
const OWN_END: Duration = Duration::from_secs(10);
const DAY_SECONDS: f64 = 86_400.0;

/// The name of the variant of `pg_sleep` that holds no thread while it waits.
const AWAITED_SLEEP: &str = "quire_sleep";

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    register_function(context, cell, "pg_sleep", DataType::Utf8View, |cell, args, _| {
        let [given] = args else { return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "pg_sleep has one argument")) };
        let pauses = pauses(given)?;
        quire_kit::task::wait(cell.get().locks.take_postponed())?;
        let _waiting = cell.own_session().map(|session| session.waits_for(Wait::Sleep));
        pauses.iter().flatten().try_for_each(|pause| sleep_blocking(*pause))?;
        quire_kit::task::wait(after_sleep(cell))?;
        Ok(nothing(pauses.iter().map(Option::is_some)))
    });
    let sleep = Sleep { signature: Signature::any(1, Volatility::Volatile), session: SessionOf(cell.clone()) };
    context.register_udf(AsyncScalarUDF::new(Arc::new(sleep)).into_scalar_udf());
    register_function(context, cell, "pg_cancel_backend", DataType::Boolean, |cell, args, _| {
        each_session(args, |pid, _| {
            let Some(session) = find(cell, pid) else { return Ok(warn_unknown_pid(cell, pid)) };
            may_signal(cell, &session, "cancel query")?;
            signal(cell, &session, ClusterRequest::Cancel(pid));
            // It may be this very statement.
            wanted()?;
            Ok(true)
        })
    });
    register_function(context, cell, "pg_terminate_backend", DataType::Boolean, |cell, args, _| {
        each_session(args, |pid, timeout| {
            let timeout = u64::try_from(timeout)
                .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"))?;
            let Some(session) = find(cell, pid) else { return Ok(warn_unknown_pid(cell, pid)) };
            may_signal(cell, &session, "terminate process")?;
            signal(cell, &session, ClusterRequest::Terminate(pid));
            if pid == cell.backend_pid() {
                sleep_blocking(OWN_END)?;
            }
            Ok(timeout == 0 || is_gone_within(cell, pid, timeout)?)
        })
    });
}

/// Finds the session with this pid, on this node or another.
fn find(cell: &ScopeCell, pid: i32) -> Option<SessionSnapshot> {
    let question = ClusterRequest::Sessions(Some(pid));
    cell.open_sessions().answer(&question).sessions.pop().or_else(|| task::wait(cell.ask_all(question)).sessions.pop())
}

/// Sends a cancel or terminate request for a session. A relayed session's proxy must get it too, or it might reopen the session on another
/// node.
fn signal(cell: &ScopeCell, session: &SessionSnapshot, signal: ClusterRequest) {
    match cell.open_sessions().find(session.pid).filter(|_| session.proxy.is_none()) {
        Some(_) => cell.open_sessions().answer(&signal),
        None => task::wait(cell.ask_all(signal)),
    };
}

/// Checks that the current role may cancel or terminate a session. Fails with 42501 unless it has the privileges of that session's role or
/// of `pg_signal_backend`; only a superuser may signal a superuser.
fn may_signal(cell: &ScopeCell, session: &SessionSnapshot, what: &str) -> Result<(), SqlError> {
    let (role, catalog) = (cell.identity()?.current, cell.catalog());
    let access = &catalog.access;
    let user = session.role(access);
    let denied = |who: &str| Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be {who}")));
    // A role that is not known may be a superuser.
    if user.is_none_or(|user| access.is_superuser(user)) && !access.is_superuser(role) {
        return denied(&format!("a superuser to {what} of a superuser"));
    }
    let signals = access.role_named("pg_signal_backend").is_some_and(|signals| access.has_rights_of(role, signals.id));
    if signals || user.is_some_and(|user| access.has_rights_of(role, user)) {
        return Ok(());
    }
    denied(&format!(
        "a member of the role whose {} or member of pg_signal_backend",
        if what == "cancel query" { "query is being canceled" } else { "process is being terminated" }
    ))
}

fn wanted() -> Result<(), SqlError> {
    cancel::check().map_err(|_| SqlError::cancelled())
}

fn warn_unknown_pid(cell: &ScopeCell, pid: i32) -> bool {
    cell.settings().lock().warn(format!("PID {pid} is not a PostgreSQL backend process"));
    false
}

/// Waits up to `timeout` milliseconds for a session to end, and returns whether it did. Warns the client if not.
fn is_gone_within(cell: &ScopeCell, pid: i32, timeout: u64) -> Result<bool, SqlError> {
    let began = clock::now();
    while find(cell, pid).is_some() {
        if began.elapsed() >= Duration::from_millis(timeout) {
            let unit = if timeout == 1 { "millisecond" } else { "milliseconds" };
            cell.settings().lock().warn(format!("backend with PID {pid} did not terminate within {timeout} {unit}"));
            return Ok(false);
        }
        sleep_blocking(LOOK_EVERY)?;
    }
    Ok(true)
}

/// Calls `of` for each row's pid and optional second argument, which defaults to 0. A NULL argument yields NULL.
fn each_session(args: &[ArrayRef], of: impl Fn(i32, i64) -> Result<bool, SqlError>) -> Result<ArrayRef, SqlError> {
    let pids = cast(argument(args, 0)?, &DataType::Int32).map_err(wrong_argument)?;
    let numbers = args.get(1).map(|numbers| cast(numbers, &DataType::Int64)).transpose().map_err(wrong_argument)?;
    let mut out = vec![];
    for (row, pid) in pids.as_primitive::<Int32Type>().iter().enumerate() {
        let number = match &numbers {
            Some(numbers) => numbers.is_valid(row).then(|| numbers.as_primitive::<Int64Type>().value(row)),
            None => Some(0),
        };
        out.push(pid.zip(number).map(|(pid, number)| of(pid, number)).transpose()?);
    }
    Ok(Arc::new(BooleanArray::from(out)))
}

/// Converts each value, which is a number of seconds, an interval or a timestamp, to the time to sleep. NULL becomes `None`.
fn pauses(values: &ArrayRef) -> Result<Vec<Option<Duration>>, SqlError> {
    let seconds: Vec<Option<f64>> = match values.data_type() {
        DataType::Interval(_) => {
            let intervals = cast(values, &DataType::Interval(IntervalUnit::MonthDayNano)).map_err(wrong_argument)?;
            let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>().iter();
            // A month counts as 30 days, which is precise enough for a sleep.
            let days = |months: i32, days: i32| f64::from(months) * 30.0 + f64::from(days);
            intervals.map(|i| i.map(|i| days(i.months, i.days) * DAY_SECONDS + i.nanoseconds as f64 / 1e9)).collect()
        }
        DataType::Timestamp(_, zone) => {
            let moments = cast(values, &DataType::Timestamp(TimeUnit::Microsecond, zone.clone())).map_err(wrong_argument)?;
            let now = now();
            moments.as_primitive::<TimestampMicrosecondType>().iter().map(|at| Some(at?.saturating_sub(now) as f64 / 1e6)).collect()
        }
        _ => {
            let seconds = cast(values, &DataType::Float64).map_err(wrong_argument)?;
            seconds.as_primitive::<Float64Type>().iter().collect()
        }
    };
    // A negative time or NaN ends at once.
    let long = |seconds: f64| if seconds > 0.0 { Duration::MAX } else { Duration::ZERO };
    Ok(seconds.into_iter().map(|seconds| seconds.map(|s| Duration::try_from_secs_f64(s).unwrap_or(long(s)))).collect())
}

/// Blocks the thread for `pause`, or until the statement is cancelled.
fn sleep_blocking(pause: Duration) -> Result<(), SqlError> {
    if pause.is_zero() {
        return wanted();
    }
    task::wait(async {
        let mut pause = pin!(clock::sleep(pause));
        while clock::timeout(LOOK_EVERY, pause.as_mut()).await.is_err() {
            wanted()?;
        }
        Ok(())
    })
}

/// The asynchronous implementation of `pg_sleep`, for the places in a plan that can await it.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Sleep {
    signature: Signature,
    session: SessionOf,
}

/// A reference to a session's state that is compared and hashed by address, so that the functions of one session are equal.
#[derive(Debug)]
struct SessionOf(Arc<ScopeCell>);

impl PartialEq for SessionOf {
    fn eq(&self, other: &SessionOf) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SessionOf {}

impl Hash for SessionOf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl ScalarUDFImpl for Sleep {
    fn name(&self) -> &str {
        AWAITED_SLEEP
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(SqlType::Void.arrow())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(SqlType::Void.field(AWAITED_SLEEP, true)))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(DataFusionError::Internal(format!("{AWAITED_SLEEP} is to be awaited")))
    }
}

#[async_trait]
impl AsyncScalarUDFImpl for Sleep {
    async fn invoke_async_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let pauses = pauses(&args.args[0].to_array(args.number_rows)?).map_err(|e| DataFusionError::External(Box::new(e)))?;
        self.session.0.get().locks.take_postponed().await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        let _waiting = self.session.0.own_session().map(|session| session.waits_for(Wait::Sleep));
        for pause in pauses.iter().flatten() {
            clock::sleep(*pause).await;
        }
        after_sleep(&self.session.0).await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        Ok(ColumnarValue::Array(nothing(pauses.iter().map(Option::is_some))))
    }
}

/// Makes the next statement of a function or DO block see what was committed during a sleep.
async fn after_sleep(cell: &ScopeCell) -> Result<(), SqlError> {
    let scope = cell.get();
    if scope.is_within_statement && !scope.is_repeatable { scope.locks.note_snapshot().await } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use arrow::array::{ArrayRef, Float64Array, IntervalMonthDayNanoArray, TimestampMicrosecondArray};
    use arrow::datatypes::IntervalMonthDayNano;

    use super::pauses;

    #[test]
    fn pauses_are_as_long_as_their_types_say() {
        let pauses = |values: ArrayRef| pauses(&values).expect("a type that says how long");
        let seconds = |seconds: f64| Some(Duration::from_secs_f64(seconds));
        let given = [Some(0.25), Some(-1.0), Some(f64::NAN), Some(f64::INFINITY), None];
        assert_eq!(
            pauses(Arc::new(Float64Array::from(given.to_vec()))),
            [seconds(0.25), seconds(0.0), seconds(0.0), Some(Duration::MAX), None]
        );
        let interval = IntervalMonthDayNano::new(0, 1, 500_000_000);
        assert_eq!(pauses(Arc::new(IntervalMonthDayNanoArray::from(vec![interval]))), [seconds(86_400.5)]);
        let long_ago: ArrayRef = Arc::new(TimestampMicrosecondArray::from(vec![0]).with_timezone("UTC"));
        assert_eq!(pauses(long_ago), [seconds(0.0)]);
    }
}
