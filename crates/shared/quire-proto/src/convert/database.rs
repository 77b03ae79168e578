//! Conversions of database definitions.

use std::sync::Arc;

use quire_types as t;

use crate::v1 as p;
use crate::v1::database_def::Setting;

impl From<&t::DatabaseChange> for p::DatabaseChange {
    fn from(change: &t::DatabaseChange) -> Self {
        p::DatabaseChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl From<p::DatabaseChange> for t::DatabaseChange {
    fn from(change: p::DatabaseChange) -> Self {
        let def = |def: p::DatabaseDef| Arc::new(def.into());
        t::DatabaseChange { was: change.was.map(def), now: change.now.map(def) }
    }
}

impl From<&t::DatabaseDef> for p::DatabaseDef {
    fn from(database: &t::DatabaseDef) -> Self {
        let settings = database.settings.iter().map(|(name, value)| Setting { name: name.clone(), value: value.clone() });
        p::DatabaseDef {
            id: database.id.0,
            name: database.name.clone(),
            connection_limit: database.connection_limit,
            settings: settings.collect(),
            is_template: database.is_template,
            origin: database.origin.as_ref().map(|(name, _)| name.clone()),
            origin_lsn: database.origin.as_ref().map_or(0, |(_, lsn)| lsn.0),
        }
    }
}

impl From<p::DatabaseDef> for t::DatabaseDef {
    fn from(database: p::DatabaseDef) -> Self {
        t::DatabaseDef {
            id: t::DatabaseId(database.id),
            name: database.name,
            connection_limit: database.connection_limit,
            settings: database.settings.into_iter().map(|setting| (setting.name, setting.value)).collect(),
            is_template: database.is_template,
            origin: database.origin.map(|name| (name, t::Lsn(database.origin_lsn))),
        }
    }
}
