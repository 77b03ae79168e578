//! A foreign table always has its server, and never has rows.

use quire_types::{
    DatabaseChange, DatabaseDef, DatabaseId, FOREIGN_TABLES_LEVEL, ForeignSource, ForeignTable, ServerChange, ServerDef, ServerId,
};

use super::*;

const SALES: ServerId = ServerId(20_000);
const SHOP: DatabaseId = DatabaseId(20_100);

fn server(id: ServerId, name: &str) -> ServerDef {
    ServerDef { id, database: FIRST_DATABASE.0, name: name.into(), location: "sales".into(), server_type: None, version: None }
}

fn created(server: ServerDef) -> CatalogChange {
    CatalogChange::Server(ServerChange::Create(server))
}

fn dropped(database: DatabaseId) -> CatalogChange {
    CatalogChange::Server(ServerChange::Drop { database, id: SALES })
}

fn trips() -> TableDef {
    let foreign = ForeignTable { server: SALES, source: ForeignSource::Parquet { path: "trips/".into() }, columns: Default::default() };
    TableDef { foreign: Some(Arc::new(foreign)), constraints: vec![], clustering: vec![], ..table(T, "trips") }
}

/// Commits each change by itself, and compares the outcomes: `ok`, or the reason of a conflict or refusal.
pub(super) fn check_changes(state: &mut State, steps: Vec<(CatalogChange, &str)>) {
    for (txn, (change, expected)) in (100..).zip(steps) {
        let outcome = match state.apply(commit(txn, state.view.lsn.0, vec![change], vec![])).outcome {
            Outcome::Committed(_) => "ok".to_string(),
            Outcome::CatalogConflict(why) | Outcome::Refused(why) => why,
            other => format!("{other:?}"),
        };
        assert_eq!(outcome, expected);
    }
}

#[test]
fn a_server_stays_as_long_as_its_tables() {
    let steps = vec![
        (CatalogChange::CreateTable(trips()), "the server of foreign table \"trips\" is gone"),
        (created(server(SALES, "sales")), "ok"),
        (CatalogChange::CreateTable(trips()), "ok"),
        (dropped(FIRST_DATABASE.0), "foreign table \"trips\" depends on server \"sales\""),
        (CatalogChange::DropTable { id: T, version: 1 }, "ok"),
        (dropped(FIRST_DATABASE.0), "ok"),
        (dropped(FIRST_DATABASE.0), "server 20000 does not exist"),
    ];
    check_changes(&mut State::new(), steps);
}

#[test]
fn of_two_changes_of_a_server_or_uses_of_a_name_the_first_wins() {
    let renamed = |to| CatalogChange::Server(ServerChange::Replace { before: server(SALES, "sales"), after: server(SALES, to) });
    let steps = vec![
        (created(server(SALES, "sales")), "ok"),
        (created(server(SALES, "web")), "server \"web\" already exists"),
        (created(server(ServerId(20_001), "sales")), "server \"sales\" already exists"),
        (created(server(ServerId(20_001), "web")), "ok"),
        (renamed("web"), "server \"web\" already exists"),
        (renamed("old_sales"), "ok"),
        (renamed("new_sales"), "server \"sales\" was changed by another transaction"),
    ];
    check_changes(&mut State::new(), steps);
}

#[test]
fn a_server_belongs_to_one_database_and_keeps_it_and_its_owner() {
    let shop = Arc::new(DatabaseDef::new(SHOP, "shop"));
    let database = |was, now| CatalogChange::Database(DatabaseChange { was, now });
    let owner = Arc::new(RoleDef::new(RoleId(20_200), "ann"));
    let role = |was, now| CatalogChange::Access(AccessChange::Role { was, now });
    let of_shop = || created(ServerDef { database: SHOP, ..server(SALES, "sales") });
    let steps = vec![
        (of_shop(), "database 20100 does not exist"),
        (database(None, Some(shop.clone())), "ok"),
        (of_shop(), "ok"),
        (CatalogChange::CreateTable(trips()), "the server of foreign table \"trips\" is gone"),
        (created(server(SALES, "sales")), "ok"),
        (CatalogChange::CreateTable(trips()), "ok"),
        (role(None, Some(owner.clone())), "ok"),
        (CatalogChange::Access(AccessChange::Owner { of: RightsTarget::Server(SHOP, SALES), was: FIRST_ROLE.0, now: owner.id }), "ok"),
        (role(Some(owner.clone()), None), "a role, or what its rights are on, is gone or in use"),
        (database(Some(shop.clone()), None), "database \"shop\" is not empty"),
        (dropped(SHOP), "ok"),
        (role(Some(owner), None), "ok"),
        (database(Some(shop), None), "ok"),
    ];
    check_changes(&mut State::new(), steps);
}

#[test]
fn a_foreign_table_gets_no_rows() {
    let mut state = State::new();
    let kind_changes = "table 16400: a table cannot begin or cease to be foreign";
    let steps = vec![
        (created(server(SALES, "sales")), "ok"),
        (CatalogChange::CreateTable(table(T, "t")), "ok"),
        (CatalogChange::ReplaceTable(TableDef { version: 2, ..trips() }), kind_changes),
        (CatalogChange::DropTable { id: T, version: 1 }, "ok"),
        (CatalogChange::CreateTable(trips()), "ok"),
        (CatalogChange::ReplaceTable(TableDef { version: 2, ..table(T, "t") }), kind_changes),
    ];
    check_changes(&mut state, steps);
    let lsn = state.view.lsn.0;
    for entry in [insert(1, lsn, &[7]), load(2, lsn, 3)] {
        assert_eq!(state.apply(entry).outcome, Outcome::Refused("table 16400: a foreign table stores no rows".into()));
    }
    assert_eq!(state.view.tables[&T].row_count(), 0);
}

#[test]
fn all_that_names_a_server_waits_for_its_level() {
    let on = RightsTarget::Server(FIRST_DATABASE.0, SALES);
    let changes = [
        created(server(SALES, "sales")),
        dropped(FIRST_DATABASE.0),
        CatalogChange::CreateTable(trips()),
        CatalogChange::ReplaceTable(trips()),
        CatalogChange::SetComment { target: CommentTarget::Server(FIRST_DATABASE.0, SALES), text: None },
        CatalogChange::Access(AccessChange::Owner { of: on, was: FIRST_ROLE.0, now: RoleId(20_200) }),
        CatalogChange::Access(AccessChange::Grants { on, was: None, now: None }),
    ];
    for change in changes {
        assert_eq!(Level::needed_by(&commit(1, 0, vec![change], vec![])), Level(FOREIGN_TABLES_LEVEL));
    }
    let LogEntry::Commit(plain) = commit(1, 0, vec![], vec![]) else { unreachable!() };
    let needs = vec![RequiredPrivilege { role: RoleId(20_200), on, any_of: Rights::USAGE }];
    assert_eq!(Level::needed_by(&LogEntry::Commit(Commit { needs, ..plain })), Level(FOREIGN_TABLES_LEVEL));
}
