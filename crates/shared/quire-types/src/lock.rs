//! Lock targets, lock modes and their conflicts.

use crate::{DatabaseId, KeyAssert, RowId, TableId};

/// The resource that a lock protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockName {
    /// An advisory lock, taken with PostgreSQL's `pg_advisory_*` functions. A pair of ints never equals a bigint.
    Advisory {
        /// Each database has advisory locks of its own.
        database: DatabaseId,
        /// The advisory lock's key: a bigint, or two ints packed into its halves.
        key: i64,
        /// Whether the advisory lock's key was given as two ints.
        is_pair: bool,
    },
    /// A lock on a table or view.
    Table(TableId),
    /// A lock on a unique key value, by hash. A row is locked by its primary key, which survives updates. A hash collision only causes a
    /// wait.
    Key(TableId, u64),
    /// A lock on many rows, which one transaction holds as a bitmap of row ids. The leader numbers these locks.
    RowSet(TableId, u64),
    /// The right to commit to a table. While a transaction holds this lock, the commits of all others wait.
    Commits(TableId),
}

impl LockName {
    /// The id that no table has. A compute node that caches the lock on this table grants the locks on all keys by itself.
    pub const ALL_KEYS: TableId = TableId(0);

    /// Returns the lock name for a unique key value.
    pub fn of_key(table: TableId, key: KeyAssert) -> LockName {
        LockName::Key(table, key.hash.wrapping_add(u64::from(key.constraint).wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }

    /// Returns the lock name for a row of a table without a primary key.
    pub fn of_row(table: TableId, row: RowId) -> LockName {
        LockName::Key(table, row.0)
    }

    /// Returns the locked table or view; `None` for an advisory lock.
    pub fn table(self) -> Option<TableId> {
        match self {
            LockName::Advisory { .. } => None,
            LockName::Table(table) | LockName::Key(table, _) | LockName::RowSet(table, _) | LockName::Commits(table) => Some(table),
        }
    }
}

/// A lock mode. The first eight are PostgreSQL's table lock modes; advisory locks use `Share` and `Exclusive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// The ACCESS SHARE table lock, taken to read a table.
    AccessShare,
    /// The ROW SHARE table lock, taken to lock rows.
    RowShare,
    /// The ROW EXCLUSIVE table lock, taken to write rows.
    RowExclusive,
    /// The SHARE UPDATE EXCLUSIVE table lock, taken by DDL that allows concurrent writers.
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
    /// The FOR KEY SHARE row lock, which a foreign key also takes on the key that it references.
    ForKeyShare,
    /// The FOR SHARE row lock.
    ForShare,
    /// The FOR NO KEY UPDATE row lock.
    ForNoKeyUpdate,
    /// The FOR UPDATE row lock.
    ForUpdate,
    /// The lock on a row that is updated without changing its keys. Like `ForNoKeyUpdate`, but inserters of the key wait too.
    Update,
    /// The lock on a row or key that is deleted. Like `ForUpdate`, but inserters of the key wait too.
    Delete,
    /// The lock on the key of a newly inserted row. No other transaction sees the row, so only other inserters wait.
    Insert,
    /// A table lock cached by a compute node, which then grants the [weak](LockMode::is_weak) modes locally.
    Cached,
}

impl LockMode {
    /// All lock modes, indexed by their numbers on the wire.
    pub const ALL: [LockMode; 16] = {
        use LockMode::*;
        [
            AccessShare,
            RowShare,
            RowExclusive,
            ShareUpdateExclusive,
            Share,
            ShareRowExclusive,
            Exclusive,
            AccessExclusive,
            ForKeyShare,
            ForShare,
            ForNoKeyUpdate,
            ForUpdate,
            Update,
            Delete,
            Insert,
            Cached,
        ]
    };

    /// Whether a request for this mode waits while another transaction holds the lock in the mode `held`.
    pub fn waits_for(self, held: LockMode) -> bool {
        use LockMode::*;
        match self {
            AccessShare => held == AccessExclusive,
            RowShare => matches!(held, Exclusive | AccessExclusive),
            RowExclusive | Cached => matches!(held, Share | ShareRowExclusive | Exclusive | AccessExclusive),
            ShareUpdateExclusive => matches!(held, ShareUpdateExclusive | Share | ShareRowExclusive | Exclusive | AccessExclusive),
            Share => matches!(held, RowExclusive | ShareUpdateExclusive | ShareRowExclusive | Exclusive | AccessExclusive | Cached),
            ShareRowExclusive => !matches!(held, AccessShare | RowShare),
            Exclusive => held != AccessShare,
            AccessExclusive => true,
            ForKeyShare => matches!(held, ForUpdate | Delete),
            ForShare => matches!(held, ForNoKeyUpdate | ForUpdate | Update | Delete),
            ForNoKeyUpdate | Update => matches!(held, ForShare | ForNoKeyUpdate | ForUpdate | Update | Delete),
            ForUpdate | Delete => matches!(held, ForKeyShare | ForShare | ForNoKeyUpdate | ForUpdate | Update | Delete),
            Insert => matches!(held, Update | Delete | Insert),
        }
    }

    /// Whether a transaction that holds a lock in this mode need not ask for the mode `wanted`.
    pub fn covers(self, wanted: LockMode) -> bool {
        use LockMode::*;
        self == wanted
            || match self {
                // The row is the transaction's own.
                Insert | Delete => true,
                ForShare => wanted == ForKeyShare,
                ForNoKeyUpdate => matches!(wanted, ForKeyShare | ForShare),
                ForUpdate | Update => matches!(wanted, ForKeyShare | ForShare | ForNoKeyUpdate),
                Share => matches!(wanted, AccessShare | RowShare),
                ForKeyShare | Cached => false,
                AccessShare | RowShare | RowExclusive | ShareUpdateExclusive | ShareRowExclusive | Exclusive | AccessExclusive => {
                    wanted < self
                }
            }
    }

    /// Whether this is a table lock mode that queries and DML take. These modes never conflict with each other.
    pub fn is_weak(self) -> bool {
        self <= LockMode::RowExclusive
    }

    /// The mode's name in `pg_locks` and in messages. A row's mode has the name of PostgreSQL's tuple lock.
    pub fn name(self) -> &'static str {
        use LockMode::*;
        match self {
            AccessShare | ForKeyShare => "AccessShareLock",
            RowShare | ForShare => "RowShareLock",
            RowExclusive | Cached => "RowExclusiveLock",
            ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Share => "ShareLock",
            ShareRowExclusive => "ShareRowExclusiveLock",
            Exclusive | ForNoKeyUpdate | Update | Insert => "ExclusiveLock",
            AccessExclusive | ForUpdate | Delete => "AccessExclusiveLock",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflicts(modes: &[LockMode]) -> Vec<String> {
        modes.iter().map(|wanted| modes.iter().map(|held| if wanted.waits_for(*held) { 'X' } else { '.' }).collect()).collect()
    }

    #[test]
    fn modes_conflict_as_in_postgres() {
        let of_tables = [".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX", "XXXXXXXX"];
        assert_eq!(conflicts(&LockMode::ALL[..8]), of_tables);
        assert_eq!(conflicts(&LockMode::ALL[8..12]), ["...X", "..XX", ".XXX", "XXXX"]);
    }

    #[test]
    fn a_mode_that_covers_another_keeps_out_whoever_that_one_would() {
        for modes in [&LockMode::ALL[..8], &LockMode::ALL[8..14]] {
            for (held, wanted) in modes.iter().flat_map(|held| modes.iter().map(move |wanted| (*held, *wanted))) {
                let keeps_out = modes.iter().all(|other| !other.waits_for(wanted) || other.waits_for(held));
                assert!(keeps_out || !held.covers(wanted), "{held:?} {wanted:?}");
            }
        }
        assert!(LockMode::ALL.iter().enumerate().all(|(number, mode)| *mode as usize == number));
    }
}
