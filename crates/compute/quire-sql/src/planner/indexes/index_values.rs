//! Chooses the values of the run-time parameters under which an index computes its keys.

use std::sync::Arc;

use quire_settings::locale;
use quire_settings::parameter::Context;
use quire_settings::parameters::parameter;
use quire_settings::settings::{IDENTITY, Settings};
use quire_table::indexes::index_settings::{IndexSettings, SettingValues};
use quire_types::{Catalog, FunctionDef, RightsTarget, RoleId, TableDef};

use crate::SqlError;
use crate::names::function_calls::calls;
use crate::planner::indexes::settings_read::{FLOAT_DIGITS, TEXT_SEARCH_CONFIG};
use crate::transaction::scope::ScopeCell;

/// What an index's keys are computed for, which decides whose settings apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Index keys that are stored in segments, computed under the settings that a session of the table's owner starts with.
    Storage,
    /// Index keys are computed for a search, under only those session settings that are part of a cached plan's key.
    Search,
    /// Keys for a uniqueness check, computed under all of the session's settings, as in PostgreSQL.
    Uniqueness,
}

/// Supplies the values of run-time parameters under which a table's indexes compute their keys.
pub(crate) struct SettingSource<'a> {
    pub(crate) cell: &'a ScopeCell,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) table: &'a TableDef,
    purpose: Purpose,
}

impl<'a> SettingSource<'a> {
    pub(crate) fn new(cell: &'a ScopeCell, table: &'a TableDef, purpose: Purpose) -> SettingSource<'a> {
        SettingSource { cell, catalog: cell.catalog(), table, purpose }
    }

    /// Whether an index was compiled with the values of run-time parameters that `self` supplies.
    pub(super) fn agrees(&self, read: &IndexSettings) -> bool {
        self.values(read).is_ok_and(|values| values == read.values)
    }

    pub(crate) fn with_values(&self, mut read: IndexSettings) -> Result<IndexSettings, SqlError> {
        // The name of the configuration is looked up in the search path too.
        let config = self.values(&read)?.into_iter().find(|(name, _)| name == TEXT_SEARCH_CONFIG);
        read.names.extend(config.map(|(_, config)| config.trim_matches('"').to_string()));
        read.values = self.values(&read)?;
        Ok(read)
    }

    fn values(&self, read: &IndexSettings) -> Result<SettingValues, SqlError> {
        match self.purpose {
            Purpose::Storage if read.implicit.is_empty() => Ok(vec![]),
            Purpose::Storage => Ok(implicit_values(read, &self.owner_settings()?)),
            Purpose::Search => Ok(implicit_values(read, &self.cell.settings().lock())),
            Purpose::Uniqueness => {
                let (mut values, path) = {
                    let settings = self.cell.settings().lock();
                    ([implicit_values(read, &settings), explicit_values(read, &settings)].concat(), settings.search_path())
                };
                // The functions run as the owner, so no other role may choose which objects their names mean.
                if !read.finds_same_objects(&self.catalog, &path)
                    && self.cell.as_caller(|caller| caller.has_path_for(self.owner(), &self.catalog))?
                {
                    values.push(path_setting(&path));
                }
                Ok(values)
            }
        }
    }

    fn owner(&self) -> RoleId {
        self.catalog.owner_of(RightsTarget::Relation(self.table.id))
    }

    /// Returns the settings that ALTER DATABASE and ALTER ROLE give to the table's owner, limited to the parameters that any role may set.
    fn owner_settings(&self) -> Result<Settings, SqlError> {
        let of_database =
            self.catalog.databases.get(&self.catalog.database).into_iter().flat_map(|database| locale::other_settings(database));
        let of_role = self.catalog.access.roles.get(&self.owner()).into_iter().flat_map(|role| &role.settings);
        Settings::of_stored(&of_database.chain(of_role).filter(|(name, _)| is_passed_on(name)).cloned().collect::<Vec<_>>())
    }
}

fn implicit_values(read: &IndexSettings, settings: &Settings) -> SettingValues {
    let value_of = |name: &&str| {
        let value = settings.get(name).ok()?;
        // Drivers set different positive values, all of which ask for the shortest exact text.
        let is_shortest = *name == FLOAT_DIGITS && value.parse::<i32>().is_ok_and(|digits| digits > 0);
        Some((name.to_string(), if is_shortest { "1".to_string() } else { value }))
    };
    read.implicit.iter().filter_map(value_of).collect()
}

/// Returns the values of the parameters that an index's functions read explicitly. Omits parameters that the session does not define.
fn explicit_values(read: &IndexSettings, settings: &Settings) -> SettingValues {
    let names = read.explicit.iter().chain(settings.custom().keys().filter(|_| read.reads_any));
    names.filter(|name| is_passed_on(name)).filter_map(|name| Some((name.clone(), settings.get(name).ok()?))).collect()
}

/// Whether a session may pass a parameter's value to index functions, which run as the table's owner. Parameters that govern a session or
/// its privileges are not passed on.
fn is_passed_on(name: &str) -> bool {
    let is_plain = |name: &str| !IDENTITY.contains(&name) && !name.starts_with("quire.") && name != "search_path";
    parameter(name).map_or(!name.starts_with("quire."), |known| matches!(known.context, Context::User) && is_plain(known.name))
}

fn has_rights_of(catalog: &Catalog, role: RoleId, of: RoleId) -> bool {
    catalog.access.is_superuser(role) || catalog.access.has_rights_of(role, of)
}

fn path_setting(schemas: &[String]) -> (String, String) {
    let quoted: Vec<String> = schemas.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect();
    ("search_path".to_string(), quoted.join(", "))
}

/// Builds the search path for an index's function calls: the schemas of its functions, the table's schema, and `public`. `texts` is the
/// index's own SQL.
///
/// Any role can create a function whose name occurs in a body. So a function adds its schema only if its owner has the privileges of the
/// table's owner, or of the owner of a function that the index itself calls.
pub(super) fn own_search_path(catalog: &Catalog, table: &TableDef, texts: &[&str], functions: &[Arc<FunctionDef>]) -> Vec<String> {
    let owner = |function: &Arc<FunctionDef>| catalog.owner_of(RightsTarget::Function(function.id));
    let called = functions.iter().filter(|function| texts.iter().any(|text| calls(text, function.id)));
    let trusted: Vec<RoleId> = called.map(owner).chain([catalog.owner_of(RightsTarget::Relation(table.id))]).collect();
    let functions = functions.iter().filter(|function| trusted.iter().any(|role| has_rights_of(catalog, owner(function), *role)));
    let schemas = functions.map(|function| function.schema).chain([table.schema]).filter_map(|id| catalog.schemas.get(&id));
    let mut path: Vec<String> = vec![];
    for name in schemas.map(|schema| schema.name.as_str()).chain(["public"]) {
        if !path.iter().any(|known| known == name) {
            path.push(name.to_string());
        }
    }
    path
}
