//! The definitions and the search path of a session, from which the catalogs' rows are made.

use std::sync::Arc;

use quire_binder::names::usable_path;
use quire_binder::text_objects::TextNames;
use quire_client::View;
use quire_error::quoted;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::identifiers::split;
use quire_types::{Catalog, SchemaId, TableDef, TableId, ViewDef};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::names::materialized_views::relation_of;
use crate::pg_catalog::row_cache::{CatalogCache, relation_named, system_relation};
use crate::postgres::oids::schema_name;
use crate::postgres::relations::{self, Relation};
use crate::transaction::scope::{Scope, ScopeCell};

pub(crate) struct VisibleCatalog<'a> {
    pub(crate) cell: &'a ScopeCell,
    pub(crate) catalog: &'a Catalog,
    /// The relations, types and functions for which rows are built, in the catalogs that a query can ask about one object.
    pub(super) listed: &'a Catalog,
    pub(crate) view: &'a View,
    pub(crate) path: &'a [String],
    pub(super) version: PostgresVersion,
    pub(super) known: Arc<CatalogCache>,
}

impl<'a> VisibleCatalog<'a> {
    /// Locks the session's settings for a moment, so the caller must not hold them.
    pub(crate) fn of(cell: &'a ScopeCell, scope: &'a Scope, path: &'a [String]) -> VisibleCatalog<'a> {
        let known = CatalogCache::of(&scope.catalog);
        let version = cell.settings().lock().postgres_version();
        VisibleCatalog { cell, catalog: &scope.catalog, listed: &scope.catalog, view: &scope.view, path, version, known }
    }

    /// Returns the same definitions, with rows to be built only for those in `listed`.
    pub(super) fn listing<'b>(&'b self, listed: &'b Catalog) -> VisibleCatalog<'b> {
        VisibleCatalog { listed, known: self.known.clone(), ..*self }
    }

    /// Returns the listed views, and the hidden views that hold the queries of the listed materialized views.
    pub(super) fn listed_queries(&self) -> Vec<&'a Arc<ViewDef>> {
        let (catalog, listed) = (self.catalog, self.listed);
        let is_listed = |id: TableId| listed.views.contains_key(&id) || listed.tables.contains_key(&id);
        catalog.views.values().filter(|view| is_listed(relation_of(view))).collect()
    }

    /// Returns the listed tables that are not materialized views.
    pub(super) fn listed_tables(&self) -> Vec<&'a Arc<TableDef>> {
        let (catalog, listed) = (self.catalog, self.listed);
        let materialized: Vec<TableId> = catalog.views.values().filter_map(|view| view.rows_in()).collect();
        listed.tables.values().filter(|table| !materialized.contains(&table.id)).collect()
    }

    fn system_oid(&self, schema: &str, name: &str) -> Option<i64> {
        relations::find_in(self.version, schema, name).map(|relation| relation.oid)
    }

    fn system_relation(&self, oid: i64) -> Option<&'static Relation> {
        system_relation(oid).and_then(|relation| relations::find_in(self.version, relation.schema, relation.name))
    }

    fn schema_named(&self, name: &str) -> Option<SchemaId> {
        match name {
            TEMP_ALIAS => Some(TEMP_SCHEMA),
            name => self.catalog.schema_by_name(name).map(|schema| schema.id),
        }
    }

    /// Returns the schemas of the search path that the current role may use. Fails with 42501 if the role may not use the schema that a
    /// name is qualified with.
    pub(super) fn path_for(&self, name: &ObjectName) -> Result<Vec<String>, SqlError> {
        usable_path(self.catalog, self.cell.identity()?.current, self.path, split(name)?.0.as_deref())
    }

    /// Resolves the name of a table, view, sequence or index to its oid, in the schemas that the current role may use.
    pub(crate) fn class_oid(&self, name: &ObjectName) -> Result<Option<i64>, SqlError> {
        let path = self.path_for(name)?;
        let (schema, name) = split(name)?;
        Ok(match schema.as_deref() {
            None => self.found_in(&path, &name),
            Some(schema @ ("pg_catalog" | "information_schema")) => self.system_oid(schema, &name),
            Some(schema) => self.schema_named(schema).and_then(|schema| relation_named(self.catalog, schema, &name)),
        })
    }

    /// Resolves an unqualified relation name through the search path.
    fn visible(&self, name: &str) -> Option<i64> {
        self.found_in(self.path, name)
    }

    fn found_in(&self, path: &[String], name: &str) -> Option<i64> {
        let temporary = (!path.iter().any(|schema| schema == TEMP_ALIAS)).then_some(TEMP_SCHEMA);
        let schemas = temporary.into_iter().chain(path.iter().filter_map(|schema| self.schema_named(schema)));
        let mut found = schemas.filter_map(|schema| relation_named(self.catalog, schema, name));
        self.system_oid("pg_catalog", name).or_else(|| found.next())
    }

    /// Whether the search path finds a relation by its unqualified name. Returns `None` if no relation has this oid.
    pub(super) fn is_visible(&self, oid: i64) -> Option<bool> {
        if let Some(relation) = self.system_relation(oid) {
            return Some(relation.schema == "pg_catalog" || self.path.iter().any(|schema| schema == relation.schema));
        }
        let (_, name) = self.known.relation(self.catalog, oid)?.named(self.catalog)?;
        Some(self.visible(name) == Some(oid))
    }

    /// The name of a relation as `regclass` shows it: with its schema when the search path does not find it.
    pub(crate) fn class_name(&self, oid: i64) -> String {
        let (schema, name) = match self.system_relation(oid) {
            Some(relation) => (relation.schema.to_string(), relation.name),
            None => match self.known.relation(self.catalog, oid).and_then(|place| place.named(self.catalog)) {
                Some((schema, name)) => (schema_name(self.catalog, schema), name),
                None => return oid.to_string(),
            },
        };
        if self.visible(name) == Some(oid) { quoted(name) } else { format!("{}.{}", quoted(&schema), quoted(name)) }
    }
}

impl VisibleCatalog<'_> {
    /// Returns the resolver for the names of collations and text search objects.
    pub(super) fn text_names(&self) -> TextNames<'_> {
        TextNames { catalog: self.catalog, path: self.path }
    }
}
