//! The extensions that databases have created, and their owners.

use crate::{Catalog, CatalogChange, DatabaseId, FIRST_ROLE, RightsTarget, RoleId, SchemaId};

/// The name of the extension that schedules jobs. Its objects belong to the bootstrap superuser, and so does the extension.
pub const PG_CRON: &str = "pg_cron";

/// An extension as one database has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtensionDef {
    pub schema: SchemaId,
    /// The role that has created the extension. `None` if that happened below feature level 11; see [`Catalog::extension_owner`].
    pub owner: Option<RoleId>,
}

impl ExtensionDef {
    /// Whether a change that expects this definition may replace `current`. Compute nodes of releases before 0.5 know no owner.
    pub fn describes(self, current: ExtensionDef) -> bool {
        self.schema == current.schema && (self.owner.is_none() || self.owner == current.owner)
    }
}

impl Catalog {
    /// Returns the schema in which an extension is installed in the current database.
    pub fn extension(&self, name: &str) -> Option<SchemaId> {
        self.extension_def(name).map(|extension| extension.schema)
    }

    /// Returns the definition of an extension in the current database.
    pub fn extension_def(&self, name: &str) -> Option<ExtensionDef> {
        self.extensions.get(&(self.database, name.to_string())).copied()
    }

    /// Lists the extensions of a database with their names.
    pub fn extensions_in(&self, database: DatabaseId) -> impl Iterator<Item = (&str, ExtensionDef)> {
        let own = self.extensions.range((database, String::new())..).take_while(move |((of, _), _)| *of == database);
        own.map(|((_, name), extension)| (name.as_str(), *extension))
    }

    /// Returns the owner of an extension in the current database. An extension without a stored owner belongs to the database's owner.
    pub fn extension_owner(&self, name: &str) -> Option<RoleId> {
        let stored = self.extension_def(name)?.owner;
        if name == PG_CRON {
            return Some(FIRST_ROLE.0);
        }
        Some(stored.unwrap_or_else(|| self.owner_of(RightsTarget::Database(self.database))))
    }

    /// Returns the change that gives an extension of the current database a new definition, or drops the extension.
    pub fn extension_change(&self, name: &str, now: Option<ExtensionDef>) -> CatalogChange {
        CatalogChange::Extension { database: self.database, name: name.to_string(), was: self.extension_def(name), now }
    }

    /// Gives the extensions of this earlier catalog the owners that they have in `now`. An extension that has been dropped since keeps its
    /// owner, or passes to the bootstrap superuser if that role is gone too.
    pub fn follow_extension_owners(&mut self, now: &Catalog) {
        for (key, earlier) in self.extensions.clone() {
            let owner = now.extensions.get(&key).unwrap_or(&earlier).owner;
            let owner = owner.map(|role| if now.access.roles.contains_key(&role) { role } else { FIRST_ROLE.0 });
            self.extensions.insert(key, ExtensionDef { owner, ..earlier });
        }
    }
}
