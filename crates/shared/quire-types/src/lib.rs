//! Quire's shared data types: positions, identifiers, catalog, manifests, commits and read views.
//!
//! Every other crate uses these types; none is defined twice. This crate does no IO, has no clock and holds no policy: `quire-log` decides
//! what a commit does, `quire-proto` defines the bytes on the wire and on disk, and `quire-segment` turns rows into Parquet.
//!
//! Data flows in one direction: the storage service applies a [`Commit`] to its [`View`] and reports the result as [`Change`]s. A compute
//! node applies the same changes to its own [`View`], and so sees exactly the log's state at one [`Lsn`].
#![forbid(unsafe_code)]

mod ids;
pub use ids::{
    ColumnId, DatabaseId, FunctionId, Incarnation, LogTime, Lsn, NodeId, PageId, ROW_ID_COLUMN, ROW_ID_FIELD, RoleId, RowId, SchemaId,
    SegmentId, ServerId, TableId, Term, TxnId, TypeId,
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

pub mod interval;
mod key_rule;
pub use key_rule::{KeyKind, KeyRule};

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
pub use grouped_map::{GroupedKey, GroupedMap, Lookup};

mod catalog;
pub use catalog::{
    Catalog, CatalogChange, ColumnDef, ConstraintDef, ConstraintKind, DEFAULT_SCHEMA, Deferrable, Generated, KeptSchema, MadeSchemas,
    NotNullOptions, ReferentialAction, SchemaDef, TableDef, ViewCheck, ViewDef, ViewOptions, ViewRead, ViewSettings, WHOLE_ROW,
};

mod database;
pub use database::{
    DatabaseChange, DatabaseDef, DatabaseLimits, EXPIRY_SETTING, FIRST_DATABASE, ICEBERG_SETTING, LIMIT_SETTINGS, MEMORY_LIMIT_SETTING,
    SIZE_LIMIT_SETTING, TEMPLATE_DATABASE, TIME_LIMIT_SETTING,
};

mod extension;
pub use extension::{ExtensionDef, PG_CRON};

mod user_type;
pub use user_type::{AttributeDef, DomainDef, RangeDef, TypeChange, TypeDef, TypeKind, UserTypes, domain_named, row_types_named_in};

mod system_domains;
pub use system_domains::{INFORMATION_SCHEMA, is_system_domain, system_domains};

mod function;
pub use function::{
    AggregateDef, ArgumentDef, ArgumentMode, FunctionBody, FunctionChange, FunctionDef, FunctionKind, FunctionType, FunctionVolatility,
    TriggerChange, TriggerDef, TriggerEnabled, TriggerEvents, TriggerTiming, UserFunctions,
};

pub mod function_properties;

mod event_trigger;
pub use event_trigger::{DdlEvent, EVENT_TRIGGERS_LEVEL, EventTrigger, EventTriggerChange};

mod collation;
pub use collation::{BuiltinLocale, COLLATION_SETTING, Collation, ICU_LOCALE_SETTING};

pub mod text_search;

mod text_object;
pub use text_object::{TextObject, TextObjectChange, TextObjectDef, TextObjectKind};

mod foreign;
pub use foreign::{FOREIGN_TABLES_LEVEL, ForeignColumn, ForeignSource, ForeignTable, ServerChange, ServerDef};

mod inheritance;
pub use inheritance::{Inheritance, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd};

mod index_form;
pub use index_form::{IndexForm, IndexKey, IndexMethod, KeyPart, TEXT_CONFIG, TextIndex};

pub mod json;

mod comment;
pub use comment::CommentTarget;

mod earlier;

mod roles;
pub use roles::{Access, AccessChange, DefaultsFor, FIRST_ROLE, MAINTAINER, Membership, PUBLIC, RoleDef, StoredPassword};

mod policies;
pub use policies::{PolicyCommand, PolicyDef, PolicyExpr, RowSecurity};

mod rights;
pub use rights::{Grant, ObjectKind, RequiredPrivilege, Rights, RightsTarget};

mod builtin_rights;
pub use builtin_rights::{EMIT_BYTES, EMIT_MESSAGE, EMIT_TEXT};

mod sequence;
pub use sequence::{SequenceDef, SequencePosition, sequences_of};

mod vector;
pub use vector::{Metric, VectorIndex, VectorKind};

mod manifest;
pub use manifest::{ColumnStats, PageMeta, RowGroupMeta, RowIds, SegmentMeta};

mod commit;
pub use commit::{
    COMMIT_BYTES_MAX, Commit, Compact, Isolation, KeyAssert, LogEntry, Outcome, Seal, Share, SharedSegment, TableRead, TableWrite,
};

mod region;
pub use region::{ColumnMask, FOOTPRINT_REGIONS_MAX, INTERVALS_MAX, Interval, READ_REGIONS_MAX, Region};

mod checked_at;
pub use checked_at::{EarlierVersions, RowsCheckedAt, WriteCheckedAt};

mod lock;
pub use lock::{LockMode, LockName};

mod notification;
pub use notification::Notification;

mod replication;
pub use replication::{
    Actions, Coverage, LogicalMessage, Plugin, PublicationChange, PublicationDef, PublishedSchema, PublishedTable, ReplicaIdentity,
    RowCondition, SLOTS_MAX, Slot, SlotChange, SlotLoss, Stream, StreamPosition, StreamRequest, StreamedCommit, WriteHints, Xid, XidChange,
    XidRequest, XidStatus, Xids,
};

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
pub use history::{Event, EventKind, NameAndOwner};

mod publication;
pub use publication::Publication;

mod files;
pub use files::{CatalogQuestion, FILE_PART_BYTES_MAX, FileError, FileInfo, LISTED_FILES_MAX, LocationInfo};

pub mod counters;

mod page_source;
pub use page_source::{PageError, PageRead, PageSource, PendingPage, ScanExtent};

/// The maximum page bytes in one reply of a storage node: 13 ms of a 10 Gbit/s link, so a small scan never waits long behind a big one.
pub const READ_BYTES_MAX: usize = 16 << 20;
/// The maximum size of a page. The encoder closes a row group early to stay below this limit.
pub const PAGE_BYTES_MAX: usize = 8 << 20;
const _: () = assert!(PAGE_BYTES_MAX <= READ_BYTES_MAX, "one page always fits in one reply");
/// The maximum size of a segment that a compute node uploads; a larger upload fails. A segment of a million rows is well below this limit.
pub const UPLOAD_BYTES_MAX: u64 = 512 << 20;
/// The slowest tolerated transfer rate to or from the object store. A timeout grows by one second for each this many bytes.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// The maximum number of rows that a storage node fetches by position for one request, which takes some tens of milliseconds. For more
/// rows, reading whole pages is faster.
pub const PICKED_ROWS_MAX: usize = 4096;
/// The number of rows in a full row group, which is the unit of pruning and of work sharing.
pub const ROW_GROUP_ROWS: usize = 131_072;
/// The number of row groups in a full segment.
pub const SEGMENT_ROW_GROUPS: usize = 8;
/// The number of rows in a full segment: large enough to amortize an object store's cost per request.
pub const SEGMENT_ROWS: usize = ROW_GROUP_ROWS * SEGMENT_ROW_GROUPS;

/// The checksum of a page's encoded bytes, as kept in the manifest: XXH3-64.
pub fn page_checksum(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}
