//! Definitions of databases.

use std::sync::Arc;

use crate::{Catalog, DEFAULT_SCHEMA, DatabaseId, Lsn, RightsTarget, SchemaDef, SchemaId, TableId, UserFunctions, UserTypes};

/// The database that is there for users' objects.
pub const FIRST_DATABASE: (DatabaseId, &str) = (DatabaseId(0), "quire");
/// Where tools begin that do not know yet which database they want.
const POSTGRES: (DatabaseId, &str) = (DatabaseId(16_382), "postgres");
/// What new databases begin as: nothing can be made in it.
pub const TEMPLATE_DATABASE: (DatabaseId, &str) = (DatabaseId(16_381), "template1");

/// The databases that are there from the start, each with the id of its schema `public`.
pub(crate) const INITIAL: [((DatabaseId, &str), SchemaId); 3] =
    [(FIRST_DATABASE, DEFAULT_SCHEMA.0), (POSTGRES, SchemaId(16_380)), (TEMPLATE_DATABASE, SchemaId(16_379))];

/// The setting of a database whose tables are published as Iceberg tables.
pub const ICEBERG_SETTING: &str = "quire.iceberg";

/// A database: schemas of its own, with what is in them. Roles belong to all databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseDef {
    /// Its id.
    pub id: DatabaseId,
    /// Its name, unique.
    pub name: String,
    /// How many sessions a compute node opens in it; `None` for any number.
    pub connection_limit: Option<u32>,
    /// ALTER DATABASE … SET: parameters that its sessions begin with.
    pub settings: Vec<(String, String)>,
    /// IS_TEMPLATE: every role that may create databases may branch it.
    pub is_template: bool,
    /// Of a branch, for people: the name that its source had, and the LSN as of which it was made.
    pub origin: Option<(String, Lsn)>,
}

/// A database that is new, changed or gone: as it was, which it must still be, and as it is then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseChange {
    /// As it was; `None` for a new one.
    pub was: Option<Arc<DatabaseDef>>,
    /// As it is; `None` when it goes.
    pub now: Option<Arc<DatabaseDef>>,
}

impl DatabaseDef {
    /// One of which nothing else is said.
    pub fn new(id: DatabaseId, name: &str) -> DatabaseDef {
        DatabaseDef { id, name: name.to_string(), connection_limit: None, settings: vec![], is_template: false, origin: None }
    }

    /// Whether its tables are published as Iceberg tables.
    pub fn is_published(&self) -> bool {
        self.settings.iter().any(|(name, value)| name == ICEBERG_SETTING && value == "on")
    }
}

impl DatabaseChange {
    /// The database.
    pub fn id(&self) -> Option<DatabaseId> {
        self.now.as_ref().or(self.was.as_ref()).map(|database| database.id)
    }
}

impl Catalog {
    /// The database with this name.
    pub fn database_named(&self, name: &str) -> Option<&Arc<DatabaseDef>> {
        self.databases.values().find(|database| database.name == name)
    }

    /// The name of a database; of one that is gone its id.
    pub fn database_name(&self, id: DatabaseId) -> String {
        self.databases.get(&id).map_or_else(|| id.to_string(), |database| database.name.clone())
    }

    /// The name of the database whose sessions see this.
    pub fn own_name(&self) -> String {
        self.database_name(self.database)
    }

    /// The schema with this name in a database.
    pub fn schema_in(&self, database: DatabaseId, name: &str) -> Option<&Arc<SchemaDef>> {
        self.schemas.values_of(database).find(|schema| schema.name == name)
    }

    /// What the sessions of a database see: its own definitions, all databases, and all roles.
    pub fn of_database(&self, id: DatabaseId) -> Catalog {
        let mut own = self.clone();
        own.database = id;
        own.schemas = self.schemas.only([id].into_iter());
        let schemas = || self.schemas.of(id).map(|(schema, _)| *schema);
        own.tables = self.tables.only(schemas());
        own.views = self.views.only(schemas());
        own.sequences = self.sequences.only(schemas());
        own.types = Arc::new(UserTypes(self.types.0.only(schemas())));
        own.functions = Arc::new(UserFunctions(self.functions.0.only(schemas())));
        own.triggers = self.triggers.only(own.tables.keys().chain(own.views.keys()).copied());
        own.comments = self.comments.only(own.objects().map(Some).chain([None]));
        own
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

    /// The schema that an extension of this database is in.
    pub fn extension(&self, name: &str) -> Option<SchemaId> {
        self.extensions.get(&(self.database, name.to_string())).copied()
    }
}

impl SchemaId {
    /// Whether it is the schema `public` that a database has from the start.
    pub fn is_initial(self) -> bool {
        INITIAL.iter().any(|(_, schema)| *schema == self)
    }
}
