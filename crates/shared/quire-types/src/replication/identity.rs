//! Replica identities: the columns by which a subscriber finds the row that an UPDATE or DELETE changes.

use crate::{ColumnId, ConstraintKind, Deferrable, TableDef};

/// A table's REPLICA IDENTITY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaIdentity {
    /// The primary key, if the table has one that is not deferrable.
    #[default]
    Default,
    Nothing,
    /// All columns.
    Full,
    /// The index that is marked [`is_replica_identity`](crate::ConstraintDef::is_replica_identity). After that index is dropped, the table
    /// has no identity.
    Index,
}

impl ReplicaIdentity {
    /// Returns the letter of `pg_class.relreplident`.
    pub fn letter(self) -> u8 {
        match self {
            ReplicaIdentity::Default => b'd',
            ReplicaIdentity::Nothing => b'n',
            ReplicaIdentity::Full => b'f',
            ReplicaIdentity::Index => b'i',
        }
    }
}

impl TableDef {
    /// Returns the unique key that is the table's replica identity, as the constraint's ordinal and its columns. FULL is no key.
    pub fn identity_key(&self) -> Option<(u32, &[ColumnId])> {
        let (ordinal, key) = (0..).zip(&self.constraints).find(|(_, key)| match self.replica_identity {
            ReplicaIdentity::Default => matches!(key.kind, ConstraintKind::PrimaryKey(_)) && key.deferrable == Deferrable::Not,
            ReplicaIdentity::Index => key.is_replica_identity,
            ReplicaIdentity::Nothing | ReplicaIdentity::Full => false,
        })?;
        Some((ordinal, key.kind.index_columns()?))
    }

    /// Whether the table's updates and deletes can be published.
    pub fn has_replica_identity(&self) -> bool {
        self.replica_identity == ReplicaIdentity::Full || self.identity_key().is_some()
    }

    /// Whether a column is part of the table's replica identity.
    pub fn is_in_identity(&self, column: ColumnId) -> bool {
        self.replica_identity == ReplicaIdentity::Full || self.identity_key().is_some_and(|(_, key)| key.contains(&column))
    }
}
