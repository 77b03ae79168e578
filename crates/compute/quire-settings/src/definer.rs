//! The role, search path and run-time parameters under which a stored definition runs.
//!
//! A quoted function body finds its names when it runs. So a role that chooses the search path of an owner's code can run code of its own
//! as that owner. A [`Definer`] is the only way to act as the owner of a table, view or domain, and takes no path from a role that lacks
//! the owner's privileges.

mod search_path;

use quire_table::indexes::index_settings::IndexSettings;
use quire_types::{Catalog, DatabaseDef, FunctionDef, KeptSchema, RightsTarget, RoleId, TableDef, TypeDef, ViewDef, ViewSettings};

use crate::locale;
use crate::named_role::NamedRole;
use crate::parameter::names_in;
use crate::parameters::parameter;
use crate::settings::Settings;
use crate::settings::definitions::{SEARCH_PATH, path_value};
use crate::stored_settings::Entry;

/// An object whose definition may call functions. A materialized view is the table that holds its rows.
#[derive(Clone, Copy)]
pub enum Definition<'a> {
    Table(&'a TableDef),
    Domain(&'a TypeDef),
}

impl Definition<'_> {
    fn owner(self, catalog: &Catalog) -> RoleId {
        catalog.owner_of(match self {
            Definition::Table(table) => RightsTarget::Relation(table.id),
            Definition::Domain(domain) => RightsTarget::Type(domain.id),
        })
    }

    /// Returns the query, if the object is a materialized view.
    fn query(self, catalog: &Catalog) -> Option<&ViewDef> {
        let Definition::Table(table) = self else { return None };
        catalog.view_by_name(table.schema, &ViewDef::name_of_query(table.id)).map(AsRef::as_ref)
    }

    /// Returns the search path that a materialized view has kept. An empty one counts as none, because a dump is restored with it.
    fn kept_path(self, catalog: &Catalog) -> Option<&[KeptSchema]> {
        let path = self.query(catalog)?.settings.as_ref()?.search_path.as_slice();
        (!path.is_empty()).then_some(path)
    }
}

/// The session whose statement makes a definition run.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The role whose privileges apply.
    pub current: RoleId,
    /// The role outside all SECURITY DEFINER functions, which has chosen the session's settings and made its temporary objects.
    pub outermost: RoleId,
    pub settings: &'a Settings,
}

impl Caller<'_> {
    /// Whether code that runs as `owner` may use the caller's search path: only roles with the owner's privileges have had a say in it, or
    /// it is the path of the owner's own session.
    pub fn has_path_for(&self, owner: RoleId, catalog: &Catalog) -> bool {
        let author = self.settings.path_author().unwrap_or(self.outermost);
        catalog.access.has_rights_of(self.current, owner)
            && catalog.access.has_rights_of(author, owner)
            && (self.current == owner || !self.has_foreign_default(owner, catalog))
    }

    /// Whether the session still has the search path that a database's owner without the privileges of `owner` has stored.
    fn has_foreign_default(&self, owner: RoleId, catalog: &Catalog) -> bool {
        let Some(database) = catalog.databases.get(&catalog.database) else { return false };
        let mut paths = database.settings.iter().filter(|(name, _)| name.eq_ignore_ascii_case(SEARCH_PATH));
        self.settings.path_author().is_none()
            && paths.any(|(_, stored)| self.settings.get(SEARCH_PATH).is_ok_and(|path| path == *stored))
            && !is_trusted(RightsTarget::Database(database.id), owner, catalog)
    }

    /// Returns the settings that a materialized view of `owner` keeps.
    pub fn view_settings(&self, owner: RoleId, catalog: &Catalog) -> ViewSettings {
        let mut search_path = vec![];
        if self.has_path_for(owner, catalog) {
            search_path = search_path::to_keep(catalog, &self.settings.search_path());
        }
        let mut values = self.settings.meaning();
        values.push(self.settings.version_entry());
        ViewSettings { search_path, values }
    }
}

/// The owner of a definition, with the search path and the run-time parameters that give the definition its meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definer {
    pub(crate) role: NamedRole,
    /// The schemas to search, before the temporary schema. `None` if the caller has the owner's privileges and keeps its path.
    pub(crate) search_path: Option<Vec<String>>,
    /// The parameters that differ from their defaults. `None` if the caller has the owner's privileges and keeps its values.
    pub(crate) values: Option<Vec<Entry>>,
}

impl Definer {
    /// Returns the definer for work that no statement has asked for.
    pub fn unattended(definition: Definition<'_>, catalog: &Catalog) -> Definer {
        let owner = definition.owner(catalog);
        let search_path = Some(search_path::of(definition, owner, catalog));
        Definer { role: named(owner, catalog), search_path, values: Some(own_values(definition, owner, catalog)) }
    }

    /// Returns the definer for a statement of `caller`.
    pub fn for_caller(definition: Definition<'_>, catalog: &Catalog, caller: Caller<'_>) -> Definer {
        let owner = definition.owner(catalog);
        if !catalog.access.has_rights_of(caller.current, owner) {
            return Definer::unattended(definition, catalog);
        }
        // A path that a view has kept is better than a database's, also in the owner's own session.
        let prefers_kept = definition.kept_path(catalog).is_some() && caller.has_foreign_default(owner, catalog);
        let search_path = if prefers_kept || !caller.has_path_for(owner, catalog) {
            Some(search_path::of(definition, owner, catalog))
        } else if catalog.access.has_rights_of(caller.outermost, owner) {
            None
        } else {
            // A function of the owner has set the path, but the temporary objects are another role's.
            Some(caller.settings.search_path().to_vec())
        };
        Definer { role: named(owner, catalog), search_path, values: None }
    }

    /// Returns the definer for a definition that the caller's own statement is making.
    pub fn of_new(catalog: &Catalog, caller: Caller<'_>) -> Definer {
        Definer { role: named(caller.current, catalog), search_path: None, values: None }
    }

    /// Returns the definer for the expressions of an index, with the search path and the values that its keys are computed under.
    pub fn of_index(table: &TableDef, catalog: &Catalog, index: &IndexSettings) -> Definer {
        let owner = Definition::Table(table).owner(catalog);
        let mut search_path = index.search_path.clone();
        let mut values = login_values(owner, catalog);
        for (name, value) in &index.values {
            if name == SEARCH_PATH {
                search_path = names_in(value).expect("the value is a printed list of names");
            } else {
                values.push((name.clone(), value.clone()));
            }
        }
        Definer { role: named(owner, catalog), search_path: Some(search_path), values: Some(values) }
    }

    pub fn role(&self) -> &NamedRole {
        &self.role
    }

    /// Whether the definition can run in the caller's own context, as the role `current`.
    pub fn is_caller(&self, current: RoleId) -> bool {
        self.role.id == Some(current) && self.search_path.is_none()
    }
}

/// A role whose privileges apply in place of the session's. For the owner of a stored definition, only [`Settings`] that have taken a
/// [`Definer`] return one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acting(pub(crate) RoleId);

impl Acting {
    /// Returns the owner of a SECURITY DEFINER function. As in PostgreSQL, only the function's SET clauses replace the caller's settings.
    pub fn of_function(function: &FunctionDef, catalog: &Catalog) -> Option<Acting> {
        function.security_definer.then(|| Acting(catalog.owner_of(RightsTarget::Function(function.id))))
    }

    /// Returns a role for SQL that is not stored: the statement's own text, or a script of Quire. The caller checks the privilege.
    pub fn for_script(role: RoleId) -> Acting {
        Acting(role)
    }

    pub fn role(self) -> RoleId {
        self.0
    }
}

/// Returns the startup parameter that keeps a database's owner from choosing the search path of a session that the server opens for `role`.
/// Returns `None` if that owner has the role's privileges anyway.
pub fn unattended_path(role: RoleId, database: &DatabaseDef, catalog: &Catalog) -> Option<Entry> {
    if is_trusted(RightsTarget::Database(database.id), role, catalog) {
        return None;
    }
    Some((SEARCH_PATH.to_string(), path_value(&search_path::at_login(role, database, catalog))))
}

fn named(role: RoleId, catalog: &Catalog) -> NamedRole {
    NamedRole::new(role, catalog.access.name_of(role))
}

/// Whether an object's owner has the privileges of `role`.
fn is_trusted(object: RightsTarget, role: RoleId, catalog: &Catalog) -> bool {
    catalog.access.has_rights_of(catalog.owner_of(object), role)
}

fn own_values(definition: Definition<'_>, owner: RoleId, catalog: &Catalog) -> Vec<Entry> {
    let kept = definition.query(catalog).and_then(|query| query.settings.as_ref());
    kept.map_or_else(|| login_values(owner, catalog), |kept| kept.values.clone())
}

/// Returns the values that ALTER DATABASE and ALTER ROLE give to a session of `owner`.
fn login_values(owner: RoleId, catalog: &Catalog) -> Vec<Entry> {
    let database = catalog.databases.get(&catalog.database);
    Settings::of_login(&database.map(|database| stored_for(owner, database, catalog)).unwrap_or_default()).meaning()
}

/// Returns the settings of a database and then those of `role`. A database's owner that lacks the role's privileges sets neither the search
/// path nor a custom parameter, because either can decide which code runs.
fn stored_for(role: RoleId, database: &DatabaseDef, catalog: &Catalog) -> Vec<Entry> {
    let mut stored: Vec<Entry> = locale::other_settings(database).cloned().collect();
    if !is_trusted(RightsTarget::Database(database.id), role, catalog) {
        stored.retain(|(name, _)| parameter(name).is_some_and(|known| known.name != SEARCH_PATH));
    }
    stored.extend(catalog.access.roles.get(&role).into_iter().flat_map(|role| role.settings.iter().cloned()));
    stored
}
