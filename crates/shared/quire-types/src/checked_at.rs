//! The LSNs at which the parts of a commit were checked, and the table versions that a commit may name. Requires level 7 of the log.
//!
//! A transaction that waited for a lock checks its row or key on a view later than its snapshot. Commits before that view are not
//! conflicts, so the commit records the LSN of each check. A part without an LSN uses the commit's snapshot.

use crate::{ConstraintDef, ConstraintKind, Lsn, RowId, TableDef};

/// The LSNs at which a transaction checked the keys and rows of a [`TableWrite`](crate::TableWrite) for conflicts. Only later commits can
/// conflict with them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteCheckedAt {
    /// The LSN at which each unique key that the transaction writes was checked for conflicts; empty if all were checked at the snapshot.
    pub keys: Vec<Lsn>,
    /// The LSN at which each key that the transaction's foreign keys reference was checked; empty if all were checked at the snapshot.
    pub key_reads: Vec<Lsn>,
    /// The LSN after which any insert into the table conflicts with a write that has too many unique keys to list; `None` for the snapshot.
    pub all_keys: Option<Lsn>,
    /// The LSN after which any write to the table conflicts with a transaction that references too many of its keys to list; `None` for the
    /// snapshot.
    pub all_key_reads: Option<Lsn>,
    /// The LSN after which any write to the table conflicts with the transaction's TRUNCATE or its validation of a new constraint; `None`
    /// for the snapshot.
    pub table: Option<Lsn>,
    /// The LSNs at which the deleted rows were locked.
    pub deletes: RowsCheckedAt,
}

impl WriteCheckedAt {
    /// Returns every LSN at which a key or row of this table write was checked for conflicts.
    pub fn lsns(&self) -> impl Iterator<Item = Lsn> {
        let single = [self.all_keys, self.all_key_reads, self.table];
        self.keys.iter().chain(&self.key_reads).copied().chain(single.into_iter().flatten()).chain(self.deletes.lsns())
    }
}

/// The LSNs at which rows were locked. Another commit's earlier lock on such a row is not a conflict.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RowsCheckedAt {
    /// Rows with the LSN at which each was locked, sorted by row id.
    pub listed: Vec<(RowId, Lsn)>,
    /// The LSN at which the rows that are not in `listed` were locked.
    pub others: Option<Lsn>,
}

impl RowsCheckedAt {
    /// Returns the LSN at which a row was locked, if recorded.
    pub fn of(&self, row: RowId) -> Option<Lsn> {
        self.listed.binary_search_by_key(&row, |(row, _)| *row).ok().map(|at| self.listed[at].1).or(self.others)
    }

    /// Returns every LSN at which the transaction locked one of these rows.
    pub fn lsns(&self) -> impl Iterator<Item = Lsn> {
        self.listed.iter().map(|(_, lsn)| *lsn).chain(self.others)
    }
}

/// How many versions of a table's definition before the current one a commit may have been planned with and still be accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EarlierVersions {
    /// How many versions a commit's table definition may lag behind the current one, if the commit changes the table's rows.
    pub writes: u64,
    /// The number of earlier table versions accepted from a commit that only reads, locks or references rows.
    pub reads: u64,
}

impl TableDef {
    /// Whether rows written for table version `version` may be committed to the current version.
    pub fn accepts_writes_of(&self, version: u64) -> bool {
        self.version.checked_sub(version).is_some_and(|behind| behind <= self.earlier.writes)
    }

    /// Whether the row ids and constraint ordinals of table version `version` are still valid in the current version.
    pub fn accepts_reads_of(&self, version: u64) -> bool {
        self.version.checked_sub(version).is_some_and(|behind| behind <= self.earlier.reads)
    }

    /// Computes how many earlier versions stay valid when `new` replaces this table definition. Reads survive added constraints. Writes
    /// survive an added non-unique index, another clustered index, and the validation of a constraint that they were already checked
    /// against.
    pub fn earlier_versions_after(&self, new: &TableDef) -> EarlierVersions {
        let Some((kept, added)) = new.constraints.split_at_checked(self.constraints.len()) else { return EarlierVersions::default() };
        let is_kept = |(old, new): (&ConstraintDef, &ConstraintDef)| {
            old.kind == new.kind && old.deferrable == new.deferrable && old.not_enforced == new.not_enforced
        };
        if self.columns != new.columns || !self.constraints.iter().zip(kept).all(is_kept) {
            return EarlierVersions::default();
        }
        let is_plain_index =
            |added: &ConstraintDef| matches!(added.kind, ConstraintKind::Index { unique: false, .. }) && !added.is_constraint();
        let is_validated = self.constraints.iter().zip(kept).any(|(old, new)| old.not_valid && !new.not_valid);
        let is_reordered = self.constraints.iter().zip(kept).any(|(old, new)| old.is_clustered != new.is_clustered);
        let (constraints, clustering) = (self.constraints.clone(), self.clustering.clone());
        let rest = TableDef { version: self.version, earlier: self.earlier, constraints, clustering, ..new.clone() };
        // A new version without a difference stands for a change elsewhere, such as a trigger or another table's foreign key.
        let keeps_writes = (is_validated || is_reordered || !added.is_empty()) && added.iter().all(is_plain_index) && rest == *self;
        EarlierVersions { writes: if keeps_writes { self.earlier.writes + 1 } else { 0 }, reads: self.earlier.reads + 1 }
    }
}
