//! As of when the parts of a commit are certified, and for which versions of a table. From level 7 of the log on.
//!
//! A transaction that has waited for a lock checks its row or key on a later view than its snapshot. What others committed before that
//! view is no conflict, so the commit says for each part at which LSN it was checked. A part without an LSN has the commit's snapshot.

use crate::{ConstraintDef, ConstraintKind, Lsn, RowId, TableDef};

/// When the parts of a [`TableWrite`](crate::TableWrite) were checked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteCheckedAt {
    /// Empty, or an LSN for each of `keys`.
    pub keys: Vec<Lsn>,
    /// Empty, or an LSN for each of `key_reads`.
    pub key_reads: Vec<Lsn>,
    /// For `all_keys`.
    pub all_keys: Option<Lsn>,
    /// For `all_key_reads`.
    pub all_key_reads: Option<Lsn>,
    /// For `truncate` and `unwritten`.
    pub table: Option<Lsn>,
    /// When the deleted rows were locked.
    pub deletes: RowsCheckedAt,
}

impl WriteCheckedAt {
    /// All LSNs that it names.
    pub fn lsns(&self) -> impl Iterator<Item = Lsn> {
        let single = [self.all_keys, self.all_key_reads, self.table];
        self.keys.iter().chain(&self.key_reads).copied().chain(single.into_iter().flatten()).chain(self.deletes.lsns())
    }
}

/// When rows were locked: a commit that had locked one of them before that is no conflict.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RowsCheckedAt {
    /// Ascending by row.
    pub listed: Vec<(RowId, Lsn)>,
    /// For all other rows.
    pub others: Option<Lsn>,
}

impl RowsCheckedAt {
    /// The LSN of a row, if it has one.
    pub fn of(&self, row: RowId) -> Option<Lsn> {
        self.listed.binary_search_by_key(&row, |(row, _)| *row).ok().map(|at| self.listed[at].1).or(self.others)
    }

    /// All LSNs that it names.
    pub fn lsns(&self) -> impl Iterator<Item = Lsn> {
        self.listed.iter().map(|(_, lsn)| *lsn).chain(self.others)
    }
}

/// How many of the versions before a table's current one are still good for a commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EarlierVersions {
    /// For a commit that changes the table's rows.
    pub writes: u64,
    /// For a commit that only reads, locks or references them.
    pub reads: u64,
}

impl TableDef {
    /// Whether rows that were written for a version of the table may be committed to this one.
    pub fn accepts_writes_of(&self, version: u64) -> bool {
        self.version.checked_sub(version).is_some_and(|behind| behind <= self.earlier.writes)
    }

    /// Whether the row ids and the constraints' ordinals of a version mean the same in this one.
    pub fn accepts_reads_of(&self, version: u64) -> bool {
        self.version.checked_sub(version).is_some_and(|behind| behind <= self.earlier.reads)
    }

    /// The versions that stay good when `new` replaces this definition. Reads survive added constraints. Writes survive an added index
    /// that is not unique, and the validation of a constraint that they were checked against already.
    pub fn earlier_versions_after(&self, new: &TableDef) -> EarlierVersions {
        let Some((kept, added)) = new.constraints.split_at_checked(self.constraints.len()) else { return EarlierVersions::default() };
        let is_kept = |(old, new): (&ConstraintDef, &ConstraintDef)| old.kind == new.kind && old.deferrable == new.deferrable;
        if self.columns != new.columns || !self.constraints.iter().zip(kept).all(is_kept) {
            return EarlierVersions::default();
        }
        let is_plain_index =
            |added: &ConstraintDef| matches!(added.kind, ConstraintKind::Index { unique: false, .. }) && !added.is_constraint();
        let is_validated = self.constraints.iter().zip(kept).any(|(old, new)| old.not_valid && !new.not_valid);
        let rest = TableDef { version: self.version, earlier: self.earlier, constraints: self.constraints.clone(), ..new.clone() };
        // A new version without a difference stands for a change elsewhere, such as a trigger or another table's foreign key.
        let keeps_writes = (is_validated || !added.is_empty()) && added.iter().all(is_plain_index) && rest == *self;
        EarlierVersions { writes: if keeps_writes { self.earlier.writes + 1 } else { 0 }, reads: self.earlier.reads + 1 }
    }
}
