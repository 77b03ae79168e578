//! Whether a database's schema `public` belongs to a role by name, or to `pg_database_owner`, as it does at first.
//!
//! The log knows only the role that has the owner's privileges. The difference is stored among the database's settings, like its locale.

use quire_types::DatabaseDef;

/// The setting that a database has once ALTER SCHEMA has given `public` to a role.
pub(crate) const SETTING: &str = "quire_database.named_public_owner";

/// Whether ALTER SCHEMA has given the database's schema `public` to a role other than `pg_database_owner`.
pub fn is_named(database: &DatabaseDef) -> bool {
    database.setting(SETTING).is_some()
}

/// Records whether the database's schema `public` belongs to a role by name.
pub fn set_named(database: &mut DatabaseDef, named: bool) {
    database.settings.retain(|(name, _)| name != SETTING);
    database.settings.extend(named.then(|| (SETTING.to_string(), "on".to_string())));
}
