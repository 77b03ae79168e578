use std::sync::Arc;

use bytes::Bytes;
use quire_types::{
    AccessChange, AggregateDef, ArgumentDef, ArgumentMode, AttributeDef, CatalogChange, Change, ColumnDef, ColumnId, ColumnStats,
    CommentTarget, Commit, Compact, ConstraintDef, ConstraintKind, DatabaseChange, DatabaseDef, DatabaseId, Datum, DefaultsFor, Deferrable,
    DeltaMeta, FIRST_DATABASE, FunctionBody, FunctionChange, FunctionDef, FunctionId, FunctionKind, FunctionType, FunctionVolatility,
    Generated, Grant, IndexForm, IndexKey, IndexMethod, Inheritance, Isolation, KeyAssert, KeyPart, LogEntry, Lsn, Membership,
    Notification, ObjectKind, Outcome, PageMeta, PartitionBound, PartitionKey, PartitionStrategy, PolicyCommand, PolicyDef, PolicyExpr,
    RangeDef, RangeEnd, ReferentialAction, RequiredPrivilege, Rights, RightsTarget, RoleDef, RoleId, RowGroupMeta, RowId, RowIds,
    RowSecurity, RowSet, SchemaDef, SchemaId, Seal, SegmentId, SegmentMeta, SequenceDef, SequencePosition, Share, SharedSegment, SqlType,
    StoredPassword, TableDef, TableId, TableRead, TableWrite, Term, TriggerChange, TriggerDef, TriggerEnabled, TriggerEvents,
    TriggerTiming, TxnId, TypeChange, TypeDef, TypeId, TypeKind, ViewCheck, ViewDef, ViewOptions, ViewRead,
};

use super::{Malformed, decode_entry, encode_entry};
use crate::v1;

fn table() -> TableDef {
    let column = |id, name: &str, ty, default: Option<&str>| ColumnDef {
        domain: None,
        digits: (id == 4).then_some(3),
        id: ColumnId(id),
        name: name.into(),
        ty,
        nullable: id != 1,
        default: default.map(Into::into),
        missing: default.map(|_| Datum::Decimal(700)),
        had_nulls: id == 1,
        is_virtual: id != 1,
        not_null: quire_types::NotNullOptions { name: Some(format!("has_{name}")), no_inherit: id == 1, not_valid: id != 1 },
        collation: quire_types::Collation::builtin("de-x-icu").filter(|_| id == 2).cloned(),
        generated: Some(match id {
            1 => Generated::Identity { sequence: TableId(9), always: true },
            _ => Generated::Stored("id * 2".into()),
        }),
    };
    TableDef {
        id: TableId(20_000),
        schema: SchemaId(2200),
        name: "orders".into(),
        version: 3,
        columns: vec![column(1, "id", SqlType::Int8, None), column(4, "price", SqlType::Numeric { precision: 15, scale: 2 }, Some("0"))],
        next_column_id: ColumnId(5),
        earlier: quire_types::EarlierVersions { writes: 1, reads: 2 },
        constraints: vec![
            ConstraintDef {
                deferrable: Deferrable::InitiallyImmediate,
                ..ConstraintDef::new("orders_pkey", ConstraintKind::PrimaryKey(vec![ColumnId(1)]))
            },
            ConstraintDef::new("positive", ConstraintKind::Check("price > 0".into())),
            ConstraintDef {
                name: "fk".into(),
                kind: ConstraintKind::ForeignKey {
                    columns: vec![ColumnId(4)],
                    references: TableId(20_001),
                    referenced: vec![ColumnId(1)],
                    on_delete: ReferentialAction::Cascade,
                    on_update: ReferentialAction::NoAction,
                    full: true,
                },
                deferrable: Deferrable::InitiallyDeferred,
                not_valid: true,
                not_enforced: true,
                no_inherit: true,
                set_on_delete: vec![0],
                has_disabled_triggers: true,
                is_clustered: false,
                is_replica_identity: false,
            },
            ConstraintDef::new("by_price", ConstraintKind::Index { columns: vec![ColumnId(4), ColumnId(1)], unique: false, form: None }),
            ConstraintDef::new("one_price", ConstraintKind::Index { columns: vec![ColumnId(4)], unique: true, form: None }),
            ConstraintDef { is_clustered: true, ..ConstraintDef::new("by_half", ConstraintKind::index(true, form())) },
        ],
        clustering: vec![ColumnId(1)],
        row_security: RowSecurity { enabled: true, forced: true, policies: vec![policy()] },
        inheritance: Inheritance {
            parents: vec![TableId(7)],
            children: vec![TableId(8), TableId(9)],
            key: Some(PartitionKey { strategy: PartitionStrategy::Hash, parts: form().keys }),
            bound: Some(PartitionBound::Range {
                from: vec![RangeEnd::Value(Datum::Int(5)), RangeEnd::Min],
                to: vec![RangeEnd::Value(Datum::Text("b".into())), RangeEnd::Max],
            }),
            own_columns: vec![ColumnId(4)],
            own_checks: vec!["positive".into()],
        },
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    }
}

fn form() -> IndexForm {
    let half = IndexKey::new(KeyPart::Expression { sql: "price / 2".into(), ty: SqlType::Int4 });
    let (class, collation) = (Some("numeric_ops".into()), quire_types::Collation::builtin("C").cloned());
    let id = IndexKey { part: KeyPart::Column(ColumnId(1)), descending: true, nulls_first: true, class, collation };
    IndexForm {
        keys: vec![half, id],
        included: vec![ColumnId(4)],
        predicate: Some("price > 1".into()),
        nulls_not_distinct: true,
        method: IndexMethod::Hash,
        constraint: true,
        excluded: vec!["&&".into(), "=".into()],
        options: vec![("fillfactor".into(), "70".into())],
    }
}

fn sequence() -> SequenceDef {
    SequenceDef {
        id: TableId(8),
        schema: SchemaId(2200),
        name: "s".into(),
        ty: SqlType::Int4,
        start: -3,
        increment: -1,
        min: i64::MIN,
        max: -1,
        cache: 5,
        cycle: true,
        owner: Some((TableId(20_000), ColumnId(1))),
        position: SequencePosition { last: -7, called: true },
        epoch: 2,
    }
}

fn segment() -> SegmentMeta {
    let page = |min, max| PageMeta { offset: 4, length: 100, checksum: u64::MAX, nulls: 1, min, max };
    SegmentMeta {
        id: SegmentId(u64::MAX),
        table: TableId(20_000),
        term: Term(7),
        rows: 10,
        bytes: 1000,
        row_ids: RowIds::Column,
        row_id_min: RowId(5),
        row_id_max: RowId(14),
        footer: Bytes::from_static(b"footer"),
        columns: vec![
            ColumnStats { column: ColumnId(1), sketch: Bytes::from_static(b"s") },
            ColumnStats { column: quire_types::ROW_ID_COLUMN, sketch: Bytes::new() },
        ],
        row_groups: vec![RowGroupMeta {
            rows: 10,
            pages: vec![page(Some(Datum::Decimal(-5)), Some(Datum::Text("é".into()))), page(Some(Datum::Float(1.5)), None)],
        }],
    }
}

fn policy() -> PolicyDef {
    let own = ViewRead { id: TableId(20_000), schema: "public".into(), name: "orders".into(), columns: vec![(ColumnId(4), "cost".into())] };
    PolicyDef {
        id: 20_300,
        name: "cheap ones".into(),
        command: PolicyCommand::Update,
        restrictive: true,
        roles: vec![RoleId(10), RoleId(16_400)],
        using: Some(PolicyExpr { sql: "cost < 7".into(), reads: vec![own] }),
        check: None,
    }
}

fn database() -> DatabaseDef {
    DatabaseDef {
        id: DatabaseId(20_009),
        name: "shop".into(),
        connection_limit: Some(0),
        settings: vec![("timezone".into(), "UTC".into())],
        is_template: true,
        origin: Some(("quire".into(), Lsn(7))),
    }
}

fn comments() -> Vec<CatalogChange> {
    let targets = [
        CommentTarget::Database(FIRST_DATABASE.0),
        CommentTarget::Database(DatabaseId(20_009)),
        CommentTarget::Schema(SchemaId(2200)),
        CommentTarget::Relation(TableId(20_000)),
        CommentTarget::Column(TableId(20_000), ColumnId(4)),
        CommentTarget::Constraint(TableId(20_000), "fk".into()),
        CommentTarget::Index(TableId(20_000), "by_price".into()),
        CommentTarget::Type(TypeId(20_002)),
        CommentTarget::Policy(TableId(20_000), 20_003),
        CommentTarget::Role(RoleId(10)),
        CommentTarget::Function(FunctionId(20_010)),
        CommentTarget::Trigger(TableId(20_000), 20_012),
        CommentTarget::Attribute(TypeId(20_004), 2),
        CommentTarget::DomainCheck(TypeId(20_006), "positive".into()),
    ];
    let said = targets.map(|target| CatalogChange::SetComment { target, text: Some("é".into()) });
    said.into_iter().chain([CatalogChange::SetComment { target: CommentTarget::Database(FIRST_DATABASE.0), text: None }]).collect()
}

fn types() -> Vec<CatalogChange> {
    let labels = vec!["sad".to_string(), "é".to_string()];
    let ty = Arc::new(TypeDef { id: TypeId(20_002), schema: SchemaId(2200), name: "mood".into(), kind: TypeKind::Enum(labels) });
    let attribute = |name: &str, ty, domain, is_dropped| AttributeDef { name: name.into(), ty, domain, is_dropped };
    let zip = attribute("zip", SqlType::Int4, Some(TypeId(20_006)), false);
    let kind = TypeKind::Composite(vec![attribute("é", SqlType::Varchar(Some(5)), None, true), zip]);
    let composite = Arc::new(TypeDef { id: TypeId(20_004), schema: SchemaId(2200), name: "address".into(), kind });
    let range = TypeKind::Range(RangeDef { element: SqlType::Text, domain: Some(TypeId(20_000)), difference: Some(2970) });
    let range = Arc::new(TypeDef { id: TypeId(20_008), schema: SchemaId(2200), name: "names".into(), kind: range });
    let kind = TypeKind::Multirange(SqlType::Text);
    let multirange = Arc::new(TypeDef { id: TypeId(20_010), schema: SchemaId(2200), name: "sets".into(), kind });
    let changes = [
        TypeChange { was: None, now: Some(range) },
        TypeChange { was: None, now: Some(multirange) },
        TypeChange { was: None, now: Some(ty.clone()) },
        TypeChange { was: Some(ty), now: None },
        TypeChange { was: None, now: Some(composite) },
    ];
    changes.map(CatalogChange::Type).into()
}

fn functions() -> Vec<CatalogChange> {
    let argument = |name: &str, mode, ty, default: Option<&str>| ArgumentDef {
        name: Some(name.to_string()).filter(|name| !name.is_empty()),
        mode,
        ty,
        default: default.map(Into::into),
    };
    let price = FunctionType::Value(SqlType::NUMERIC, Some(TypeId(20_002)));
    let function = FunctionDef {
        id: FunctionId(20_010),
        schema: SchemaId(2200),
        name: "é".into(),
        kind: FunctionKind::Function,
        arguments: vec![
            argument("a", ArgumentMode::In, price, None),
            argument("", ArgumentMode::Variadic, FunctionType::Value(SqlType::Int4.array(), None), Some("'{}'")),
            argument("b", ArgumentMode::Table, FunctionType::System(19), None),
        ],
        returns: FunctionType::RECORD,
        returns_set: true,
        language: "sql".into(),
        body: FunctionBody::Text("SELECT 1".into()),
        volatility: FunctionVolatility::Stable,
        is_strict: true,
        security_definer: true,
        is_leakproof: true,
        parallel: 's',
        cost: Some(10.0),
        rows: None,
        settings: vec![("search_path".into(), "a, b".into())],
        call_collation: None,
    };
    let read =
        ViewRead { id: TableId(20_000), schema: "public".into(), name: "orders".into(), columns: vec![(ColumnId(4), "cost".into())] };
    let parsed = FunctionDef { body: FunctionBody::Parsed { sql: "SELECT cost".into(), reads: vec![read] }, ..function.clone() };
    let aggregate = AggregateDef { transition: FunctionId(20_010), state: price, finish: Some(FunctionId(870)), initial: Some("0".into()) };
    let (procedure, aggregate) = (
        FunctionDef { kind: FunctionKind::Procedure, returns: FunctionType::VOID, ..function.clone() },
        FunctionDef { kind: FunctionKind::Aggregate(aggregate), volatility: FunctionVolatility::Immutable, ..function.clone() },
    );
    let function = Arc::new(function);
    let changes = [
        FunctionChange { was: Some(function.clone()), now: Some(Arc::new(parsed)) },
        FunctionChange { was: Some(function), now: None },
        FunctionChange { was: None, now: Some(Arc::new(procedure)) },
        FunctionChange { was: None, now: Some(Arc::new(aggregate)) },
    ];
    changes.map(CatalogChange::Function).into_iter().chain(triggers()).collect()
}

fn triggers() -> Vec<CatalogChange> {
    let trigger = Arc::new(TriggerDef {
        id: 20_012,
        table: TableId(20_000),
        name: "é".into(),
        function: FunctionId(20_010),
        timing: TriggerTiming::After,
        for_each_row: true,
        events: TriggerEvents { insert: true, update: true, delete: false, truncate: false },
        columns: vec![ColumnId(4)],
        condition: Some("new.price > 1".into()),
        arguments: vec!["a".into()],
        old_table: None,
        new_table: Some("new_orders".into()),
        constraint: Some((Deferrable::InitiallyDeferred, Some(TableId(20_001)))),
        enabled: TriggerEnabled::Replica,
    });
    let plain =
        TriggerDef { constraint: None, timing: TriggerTiming::InsteadOf, enabled: TriggerEnabled::Disabled, ..trigger.as_ref().clone() };
    let changes =
        [TriggerChange { was: Some(trigger.clone()), now: Some(Arc::new(plain)) }, TriggerChange { was: Some(trigger), now: None }];
    changes.map(CatalogChange::Trigger).into()
}

fn access() -> Vec<CatalogChange> {
    let role = RoleDef {
        superuser: true,
        logs_in: true,
        connection_limit: Some(0),
        password: Some(StoredPassword("SCRAM-SHA-256$…".into())),
        valid_until: Some(-1),
        settings: vec![("search_path".into(), "a, b".into())],
        ..RoleDef::new(RoleId(16_400), "é")
    };
    let membership = Membership { admin: true, ..Membership::granted_by(RoleId(10)) };
    let grant = |to: u32| Grant { to: RoleId(to), by: RoleId(10), rights: Rights::SELECT | Rights::INSERT, grantable: Rights::SELECT };
    let (none, some): (Arc<[Grant]>, Arc<[Grant]>) = (vec![].into(), vec![grant(0), grant(16_400)].into());
    let target = RightsTarget::Column(TableId(20_000), ColumnId(4));
    let defaults =
        DefaultsFor { owner: RoleId(10), schema: Some(SchemaId(2200)), database: Some(DatabaseId(5)), kind: ObjectKind::Sequence };
    let changes = [
        AccessChange::Role { was: None, now: Some(Arc::new(role.clone())) },
        AccessChange::Role { was: Some(Arc::new(role)), now: None },
        AccessChange::Member { group: RoleId(1), member: RoleId(2), was: Some(membership), now: None },
        AccessChange::Owner { of: RightsTarget::Schema(SchemaId(2200)), was: RoleId(10), now: RoleId(16_400) },
        AccessChange::Grants { on: target, was: None, now: Some(some) },
        AccessChange::Grants { on: RightsTarget::Database(FIRST_DATABASE.0), was: Some(none.clone()), now: None },
        AccessChange::Owner { of: RightsTarget::Type(TypeId(20_002)), was: RoleId(10), now: RoleId(16_400) },
        AccessChange::Defaults { of: defaults, was: None, now: Some(none) },
    ];
    changes.map(CatalogChange::Access).into()
}

#[test]
fn log_entries_round_trip() {
    let mut commit = Commit {
        txn_id: TxnId(1 << 100),
        snapshot: Lsn(9),
        isolation: Isolation::RepeatableRead,
        stream: Default::default(),
        catalog: vec![
            CatalogChange::CreateSchema(SchemaDef { id: SchemaId(1), name: "s".into(), database: FIRST_DATABASE.0 }),
            CatalogChange::RenameSchema {
                schema: SchemaDef { id: SchemaId(1), name: "t".into(), database: FIRST_DATABASE.0 },
                from: "s".into(),
            },
            CatalogChange::DropSchema(SchemaId(2)),
            CatalogChange::Database(DatabaseChange { was: None, now: Some(Arc::new(database())) }),
            CatalogChange::Extension {
                database: DatabaseId(20_009),
                name: "pgcrypto".into(),
                was: Some(quire_types::ExtensionDef { schema: SchemaId(2), owner: None }),
                now: None,
            },
            CatalogChange::CreateTable(table()),
            CatalogChange::ReplaceTable(table()),
            CatalogChange::DropTable { id: TableId(3), version: 8 },
            CatalogChange::CreateView {
                view: ViewDef {
                    id: TableId(4),
                    schema: SchemaId(1),
                    name: "v".into(),
                    sql: "select 1".into(),
                    columns: vec![("a".into(), SqlType::Int4)],
                    reads: vec![ViewRead {
                        id: TableId(7),
                        schema: "s".into(),
                        name: "t".into(),
                        columns: vec![(ColumnId(1), "a".into())],
                    }],
                    defaults: [(0, "1".to_string())].into(),
                    options: ViewOptions {
                        security_barrier: true,
                        security_invoker: false,
                        check: Some(ViewCheck::Cascaded),
                        unpopulated: true,
                        refresh_every_ms: Some(500),
                    },
                    settings: Some(quire_types::ViewSettings {
                        search_path: vec![quire_types::KeptSchema { id: Some(SchemaId(1)), name: "s".into() }],
                        values: vec![("timezone".into(), "Asia/Tokyo".into())],
                    }),
                },
                replace: true,
            },
            CatalogChange::DropView(TableId(4)),
            CatalogChange::CreateSequence(sequence()),
            CatalogChange::ReplaceSequence { sequence: SequenceDef { owner: None, ..sequence() }, from: sequence().position },
            CatalogChange::MoveSequence {
                id: TableId(8),
                from: sequence().position,
                to: SequencePosition { last: i64::MIN, called: false },
            },
            CatalogChange::DropSequence(TableId(8)),
        ],
        writes: vec![TableWrite {
            share: Some(Box::new(Share {
                from: TableId(16_500),
                as_of: Lsn(2),
                segments: vec![SharedSegment::Named(SegmentId(3)), SharedSegment::Described(Arc::new(segment()))],
                deleted: [RowId(4)].into_iter().collect(),
                next_row_id: RowId(9),
            })),
            table: TableId(20_000),
            version: 3,
            truncate: true,
            rows: Bytes::from_static(b"ipc"),
            row_count: 2,
            segments: vec![segment()],
            deletes: vec![RowId(1), RowId(u64::MAX)],
            segment_deletes: vec![],
            keys: vec![KeyAssert { constraint: 0, hash: u64::MAX }],
            all_keys: true,
            key_reads: vec![KeyAssert { constraint: 1, hash: 2 }],
            all_key_reads: true,
            unwritten: true,
            dead_rows: vec![1],
            hints: quire_types::WriteHints { actions: quire_types::Actions::UPDATE, is_rewrite: true, is_unfit: true },
            footprint: vec![quire_types::Region::all_rows(quire_types::ColumnMask::ALL)],
            deleted_set: [RowId(7), RowId(1 << 40)].into_iter().collect(),
            segment_deleted_set: [RowId(0)].into_iter().collect(),
            checked_at: quire_types::WriteCheckedAt {
                keys: vec![Lsn(11)],
                key_reads: vec![Lsn(12)],
                all_keys: Some(Lsn(13)),
                all_key_reads: Some(Lsn(0)),
                table: Some(Lsn(14)),
                deletes: quire_types::RowsCheckedAt { listed: vec![(RowId(1), Lsn(15))], others: Some(Lsn(16)) },
            },
        }],
        reads: vec![TableRead {
            table: TableId(20_000),
            version: 3,
            whole: true,
            rows: vec![RowId(1), RowId(u64::MAX)],
            absent: vec![KeyAssert { constraint: 2, hash: 9 }],
            regions: vec![quire_types::Region {
                intervals: vec![quire_types::Interval { column: ColumnId(2), low: 1, high: u64::MAX }],
                columns: quire_types::ColumnMask::PRESENCE,
            }],
            locked: vec![RowId(4)],
            shared: vec![RowId(5), RowId(6)],
            checked_at: quire_types::RowsCheckedAt { listed: vec![(RowId(4), Lsn(17))], others: None },
        }],
        needs: vec![RequiredPrivilege {
            role: RoleId(16_400),
            on: RightsTarget::Relation(TableId(20_000)),
            any_of: Rights::OWNERSHIP | Rights::INSERT,
        }],
        notifications: vec![Notification { database: DatabaseId(7), channel: "jobs".into(), payload: String::new(), pid: -1 }],
        lacks_locks: true,
        over_limit: Some(5 << 30),
        incarnation: Some(quire_types::Incarnation(7)),
    };
    commit.catalog.extend(comments());
    commit.catalog.extend(access());
    commit.catalog.extend(types());
    commit.catalog.extend(functions());
    let dropped: RowSet = [3, 70_000, 1 << 40].map(RowId).into_iter().collect();
    let seal = Seal { table: TableId(1), version: 2, first: RowId(3), end: RowId(4), segments: vec![segment()], dropped: dropped.clone() };
    let compact = Compact { table: TableId(1), inputs: vec![SegmentId(1), SegmentId(u64::MAX)], outputs: vec![segment()], dropped };
    let vanished = Compact { outputs: vec![], dropped: RowSet::default(), ..compact.clone() };
    for entry in [LogEntry::Commit(commit), LogEntry::Seal(seal), LogEntry::Compact(compact), LogEntry::Compact(vanished)] {
        assert_eq!(decode_entry(encode_entry(&entry)), Ok(entry));
    }
}

#[test]
fn an_earlier_version_reads_an_exceeded_size_limit_as_a_refusal() {
    let without_field = v1::Outcome { over_limit: None, ..v1::Outcome::from(&Outcome::OverLimit { bytes_max: 7 }) };
    assert_eq!(Outcome::try_from(without_field), Ok(Outcome::Refused("the database would exceed its size limit of 7 bytes".into())));
}

#[test]
fn outcomes_and_changes_round_trip() {
    let outcomes = [
        Outcome::Committed(Lsn(1)),
        Outcome::RowConflict { table: TableId(1), row: RowId(2) },
        Outcome::KeyConflict { table: TableId(1), constraint: Some(0) },
        Outcome::KeyConflict { table: TableId(1), constraint: None },
        Outcome::ReadConflict { table: TableId(1) },
        Outcome::SchemaConflict { table: TableId(1) },
        Outcome::CatalogConflict("why".into()),
        Outcome::SnapshotTooOld,
        Outcome::FutureSnapshot,
        Outcome::Refused("why".into()),
        Outcome::Stale,
        Outcome::LacksLocks,
        Outcome::Expelled,
        Outcome::Abandoned,
        Outcome::ReadOnly,
        Outcome::OverLimit { bytes_max: 7 },
        Outcome::Denied("why".into()),
    ];
    for outcome in outcomes {
        assert_eq!(Outcome::try_from(v1::Outcome::from(&outcome)), Ok(outcome));
    }
    let table_id = TableId(1);
    let changes = [
        Change::catalog(CatalogChange::CreateTable(table())),
        Change::Truncated(table_id),
        Change::DeltaAdded { table: table_id, delta: DeltaMeta { first: RowId(1), rows: 2, bytes: 3, version: 4, lsn: Lsn(5) } },
        Change::DeltaSealed { table: table_id, first: RowId(1), end: RowId(3) },
        Change::SegmentAdded(Arc::new(segment())),
        Change::SegmentRemoved { table: table_id, segment: SegmentId(9) },
        Change::RowsDeleted { table: table_id, rows: [RowId(1), RowId(1 << 40)].into_iter().collect() },
        Change::RowsPurged { table: table_id, rows: [RowId(1), RowId(1 << 40)].into_iter().collect() },
        Change::RowLimit { table: table_id, next: RowId(77) },
    ];
    for change in changes {
        assert_eq!(Change::try_from(v1::Change::from(&change)), Ok(change));
    }
}

#[test]
fn slots_and_the_stream_round_trip() {
    use quire_types::{
        Actions, LogTime, LogicalMessage, Slot, SlotChange, SlotLoss, StreamPosition, StreamRequest, StreamedCommit, WriteHints,
    };

    let (name, id, database) = (|| "s".to_string(), u64::MAX, DatabaseId(20_009));
    let (confirmed, restart, restart_at) = (StreamPosition(1 << 40), Lsn(3), LogTime(4));
    let loss = SlotLoss { is_removed: true, detail: "why".into() };
    let hints = WriteHints { actions: Actions::UPDATE, is_rewrite: true, is_unfit: true };
    let messages = vec![LogicalMessage { database, is_transactional: true, prefix: "p".into(), content: Bytes::from_static(b"c") }];
    let slot = Slot {
        name: name(),
        id,
        database,
        plugin: quire_types::Plugin::Wal2json,
        is_temporary: true,
        has_failover: false,
        confirmed,
        restart,
        restart_at,
        loss: None,
    };
    let changes = [
        Change::Streamed(Box::new(StreamedCommit {
            position: confirmed,
            hints: vec![(TableId(1), hints)],
            messages: messages.clone(),
            has_room: true,
        })),
        Change::SlotSet(Arc::new(Slot { loss: Some(loss.clone()), ..slot.clone() })),
        Change::SlotSet(Arc::new(slot)),
        Change::SlotDropped(name()),
        Change::Xid(quire_types::XidChange::Opened(quire_types::Xid(5), quire_types::Incarnation(6))),
        Change::Xid(quire_types::XidChange::XminRaised { table: TableId(1), first: RowId(2), offset: 3 }),
    ];
    for change in changes {
        assert_eq!(Change::try_from(v1::Change::from(&change)), Ok(change));
    }
    let slots = vec![
        SlotChange::Create {
            name: name(),
            id,
            database,
            plugin: quire_types::Plugin::TestDecoding,
            is_temporary: false,
            has_failover: true,
            copy_of: Some("t".into()),
        },
        SlotChange::Confirm { name: name(), id, confirmed, restart, restart_at },
        SlotChange::Lose { name: name(), id, if_needs: Some(restart), loss: loss.clone() },
        SlotChange::Lose { name: name(), id, if_needs: None, loss },
        SlotChange::Drop { name: name(), id },
    ];
    let entry = LogEntry::Commit(Commit {
        txn_id: TxnId(1),
        snapshot: Lsn(9),
        isolation: Isolation::ReadCommitted,
        catalog: vec![],
        writes: vec![TableWrite { table: TableId(1), row_count: 3, dead_rows: vec![0, 2], hints, ..TableWrite::default() }],
        reads: vec![],
        needs: vec![],
        notifications: vec![],
        lacks_locks: false,
        over_limit: None,
        incarnation: None,
        stream: StreamRequest { slots, messages, xid: quire_types::XidRequest::Commit(quire_types::Xid(5)) },
    });
    assert_eq!(decode_entry(encode_entry(&entry)), Ok(entry));
}

#[test]
fn publications_round_trip() {
    use quire_types::{Actions, PublicationChange, PublicationDef, PublishedSchema, PublishedTable, RowCondition};

    let filter = Some(RowCondition { sql: "a > 1".into(), columns: vec![(ColumnId(1), "a".into())] });
    let publication = Some(Arc::new(PublicationDef {
        database: DatabaseId(20_009),
        oid: 20_010,
        name: "p".into(),
        owner: RoleId(20_011),
        all_tables: false,
        actions: Actions::DELETE,
        via_root: true,
        has_generated_columns: true,
        tables: vec![
            PublishedTable { oid: 20_012, table: TableId(1), columns: Some(vec![ColumnId(1)]), filter },
            PublishedTable { oid: 20_013, table: TableId(2), columns: None, filter: None },
        ],
        schemas: vec![PublishedSchema { oid: 20_014, schema: SchemaId(3) }],
        comment: Some("why".into()),
    }));
    for (was, now) in [(None, publication.clone()), (publication, None)] {
        let change = Change::catalog(CatalogChange::Publication(PublicationChange { was, now }));
        assert_eq!(Change::try_from(v1::Change::from(&change)), Ok(change));
    }
}

#[test]
fn event_triggers_return() {
    use quire_types::{DdlEvent, EventTrigger, EventTriggerChange, FunctionId};

    for event in DdlEvent::ALL {
        let was = EventTrigger {
            id: 20_000,
            database: DatabaseId(20_001),
            name: "audit".into(),
            owner: RoleId(20_002),
            event,
            function: FunctionId(20_003),
            tags: vec!["DROP TABLE".into()],
            enabled: TriggerEnabled::Always,
            comment: Some("why".into()),
        };
        let now = EventTrigger { tags: vec![], enabled: TriggerEnabled::Disabled, comment: None, ..was.clone() };
        for change in [was.creation(), was.change_to(now), was.removal()] {
            assert_eq!(CatalogChange::try_from(v1::CatalogChange::from(&change)), Ok(change));
        }
    }
    assert_eq!(EventTriggerChange::try_from(v1::EventTriggerChange::default()), Err(Malformed("event_trigger")));
    let unknown = v1::EventTriggerDef { event: 9, ..Default::default() };
    assert_eq!(EventTrigger::try_from(unknown), Err(Malformed("event_trigger.event")));
}

#[test]
fn servers_and_foreign_tables_return() {
    use quire_types::{ForeignColumn, ForeignSource, ForeignTable, ServerChange, ServerDef, ServerId};

    let database = DatabaseId(20_001);
    let id = ServerId(20_002);
    let before = ServerDef { id, database, name: "sales".into(), location: "eu".into(), server_type: None, version: Some(String::new()) };
    let after = ServerDef { location: "us".into(), server_type: Some("s3".into()), version: None, ..before.clone() };
    let mut changes = vec![
        CatalogChange::Server(ServerChange::Create(before.clone())),
        CatalogChange::Server(ServerChange::Replace { before, after }),
        CatalogChange::Server(ServerChange::Drop { database, id }),
        CatalogChange::SetComment { target: CommentTarget::Server(database, id), text: Some("why".into()) },
        CatalogChange::Access(AccessChange::Owner { of: RightsTarget::Server(database, id), was: RoleId(10), now: RoleId(20_003) }),
    ];
    let sources = [
        ForeignSource::Parquet { path: String::new() },
        ForeignSource::Iceberg { path: "wh/visits".into() },
        ForeignSource::IcebergCatalog { namespace: "web".into(), table: "visits".into() },
    ];
    for source in sources {
        let named = ForeignColumn { name: Some("A".into()), field_id: None };
        let columns = [(ColumnId(1), named), (ColumnId(2), ForeignColumn { name: None, field_id: Some(0) })].into();
        let foreign = Some(Arc::new(ForeignTable { server: id, source, columns }));
        changes.push(CatalogChange::CreateTable(TableDef { foreign, ..table() }));
    }
    for change in changes {
        assert_eq!(CatalogChange::try_from(v1::CatalogChange::from(&change)), Ok(change));
    }
    assert_eq!(ForeignTable::try_from(v1::ForeignTable::default()), Err(Malformed("foreign_table.source")));
    assert_eq!(ServerChange::try_from(v1::ServerChange::default()), Err(Malformed("server_change.change")));
}

#[test]
fn contradictions_are_refused() {
    assert_eq!(decode_entry(Bytes::from_static(b"\xff\xff\xff")), Err(Malformed("log entry")));
    assert_eq!(decode_entry(Bytes::new()), Err(Malformed("log_entry.entry")));
    let mut short = v1::SegmentMeta::from(&segment());
    short.row_groups[0].pages.pop();
    assert_eq!(SegmentMeta::try_from(short), Err(Malformed("segment.row_groups.pages")));
    let mut unknown_key = v1::TableDef::from(&table());
    unknown_key.columns.remove(0);
    assert_eq!(TableDef::try_from(unknown_key), Err(Malformed("table.constraints")));
    let mut unknown_index = v1::TableDef::from(&table());
    unknown_index.constraints.retain(|c| c.name == "by_price");
    unknown_index.columns.remove(1);
    assert_eq!(TableDef::try_from(unknown_index), Err(Malformed("table.constraints")));
    let nothing = v1::SetComment { target: Some(v1::CommentTarget { target: None }), text: None };
    let nothing = v1::CatalogChange { change: Some(v1::catalog_change::Change::SetComment(nothing)) };
    assert_eq!(CatalogChange::try_from(nothing), Err(Malformed("comment_target.target")));
}

#[test]
fn a_single_row_is_a_roaring_bitmap_like_any_other() {
    for row in [0, 1, 65_536, 0x0102_0304_0506_0708, u64::MAX].map(RowId) {
        let set = RowSet::from_iter([row]);
        assert_eq!(super::encode_rows(&set), super::bitmap_bytes(set.iter()));
        assert_eq!(super::decode_rows(&super::encode_rows(&set), "rows").ok(), Some(set));
    }
}
