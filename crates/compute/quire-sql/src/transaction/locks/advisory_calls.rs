//! The functions that take advisory locks. A row program awaits them, and a plan blocks its thread.

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::AdvisoryLock;

use crate::SqlError;
use crate::transaction::locks::advisory_counts::Level;
use crate::transaction::locks::advisory_locks::Grant;
use crate::transaction::scope::ScopeCell;

/// The duration (session or transaction), mode and waiting behaviour of an advisory lock function, as its name specifies.
#[derive(Clone, Copy)]
pub(crate) struct LockFunction {
    pub(crate) level: Level,
    pub(crate) is_shared: bool,
    pub(crate) waits: bool,
}

impl LockFunction {
    pub(crate) fn named(name: &str) -> Option<LockFunction> {
        let (level, waits) = match name.strip_suffix("_shared").unwrap_or(name) {
            "pg_advisory_lock" => (Level::Session, true),
            "pg_advisory_xact_lock" => (Level::Transaction, true),
            "pg_try_advisory_lock" => (Level::Session, false),
            "pg_try_advisory_xact_lock" => (Level::Transaction, false),
            _ => return None,
        };
        Some(LockFunction { level, is_shared: name.ends_with("_shared"), waits })
    }

    /// Takes the advisory lock of each row, in order, and returns for each whether it was granted.
    pub(crate) fn take(self, cell: &ScopeCell, locks: Vec<Option<AdvisoryLock>>) -> BoxFuture<'_, Result<Vec<Option<bool>>, SqlError>> {
        cell.advisory_locks.call(self.take_each(cell, locks).boxed()).boxed()
    }

    async fn take_each(self, cell: &ScopeCell, locks: Vec<Option<AdvisoryLock>>) -> Result<Vec<Option<bool>>, SqlError> {
        let scope = cell.get();
        let set = cell.settings().lock().in_force().clone();
        // A second run would keep the advisory lock while it waits for the rows that come before it.
        if scope.locks.has_postponed() && scope.locks.end_postponing() {
            Box::pin(scope.require_locks(cell.source())).await?;
        }
        scope.locks.send_drawn_keys();
        let mut grants = Vec::with_capacity(locks.len());
        for lock in locks {
            grants.push(match lock {
                Some(lock) => Some(cell.advisory_locks.take(lock, self.level, self.waits.then_some(&*set)).await?),
                None => None,
            });
        }
        // The next statement of a function has to see the commits of the earlier holders.
        if grants.contains(&Some(Grant::New))
            && !scope.is_repeatable
            && (scope.is_within_statement || !scope.catalog.functions.0.is_empty())
        {
            scope.locks.note_snapshot().await?;
        }
        Ok(grants.into_iter().map(|grant| grant.map(|grant| grant != Grant::Busy)).collect())
    }
}

/// Packs two `integer` advisory lock keys into one, the first in the upper half. Returns `None` if either is out of range.
pub(crate) fn pair(first: i64, second: i64) -> Option<i64> {
    let (first, second) = (i32::try_from(first).ok()?, i32::try_from(second).ok()?);
    Some(i64::from(first) << 32 | i64::from(second as u32))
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
