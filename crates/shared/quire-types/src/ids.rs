//! Identifiers and positions: LSNs, and ids of tables, columns, rows and segments.

use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        pub struct $name(pub $inner);
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

id!(
    /// A position in the log, which is the commit order. Assigned as entries are applied; 0 is before the first entry.
    Lsn,
    u64
);
id!(
    /// The time at which the leader proposed an entry, in microseconds since 1970-01-01 UTC by the leader's clock. Never decreases along
    /// the log; 0 for entries without a time.
    LogTime,
    u64
);
id!(
    /// A transaction id, chosen at random by the compute node. Makes commits idempotent.
    TxnId,
    u128
);
id!(
    /// A random number under which the log lists a compute node until it expels the node. An expelled node that goes on gets a new one.
    Incarnation,
    u64
);

impl Incarnation {
    /// Reads an incarnation from a message, in which 0 stands for none.
    pub fn from_wire(number: u64) -> Option<Incarnation> {
        (number != 0).then_some(Incarnation(number))
    }
}

id!(
    /// A storage node's number in its Raft group.
    NodeId,
    u64
);
id!(
    /// A Raft term. Object names carry the term that wrote them (fencing).
    Term,
    u64
);
id!(
    /// A database id; 0 is the default database. Clients see any other id as the database's oid.
    DatabaseId,
    u32
);
id!(
    /// A foreign server's id, which clients see as its oid. It is unique only in its database, because a branch keeps it.
    ServerId,
    u32
);
id!(
    /// A schema id, which clients see as the schema's oid.
    SchemaId,
    u32
);
id!(
    /// The id of a table or view, which survives renames. Clients see the id as the oid.
    TableId,
    u32
);
id!(
    /// A role id, which clients see as the role's oid. Ids are never reused; 0 is PUBLIC.
    RoleId,
    u32
);
id!(
    /// The id of a user-defined type, which clients see as its oid. Always even: the next number is the oid of the array type.
    TypeId,
    u32
);
id!(
    /// The id of a user-defined function, which clients see as its oid. Built-in functions have lower oids.
    FunctionId,
    u32
);
id!(
    /// A column's id within its table, which is also the Parquet field id. Survives renames and is never reused.
    ColumnId,
    u32
);
id!(
    /// A row's id within its table. Assigned in commit order when the log entry is applied, and never reused.
    RowId,
    u64
);
id!(
    /// The id of a segment, chosen at random by the node that wrote the segment.
    SegmentId,
    u64
);

impl FunctionId {
    /// The lowest id of a user-defined function.
    pub const FIRST: FunctionId = FunctionId(16_384);
}

/// The hidden column of a segment whose rows were reordered after they got their row ids.
pub const ROW_ID_COLUMN: ColumnId = ColumnId(u32::MAX);
/// The name of the hidden row id column, in segments and record batches.
pub const ROW_ID_FIELD: &str = "_quire_row_id";

/// One column of one row group of a segment: the unit of transfer, checksum, caching and pruning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct PageId {
    /// The segment that holds the page.
    pub segment: SegmentId,
    /// The row group's ordinal within the segment.
    pub row_group: u32,
    pub column: ColumnId,
}

impl PageId {
    /// The row group numbers from this one on name parts of a segment that are read like pages, such as the blocks of an index.
    pub const FIRST_PART: u32 = 2 << 30;
}

impl fmt::Display for PageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}/{}/{}", self.segment.0, self.row_group, self.column.0)
    }
}
