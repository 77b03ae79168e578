//! Definitions of databases.

use std::sync::Arc;

use crate::{
    Catalog, DEFAULT_SCHEMA, DatabaseId, LogTime, Lookup, Lsn, RightsTarget, SchemaDef, SchemaId, TableId, UserFunctions, UserTypes,
};

/// The id and name of the default database for user objects.
pub const FIRST_DATABASE: (DatabaseId, &str) = (DatabaseId(0), "quire");
/// The `postgres` maintenance database, to which tools connect before they choose a database.
const POSTGRES: (DatabaseId, &str) = (DatabaseId(16_382), "postgres");
/// The template for new databases. No objects can be created in this database.
pub const TEMPLATE_DATABASE: (DatabaseId, &str) = (DatabaseId(16_381), "template1");

/// The databases of a new cluster, each with the id of its schema `public`.
pub(crate) const INITIAL: [((DatabaseId, &str), SchemaId); 3] =
    [(FIRST_DATABASE, DEFAULT_SCHEMA.0), (POSTGRES, SchemaId(16_380)), (TEMPLATE_DATABASE, SchemaId(16_379))];

/// The name of the database setting that turns on publishing as Iceberg tables.
pub const ICEBERG_SETTING: &str = "quire.iceberg";
/// The name of the database setting that limits its size. It is stored in bytes.
pub const SIZE_LIMIT_SETTING: &str = "quire.size_limit";
/// The name of the database setting that limits its queries' memory on each node. It is stored in bytes.
pub const MEMORY_LIMIT_SETTING: &str = "quire.memory_limit";
/// The name of the database setting that limits the time of a statement. It is stored in milliseconds.
pub const TIME_LIMIT_SETTING: &str = "quire.time_limit";
/// The name of the database setting that says when the database is dropped. It is stored in microseconds since 1970.
pub const EXPIRY_SETTING: &str = "quire.expires_at";
/// The names of a database's limits. A limit is stored as a decimal number above zero, or not at all. Requires feature level 11.
pub const LIMIT_SETTINGS: [&str; 3] = [SIZE_LIMIT_SETTING, MEMORY_LIMIT_SETTING, TIME_LIMIT_SETTING];

/// The limits of a database; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseLimits {
    /// The size that no commit may make the database exceed.
    pub size_bytes: Option<u64>,
    /// The memory of all its queries together, on each compute node.
    pub memory_bytes: Option<u64>,
    /// The time of one statement.
    pub time_ms: Option<u64>,
}

/// The definition of a database, which contains its own schemas. Roles are shared by all databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseDef {
    pub id: DatabaseId,
    pub name: String,
    /// The maximum number of sessions in the database on each compute node; `None` for no limit.
    pub connection_limit: Option<u32>,
    /// Session parameter defaults from ALTER DATABASE … SET.
    pub settings: Vec<(String, String)>,
    /// IS_TEMPLATE: every role with CREATEDB may branch this database.
    pub is_template: bool,
    /// The source database's name and the LSN at which this branch was created. Informational only.
    pub origin: Option<(String, Lsn)>,
}

/// The creation, alteration or drop of a database, as its old and new definitions. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseChange {
    /// The old definition; `None` if the database is being created.
    pub was: Option<Arc<DatabaseDef>>,
    /// The new definition; `None` if the database is being dropped.
    pub now: Option<Arc<DatabaseDef>>,
}

impl DatabaseDef {
    /// Creates a database definition with default options.
    pub fn new(id: DatabaseId, name: &str) -> DatabaseDef {
        DatabaseDef { id, name: name.to_string(), connection_limit: None, settings: vec![], is_template: false, origin: None }
    }

    /// Whether the database's tables are published as Iceberg tables.
    pub fn is_published(&self) -> bool {
        self.settings.iter().any(|(name, value)| name == ICEBERG_SETTING && value == "on")
    }

    /// Returns the limits that the database stores.
    pub fn limits(&self) -> DatabaseLimits {
        DatabaseLimits {
            size_bytes: self.number(SIZE_LIMIT_SETTING),
            memory_bytes: self.number(MEMORY_LIMIT_SETTING),
            time_ms: self.number(TIME_LIMIT_SETTING),
        }
    }

    /// Replaces all limits.
    pub fn set_limits(&mut self, limits: DatabaseLimits) {
        self.set_number(SIZE_LIMIT_SETTING, limits.size_bytes);
        self.set_number(MEMORY_LIMIT_SETTING, limits.memory_bytes);
        self.set_number(TIME_LIMIT_SETTING, limits.time_ms);
    }

    /// Returns the time from which the database is dropped.
    pub fn expires_at(&self) -> Option<LogTime> {
        self.number(EXPIRY_SETTING).map(LogTime)
    }

    /// Stores or removes a limit or the expiry. A stored entry keeps its place, so an unchanged value leaves the definition equal.
    pub fn set_number(&mut self, name: &str, value: Option<u64>) {
        let Some(value) = value else { return self.settings.retain(|(known, _)| known != name) };
        match self.settings.iter_mut().find(|(known, _)| known == name) {
            Some((_, stored)) => *stored = value.to_string(),
            None => self.settings.push((name.to_string(), value.to_string())),
        }
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.setting(name)?.parse().ok()
    }
}

impl DatabaseChange {
    /// Returns the id of the changed database.
    pub fn id(&self) -> Option<DatabaseId> {
        self.now.as_ref().or(self.was.as_ref()).map(|database| database.id)
    }
}

impl Catalog {
    /// The database with this name.
    pub fn database_named(&self, name: &str) -> Option<&Arc<DatabaseDef>> {
        self.databases.candidates([Lookup::DatabaseName(name.into())]).into_iter().find(|database| database.name == name)
    }

    /// Returns the databases that store a setting of this name, ordered by id.
    pub fn databases_with(&self, setting: &str) -> Vec<&Arc<DatabaseDef>> {
        self.databases.candidates([Lookup::Setting(setting.into())])
    }

    /// Lists the databases that have an expiry.
    pub fn expiries(&self) -> impl Iterator<Item = (&Arc<DatabaseDef>, LogTime)> {
        self.databases_with(EXPIRY_SETTING).into_iter().filter_map(|database| Some((database, database.expires_at()?)))
    }

    /// Returns the ids of a database's tables.
    pub fn tables_in(&self, database: DatabaseId) -> impl Iterator<Item = TableId> {
        self.schemas.of(database).flat_map(move |(schema, _)| self.tables.of(*schema)).map(|(table, _)| *table)
    }

    /// Returns a database's name, or its id as text if the database no longer exists.
    pub fn database_name(&self, id: DatabaseId) -> String {
        self.databases.get(&id).map_or_else(|| id.to_string(), |database| database.name.clone())
    }

    /// Returns the name of the current database.
    pub fn own_name(&self) -> String {
        self.database_name(self.database)
    }

    /// The schema with this name in a database.
    pub fn schema_in(&self, database: DatabaseId, name: &str) -> Option<&Arc<SchemaDef>> {
        self.schemas.values_of(database).find(|schema| schema.name == name)
    }

    /// Returns the catalog as sessions of one database see it: that database's objects, plus all databases and roles.
    pub fn of_database(&self, id: DatabaseId) -> Catalog {
        let mut own = self.clone();
        own.database = id;
        own.schemas = self.schemas.only([id].into_iter());
        let schemas = || self.schemas.of(id).map(|(schema, _)| *schema);
        own.types = Arc::new(UserTypes(self.types.0.only(schemas())));
        own.functions = Arc::new(UserFunctions(self.functions.0.only(schemas())));
        if let Some(others) = self.fewer_objects_outside(id) {
            for object in others {
                if let RightsTarget::Relation(relation) = object {
                    own.tables.remove(&relation);
                    own.views.remove(&relation);
                    own.sequences.remove(&relation);
                    own.triggers.remove_group(relation);
                }
                own.comments.remove_group(Some(object));
            }
            for server in self.servers.values().filter(|server| server.database != id) {
                own.comments.remove_group(Some(server.rights_target()));
            }
            return own;
        }
        own.tables = self.tables.only(schemas());
        own.views = self.views.only(schemas());
        own.sequences = self.sequences.only(schemas());
        own.triggers = self.triggers.only(own.tables.keys().chain(own.views.keys()).copied());
        let servers = self.servers_in(id).map(|server| server.rights_target());
        own.comments = self.comments.only(own.objects().chain(servers).map(Some).chain([None]));
        own
    }

    /// Returns the objects of all other databases, unless they are more than those of this database. Takes time for the smaller number.
    fn fewer_objects_outside(&self, id: DatabaseId) -> Option<Vec<RightsTarget>> {
        let own = || self.schemas.values_of(id).flat_map(|schema| self.objects_in(schema.id));
        // Each other schema is an object, so among many databases no other schema is visited.
        let other_schemas = self.schemas.len() - self.schemas.of(id).count();
        if own().take(other_schemas).count() < other_schemas {
            return None;
        }
        let mut own = own();
        let others = self.schemas.values().filter(|schema| schema.database != id).flat_map(|schema| self.objects_in(schema.id));
        others.map(|object| own.next().map(|_| object)).collect()
    }

    /// A schema and its relations, types and functions.
    fn objects_in(&self, schema: SchemaId) -> impl Iterator<Item = RightsTarget> {
        let tables = self.tables.values_of(schema).map(|table| RightsTarget::Relation(table.id));
        let views = self.views.values_of(schema).map(|view| RightsTarget::Relation(view.id));
        let sequences = self.sequences.values_of(schema).map(|sequence| RightsTarget::Relation(sequence.id));
        let types = self.types.0.values_of(schema).map(|ty| RightsTarget::Type(ty.id));
        let functions = self.functions.0.values_of(schema).map(|function| RightsTarget::Function(function.id));
        std::iter::once(RightsTarget::Schema(schema)).chain(tables).chain(views).chain(sequences).chain(types).chain(functions)
    }

    /// All schemas, relations, types and functions.
    pub fn objects(&self) -> impl Iterator<Item = RightsTarget> {
        let schemas = self.schemas.keys().copied().map(RightsTarget::Schema);
        let relations = self.tables.keys().chain(self.views.keys()).chain(self.sequences.keys()).copied().map(RightsTarget::Relation);
        let types = self.types.0.keys().copied().map(RightsTarget::Type);
        schemas.chain(relations).chain(types).chain(self.functions.0.keys().copied().map(RightsTarget::Function))
    }

    /// The schema of a table, view or sequence.
    pub fn schema_of(&self, id: TableId) -> Option<SchemaId> {
        let of_table = self.tables.get(&id).map(|table| table.schema);
        of_table.or_else(|| Some(self.views.get(&id)?.schema)).or_else(|| Some(self.sequences.get(&id)?.schema))
    }
}

impl SchemaId {
    /// Whether this is the schema `public` of an initial database.
    pub fn is_initial(self) -> bool {
        INITIAL.iter().any(|(_, schema)| *schema == self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CatalogChange;

    const ID: DatabaseId = DatabaseId(20_000);

    fn define(catalog: &mut Catalog, now: Option<&DatabaseDef>) {
        let was = catalog.databases.get(&ID).cloned();
        catalog.apply(&CatalogChange::Database(DatabaseChange { was, now: now.cloned().map(Arc::new) }));
    }

    #[test]
    fn databases_are_found_by_their_present_names_and_settings() {
        let named = |catalog: &Catalog, name: &str| catalog.database_named(name).map(|database| database.id);
        let expiries = |catalog: &Catalog| catalog.expiries().map(|(database, at)| (database.id, at)).collect::<Vec<_>>();
        let mut catalog = Catalog::initial();
        let mut database = DatabaseDef::new(ID, "a");
        define(&mut catalog, Some(&database));
        assert_eq!([named(&catalog, "a"), named(&catalog, "b"), named(&catalog, "quire")], [Some(ID), None, Some(FIRST_DATABASE.0)]);
        assert!(expiries(&catalog).is_empty());

        database.name = "b".to_string();
        database.set_number(EXPIRY_SETTING, Some(7));
        database.set_number(SIZE_LIMIT_SETTING, Some(9));
        define(&mut catalog, Some(&database));
        assert_eq!([named(&catalog, "a"), named(&catalog, "b")], [None, Some(ID)]);
        assert_eq!(expiries(&catalog), [(ID, LogTime(7))]);

        database.set_number(EXPIRY_SETTING, None);
        define(&mut catalog, Some(&database));
        assert!(catalog.databases_with(EXPIRY_SETTING).is_empty());
        assert_eq!(catalog.databases_with(SIZE_LIMIT_SETTING).len(), 1);

        define(&mut catalog, None);
        assert_eq!(named(&catalog, "b"), None);
        assert!(catalog.databases_with(SIZE_LIMIT_SETTING).is_empty());
    }

    #[test]
    fn limits_are_replaced_and_leave_other_settings_alone() {
        let mut database = DatabaseDef::new(ID, "a");
        let limits = DatabaseLimits { size_bytes: Some(1), memory_bytes: Some(2), time_ms: Some(3) };
        database.set_limits(limits);
        database.set_number(EXPIRY_SETTING, Some(4));
        assert_eq!(database.limits(), limits);
        let before = database.clone();
        database.set_limits(limits);
        assert_eq!(database, before);
        database.set_limits(DatabaseLimits::default());
        assert_eq!(database.settings, [(EXPIRY_SETTING.to_string(), "4".to_string())]);
    }
}
