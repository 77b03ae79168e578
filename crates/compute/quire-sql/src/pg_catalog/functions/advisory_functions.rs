//! `pg_advisory_lock` and the related functions, which lock across the sessions of all compute nodes.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use quire_client::AdvisoryLock;
use quire_error::sqlstate;
use quire_kit::threads;
use quire_types::SqlType;

use crate::SqlError;
use crate::pg_catalog::functions::udf::{Body, nothing, read_as, register_all};
use crate::transaction::locks::advisory_calls::{LockFunction, pair};
use crate::transaction::locks::advisory_counts::Level;
use crate::transaction::scope::ScopeCell;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Exclusive,
    Shared,
}

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    use DataType::{Boolean, Utf8View as Void};
    use Level::{Session, Transaction};
    use Mode::{Exclusive, Shared};
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("pg_advisory_lock", Void, |cell, args, _| lock(cell, args, Exclusive, Session)),
        ("pg_advisory_lock_shared", Void, |cell, args, _| lock(cell, args, Shared, Session)),
        ("pg_advisory_xact_lock", Void, |cell, args, _| lock(cell, args, Exclusive, Transaction)),
        ("pg_advisory_xact_lock_shared", Void, |cell, args, _| lock(cell, args, Shared, Transaction)),
        ("pg_try_advisory_lock", Boolean, |cell, args, _| try_lock(cell, args, Exclusive, Session)),
        ("pg_try_advisory_lock_shared", Boolean, |cell, args, _| try_lock(cell, args, Shared, Session)),
        ("pg_try_advisory_xact_lock", Boolean, |cell, args, _| try_lock(cell, args, Exclusive, Transaction)),
        ("pg_try_advisory_xact_lock_shared", Boolean, |cell, args, _| try_lock(cell, args, Shared, Transaction)),
        ("pg_advisory_unlock", Boolean, |cell, args, _| unlock(cell, args, Exclusive)),
        ("pg_advisory_unlock_shared", Boolean, |cell, args, _| unlock(cell, args, Shared)),
        ("pg_advisory_unlock_all", Void, unlock_all),
    ];
    register_all(context, cell, functions);
}

fn lock(cell: &ScopeCell, args: &[ArrayRef], mode: Mode, level: Level) -> Result<ArrayRef, SqlError> {
    let taken = take(cell, args, mode, level, true)?;
    Ok(nothing(taken.iter().map(Option::is_some)))
}

fn try_lock(cell: &ScopeCell, args: &[ArrayRef], mode: Mode, level: Level) -> Result<ArrayRef, SqlError> {
    Ok(Arc::new(BooleanArray::from(take(cell, args, mode, level, false)?)))
}

fn take(cell: &ScopeCell, args: &[ArrayRef], mode: Mode, level: Level, waits: bool) -> Result<Vec<Option<bool>>, SqlError> {
    let function = LockFunction { level, is_shared: mode == Mode::Shared, waits };
    threads::wait(function.take(cell, named_locks(cell, args, mode)?))
}

fn flush(cell: &ScopeCell) -> Result<(), SqlError> {
    threads::wait(cell.advisory_locks.call(cell.advisory_locks.flush().boxed()))
}

fn unlock(cell: &ScopeCell, args: &[ArrayRef], mode: Mode) -> Result<ArrayRef, SqlError> {
    cell.require_locks()?;
    let unlock_one = |lock: AdvisoryLock| {
        let was_held = cell.advisory_locks.unlock(lock);
        if !was_held {
            let kind = if lock.is_shared { "ShareLock" } else { "ExclusiveLock" };
            cell.settings().lock().warn(format!("you don't own a lock of type {kind}"));
        }
        was_held
    };
    let were_held: BooleanArray = named_locks(cell, args, mode)?.into_iter().map(|lock| lock.map(unlock_one)).collect();
    flush(cell)?;
    Ok(Arc::new(were_held))
}

fn unlock_all(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    if !args.is_empty() {
        return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "function pg_advisory_unlock_all does not exist with arguments"));
    }
    if rows > 0 {
        cell.require_locks()?;
        cell.advisory_locks.unlock_all();
        flush(cell)?;
    }
    Ok(nothing((0..rows).map(|_| true)))
}

/// Returns the advisory lock that each row's arguments identify, or `None` where an argument is NULL.
fn named_locks(cell: &ScopeCell, args: &[ArrayRef], mode: Mode) -> Result<Vec<Option<AdvisoryLock>>, SqlError> {
    let named = |key: i64| AdvisoryLock { key, is_pair: args.len() == 2, is_shared: mode == Mode::Shared, database: cell.database() };
    match args {
        [keys] => Ok(integers(keys)?.into_iter().map(|key| key.map(named)).collect()),
        [first, second] => {
            let halves = integers(first)?.into_iter().zip(integers(second)?).map(|(first, second)| first.zip(second));
            halves.map(|halves| halves.map(|(first, second)| pair(first, second).map(named).ok_or_else(wrong_keys)).transpose()).collect()
        }
        _ => Err(wrong_keys()),
    }
}

/// Reads an argument as integers. Text is accepted, since it may be an untyped literal.
fn integers(given: &ArrayRef) -> Result<Vec<Option<i64>>, SqlError> {
    let ty = given.data_type();
    if !(ty.is_signed_integer() || ty.is_null() || ty.is_string()) {
        return Err(wrong_keys());
    }
    Ok(read_as(given, SqlType::Int8)?.as_primitive::<Int64Type>().iter().collect())
}

fn wrong_keys() -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FUNCTION, "no function of advisory locks takes arguments of these types")
        .with_hint("A key is a bigint, or two integers.")
}
