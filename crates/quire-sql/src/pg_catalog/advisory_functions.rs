//! `pg_advisory_lock` and its kin, by which the sessions of all compute nodes wait for each other.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_client::AdvisoryLock;
use quire_types::SqlType;

use crate::SqlError;
use crate::pg_catalog::udf::{Body, nothing, read_as, register_all};
use crate::transaction::advisory_counts::Level;
use crate::transaction::advisory_locks::Grant;
use crate::transaction::scope::ScopeCell;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Exclusive,
    Shared,
}

pub(super) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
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
    let taken = take(cell, named_locks(cell, args, mode)?, level, true)?;
    Ok(nothing(taken.iter().map(Option::is_some)))
}

fn try_lock(cell: &ScopeCell, args: &[ArrayRef], mode: Mode, level: Level) -> Result<ArrayRef, SqlError> {
    Ok(Arc::new(BooleanArray::from(take(cell, named_locks(cell, args, mode)?, level, false)?)))
}

/// Takes the lock of each row, in order, and says whether the session has got it.
fn take(cell: &ScopeCell, locks: Vec<Option<AdvisoryLock>>, level: Level, waits: bool) -> Result<Vec<Option<bool>>, SqlError> {
    let set = cell.settings().lock().in_force().clone();
    // A second run would keep the advisory lock while it waits for the rows that come before it.
    if cell.get().locks.has_postponed() {
        cell.require_locks()?;
    }
    cell.advisory_locks.call(async {
        cell.get().locks.send_drawn_keys();
        let mut grants = Vec::with_capacity(locks.len());
        for lock in locks {
            grants.push(match lock {
                Some(lock) => Some(cell.advisory_locks.take(lock, level, waits.then_some(&*set)).await?),
                None => None,
            });
        }
        // The next statement of a function has to see the commits of the earlier holders.
        let scope = cell.get();
        if grants.contains(&Some(Grant::New))
            && !scope.is_repeatable
            && (scope.is_within_statement || !scope.catalog.functions.0.is_empty())
        {
            scope.locks.note_snapshot().await?;
        }
        Ok(grants.into_iter().map(|grant| grant.map(|grant| grant != Grant::Busy)).collect())
    })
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
    cell.advisory_locks.call(cell.advisory_locks.flush())?;
    Ok(Arc::new(were_held))
}

fn unlock_all(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    if !args.is_empty() {
        return Err(SqlError::new("42883", "function pg_advisory_unlock_all does not exist with arguments"));
    }
    if rows > 0 {
        cell.require_locks()?;
        cell.advisory_locks.unlock_all();
        cell.advisory_locks.call(cell.advisory_locks.flush())?;
    }
    Ok(nothing((0..rows).map(|_| true)))
}

/// The lock that each row names; `None` where an argument is NULL.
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

/// An argument as integers. A text may be a literal that has no type yet.
fn integers(given: &ArrayRef) -> Result<Vec<Option<i64>>, SqlError> {
    let ty = given.data_type();
    if !(ty.is_signed_integer() || ty.is_null() || ty.is_string()) {
        return Err(wrong_keys());
    }
    Ok(read_as(given, SqlType::Int8)?.as_primitive::<Int64Type>().iter().collect())
}

/// Two `integer` keys as one, the first in the upper half. `None` when one of them is no `integer`.
fn pair(first: i64, second: i64) -> Option<i64> {
    let (first, second) = (i32::try_from(first).ok()?, i32::try_from(second).ok()?);
    Some(i64::from(first) << 32 | i64::from(second as u32))
}

fn wrong_keys() -> SqlError {
    SqlError::new("42883", "no function of advisory locks takes arguments of these types").with_hint("A key is a bigint, or two integers.")
}

#[cfg(test)]
mod tests {
    use super::pair;

    #[test]
    fn two_keys_are_one() {
        assert_eq!(pair(1, 2), Some(1 << 32 | 2));
        assert_eq!(pair(-1, -1), Some(-1));
        assert_eq!(pair(0, -1), Some(0xffff_ffff));
        assert_eq!(pair(1 << 31, 0), None);
    }
}
