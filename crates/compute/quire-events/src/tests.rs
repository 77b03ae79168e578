//! Tags, and the rows for catalogs that are built by hand. `tests/slt/event_triggers_firing.slt` has the rows of real statements.

use std::sync::Arc;

use quire_syntax::parse::split;
use quire_types::{Catalog, CatalogChange, DdlEvent, FIRST_ROLE, SchemaDef, SchemaId, TableId};

use crate::{Context, Ddl, Event, EventState, SystemCatalogs, check_tag};

const SYSTEM: SystemCatalogs = SystemCatalogs {
    index: |_, _| 1,
    constraint: |_, _| 2,
    default: |_, _| 3,
    not_null: |_, _| 4,
    not_null_name: |_, _, _| None,
    rule: |_| 5,
    domain_check: |_, _| 6,
    composite_class: |_| 7,
    extension: |_| 8,
};

/// Returns a statement's tag and its rows, supposing that it turns one catalog into the other.
fn report(sql: &str, before: &Catalog, after: &Catalog) -> Option<(String, Vec<serde_json::Value>)> {
    let parsed = split(&Arc::<str>::from(sql).into()).expect("the statement parses");
    let cx = Context { catalog: before, path: &[], role: FIRST_ROLE.0, is_version_18: false, system: SYSTEM, find_routine: &|_| None };
    let ddl = Ddl::of(&parsed[0].command, &cx)?;
    Some((ddl.tag.clone(), [ddl.commands(&cx, after), ddl.dropped(&cx, after)].concat()))
}

#[test]
fn statements_have_the_tags_of_postgres() {
    let catalog = Catalog::initial();
    let cases = [
        ("CREATE TABLE t (a int)", Some("CREATE TABLE")),
        ("CREATE TABLE t AS SELECT 1", Some("CREATE TABLE AS")),
        ("SELECT 1 AS a INTO t UNION SELECT 2", Some("SELECT INTO")),
        ("DROP MATERIALIZED VIEW v", Some("DROP MATERIALIZED VIEW")),
        ("DROP ROUTINE f(), p()", Some("DROP ROUTINE")),
        ("REVOKE ALL ON t FROM PUBLIC", Some("REVOKE")),
        ("COMMENT ON COLUMN t.a IS 'x'", Some("COMMENT")),
        ("GRANT CONNECT ON DATABASE d TO PUBLIC", None),
        ("COMMENT ON ROLE r IS 'x'", None),
        ("CREATE ROLE r", None),
        ("TRUNCATE t", None),
        ("REINDEX TABLE t", None),
    ];
    for (sql, tag) in cases {
        assert_eq!(report(sql, &catalog, &catalog).map(|(tag, _)| tag).as_deref(), tag, "{sql}");
        assert!(tag.is_none_or(|tag| check_tag(DdlEvent::CommandEnd, tag).is_ok()), "{sql}");
    }
}

#[test]
fn a_filter_names_only_tags_that_can_fire() {
    let code = |event, tag: &str| check_tag(event, tag).err().map(|error| error.code);
    assert_eq!(code(DdlEvent::CommandStart, "create table"), None);
    assert_eq!(code(DdlEvent::CommandStart, "create castle"), Some("42601"));
    assert_eq!(code(DdlEvent::CommandStart, ""), Some("42601"));
    assert_eq!(code(DdlEvent::SqlDrop, "DROP EVENT TRIGGER"), Some("0A000"));
    assert_eq!(code(DdlEvent::CommandEnd, "VACUUM"), Some("0A000"));
    assert_eq!(code(DdlEvent::TableRewrite, "alter type"), None);
    assert_eq!(code(DdlEvent::TableRewrite, "CREATE TABLE"), Some("0A000"));
}

#[test]
fn the_difference_of_two_catalogs_gives_the_objects() {
    let without = Catalog::initial();
    let mut with = without.clone();
    with.apply(&CatalogChange::CreateSchema(SchemaDef { id: SchemaId(20_000), name: "Shop".into(), database: with.database }));

    let (_, rows) = report("CREATE SCHEMA \"Shop\"", &without, &with).expect("it fires");
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0]["objid"], 20_000);
    assert_eq!(rows[0]["object_identity"], "\"Shop\"");

    let (_, rows) = report("CREATE SCHEMA IF NOT EXISTS \"Shop\"", &with, &with).expect("it fires");
    assert_eq!(rows.len(), 0);

    let (_, rows) = report("DROP SCHEMA \"Shop\"", &with, &without).expect("it fires");
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0]["object_name"], "Shop");
    assert_eq!(rows[0]["original"], true);
    assert_eq!(rows[0]["normal"], false);
}

#[test]
fn functions_answer_only_within_their_event() {
    let state = EventState::default();
    let callee = state.for_callee();
    let reason = || callee.answer("pg_event_trigger_table_rewrite_reason").map_err(|error| error.code);
    assert_eq!(reason(), Err("39P03"));
    let rewrite = Event { rewrite: Some((TableId(20_000), 4)), ..Event::new(DdlEvent::TableRewrite, "ALTER TABLE") };
    let outer = state.begin_event(rewrite).expect("it is the first");
    let inner = callee.begin_event(Event::new(DdlEvent::CommandStart, "CREATE TABLE")).expect("it is the second");
    assert_eq!(reason(), Err("39P03"));
    drop(inner);
    assert_eq!(reason(), Ok("4".to_string()));
    drop(outer);
    assert_eq!(reason(), Err("39P03"));
}
