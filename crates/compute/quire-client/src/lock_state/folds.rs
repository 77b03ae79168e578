//! Folding: a transaction replaces many locks on rows by name with a few bitmaps of their ids, which take far less of the leader's memory.
//!
//! The bitmap is granted before its names are released, so no row is free in between. A name that another transaction waits for is kept,
//! because its next holder would pass the bitmap.

use std::collections::{BTreeMap, BTreeSet};

use quire_types::{LockMode, LockName, RowId, RowSet, TableId};

use crate::lock_state::connection::Owner;

/// A lock on a row by name, which a bitmap with the row's id may replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoldableLock {
    /// The row's key.
    pub name: LockName,
    /// The mode in which the row is locked.
    pub mode: LockMode,
    /// The id of the row that has the key while the lock is held.
    pub row: RowId,
    /// The number of the savepoint that was current when the transaction needed the lock.
    pub mark: u64,
}

/// The locks that one bitmap replaces.
#[derive(Debug)]
pub(crate) struct Fold {
    pub(crate) mark: u64,
    pub(crate) table: TableId,
    pub(crate) mode: LockMode,
    pub(crate) rows: RowSet,
    pub(crate) names: Vec<LockName>,
}

impl Owner {
    /// Groups those of `locks` that the owner holds into bitmaps. `open_marks` has, in ascending order, the savepoint numbers to which the
    /// transaction can still roll back. A lock gets the last of them that is not after its own, so the same rollbacks release it.
    pub(crate) fn plan_folds(&self, locks: &[FoldableLock], open_marks: &[u64]) -> Vec<Fold> {
        let mut folds: BTreeMap<(u64, TableId, LockMode), Fold> = BTreeMap::new();
        for &FoldableLock { name, mode, row, mark } in locks {
            let LockName::Key(table, _) = name else { continue };
            let Some(grant) = self.held.get(&(name, mode)) else { continue };
            let first = mark.min(grant.mark).min(self.reserved.mark_of(name, mode).unwrap_or(mark));
            let mark = open_marks[..open_marks.partition_point(|open| *open <= first)].last().copied().unwrap_or(0);
            let fold =
                folds.entry((mark, table, mode)).or_insert_with(|| Fold { mark, table, mode, rows: RowSet::default(), names: vec![] });
            fold.rows.insert(row);
            fold.names.push(name);
        }
        folds.into_values().collect()
    }

    /// Records a bitmap that the leader has granted, with the hashes of the `contended` keys. Returns the locks that are needless now.
    pub(crate) fn note_fold(&mut self, fold: &Fold, contended: &[u64]) -> Vec<(LockName, LockMode)> {
        self.sets.entry((fold.mark, fold.table, fold.mode)).or_default().add(&fold.rows);
        let kept: BTreeSet<LockName> = contended.iter().map(|hash| LockName::Key(fold.table, *hash)).collect();
        let needless: Vec<_> = fold.names.iter().filter(|name| !kept.contains(*name)).map(|name| (*name, fold.mode)).collect();
        needless.iter().for_each(|(name, mode)| self.reserved.remove(*name, *mode));
        needless
    }
}

#[cfg(test)]
mod tests {
    use quire_proto::v1;

    use super::*;
    use crate::lock_state::connection::Grant;

    fn lock(row: u64, mark: u64) -> FoldableLock {
        FoldableLock { name: LockName::Key(TableId(1), row), mode: LockMode::Update, row: RowId(row), mark }
    }

    fn holder_of(locks: &[FoldableLock]) -> Owner {
        let mut owner = Owner::new(v1::LockOwner::default());
        locks.iter().for_each(|lock| owner.add(lock.name, lock.mode, Grant { mark: lock.mark, is_local: false }));
        owner
    }

    fn marks_and_rows(folds: &[Fold]) -> Vec<(u64, Vec<u64>)> {
        folds.iter().map(|fold| (fold.mark, fold.rows.iter().map(|row| row.0).collect())).collect()
    }

    #[test]
    fn only_open_savepoints_and_modes_keep_locks_apart() {
        let mut locks: Vec<FoldableLock> = (1..=6).map(|row| lock(row, row)).collect();
        locks[5].mode = LockMode::ForShare;
        let folds = holder_of(&locks).plan_folds(&locks, &[3, 5]);
        assert_eq!(marks_and_rows(&folds), [(0, vec![1, 2]), (3, vec![3, 4]), (5, vec![6]), (5, vec![5])]);
    }

    #[test]
    fn a_lock_is_folded_under_its_earliest_savepoint_and_only_if_it_is_held() {
        let mut owner = holder_of(&[lock(1, 1), lock(2, 5), lock(3, 5), lock(4, 5)]);
        owner.reserved.add((lock(2, 5).name, LockMode::Update), 1);
        let folds = owner.plan_folds(&[lock(1, 5), lock(2, 5), lock(3, 1), lock(4, 5), lock(5, 5)], &[1, 5]);
        assert_eq!(marks_and_rows(&folds), [(1, vec![1, 2, 3]), (5, vec![4])]);
    }

    #[test]
    fn a_contended_name_is_kept_and_no_other_is_reserved_again() {
        let locks = [lock(1, 1), lock(2, 2)];
        let mut owner = holder_of(&locks);
        locks.iter().for_each(|lock| owner.reserved.add((lock.name, lock.mode), lock.mark));
        let folds = owner.plan_folds(&locks, &[]);
        assert_eq!(owner.note_fold(&folds[0], &[2]), [(locks[0].name, LockMode::Update)]);
        assert_eq!(owner.reservations().map(|(_, mark, _)| mark).collect::<Vec<_>>(), [2]);
        assert_eq!(owner.sets[&(0, TableId(1), LockMode::Update)].len(), 2);
    }
}
