//! The nouns of Quire: positions, identifiers, catalog, manifests, commits, views.
//!
//! Every other crate speaks these words; none of them is defined twice. This crate does no IO, knows
//! no clock and holds no policy: what a commit *means* is decided in `quire-log`, how bytes look on the
//! wire and on disk in `quire-proto`, how rows become Parquet in `quire-segment`.
//!
//! Data goes through it in one direction: the storage service applies a [`Commit`] to its [`View`] and
//! says what happened as [`Change`]s; a compute node applies the same changes to its own [`View`] and so
//! sees exactly what the log says at one [`Lsn`].
#![forbid(unsafe_code)]

mod ids;
pub use ids::{
    ColumnId, DatabaseId, FunctionId, LogTime, Lsn, NodeId, PageId, ROW_ID_COLUMN, ROW_ID_FIELD, RoleId, RowId, SchemaId, SegmentId,
    TableId, Term, TxnId, TypeId,
};

mod datum;
pub use datum::Datum;

mod element;
pub use element::Element;

mod sql_type;
pub use sql_type::{
    CIDR_BYTES, FIELD_CATALOG_TYPE, FIELD_COLUMN_ID, FIELD_SQL_TYPE, INET_BYTES, MACADDR_BYTES, MACADDR8_BYTES, MONEY_BYTES, SqlType,
    TID_BYTES, TIMETZ_BYTES, is_catalog_vector,
};

mod operators;
pub use operators::{Arithmetic, Comparison};

mod digits;
pub use digits::Digits;

mod figure;
pub use figure::Figure;

mod reg;
pub use reg::Reg;
mod own_bytes;
pub use own_bytes::{
    bytes_of, bytes_of_rows, compact, concatenated, has_views_within, list_items, rows_with_few_buffers, with_few_buffers, with_own_items,
};

mod range;
pub use range::{RangeOver, is_range, range_bytes, range_column};

mod grouped_map;
pub use grouped_map::{GroupedKey, GroupedMap};

mod catalog;
pub use catalog::{
    Catalog, CatalogChange, ColumnDef, ConstraintDef, ConstraintKind, DEFAULT_SCHEMA, Deferrable, Generated, MadeSchemas,
    ReferentialAction, SchemaDef, TableDef, ViewCheck, ViewDef, ViewOptions, ViewRead,
};

mod database;
pub use database::{DatabaseChange, DatabaseDef, FIRST_DATABASE, ICEBERG_SETTING, TEMPLATE_DATABASE};

mod user_type;
pub use user_type::{AttributeDef, DomainDef, RangeDef, TypeChange, TypeDef, TypeKind, UserTypes, domain_named, row_types_named_in};
mod function;
pub use function::{
    AggregateDef, ArgumentDef, ArgumentMode, FunctionBody, FunctionChange, FunctionDef, FunctionKind, FunctionType, FunctionVolatility,
    TriggerChange, TriggerDef, TriggerEnabled, TriggerEvents, TriggerTiming, UserFunctions,
};

mod collation;
pub use collation::{COLLATION_SETTING, Collation, ICU_LOCALE_SETTING};

pub mod text_search;

mod text_object;
pub use text_object::{TextObject, TextObjectChange, TextObjectDef, TextObjectKind};

mod inheritance;
pub use inheritance::{Inheritance, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd};

mod index_form;
pub use index_form::{IndexForm, IndexKey, IndexMethod, KeyPart};

pub mod json;

mod comment;
pub use comment::CommentTarget;

mod earlier;

mod roles;
pub use roles::{Access, AccessChange, DefaultsFor, FIRST_ROLE, Membership, PUBLIC, RoleDef, StoredPassword};

mod policies;
pub use policies::{PolicyCommand, PolicyDef, PolicyExpr, RowSecurity};

mod rights;
pub use rights::{Grant, Need, ObjectKind, Rights, RightsTarget};

mod sequence;
pub use sequence::{SequenceDef, SequencePosition};

mod manifest;
pub use manifest::{ColumnStats, PageMeta, RowGroupMeta, RowIds, SegmentMeta};

mod commit;
pub use commit::{
    COMMIT_BYTES_MAX, Commit, Compact, Isolation, KeyAssert, LogEntry, Outcome, Seal, Share, SharedSegment, TableRead, TableWrite,
};

mod checked_at;
pub use checked_at::{EarlierVersions, RowsCheckedAt, WriteCheckedAt};

mod lock;
pub use lock::{LockMode, LockName};

mod notification;
pub use notification::Notification;

mod row_bitmaps;
pub use row_bitmaps::row_bitmap;

mod row_set;
pub use row_set::RowSet;

mod row_filter;
pub use row_filter::{CONDITION_VALUES_MAX, CONDITIONS_MAX, Condition, RowFilter, Selection, Test, TopRows};

mod delta;
pub use delta::{Delta, DeltaMeta};

mod view;
pub use view::{Change, Manifest, Segments, TableView, View};

mod history;
pub use history::{Event, EventKind, Named};

mod publication;
pub use publication::Publication;

mod page_source;
pub use page_source::{PageError, PageRead, PageSource};

/// Page bytes in one reply: 13 ms of a 10 Gbit/s link, so a small scan never waits long behind a big one.
pub const READ_BYTES_MAX: usize = 16 << 20;
/// The encoder closes a row group early to keep every page below this.
pub const PAGE_BYTES_MAX: usize = 8 << 20;
const _: () = assert!(PAGE_BYTES_MAX <= READ_BYTES_MAX, "one page always fits in one reply");
/// The largest segment that a compute node uploads: one of a million rows is well below it.
pub const UPLOAD_BYTES_MAX: u64 = 512 << 20;
/// The slowest transfer to or from the object store that is waited for: a time-out grows by a second for each of so many bytes.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// Rows that a storage node picks for one request, in some tens of milliseconds. More are read sooner by pages.
pub const PICKED_ROWS_MAX: usize = 4096;
/// Rows of a full row group: the unit of pruning and of work sharing.
pub const ROW_GROUP_ROWS: usize = 131_072;
/// Row groups of a full segment.
pub const SEGMENT_ROW_GROUPS: usize = 8;
/// Rows of a full segment: large enough that an object store's request cost disappears.
pub const SEGMENT_ROWS: usize = ROW_GROUP_ROWS * SEGMENT_ROW_GROUPS;

/// The checksum of a page's encoded bytes, as kept in the manifest: XXH3-64.
pub fn page_checksum(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}
