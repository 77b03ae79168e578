//! The definitions and the search path of a session, from which the catalogs' rows are made.

use std::sync::Arc;

use quire_binder::text_objects::TextNames;
use quire_client::View;
use quire_error::quoted;
use quire_syntax::identifiers::{object_name, split};
use quire_types::{Catalog, Lookup, SchemaId};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::lower::query::sought_relations::Sought;
use crate::pg_catalog::row_cache::{CatalogCache, RelationRef, relation_named, system_relation};
use crate::postgres::oids::{schema_name, system_class_oid};
use crate::postgres::relations;
use crate::transaction::scope::{Scope, ScopeCell};

pub(crate) struct VisibleCatalog<'a> {
    pub(crate) cell: &'a ScopeCell,
    pub(crate) catalog: &'a Catalog,
    /// The tables, views and sequences for which rows are built, in the catalogs that a query can ask about one relation.
    pub(super) listed: &'a Catalog,
    pub(crate) view: &'a View,
    pub(crate) path: &'a [String],
    pub(super) known: Arc<CatalogCache>,
}

impl<'a> VisibleCatalog<'a> {
    pub(crate) fn of(cell: &'a ScopeCell, scope: &'a Scope, path: &'a [String]) -> VisibleCatalog<'a> {
        let known = CatalogCache::of(&scope.catalog);
        VisibleCatalog { cell, catalog: &scope.catalog, listed: &scope.catalog, view: &scope.view, path, known }
    }

    /// Returns a catalog with nothing but the sought relations; an index brings its table. Returns `None` for a text that is no name.
    pub(super) fn only(&self, sought: &Sought) -> Option<Catalog> {
        let (all, mut few) = (self.catalog, Catalog::default());
        let oid = match sought {
            Sought::Oid(oid) => Some(*oid),
            Sought::Regclass(text) => self.class_oid(&object_name(text).ok()?).ok()?,
            Sought::Name(name) => {
                let names = || all.schemas.keys().copied().chain([TEMP_SCHEMA]).map(|schema| Lookup::Name(schema, name.clone()));
                few.tables.extend(all.tables.candidates(names()).into_iter().map(|table| (table.id, table.clone())));
                few.views.extend(all.views.candidates(names()).into_iter().map(|view| (view.id, view.clone())));
                few.sequences.extend(all.sequences.candidates(names()).into_iter().map(|sequence| (sequence.id, sequence.clone())));
                return Some(few);
            }
        };
        match oid.and_then(|oid| self.known.relation(all, oid)) {
            Some(RelationRef::Table(id) | RelationRef::Index(id, _)) => few.tables.set(id, all.tables.get(&id).cloned()),
            Some(RelationRef::View(id)) => few.views.set(id, all.views.get(&id).cloned()),
            Some(RelationRef::Sequence(id)) => few.sequences.set(id, all.sequences.get(&id).cloned()),
            // The rows of composite types and of system relations are never left out.
            Some(RelationRef::Composite(_)) | None => {}
        }
        Some(few)
    }

    fn schema_named(&self, name: &str) -> Option<SchemaId> {
        match name {
            TEMP_ALIAS => Some(TEMP_SCHEMA),
            name => self.catalog.schema_by_name(name).map(|schema| schema.id),
        }
    }

    /// Resolves the name of a table, view, sequence or index to its oid.
    pub(crate) fn class_oid(&self, name: &ObjectName) -> Result<Option<i64>, SqlError> {
        let (schema, name) = split(name)?;
        Ok(match schema.as_deref() {
            None => self.visible(&name),
            Some("pg_catalog") => system_class_oid(&name),
            Some(schema @ "information_schema") => relations::find(schema, &name).map(|relation| relation.oid),
            Some(schema) => self.schema_named(schema).and_then(|schema| relation_named(self.catalog, schema, &name)),
        })
    }

    /// Resolves an unqualified relation name through the search path.
    fn visible(&self, name: &str) -> Option<i64> {
        let schemas = [TEMP_SCHEMA].into_iter().chain(self.path.iter().filter_map(|schema| self.schema_named(schema)));
        let mut found = schemas.filter_map(|schema| relation_named(self.catalog, schema, name));
        system_class_oid(name).or_else(|| found.next())
    }

    /// Whether the search path finds a relation by its unqualified name. Returns `None` if no relation has this oid.
    pub(super) fn is_visible(&self, oid: i64) -> Option<bool> {
        if let Some(relation) = system_relation(oid) {
            return Some(relation.schema == "pg_catalog" || self.path.iter().any(|schema| schema == relation.schema));
        }
        let (_, name) = self.known.relation(self.catalog, oid)?.named(self.catalog)?;
        Some(self.visible(name) == Some(oid))
    }

    /// The name of a relation as `regclass` shows it: with its schema when the search path does not find it.
    pub(crate) fn class_name(&self, oid: i64) -> String {
        let (schema, name) = match system_relation(oid) {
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
