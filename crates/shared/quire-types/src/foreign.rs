//! Foreign servers, which give a database's roles one of the operator's locations, and the foreign tables that read files there.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{AccessChange, Catalog, CatalogChange, ColumnId, CommentTarget, DatabaseId, FIRST_ROLE, RightsTarget, ServerId, TableDef};

/// The feature level from which the log knows foreign servers and foreign tables.
pub const FOREIGN_TABLES_LEVEL: u32 = 11;

/// The definition of a foreign server. Its owner, grants and comment are kept like those of other objects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerDef {
    pub id: ServerId,
    pub database: DatabaseId,
    /// The server's name, unique in its database.
    pub name: String,
    /// The name of one of the operator's locations. Its URL and credentials are never in the catalog.
    pub location: String,
    /// The text after TYPE, which only the system catalogs show.
    pub server_type: Option<String>,
    /// The text after VERSION, which only the system catalogs show.
    pub version: Option<String>,
}

/// What a foreign table has beyond a table's definition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForeignTable {
    /// A server of the table's database.
    pub server: ServerId,
    pub source: ForeignSource,
    /// The options of those columns that have any.
    pub columns: BTreeMap<ColumnId, ForeignColumn>,
}

/// Where in its server's location a foreign table has its rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ForeignSource {
    /// The Parquet files that a name, a folder or a glob means.
    Parquet { path: String },
    /// An Iceberg table, by its folder or one of its metadata files.
    Iceberg { path: String },
    /// An Iceberg table of the location's REST catalog.
    IcebergCatalog { namespace: String, table: String },
}

/// The options of a foreign table's column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ForeignColumn {
    /// The option `column_name`: what the files call the column.
    pub name: Option<String>,
    /// The option `field_id`: the column's id in an Iceberg table.
    pub field_id: Option<i32>,
}

/// The creation, alteration or drop of a foreign server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ServerChange {
    /// Rejected if the id or the name is taken in the database.
    Create(ServerDef),
    /// Rejected unless `before` is still current, and the new name is free.
    Replace { before: ServerDef, after: ServerDef },
    /// Rejected while a foreign table uses the server.
    Drop { database: DatabaseId, id: ServerId },
}

impl ServerDef {
    /// Returns the object that has the server's owner and grants.
    pub fn rights_target(&self) -> RightsTarget {
        RightsTarget::Server(self.database, self.id)
    }
}

impl ServerChange {
    /// Returns the database and id of the changed server, which are its key in the catalog.
    pub fn key(&self) -> (DatabaseId, ServerId) {
        match self {
            ServerChange::Create(server) | ServerChange::Replace { after: server, .. } => (server.database, server.id),
            ServerChange::Drop { database, id } => (*database, *id),
        }
    }

    /// Returns the server's definition after the change; `None` if it is dropped.
    pub fn new_definition(&self) -> Option<&ServerDef> {
        match self {
            ServerChange::Create(server) | ServerChange::Replace { after: server, .. } => Some(server),
            ServerChange::Drop { .. } => None,
        }
    }
}

impl TableDef {
    /// Whether the table's rows are files in a location. The log keeps no rows for such a table.
    #[inline]
    pub fn is_foreign(&self) -> bool {
        self.foreign.is_some()
    }
}

impl Catalog {
    /// Returns the foreign servers of a database, by id.
    pub fn servers_in(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<ServerDef>> {
        self.servers.range((database, ServerId(0))..=(database, ServerId(u32::MAX))).map(|(_, server)| server)
    }

    /// Returns the foreign servers of the current database, by id.
    pub fn own_servers(&self) -> impl Iterator<Item = &Arc<ServerDef>> {
        self.servers_in(self.database)
    }

    /// Looks up a foreign server by id in the current database.
    pub fn server(&self, id: ServerId) -> Option<&Arc<ServerDef>> {
        self.servers.get(&(self.database, id))
    }

    /// Looks up a foreign server by name in the current database.
    pub fn server_named(&self, name: &str) -> Option<&Arc<ServerDef>> {
        self.own_servers().find(|server| server.name == name)
    }

    /// Returns the foreign tables that use a server.
    pub fn tables_of_server(&self, database: DatabaseId, id: ServerId) -> impl Iterator<Item = &Arc<TableDef>> {
        let tables = self.schemas.values_of(database).flat_map(move |schema| self.tables.values_of(schema.id));
        tables.filter(move |table| table.foreign.as_ref().is_some_and(|foreign| foreign.server == id))
    }

    /// Returns the changes that give `database` copies of the current database's servers, with their ids, owners, grants and comments.
    pub fn server_copies(&self, database: DatabaseId) -> Vec<CatalogChange> {
        let mut changes = vec![];
        for old in self.own_servers() {
            changes.push(CatalogChange::Server(ServerChange::Create(ServerDef { database, ..old.as_ref().clone() })));
            let on = RightsTarget::Server(database, old.id);
            if let Some(owner) = self.access.owners.get(&old.rights_target()) {
                changes.push(CatalogChange::Access(AccessChange::Owner { of: on, was: FIRST_ROLE.0, now: *owner }));
            }
            if let Some(grants) = self.access.grants.get(&old.rights_target()) {
                changes.push(CatalogChange::Access(AccessChange::Grants { on, was: None, now: Some(grants.clone()) }));
            }
            if let Some(text) = self.comments.get(&CommentTarget::Server(old.database, old.id)) {
                changes.push(CatalogChange::SetComment { target: CommentTarget::Server(database, old.id), text: Some(text.clone()) });
            }
        }
        changes
    }

    /// Gives the servers of this earlier catalog the locations that they have in `now`. The current grants were given for those.
    pub fn follow_server_locations(&mut self, now: &Catalog) {
        for (key, server) in self.servers.clone().iter() {
            if let Some(current) = now.servers.get(key).filter(|current| current.location != server.location) {
                self.servers.insert(*key, Arc::new(ServerDef { location: current.location.clone(), ..server.as_ref().clone() }));
            }
        }
    }

    pub(crate) fn change_server(&mut self, change: &ServerChange) {
        // Cached plans contain the servers' locations, and stay valid only while the `types` pointer is unchanged.
        self.types = Arc::new(self.types.as_ref().clone());
        match change.new_definition() {
            Some(now) => self.servers.insert(change.key(), Arc::new(now.clone())),
            None => self.servers.remove(&change.key()),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::INITIAL;
    use crate::{Grant, RequiredPrivilege, Rights, RoleId, View};

    const HERE: DatabaseId = INITIAL[0].0.0;
    const THERE: DatabaseId = INITIAL[1].0.0;
    const ID: ServerId = ServerId(20_000);
    const OWNER: RoleId = RoleId(20_001);
    const ANALYST: RoleId = RoleId(20_002);

    fn server(location: &str) -> ServerDef {
        ServerDef { id: ID, database: HERE, name: "sales".into(), location: location.into(), server_type: None, version: None }
    }

    /// Returns a catalog whose first database has a server with an owner, a grant and a comment.
    fn with_server() -> Catalog {
        let on = RightsTarget::Server(HERE, ID);
        let grant = Grant { to: ANALYST, by: OWNER, rights: Rights::USAGE, grantable: Rights::NONE };
        let mut catalog = Catalog::initial();
        catalog.apply(&CatalogChange::Server(ServerChange::Create(server("old"))));
        catalog.apply(&CatalogChange::Access(AccessChange::Owner { of: on, was: FIRST_ROLE.0, now: OWNER }));
        catalog.apply(&CatalogChange::Access(AccessChange::Grants { on, was: None, now: Some([grant].into()) }));
        catalog.apply(&CatalogChange::SetComment { target: CommentTarget::Server(HERE, ID), text: Some("why".into()) });
        catalog
    }

    fn usage(role: RoleId, database: DatabaseId) -> RequiredPrivilege {
        RequiredPrivilege { role, on: RightsTarget::Server(database, ID), any_of: Rights::USAGE }
    }

    #[test]
    fn only_its_owner_may_use_a_new_server() {
        let mut catalog = Catalog::initial();
        catalog.apply(&CatalogChange::Server(ServerChange::Create(server("old"))));
        let reads_all_data = RoleId(6181);
        assert_eq!([FIRST_ROLE.0, ANALYST, reads_all_data].map(|role| catalog.allows(&usage(role, HERE))), [true, false, false]);
        assert_eq!(catalog.denial(&usage(ANALYST, HERE)), "permission denied for foreign server sales");
    }

    #[test]
    fn a_copy_of_a_server_outlives_the_original_with_its_owner_grants_and_comment() {
        let mut all = with_server();
        all.server_copies(THERE).iter().for_each(|change| all.apply(change));
        for database in [HERE, THERE] {
            let own = all.of_database(database);
            assert_eq!(own.server_named("sales").map(|server| server.database), Some(database));
            assert_eq!(own.comments.keys().collect::<Vec<_>>(), [&CommentTarget::Server(database, ID)]);
        }
        all.apply(&CatalogChange::Server(ServerChange::Drop { database: HERE, id: ID }));
        assert_eq!([HERE, THERE].map(|database| all.allows(&usage(ANALYST, database))), [false, true]);
        assert_eq!(all.access.uses(OWNER).owned().collect::<Vec<_>>(), [RightsTarget::Server(THERE, ID)]);
        assert_eq!(all.comments.keys().collect::<Vec<_>>(), [&CommentTarget::Server(THERE, ID)]);
    }

    #[test]
    fn an_earlier_point_gives_no_location_that_was_taken_away() {
        let then = with_server();
        let mut now = then.clone();
        now.apply(&CatalogChange::Server(ServerChange::Replace { before: server("old"), after: server("new") }));
        assert_eq!(then.with_rights_of(&now).server(ID).map(|server| server.location.as_str()), Some("new"));
        now.apply(&CatalogChange::Server(ServerChange::Drop { database: HERE, id: ID }));
        let earlier = then.with_rights_of(&now);
        assert_eq!([OWNER, ANALYST].map(|role| earlier.allows(&usage(role, HERE))), [false, false]);
    }

    #[test]
    fn a_dump_has_the_servers() {
        let view: View = View { catalog: Arc::new(with_server()), ..View::default() };
        let mut rebuilt: View = View::default();
        rebuilt.apply(view.lsn, &view.dump());
        assert_eq!(rebuilt, view);
    }
}
