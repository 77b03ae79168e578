//! Definitions of databases.

use std::sync::Arc;

use crate::{Catalog, DEFAULT_SCHEMA, DatabaseId, SchemaDef, SchemaId, UserFunctions, UserTypes};

/// The database that is there for users' objects.
pub const FIRST_DATABASE: (DatabaseId, &str) = (DatabaseId(0), "quire");
/// Where tools begin that do not know yet which database they want.
const POSTGRES: (DatabaseId, &str) = (DatabaseId(16_382), "postgres");
/// What new databases begin as: nothing can be made in it.
pub const TEMPLATE_DATABASE: (DatabaseId, &str) = (DatabaseId(16_381), "template1");

/// The databases that are there from the start, each with the id of its schema `public`.
pub(crate) const INITIAL: [((DatabaseId, &str), SchemaId); 3] =
    [(FIRST_DATABASE, DEFAULT_SCHEMA.0), (POSTGRES, SchemaId(16_380)), (TEMPLATE_DATABASE, SchemaId(16_379))];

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
        DatabaseDef { id, name: name.to_string(), connection_limit: None, settings: vec![] }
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
        self.schemas.values().find(|schema| schema.database == database && schema.name == name)
    }

    /// What the sessions of a database see: its own definitions, all databases, and all roles.
    pub fn of_database(&self, id: DatabaseId) -> Catalog {
        let mut own = self.clone();
        own.database = id;
        own.schemas.retain(|_, schema| schema.database == id);
        let schemas = own.schemas.clone();
        let is_own = |schema: &SchemaId| schemas.contains_key(schema);
        own.tables.retain(|_, table| is_own(&table.schema));
        own.views.retain(|_, view| is_own(&view.schema));
        own.sequences.retain(|_, sequence| is_own(&sequence.schema));
        if !own.types.0.values().all(|ty| is_own(&ty.schema)) {
            own.types =
                Arc::new(UserTypes(own.types.0.iter().filter(|(_, ty)| is_own(&ty.schema)).map(|(id, ty)| (*id, ty.clone())).collect()));
        }
        if !own.functions.0.values().all(|function| is_own(&function.schema)) {
            let functions = own.functions.0.iter().filter(|(_, function)| is_own(&function.schema));
            own.functions = Arc::new(UserFunctions(functions.map(|(id, function)| (*id, function.clone())).collect()));
        }
        own.forget_triggers();
        own.forget_comments();
        own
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
