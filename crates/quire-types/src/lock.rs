//! What can be locked, in which modes, and which modes exclude each other.

use crate::{DatabaseId, KeyAssert, RowId, TableId};

/// What a lock is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockName {
    /// What an application locks with PostgreSQL's functions. A pair of ints is never equal to a bigint.
    Advisory {
        /// Each database has advisory locks of its own.
        database: DatabaseId,
        /// The bigint, or two ints in its halves.
        key: i64,
        /// Whether two ints name the lock.
        is_pair: bool,
    },
    /// A table or a view.
    Table(TableId),
    /// A value of a unique key, by a hash. A row is locked by its primary key, which outlives updates. Equal hashes cost only a wait.
    Key(TableId, u64),
    /// Many rows that one transaction has locked by a bitmap of their ids. The leader numbers these locks.
    RowSet(TableId, u64),
    /// The right to commit to a table. While a transaction holds this lock, the commits of all others wait.
    Commits(TableId),
}

impl LockName {
    /// The name of a value of a unique key.
    pub fn of_key(table: TableId, key: KeyAssert) -> LockName {
        LockName::Key(table, key.hash.wrapping_add(u64::from(key.constraint).wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }

    /// The name of a row in a table without a key.
    pub fn of_row(table: TableId, row: RowId) -> LockName {
        LockName::Key(table, row.0)
    }

    /// The table or view; `None` for an advisory lock.
    pub fn table(self) -> Option<TableId> {
        match self {
            LockName::Advisory { .. } => None,
            LockName::Table(table) | LockName::Key(table, _) | LockName::RowSet(table, _) | LockName::Commits(table) => Some(table),
        }
    }
}

/// How a lock is held. The first eight modes are PostgreSQL's for tables; advisory locks use `Share` and `Exclusive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// ACCESS SHARE: the table is read.
    AccessShare,
    /// ROW SHARE: rows of the table are locked.
    RowShare,
    /// ROW EXCLUSIVE: rows of the table are written.
    RowExclusive,
    /// SHARE UPDATE EXCLUSIVE: the definition changes beside writers.
    ShareUpdateExclusive,
    /// SHARE.
    Share,
    /// SHARE ROW EXCLUSIVE.
    ShareRowExclusive,
    /// EXCLUSIVE.
    Exclusive,
    /// ACCESS EXCLUSIVE.
    AccessExclusive,
    /// FOR KEY SHARE of a row, or a foreign key's lock on the key that it references.
    ForKeyShare,
    /// FOR SHARE of a row.
    ForShare,
    /// FOR NO KEY UPDATE of a row.
    ForNoKeyUpdate,
    /// FOR UPDATE of a row.
    ForUpdate,
    /// The row is updated and keeps its keys: `ForNoKeyUpdate`, for which inserters of the key wait too.
    Update,
    /// The row or the key goes: `ForUpdate`, for which inserters of the key wait too.
    Delete,
    /// A new row gets the key. Nobody else sees that row, so only other inserters wait.
    Insert,
    /// A compute node grants the [weak](LockMode::is_weak) modes on the table by itself.
    Cached,
}

impl LockMode {
    /// All modes, by their numbers on the wire.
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

    /// The modes that queries and changes of rows take on a table. They never exclude each other.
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
