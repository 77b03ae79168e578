use std::sync::Arc;

use quire_kit::clock;
use quire_types::{Change, DEFAULT_SCHEMA, DatabaseDef, DeltaMeta, Lsn, RowId, RowSet, SIZE_LIMIT_SETTING, SchemaDef, TxnId};

use super::*;
use crate::tests::samples::{segment, table};

const LIMITED: DatabaseId = DatabaseId(50);
const SCHEMA: SchemaId = SchemaId(51);
/// A table of the limited database with a segment of 60 bytes.
const SEALED: TableId = TableId(1);
/// A table of the limited database with a delta of 30 bytes.
const UNSEALED: TableId = TableId(2);
/// A table of the first database, which has no limit, with a segment of 500 bytes.
const OTHER: TableId = TableId(3);
/// A table that the view lacks.
const NEW: TableId = TableId(4);

fn create_database(id: DatabaseId, limit: Option<u64>) -> CatalogChange {
    let mut database = DatabaseDef::new(id, &format!("d{id}"));
    database.set_number(SIZE_LIMIT_SETTING, limit);
    CatalogChange::Database(DatabaseChange { was: None, now: Some(Arc::new(database)) })
}

fn create_schema(id: SchemaId, database: DatabaseId) -> CatalogChange {
    CatalogChange::CreateSchema(SchemaDef { id, name: "s".into(), database })
}

fn create_table(id: TableId, schema: SchemaId) -> CatalogChange {
    CatalogChange::CreateTable(table(id.0, schema))
}

/// Returns a view in which the limited database has 90 bytes.
fn view(limit: Option<u64>) -> View {
    let definitions = [
        create_database(LIMITED, limit),
        create_schema(SCHEMA, LIMITED),
        create_table(SEALED, SCHEMA),
        create_table(UNSEALED, SCHEMA),
        create_table(OTHER, DEFAULT_SCHEMA.0),
    ];
    let rows = [
        Change::SegmentAdded(Arc::new(segment(SEALED.0, 7, 60))),
        Change::DeltaAdded { table: UNSEALED, delta: DeltaMeta { first: RowId(0), rows: 1, bytes: 30, version: 1, lsn: Lsn(2) } },
        Change::SegmentAdded(Arc::new(segment(OTHER.0, 8, 500))),
    ];
    let mut view: View = View::default();
    view.apply(Lsn(1), &definitions.map(Change::catalog));
    view.apply(Lsn(2), &rows);
    view
}

fn insert(table: TableId, bytes: usize) -> TableWrite {
    TableWrite { table, rows: vec![0u8; bytes].into(), row_count: 1, ..TableWrite::default() }
}

fn commit(catalog: Vec<CatalogChange>, writes: Vec<TableWrite>) -> Commit {
    Commit { catalog, writes, ..Commit::of_stream(TxnId(9), Lsn(2), None, Default::default()) }
}

/// Whether a commit passes a limit. One that passes is unchanged, and any other is empty and marked.
fn passes(limit: u64, catalog: Vec<CatalogChange>, writes: Vec<TableWrite>) -> bool {
    let sent = commit(catalog, writes);
    let mut checked = sent.clone();
    SizeLimits::default().check(&view(Some(limit)), &mut checked, clock::now());
    let has_passed = checked == sent;
    assert!(has_passed || checked == Commit { over_limit: Some(limit), ..commit(vec![], vec![]) }, "{checked:?}");
    has_passed
}

/// Whether an insert of so many bytes into the limited database passes.
fn admits(limits: &SizeLimits, view: &View, bytes: usize, now: Instant) -> bool {
    let mut checked = commit(vec![], vec![insert(UNSEALED, bytes)]);
    limits.check(view, &mut checked, now);
    checked.over_limit.is_none()
}

#[test]
fn a_new_index_needs_room() {
    let mut indexed = table(SEALED.0, SCHEMA);
    assert!(passes(1, vec![CatalogChange::ReplaceTable(indexed.clone())], vec![]));
    indexed.constraints.push(quire_types::ConstraintDef::new("key".to_string(), ConstraintKind::Unique(vec![])));
    assert!(passes(130, vec![CatalogChange::ReplaceTable(indexed.clone())], vec![]));
    assert!(!passes(129, vec![CatalogChange::ReplaceTable(indexed)], vec![]));
}

#[test]
fn a_database_may_reach_its_limit_but_not_exceed_it() {
    assert!(admits(&SizeLimits::default(), &view(None), 1000, clock::now()));
    assert!(passes(100, vec![], vec![insert(SEALED, 4), insert(UNSEALED, 6)]));
    assert!(!passes(100, vec![], vec![insert(SEALED, 5), insert(UNSEALED, 6)]));
    assert!(passes(1, vec![], vec![insert(OTHER, 1000)]));
}

#[test]
fn a_commit_that_adds_no_more_than_it_removes_passes_above_the_limit() {
    let drop_table = |id| vec![CatalogChange::DropTable { id, version: 1 }];
    let refill = |bytes| vec![TableWrite { truncate: true, ..insert(SEALED, bytes) }];
    assert!(passes(1, vec![], vec![TableWrite { table: SEALED, deletes: vec![RowId(0)], ..TableWrite::default() }]));
    assert!(passes(1, vec![create_table(NEW, SCHEMA)], vec![]));
    assert!(passes(1, drop_table(SEALED), vec![]));
    assert_eq!([0, 60, 61].map(|bytes| passes(1, vec![], refill(bytes))), [true, true, false]);
    assert_eq!([60, 61].map(|bytes| passes(1, drop_table(SEALED), vec![insert(UNSEALED, bytes)])), [true, false]);
    assert!(!passes(1, drop_table(OTHER), vec![insert(UNSEALED, 1)]), "that table is of another database");
}

#[test]
fn a_new_table_in_a_new_schema_counts() {
    let definitions = || vec![create_schema(SchemaId(52), LIMITED), create_table(NEW, SchemaId(52))];
    assert_eq!([10, 11].map(|bytes| passes(100, definitions(), vec![insert(NEW, bytes)])), [true, false]);
}

#[test]
fn loaded_and_shared_segments_count() {
    let load = |bytes| TableWrite { table: SEALED, segments: vec![segment(1, 20, bytes), segment(1, 21, bytes)], ..TableWrite::default() };
    assert_eq!([5, 6, u64::MAX].map(|bytes| passes(100, vec![], vec![load(bytes)])), [true, false, false]);
    let segments = vec![SharedSegment::Named(SegmentId(7)), SharedSegment::Described(Arc::new(segment(SEALED.0, 22, 5)))];
    let share = Share { from: SEALED, as_of: Lsn(2), segments, deleted: RowSet::default(), next_row_id: RowId(20) };
    let write = TableWrite { table: NEW, share: Some(Box::new(share)), ..TableWrite::default() };
    assert_eq!([155, 154].map(|limit| passes(limit, vec![create_table(NEW, SCHEMA)], vec![write.clone()])), [true, false]);
}

#[test]
fn a_new_database_passes_even_with_the_ids_of_a_full_one() {
    let branch = |database, schema, table| {
        let definitions = vec![create_database(database, Some(1)), create_schema(schema, database), create_table(table, schema)];
        passes(1, definitions, vec![insert(table, 1000)])
    };
    assert!(branch(DatabaseId(60), SchemaId(61), NEW));
    assert!(branch(DatabaseId(60), SchemaId(61), SEALED));
    assert!(branch(DatabaseId(60), SCHEMA, NEW));
    assert!(branch(LIMITED, SchemaId(61), NEW));
}

#[test]
fn freed_room_counts_at_once_and_a_larger_segment_soon() {
    let limits = SizeLimits::default();
    let now = clock::now();
    let mut view = view(Some(100));
    assert!(admits(&limits, &view, 10, now));
    assert!(!admits(&limits, &view, 11, now));
    view.apply(Lsn(3), &[Change::Truncated(SEALED)]);
    assert!(admits(&limits, &view, 11, now));
    view.apply(Lsn(4), &[Change::SegmentAdded(Arc::new(segment(SEALED.0, 9, 70)))]);
    assert!(!admits(&limits, &view, 1, now + ESTIMATE_AGE_MAX));
}
