use std::sync::Arc;

use quire_log::State;
use quire_types::{
    AccessChange, AttributeDef, Catalog, CatalogChange, ColumnDef, ColumnId, CommentTarget, Commit, ConstraintDef, ConstraintKind,
    DatabaseChange, DatabaseDef, DatabaseId, DefaultsFor, FIRST_DATABASE, FIRST_ROLE, Grant, Isolation, LogEntry, Membership, ObjectKind,
    Rights, RightsTarget, RoleDef, RoleId, SchemaDef, SchemaId, SqlType, TableDef, TableId, TxnId, TypeChange, TypeDef, TypeId, TypeKind,
    View,
};
use quire_types::{Actions, LogicalMessage, PublicationChange, PublicationDef, SlotChange, SlotLoss, StreamRequest};

use crate::persist::{self, LatestRecords, StoreIndex};
use crate::store::{OrderedStore, RocksStore};

const T: TableId = TableId(20_000);
const U: TableId = TableId(20_001);
const S: SchemaId = SchemaId(20_002);

fn table(id: TableId, version: u64, columns: u32, index: &str) -> TableDef {
    TableDef {
        id,
        schema: SchemaId(2200),
        name: format!("t{id}"),
        version,
        columns: (1..=columns).map(|n| ColumnDef::new(ColumnId(n), format!("c{n}"), SqlType::Int8)).collect(),
        next_column_id: ColumnId(9),
        earlier: Default::default(),
        constraints: vec![ConstraintDef::new(
            format!("{index}{id}"),
            ConstraintKind::Index { columns: vec![ColumnId(1)], unique: false, form: None },
        )],
        clustering: vec![],
        row_security: Default::default(),
        inheritance: Default::default(),
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    }
}

/// Checks that after each commit of comment changes the key-value store holds the same state as memory.
#[test]
fn what_is_written_of_comments_is_what_is_read_again() {
    let said =
        |target: &CommentTarget, text: Option<&str>| CatalogChange::SetComment { target: target.clone(), text: text.map(Into::into) };
    let on = |id: TableId, index: &str| {
        let index = format!("{index}{id}");
        [
            CommentTarget::Relation(id),
            CommentTarget::Column(id, ColumnId(1)),
            CommentTarget::Column(id, ColumnId(2)),
            CommentTarget::Index(id, index),
        ]
    };
    let all = |id, index| on(id, index).iter().map(|target| said(target, Some("so"))).collect::<Vec<_>>();
    let others = [CommentTarget::Database(FIRST_DATABASE.0), CommentTarget::Schema(S), CommentTarget::Schema(SchemaId(2200))];
    let others = others.iter().map(|target| said(target, Some("it is"))).collect::<Vec<_>>();
    let commits = [
        vec![
            CatalogChange::CreateSchema(SchemaDef { id: S, name: "s".into(), database: FIRST_DATABASE.0 }),
            CatalogChange::CreateTable(table(T, 1, 2, "i")),
            CatalogChange::CreateTable(table(U, 1, 2, "i")),
        ],
        [all(T, "i"), all(U, "i"), others].concat(),
        vec![said(&CommentTarget::Relation(T), None), said(&CommentTarget::Relation(U), Some("other"))],
        // A column goes, and the index changes its name; what is said of it afterwards stays.
        vec![
            CatalogChange::ReplaceTable(table(T, 2, 1, "j")),
            said(&on(T, "j")[3], Some("renamed")),
            said(&CommentTarget::Relation(T), Some("again")),
        ],
        vec![
            CatalogChange::DropTable { id: U, version: 1 },
            CatalogChange::DropSchema(S),
            said(&CommentTarget::Database(FIRST_DATABASE.0), None),
        ],
    ];
    let left: Vec<usize> = each_is_read_again(commits).iter().map(|catalog| catalog.comments.len()).collect();
    assert_eq!(left, [0, 11, 10, 10, 4]);
}

#[test]
fn what_is_said_of_a_part_goes_with_it() {
    let part = |name: &str, is_dropped| AttributeDef { name: name.into(), ty: SqlType::Text, domain: None, is_dropped };
    let place = |drops| {
        let kind = TypeKind::Composite(vec![part("street", false), part("zip", drops)]);
        Arc::new(TypeDef { id: TypeId(20_300), schema: SchemaId(2200), name: "place".into(), kind })
    };
    let changed = |was, now| CatalogChange::Type(TypeChange { was, now });
    let said = |number| CatalogChange::SetComment { target: CommentTarget::Attribute(TypeId(20_300), number), text: Some("so".into()) };
    let commits = [
        vec![changed(None, Some(place(false))), said(1), said(2)],
        vec![changed(Some(place(false)), Some(place(true)))],
        vec![changed(Some(place(true)), None)],
    ];
    let left: Vec<usize> = each_is_read_again(commits).iter().map(|catalog| catalog.comments.len()).collect();
    assert_eq!(left, [2, 1, 0]);
}

#[test]
fn what_is_written_of_databases_is_what_is_read_again() {
    let id = DatabaseId(20_200);
    let shop = |settings: &[&str]| {
        let settings = settings.iter().map(|name| (name.to_string(), "on".to_string())).collect();
        Arc::new(DatabaseDef { id, name: "shop".into(), connection_limit: None, settings, is_template: true, origin: None })
    };
    let database = |was, now| CatalogChange::Database(DatabaseChange { was, now });
    let placed = |schema: Option<SchemaId>| schema.map(|schema| quire_types::ExtensionDef { schema, owner: None });
    let extension = |was, now| CatalogChange::Extension { database: id, name: "pgcrypto".into(), was: placed(was), now: placed(now) };
    let public = SchemaDef { id: S, name: "public".into(), database: id };
    let said = CatalogChange::SetComment { target: CommentTarget::Database(id), text: Some("sales".into()) };
    let commits = [
        vec![database(None, Some(shop(&[]))), CatalogChange::CreateSchema(public), said],
        vec![CatalogChange::CreateTable(TableDef { schema: S, ..table(T, 1, 1, "i") }), extension(None, Some(S))],
        vec![database(Some(shop(&[])), Some(shop(&["jit"])))],
        vec![CatalogChange::DropTable { id: T, version: 1 }, extension(Some(S), None), CatalogChange::DropSchema(S)],
        vec![database(Some(shop(&["jit"])), None)],
    ];
    let catalogs = each_is_read_again(commits);
    assert_eq!(catalogs[2].of_database(id).tables.len(), 1);
    assert!(catalogs[2].of_database(FIRST_DATABASE.0).tables.is_empty());
    assert_eq!(*catalogs[4].as_ref(), Catalog::initial());
}

#[test]
fn what_is_written_of_servers_and_foreign_tables_is_what_is_read_again() {
    use quire_types::{ForeignSource, ForeignTable, ServerChange, ServerDef, ServerId};

    let database = FIRST_DATABASE.0;
    let id = ServerId(20_400);
    let server = |at: &str| ServerDef { id, database, name: "sales".into(), location: at.into(), server_type: None, version: None };
    let on = RightsTarget::Server(database, id);
    let foreign = ForeignTable { server: id, source: ForeignSource::Parquet { path: "trips/".into() }, columns: Default::default() };
    let trips = TableDef { foreign: Some(Arc::new(foreign)), constraints: vec![], ..table(T, 1, 1, "i") };
    let monitor = RoleId(3373);
    let commits = [
        vec![
            CatalogChange::Server(ServerChange::Create(server("eu"))),
            CatalogChange::Access(AccessChange::Owner { of: on, was: FIRST_ROLE.0, now: monitor }),
            CatalogChange::Access(AccessChange::Grants { on, was: None, now: Some(ObjectKind::Server.first_grants(monitor).into()) }),
            CatalogChange::SetComment { target: CommentTarget::Server(database, id), text: Some("why".into()) },
            CatalogChange::CreateTable(trips),
        ],
        vec![CatalogChange::Server(ServerChange::Replace { before: server("eu"), after: server("us") })],
        // A rewind drops a server and creates it again under the same id.
        vec![
            CatalogChange::DropTable { id: T, version: 1 },
            CatalogChange::Server(ServerChange::Drop { database, id }),
            CatalogChange::Server(ServerChange::Create(server("eu"))),
        ],
        vec![CatalogChange::Server(ServerChange::Drop { database, id })],
    ];
    let catalogs = each_is_read_again(commits);
    let locations: Vec<_> = catalogs.iter().map(|catalog| catalog.server(id).map(|server| server.location.as_str())).collect();
    assert_eq!(locations, [Some("eu"), Some("us"), Some("eu"), None]);
    let counts = |catalog: &Catalog| [catalog.access.owners.len(), catalog.access.grants.len(), catalog.comments.len()];
    assert_eq!([counts(&catalogs[1]), counts(&catalogs[2])], [[1, 1, 1], [0, 0, 0]]);
    assert_eq!(*catalogs[3].as_ref(), Catalog::initial());
}

#[test]
fn what_is_written_of_event_triggers_is_what_is_read_again() {
    use quire_types::{DdlEvent, EventTrigger, FunctionBody, FunctionChange, FunctionDef, FunctionId, FunctionType, TriggerEnabled};

    let body = FunctionBody::Text("BEGIN END".into());
    let function = Arc::new(FunctionDef::new(FunctionId(20_500), SchemaId(2200), "note", FunctionType::EVENT_TRIGGER, body));
    let audit = EventTrigger {
        id: 20_501,
        database: FIRST_DATABASE.0,
        name: "audit".into(),
        owner: FIRST_ROLE.0,
        event: DdlEvent::SqlDrop,
        function: function.id,
        tags: vec!["DROP TABLE".into()],
        enabled: TriggerEnabled::Always,
        comment: Some("why".into()),
    };
    let renamed = EventTrigger { name: "watch".into(), ..audit.clone() };
    let commits = [
        vec![CatalogChange::Function(FunctionChange { was: None, now: Some(function.clone()) }), audit.creation()],
        vec![audit.change_to(renamed.clone())],
        // A rewind drops a trigger and creates it again under the same id.
        vec![renamed.removal(), audit.creation()],
        vec![audit.removal(), CatalogChange::Function(FunctionChange { was: Some(function), now: None })],
    ];
    let catalogs = each_is_read_again(commits);
    let triggers: Vec<Vec<_>> = catalogs.iter().map(|catalog| catalog.event_triggers_of(FIRST_DATABASE.0).collect()).collect();
    assert_eq!(triggers, [vec![&audit], vec![&renamed], vec![&audit], vec![]]);
}

#[test]
fn what_is_written_of_schemas_under_other_names_is_what_is_read_again() {
    let schema = |id, name: &str| SchemaDef { id, name: name.into(), database: FIRST_DATABASE.0 };
    let renamed = |id, from: &str, to: &str| CatalogChange::RenameSchema { schema: schema(id, to), from: from.into() };
    let commits = [
        vec![CatalogChange::CreateSchema(schema(S, "s"))],
        vec![renamed(S, "s", "t")],
        // There from the start.
        vec![renamed(SchemaId(2200), "public", "main")],
        vec![CatalogChange::DropSchema(S)],
    ];
    let catalogs = each_is_read_again(commits);
    assert!(catalogs[1].schema_by_name("t").is_some() && catalogs[1].schema_by_name("s").is_none());
    assert_eq!(catalogs[3].schemas[&SchemaId(2200)].name, "main");
}

/// Commits each list of changes and checks that a reload finds the same state. Returns the catalog after each commit.
fn each_is_read_again(commits: impl IntoIterator<Item = Vec<CatalogChange>>) -> Vec<Arc<Catalog>> {
    views_read_again(commits.into_iter().map(|catalog| (catalog, StreamRequest::default()))).into_iter().map(|view| view.catalog).collect()
}

/// Commits each list of changes with its request to the stream, and checks that a reload finds the same state. Returns the views.
fn views_read_again(commits: impl IntoIterator<Item = (Vec<CatalogChange>, StreamRequest)>) -> Vec<View> {
    let dir = tempfile::tempdir().unwrap();
    let (store, _closed) = RocksStore::open(dir.path()).unwrap();
    let (mut state, mut index) = (State::new(), StoreIndex::default());
    let mut views = vec![];
    for (txn, (catalog, stream)) in (1..).zip(commits) {
        let commit = Commit {
            txn_id: TxnId(txn),
            snapshot: state.view().lsn,
            isolation: Isolation::ReadCommitted,
            catalog,
            writes: vec![],
            reads: vec![],
            needs: vec![],
            notifications: vec![],
            lacks_locks: false,
            over_limit: None,
            incarnation: None,
            stream,
        };
        let applied = state.apply(LogEntry::Commit(commit));
        assert!(applied.outcome.committed().is_some(), "{:?}", applied.outcome);
        let (mut writes, mut latest) = (vec![], LatestRecords::default());
        persist::writes(&mut index, state.view(), applied, &mut latest, &mut writes);
        latest.finish(&mut writes);
        store.write(writes).unwrap();
        assert_eq!(persist::load(store.as_ref()).unwrap().0, state);
        let mut dumped = View::default();
        dumped.apply(state.view().lsn, &state.view().dump());
        assert_eq!(&dumped, state.view());
        views.push(dumped);
    }
    views
}

#[test]
fn slots_publications_and_the_streams_position_are_read_again() {
    let database = FIRST_DATABASE.0;
    let publication = Some(Arc::new(PublicationDef {
        database,
        oid: 20_200,
        name: "p".into(),
        owner: FIRST_ROLE.0,
        all_tables: true,
        actions: Actions::INSERT,
        via_root: true,
        has_generated_columns: false,
        tables: vec![],
        schemas: vec![],
        comment: None,
    }));
    let publish = |was, now| (vec![CatalogChange::Publication(PublicationChange { was, now })], StreamRequest::default());
    let slot = |change| (vec![], StreamRequest { slots: vec![change], ..StreamRequest::default() });
    let message = LogicalMessage { database, is_transactional: true, prefix: "p".into(), content: "c".into() };
    let views = views_read_again([
        publish(None, publication.clone()),
        slot(SlotChange::Create {
            name: "s".into(),
            id: 1,
            database,
            plugin: Default::default(),
            is_temporary: false,
            has_failover: true,
            copy_of: None,
        }),
        (vec![], StreamRequest { messages: vec![message], ..StreamRequest::default() }),
        slot(SlotChange::Lose { name: "s".into(), id: 1, if_needs: None, loss: SlotLoss { is_removed: true, detail: "why".into() } }),
        slot(SlotChange::Drop { name: "s".into(), id: 1 }),
        publish(publication, None),
    ]);
    assert_eq!(views.iter().map(|view| view.stream.oldest_needed().map(|lsn| lsn.0)).collect::<Vec<_>>()[1..4], [None, Some(2), None]);
    assert!(views[5].stream.slots.is_empty() && views[5].stream.position > views[0].stream.position);
    assert_eq!((views[4].catalog.publications.len(), views[5].catalog.publications.len()), (1, 0));
}

#[test]
fn what_is_written_of_rights_is_what_is_read_again() {
    let role = |id: u32, name: &str| Arc::new(RoleDef::new(RoleId(id), name));
    let (a, b, monitor) = (role(20_100, "a"), role(20_101, "b"), role(3373, "pg_monitor"));
    let is_made = |role: &Arc<RoleDef>| AccessChange::Role { was: None, now: Some(role.clone()) };
    let membership = Membership::granted_by(FIRST_ROLE.0);
    let joins = |group: u32, was, now| AccessChange::Member { group: RoleId(group), member: b.id, was, now };
    let grants: Arc<[Grant]> = vec![Grant { to: b.id, by: FIRST_ROLE.0, rights: Rights::SELECT, grantable: Rights::NONE }].into();
    let grant = |on| AccessChange::Grants { on, was: None, now: Some(grants.clone()) };
    let owner = |of| AccessChange::Owner { of, was: FIRST_ROLE.0, now: a.id };
    let defaults = |schema, kind, was: bool| AccessChange::Defaults {
        of: DefaultsFor { owner: a.id, schema, database: None, kind },
        was: was.then(|| grants.clone()),
        now: (!was).then(|| grants.clone()),
    };
    let column = |n| RightsTarget::Column(T, ColumnId(n));
    let access = |changes: Vec<AccessChange>| changes.into_iter().map(CatalogChange::Access).collect::<Vec<_>>();
    let commits = [
        vec![
            CatalogChange::CreateSchema(SchemaDef { id: S, name: "s".into(), database: FIRST_DATABASE.0 }),
            CatalogChange::CreateTable(table(T, 1, 2, "i")),
            CatalogChange::CreateTable(table(U, 1, 2, "i")),
        ],
        access(vec![is_made(&a), is_made(&b), joins(a.id.0, None, Some(membership)), joins(3374, None, Some(membership))]),
        access(vec![
            owner(RightsTarget::Relation(T)),
            owner(RightsTarget::Schema(S)),
            grant(RightsTarget::Relation(U)),
            grant(RightsTarget::Database(FIRST_DATABASE.0)),
            grant(column(1)),
            grant(column(2)),
            defaults(Some(S), ObjectKind::Table, false),
            defaults(None, ObjectKind::Sequence, false),
        ]),
        // A column goes, and with it what was granted on it.
        vec![CatalogChange::ReplaceTable(table(T, 2, 1, "i"))],
        vec![CatalogChange::DropTable { id: U, version: 1 }, CatalogChange::DropTable { id: T, version: 2 }, CatalogChange::DropSchema(S)],
        access(vec![
            joins(a.id.0, Some(membership), None),
            defaults(None, ObjectKind::Sequence, true),
            AccessChange::Role { was: Some(a.clone()), now: None },
            AccessChange::Member { group: RoleId(3374), member: monitor.id, was: Some(membership), now: None },
        ]),
    ];
    let left = each_is_read_again(commits);
    let left = left.iter().map(|catalog| {
        let access = &catalog.access;
        (access.roles.len(), access.members.len(), access.owners.len(), access.grants.len(), access.defaults.len())
    });
    let expected = [(8, 2, 0, 0, 0), (10, 4, 0, 0, 0), (10, 4, 2, 4, 2), (10, 4, 2, 3, 2), (10, 4, 0, 1, 1), (9, 2, 0, 1, 0)];
    assert_eq!(left.collect::<Vec<_>>(), expected);
}
